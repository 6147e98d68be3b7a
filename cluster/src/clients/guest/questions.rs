//! The requests of the program's threads, from the desk to the node and back.
//!
//! ```text
//!   queued --> unsent --> sent --> answered --> passed on, once the client has caught up with it
//!                 ^---------' the connection is lost, or the node needs another request
//! ```
//!
//! Every question is answered once, at its deadline at the latest. Only commits are queued: a step
//! looks at all other questions, and so their number must stay small.

use std::collections::{BTreeMap, VecDeque};
use std::io;
use std::sync::Arc;
use std::time::{Duration, Instant};

use quorate_engine::{CommitError, Database, Index, SchemaChangeError, TransactionId};

use super::calls::Call;
use super::commits::{Body, Commit, Heard, Stage};
use super::desk::millis;
use super::question::{Lane, Progress, Question, Reply};
use crate::procedure::CallError;
use crate::transport::Line;
use crate::wire::guest::worker::COMMITS_MAX;
use crate::wire::guest::{Answer, FromGuest, Request};

/// The most commits of a guest that are under way. With its calls it stays below the 1024
/// requests that older nodes take; their services answer at once.
const GUEST_COMMITS_MAX: usize = 256;

/// The pause before a request follows one that got nowhere.
const AGAIN: Duration = Duration::from_millis(100);

/// A busy node says so twice a second, and each time its client waits at least this much longer.
const EXCUSED: Duration = Duration::from_secs(3);

/// A slow machine may need this many times the estimate to check a large commit.
const SLOWNESS: u64 = 20;

/// The longest part of a parcel in one message.
const PIECE_BYTES: usize = 1 << 20;

/// All questions that the client's thread has taken from the desk.
pub(super) struct Questions {
    database: Database,
    timeout: Duration,
    /// By token.
    open: BTreeMap<u64, Question>,
    newest: u64,
    /// How many of them are commits.
    open_commits: usize,
    /// The commits beyond those that may be under way.
    queued: VecDeque<Question>,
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

impl Questions {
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
            owner: None,
        }
    }

    pub(super) fn add(&mut self, question: Question) {
        if question.lane() == Lane::Commits {
            return self.queued.push_back(question);
        }
        self.newest += 1;
        self.open.insert(self.newest, question);
    }

    /// True while a commit is not answered.
    pub(super) fn has_commits(&self) -> bool {
        self.open_commits > 0 || !self.queued.is_empty()
    }

    /// When a question is to be given up or sent again.
    pub(super) fn next_due(&self, now: Instant) -> Option<Instant> {
        let due = |question: &Question| match question.progress {
            Progress::Unsent(from) if from > now => from.min(question.deadline),
            _ => question.deadline,
        };
        let queued = self.queued.front().map(|_| self.sweep_at);
        self.open.values().map(due).chain(queued).min()
    }

    /// Queues the requests that are due, as far as there is room.
    pub(super) fn send(&mut self, line: &mut Line) -> io::Result<()> {
        self.heard.drain(..).try_for_each(|id| line.send(FromGuest::Heard(id).encode()))?;
        self.open_queued();
        let mut under_way = [0; 5];
        for question in self.open.values().filter(|question| question.is_under_way()) {
            under_way[question.lane() as usize] += 1;
        }
        let now = Instant::now();
        for (token, question) in &mut self.open {
            if !matches!(question.progress, Progress::Unsent(from) if from <= now) {
                continue;
            }
            let lane = question.lane();
            // Heartbeats must not wait behind a bulk load.
            if lane == Lane::Commits && line.unsent_bytes() > PIECE_BYTES {
                continue;
            }
            if let Some(answer) = refusal(question, self.node_takes_changes, self.node_takes_calls)
            {
                question.progress = Progress::Answered(Index(0), answer);
            } else if question.is_under_way() || under_way[lane as usize] < room_in(lane) {
                let request = next_request(question, &self.database, self.owner, now);
                send_request(line, *token, request)?;
                question.progress =
                    Progress::Sent(line.written_bytes() + line.unsent_bytes() as u64);
                under_way[lane as usize] += 1;
            }
        }
        Ok(())
    }

    fn open_queued(&mut self) {
        let room = if self.owner.is_some() { COMMITS_MAX } else { GUEST_COMMITS_MAX };
        while self.open_commits < room
            && let Some(mut question) = self.queued.pop_front()
        {
            question.patience = queued_deadline(&question, self.moved_at + self.timeout);
            question.deadline = question.patience;
            self.newest += 1;
            self.open_commits += 1;
            self.open.insert(self.newest, question);
        }
    }

    /// The node is busy with a large commit, or with a queue. Commits and calls without a limit
    /// wait for that.
    pub(super) fn excuse(&mut self, now: Instant) {
        self.moved_at = now;
        for question in self.open.values_mut() {
            let is_patient = match &question.reply {
                Reply::Call(call) => call.until.is_none(),
                Reply::Commit(commit) => {
                    let is_sent = matches!(question.progress, Progress::Sent(_));
                    // The owner has been told the deadline of a commit that it has not named yet.
                    let has_fixed_end =
                        matches!(commit.stage, Stage::InDoubt(_) | Stage::Handed { .. });
                    (is_sent || commit.id().is_some()) && commit.until.is_none() && !has_fixed_end
                }
                _ => false,
            };
            if is_patient {
                question.deadline = question.deadline.max(now + EXCUSED);
            }
        }
    }

    /// A schema change takes as long as the data needs, so it is awaited while the node speaks.
    /// So is a worker's commit without a limit of its own: its owner has one.
    pub(super) fn await_changes_until(&mut self, deadline: Instant) {
        for question in self.open.values_mut() {
            let is_awaited = match &question.reply {
                Reply::Commit(commit) if self.owner.is_some() => {
                    commit.until.is_none() && matches!(commit.stage, Stage::Submitted(_))
                }
                reply => matches!(reply, Reply::Change { .. }),
            };
            if is_awaited {
                question.deadline = deadline;
            }
        }
    }

    /// The commit that waits for an answer under this token.
    pub(super) fn sent_commit(&mut self, token: u64) -> Option<&mut Commit> {
        match self.open.get_mut(&token)? {
            Question { reply: Reply::Commit(commit), progress: Progress::Sent(_), .. } => {
                Some(commit)
            }
            _ => None,
        }
    }

    /// Records the node's answer.
    pub(super) fn answered(&mut self, token: u64, after: Index, answer: Answer) {
        let is_sent = |question: &&mut Question| matches!(question.progress, Progress::Sent(_));
        let Some(question) = self.open.get_mut(&token).filter(is_sent) else {
            if let Answer::Reserved(id, _) = answer {
                self.heard.push(id); // its commit has given up
            }
            return;
        };
        let now = Instant::now();
        let reserved = question.id().filter(|_| is_reserving(question));
        question.progress = match &mut question.reply {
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
            _ => Progress::Answered(after, answer),
        };
        if question.id().is_none() && matches!(question.progress, Progress::Unsent(_)) {
            // It wrote nothing, and starts again.
            question.deadline = question.patience;
            self.heard.extend(reserved);
        }
    }

    /// The connection is gone: the questions go to the next node, and a commit that was submitted
    /// asks for its outcome. `written_bytes` of the stream had left; see also
    /// [`Commit::lose_node`].
    pub(super) fn lost(&mut self, written_bytes: u64, is_read_out: bool) {
        let now = Instant::now();
        for question in self.open.values_mut() {
            let is_delivered = match question.progress {
                Progress::Answered(..) => continue,
                Progress::Sent(end) => end <= written_bytes,
                Progress::Unsent(_) => false,
            };
            let ended = match &mut question.reply {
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
            question.progress =
                ended.map_or(Progress::Unsent(now), |answer| Progress::Answered(Index(0), answer));
        }
    }

    /// Passes on the answers whose index is visible, and gives up the questions whose time was over
    /// at `now`. A worker must have read all that its owner had sent by then.
    pub(super) fn settle(&mut self, now: Instant, trouble: Option<&str>, outlook: Outlook) {
        let visible = self.database.visible_index();
        let is_answered = |question: &Question| match question.progress {
            Progress::Answered(after, _) => after <= visible,
            _ => false,
        };
        let is_stranded = |question: &Question| match outlook {
            _ if !matches!(question.progress, Progress::Unsent(_)) => false,
            Outlook::Connected => false,
            Outlook::Searching => !question.waits_for_next_node(now),
            Outlook::Refused => !question.is_in_doubt(),
        };
        let is_over = |one: &Question| is_answered(one) || now >= one.deadline || is_stranded(one);
        let over = self.open.iter().filter(|(_, question)| is_over(question));
        for token in Vec::from_iter(over.map(|(token, _)| *token)) {
            let question = self.open.remove(&token).expect("it was found just now");
            self.open_commits -= usize::from(question.lane() == Lane::Commits);
            if is_answered(&question) {
                self.heard.extend(question.id().filter(|_| is_reserving(&question)));
                question.pass_on(visible);
            } else {
                question.give_up(visible, trouble);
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
        for question in std::mem::take(&mut self.queued) {
            if now < queued_deadline(&question, stuck_at) && !is_refused {
                self.queued.push_back(question);
            } else if let (Reply::Commit(_), None) = (&question.reply, trouble) {
                let cause = "the commit timed out while waiting for earlier commits of this \
                             process. Retry later";
                let refusal = Answer::Commit(Err(CommitError::overloaded(cause)));
                Question { progress: Progress::Answered(Index(0), refusal), ..question }
                    .pass_on(Index(0));
            } else {
                question.give_up(Index(0), trouble);
            }
        }
    }

    /// The client's thread ends. Its connection must have been reported as [lost](Self::lost).
    pub(super) fn give_up(&mut self, why: &str) {
        let visible = self.database.visible_index();
        self.open_commits = 0;
        for question in std::mem::take(&mut self.open).into_values().chain(self.queued.drain(..)) {
            question.give_up(visible, Some(why));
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
fn queued_deadline(question: &Question, stuck_at: Instant) -> Instant {
    match &question.reply {
        Reply::Commit(commit) if commit.until.is_none() => question.deadline.max(stuck_at),
        _ => question.deadline,
    }
}

/// False for a worker's commit, whose id the owner has not reserved.
fn is_reserving(question: &Question) -> bool {
    !matches!(&question.reply, Reply::Commit(commit) if matches!(commit.body, Body::Parcel(_)))
}

fn next_request(
    question: &mut Question,
    database: &Database,
    owner: Option<OwnerTerms>,
    now: Instant,
) -> Request {
    let commit = match &mut question.reply {
        Reply::Call(call) => return call.next_request(owner.is_some_and(|it| it.is_alone), now),
        Reply::Commit(commit) => commit,
        _ => return question.request.clone(),
    };
    let (Some(owner), Body::Parcel(handover)) = (owner, &mut commit.body) else {
        return commit.next_request(database, false, 0);
    };
    if let Some((from, to)) = owner.continues {
        handover.carry_over(from, to);
    }
    if commit.stage == Stage::Unwritten {
        question.deadline += Duration::from_micros(SLOWNESS * handover.effort_us);
    }
    // Rounded down, so the owner's time is over no later than the worker's.
    let until_ms = millis(question.deadline.saturating_duration_since(owner.clock_zero));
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
fn refusal(question: &Question, takes_changes: bool, takes_calls: bool) -> Option<Answer> {
    let older = |lack| {
        format!(
            "the guest's node runs a release that does not accept {lack} from guests. Upgrade it, \
             or visit another node"
        )
    };
    match question.reply {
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
