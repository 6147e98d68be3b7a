//! Were the transactions isolated as they asked to be?
//!
//! First each transaction's reads are compared with the writes (`evidence`): no transaction may see
//! a refused write, a partial write, or a value that was never written. The reads also reveal the
//! order of a key's versions, and so the dependencies between transactions: *ww* (wrote the next
//! version), *wr* (read the other's write), *rw* (read a version that the other overwrote). Then
//! the checker looks for cycles (`graph`):
//!
//! * Serializable transactions may be in none. A transaction under snapshot isolation does not
//!   promise that its reads are still current when it commits; its *rw* edges do not count here
//!   (Adya's mixed graph), everything else does.
//! * Under snapshot isolation, which all promise, a cycle must have two *rw* edges in a row.
//!
//! Time adds edges: a session sees its own earlier reads and writes, and a transaction that writes,
//! or is *fresh*, comes after every transaction acknowledged before it began.

mod evidence;
mod graph;

use std::fmt;

use crate::history::{History, HistoryError};
use evidence::Evidence;
use graph::{Cycle, Edge, Graph};

/// The kind of an anomaly, by its name in the literature.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
#[non_exhaustive]
pub enum Kind {
    /// A transaction read a value that was never written, or that it wrote only later.
    Garbage,
    /// G1a: read a refused transaction's write.
    AbortedRead,
    /// G1b: read a value that its writer overwrote, or only a part of a transaction's appends.
    IntermediateRead,
    /// A transaction missed its own writes, or read two versions of one key.
    Internal,
    /// An element is twice in a list.
    Duplicate,
    /// Two reads of a list of which neither continues the other.
    IncompatibleOrder,
    /// Two transactions read the same version of a key and both wrote the next.
    LostUpdate,
    /// Transactions overwrote each other in a cycle.
    G0,
    /// Information flowed in a cycle.
    G1c,
    /// A cycle with one rw edge: read skew, for example.
    GSingle,
    /// A cycle in which no two rw edges meet: no snapshots explain it.
    GNonadjacent,
    /// A cycle with rw edges among serializable transactions: write skew, for example.
    G2Item,
}

/// One thing that no correct database shows.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Anomaly {
    /// Its kind.
    pub kind: Kind,
    /// Whether it takes the order of sessions or of real time to see it.
    pub in_time: bool,
    /// The places in the history of the operations involved, in the order of the cycle if it is
    /// one.
    pub operations: Vec<usize>,
    /// A description for people.
    pub explanation: String,
}

/// How much was there to check: a history without dependencies proves nothing.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Checked {
    /// Transactions that committed, or must have, since another one read their writes.
    pub transactions: usize,
    /// Pairs in which one transaction wrote the version after the other's.
    pub ww: usize,
    /// Pairs in which one transaction read the other's write.
    pub wr: usize,
    /// Pairs in which one transaction read a version that the other overwrote.
    pub rw: usize,
}

impl fmt::Display for Anomaly {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let in_time = if self.in_time { " in time" } else { "" };
        write!(f, "{:?}{in_time}: {}", self.kind, self.explanation)
    }
}

/// Why a history is not accepted.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum NotIsolated {
    /// The history is invalid.
    #[error(transparent)]
    Record(#[from] HistoryError),
    /// The database broke a promise.
    #[error("{}", .0.iter().map(ToString::to_string).collect::<Vec<_>>().join("; "))]
    Anomalies(Vec<Anomaly>),
}

/// Judges a history of transactions on registers and lists. Linear in its length but for cycles.
///
/// # Errors
/// [`NotIsolated::Anomalies`], with at least one anomaly of each kind found: the history cannot
/// come from a database that keeps the promises of [`Isolation`](crate::Isolation). Registers that
/// were written without a read reveal little of their order; lists reveal all of it.
pub fn check_isolation(history: &History) -> Result<Checked, NotIsolated> {
    history.validate()?;
    let evidence = Evidence::of(history);
    let mut anomalies = evidence.anomalies;
    let graph = Graph::new(history, &evidence.committed, evidence.edges);
    let overwrites = |edge: Edge| matches!(edge, Edge::Ww | Edge::Process | Edge::Fresh);
    let flows = |edge: Edge| overwrites(edge) || edge == Edge::Wr;
    let before = anomalies.len();
    if let Some(cycle) = graph.cycle(overwrites) {
        anomalies.push(told(history, Kind::G0, &cycle));
    } else if let Some(cycle) = graph.cycle(flows) {
        anomalies.push(told(history, Kind::G1c, &cycle));
    }
    if anomalies.len() == before {
        if let Some(cycle) = graph.serializable_cycle() {
            let kind = match cycle.count(Edge::Rw) {
                0 => Kind::G1c,
                1 => Kind::GSingle,
                _ => Kind::G2Item,
            };
            anomalies.push(told(history, kind, &cycle));
        }
        if let Some(cycle) = graph.nonadjacent_cycle() {
            let kind = match cycle.count(Edge::Rw) {
                0 => Kind::G1c,
                1 => Kind::GSingle,
                _ => Kind::GNonadjacent,
            };
            if !anomalies[before..].iter().any(|anomaly| anomaly.kind == kind) {
                anomalies.push(told(history, kind, &cycle));
            }
        }
    }
    if anomalies.is_empty() {
        let count = |edge| graph.count(edge);
        let transactions = evidence.committed.iter().filter(|committed| **committed).count();
        let (ww, wr, rw) = (count(Edge::Ww), count(Edge::Wr), count(Edge::Rw));
        return Ok(Checked { transactions, ww, wr, rw });
    }
    Err(NotIsolated::Anomalies(anomalies))
}

/// By operation: it committed, or must have, since a transaction read one of its writes.
pub(crate) fn happened(history: &History) -> Vec<bool> {
    Evidence::of(history).committed
}

fn told(history: &History, kind: Kind, cycle: &Cycle) -> Anomaly {
    let mut explanation = String::new();
    for (place, edge) in &cycle.steps {
        let operation = &history.operations[*place];
        let arrow = match edge {
            Edge::Ww => "was overwritten by",
            Edge::Wr => "was read by",
            Edge::Rw => "did not see",
            Edge::Process => "came in its session before",
            Edge::Fresh | Edge::Bound => "ended before the begin of",
        };
        explanation += &format!(
            "#{place} (process {}, {}..{}: {}) {arrow} ",
            operation.process,
            operation.begin,
            operation.end.map_or("?".to_string(), |end| end.to_string()),
            evidence::steps_of(operation),
        );
    }
    explanation += &format!("#{}", cycle.steps[0].0);
    let operations = cycle.steps.iter().map(|(place, _)| *place).collect();
    let in_time = cycle.steps.iter().any(|(_, edge)| edge.is_of_time());
    Anomaly { kind, in_time, operations, explanation }
}
