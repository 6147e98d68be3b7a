//! The messages between the demo and its node processes: one JSON object a line, commands on the
//! node's standard input, reports on its standard output.
//!
//! A node *announces* each operation before it submits it and reports the outcome afterwards. A
//! pipe keeps the output of a killed process, so the demo knows every operation that a node can
//! have committed. An announced operation without an outcome is in doubt.

use serde::{Deserialize, Serialize};

use crate::data::Airport;

/// From the demo to a node.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(tag = "command", rename_all = "snake_case")]
pub(crate) enum Command {
    /// The first command: open the database. Answered by [`Report::Ready`].
    Open {
        /// This node's position in `addresses`.
        node: u32,
        /// 0 for the first process of this node, 1 after its restart.
        life: u32,
        /// Addresses of all nodes. A single node opens its database without a cluster.
        addresses: Vec<String>,
        /// The cluster's secret.
        secret: String,
    },
    /// Insert the counters and accounts. Answered by [`Report::Done`].
    Setup,
    /// Insert rows of the data. Answered by [`Report::Done`].
    Load {
        /// Rows that no process has tried to insert.
        rows: Vec<u32>,
        /// Rows that may be there already: look first.
        uncertain: Vec<u32>,
        /// The deadline, in milliseconds from now; the node uses larger transactions to meet it.
        pace_ms: u64,
    },
    /// Update, delete and conflict. Answered by [`Report::Done`].
    Change {
        /// For how long.
        duration_ms: u64,
    },
    /// Wait until this log index is visible. Answered by [`Report::Reached`].
    Reach {
        /// The log index.
        index: u64,
    },
    /// Report the time. Answered by [`Report::Marked`] at once, even during another command.
    Mark,
    /// Send all records, and walk all indexes. Answered by [`Report::Record`]s, then
    /// [`Report::Dumped`].
    Dump,
    /// Stop the cluster's work in order and exit with status 0. Answered by [`Report::Stopped`].
    Stop,
}

/// From a node to the demo.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(tag = "report", rename_all = "snake_case")]
pub(crate) enum Report {
    /// The database is open and the node is a member of the cluster.
    Ready,
    /// The node's view of the cluster, sent whenever it changes.
    Status {
        /// The leader it follows, if it knows one.
        leader: Option<u32>,
        /// Its current term.
        term: u64,
    },
    /// An operation is about to be submitted.
    Announced {
        /// Its number: rising in one worker, unique over all lives of a node.
        number: u64,
        /// The operation.
        operation: Operation,
    },
    /// The operation is committed.
    Acknowledged {
        /// From [`Report::Announced`].
        number: u64,
        /// The log index of its transaction.
        index: u64,
        /// When, in microseconds of this process's clock.
        at_us: u64,
        /// From the start of the operation to now, retries included.
        latency_us: u64,
        /// How often it had to start again.
        retries: u32,
    },
    /// The operation is certainly not committed and will not be.
    Refused {
        /// From [`Report::Announced`].
        number: u64,
        /// How often it had to start again.
        retries: u32,
        /// Why.
        reason: String,
    },
    /// The operation may or may not be committed.
    InDoubt {
        /// From [`Report::Announced`].
        number: u64,
        /// Why.
        reason: String,
    },
    /// An uncertain row was there, as first inserted.
    Found {
        /// The row.
        row: u32,
    },
    /// The current command is done.
    Done,
    /// The requested log index is visible.
    Reached {
        /// The log index that is visible now.
        index: u64,
        /// The state hash at it, in hexadecimal.
        state_hash: String,
    },
    /// The time of this process's clock in microseconds.
    Marked {
        /// The time.
        at_us: u64,
    },
    /// One record.
    Record(Record),
    /// All records were sent.
    Dumped {
        /// All indexes of all classes.
        indexes: Vec<IndexWalk>,
        /// The damage that the engine's self-check found.
        engine_check: Option<String>,
    },
    /// The node stopped in order.
    Stopped,
    /// The node cannot go on and exits.
    Failed {
        /// Why.
        reason: String,
        /// True if its address was taken by another program, so that others may be tried.
        address_in_use: bool,
    },
}

/// One transaction.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(tag = "do", rename_all = "snake_case")]
pub(crate) enum Operation {
    /// Insert all counters and accounts.
    Setup,
    /// Insert rows as they are in the data (revision 0).
    Insert {
        /// The rows.
        rows: Vec<u32>,
    },
    /// Change a row to another revision.
    Update {
        /// The row.
        row: u32,
        /// Its revision, above 0.
        revision: u32,
    },
    /// Delete a row.
    Delete {
        /// The row.
        row: u32,
    },
    /// Read a counter, write it back increased, and note a posting.
    Increment {
        /// Which counter.
        counter: u32,
        /// By how much.
        amount: u64,
    },
    /// Move an amount from one account to another, and note a posting.
    Transfer {
        /// The account that pays.
        from: u32,
        /// The account that is paid.
        to: u32,
        /// By how much.
        amount: u64,
    },
}

/// One record of any class of the demo.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(tag = "class", rename_all = "snake_case")]
pub(crate) enum Record {
    /// An airport.
    Airport(Airport),
    /// A counter.
    Counter {
        /// Its number.
        number: u32,
        /// The sum of its increments.
        value: u64,
    },
    /// An account.
    Account {
        /// Its number.
        number: u32,
        /// Its balance.
        balance: i64,
    },
    /// The record of one increment or transfer.
    Posting {
        /// The node that ran it.
        node: u32,
        /// The operation's number.
        number: u64,
        /// The increment or transfer.
        operation: Operation,
    },
}

/// The result of walking one index.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct IndexWalk {
    /// The class.
    pub(crate) class: String,
    /// The index.
    pub(crate) index: String,
    /// How many records a scan of the class found.
    pub(crate) records: u64,
    /// How many of them the index led to.
    pub(crate) entries: u64,
    /// The problem that the walk found, if any.
    pub(crate) problem: Option<String>,
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn messages_survive_the_line() {
        let reports = [
            Report::Announced { number: 7, operation: Operation::Insert { rows: vec![1, 2] } },
            Report::Acknowledged { number: 7, index: 9, at_us: 1, latency_us: 2, retries: 3 },
            Report::Record(Record::Posting {
                node: 1,
                number: u64::MAX,
                operation: Operation::Transfer { from: 1, to: 2, amount: 3 },
            }),
            Report::Record(Record::Counter { number: 1, value: u64::MAX }),
        ];
        for report in reports {
            let line = serde_json::to_string(&report).expect("serializes");
            assert!(!line.contains('\n'));
            assert_eq!(serde_json::from_str::<Report>(&line).expect("parses"), report);
        }
    }
}
