//! An HTTP port that is open before its server runs and outlives it, for the command
//! `quorate zookeeper`. Supervisors probe it while the node still loads or waits for the others.

use std::net::SocketAddr;
use std::sync::{Arc, Weak};
use std::thread::JoinHandle;

use quorate::forks::locks::Mutex;
use quorate_monitor::http::{self, Signal};

use super::admin::{self, AdminOptions, Question};
use super::facts::Facts;
use super::{Pace, Source};
use crate::error::Error;
use crate::options::ServerOptions;
use crate::server::{Server, spawn};

/// The AdminServer or the port for Prometheus. Dropping it frees the port.
#[doc(hidden)]
#[derive(Debug)]
pub struct ReportPort {
    address: Option<SocketAddr>,
    shared: Arc<Shared>,
    thread: Option<JoinHandle<()>>,
}

struct Shared {
    signal: Arc<Signal>,
    /// Weak, so that the port keeps no database open.
    source: Mutex<Weak<Source>>,
}

impl ReportPort {
    /// Opens the AdminServer. Until a server is attached, it answers as one without a quorum.
    pub fn admin(at: &AdminOptions, options: &ServerOptions) -> Result<Self, Error> {
        Self::start("quorate-admin", admin::server(Some(at), options)?)
    }

    /// Opens the port for Prometheus, which has no use for `command_url`.
    pub fn metrics(at: &AdminOptions, options: &ServerOptions) -> Result<Self, Error> {
        Self::start("quorate-metrics", admin::metrics_server(at, options)?)
    }

    fn start(name: &str, http: http::Server<Question>) -> Result<Self, Error> {
        let shared = Shared { signal: Arc::clone(&http.signal), source: Mutex::default() };
        let (address, shared) = (http.address(), Arc::new(shared));
        let own = Arc::clone(&shared);
        Ok(Self { address, shared, thread: Some(spawn(name, move || own.run(http))?) })
    }

    /// The address, with the port that the system chose for port 0.
    pub fn address(&self) -> SocketAddr {
        self.address.expect("a bound port has a listener")
    }

    /// Reports on this server until it is dropped.
    pub fn attach(&self, server: &Server) {
        *self.shared.source.lock() = Arc::downgrade(&server.source);
    }
}

impl Shared {
    fn run(&self, mut http: http::Server<Question>) {
        let mut pace = Pace::new();
        while !self.signal.is_stopped() {
            if let Err(error) = http.turn(pace.wait(http.is_asked())) {
                return tracing::error!(%error, "the AdminServer or metrics port has stopped");
            }
            if http.is_asked() {
                pace.round(|| {
                    let source = self.source.lock().upgrade();
                    let facts = source.and_then(|source| Facts::gather(&source, false));
                    http.answer(|question| question.reply(facts.as_ref()));
                });
            }
        }
    }
}

impl std::fmt::Debug for Shared {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Shared").finish_non_exhaustive()
    }
}

impl Drop for ReportPort {
    fn drop(&mut self) {
        self.shared.signal.stop();
        if let Some(thread) = self.thread.take() {
            let _ = thread.join(); // a panic there was reported when it happened
        }
    }
}
