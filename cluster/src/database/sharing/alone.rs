//! A guest's requests as a database alone answers them for one worker.
//!
//! Procedures and schema changes may take long, and the worker's signs of life must not wait for
//! them. So they run in further threads.

use std::collections::BTreeMap;
use std::collections::btree_map::Entry;
use std::io;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::mpsc::{self, Receiver, Sender};
use std::task::{Context, Poll, Waker};
use std::thread::Scope;

use quorate_forks::Thread;

use super::super::Database;
use super::host::{Answering, answer};
use crate::procedure::{Alone, CallHandle, CallRequest, Client, ClientId, QueueId};
use crate::wire::guest::{Answer, FromGuest, FromNode, Request, Standing};

pub(super) const THREAD: &str = "quorate-requests";

type Job<'s> = (u64, Box<dyn FnOnce() -> Answer + Send + 's>);

/// The requests that share a thread.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
enum Lane {
    Calls(QueueId),
    Changes,
    Outcomes,
}

/// See the module.
pub(super) struct AloneRequests<'s, 'e> {
    database: &'e Database,
    alone: &'e Alone,
    scope: &'s Scope<'s, 'e>,
    waker: Waker,
    client: Arc<Client>,
    lanes: BTreeMap<Lane, Sender<Job<'s>>>,
    /// By token: the calls that wait for the disk.
    calls: Vec<(u64, CallHandle)>,
    answers: Vec<FromNode>,
    of_lanes: (Sender<FromNode>, Receiver<FromNode>),
}

impl<'s, 'e> AloneRequests<'s, 'e> {
    pub(super) fn new(
        (database, alone): (&'e Database, &'e Alone),
        scope: &'s Scope<'s, 'e>,
        waker: Waker,
        process: u32,
    ) -> Self {
        let client = Arc::new(Client::process(ClientId::random(), process));
        let (lanes, calls, answers) = Default::default();
        Self {
            database,
            alone,
            scope,
            waker,
            client,
            lanes,
            calls,
            answers,
            of_lanes: mpsc::channel(),
        }
    }

    fn begin(&mut self, token: u64, request: Request) -> io::Result<()> {
        let database = self.database;
        let known = match request {
            Request::Fresh { .. } => Answer::Fresh(Ok(())),
            Request::Service(request) => {
                let request = Arc::unwrap_or_clone(request);
                let asked = database.procedures.services.ask(request, &self.client, database);
                self.calls
                    .push((token, asked.unwrap_or_else(|error| CallHandle::done(Err(error)))));
                return Ok(());
            }
            Request::Call { request, .. } => {
                return self.call(token, Arc::unwrap_or_clone(request));
            }
            Request::Outcome(id) => {
                return self
                    .run(Lane::Outcomes, token, move || Answer::Outcome(database.outcome(id)));
            }
            Request::Change(change) => {
                let change = move || Answer::Change(database.change_schema_for_worker(&change));
                return self.run(Lane::Changes, token, change);
            }
            _ => return Err(io::Error::other("a request for a node")),
        };
        self.answers.push(answer(token, known));
        Ok(())
    }

    fn call(&mut self, token: u64, request: CallRequest) -> io::Result<()> {
        let (alone, lane) = (self.alone, Lane::Calls(self.database.procedures.queue_of(&request)));
        let start =
            move || alone.call_async(request).unwrap_or_else(|error| CallHandle::done(Err(error)));
        if self.database.keeper.is_none() {
            return self.run(lane, token, move || Answer::Call(start().wait()));
        }
        self.calls.push((token, start()));
        Ok(())
    }

    fn run(
        &mut self,
        lane: Lane,
        token: u64,
        work: impl FnOnce() -> Answer + Send + 's,
    ) -> io::Result<()> {
        let jobs = match self.lanes.entry(lane) {
            Entry::Occupied(known) => known.into_mut(),
            Entry::Vacant(new) => {
                let (sender, jobs) = mpsc::channel::<Job<'s>>();
                let (answers, waker) = (self.of_lanes.0.clone(), self.waker.clone());
                let run = move |(token, work): Job<'s>| {
                    answers.send(answer(token, work())).map(|()| waker.wake_by_ref()).is_ok()
                };
                let thread = Thread::named(THREAD);
                thread.spawn_scoped(self.scope, move || jobs.into_iter().all(run))?;
                new.insert(sender)
            }
        };
        jobs.send((token, Box::new(work))).map_err(|_| io::Error::other("a thread has panicked"))
    }
}

impl Answering for AloneRequests<'_, '_> {
    fn hear(&mut self, message: FromGuest) -> io::Result<()> {
        match message {
            FromGuest::Ask(token, request) => self.begin(token, request)?,
            // A database alone sets its calls no limit, so they wait while it answers pings.
            FromGuest::Ping(at_ms) => {
                self.answers
                    .extend([FromNode::Pong(at_ms, Standing::default()), FromNode::Receiving]);
            }
            FromGuest::Identify(id) => Arc::make_mut(&mut self.client).id = ClientId(id),
            FromGuest::Heard(_) | FromGuest::Goodbye => {}
            _ => return Err(io::Error::other("a message for a node")),
        }
        Ok(())
    }

    fn answers(&mut self) -> Vec<FromNode> {
        let mut answers = std::mem::take(&mut self.answers);
        answers.extend(self.of_lanes.1.try_iter());
        self.calls.retain_mut(|(token, handle)| {
            let polled = Pin::new(handle).poll(&mut Context::from_waker(&self.waker));
            let Poll::Ready(result) = polled else { return true };
            answers.push(answer(*token, Answer::Call(result)));
            false
        });
        answers
    }
}
