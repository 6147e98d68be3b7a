//! Workers and owners that are killed and frozen, as processes of their own.

use std::env;
use std::time::Duration;

use nix::sys::signal::Signal;
use nix::sys::wait::{WaitPidFlag, waitpid};
use nix::unistd::Pid;
use quorate_kit::process::{Process, bound};

use super::*;

/// The role, the name and the folder of a child, each on a line.
const ORDER: &str = "QUORATE_TEST_WORKERS";

fn start(test: &str, order: [&str; 3]) -> Process {
    let mut command = bound(env::current_exe().unwrap());
    command.args(["--exact", "--nocapture", &format!("workers::deaths::{test}")]);
    let child = Process::start(command.env(ORDER, order.join("\n"))).unwrap();
    while !child.answer(PATIENCE).unwrap().ends_with("ready") {}
    child
}

/// Never returns in a child of [`start`].
fn obey() {
    let Ok(order) = env::var(ORDER) else { return };
    let db = match Vec::from_iter(order.split('\n'))[..] {
        ["worker", name, _] => attach(name),
        [_, name, ""] => own(name, Options::default()),
        [_, name, folder] => own(name, Options::default().durable(Durability::sync(folder))),
        _ => panic!("no order: {order}"),
    };
    let mut con = db.connect().unwrap();
    let _held =
        (db.subscribe(Interest::all_classes()), con.begin(Access::ReadWrite, Isolation::Snapshot));
    std::io::Write::write_all(&mut std::io::stdout(), b"ready\n").unwrap();
    loop {
        thread::park();
    }
}

fn freeze(child: &mut Process) {
    child.signal(Signal::SIGSTOP).unwrap();
    waitpid(Pid::from_raw(child.id() as i32), Some(WaitPidFlag::WUNTRACED)).unwrap();
}

#[test]
fn a_frozen_worker_is_named_and_a_killed_one_frees_its_snapshot() {
    obey();
    let name = new_name();
    let owner = own(&name, Options::default());
    try_add(&owner, "n", 0).unwrap();
    let mut worker = start(
        "a_frozen_worker_is_named_and_a_killed_one_frees_its_snapshot",
        ["worker", &name, ""],
    );
    freeze(&mut worker);
    // Far more events than its socket takes.
    let picture =
        |number| [("number", Value::Unsigned(number)), ("bytes", Value::Bytes(vec![0; 1 << 20]))];
    for number in 0..20 {
        owner
            .transact(Isolation::Snapshot, |tx| tx.insert_values("Picture", &picture(number)))
            .unwrap();
    }
    let named = owner.workers().into_iter().map(|it| (it.process, it.oldest_snapshot));
    assert_eq!(Vec::from_iter(named), [(worker.id(), Some(Index(1)))]);
    add(&mut attach(&name).connect().unwrap(), "n", 1).unwrap();
    assert!(owner.statistics().retired_bytes > 0);
    worker.kill().unwrap();
    eventually("its snapshot is free", || owner.statistics().retired_bytes == 0);
    eventually("it is forgotten", || owner.workers().is_empty());
}

#[test]
fn each_answer_is_true_while_owners_are_killed() {
    obey();
    let (name, folder) = (new_name(), tempfile::tempdir().unwrap());
    let start = || {
        start(
            "each_answer_is_true_while_owners_are_killed",
            ["owner", &name, folder.path().to_str().unwrap()],
        )
    };
    let (mut owner, worker, kills) = (start(), attach(&name), AtomicU32::new(0));
    let write = |thread: u32| {
        let keys = (0..).map(|count| format!("{thread}-{count}"));
        let commit = |key: String| {
            eventually("the owner is back", || is_current(&worker));
            (try_add(&worker, &key, 1), key)
        };
        Vec::from_iter(keys.take_while(|_| kills.load(Ordering::Relaxed) < 6).map(commit))
    };
    let answers = thread::scope(|scope| {
        let writers = scope.spawn(|| side_by_side(0..3, write));
        while kills.fetch_add(1, Ordering::Relaxed) < 5 {
            let before = worker.visible_index();
            eventually("commits go on", || worker.visible_index().0 > before.0 + 20);
            owner.kill().unwrap();
            worker.check().unwrap();
            owner = start();
        }
        writers.join().unwrap()
    });
    eventually("the owner is back", || is_current(&worker));
    for (answer, key) in answers.into_iter().flatten() {
        match answer {
            // The owner had the outcome, and a later commit let it be forgotten.
            Err(CommitError::InDoubt(id)) => assert_eq!(worker.outcome(id), Ok(Outcome::Forgotten)),
            _ => assert_eq!(amount(&worker, &key).is_some(), answer.is_ok(), "{key}: {answer:?}"),
        }
    }
}

#[test]
fn a_frozen_owner_stops_no_read_and_a_refused_commit_stays_refused() {
    obey();
    let folder = tempfile::tempdir().unwrap();
    for folder in [folder.path().to_str().unwrap(), ""] {
        let name = new_name();
        let mut owner = start(
            "a_frozen_owner_stops_no_read_and_a_refused_commit_stays_refused",
            ["owner", &name, folder],
        );
        let worker = attach(&name);
        try_add(&worker, "before", 1).unwrap();
        freeze(&mut owner);
        let mut con = worker.connect().unwrap();
        let tx = con.begin(Access::ReadWrite, Isolation::Snapshot).unwrap();
        tx.insert_values("Counter", &[("name", text("late"))]).unwrap();
        let error = tx.commit_with(CommitOptions::default().limit(Duration::ZERO)).unwrap_err();
        assert_eq!(amount(&worker, "before"), Some(1));
        owner.signal(Signal::SIGCONT).unwrap();
        (0..20).for_each(|_| add(&mut con, "after", 1).unwrap());
        assert_eq!(amount(&worker, "late"), None, "the owner does not begin it after its limit");
        match (folder, error) {
            ("", CommitError::InDoubt(_)) | (_, CommitError::NoQuorum { .. }) => {}
            other => panic!("{other:?}"),
        }
    }
}

#[test]
fn services_hear_that_a_worker_has_ended_only_once_it_has() {
    obey();
    let name = new_name();
    let owner = own(&name, Options::default());
    let (tell, told) = std::sync::mpsc::channel();
    owner.on_departure("test", move |id, how| _ = tell.send((id, how)));
    let mut killed =
        start("services_hear_that_a_worker_has_ended_only_once_it_has", ["worker", &name, ""]);
    let closed = attach(&name);
    let id = closed.client_id();
    drop(closed);
    assert_eq!(told.recv_timeout(PATIENCE), Ok((id, Departure::Ended)));
    killed.kill().unwrap();
    let next = || told.recv_timeout(PATIENCE).unwrap().1;
    assert_eq!([next(), next()], [Departure::Disconnected, Departure::Ended]);
    let _staying = attach(&name);
    drop(owner);
    assert!(told.try_iter().all(|(_, how)| how == Departure::Disconnected));
}
