//! The process with the session: it starts the warden, and sends it a lease after each
//! confirmation of the lock.
//!
//! The cluster ends a session after a whole timeout without a sign of life. A confirmation that
//! began at some moment shows that the server passed on signs of life until about then, so a lease
//! of three quarters of the timeout ends before the session can. Unlike the session's state, a
//! lease needs no running holder, and it outlasts a short interruption such as an election.

use std::ffi::OsString;
use std::io::{self, PipeReader};
use std::os::fd::AsRawFd as _;
use std::os::unix::process::CommandExt as _;
use std::process::Child;
use std::sync::Arc;
use std::thread;
use std::time::Duration;

use nix::unistd::{dup, getpgrp};
use quorate_coordination::recipes::{Guard, GuardState};
use quorate_coordination::{Error, Session};

use super::family::Family;
use super::order::{Order, Orders, now};
use super::{FAILED, Failure, warden};

const RENEWALS_PER_TIMEOUT: u32 = 10;

pub(super) struct Job<'a> {
    pub(super) path: &'a str,
    pub(super) command: &'a [OsString],
    /// The program and the arguments that start `quorate` again.
    pub(super) program: &'a [OsString],
}

/// Runs the command, and returns its status once it has ended.
pub(super) fn hold(
    session: &Session,
    guard: &Arc<Guard>,
    job: &Job<'_>,
    reader: PipeReader,
    orders: &Orders,
) -> Result<u8, Failure> {
    let (family, timeout) = (Family::found(), session.timeout());
    let renewer = (Arc::clone(guard), orders.clone());
    thread::Builder::new().name("leases".into()).spawn(move || {
        renew(&renewer.0, timeout, &renewer.1);
        renewer.1.close();
    })?;
    let status = start_warden(guard, job, reader, timeout)?.wait()?;
    if let Some(code) = status.code() {
        return Ok(code as u8);
    }
    // No process watches the lease now, so the command's descendants get no time.
    family.stop(now(), || None);
    Err(Failure(
        FAILED,
        format!("the command was killed because its supervisor process died ({status})"),
    ))
}

fn renew(guard: &Guard, timeout: Duration, orders: &Orders) {
    loop {
        let asked = now();
        let lease = Order::Lease { term_at: asked + timeout / 2, kill_at: asked + timeout * 3 / 4 };
        let state = match guard.confirm() {
            Ok(()) if orders.send(lease) => GuardState::Held,
            Ok(()) | Err(Error::Fenced { .. }) => return,
            Err(_) => guard.state(),
        };
        guard.wait_while(state, timeout / RENEWALS_PER_TIMEOUT);
    }
}

fn start_warden(
    guard: &Guard,
    job: &Job<'_>,
    reader: PipeReader,
    timeout: Duration,
) -> io::Result<Child> {
    // The standard streams belong to the command. Unlike the pipe's own descriptor, a duplicate
    // stays open in a child.
    let inherited = dup(&reader)?;
    let numbers = [inherited.as_raw_fd(), getpgrp().as_raw(), timeout.as_millis() as i32];
    warden::command_of(job.program)?
        .arg("internal-warden")
        .args(numbers.map(|number| number.to_string()))
        .arg("--")
        .args(job.command)
        .env("QUORATE_LOCK_PATH", job.path)
        .env("QUORATE_FENCE_PATH", &guard.fence().path)
        .env("QUORATE_FENCING_TOKEN", guard.fence().token.to_string())
        // A signal for the holder's group, such as Ctrl-Z, must not stop the warden.
        .process_group(0)
        .spawn()
}
