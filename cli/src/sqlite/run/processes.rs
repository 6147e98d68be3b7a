//! Watches the application's processes, and stops them.

use std::collections::BTreeSet;
use std::time::{Duration, Instant};
use std::{fs, process, thread};

use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;

/// The time between SIGTERM and SIGKILL. It is short, since writes meanwhile are not replicated.
const GRACE: Duration = Duration::from_secs(3);

const TICK: Duration = Duration::from_millis(20);

/// A process that has ended stays listed until its parent asks, perhaps after our own end.
pub(super) fn is_running(process: u32) -> bool {
    parent_of(process).is_some()
}

/// Stops the first process, its descendants, and the orphans with `token` in their environment.
pub(super) fn stop(first: u32, token: &str) {
    let mut all = BTreeSet::from([first]);
    add_relatives(&mut all, token);
    signal(&all, Signal::SIGTERM);
    let began = Instant::now();
    while !all.is_empty() && began.elapsed() < GRACE {
        thread::sleep(TICK);
        add_relatives(&mut all, token);
    }
    signal(&all, Signal::SIGKILL);
}

/// Also removes those that have ended, whose ids may come again.
fn add_relatives(all: &mut BTreeSet<u32>, token: &str) {
    let entries = fs::read_dir("/proc").into_iter().flatten().flatten();
    let listed = entries.filter_map(|entry| entry.file_name().to_str()?.parse().ok());
    let others = listed.filter(|it| *it != process::id());
    let running: Vec<(u32, u32)> = others.filter_map(|it| Some((it, parent_of(it)?))).collect();
    all.retain(|it| is_running(*it));
    all.extend(running.iter().map(|it| it.0).filter(|it| has_token(*it, token)));
    while let Some((child, _)) =
        running.iter().find(|(it, parent)| all.contains(parent) && !all.contains(it))
    {
        all.insert(*child);
    }
}

fn has_token(process: u32, token: &str) -> bool {
    let environment = fs::read(format!("/proc/{process}/environ")).unwrap_or_default();
    let wanted = format!("{}={token}", quorate_sqlite::Folder::variable("token"));
    environment.split(|byte| *byte == 0).any(|variable| variable == wanted.as_bytes())
}

fn signal(all: &BTreeSet<u32>, signal: Signal) {
    for process in all {
        let _ = kill(Pid::from_raw(process.cast_signed()), signal); // it may have ended
    }
}

/// None unless the process is running.
fn parent_of(process: u32) -> Option<u32> {
    let status = fs::read(format!("/proc/{process}/stat")).ok()?;
    // The program's name, in brackets, may have any bytes.
    let rest =
        str::from_utf8(&status[status.iter().rposition(|byte| *byte == b')')? + 1..]).ok()?;
    let mut fields = rest.split_ascii_whitespace();
    fields.next().filter(|state| !matches!(*state, "Z" | "X"))?;
    fields.next()?.parse().ok()
}
