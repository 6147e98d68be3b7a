//! `quorate lock` and `quorate elect` as real processes, with a server in this process.

use std::fs;
use std::os::unix::process::CommandExt as _;
use std::process::{Command, Stdio};
use std::thread;

use nix::sys::signal::{Signal, kill, killpg};
use nix::unistd::Pid;
use quorate::{Database, Dictionary, Options};
use quorate_coordination::recipes::{Lock, ReadLock, Semaphore};
use quorate_coordination::{
    Acl, ClientTls, Coordination, Id, KeyStore, Port, Server, ServerOptions, Session,
    SessionOptions, TlsOptions, TreeOptions, with_tree,
};
use quorate_kit::certificates::Certificate;
use quorate_kit::command::{Ended, ended, finish};
use quorate_kit::process::Process;
use quorate_kit::{PATIENCE, poll, until};

use crate::support::quorate;

/// Prints the token and the ids of the warden, the shell and a grandchild that ignores SIGTERM.
const STUBBORN: &str = "sh -c 'trap \"\" TERM; echo $QUORATE_FENCING_TOKEN $1 $PPID $$; \
                        exec sleep 100' sh $PPID; true";

/// Prints the same, but all processes obey SIGTERM.
const OBEDIENT: &str =
    "sh -c 'echo $QUORATE_FENCING_TOKEN $1 $PPID $$; exec sleep 100' sh $PPID; true";

struct Site {
    server: Server,
    session: Session,
}

impl Site {
    fn new() -> Self {
        Self::with(Port::new("127.0.0.1:0"))
    }

    fn with(port: Port) -> Self {
        let own = Dictionary::parse("declare database t; class A { string x; };").unwrap();
        let database = Database::open("t", with_tree(&own).unwrap(), Options::default()).unwrap();
        let tree = Coordination::attach(&database, TreeOptions::default()).unwrap();
        let (mut server, mut session) = (ServerOptions::default(), SessionOptions::default());
        (server.min_session_timeout_ms, session.timeout) = (1_000, PATIENCE);
        Self {
            server: tree.serve(&[port], server).unwrap(),
            session: tree.session(session).unwrap(),
        }
    }

    /// `words` are the arguments before `--`, and `script` is the command for `sh`, if any.
    fn command(&self, words: &str, script: &str) -> Command {
        let mut command = quorate(&Vec::from_iter(words.split(' ')));
        command.env("QUORATE_SERVER", self.server.address().to_string());
        command.env("QUORATE_SESSION_TIMEOUT", "40").process_group(0);
        if !script.is_empty() {
            command.args(["--", "sh", "-c", script]);
        }
        command
    }

    fn run(&self, words: &str, script: &str) -> Ended {
        finish(&mut self.command(words, script))
    }

    fn start(&self, words: &str, script: &str) -> Running {
        Running(Process::start(self.command(words, script).stderr(Stdio::inherit())).unwrap())
    }

    /// Starts a holder, again if a busy machine made it miss a short lease.
    fn hold(&self, words: &str, script: &str) -> (Running, i64, [Pid; 3]) {
        let attempt = |_| {
            let running = self.start(words, script);
            let line = running.0.answer(PATIENCE).ok()?;
            let numbers = Vec::from_iter(line.split(' ').map(|it| it.parse::<i64>().unwrap()));
            Some((running, numbers[0], [1, 2, 3].map(|at| Pid::from_raw(numbers[at] as i32))))
        };
        (0..3).find_map(attempt).expect("the command starts")
    }

    fn contenders(&self, path: &str) -> usize {
        Lock::new(&self.session, path).contenders().unwrap().len()
    }
}

struct Running(Process);

impl Running {
    fn id(&self) -> Pid {
        Pid::from_raw(self.0.id() as i32)
    }

    fn line(&self) -> String {
        self.0.answer(PATIENCE).unwrap()
    }

    fn status(&mut self) -> Option<i32> {
        poll(PATIENCE, || self.0.exit_status().unwrap()).expect("the command ends").code()
    }
}

fn is_gone(process: Pid) -> bool {
    fs::read_to_string(format!("/proc/{process}/stat")).map_or(true, |stat| stat.contains(") Z "))
}

/// An allocator can disable them for its process, and children inherit that.
#[test]
fn the_command_may_use_huge_pages_as_its_caller_does() {
    let own = fs::read_to_string("/proc/self/status").unwrap();
    let own = own.lines().find(|line| line.starts_with("THP_enabled")).unwrap();
    let site = Site::new();
    assert_eq!(site.start("lock /pages", "grep THP_enabled /proc/self/status").line(), own);
}

#[test]
fn the_command_gets_its_fence_and_its_streams_and_gives_its_status() {
    let site = Site::new();
    let script =
        "echo $QUORATE_LOCK_PATH $QUORATE_FENCE_PATH $QUORATE_FENCING_TOKEN; read n; exit $n";
    let mut running = site.start("lock jobs/backup --id ann", script);
    let line = running.line();
    let holder = Lock::new(&site.session, "/jobs/backup").contenders().unwrap().remove(0);
    assert_eq!(line, format!("/jobs/backup {} {}", holder.fence.path, holder.fence.token));
    assert_eq!(holder.identifier, "ann");
    running.0.send(7).unwrap();
    running.0.close_input();
    assert_eq!((running.status(), site.contenders("/jobs/backup")), (Some(7), 0));
    for (words, script, status) in [
        ("lock /a", "kill -KILL $$", 137),
        ("lock /a -- /no/such/program", "", 127),
        ("lock /a -- /", "", 126),
        ("lock /a", "", 2),
        ("lock a//b", "true", 2),
        ("lock a\u{1b}[2J", "true", 2),
        ("lock a --timeout nan", "true", 2),
        ("lock a --shared --holders 2", "true", 2),
        ("elect a --leader", "true", 2),
    ] {
        let (code, _, errors) = site.run(words, script);
        assert_eq!(code, Some(status), "{words}: {errors}");
        assert!(!errors.contains('\u{1b}'), "{errors:?}");
    }
}

#[test]
fn a_busy_lock_gives_status_124_and_runs_nothing() {
    let site = Site::new();
    let _reader = ReadLock::new(&site.session, "/a").acquire().unwrap();
    let slots = Semaphore::new(&site.session, "/slots", 2);
    let _first = slots.acquire().unwrap();
    let run = |words, status, output: &str| {
        let (code, text, errors) = site.run(words, "echo ran");
        assert_eq!((code, &*text), (Some(status), output), "{words}: {errors}");
    };
    run("lock a --no-wait", 124, "");
    run("elect a --timeout 0.05", 124, "");
    run("lock a --no-wait --shared", 0, "ran\n");
    run("lock slots --no-wait --holders 2", 0, "ran\n");
    run("lock slots --no-wait --holders 3", 125, "");
    run("lock slots --no-wait", 125, "");
    run("lock a --no-wait --holders 2", 125, "");
    let _second = slots.acquire().unwrap();
    run("lock slots --no-wait --holders 2", 124, "");
    assert_eq!(site.contenders("/a"), 1);
}

#[test]
fn contending_commands_never_overlap_and_their_tokens_grow() {
    let (site, folder) = (Site::new(), tempfile::tempdir().unwrap());
    let script =
        "mkdir inside && echo $QUORATE_FENCING_TOKEN >> tokens && sleep 0.02 && rmdir inside";
    let start = |words| site.command(words, script).current_dir(&folder).spawn().unwrap();
    for child in ["lock a", "elect a", "lock /a", "elect /a", "lock a"].map(start) {
        let (code, _, errors) = ended(child.wait_with_output().unwrap());
        assert_eq!(code, Some(0), "{errors}");
    }
    let tokens = fs::read_to_string(folder.path().join("tokens")).unwrap();
    let tokens = Vec::from_iter(tokens.lines().map(|line| line.parse::<i64>().unwrap()));
    assert!(tokens.len() == 5 && tokens.is_sorted_by(|a, b| a < b), "{tokens:?}");
}

#[test]
fn signals_reach_the_command_and_end_a_wait() {
    let site = Site::new();
    let script = "trap 'echo usr1' USR1; trap 'exit 9' TERM; sleep 100 & echo $!; wait; wait";
    let mut holder = site.start("lock a", script);
    let step = Pid::from_raw(holder.line().parse().unwrap());
    let mut waiter = site.start("lock a", "echo ran");
    until(|| site.contenders("/a") == 2);
    kill(waiter.id(), Signal::SIGTERM).unwrap();
    assert_eq!((waiter.status(), site.contenders("/a")), (Some(143), 1));
    kill(holder.id(), Signal::SIGUSR1).unwrap();
    assert_eq!(holder.line(), "usr1");
    kill(holder.id(), Signal::SIGTERM).unwrap();
    assert_eq!((holder.status(), site.contenders("/a")), (Some(9), 0));
    assert!(is_gone(step));

    let program = env!("CARGO_BIN_EXE_quorate");
    let nested = format!("trap '' HUP; '{program}' lock b -- sh -c 'kill -HUP $$; echo ignored'");
    assert_eq!(site.run("lock a", &nested).1, "ignored\n");
}

#[test]
fn the_command_of_a_killed_or_stopped_holder_is_gone_before_the_next_one_starts() {
    let site = &Site::new();
    let scenario = |name: &str, signal: Signal, script: &str| {
        let (mut holder, token, [_, shell, step]) =
            site.hold(&format!("lock {name} --session-timeout 3"), script);
        kill(holder.id(), signal).unwrap();
        let next = Lock::new(&site.session, &format!("/{name}")).try_acquire_for(PATIENCE);
        let next = next.unwrap().unwrap();
        assert!(is_gone(shell) && next.fence().token > token, "{name}");
        assert!(is_gone(step), "{name}");
        if signal == Signal::SIGSTOP {
            kill(holder.id(), Signal::SIGCONT).unwrap();
            assert_eq!(holder.status(), Some(123));
            next.confirm().unwrap();
        }
    };
    thread::scope(|scope| {
        scope.spawn(|| scenario("killed", Signal::SIGKILL, STUBBORN));
        scope.spawn(|| scenario("stopped", Signal::SIGSTOP, OBEDIENT));
    });
}

#[test]
fn the_command_is_stopped_when_its_znode_or_its_server_is_gone() {
    let site = Site::new();
    let (mut deleted, _, [_, shell, step]) = site.hold("lock a", OBEDIENT);
    let holder = Lock::new(&site.session, "/a").contenders().unwrap().remove(0);
    site.session.delete(&holder.fence.path, 0).unwrap();
    assert_eq!(deleted.status(), Some(123));
    assert!(is_gone(shell) && is_gone(step));

    let (mut cut_off, _, [_, shell, step]) = site.hold("elect b --session-timeout 2", STUBBORN);
    drop(site.server);
    assert_eq!(cut_off.status(), Some(123));
    assert!(is_gone(shell) && is_gone(step));
}

#[test]
fn the_command_does_not_outlive_its_warden() {
    let site = Site::new();
    let (mut holder, _, [warden, shell, step]) = site.hold("lock a", STUBBORN);
    kill(warden, Signal::SIGKILL).unwrap();
    assert_eq!((holder.status(), site.contenders("/a")), (Some(125), 0));
    assert!(is_gone(shell) && is_gone(step));

    let (holder, _, [warden, shell, _]) = site.hold("lock a", OBEDIENT);
    kill(holder.id(), Signal::SIGSTOP).unwrap();
    kill(warden, Signal::SIGKILL).unwrap();
    until(|| is_gone(shell));
    killpg(holder.id(), Signal::SIGKILL).unwrap();
}

#[test]
fn elect_prints_and_follows_the_leader() {
    let site = Site::new();
    assert_eq!(site.run("elect boss --leader", "").0, Some(124));
    let follower = site.start("elect boss --follow", "");
    assert_eq!(follower.line(), "");
    let mut leader = site.start("elect boss --id a\nb", "echo $QUORATE_FENCING_TOKEN; read line");
    let line = format!("{} a\\nb", leader.line());
    assert_eq!(follower.line(), line);
    assert_eq!(site.run("elect boss --leader", "").1, format!("{line}\n"));
    leader.0.close_input();
    assert_eq!(follower.line(), "");
}

#[test]
fn credentials_and_certificates_come_from_files_or_variables() {
    let folder = tempfile::tempdir().unwrap();
    let file = |name: &str, text: &str| {
        fs::write(folder.path().join(name), text).unwrap();
        folder.path().join(name)
    };
    let made = Certificate::new("127.0.0.1", None, |_| {});
    let (cert, key) = (file("cert", &made.pem), file("key", &made.key));
    let mut tls = TlsOptions::new(KeyStore::new(&cert).key_file(&key));
    tls.trust = Some(KeyStore::new(&cert));
    let site = Site::with(Port::new("127.0.0.1:0").tls(ClientTls::load(&tls).unwrap()));
    site.session.add_auth("digest", b"ann:secret").unwrap();
    site.session.ensure_path("/own", &[Acl::new(Acl::ALL, Id::new("auth", ""))]).unwrap();
    file("auth", "ann:secret\n");
    let run = |flags: &str, auth: &str| {
        let words = format!("lock own --trust-store cert --key-store cert --key-file key{flags}");
        let mut command = site.command(&words, "true");
        let (code, _, errors) =
            ended(command.env("QUORATE_AUTH", auth).current_dir(&folder).output().unwrap());
        assert!(!errors.contains("secret"), "{errors}");
        code.unwrap()
    };
    assert_eq!([run(" --auth-file auth", ""), run("", "ann:secret")], [0, 0]);
    assert_eq!([run("", ""), run("", "bob:secret"), run("", "secret")], [125, 125, 2]);
}
