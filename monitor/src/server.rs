//! The status port's thread: its paths, their replies, and the requests to the sampler.
//!
//! Invariants: at most one request to the sampler is under way; and however many clients ask, the
//! database is asked at most once in [`FRESH_FOR`].

use std::io;
use std::sync::Arc;
use std::sync::mpsc::{Receiver, Sender};
use std::time::{Duration, Instant};

use quorate::ClusterStatus;
use serde_json::Value;

use crate::facts::{Absence, Facts, Verdict};
use crate::http::{Hosts, OK, Reply, Request, Route, Server, Site};
use crate::metrics::{self, Format};
use crate::source::Source;
use crate::{document, page};

pub(crate) const UNAVAILABLE: &str = "503 Service Unavailable";
const NO_FRAMES: &str = "; frame-ancestors 'none'";

/// Facts of this age still answer a request.
const FRESH_FOR: Duration = Duration::from_millis(100);

/// A node that gives no facts for this long is reported as unresponsive.
const SAMPLE_LIMIT: Duration = Duration::from_secs(2);

/// A request whose answer needs the database's facts.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Question {
    Metrics(Format),
    /// With `is_strict`, every problem of the cluster fails the check.
    Health {
        is_strict: bool,
    },
    /// Whether the node can commit, and its vote counts.
    Ready,
    Document,
}

pub(crate) fn site(hosts: Hosts, source: Arc<Source>) -> Site<Question> {
    let route = Box::new(move |request: &Request<'_>| route(request, &source));
    Site { hosts, time_limit: Duration::from_secs(5), route, refusal }
}

/// Serves until the signal stops it. The sampler gets one message for each sample that is wanted,
/// and answers none if the database has gone meanwhile.
pub(crate) fn run(
    mut server: Server<Question>,
    source: &Source,
    sampler: &Sender<()>,
    samples: &Receiver<Option<Facts>>,
) -> io::Result<()> {
    // When the request that the sampler has not answered yet was sent.
    let mut requested: Option<Instant> = None;
    let mut newest = None;
    while !server.signal.is_stopped() {
        let awaited = requested.filter(|_| server.is_asked());
        server.turn(awaited.map(|since| SAMPLE_LIMIT.saturating_sub(since.elapsed())))?;
        let delivered = samples.try_recv();
        let is_new = delivered.is_ok();
        if let Ok(facts) = delivered {
            (newest, requested) = (facts.map(|facts| (Instant::now(), facts)), None);
            if newest.is_none() {
                server.answer(|question| excuse(question, &source.absence()));
            }
        }
        let fresh = newest.as_ref().filter(|(at, _)| is_new || at.elapsed() < FRESH_FOR);
        if fresh.is_none() && server.is_asked() {
            let requested = requested.get_or_insert_with(|| {
                let _ = sampler.send(()); // without a sampler the time limit answers
                Instant::now()
            });
            if requested.elapsed() < SAMPLE_LIMIT {
                continue;
            }
        }
        server.answer(|question| answer(question, fresh.map(|(_, facts)| facts)));
    }
    Ok(())
}

fn route(request: &Request<'_>, source: &Source) -> Route<Question> {
    let absence = (!source.has_database()).then(|| source.absence());
    let question = match request.path {
        "/" => {
            let page = page::page();
            let html = page.html(absence.as_ref().map(|it| &*it.reason));
            let reply = reply(OK, "text/html; charset=utf-8", html);
            return Route::Reply(Reply { policy: format!("{NO_FRAMES}{}", page.allowed), ..reply });
        }
        "/metrics" => Question::Metrics(Format::accepted(&request.accept)),
        "/health" => Question::Health { is_strict: false },
        "/health/cluster" => Question::Health { is_strict: true },
        "/ready" => Question::Ready,
        "/status.json" => Question::Document,
        _ => {
            let paths =
                "the paths are /, /metrics, /health, /health/cluster, /ready and /status.json";
            return Route::Reply(refusal("404 Not Found", paths));
        }
    };
    absence.map_or(Route::Ask(question), |absence| Route::Reply(excuse(question, &absence)))
}

/// The answer while there is no database.
fn excuse(question: Question, absence: &Absence) -> Reply {
    match question {
        Question::Metrics(format) => {
            reply(OK, format.content_type(), metrics::without_database(absence, format))
        }
        Question::Health { .. } | Question::Ready | Question::Document => {
            json(UNAVAILABLE, &document::without_database(absence))
        }
    }
}

/// Without facts the node has not answered in time.
fn answer(question: Question, facts: Option<&Facts>) -> Reply {
    match (question, facts) {
        (Question::Metrics(format), _) => {
            reply(OK, format.content_type(), metrics::exposition(facts, format))
        }
        (_, None) => json(UNAVAILABLE, &document::unresponsive()),
        (Question::Document, Some(facts)) => json(OK, &document::whole(facts)),
        (Question::Ready, Some(facts)) => {
            let counts = facts.cluster.as_ref().is_none_or(ClusterStatus::own_vote_counts);
            let passes = counts && facts.verdict() != Verdict::Down;
            let mut body = document::health(facts);
            if !passes && body["reason"].is_null() {
                body["reason"] = "this node's vote does not count now. See `problems`".into();
            }
            json(if passes { OK } else { UNAVAILABLE }, &body)
        }
        (Question::Health { is_strict }, Some(facts)) => {
            let passes = match facts.verdict() {
                Verdict::Ok => true,
                Verdict::Degraded => !is_strict,
                Verdict::Down => false,
            };
            json(if passes { OK } else { UNAVAILABLE }, &document::health(facts))
        }
    }
}

pub(crate) fn refusal(status: &'static str, reason: &str) -> Reply {
    reply(status, "text/plain; charset=utf-8", format!("{reason}\n"))
}

pub(crate) fn json(status: &'static str, value: &Value) -> Reply {
    Reply { policy: NO_FRAMES.into(), ..Reply::json(status, &value.to_string()) }
}

pub(crate) fn reply(status: &'static str, content_type: &'static str, body: String) -> Reply {
    Reply { status, content_type, policy: NO_FRAMES.into(), body }
}
