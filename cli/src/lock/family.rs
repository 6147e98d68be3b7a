//! The descendants of this process, and their end.
//!
//! On Linux this process adopts orphans, so no descendant escapes by a new process group or by its
//! parent's death. Other systems have no such list, and only the command itself is known there.

use std::collections::HashMap;
use std::os::unix::process::ExitStatusExt as _;
use std::process::ExitStatus;
use std::time::Duration;
use std::{fs, thread};

use nix::sys::signal::{Signal, kill};
use nix::unistd::{Pid, getpid};

use super::order::now;

const POLL: Duration = Duration::from_millis(20);

pub(super) struct Family {
    /// Children that predate this program: a shell's `exec` leaves its own children to it.
    strangers: Vec<Pid>,
}

impl Family {
    pub(super) fn found() -> Self {
        #[cfg(target_os = "linux")]
        let _ = nix::sys::prctl::set_child_subreaper(true); // without it, only orphans escape
        Self { strangers: Self { strangers: Vec::new() }.living() }
    }

    /// Sends SIGTERM, and SIGKILL from `kill_at` on, and returns when all descendants are gone.
    /// `command` gives the command's id while it lives.
    pub(super) fn stop(&self, kill_at: Duration, mut command: impl FnMut() -> Option<Pid>) {
        let mut signal = Some(Signal::SIGTERM);
        loop {
            let mut living = self.living();
            living.extend(command().filter(|command| !living.contains(command)));
            // A process can fork and end while the list is read, so a second list must agree.
            if living.is_empty() && self.living().is_empty() {
                return;
            }
            if now() >= kill_at {
                signal = Some(Signal::SIGKILL);
            }
            if let Some(signal) = signal.take() {
                living.iter().for_each(|process| _ = kill(*process, signal));
            }
            thread::sleep(POLL);
        }
    }

    /// Parents come first, so that a shell gets its signal before it sees its child end.
    fn living(&self) -> Vec<Pid> {
        let mut children = HashMap::<Pid, Vec<Pid>>::new();
        for entry in fs::read_dir("/proc").into_iter().flatten().flatten() {
            let id = entry.file_name().to_str().and_then(|name| name.parse().ok());
            if let Some((process, parent)) = id.and_then(|id| Some((id, living_parent(id)?))) {
                children.entry(parent).or_default().push(Pid::from_raw(process));
            }
        }
        let (mut found, mut next) = (vec![getpid()], 0);
        while let Some(parent) = found.get(next) {
            let below = children.remove(parent).unwrap_or_default();
            found.extend(below.into_iter().filter(|child| !self.strangers.contains(child)));
            next += 1;
        }
        found.split_off(1)
    }
}

/// The parent of a process that still runs.
fn living_parent(process: i32) -> Option<Pid> {
    let stat = fs::read(format!("/proc/{process}/stat")).ok()?;
    // The fields follow the program's name, which may hold any bytes.
    let fields = str::from_utf8(stat.rsplit(|byte| *byte == b')').next()?).ok()?;
    let fields: Vec<&str> = fields.split_whitespace().collect();
    // A process whose first thread has ended shows as a zombie while its other threads run.
    let (state, parent, threads) = (*fields.first()?, fields.get(1)?, *fields.get(17)?);
    let has_ended = matches!(state, "Z" | "X") && matches!(threads, "0" | "1");
    parent.parse().ok().map(Pid::from_raw).filter(|_| !has_ended)
}

/// The status as a shell gives it.
pub(super) fn status_of(status: ExitStatus) -> u8 {
    status.signal().map_or_else(|| status.code().unwrap_or(0) as u8, status_of_signal)
}

pub(super) fn status_of_signal(signal: i32) -> u8 {
    (128 + signal) as u8
}
