//! The requests that a worker's threads bring to the owner themselves, each on a channel of its
//! own.
//!
//! New channels go through the *door*, a socket that the owner gave with its memory. So they lead
//! to the owner whose data the worker reads, even if the file of its socket was removed.

use std::io::{self, ErrorKind, Write};
use std::net::Shutdown;
use std::os::unix::net::UnixStream;
use std::sync::Arc;
use std::time::Duration;

use quorate_durable::{BackupError, BackupInfo};
use quorate_engine::{
    Acknowledge, Acknowledged, CommitError, CommitOptions, CommitTicket, Handed, Index, Owner,
    TransactionId,
};
use quorate_forks::locks::Mutex;
use quorate_forks::{Descriptor, send_descriptors};

use super::super::UNNAMED;
use super::super::desk::{ANSWER_SLACK, Desk, millis};
use super::super::options::LIMIT_MAX;
use super::super::questions::{Question, Reply};
use crate::admin::AdminAnswer;
use crate::error::ClusterError;
use crate::fresh::FreshError;
use crate::runtime::Slot;
use crate::status::ClusterStatus;
use crate::transport::Channel;
use crate::wire::decode_admin_answer;
use crate::wire::guest::Request;
use crate::wire::guest::worker::{Errand, Report, decoded, encoded};

/// Each idle channel keeps a thread of the owner.
const IDLE_MAX: usize = 8;

/// How long statistics and the status wait for an owner.
const BRIEFLY: Duration = Duration::from_secs(2);

/// A slow machine may need this many times the estimate to check a large commit.
const SLOWNESS: u64 = 20;

/// See the module.
pub(crate) struct Errands {
    pub(super) desk: Arc<Desk>,
    /// The owner is no node.
    pub(super) is_alone: bool,
    door: Mutex<Option<Arc<Door>>>,
    figures: Mutex<Vec<u64>>,
}

struct Door {
    socket: Descriptor,
    names_commits: bool,
    idle: Mutex<Vec<Channel>>,
}

/// An errand that was sent whole.
struct Sent {
    door: Arc<Door>,
    channel: Channel,
    is_broken: bool,
}

impl Sent {
    /// After `limit` the channel is shut. The owner then cannot send a report any more, so the
    /// error proves that it has sent none.
    fn report(&mut self, limit: Duration) -> io::Result<(Report, Vec<u8>)> {
        self.channel.linger();
        let mut received = self.channel.receive_within(Some(limit));
        self.is_broken |= received.is_err();
        if received.as_ref().is_err_and(|error| error.kind() == ErrorKind::WouldBlock) {
            self.channel.socket().shutdown(Shutdown::Both)?;
            received = self.channel.receive().map_err(|_| ErrorKind::TimedOut.into());
        }
        let message = received?;
        let (report, rest) = decoded(&message).map_err(io::Error::other)?;
        Ok((report, rest.to_vec()))
    }

    /// The only report of the errand.
    fn finish(mut self, limit: Duration) -> io::Result<(Report, Vec<u8>)> {
        self.report(limit).inspect(|_| self.release())
    }

    /// Lets the channel serve another errand.
    fn release(self) {
        let mut idle = self.door.idle.lock();
        if !self.is_broken && idle.len() < IDLE_MAX {
            idle.push(self.channel);
        }
    }
}

impl Errands {
    pub(super) fn new(desk: Arc<Desk>, is_alone: bool) -> Self {
        Self { desk, is_alone, door: Mutex::default(), figures: Mutex::default() }
    }

    pub(super) fn set_door(&self, door: Option<(Descriptor, bool)>) {
        let new = |(socket, names_commits)| Door { socket, names_commits, idle: Mutex::default() };
        *self.door.lock() = door.map(new).map(Arc::new);
    }

    fn send(&self, errand: &Errand, rest: &[u8]) -> io::Result<Sent> {
        let door = self.door.lock().clone().ok_or(ErrorKind::NotConnected)?;
        let idle = door.idle.lock().pop();
        let channel = match idle {
            Some(channel) => channel,
            None => {
                quorate_forks::reserve_stdio();
                let [own, owners] = <[_; 2]>::from(UnixStream::pair()?).map(Channel::new);
                own.socket().set_write_timeout(Some(self.desk.timeout))?;
                send_descriptors(&door.socket, 0, &[owners.socket()])?;
                own
            }
        };
        channel.send(&encoded(errand), rest)?;
        Ok(Sent { door, channel, is_broken: false })
    }

    fn why(&self, error: &io::Error) -> String {
        match error.kind() {
            ErrorKind::TimedOut | ErrorKind::WouldBlock => {
                "the owner did not answer in time".into()
            }
            ErrorKind::UnexpectedEof => "the worker lost its owner".into(),
            _ => {
                let trouble = self.desk.state().trouble.clone();
                trouble.unwrap_or_else(|| format!("the worker cannot reach its owner: {error}"))
            }
        }
    }

    /// See [`Freshness::AtLeast`](crate::Freshness::AtLeast).
    pub(crate) fn at_least(
        &self,
        (wanted, visible): (Index, Index),
        limit: Option<Duration>,
    ) -> Result<Index, FreshError> {
        if self.is_alone {
            return Err(FreshError::NotGivenOut { wanted, visible });
        }
        self.desk.reach(wanted, limit)
    }

    /// `None` if the owner is alone, or does not answer.
    pub(crate) fn status(&self) -> Option<ClusterStatus> {
        let sent = (!self.is_alone).then(|| self.send(&Errand::Status, &[]))?;
        match decode_admin_answer(&sent.ok()?.finish(BRIEFLY).ok()?.1) {
            Ok(AdminAnswer::Status(status)) => Some(*status),
            _ => None,
        }
    }

    pub(crate) fn stop(&self) -> Result<(), ClusterError> {
        if self.is_alone {
            return Err(ClusterError::Alone);
        }
        if self.desk.read_only {
            let why = "a read-only worker cannot stop the node; use close() to detach this worker";
            return Err(ClusterError::Owner { why: why.to_owned() });
        }
        let why = match self.send(&Errand::Stop, &[]).and_then(|sent| sent.finish(LIMIT_MAX)) {
            Ok((Report::Failed(why), _)) => why,
            Ok((Report::NoQuorum, _)) => return Err(ClusterError::NoQuorum),
            Ok((Report::Refused(_), _)) => return Err(ClusterError::NotListening),
            Ok(_) => return Ok(()),
            Err(error) => self.why(&error),
        };
        Err(ClusterError::Owner { why })
    }

    /// The owner makes the backup, since only it has the outcomes of transactions and the log.
    pub(crate) fn backup(
        &self,
        name: &str,
        since: Option<Index>,
        mut to: impl Write,
    ) -> Result<BackupInfo, BackupError> {
        let lost = |error| io::Error::other(self.why(&error));
        let mut sent = self.send(&Errand::Backup { since }, &[]).map_err(lost)?;
        loop {
            match sent.report(6 * self.desk.timeout).map_err(lost)? {
                (Report::Bytes, bytes) => to.write_all(&bytes)?,
                (Report::BackedUp { index, state_hash }, _) => {
                    to.flush()?;
                    return Ok(BackupInfo::new(name.to_owned(), since, index, state_hash));
                }
                (Report::NoLog, _) => return Err(BackupError::NoLog),
                (Report::TooOld { since, first }, _) => {
                    return Err(BackupError::TooOld { since, first });
                }
                (Report::Ahead { since, newest }, _) => {
                    return Err(BackupError::Ahead { since, newest });
                }
                (Report::Failed(why), _) => return Err(io::Error::other(why).into()),
                _ => return Err(lost(ErrorKind::InvalidData.into()).into()),
            }
        }
    }

    /// See [`Database::talk_to_owner`](crate::Database::talk_to_owner).
    pub(crate) fn talk(&self, name: &str) -> io::Result<Option<Channel>> {
        let mut sent = self.send(&Errand::Talk(name.to_owned()), &[])?;
        let is_offered = matches!(sent.report(self.desk.timeout)?.0, Report::Bytes);
        Ok(is_offered.then_some(sent.channel))
    }

    fn limit(&self, options: CommitOptions) -> Duration {
        options.limit.map_or(self.desk.timeout, |own| own.min(LIMIT_MAX) + ANSWER_SLACK)
    }
}

impl Owner for Errands {
    fn commit(
        &self,
        parcel: &[u8],
        effort_us: u64,
        is_local: bool,
        options: CommitOptions,
    ) -> Result<Handed, CommitError> {
        if self.desk.read_only {
            return Err(CommitError::ReadOnlyGuest);
        }
        let limit_ms = options.limit.map(|limit| millis(limit.min(LIMIT_MAX)));
        let (everywhere, is_awaited) =
            (options.acknowledge == Acknowledge::AllLive, options.is_awaited);
        let unsent = |error| CommitError::NoQuorum { reason: self.why(&error) };
        let mut sent = self
            .send(&Errand::Commit { limit_ms, everywhere, is_awaited }, parcel)
            .map_err(unsent)?;
        let is_named = sent.door.names_commits && !is_local;
        let mut report =
            sent.report(self.limit(options) + Duration::from_micros(SLOWNESS * effort_us));
        if is_awaited
            && matches!(report, Ok((Report::Taken(_), _)))
            && let done @ Ok((Report::Committed { .. }, _)) = sent.report(ANSWER_SLACK)
        {
            report = done;
        }
        sent.release();
        match report {
            Ok((Report::Committed { index, id, applied_by }, numbers)) => {
                Ok(Handed::Done(Acknowledged { index, applied_by }, id, numbers))
            }
            Ok((Report::Taken(id), _)) => Ok(Handed::Taken(id)),
            Ok((Report::Refused(error), _)) => Err(error),
            // A reset says that the owner has not read all of the errand.
            Err(error) if is_named || error.kind() == ErrorKind::ConnectionReset => {
                Err(unsent(error))
            }
            _ => Err(CommitError::InDoubt(TransactionId { origin: UNNAMED, sequence: 1 })),
        }
    }

    fn ticket(&self, id: TransactionId, options: CommitOptions) -> Arc<dyn CommitTicket> {
        let (slot, everywhere) = (Slot::new(), options.acknowledge == Acknowledge::AllLive);
        let request = Request::Await { id, has_limit: options.limit.is_some() };
        let reply = Reply::Commit { id, everywhere, slot: Arc::clone(&slot) };
        self.desk.ask(Question::new(request, reply, self.limit(options)));
        slot
    }

    fn catch_up(&self, index: Index, limit: Option<Duration>) -> bool {
        self.desk.reach(index, limit).is_ok()
    }

    fn figures(&self) -> Vec<u64> {
        let asked = self.send(&Errand::Figures, &[]).and_then(|sent| sent.finish(BRIEFLY));
        let mut last = self.figures.lock();
        if let Ok((Report::Figures(figures), _)) = asked {
            *last = figures;
        }
        last.clone()
    }
}
