//! The way from a node's threads to the demo: reports, and the error that ends the node.

use std::io::{self, BufWriter, Write as _};
use std::sync::{Mutex, PoisonError};
use std::time::Instant;

use crate::protocol::Report;

/// Writes reports from any thread, and holds the clock for their timestamps.
pub(crate) struct Reporter {
    out: Mutex<BufWriter<io::Stdout>>,
    started: Instant,
}

/// An error that the node cannot handle; the node ends.
pub(crate) struct Fatal {
    pub(crate) reason: String,
    pub(crate) address_in_use: bool,
}

impl Reporter {
    pub(crate) fn new() -> Self {
        Self { out: Mutex::new(BufWriter::new(io::stdout())), started: Instant::now() }
    }

    /// Sends a report now.
    pub(crate) fn say(&self, report: &Report) {
        self.write(report, true);
    }

    /// Sends a report together with the next one.
    pub(crate) fn say_later(&self, report: &Report) {
        self.write(report, false);
    }

    /// Microseconds since the process started.
    pub(crate) fn now_us(&self) -> u64 {
        self.started.elapsed().as_micros() as u64
    }

    fn write(&self, report: &Report, flush: bool) {
        let mut line = serde_json::to_string(report).expect("a report is plain data");
        line.push('\n');
        let mut out = self.out.lock().unwrap_or_else(PoisonError::into_inner);
        // If the demo is gone, closed standard input ends this process.
        let _ = out.write_all(line.as_bytes());
        if flush {
            let _ = out.flush();
        }
    }
}

impl Fatal {
    /// Creates the error from any printable reason.
    pub(crate) fn new(reason: impl std::fmt::Display) -> Self {
        Self { reason: reason.to_string(), address_in_use: false }
    }
}
