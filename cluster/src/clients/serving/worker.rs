//! The task that serves one worker: it commits for the worker, answers it, and sends its events.
//!
//! ```text
//!   Commit --> checker --> Named is written to the socket --> submitted --> Committed
//! ```
//!
//! Invariants:
//!
//! * A commit is submitted only after its id is in the worker's socket, and before the time that
//!   the worker gave. So a worker that has no id by then, or when the connection ends, knows that
//!   nothing was written. A commit that needs no log has no such step.
//! * An answer is sent after the events of all that was visible when it was known. So a commit's
//!   events are in the worker's queues when the commit returns.

use std::collections::VecDeque;
use std::io;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{self, Poll, Waker};
use std::time::{Duration, Instant};

use quorate_engine::{
    Checked, CommitError, CommitHandle, CommitOptions, Committed, Index, Life, NamedCommit, Relay,
    Workers,
};
use quorate_forks::locks::Mutex;
use quorate_schema::bytes::Writer;
use tracing::debug;

use super::entrance::StatusReader;
use super::pool::{Context, Next, Task};
use super::requests::{Requests, TICK, commit_options};
use super::{Common, Server, UNSENT_BYTES_MAX};
use crate::admin::AdminAnswer;
use crate::calls::{Client, Departure, random_client_id};
use crate::client_id::ClientId;
use crate::error::ClusterError;
use crate::limits::LIMIT_MAX;
use crate::rights::{Caller, UserRole};
use crate::transport::Line;
use crate::wire::encode_admin_answer;
use crate::wire::guest::worker::{COMMITS_MAX, Report, Topic};
use crate::wire::guest::{Answer, FromGuest, FromNode, Request};

/// How often the task looks whether a log index that the worker waits for is visible.
const NAP: Duration = Duration::from_millis(1);

/// The wait of a task that has nothing to do.
const IDLE: Duration = Duration::from_secs(60);

/// How long the task looks for the end of a process whose connection has ended.
const WATCHED: Duration = Duration::from_secs(60);

/// More than the largest write set with its reads.
const PARCEL_BYTES_MAX: usize = 1 << 30;

/// A worker that has the owner's memory.
pub(super) struct Admitted {
    pub(super) line: Line,
    pub(super) workers: Workers,
    pub(super) process: u32,
    /// Distinguishes it from the other workers. Those of other namespaces are all process 0.
    pub(super) number: u32,
    pub(super) life: Life,
    pub(super) status: Arc<StatusReader>,
    /// The zero of the clock by which the worker gives times.
    pub(super) start: Instant,
}

enum Stage {
    Attached(Box<Attached>),
    /// The connection has ended. That proves nothing: the process may still hold its locks.
    Detached {
        common: Arc<Common>,
        client: ClientId,
        life: Life,
        since: Instant,
    },
}

struct Attached {
    common: Arc<Common>,
    requests: Requests,
    worker: Admitted,
    waker: Waker,
    relay: Relay,
    /// They wait for the writer's lock, and `reaches` wait behind them.
    wishes: Vec<Arc<[u8]>>,
    /// The beginning of a long parcel.
    pieces: Vec<u8>,
    /// The commits that were read and not answered.
    commits: usize,
    checked: Arc<Mutex<Vec<Verdict>>>,
    /// The commits whose ids are on their way, each with the end of its message in the stream.
    named: VecDeque<(Asked, NamedCommit, u64)>,
    submitted: Vec<(u64, CommitHandle)>,
    /// By token: the log indexes that are waited for, and until when.
    reaches: Vec<(u64, Index, Instant)>,
    /// The answers that wait behind events.
    answers: Vec<FromNode>,
}

/// The checker's result for a commit.
type Verdict = (Asked, Result<Checked, CommitError>);

/// A commit's request, without its parcel.
#[derive(Clone, Copy)]
struct Asked {
    token: u64,
    options: CommitOptions,
    /// From then on the worker takes it for not written, unless it has its id.
    until: Instant,
}

impl Server {
    /// Serves a worker until it goes or the server is dropped.
    pub(super) fn add_worker(&self, worker: Admitted) {
        let common = Arc::clone(&self.common);
        let client = Client::process(random_client_id(), worker.process);
        let caller = Caller::new("a worker", &client.name, UserRole::Operator);
        self.pool.add(|waker| {
            Stage::Attached(Box::new(Attached {
                requests: Requests::new(Arc::clone(&common), caller, client, 0, waker.clone()),
                common,
                relay: Relay::new(&worker.workers),
                worker,
                waker,
                wishes: Vec::new(),
                pieces: Vec::new(),
                commits: 0,
                checked: Arc::default(),
                named: VecDeque::new(),
                submitted: Vec::new(),
                reaches: Vec::new(),
                answers: Vec::new(),
            }))
        });
    }
}

impl Task for Stage {
    fn step(&mut self, context: &Context<'_>) -> Next {
        match self {
            Self::Attached(attached) => match attached.step(context) {
                Ok(next) => next,
                Err(why) => {
                    let process = attached.worker.process;
                    debug!(process, %why, "a worker disconnected");
                    attached.requests.look_for_goodbye(&mut attached.worker.line, &why);
                    if attached.requests.departure == Departure::Ended {
                        return Next::Never;
                    }
                    *self = attached.detached();
                    Next::Again
                }
            },
            Self::Detached { common, client, life, .. } if life.has_ended() => {
                common.services.announce(*client, Departure::Ended);
                Next::Never
            }
            Self::Detached { since, .. } if since.elapsed() > WATCHED => Next::Never,
            Self::Detached { since, .. } => Next::After(since.elapsed().clamp(NAP, TICK)),
        }
    }
}

/// Ending a subscription takes the writer's lock, for which a thread of the pool must not wait.
impl Drop for Attached {
    fn drop(&mut self) {
        let relay = std::mem::replace(&mut self.relay, Relay::new(&self.worker.workers));
        let _dropped_here_if_refused = self.common.reports.run(move || drop(relay));
    }
}

impl Attached {
    fn detached(&self) -> Stage {
        Stage::Detached {
            common: Arc::clone(&self.common),
            client: self.requests.client_id(),
            life: self.worker.life.clone(),
            since: Instant::now(),
        }
    }

    fn step(&mut self, context: &Context<'_>) -> io::Result<Next> {
        // The worker waits for the checker's results, so they do not wait for a read.
        let sends_first = self.take_checked()?;
        let mut has_more_to_read = !sends_first && !context.is_closing && self.read()?;
        self.submit_named(context.is_closing)?;
        self.answer_commits();
        self.answers.extend(self.requests.answers());
        self.answer_reaches()?;
        let is_answering_commit =
            self.answers.iter().any(|answer| matches!(answer, FromNode::Committed { .. }));
        let has_more_to_send = self.send()?;
        if sends_first && !context.is_closing {
            has_more_to_read = self.read_once()?;
        }
        context.watch(&mut self.worker.line)?;
        let is_due = |(_, commit, end): &(_, NamedCommit, u64)| {
            *end <= self.worker.line.written_bytes() && commit.has_room()
        };
        Ok(if has_more_to_read || has_more_to_send || self.named.front().is_some_and(is_due) {
            Next::Again
        } else if !self.reaches.is_empty() || !self.wishes.is_empty() {
            Next::After(NAP)
        } else if !self.named.is_empty() {
            Next::After(10 * NAP) // for room in the queue or the socket
        } else if self.commits > 0 {
            Next::After(TICK)
        } else if is_answering_commit {
            Next::Soon(IDLE)
        } else {
            Next::After(IDLE)
        })
    }

    /// True if more may have arrived.
    fn read(&mut self) -> io::Result<bool> {
        // The second read usually finds nothing, which spares a step.
        for _ in 0..2 {
            if !self.read_once()? {
                return Ok(false);
            }
            if self.worker.line.is_drained() && !self.requests.backlog.is_empty() {
                return Ok(false); // the checker causes another step, which reads again
            }
        }
        Ok(true)
    }

    /// True if something has arrived.
    fn read_once(&mut self) -> io::Result<bool> {
        self.worker.line.excuse_silence(); // a frozen worker goes on later
        if self.requests.backlog.is_full() || !self.worker.line.read()? {
            return Ok(false);
        }
        while let Some(payload) = self.worker.line.next_payload()? {
            let message = FromGuest::decode(payload).map_err(io::Error::other)?;
            self.hear(message)?;
        }
        Ok(true)
    }

    fn hear(&mut self, message: FromGuest) -> io::Result<()> {
        match message {
            FromGuest::Wish(wish) => self.wishes.push(wish),
            FromGuest::WantsLease => self.common.applier.database().want_lease(),
            FromGuest::Piece(piece) if self.pieces.len() < PARCEL_BYTES_MAX => {
                self.pieces.extend_from_slice(&piece);
            }
            FromGuest::Ask(token, Request::Commit { parcel, limit_ms, everywhere, until_ms }) => {
                let until =
                    self.worker.start + Duration::from_millis(until_ms).min(100 * LIMIT_MAX);
                self.check(
                    Asked { token, options: commit_options(limit_ms, everywhere), until },
                    parcel,
                )?;
            }
            FromGuest::Ask(token, Request::Reach { index, limit_ms }) => {
                let limit = Duration::from_millis(limit_ms).min(LIMIT_MAX);
                self.reaches.push((token, index, Instant::now() + limit));
            }
            FromGuest::Ask(token, Request::Report(topic)) => self.report(token, topic)?,
            FromGuest::Ping(_) => {
                let now_ms = self.worker.start.elapsed().as_millis() as u64;
                self.worker.line.send(FromNode::Clock(now_ms).encode())?;
                self.requests.hear(message)?;
            }
            other => self.requests.hear(other)?,
        }
        Ok(())
    }

    fn check(&mut self, asked: Asked, last_piece: Arc<[u8]>) -> io::Result<()> {
        // The worker may have given up some, and sent others in their place.
        if self.commits >= 16 * COMMITS_MAX {
            return Err(io::Error::other("the worker has too many commits in progress"));
        }
        self.commits += 1;
        let mut long = std::mem::take(&mut self.pieces);
        if !long.is_empty() {
            long.extend_from_slice(&last_piece);
        }
        let bytes = long.len().max(last_piece.len());
        let workers = self.worker.workers.clone();
        let number = self.worker.number;
        let results = Arc::clone(&self.checked);
        self.common.checker.add(&self.requests.backlog, bytes, move || {
            let parcel = if long.is_empty() { &*last_piece } else { &long };
            let is_late = Instant::now() >= asked.until;
            let result =
                if is_late { Err(late()) } else { workers.check(parcel, number, asked.options) };
            results.lock().push((asked, result));
        });
        Ok(())
    }

    /// True if the checker had results.
    fn take_checked(&mut self) -> io::Result<bool> {
        let checked = std::mem::take(&mut *self.checked.lock());
        let has_results = !checked.is_empty();
        for (asked, result) in checked {
            match result {
                Ok(Checked::Named(commit)) => {
                    let line = &mut self.worker.line;
                    line.send(FromNode::Named(asked.token, commit.id()).encode())?;
                    let end = line.written_bytes() + line.unsent_bytes() as u64;
                    self.named.push_back((asked, commit, end));
                }
                Ok(Checked::Done(committed)) => self.answer_commit(asked.token, Ok(committed)),
                Err(error) => self.answer_commit(asked.token, Err(error)),
            }
        }
        Ok(has_results)
    }

    fn submit_named(&mut self, is_closing: bool) -> io::Result<()> {
        if self.named.is_empty() {
            return Ok(());
        }
        // Also after an error, since the worker has the ids that were written before it.
        let flushed = self.worker.line.flush();
        let written = self.worker.line.written_bytes();
        let now = Instant::now(); // after the write
        for (asked, commit, end) in std::mem::take(&mut self.named) {
            if is_closing {
                self.answer_commit(asked.token, Err(CommitError::Stopped));
            } else if now >= asked.until {
                self.answer_commit(asked.token, Err(late()));
            } else if end <= written && commit.has_room() {
                self.submitted.push((asked.token, commit.submit(asked.options)));
            } else {
                self.named.push_back((asked, commit, end));
            }
        }
        flushed
    }

    fn answer_commits(&mut self) {
        let mut done = Vec::new();
        let context = &mut task::Context::from_waker(&self.waker);
        self.submitted.retain_mut(|(token, handle)| {
            let Poll::Ready(result) = Pin::new(handle).poll(context) else { return true };
            done.push((*token, result));
            false
        });
        for (token, result) in done {
            self.answer_commit(token, result);
        }
    }

    fn answer_commit(&mut self, token: u64, result: Result<Committed, CommitError>) {
        self.commits -= 1;
        let committed = match result {
            Ok(committed) => committed,
            Err(error) => return self.answers.push(answer(token, Answer::Commit(Err(error)))),
        };
        let all = Workers::numbers(&committed);
        let (long, numbers) = all.split_at(all.len() - all.len() % UNSENT_BYTES_MAX);
        self.answers.extend(pieces(long));
        let Committed { index, id, applied_by, .. } = committed;
        self.answers.push(FromNode::Committed {
            token,
            index,
            id,
            applied_by,
            numbers: numbers.into(),
        });
    }

    fn answer_reaches(&mut self) -> io::Result<()> {
        let has_none = self.reaches.is_empty() && self.wishes.is_empty();
        if has_none || self.common.applier.database().is_writer_busy() {
            return Ok(());
        }
        for wish in self.wishes.drain(..) {
            self.relay.want(&wish).map_err(io::Error::other)?;
        }
        let visible = self.relay.settle();
        let reached = self.reaches.extract_if(.., |(_, index, _)| *index <= visible);
        self.answers.extend(reached.map(|(token, ..)| answer(token, Answer::Fresh(Ok(())))));
        let now = Instant::now();
        self.reaches.retain(|(.., until)| now <= *until);
        Ok(())
    }

    fn report(&mut self, token: u64, topic: Topic) -> io::Result<()> {
        let node = Arc::clone(&self.common.node);
        let workers = self.worker.workers.clone();
        // It keeps the database open, which a wait for the other nodes must not.
        let status = (topic == Topic::Status).then(|| Arc::clone(&self.worker.status));
        let work = move || {
            Answer::Report(match topic {
                Topic::Figures => Report::Figures(workers.figures()),
                Topic::Status => {
                    let mut to = Writer::new();
                    if let Some(status) = status.and_then(|read| read()) {
                        encode_admin_answer(&AdminAnswer::Status(Box::new(status)), &mut to);
                    }
                    Report::Bytes(to.finish().into())
                }
                Topic::Stop => match node.stop() {
                    Ok(()) => Report::Done,
                    Err(ClusterError::NoQuorum) => Report::NoQuorum,
                    Err(ClusterError::NotListening) => Report::NotListening,
                    Err(ClusterError::Owner { why, .. }) => Report::Failed(why),
                    Err(other) => Report::Failed(other.to_string()),
                },
            })
        };
        // Stopping waits for the other nodes.
        let jobs = if topic == Topic::Stop { &self.common.changes } else { &self.common.reports };
        let busy = Report::Failed("the owner has too many requests in progress".to_owned());
        self.requests.answer_by_job(token, jobs, work, Answer::Report(busy))
    }

    /// True if there is more to send, and room for it.
    fn send(&mut self) -> io::Result<bool> {
        let line = &mut self.worker.line;
        let mut has_more = true;
        while has_more && line.unsent_bytes() < UNSENT_BYTES_MAX {
            let events = self.relay.take(&self.waker);
            has_more = events.is_some();
            let messages = match events {
                Some(events) => pieces(&events).chain([FromNode::Events]).collect(),
                None => std::mem::take(&mut self.answers),
            };
            messages.into_iter().try_for_each(|message| line.send(message.encode()))?;
        }
        line.flush()?;
        Ok(has_more && line.unsent_bytes() < UNSENT_BYTES_MAX)
    }
}

fn answer(token: u64, answer: Answer) -> FromNode {
    FromNode::Answer { token, after: Index(0), answer }
}

fn late() -> CommitError {
    CommitError::overloaded("the owner could not process the commit in time. Retry later")
}

/// One transaction's events or numbers can be longer than a frame.
fn pieces(bytes: &[u8]) -> impl Iterator<Item = FromNode> {
    bytes.chunks(UNSENT_BYTES_MAX).map(|piece| FromNode::Piece(Arc::from(piece)))
}
