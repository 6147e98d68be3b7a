//! `quorate lock` and `quorate elect`: a command that runs only while a lock is held.
//!
//! The command must end before the cluster gives the lock to another contender, even if this
//! process is killed or stopped. So there are three processes:
//!
//! * The [`holder`] has the session. Each time the leader confirms the lock, it sends a lease.
//! * The [`warden`] is its child. It starts the command, and stops it when the lease runs out or
//!   the pipe from the holder closes. If the warden dies, the holder stops the command.
//! * The command is the warden's child, in the holder's process group, so that a terminal treats it
//!   as any other command. On Linux the kernel kills it if both other processes die.

mod family;
mod holder;
mod options;
mod order;
mod signals;
mod warden;

use std::ffi::OsString;
use std::sync::Arc;

use quorate_coordination::recipes::{Contender, Election, Guard, Lock, ReadLock, Semaphore};
use quorate_coordination::{Error, ErrorCode, Session};

use self::holder::Job;
use self::options::Contest;
pub(crate) use self::options::{COMMON_HELP, ELECT_HELP, ElectOptions, LOCK_HELP, LockOptions};
use self::order::Orders;
use self::signals::Relay;
pub(crate) use self::warden::{LaunchOptions, WardenOptions, launch, watch};
use crate::{SUCCESS, output};

// The last four are the statuses of timeout(1).
const WRONG_ARGUMENTS: u8 = 2;
const LOST: u8 = 123;
const NOT_FREE: u8 = 124;
const FAILED: u8 = 125;
const CANNOT_RUN: u8 = 126;
const NOT_FOUND: u8 = 127;

/// An exit status, and the message for it.
struct Failure(u8, String);

impl From<Error> for Failure {
    fn from(error: Error) -> Self {
        let is_wrong =
            matches!(error, Error::Options(_)) || error.code() == Some(ErrorCode::BadArguments);
        Self(if is_wrong { WRONG_ARGUMENTS } else { FAILED }, error.to_string())
    }
}

impl From<std::io::Error> for Failure {
    fn from(error: std::io::Error) -> Self {
        Self(FAILED, format!("cannot supervise the command: {error}"))
    }
}

#[derive(Clone, Copy)]
enum Kind {
    Exclusive,
    Shared,
    Holders(u32),
}

pub(crate) fn lock(options: &LockOptions, program: &[OsString]) -> u8 {
    let kind = match options.holders {
        Some(count) => Kind::Holders(count),
        None if options.shared => Kind::Shared,
        None => Kind::Exclusive,
    };
    report("lock", run(kind, &options.name, &options.contest, &options.command, program))
}

pub(crate) fn elect(options: &ElectOptions, program: &[OsString]) -> u8 {
    let ElectOptions { name, contest, command, .. } = options;
    let result = match options.leader || options.follow {
        true => observe(options),
        false => run(Kind::Exclusive, name, contest, command, program),
    };
    report("elect", result)
}

fn report(subcommand: &str, result: Result<u8, Failure>) -> u8 {
    result.unwrap_or_else(|Failure(status, message)| {
        output::note(&format!("quorate {subcommand}: {message}"));
        status
    })
}

fn connect(contest: &Contest) -> Result<Session, Failure> {
    let options = contest.session_options().map_err(|it| Failure(WRONG_ARGUMENTS, it))?;
    Ok(Session::connect(&contest.server, options)?)
}

fn run(
    kind: Kind,
    path: &str,
    contest: &Contest,
    command: &[OsString],
    program: &[OsString],
) -> Result<u8, Failure> {
    let session = connect(contest)?;
    let relay = Relay::start(&session)?;
    let acquired = acquire(kind, &session, path, contest);
    let (reader, orders) = Orders::pipe()?;
    if let Some(signal) = relay.forward_to(&orders) {
        return Ok(family::status_of_signal(signal));
    }
    let busy = || {
        Failure(
            NOT_FREE,
            format!("the command was not run: the lock {path:?} is held by another client"),
        )
    };
    let guard = Arc::new(acquired?.ok_or_else(busy)?);
    let job = Job { path, command, program };
    let result = holder::hold(&session, &guard, &job, reader, &orders);
    // One write ends the session and frees the lock. If it fails, the timeout does both.
    let _ = session.close();
    result
}

fn acquire(
    kind: Kind,
    session: &Session,
    path: &str,
    contest: &Contest,
) -> Result<Option<Guard>, Error> {
    let (id, limit) = (contest.identifier(), contest.limit());
    match kind {
        Kind::Exclusive => Lock::new(session, path).identifier(id).try_acquire_for(limit),
        Kind::Shared => ReadLock::new(session, path).identifier(id).try_acquire_for(limit),
        Kind::Holders(n) => Semaphore::new(session, path, n).identifier(id).try_acquire_for(limit),
    }
}

fn observe(options: &ElectOptions) -> Result<u8, Failure> {
    let line = |leader: Contender| {
        format!("{} {}", leader.fence.token, quorate::printable(&leader.identifier))
    };
    let election = Election::new(&connect(&options.contest)?, &options.name);
    if options.leader {
        let missing = || Failure(NOT_FREE, format!("{:?} has no leader", options.name));
        output::line(&line(election.leader()?.ok_or_else(missing)?));
        return Ok(SUCCESS);
    }
    let leaders = election.watch_leader();
    loop {
        if !output::try_line(&leaders.recv()?.map(line).unwrap_or_default()) {
            return Ok(SUCCESS);
        }
    }
}
