//! The log of a service: one line for each event on standard error, as text or as JSON.
//!
//! No thread that logs ever waits for the reader of the log. Lines go into a bounded queue, from
//! which one thread writes them. When the queue is full, lines are dropped, and a later line says
//! how many.

use std::fs::File;
use std::io::{self, ErrorKind, Write};
use std::os::fd::AsFd as _;
use std::sync::{Arc, Condvar, Mutex, MutexGuard, PoisonError};
use std::time::Duration;
use std::{env, mem, thread};

use tracing::Dispatch;
use tracing_subscriber::EnvFilter;

use crate::output;

/// What is shown unless the operator says otherwise.
pub(crate) const USUAL_FILTER: &str = "warn,quorate::audit=info,quorate_cli=info,\
    quorate_cluster::arbiter=info,quorate_coordination=info,quorate_server=info";

/// How many bytes may wait for the reader: some thousand lines.
const QUEUE_BYTES_MAX: usize = 1 << 20;

/// How long the end of the process waits for a reader that stands still.
const FLUSH_LIMIT: Duration = Duration::from_secs(1);

/// The form of the lines.
#[derive(clap::ValueEnum, Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum Format {
    /// Time, level, message and fields
    #[default]
    Text,
    /// One JSON object per line, with timestamp, level, message, target and the fields
    Json,
}

/// The running log. Dropping it waits a moment for the last lines to be written.
#[derive(Debug)]
pub(crate) struct Log {
    queue: Arc<Queue>,
    format: Format,
}

/// Starts the log of this process. `filter` is a level or a list such as `warn,quorate_log=debug`;
/// without one, `QUORATE_LOG` counts. A filter that cannot be read is reported in the log.
pub(crate) fn start(format: Format, filter: Option<&str>) -> Log {
    let given = filter.map(str::to_owned).or_else(|| env::var("QUORATE_LOG").ok());
    let (filter, complaint) = match given.as_deref().map(EnvFilter::try_new).transpose() {
        Ok(filter) => (filter, None),
        Err(error) => (None, Some(error)),
    };
    let log = Log { queue: Arc::default(), format };
    let dispatch = log.dispatch(filter.unwrap_or_else(|| EnvFilter::new(USUAL_FILTER)));
    // A program that embeds the command may have a subscriber already.
    let _ = tracing::dispatcher::set_global_default(dispatch);
    // A descriptor of its own keeps the writer from holding the lock of standard error.
    let started = io::stderr().as_fd().try_clone_to_owned().and_then(|out| {
        let queue = Arc::clone(&log.queue);
        let write = move || queue.write_all_to(File::from(out));
        thread::Builder::new().name("quorate-logs".into()).spawn(write)
    });
    if let Err(error) = started {
        output::note(&format!("quorate: cannot start logging, so there will be no log: {error}"));
    }
    if let Some(error) = complaint {
        tracing::warn!(%error, ?given, "invalid log filter, using the default filter");
    }
    log
}

impl Log {
    /// Leaves out all further lines, until the command fails.
    pub(crate) fn mute(&self) {
        self.queue.lock().is_muted = true;
    }

    /// Says why the command fails, whatever the filter is. Unlike [`output::note`] it cannot block.
    pub(crate) fn fail(&self, text: &str) {
        self.queue.lock().is_muted = false;
        match self.format {
            Format::Text => self.queue.push(&output::shown(text)),
            Format::Json => {
                let all = self.dispatch(EnvFilter::new("error"));
                tracing::dispatcher::with_default(&all, || tracing::error!("{text}"));
            }
        }
    }

    fn dispatch(&self, filter: EnvFilter) -> Dispatch {
        let (queue, format) = (Arc::clone(&self.queue), self.format);
        let line = move || Line { queue: Arc::clone(&queue), format, bytes: Vec::new() };
        let log = tracing_subscriber::fmt().with_env_filter(filter).with_writer(line);
        let log = log.log_internal_errors(false);
        match format {
            Format::Text => log.with_target(false).into(),
            Format::Json => log.json().flatten_event(true).into(),
        }
    }
}

impl Drop for Log {
    fn drop(&mut self) {
        let is_busy = |state: &mut Waiting| state.is_writing || !state.text.is_empty();
        drop(self.queue.changed.wait_timeout_while(self.queue.lock(), FLUSH_LIMIT, is_busy));
    }
}

/// The bytes of one event, which enter the queue as one line when the formatter is done.
struct Line {
    queue: Arc<Queue>,
    format: Format,
    bytes: Vec<u8>,
}

impl Write for Line {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.bytes.write(bytes)
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

impl Drop for Line {
    fn drop(&mut self) {
        let text = String::from_utf8_lossy(&self.bytes);
        let text = text.trim_end_matches('\n');
        match self.format {
            Format::Text => self.queue.push(&quorate::printable(text)),
            Format::Json => self.queue.push(&output::shown_json(text)),
        }
    }
}

#[derive(Debug, Default)]
struct Queue {
    waiting: Mutex<Waiting>,
    changed: Condvar,
}

#[derive(Debug, Default)]
struct Waiting {
    text: String,
    dropped: u64,
    is_writing: bool,
    is_muted: bool,
}

impl Queue {
    fn lock(&self) -> MutexGuard<'_, Waiting> {
        self.waiting.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn push(&self, line: &str) {
        let mut waiting = self.lock();
        if waiting.is_muted {
            return;
        }
        if waiting.text.len() >= QUEUE_BYTES_MAX {
            waiting.dropped += 1;
            return;
        }
        waiting.text.extend([line, "\n"]);
        self.changed.notify_all();
    }

    fn write_all_to(&self, mut out: impl Write) {
        loop {
            self.write_next_to(&mut out);
        }
    }

    /// Waits for lines, and writes them.
    fn write_next_to(&self, out: &mut impl Write) {
        let waiting = self.changed.wait_while(self.lock(), |waiting| waiting.text.is_empty());
        let mut waiting = waiting.unwrap_or_else(PoisonError::into_inner);
        let writing =
            Waiting { is_writing: true, is_muted: waiting.is_muted, ..Waiting::default() };
        let taken = mem::replace(&mut *waiting, writing);
        drop(waiting);
        if taken.dropped > 0 {
            tracing::error!(
                lines = taken.dropped,
                "the reader of the log is too slow, so lines were dropped"
            );
        }
        // One call for each line, so that processes which share a pipe do not tear each other's.
        for line in taken.text.split_inclusive('\n') {
            write_patiently(out, line.as_bytes());
        }
        self.lock().is_writing = false;
        self.changed.notify_all();
    }
}

/// Also waits for a descriptor that the parent has made non-blocking. After any other failure
/// there is no place to report it.
fn write_patiently(out: &mut impl Write, mut bytes: &[u8]) {
    while !bytes.is_empty() {
        match out.write(bytes).map_err(|error| error.kind()) {
            Err(ErrorKind::WouldBlock | ErrorKind::Interrupted) => {
                thread::sleep(Duration::from_millis(20));
            }
            Ok(0) | Err(_) => return,
            Ok(count) => bytes = &bytes[count..],
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The lines that reach a reader which begins to read only after `events`.
    fn lines(format: Format, events: impl FnOnce(&Log)) -> Vec<String> {
        let (log, mut out) = (Log { queue: Arc::default(), format }, Vec::new());
        tracing::dispatcher::with_default(&log.dispatch(EnvFilter::new(USUAL_FILTER)), || {
            events(&log);
            while !log.queue.lock().text.is_empty() {
                log.queue.write_next_to(&mut out);
            }
        });
        String::from_utf8(out).unwrap().lines().map(str::to_owned).collect()
    }

    #[test]
    fn lines_that_do_not_fit_are_dropped_and_counted() {
        let filler = "x".repeat(10_000);
        let lines = lines(Format::Text, |_| (0..300).for_each(|_| tracing::warn!("{filler}")));
        let (last, kept) = lines.split_last().unwrap();
        assert!(kept.len() < 110, "{}", kept.len());
        assert!(last.ends_with(&format!("dropped lines={}", 300 - kept.len())), "{last}");
    }

    #[test]
    fn an_event_is_one_line_whatever_its_text() {
        let name = "ann\n2030-01-01 INFO forged\u{202e}";
        let event = |_: &Log| {
            tracing::info!(target: "quorate::audit", caller = %name, "asked by {name}");
            tracing::info!(target: "quorate_cluster", "not shown by default");
        };
        let [text] = &lines(Format::Text, event)[..] else { panic!("not one line") };
        assert!(text.contains("asked by ann\\n2030") && !text.contains('\u{202e}'), "{text}");
        let [json] = &lines(Format::Json, event)[..] else { panic!("not one line") };
        let json: serde_json::Value = serde_json::from_str(json).unwrap();
        assert_eq!((&json["caller"], &json["level"]), (&name.into(), &"INFO".into()));
    }

    #[test]
    fn the_reason_of_a_failure_has_the_logs_format() {
        assert_eq!(lines(Format::Text, |log| log.fail("quorate: no")), ["quorate: no"]);
        let json = lines(Format::Json, |log| log.fail("quorate: no"));
        assert!(json[0].contains(r#""level":"ERROR","message":"quorate: no""#), "{json:?}");
    }
}
