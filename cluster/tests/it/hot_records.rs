//! The callers of a hot record take turns: in simulated time, and with real threads.

use std::sync::atomic::{AtomicU32, Ordering};
use std::thread;
use std::time::Duration;

use quorate_cluster::replica::{Input, PeerMessage};
use quorate_cluster::wire::READS_TURNS;
use quorate_cluster::{Database, Durability, Options};
use quorate_engine::{Access, CommitError, CommitOptions, Isolation, Submission, TransactionId};
use quorate_schema::Value;

use crate::support::mini::{Mini, others};
use crate::support::{Cluster, add, amount, dictionary, eventually, text};

/// A caller of `transact` in a [`Mini`] cluster.
#[derive(Default)]
struct Caller {
    node: usize,
    series: u64,
    losses: u32,
    /// The run that is under way, and when it ends.
    running: Option<(Submission, u64)>,
    submitted: Option<TransactionId>,
    runs: u32,
    changes: u32,
}

impl Caller {
    fn run(&mut self, mini: &mut Mini) -> Submission {
        self.runs += 1;
        mini.prepare_with(self.node, |tx| {
            self.series = tx.will_retry(self.series, self.losses);
            let (hot, _) = tx.find_record("Fact", "by_name", &[text("hot")]).unwrap().unwrap();
            tx.update_fields(hot, &[]).unwrap();
        })
    }

    fn submit(&mut self, mini: &mut Mini, submission: &Submission) {
        self.submitted = Some(submission.id);
        mini.step(self.node, Input::Submit(submission.into(), CommitOptions::default()));
    }

    fn answer(&self, mini: &Mini) -> Option<Result<(), CommitError>> {
        let answer = mini.nodes[self.node].completed.get(&self.submitted?)?;
        Some(answer.clone().map(drop))
    }

    /// Does what is due, for a body that takes `body_ms`.
    fn go_on(&mut self, mini: &mut Mini, body_ms: u64) {
        if let Some(answer) = self.answer(mini) {
            self.submitted = None;
            self.losses += 1;
            if answer != Err(CommitError::Conflict) {
                answer.unwrap();
                self.changes += 1;
                self.series = 0;
                self.losses = 0;
            }
        }
        if self.submitted.is_none() && self.running.is_none() {
            self.running = Some((self.run(mini), mini.now() + body_ms));
        }
        if let Some((submission, _)) = self.running.take_if(|(_, end)| *end <= mini.now()) {
            self.submit(mini, &submission);
        }
    }
}

fn with_hot_record() -> Mini {
    let mut mini = Mini::start(&[1, 1, 1]);
    mini.commit_when_ready("hot");
    mini
}

fn callers(count: usize) -> Vec<Caller> {
    (0..count).map(|number| Caller { node: number % 3, ..Caller::default() }).collect()
}

fn compete(mini: &mut Mini, callers: &mut [Caller], body_ms: u64, for_ms: u64) {
    for _ in 0..for_ms {
        callers.iter_mut().for_each(|caller| caller.go_on(mini, body_ms));
        mini.run(1);
    }
}

/// Returns the runs and the changes of each caller since the last call.
fn count(callers: &mut [Caller]) -> (u32, Vec<u32>) {
    let runs = callers.iter_mut().map(|caller| std::mem::take(&mut caller.runs)).sum();
    (runs, callers.iter_mut().map(|caller| std::mem::take(&mut caller.changes)).collect())
}

#[test]
fn a_change_costs_two_runs_and_all_callers_make_as_many() {
    for (delay_ms, body_ms) in [(0, 1), (1, 30), (20, 1)] {
        let mut mini = with_hot_record();
        mini.delay_ms = delay_ms;
        let mut callers = callers(24);
        let round_ms = 24 * (2 * delay_ms + body_ms + 2);
        compete(&mut mini, &mut callers, body_ms, 2 * round_ms);
        count(&mut callers);
        compete(&mut mini, &mut callers, body_ms, 4 * round_ms);
        let (runs, changes) = count(&mut callers);
        let told = format!("{runs} runs for {changes:?}, {delay_ms} ms apart");
        let least = *changes.iter().min().unwrap();
        assert!(least >= 2 && changes.iter().all(|made| *made <= least + 1), "{told}");
        assert!(runs <= 2 * changes.iter().sum::<u32>() + 4, "{told}");
    }
}

#[test]
fn callers_that_freeze_hold_the_others_up_briefly_and_go_on_when_they_thaw() {
    let mut mini = with_hot_record();
    let mut callers = callers(60);
    compete(&mut mini, &mut callers, 1, 300);
    count(&mut callers);
    // A missed turn for each of the frozen callers would take more than a second.
    compete(&mut mini, &mut callers[..2], 1, 300);
    let (_, changes) = count(&mut callers);
    assert!(changes[..2].iter().all(|made| *made > 10), "{changes:?}");
    compete(&mut mini, &mut callers, 1, 400);
    let (_, changes) = count(&mut callers);
    assert!(changes.iter().all(|made| *made > 0), "{changes:?}");
}

/// Two callers at `node` that have lost twice. The first has its turn, and the second waits.
fn line(mini: &mut Mini, node: usize) -> [Caller; 2] {
    let mut callers = [(); 2].map(|()| Caller { node, losses: 1, ..Caller::default() });
    let late = callers.each_mut().map(|caller| caller.run(mini));
    let mut winner = Caller { node, ..Caller::default() };
    winner.go_on(mini, 0);
    mini.run_until("the winner", |mini| winner.answer(mini).is_some());
    callers.iter_mut().zip(&late).for_each(|(caller, late)| caller.submit(mini, late));
    mini.settle();
    callers
}

#[test]
fn a_caller_in_line_hears_of_its_conflict_when_the_leader_is_lost() {
    let mut mini = with_hot_record();
    let leader = mini.leader().unwrap();
    let [node, _] = others(leader);
    let [first, second] = line(&mut mini, node);
    assert_eq!(first.answer(&mini), Some(Err(CommitError::Conflict)));
    assert_eq!(second.answer(&mini), None);
    mini.cut(leader, node);
    assert_eq!(second.answer(&mini), Some(Err(CommitError::Conflict)));
}

#[test]
fn a_caller_whose_turn_never_comes_hears_of_a_conflict_and_is_not_in_doubt() {
    let mut mini = with_hot_record();
    let [node, _] = others(mini.leader().unwrap());
    let [_, second] = line(&mut mini, node);
    mini.hold(|_, _, message| matches!(message, PeerMessage::Refused { .. }));
    mini.run(2_400);
    assert_eq!(second.answer(&mini), None);
    mini.run(200);
    assert_eq!(second.answer(&mini), Some(Err(CommitError::Conflict)));
}

#[test]
fn the_callers_of_an_older_node_wait_in_no_line() {
    let mut mini = with_hot_record();
    let leader = mini.leader().unwrap();
    let [node, _] = others(leader);
    mini.relink_without(leader, node, READS_TURNS);
    mini.run(200);
    let [_, second] = line(&mut mini, node);
    assert_eq!(second.answer(&mini), Some(Err(CommitError::Conflict)));
}

/// Eight threads at each database count up, more than may have a commit under way. One more thread
/// uses no `transact`. Returns the runs for each change.
fn count_up(databases: [&Database; 3]) -> f64 {
    const TIMES: u32 = 12;
    add(&mut databases[0].connect().unwrap(), "hot", 0).unwrap();
    for db in databases {
        eventually("the counter is everywhere", || amount(db, "hot").is_some());
    }
    let increase = |tx: &quorate_engine::Transaction<'_>| {
        let (counter, record) = tx.find_record("Counter", "by_name", &[text("hot")])?.unwrap();
        let Value::Signed(before) = record.value("amount")? else { panic!("an integer") };
        tx.update_fields(counter, &[("amount", Value::Signed(before + 1))])
    };
    let runs = AtomicU32::new(0);
    let slowly = |tx: &quorate_engine::Transaction<'_>| {
        runs.fetch_add(1, Ordering::Relaxed);
        thread::sleep(Duration::from_millis(1));
        increase(tx)
    };
    thread::scope(|scope| {
        for db in databases.repeat(8) {
            let change = move || db.transact(Isolation::Snapshot, slowly).unwrap();
            scope.spawn(move || (0..TIMES).for_each(|_| change()));
        }
        let mut connection = databases[0].connect().unwrap();
        let mut commits = || {
            let tx = connection.begin(Access::ReadWrite, Isolation::Snapshot).unwrap();
            increase(&tx).unwrap();
            tx.commit().is_ok()
        };
        (0..TIMES).for_each(|_| while !commits() {});
    });
    let all = Some(i64::from(25 * TIMES));
    eventually("all are counted", || amount(databases[0], "hot") == all);
    f64::from(runs.into_inner()) / f64::from(24 * TIMES)
}

#[test]
fn threads_at_three_nodes_take_turns() {
    let cluster = Cluster::start(&[1, 1, 1]);
    let runs = count_up([0, 1, 2].map(|id| cluster.db(id)));
    assert!(runs < 5.0, "{runs} runs for each change");
    cluster.stop();
}

#[test]
fn threads_of_a_standalone_database_on_disk_take_turns() {
    let folder = tempfile::tempdir().unwrap();
    let options = Options::default().durable(Durability::sync(folder.path()));
    let db = Database::open("test", dictionary(), options).unwrap();
    let runs = count_up([&db; 3]);
    assert!(runs < 5.0, "{runs} runs for each change");
}
