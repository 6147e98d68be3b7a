//! The status port of an arbiter: its pairs as text and as JSON, its metrics, and a health check.
//!
//! A record is the nodes' text. Only its word `alone` is interpreted here.

use std::fmt::{self, Write as _};
use std::net::SocketAddr;
use std::sync::Arc;
use std::thread::JoinHandle;
use std::time::Duration;

use quorate::arbiter::{Arbiter, ArbiterStatus, PairStatus};
use quorate::forks::Thread;
use quorate::{MemoryBudget, printable};
use serde_json::json;

use crate::http::{Hosts, OK, Reply, Request, Route, Server, Signal, Site};
use crate::metrics::{Format, Text};
use crate::server::{UNAVAILABLE, json, refusal, reply};
use crate::{Error, MonitorOptions, listen};

/// An open status port. Dropping it closes the port, and lets go of the arbiter.
#[must_use = "the port closes when it is dropped"]
pub struct ArbiterMonitor {
    address: SocketAddr,
    signal: Arc<Signal>,
    thread: Option<JoinHandle<()>>,
}

#[derive(Clone, Copy, Debug)]
enum Question {
    Page,
    Document,
    Health,
    Metrics(Format),
}

impl ArbiterMonitor {
    /// Serves the arbiter's status at `HOST:PORT`.
    ///
    /// # Errors
    ///
    /// See [`Error`].
    pub fn serve(
        arbiter: Arc<Arbiter>,
        address: &str,
        options: MonitorOptions,
    ) -> Result<Self, Error> {
        let listeners = listen(address, &options)?;
        let hosts = Hosts::new(address, options.host_names);
        let site =
            Site { hosts, time_limit: Duration::from_secs(5), route: Box::new(route), refusal };
        let address = listeners[0].address;
        let server = Server::new(listeners, site)?;
        let signal = Arc::clone(&server.signal);
        let thread = Thread::named("quorate-monitor").spawn(move || run(server, &arbiter))?;
        Ok(Self { address, signal, thread: Some(thread) })
    }

    /// The address at which it listens.
    pub fn address(&self) -> SocketAddr {
        self.address
    }
}

impl Drop for ArbiterMonitor {
    fn drop(&mut self) {
        self.signal.stop();
        let _ = self.thread.take().map(JoinHandle::join); // a panic was reported when it happened
    }
}

impl fmt::Debug for ArbiterMonitor {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("ArbiterMonitor").field("address", &self.address).finish_non_exhaustive()
    }
}

fn run(mut server: Server<Question>, arbiter: &Arbiter) {
    while !server.signal.is_stopped() {
        if let Err(error) = server.turn(None) {
            return tracing::error!(%error, "the status page and the metrics have stopped");
        }
        if server.is_asked() {
            let status = arbiter.status();
            server.answer(|question| answer(question, &status));
        }
    }
}

fn route(request: &Request<'_>) -> Route<Question> {
    Route::Ask(match request.path {
        "/" => Question::Page,
        "/status.json" => Question::Document,
        "/health" => Question::Health,
        "/metrics" => Question::Metrics(Format::accepted(&request.accept)),
        _ => {
            let paths = "the paths are /, /metrics, /health and /status.json";
            return Route::Reply(refusal("404 Not Found", paths));
        }
    })
}

fn answer(question: Question, status: &ArbiterStatus) -> Reply {
    match question {
        Question::Page => reply(OK, "text/plain; charset=utf-8", page(status)),
        Question::Document => Reply::json(OK, &document(status)),
        Question::Health => {
            let trouble = &status.disk_trouble;
            let health = json!({ "ok": trouble.is_none(), "disk_trouble": trouble });
            json(if trouble.is_none() { OK } else { UNAVAILABLE }, &health)
        }
        Question::Metrics(format) => reply(OK, format.content_type(), metrics(status, format)),
    }
}

fn page(status: &ArbiterStatus) -> String {
    let disk = status.disk_trouble.as_deref().map_or("ok".into(), printable);
    let mut page = format!(
        "pairs        {}, of which {} have a lone node\nconnections  {}\ndisk         {disk}\n\n\
         {:<32}  {:>9}  {:>9}  {:<7}  record\n",
        status.pairs.len(),
        lone_pairs(status),
        status.connections,
        "pair",
        "connected",
        "last read",
        "alone",
    );
    for pair in &status.pairs {
        let PairStatus { id, record, .. } = pair;
        let connected = pair.connected.len();
        let read = pair.unread_for.map_or("-".into(), |time| format!("{} s ago", time.as_secs()));
        let alone = lone_node(record).map_or("-".into(), |node| format!("node {node}"));
        writeln!(page, "{id:032x}  {connected:>9}  {read:>9}  {alone:<7}  {record}")
            .expect("writes to a string");
    }
    page
}

fn document(status: &ArbiterStatus) -> String {
    let counters = status.counters;
    let head = json!({
        "version": env!("CARGO_PKG_VERSION"),
        "connections": status.connections,
        "disk_trouble": status.disk_trouble,
        "counters": {
            "reads": counters.reads,
            "swaps": counters.swaps,
            "mismatched_swaps": counters.mismatched_swaps,
            "refused_swaps": counters.refused_swaps,
            "refused_connections": counters.refused_connections,
        },
    });
    // One pair at a time: a tree of all would take more memory than the arbiter itself.
    let mut text = head.to_string();
    text.pop();
    text.push_str(",\"pairs\":[");
    for (place, pair) in status.pairs.iter().enumerate() {
        let pair = json!({
            "id": format!("{:032x}", pair.id),
            "record": pair.record,
            "alone": lone_node(&pair.record),
            "last_read_ms_ago": pair.unread_for.map(|time| time.as_millis() as u64),
            "connected": pair.connected,
        });
        write!(text, "{}{pair}", if place == 0 { "" } else { "," }).expect("writes to a string");
    }
    text + "]}"
}

fn metrics(status: &ArbiterStatus, format: Format) -> String {
    let (mut text, counters) = (Text::new(format), status.counters);
    text.gauge("arbiter_pairs", "The pairs that have a record.").value(status.pairs.len());
    text.gauge("arbiter_lone_pairs", "The pairs in which one node runs without its peer.");
    text.value(lone_pairs(status));
    text.gauge("arbiter_connections", "The connections of nodes.").value(status.connections);
    text.gauge("arbiter_disk_trouble", "Whether swaps are refused because of a disk error.");
    text.flag(status.disk_trouble.is_some());
    text.counter("arbiter_reads_total", "Reads of records.").value(counters.reads);
    text.counter("arbiter_swaps_total", "Swaps that were stored.").value(counters.swaps);
    text.counter("arbiter_mismatched_swaps_total", "Swaps that expected another record.");
    text.value(counters.mismatched_swaps);
    text.counter("arbiter_refused_swaps_total", "Swaps refused because of the disk or a limit.");
    text.value(counters.refused_swaps);
    text.counter("arbiter_refused_connections_total", "Connections that were not admitted.");
    text.value(counters.refused_connections);
    text.gauge("process_resident_bytes", "The memory of the process, with shared memory.");
    text.known(MemoryBudget::resident_bytes());
    text.finish()
}

fn lone_pairs(status: &ArbiterStatus) -> usize {
    status.pairs.iter().filter(|pair| lone_node(&pair.record).is_some()).count()
}

/// The node before the `@` of `alone=1@HEX`.
fn lone_node(record: &str) -> Option<u32> {
    let mut words = record.strip_prefix("quorate-pair ")?.split(' ');
    words.find_map(|word| word.strip_prefix("alone="))?.split_once('@')?.0.parse().ok()
}
