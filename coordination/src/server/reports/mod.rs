//! Reports for operators: the longer four-letter words, and the AdminServer.
//!
//! They have a thread of their own, which works in rounds. A round asks the server's loop for one
//! copy of its figures, answers all waiting questions from that copy, and then rests. So a flood of
//! questions costs the loop no more than a single eager reader, and no reader holds a lock.

mod admin;
mod commands;
mod facts;
mod metrics;
mod text;

use std::collections::HashMap;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::{Duration, Instant};

use crossbeam_channel::{Receiver, Sender};
use quorate::Database;
use quorate_monitor::http::{self, OK, Signal};

pub use self::admin::AdminOptions;
use self::commands::Command;
use self::facts::Facts;
pub(super) use self::text::Word;
use super::event_loop::Remote;
use crate::clients::ConnectionId;
use crate::error::Error;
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

pub(super) struct Reporter {
    database: Database,
    words: Receiver<(ConnectionId, Word)>,
    http: http::Server<&'static Command>,
}

impl Reporter {
    pub(super) fn new(
        database: &Database,
        options: &ServerOptions,
    ) -> Result<(Self, Reports), Error> {
        let http = admin::server(options)?;
        let (sender, words) = crossbeam_channel::bounded(WAITING_WORDS_MAX);
        let reports = Reports { words: sender, signal: Arc::clone(&http.signal) };
        Ok((Self { database: database.clone(), words, http }, reports))
    }

    pub(super) fn admin_address(&self) -> Option<SocketAddr> {
        self.http.address()
    }

    pub(super) fn run(mut self, remote: &Remote) {
        let mut next_round = Instant::now();
        while !self.http.signal.is_stopped() {
            if let Err(error) = self.http.turn(self.is_asked().then_some(REST)) {
                return tracing::error!(%error, "the AdminServer and the longer words have stopped");
            }
            if self.is_asked() && Instant::now() >= next_round {
                self.round(remote);
                next_round = Instant::now() + REST;
            }
        }
    }

    fn is_asked(&self) -> bool {
        !self.words.is_empty() || self.http.is_asked()
    }

    fn round(&mut self, remote: &Remote) {
        let words: Vec<_> = self.words.try_iter().take(WAITING_WORDS_MAX).collect();
        let resets = words.iter().any(|(_, word)| *word == Word::Crst);
        // Only a loop that is ending has no facts, and it closes the connections itself.
        let Some(facts) = Facts::gather(remote, &self.database, resets) else { return };
        let mut texts = HashMap::new();
        for (id, word) in words {
            let text = texts.entry(word).or_insert_with(|| word.answer(&facts)).clone();
            remote.run(move |event_loop| event_loop.clients.say(id, text));
        }
        self.http.answer(|command| admin::reply(OK, &command.answer(&facts)));
    }
}
