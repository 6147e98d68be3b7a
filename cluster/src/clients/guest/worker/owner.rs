//! The owner, as the threads of a worker reach it.

use std::io::{self, ErrorKind, Write};
use std::os::fd::AsFd;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock, Weak};
use std::time::Duration;

use nix::poll::{PollFd, PollFlags, poll};
use quorate_durable::{BackupError, BackupInfo};
use quorate_engine::{CommitError, CommitOptions, CommitTicket, Handover, Index, Owner};
use quorate_forks::locks::{Mutex, RwLock};
use quorate_forks::{Descriptor, send_descriptors};

use super::super::commits::Body;
use super::super::pending::{Pending, Reply};
use super::super::request_queue::RequestQueue;
use super::owner_connection::{Met, OwnerConnection};
use crate::admin::AdminAnswer;
use crate::error::ClusterError;
use crate::fresh::{FreshError, Freshness};
use crate::limits::LIMIT_MAX;
use crate::recency::Source;
use crate::slot::{FreshSlot, Slot};
use crate::status::ClusterStatus;
use crate::wire::decode_admin_answer;
use crate::wire::guest::Request;
use crate::wire::guest::worker::{BACK_UP, Report, Topic, decoded, encoded};

/// How long statistics and the status wait for an owner.
const BRIEFLY: Duration = Duration::from_secs(2);

/// A worker's way to its owner, and to the owner's successors.
pub(crate) struct OwnerLink {
    pub(super) request_queue: Arc<RequestQueue>,
    /// The name under which the database is shared.
    pub(super) name: String,
    /// The owner is no node.
    pub(super) is_alone: bool,
    /// The socket to the owner whose memory the worker reads, if that owner is no node.
    pub(super) socket: RwLock<Option<Descriptor>>,
    pub(super) owner_connection: OnceLock<Weak<Mutex<OwnerConnection>>>,
    /// Set for good by [`Owner::catch_up`], which each new subscriber calls.
    pub(super) may_get_events: AtomicBool,
    /// The last ones that came.
    figures: Mutex<Vec<u64>>,
}

impl OwnerLink {
    pub(super) fn new(request_queue: Arc<RequestQueue>, name: &str, is_alone: bool) -> Self {
        let name = name.to_owned();
        Self {
            request_queue,
            name,
            is_alone,
            socket: RwLock::default(),
            owner_connection: OnceLock::new(),
            may_get_events: AtomicBool::new(false),
            figures: Mutex::default(),
        }
    }

    /// The error says why no report came.
    fn report(&self, topic: Topic, limit: Duration) -> Result<Report, String> {
        let slot = Slot::new();
        let reply = Reply::Report(Arc::clone(&slot));
        self.request_queue.ask(Pending::new(Request::Report(topic), reply, limit));
        slot.wait()
    }

    /// `None` if the owner is alone, or does not answer.
    pub(crate) fn status(&self) -> Option<ClusterStatus> {
        let report = (!self.is_alone).then(|| self.report(Topic::Status, BRIEFLY))?;
        let Ok(Report::Bytes(bytes)) = report else { return None };
        match decode_admin_answer(&bytes) {
            Ok(AdminAnswer::Status(status)) => Some(*status),
            _ => None,
        }
    }

    pub(crate) fn stop(&self) -> Result<(), ClusterError> {
        if self.is_alone {
            return Err(ClusterError::Alone);
        }
        if self.request_queue.read_only {
            let why = "a read-only worker cannot stop the node. Use close() to detach this worker";
            return Err(ClusterError::owner(why.to_owned()));
        }
        match self.report(Topic::Stop, LIMIT_MAX) {
            Ok(Report::Failed(why)) | Err(why) => Err(ClusterError::owner(why)),
            Ok(Report::NoQuorum) => Err(ClusterError::NoQuorum),
            Ok(Report::NotListening) => Err(ClusterError::NotListening),
            Ok(_) => Ok(()),
        }
    }

    /// The owner makes the backup, since only it has the outcomes of transactions and the log. It
    /// comes over a connection of its own, so that a slow destination delays no commit.
    pub(crate) fn backup(
        &self,
        name: &str,
        since: Option<Index>,
        mut to: impl Write,
    ) -> Result<BackupInfo, BackupError> {
        let lost = |error: io::Error| {
            io::Error::other(match error.kind() {
                ErrorKind::WouldBlock => "the owner did not answer in time".to_owned(),
                _ => format!("the worker lost its owner: {error}"),
            })
        };
        let met = Met::find(&self.name, self.request_queue.timeout);
        let mut channel = met.map_err(|error| lost(io::Error::other(error)))?.channel;
        send_descriptors(channel.socket(), BACK_UP, &[] as &[Descriptor]).map_err(lost)?;
        channel.send(&encoded(&since), &[]).map_err(lost)?;
        channel.socket().set_read_timeout(Some(6 * self.request_queue.timeout))?;
        loop {
            let message = channel.receive().map_err(lost)?;
            match decoded(&message).map_err(io::Error::other)? {
                (Report::Part, bytes) => to.write_all(bytes)?,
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
}

impl Source for OwnerLink {
    fn ask(&self, freshness: Freshness, limit: Option<Duration>) -> Arc<FreshSlot> {
        match freshness {
            Freshness::AtLeast(index) => self.request_queue.reach(index, limit),
            _ => self.request_queue.fresh(freshness, limit),
        }
    }

    fn ask_for_verdict(&self, limit: Option<Duration>) -> Arc<FreshSlot> {
        self.request_queue.ask_for_verdict(limit)
    }

    fn absence(&self) -> Option<FreshError> {
        self.request_queue.absence()
    }

    fn count_stale_read(&self) {
        self.request_queue.count_stale_read();
    }

    fn is_standalone(&self) -> bool {
        self.is_alone
    }

    fn is_alive(&self) -> bool {
        self.socket.read().as_ref().is_some_and(|socket| {
            // A hang-up is reported without being asked for.
            poll(&mut [PollFd::new(socket.as_fd(), PollFlags::empty())], 0_u8) == Ok(0)
        })
    }
}

impl Owner for OwnerLink {
    fn commit(
        &self,
        handover: Handover,
        options: CommitOptions,
    ) -> Result<Arc<dyn CommitTicket>, CommitError> {
        let bytes = handover.parcel.len();
        let (pending, ticket) =
            self.request_queue.commit(Body::Parcel(handover), bytes, options)?;
        let owner_connection =
            self.owner_connection.get().filter(|_| options.is_awaited).and_then(Weak::upgrade);
        let unsent = match owner_connection {
            Some(owner_connection) => {
                OwnerConnection::commit_directly(&owner_connection, pending, &ticket.slot)
            }
            None => Some(pending),
        };
        unsent.into_iter().for_each(|pending| self.request_queue.ask(pending));
        Ok(ticket)
    }

    fn catch_up(&self, index: Index, limit: Option<Duration>) -> bool {
        self.may_get_events.store(true, Ordering::Relaxed); // the queue's lock publishes it
        self.request_queue.reach(index, limit).wait().is_ok()
    }

    fn figures(&self) -> Vec<u64> {
        let report = self.report(Topic::Figures, BRIEFLY);
        let mut last = self.figures.lock();
        if let Ok(Report::Figures(figures)) = report {
            *last = figures;
        }
        last.clone()
    }
}
