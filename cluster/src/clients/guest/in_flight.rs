//! The requests of the program's threads, from the request queue to the node and back.
//!
//! ```text
//!   queued --> unsent --> sent --> answered --> passed on, once the client has caught up with it
//!                 ^---------' the connection is lost, or the node needs another request
//! ```
//!
//! Every request is answered once, at its deadline at the latest. Only commits are queued: a step
//! looks at all other requests, and so their number must stay small.

use std::collections::{BTreeMap, VecDeque};
use std::io;
use std::sync::Arc;
use std::time::{Duration, Instant};

use quorate_engine::{CommitError, Database, Index, SchemaChangeError, TransactionId};

use super::calls::Call;
use super::commits::{Body, Commit, Heard, Stage};
use super::pending::{Lane, Pending, Progress, Reply};
use super::request_queue::millis;
use crate::procedure::CallError;
use crate::transport::Line;
use crate::wire::guest::worker::COMMITS_MAX;
use crate::wire::guest::{Answer, FromGuest, Request};

/// The most commits of a guest that are under way. With its calls it stays below the 1024
/// requests that older nodes take; their services answer at once.
const GUEST_COMMITS_MAX: usize = 256;

/// So many slots are only for retries. Commits that wait in line at a hot record keep their slots,
/// and the one whose turn has come must find one.
const FOR_RETRIES: usize = 32;

/// The pause before a request follows one that got nowhere.
const AGAIN: Duration = Duration::from_millis(100);

/// A busy node says so twice a second, and each time its client waits at least this much longer.
const EXCUSED: Duration = Duration::from_secs(3);

/// A slow machine may need this many times the estimate to check a large commit.
const SLOWNESS: u64 = 20;

/// The longest part of a parcel in one message.
const PIECE_BYTES: usize = 1 << 20;

/// All requests that the client's thread has taken from the request queue.
pub(super) struct InFlight {
    database: Database,
    timeout: Duration,
    /// By token.
    open: BTreeMap<u64, Pending>,
    newest: u64,
    /// How many of them are commits.
    open_commits: usize,
    /// The commits beyond those that may be under way.
    queued: VecDeque<Pending>,
    /// When the node last answered a commit. Queued ones wait for as long as that goes on.
    moved_at: Instant,
    /// When the deadlines of the queued commits are looked at next.
    sweep_at: Instant,
    /// Reserved ids that the node may forget; the node has not been notified yet.
    heard: Vec<TransactionId>,
    /// Whether the node's release changes the schema for guests.
    pub(super) node_takes_changes: bool,
    /// Whether it takes their calls, and has services.
    pub(super) node_takes_calls: bool,
    /// Whether it answers current reads by its lease.
    pub(super) node_shares_lease: bool,
    /// Only a worker has one.
    pub(super) owner: Option<OwnerTerms>,
}

/// What a worker knows of its present owner.
#[derive(Clone, Copy)]
pub(super) struct OwnerTerms {
    /// It is a standalone database, which reserves no ids for calls.
    pub(super) is_alone: bool,
    pub(super) names_commits: bool,
    /// Its clock showed zero at this moment or earlier.
    pub(super) clock_zero: Instant,
    /// The lineage whose log its own continues, and its own.
    pub(super) continues: Option<(u64, u64)>,
}

/// Whether waiting for a node is of use.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Outlook {
    /// The client has a node, or is about to get one.
    Connected,
    Searching,
    /// No node will take the client.
    Refused,
}

impl InFlight {
    pub(super) fn new(database: Database, timeout: Duration) -> Self {
        let now = Instant::now();
        Self {
            database,
            timeout,
            open: BTreeMap::new(),
            newest: 0,
            open_commits: 0,
            queued: VecDeque::new(),
            moved_at: now,
            sweep_at: now,
            heard: Vec::new(),
            node_takes_changes: true,
            node_takes_calls: true,
            node_shares_lease: true,
            owner: None,
        }
    }

    pub(super) fn add(&mut self, pending: Pending) {
        if let Reply::Commit(commit) = &pending.reply {
            if !commit.is_retry() || self.open_commits >= self.room() {
                return self.queued.push_back(pending);
            }
            self.open_commits += 1;
        }
        self.newest += 1;
        self.open.insert(self.newest, pending);
    }

    /// True while a commit is not answered.
    pub(super) fn has_commits(&self) -> bool {
        self.open_commits > 0 || !self.queued.is_empty()
    }

    /// True if no request is open, and nothing is to be sent.
    pub(super) fn is_empty(&self) -> bool {
        self.open.is_empty() && self.queued.is_empty() && self.heard.is_empty()
    }

    /// When a request is to be given up or sent again.
    pub(super) fn next_due(&self, now: Instant) -> Option<Instant> {
        let due = |pending: &Pending| match pending.progress {
            Progress::Unsent(from) if from > now => from.min(pending.deadline),
            _ => pending.deadline,
        };
        let queued = self.queued.front().map(|_| self.sweep_at);
        self.open.values().map(due).chain(queued).min()
    }

    /// Queues the requests that are due, as far as there is room.
    pub(super) fn send(&mut self, line: &mut Line) -> io::Result<()> {
        self.heard.drain(..).try_for_each(|id| line.send(FromGuest::Heard(id).encode()))?;
        self.open_queued();
        let mut under_way = [0; 5];
        for pending in self.open.values().filter(|pending| pending.is_under_way()) {
            under_way[pending.lane() as usize] += 1;
        }
        let now = Instant::now();
        for (token, pending) in &mut self.open {
            if !matches!(pending.progress, Progress::Unsent(from) if from <= now) {
                continue;
            }
            let lane = pending.lane();
            // Heartbeats must not wait behind a bulk load.
            if lane == Lane::Commits && line.unsent_bytes() > PIECE_BYTES {
                continue;
            }
            if let Some(answer) = refusal(pending, self.node_takes_changes, self.node_takes_calls) {
                pending.progress = Progress::Answered(Index(0), answer);
            } else if pending.is_under_way() || under_way[lane as usize] < room_in(lane) {
                let request = match next_request(pending, &self.database, self.owner, now) {
                    Request::Current { limit_ms } if !self.node_shares_lease => {
                        Request::Fresh { limit_ms }
                    }
                    request => request,
                };
                send_request(line, *token, request)?;
                pending.progress =
                    Progress::Sent(line.written_bytes() + line.unsent_bytes() as u64);
                under_way[lane as usize] += 1;
            }
        }
        Ok(())
    }

    fn room(&self) -> usize {
        if self.owner.is_some() { COMMITS_MAX } else { GUEST_COMMITS_MAX }
    }

    fn open_queued(&mut self) {
        while self.open_commits < self.room() - FOR_RETRIES
            && let Some(mut pending) = self.queued.pop_front()
        {
            pending.patience = queued_deadline(&pending, self.moved_at + self.timeout);
            pending.deadline = pending.patience;
            self.newest += 1;
            self.open_commits += 1;
            self.open.insert(self.newest, pending);
        }
    }

    /// The node is busy with a large commit, or with a queue. Commits and calls without a limit
    /// wait for that.
    pub(super) fn excuse(&mut self, now: Instant) {
        self.moved_at = now;
        for pending in self.open.values_mut() {
            let is_patient = match &pending.reply {
                Reply::Call(call) => call.until.is_none(),
                Reply::Commit(commit) => {
                    let is_sent = matches!(pending.progress, Progress::Sent(_));
                    // The owner has been told the deadline of a commit that it has not named yet.
                    let has_fixed_end =
                        matches!(commit.stage, Stage::InDoubt(_) | Stage::Handed { .. });
                    (is_sent || commit.id().is_some()) && commit.until.is_none() && !has_fixed_end
                }
                _ => false,
            };
            if is_patient {
                pending.deadline = pending.deadline.max(now + EXCUSED);
            }
        }
    }

    /// A schema change takes as long as the data needs, so it is awaited while the node speaks.
    /// So is a worker's commit without a limit of its own: its owner has one.
    pub(super) fn await_changes_until(&mut self, deadline: Instant) {
        for pending in self.open.values_mut() {
            let is_awaited = match &pending.reply {
                Reply::Commit(commit) if self.owner.is_some() => {
                    commit.until.is_none() && matches!(commit.stage, Stage::Submitted(_))
                }
                reply => matches!(reply, Reply::Change { .. }),
            };
            if is_awaited {
                pending.deadline = deadline;
            }
        }
    }

    /// The commit that waits for an answer under this token.
    pub(super) fn sent_commit(&mut self, token: u64) -> Option<&mut Commit> {
        match self.open.get_mut(&token)? {
            Pending { reply: Reply::Commit(commit), progress: Progress::Sent(_), .. } => {
                Some(commit)
            }
            _ => None,
        }
    }

    /// Records the node's answer.
    pub(super) fn answered(&mut self, token: u64, after: Index, answer: Answer) {
        let is_sent = |pending: &&mut Pending| matches!(pending.progress, Progress::Sent(_));
        let Some(pending) = self.open.get_mut(&token).filter(is_sent) else {
            if let Answer::Reserved(id, _) = answer {
                self.heard.push(id); // its commit has given up
            }
            return;
        };
        let now = Instant::now();
        let reserved = pending.id().filter(|_| is_reserving(pending));
        pending.progress = match &mut pending.reply {
            Reply::Call(call) => match call.hear(answer) {
                Some(result) => Progress::Answered(after, Answer::Call(result)),
                None if call.id.is_some() && !call.is_sent => Progress::Unsent(now),
                None => Progress::Unsent(now + AGAIN),
            },
            Reply::Commit(commit) => match commit.hear(answer) {
                Heard::Ended(result) => {
                    self.moved_at = now;
                    Progress::Answered(after, Answer::Commit(result))
                }
                Heard::Continues => Progress::Unsent(now),
                Heard::Pauses => Progress::Unsent(now + AGAIN),
            },
            _ if matches!(answer, Answer::Behind | Answer::Fresh(Err(_))) => {
                Progress::Answered(Index(0), answer)
            }
            _ => Progress::Answered(after, answer),
        };
        if pending.id().is_none() && matches!(pending.progress, Progress::Unsent(_)) {
            // It wrote nothing, and starts again.
            pending.deadline = pending.patience;
            self.heard.extend(reserved);
        }
    }

    /// The connection is gone: the requests go to the next node, and a commit that was submitted
    /// asks for its outcome. `written_bytes` of the stream had left; see also
    /// [`Commit::lose_node`].
    pub(super) fn lost(&mut self, written_bytes: u64, is_read_out: bool) {
        let now = Instant::now();
        for pending in self.open.values_mut() {
            let is_delivered = match pending.progress {
                Progress::Answered(..) => continue,
                Progress::Sent(end) => end <= written_bytes,
                Progress::Unsent(_) => false,
            };
            let ended = match &mut pending.reply {
                Reply::Call(call) => {
                    call.lose_node(is_delivered).map(|error| Answer::Call(Err(error)))
                }
                Reply::Commit(commit) => {
                    let error = commit.lose_node(is_delivered, is_read_out);
                    error.map(|error| Answer::Commit(Err(error)))
                }
                Reply::Change { is_repeated, .. } => {
                    *is_repeated |= is_delivered;
                    None
                }
                _ => None,
            };
            pending.progress =
                ended.map_or(Progress::Unsent(now), |answer| Progress::Answered(Index(0), answer));
        }
    }

    /// Passes on the answers whose index is visible, and gives up the requests whose time was over
    /// at `now`. A worker must have read all that its owner had sent by then.
    pub(super) fn settle(&mut self, now: Instant, trouble: Option<&str>, outlook: Outlook) {
        let visible = self.database.visible_index();
        let is_answered = |pending: &Pending| match pending.progress {
            Progress::Answered(after, _) => after <= visible,
            _ => false,
        };
        let is_stranded = |pending: &Pending| match outlook {
            _ if !matches!(pending.progress, Progress::Unsent(_)) => false,
            Outlook::Connected => false,
            Outlook::Searching => !pending.waits_for_next_node(now),
            Outlook::Refused => !pending.is_in_doubt(),
        };
        let is_over = |one: &Pending| is_answered(one) || now >= one.deadline || is_stranded(one);
        let over = self.open.iter().filter(|(_, pending)| is_over(pending));
        for token in Vec::from_iter(over.map(|(token, _)| *token)) {
            let pending = self.open.remove(&token).expect("it was found just now");
            self.open_commits -= usize::from(pending.lane() == Lane::Commits);
            if is_answered(&pending) {
                self.heard.extend(pending.id().filter(|_| is_reserving(&pending)));
                pending.pass_on(visible);
            } else {
                pending.give_up(visible, trouble);
            }
        }
        if outlook != Outlook::Connected {
            self.open_queued(); // so that their deadlines are met exactly
        }
        if now >= self.sweep_at || outlook == Outlook::Refused {
            self.sweep_queued(now, trouble, outlook == Outlook::Refused);
        }
    }

    fn sweep_queued(&mut self, now: Instant, trouble: Option<&str>, is_refused: bool) {
        self.sweep_at = now + AGAIN;
        let stuck_at = self.moved_at + self.timeout;
        for pending in std::mem::take(&mut self.queued) {
            if now < queued_deadline(&pending, stuck_at) && !is_refused {
                self.queued.push_back(pending);
            } else if let (Reply::Commit(_), None) = (&pending.reply, trouble) {
                let cause = "the commit timed out while waiting for earlier commits of this \
                             process. Retry later";
                let refusal = Answer::Commit(Err(CommitError::overloaded(cause)));
                Pending { progress: Progress::Answered(Index(0), refusal), ..pending }
                    .pass_on(Index(0));
            } else {
                pending.give_up(Index(0), trouble);
            }
        }
    }

    /// The client's thread ends. Its connection must have been reported as [lost](Self::lost).
    pub(super) fn give_up(&mut self, why: &str) {
        let visible = self.database.visible_index();
        self.open_commits = 0;
        for pending in std::mem::take(&mut self.open).into_values().chain(self.queued.drain(..)) {
            pending.give_up(visible, Some(why));
        }
    }
}

/// The most requests that may be under way in a lane, apart from those that have an id already.
fn room_in(lane: Lane) -> usize {
    match lane {
        Lane::Commits | Lane::Waits => usize::MAX, // commits are limited when they are opened
        Lane::Calls => 256,
        Lane::Services => 1024, // each lock of a SQLite file keeps one waiting
        Lane::Others => 64,
    }
}

/// A commit without a limit of its own waits in the queue until that is stuck.
fn queued_deadline(pending: &Pending, stuck_at: Instant) -> Instant {
    match &pending.reply {
        Reply::Commit(commit) if commit.until.is_none() => pending.deadline.max(stuck_at),
        _ => pending.deadline,
    }
}

/// False for a worker's commit, whose id the owner has not reserved.
fn is_reserving(pending: &Pending) -> bool {
    !matches!(&pending.reply, Reply::Commit(commit) if matches!(commit.body, Body::Parcel(_)))
}

fn next_request(
    pending: &mut Pending,
    database: &Database,
    owner: Option<OwnerTerms>,
    now: Instant,
) -> Request {
    let commit = match &mut pending.reply {
        Reply::Call(call) => return call.next_request(owner.is_some_and(|it| it.is_alone), now),
        Reply::Commit(commit) => commit,
        _ => return pending.request.clone(),
    };
    let (Some(owner), Body::Parcel(handover)) = (owner, &mut commit.body) else {
        return commit.next_request(database, false, 0);
    };
    if let Some((from, to)) = owner.continues {
        handover.carry_over(from, to);
    }
    if commit.stage == Stage::Unwritten {
        pending.deadline += Duration::from_micros(SLOWNESS * handover.effort_us);
    }
    // Rounded down, so the owner's time is over no later than the worker's.
    let until_ms = millis(pending.deadline.saturating_duration_since(owner.clock_zero));
    commit.next_request(database, owner.names_commits, until_ms)
}

/// A worker's parcel can be longer than a frame.
fn send_request(line: &mut Line, token: u64, mut request: Request) -> io::Result<()> {
    if let Request::Commit { parcel, .. } = &mut request
        && parcel.len() > PIECE_BYTES
    {
        let (long, last) = parcel.split_at(parcel.len() - PIECE_BYTES);
        for piece in long.chunks(PIECE_BYTES) {
            line.send(FromGuest::Piece(Arc::from(piece)).encode())?;
        }
        *parcel = last.into();
    }
    line.send(FromGuest::Ask(token, request).encode())
}

/// The answer in place of a node whose release would not understand the request.
fn refusal(pending: &Pending, takes_changes: bool, takes_calls: bool) -> Option<Answer> {
    let older = |lack| {
        format!(
            "the guest's node runs a release that does not accept {lack} from guests. Upgrade it, \
             or visit another node"
        )
    };
    match pending.reply {
        Reply::Change { .. } if !takes_changes => {
            let reason = older("schema changes");
            Some(Answer::Change(Err(SchemaChangeError::Unsupported { reason })))
        }
        Reply::Call(Call { is_sent: false, .. }) | Reply::Service(_) if !takes_calls => {
            let message = format!("call not run: {}", older("calls"));
            Some(Answer::Call(Err(CallError::Refused { message })))
        }
        _ => None,
    }
}
