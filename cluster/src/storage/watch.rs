//! Finds out that the disk of a node's log does not answer. It only measures, and must never delay
//! or fail a call.
//!
//! A thread that hangs in a sync cannot report that. So each call notes when it began, and the
//! listener reads the note. Single calls are timed, and not the keeper's jobs: a job of many calls
//! on a slow disk takes long too, but that disk works.

use std::io;
use std::sync::Arc;
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use quorate_durable::Disks;
use quorate_log::{Disk, File};

/// A call that takes this long is overdue. The longest call creates a file, with two syncs.
const OVERDUE_AFTER: Duration = Duration::from_secs(3);

/// When the call that is under way began. One thread at a time uses a log.
#[derive(Clone, Debug, Default)]
pub(crate) struct DiskWatch(Arc<Mutex<Option<Instant>>>);

/// A disk or a file whose calls are timed.
#[derive(Debug)]
struct Watched<T> {
    inner: T,
    watch: DiskWatch,
}

impl DiskWatch {
    /// These disks, with the log's under this watch.
    pub(crate) fn over(&self, Disks { log, checkpoints }: Disks) -> Disks {
        Disks { log: Arc::new(self.wrap(log)), checkpoints }
    }

    /// For how long the disk has not answered, if that is overdue.
    pub(crate) fn overdue(&self) -> Option<Duration> {
        self.overdue_at(Instant::now())
    }

    fn overdue_at(&self, now: Instant) -> Option<Duration> {
        let began = (*self.0.lock())?;
        Some(now.saturating_duration_since(began)).filter(|waited| *waited >= OVERDUE_AFTER)
    }

    fn wrap<T>(&self, inner: T) -> Watched<T> {
        Watched { inner, watch: self.clone() }
    }

    fn time<T>(&self, call: impl FnOnce() -> T) -> T {
        *self.0.lock() = Some(Instant::now());
        let result = call();
        *self.0.lock() = None;
        result
    }
}

#[warn(clippy::missing_trait_methods, reason = "a default would hide the method of the disk")]
impl Disk for Watched<Arc<dyn Disk>> {
    fn names(&self) -> io::Result<Vec<String>> {
        self.watch.time(|| self.inner.names())
    }

    fn create(&self, name: &str, start: &[u8], bytes: u64) -> io::Result<Box<dyn File>> {
        let file = self.watch.time(|| self.inner.create(name, start, bytes))?;
        Ok(Box::new(self.watch.wrap(file)))
    }

    fn open(&self, name: &str) -> io::Result<Box<dyn File>> {
        let file = self.watch.time(|| self.inner.open(name))?;
        Ok(Box::new(self.watch.wrap(file)))
    }

    fn reserve(&self, name: &str, bytes: u64) -> io::Result<Box<dyn File>> {
        let file = self.watch.time(|| self.inner.reserve(name, bytes))?;
        Ok(Box::new(self.watch.wrap(file)))
    }

    fn remove(&self, name: &str) -> io::Result<()> {
        self.watch.time(|| self.inner.remove(name))
    }

    fn free_bytes(&self) -> io::Result<u64> {
        self.watch.time(|| self.inner.free_bytes())
    }
}

#[warn(clippy::missing_trait_methods, reason = "a default would hide the method of the file")]
impl File for Watched<Box<dyn File>> {
    fn bytes(&self) -> io::Result<u64> {
        self.watch.time(|| self.inner.bytes())
    }

    fn read(&self, offset: u64, to: &mut [u8]) -> io::Result<()> {
        self.watch.time(|| self.inner.read(offset, to))
    }

    fn write(&mut self, offset: u64, bytes: &[u8]) -> io::Result<()> {
        self.watch.time(|| self.inner.write(offset, bytes))
    }

    fn sync(&mut self) -> io::Result<()> {
        self.watch.time(|| self.inner.sync())
    }

    fn place(&self) -> io::Result<u128> {
        self.watch.time(|| self.inner.place())
    }

    fn is_at(&self, place: u128) -> io::Result<bool> {
        self.watch.time(|| self.inner.is_at(place))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_call_that_is_under_way_can_be_overdue() {
        let watch = DiskWatch::default();
        let before = Instant::now();
        let later = || Instant::now() + OVERDUE_AFTER;
        assert_eq!(watch.overdue_at(later()), None);
        watch.time(|| {
            assert_eq!(watch.overdue_at(before + OVERDUE_AFTER / 2), None);
            assert!(watch.overdue_at(later()) >= Some(OVERDUE_AFTER));
        });
        assert_eq!(watch.overdue_at(later()), None);
    }
}
