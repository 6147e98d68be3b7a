//! Captures the log, so that a test can check what an operator is told.

use std::io::{self, Write};
use std::sync::{Arc, OnceLock};

use parking_lot::Mutex;
use tracing::subscriber::{set_global_default, with_default};
use tracing::{Level, Subscriber};

/// Log events as text. The default takes `INFO` and above.
#[derive(Clone)]
pub struct Log {
    level: Level,
    events: Arc<Mutex<Vec<String>>>,
}

impl Default for Log {
    fn default() -> Self {
        Self::at(Level::INFO)
    }
}

impl Log {
    /// An empty log that takes events of this level and above.
    pub fn at(level: Level) -> Self {
        Self { level, events: Arc::default() }
    }

    /// The log of the whole test process, at all levels. It begins with the first call.
    pub fn start() -> &'static Self {
        Self::start_at(Level::TRACE)
    }

    /// [`Log::start`] from a level on. The first call in the process sets the level.
    pub fn start_at(level: Level) -> &'static Self {
        static LOG: OnceLock<Log> = OnceLock::new();
        LOG.get_or_init(|| {
            let log = Self::at(level);
            set_global_default(log.subscriber()).expect("the process has no other subscriber");
            log
        })
    }

    /// Captures the events of `run`, and of the threads that it starts with its subscriber.
    pub fn of<T>(&self, run: impl FnOnce() -> T) -> T {
        with_default(self.subscriber(), run)
    }

    /// All events so far, each on a line.
    pub fn text(&self) -> String {
        self.events.lock().concat()
    }

    /// The number of events that contain all these parts.
    pub fn count(&self, parts: &[&str]) -> usize {
        let events = self.events.lock();
        events.iter().filter(|event| parts.iter().all(|part| event.contains(part))).count()
    }

    fn subscriber(&self) -> impl Subscriber + use<> {
        let writer = self.clone();
        let format = tracing_subscriber::fmt().with_ansi(false).with_max_level(self.level);
        format.with_writer(move || writer.clone()).finish()
    }
}

/// The subscriber writes each event in one call.
impl Write for Log {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.events.lock().push(String::from_utf8_lossy(bytes).into_owned());
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}
