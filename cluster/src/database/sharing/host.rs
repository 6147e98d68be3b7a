//! The thread that serves one worker's line: it admits the worker, answers it, and sends its
//! events.
//!
//! Invariant: an answer is sent after the events of all that was visible when it was known. So a
//! commit's events are in the worker's queues when the commit returns.

use std::io;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, Waker};
use std::thread;
use std::time::{Duration, Instant};

use quorate_engine::{
    Acknowledged, CommitError, CommitHandle, Index, Relay, TransactionId, Workers, memory_layout,
};
use quorate_forks::{receive_descriptors, send_descriptors};

use super::super::route::Route;
use super::House;
use super::alone::AloneRequests;
use crate::procedure::{ClientId, Departure};
use crate::runtime::{Host, Requests, UNSENT_BYTES_MAX};
use crate::transport::{Channel, Line, Watch, task_waker};
use crate::wire::guest::worker::{GREETING, Offer, encoded};
use crate::wire::guest::{Answer, FromGuest, FromNode, Request};

/// How long a worker may take to send its files; also the longest wait of the thread.
const PATIENCE: Duration = Duration::from_secs(10);

/// How often the thread looks whether a log index that the worker waits for is visible.
const NAP: Duration = Duration::from_millis(1);

/// The requests that a worker has in common with a guest.
pub(super) trait Answering {
    fn hear(&mut self, message: FromGuest) -> io::Result<()>;
    fn answers(&mut self) -> Vec<FromNode>;
}

impl Answering for Requests<'_> {
    fn hear(&mut self, message: FromGuest) -> io::Result<()> {
        Requests::hear(self, message)
    }

    fn answers(&mut self) -> Vec<FromNode> {
        Requests::answers(self)
    }
}

struct Served<'h> {
    house: &'h House,
    line: Line,
    waker: Waker,
    relay: Relay,
    /// By token: the commits under way, each with its handle once that is there.
    commits: Vec<(u64, TransactionId, Option<CommitHandle>)>,
    /// By token: the log indexes that are waited for, since when and for how long.
    reaches: Vec<(u64, Index, Instant, Duration)>,
    /// The answers that wait behind events.
    answers: Vec<FromNode>,
    client: Option<ClientId>,
    said_goodbye: bool,
}

pub(super) fn serve(house: &House, channel: Channel, process: u32) -> io::Result<()> {
    let (database, (watch, waker)) = (&house.database, Watch::new()?);
    let mut line = admit(house, channel, process)?;
    watch.add(&mut line)?;
    let (relay, (commits, reaches, answers)) = (Relay::new(&house.workers), Default::default());
    let mut served = Served {
        house,
        line,
        waker: task_waker(&waker),
        relay,
        commits,
        reaches,
        answers,
        client: None,
        said_goodbye: false,
    };
    let ended = match database.route.clone() {
        Route::Cluster { shared, procedures, budget, .. } => {
            let host =
                Host::of_worker((shared, procedures, budget), database.applier(), waker, process);
            served.run(watch, &mut Requests::new(&host))
        }
        Route::Alone(alone) => thread::scope(|scope| {
            served.run(
                watch,
                &mut AloneRequests::new((database, &alone), scope, task_waker(&waker), process),
            )
        }),
        Route::Guest(_) => unreachable!("a guest is opened without `Options`"),
    };
    // Listing also frees the snapshots of a process that has ended.
    let is_gone = |_| {
        thread::park_timeout(NAP);
        house.workers.list().iter().all(|worker| worker.process != process)
    };
    if let Some(client) = served.client {
        let services = &database.procedures.services;
        if !matches!(database.route, Route::Cluster { .. }) {
            services.announce(client, Departure::Disconnected);
        }
        if served.said_goodbye || (0..20).any(is_gone) {
            services.announce(client, Departure::Ended);
        }
    }
    ended
}

fn admit(house: &House, channel: Channel, process: u32) -> io::Result<Line> {
    let (database, socket) = (&house.database, channel.socket());
    socket.set_read_timeout(Some(PATIENCE))?;
    channel.send(GREETING, memory_layout().as_bytes())?;
    let status =
        database.node.as_ref().map(|node| node.status().ok_or(io::ErrorKind::NotConnected));
    let status = status.transpose()?;
    let offer = Offer {
        name: database.name().to_owned(),
        ddl: database.dictionary().to_kept_ddl(),
        index: database.visible_index(),
        node: status.as_ref().map(|status| (status.cluster_id, status.node_id)),
        is_current: status.is_none_or(|status| status.ready && status.quorum),
        names_commits: database.node.is_some() || database.keeper.is_some(),
    };
    channel.send(&encoded(&offer), &[])?;
    let files = house.workers.admit(process, receive_descriptors(socket, false)?.1)?;
    send_descriptors(socket, 0, &Vec::from_iter(files.iter().chain([&house.door.0])))?;
    channel.into_line()
}

impl Served<'_> {
    fn run(&mut self, mut watch: Watch, requests: &mut dyn Answering) -> io::Result<()> {
        loop {
            self.line.excuse_silence(); // a frozen worker goes on later
            let has_read = self.line.read()?;
            while let Some(payload) = self.line.next_payload()? {
                match FromGuest::decode(payload).map_err(io::Error::other)? {
                    FromGuest::Wish(wish) => self.relay.want(&wish).map_err(io::Error::other)?,
                    FromGuest::Ask(token, Request::Await { id, .. }) => {
                        self.commits.push((token, id, None))
                    }
                    FromGuest::Ask(token, Request::Reach { index, limit_ms }) => {
                        self.reaches.push((
                            token,
                            index,
                            Instant::now(),
                            Duration::from_millis(limit_ms),
                        ));
                    }
                    FromGuest::Identify(id) => {
                        self.client = Some(ClientId(id));
                        requests.hear(FromGuest::Identify(id))?;
                    }
                    FromGuest::Goodbye => self.said_goodbye = true,
                    other => requests.hear(other)?,
                }
            }
            self.answers.extend(requests.answers());
            self.answer_commits();
            self.answer_reaches();
            let has_more = self.send()?;
            if !has_read && !has_more {
                watch.wait(if self.reaches.is_empty() { PATIENCE } else { NAP })?;
            }
        }
    }

    fn answer_commits(&mut self) {
        self.commits.retain_mut(|(token, id, handle)| {
            if handle.is_none() {
                let Poll::Ready(taken) = self.house.handovers.take(*id, &self.waker) else {
                    return true;
                };
                *handle = taken;
            }
            let context = &mut Context::from_waker(&self.waker);
            let result = match handle.as_mut().map(|handle| Pin::new(handle).poll(context)) {
                Some(Poll::Pending) => return true,
                Some(Poll::Ready(result)) => result,
                None => Err(CommitError::InDoubt(*id)), // the worker asks for its outcome then
            };
            let result = result.map(|committed| {
                self.answers
                    .extend(in_pieces(&Workers::numbers(&committed), FromNode::Numbers(*id)));
                Acknowledged { index: committed.index, applied_by: committed.applied_by }
            });
            self.answers.push(answer(*token, Answer::Commit(result)));
            false
        });
    }

    fn answer_reaches(&mut self) {
        if self.reaches.is_empty() {
            return;
        }
        let visible = self.relay.settle();
        let reached = self.reaches.extract_if(.., |(_, index, ..)| *index <= visible);
        self.answers.extend(reached.map(|(token, ..)| answer(token, Answer::Fresh(Ok(())))));
        self.reaches.retain(|(_, _, since, limit)| since.elapsed() <= *limit);
    }

    /// True if there is more to send, and room for it.
    fn send(&mut self) -> io::Result<bool> {
        let (line, mut has_more) = (&mut self.line, true);
        while has_more && line.unsent_bytes() < UNSENT_BYTES_MAX {
            let events = self.relay.take(&self.waker);
            has_more = events.is_some();
            let mut send = |message: FromNode| line.send(message.encode());
            match events {
                Some(events) => in_pieces(&events, FromNode::Events).try_for_each(&mut send)?,
                None => self.answers.drain(..).try_for_each(&mut send)?,
            }
        }
        line.flush()?;
        Ok(has_more && line.unsent_bytes() < UNSENT_BYTES_MAX)
    }
}

pub(super) fn answer(token: u64, answer: Answer) -> FromNode {
    FromNode::Answer { token, after: Index(0), answer }
}

/// One transaction's events or numbers can be longer than a frame.
fn in_pieces(bytes: &[u8], last: FromNode) -> impl Iterator<Item = FromNode> {
    bytes.chunks(UNSENT_BYTES_MAX).map(|piece| FromNode::Piece(Arc::from(piece))).chain([last])
}
