//! The thread that does the errands of one channel, one after the other.

use std::collections::BTreeMap;
use std::io::{self, Write};
use std::sync::atomic::Ordering;
use std::sync::{Arc, mpsc};
use std::task::{Poll, Waker};
use std::time::{Duration, Instant};

use quorate_durable::{BackupError, BackupInfo, backup_giving_way};
use quorate_engine::{
    Acknowledge, CommitError, CommitHandle, CommitOptions, Committed, Index, TransactionId, Workers,
};
use quorate_forks::Thread;
use quorate_forks::locks::Mutex;
use quorate_schema::bytes::Writer;

use super::House;
use crate::admin::AdminAnswer;
use crate::error::ClusterError;
use crate::transport::Channel;
use crate::wall_clock::unix_ms;
use crate::wire::encode_admin_answer;
use crate::wire::guest::worker::{Errand, Report, decoded, encoded};

/// How long a worker may leave an answer unread, or a commit unawaited.
const PATIENCE: Duration = Duration::from_secs(60);

/// How long the reader of a backup may pause, as over the network.
const BACKUP_PATIENCE: Duration = Duration::from_secs(600);

/// How long this thread waits for a commit itself, which spares four wake-ups. A worker's thread
/// cannot be interrupted meanwhile.
const MOMENT: Duration = Duration::from_millis(50);

/// The commits whose ids were told to their workers, until those ask for them on their lines.
#[derive(Default)]
pub(super) struct Handovers(Mutex<BTreeMap<TransactionId, Handover>>);

enum Handover {
    /// The worker can ask before the commit is submitted.
    Coming(Option<Waker>),
    There(CommitHandle, Instant),
}

impl Handovers {
    /// `None` for a commit of an earlier owner, or one that was forgotten.
    pub(super) fn take(&self, id: TransactionId, waker: &Waker) -> Poll<Option<CommitHandle>> {
        let mut all = self.0.lock();
        match all.remove(&id) {
            Some(Handover::Coming(_)) => {
                drop(all.insert(id, Handover::Coming(Some(waker.clone()))))
            }
            Some(Handover::There(handle, _)) => return Poll::Ready(Some(handle)),
            None => return Poll::Ready(None),
        }
        Poll::Pending
    }

    fn put(&self, id: TransactionId, handle: Option<CommitHandle>) {
        let before = match handle {
            Some(handle) => self.0.lock().insert(id, Handover::There(handle, Instant::now())),
            None => self.0.lock().remove(&id),
        };
        if let Some(Handover::Coming(Some(waker))) = before {
            waker.wake();
        }
    }

    pub(super) fn forget_old(&self) {
        self.0
            .lock()
            .retain(|_, it| !matches!(it, Handover::There(_, at) if at.elapsed() > PATIENCE));
    }
}

pub(super) fn serve(house: &House, mut channel: Channel, process: u32) -> io::Result<()> {
    channel.socket().set_write_timeout(Some(PATIENCE))?;
    loop {
        channel.linger();
        let message = channel.receive_within(None)?;
        let report = |report: Report, rest: &[u8]| channel.send(&encoded(&report), rest);
        match decoded(&message).map_err(io::Error::other)? {
            (Errand::Commit { limit_ms, everywhere, is_awaited }, parcel) => {
                let mut options = CommitOptions::default();
                options.limit = limit_ms.map(Duration::from_millis);
                options.is_awaited = is_awaited;
                if everywhere {
                    options.acknowledge = Acknowledge::AllLive;
                }
                commit(house, (parcel, process), options, report)?;
            }
            (Errand::Figures, _) => report(Report::Figures(house.workers.figures()), &[])?,
            (Errand::Status, _) => {
                let mut to = Writer::new();
                if let Some(status) = house.database.cluster_status() {
                    encode_admin_answer(&AdminAnswer::Status(Box::new(status)), &mut to);
                }
                report(Report::Bytes, to.as_slice())?;
            }
            (Errand::Stop, _) => report(stop(house)?, &[])?,
            (Errand::Backup { since }, _) => {
                channel.socket().set_write_timeout(Some(BACKUP_PATIENCE))?;
                report(backup(house, since, &channel)?, &[])?;
                channel.socket().set_write_timeout(Some(PATIENCE))?;
            }
            (Errand::Talk(name), _) => {
                let Some(talk) = house.talks.lock().get(&name).cloned() else {
                    return report(Report::Failed(name), &[]);
                };
                return report(Report::Bytes, &[]).map(|()| talk(channel));
            }
        }
    }
}

/// The worker learns the id before the commit is submitted. So if this process dies, the worker
/// knows either that nothing was written, or which outcome to ask for.
fn commit(
    house: &House,
    parcel: (&[u8], u32),
    options: CommitOptions,
    report: impl Fn(Report, &[u8]) -> io::Result<()>,
) -> io::Result<()> {
    let mut named = None;
    let begun = house.workers.commit(parcel, options, |id| {
        house.handovers.0.lock().insert(*named.insert(id), Handover::Coming(None));
        report(Report::Taken(id), &[]).is_ok()
    });
    let report_done = |committed: Committed| {
        let numbers = Workers::numbers(&committed);
        let Committed { index, id, applied_by, .. } = committed;
        report(Report::Committed { index, id, applied_by }, &numbers)
    };
    let Some(id) = named else {
        let refuse = |error| report(Report::Refused(error), &[]);
        return begun.and_then(CommitHandle::wait).map_or_else(refuse, report_done);
    };
    let (mut handle, mut reported) = (begun.ok(), Ok(()));
    if options.is_awaited {
        reported = match handle.as_mut().and_then(|handle| handle.wait_for(MOMENT)) {
            Some(Ok(committed)) => report_done(committed).inspect(|()| handle = None),
            _ => report(Report::Later, &[]),
        };
    }
    house.handovers.put(id, handle);
    reported
}

/// Stopping waits for the other nodes, and closing the database must not wait for that.
fn stop(house: &House) -> io::Result<Report> {
    let shared = Arc::clone(&house.database.node().map_err(io::Error::other)?.shared);
    if shared.is_served.load(Ordering::Relaxed) {
        let why = "a worker cannot stop a served node; use close() to detach this worker";
        return Ok(Report::Failed(why.to_owned()));
    }
    let (answer, answered) = mpsc::channel();
    let stop = move || drop(answer.send(shared.end_and_wait(true)));
    Thread::named("quorate-errands").spawn(stop)?;
    loop {
        return Ok(match answered.recv_timeout(MOMENT) {
            Ok(Ok(())) => Report::Bytes,
            Ok(Err(ClusterError::NoQuorum)) => Report::NoQuorum,
            Ok(Err(ClusterError::NotListening)) => Report::Refused(CommitError::NotListening),
            Ok(Err(other)) => Report::Failed(other.to_string()),
            Err(mpsc::RecvTimeoutError::Timeout) if !house.is_closed.load(Ordering::SeqCst) => {
                continue;
            }
            Err(_) => Report::Failed("it has closed the database".to_owned()),
        });
    }
}

fn backup(house: &House, since: Option<Index>, channel: &Channel) -> io::Result<Report> {
    let database = &house.database;
    let written = match since {
        None => BackupInfo::sealing(Parts(channel), database.key.as_ref(), |to| {
            backup_giving_way(database, database.keeper(), to)
        })
        .inspect(|_| database.note_backup(unix_ms())),
        Some(since) => database.backup_since(since, Parts(channel)),
    };
    Ok(match written {
        Ok(BackupInfo { index, state_hash, .. }) => Report::BackedUp { index, state_hash },
        Err(BackupError::Write(error)) if error.kind() == io::ErrorKind::OutOfMemory => {
            Report::Failed("the owner's commits needed the memory that the backup held".to_owned())
        }
        Err(BackupError::Write(error)) => return Err(error),
        Err(BackupError::NoLog) => Report::NoLog,
        Err(BackupError::TooOld { since, first }) => Report::TooOld { since, first },
        Err(BackupError::Ahead { since, newest }) => Report::Ahead { since, newest },
        Err(other) => Report::Failed(other.to_string()),
    })
}

struct Parts<'c>(&'c Channel);

impl Write for Parts<'_> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let part = &bytes[..bytes.len().min(1 << 20)];
        self.0.send(&encoded(&Report::Bytes), part).map(|()| part.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}
