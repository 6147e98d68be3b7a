//! Finds out that the disk of a node's log does not answer, how long it syncs, and how much room it
//! has. It only measures, and must never delay or fail a call.
//!
//! A thread that hangs in a sync cannot report that. So each call notes when it began, and the
//! listener reads the note. Single calls are timed, and not the log writer's jobs: a job of many
//! calls on a slow disk takes long too, but that disk works.

use std::io;
use std::sync::{Arc, Weak};
use std::time::{Duration, Instant};

use quorate_durable::Disks;
use quorate_forks::locks::Mutex;
use quorate_log::{Disk, File, Seal};

use crate::health::Latency;

/// A call that takes this long is overdue. The longest call creates a file, with two syncs.
const OVERDUE_AFTER: Duration = Duration::from_secs(3);

/// The measurements of a log's disk. One thread at a time uses a log.
#[derive(Clone, Debug, Default)]
pub(crate) struct DiskWatch(Arc<Mutex<Notes>>);

#[derive(Debug, Default)]
struct Notes {
    /// When the call that is under way began.
    began: Option<Instant>,
    syncs: Latency,
    free_bytes: Option<u64>,
    /// Weak, because the disk holds the folder's lock.
    disk: Option<Weak<dyn Disk>>,
}

/// A disk or a file whose calls are timed.
#[derive(Debug)]
struct Watched<T> {
    inner: T,
    watch: DiskWatch,
}

impl DiskWatch {
    /// These disks, with the log's under this watch.
    pub(crate) fn over(&self, Disks { log, checkpoints }: Disks) -> Disks {
        let log: Arc<dyn Disk> = Arc::new(self.wrap(log));
        self.0.lock().disk = Some(Arc::downgrade(&log));
        Disks { log, checkpoints }
    }

    /// Asks the disk for its free room. It may block, so only the thread that uses the log asks.
    pub(crate) fn measure_room(&self) {
        let disk = self.0.lock().disk.as_ref().and_then(Weak::upgrade);
        let free_bytes = disk.and_then(|disk| disk.free_bytes().ok());
        self.0.lock().free_bytes = free_bytes.filter(|bytes| *bytes < u64::MAX);
    }

    /// The durations of all syncs, and the free bytes at the last measurement.
    pub(crate) fn figures(&self) -> (Latency, Option<u64>) {
        let notes = self.0.lock();
        (notes.syncs.clone(), notes.free_bytes)
    }

    /// For how long the disk has not answered, if that is overdue.
    pub(crate) fn overdue(&self) -> Option<Duration> {
        self.overdue_at(Instant::now())
    }

    fn overdue_at(&self, now: Instant) -> Option<Duration> {
        let began = self.0.lock().began?;
        Some(now.saturating_duration_since(began)).filter(|waited| *waited >= OVERDUE_AFTER)
    }

    fn wrap<T>(&self, inner: T) -> Watched<T> {
        Watched { inner, watch: self.clone() }
    }

    fn time<T>(&self, call: impl FnOnce() -> T) -> T {
        self.0.lock().began = Some(Instant::now());
        let result = call();
        self.0.lock().began = None;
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

    fn missing(&self) -> Vec<String> {
        self.watch.time(|| self.inner.missing())
    }

    fn new_checksum_seed(&self) -> io::Result<u64> {
        self.inner.new_checksum_seed()
    }

    fn seal(&self) -> &Seal {
        self.inner.seal()
    }
}

#[warn(clippy::missing_trait_methods, reason = "a default would hide the method of the file")]
impl File for Watched<Box<dyn File>> {
    fn bytes(&self) -> io::Result<u64> {
        self.watch.time(|| self.inner.bytes())
    }

    fn read(&self, offset: u64, to: &mut [u8]) -> io::Result<()> {
        // Another thread reads for followers, and must neither hide a hung write nor look like one.
        self.inner.read(offset, to)
    }

    fn write(&mut self, offset: u64, bytes: &[u8]) -> io::Result<()> {
        self.watch.time(|| self.inner.write(offset, bytes))
    }

    fn sync(&mut self) -> io::Result<()> {
        let began = Instant::now();
        let synced = self.watch.time(|| self.inner.sync());
        self.watch.0.lock().syncs.note(began.elapsed());
        synced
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
