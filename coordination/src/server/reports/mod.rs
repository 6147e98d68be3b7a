//! Reports for operators: the longer four-letter words, the AdminServer, and metrics.
//!
//! They have a thread of their own, which works in rounds. A round asks the server's loop for one
//! copy of its figures, answers all waiting questions from that copy, and then rests. So a flood of
//! questions costs the loop no more than a single eager reader, and no reader holds a lock.

mod admin;
mod commands;
mod facts;
mod listings;
mod metrics;
mod port;
mod text;

use std::collections::HashMap;
use std::net::SocketAddr;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::{Duration, Instant};

use crossbeam_channel::{Receiver, Sender};
use quorate_monitor::http::{self, Signal};

pub use self::admin::AdminOptions;
use self::admin::Question;
use self::facts::Facts;
pub use self::port::ReportPort;
pub(super) use self::text::Word;
use super::event_loop::{EventLoop, Remote};
use crate::clients::ConnectionId;
use crate::error::Error;
use crate::heartbeat::NodeState;
use crate::options::ServerOptions;

/// Clients choose features by this version, and the Go clients insist on this form of the date.
pub(super) const VERSION: &str = "3.9.3-quorate, built on 01/01/2026 00:00 GMT";

/// Scripts look for this sentence.
pub(super) const NOT_SERVING: &str = "This ZooKeeper instance is not currently serving requests";

const WAITING_WORDS_MAX: usize = 64;

/// The pause after a round.
const REST: Duration = Duration::from_millis(20);

/// The loop's end of the reporter. Dropping it ends the reporter's thread.
pub(super) struct Reports {
    words: Sender<(ConnectionId, Word)>,
    signal: Arc<Signal>,
}

impl Reports {
    /// Returns false if too many words wait already.
    pub(super) fn ask(&self, id: ConnectionId, word: Word) -> bool {
        self.words.try_send((id, word)).map(|()| self.signal.wake()).is_ok()
    }
}

impl Drop for Reports {
    fn drop(&mut self) {
        self.signal.stop();
    }
}

/// The running server that reports are about.
pub(super) struct Source {
    pub(super) node: Arc<NodeState>,
    pub(super) remote: Remote,
    pub(super) folder: Option<PathBuf>,
}

impl Source {
    /// Waits for the result of a function in the loop. None if the loop is ending.
    fn ask<T: Send + 'static>(
        &self,
        question: impl FnOnce(&mut EventLoop) -> T + Send + 'static,
    ) -> Option<T> {
        let (sender, receiver) = crossbeam_channel::bounded(1);
        self.remote.run(move |event_loop| drop(sender.send(question(event_loop))));
        receiver.recv().ok()
    }
}

/// Keeps the pause between two rounds.
struct Pace {
    next_round: Instant,
}

impl Pace {
    fn new() -> Self {
        Self { next_round: Instant::now() }
    }

    /// The limit for the next wait at the sockets.
    fn wait(&self, is_asked: bool) -> Option<Duration> {
        is_asked.then(|| self.next_round.saturating_duration_since(Instant::now()))
    }

    /// Runs a round, if it is due.
    fn round(&mut self, round: impl FnOnce()) {
        if Instant::now() >= self.next_round {
            round();
            self.next_round = Instant::now() + REST;
        }
    }
}

pub(super) struct Reporter {
    words: Receiver<(ConnectionId, Word)>,
    http: http::Server<Question>,
}

impl Reporter {
    pub(super) fn new(options: &ServerOptions) -> Result<(Self, Reports), Error> {
        let http = admin::server(options.admin.as_ref(), options)?;
        let (sender, words) = crossbeam_channel::bounded(WAITING_WORDS_MAX);
        let reports = Reports { words: sender, signal: Arc::clone(&http.signal) };
        Ok((Self { words, http }, reports))
    }

    pub(super) fn admin_address(&self) -> Option<SocketAddr> {
        self.http.address()
    }

    pub(super) fn run(mut self, source: &Arc<Source>) {
        let mut pace = Pace::new();
        while !self.http.signal.is_stopped() {
            if let Err(error) = self.http.turn(pace.wait(self.is_asked())) {
                return tracing::error!(
                    %error,
                    "the AdminServer and some four-letter words are no longer served"
                );
            }
            if self.is_asked() {
                pace.round(|| self.round(source));
            }
        }
    }

    fn is_asked(&self) -> bool {
        !self.words.is_empty() || self.http.is_asked()
    }

    fn round(&mut self, source: &Arc<Source>) {
        let words: Vec<_> = self.words.try_iter().take(WAITING_WORDS_MAX).collect();
        let resets = words.iter().any(|(_, word)| *word == Word::Crst);
        // Only a loop that is ending has no facts, and it closes the connections itself.
        let Some(facts) = Facts::gather(source, resets) else { return };
        let mut texts = HashMap::new();
        for (id, word) in words {
            let text = texts.entry(word).or_insert_with(|| word.answer(&facts)).clone();
            source.remote.run(move |event_loop| event_loop.clients.say(id, text));
        }
        self.http.answer(|question| question.reply(Some(&facts)));
    }
}
