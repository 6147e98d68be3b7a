//! The size, time and bytes of a database, for a program that treats it as a file.
//!
//! Archivers and web servers ask for a file's size, and then read just so many bytes. If the
//! database had grown meanwhile, they would cut their copy short. So a read gets the snapshot of
//! the thread's last `stat`, if that was a moment ago.

use std::collections::{HashMap, VecDeque};
use std::path::Path;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant, SystemTime};

use nix::errno::Errno;
use quorate_sqlite::{Folder, Snapshot};

use super::catalog::{Catalog, Version};
use super::service::Answer;

const NOT_READ: &str = "was not read";

/// How long the answer to a `stat` binds the next read.
const MOMENT: Duration = Duration::from_millis(500);

/// The most answers to `stat` that are remembered.
const SIZED_MAX: usize = 256;

/// The most databases whose time is remembered. One that is forgotten looks changed.
const TIMES_MAX: usize = 100_000;

pub(super) struct Copies<'c> {
    catalog: &'c Catalog,
    folder: &'c Folder,
    /// The oldest first.
    sized: &'c Mutex<VecDeque<Sized>>,
    /// No time is stored with a database. This is when its present stamp was first seen.
    times: Mutex<HashMap<String, (u64, SystemTime)>>,
}

/// An answer to `stat`.
pub(super) struct Sized {
    asker: Vec<u8>,
    name: String,
    at: Instant,
    bytes: u64,
    /// None in a guest without the pages.
    snapshot: Option<Snapshot>,
}

impl<'c> Copies<'c> {
    pub(super) fn new(
        catalog: &'c Catalog,
        folder: &'c Folder,
        sized: &'c Mutex<VecDeque<Sized>>,
    ) -> Self {
        Copies { catalog, folder, sized, times: Mutex::default() }
    }

    /// The size and time.
    pub(super) fn look(&self, path: &Path) -> Answer {
        let Ok(name) = self.folder.name_of(path) else { return Answer::ordinary() };
        match self.catalog.version(&name) {
            Ok(Some(version)) => self.describe(name, version),
            Ok(None) => Answer::ordinary(),
            Err(_) => Answer::refusal(Errno::EIO, ""), // a read tells why
        }
    }

    /// As [`Copies::look`], for a thread that may read that many bytes next.
    pub(super) fn size(&self, asker: &[u8], path: &Path) -> Answer {
        let Ok(name) = self.folder.name_of(path) else { return Answer::ordinary() };
        let (answer, snapshot) = match self.catalog.files_at_hand() {
            Ok(Some(files)) => match Snapshot::of(&files, &name) {
                Ok(snapshot) => (self.describe(name.clone(), version(&snapshot)), Some(snapshot)),
                Err(_) => (self.look(path), None),
            },
            Ok(None) => (self.look(path), None),
            Err(_) => (Answer::refusal(Errno::EIO, ""), None),
        };
        self.take_sized(asker, &name);
        let mut all = locked(self.sized);
        if all.len() == SIZED_MAX {
            all.pop_front();
        }
        let (asker, at) = (asker.to_vec(), Instant::now());
        all.push_back(Sized { asker, name, at, bytes: answer.bytes, snapshot });
        answer
    }

    /// A snapshot. It may not be older if another thread of the asker has committed since its
    /// `stat`, because the asker may have waited for that.
    pub(super) fn read(&self, asker: &[u8], path: &Path, may_be_older: bool) -> Answer {
        let Ok(name) = self.folder.name_of(path) else { return Answer::ordinary() };
        let sized = self.take_sized(asker, &name);
        let newest = match self.catalog.files() {
            Ok(Some(files)) => Snapshot::of(&files, &name),
            Ok(None) => return Answer::ordinary(),
            Err(failure) => return Answer::failed(NOT_READ, &failure),
        };
        let snapshot = match (newest, sized) {
            (Err(error), _) => return Answer::of_error(NOT_READ, &error),
            (Ok(newest), Some(sized)) if newest.bytes > sized.bytes => {
                sized.snapshot.filter(|_| may_be_older)
            }
            (Ok(newest), _) => Some(newest),
        };
        let Some(snapshot) = snapshot else {
            let text = "was not read: it has grown since the program asked for its size. \
                        Retry, or use `quorate sqlite export`";
            return Answer::refusal(Errno::EAGAIN, text);
        };
        let warning = snapshot
            .doubt
            .as_ref()
            .map(|why| format!("was read from the local copy, and may be stale: {why}"));
        let answer = self.describe(name, version(&snapshot));
        Answer { text: warning.unwrap_or_default(), snapshot: Some(snapshot), ..answer }
    }

    fn take_sized(&self, asker: &[u8], name: &str) -> Option<Sized> {
        let mut all = locked(self.sized);
        let at = all.iter().position(|it| it.asker == asker && it.name == name)?;
        all.remove(at).filter(|it| it.at.elapsed() < MOMENT)
    }

    fn describe(&self, name: String, Version { bytes, stamp }: Version) -> Answer {
        let mut times = locked(&self.times);
        if times.len() >= TIMES_MAX {
            times.clear();
        }
        let now = (stamp, SystemTime::now());
        let seen = times.entry(name).or_insert(now);
        if seen.0 != stamp {
            *seen = now;
        }
        Answer { bytes, time: Some(seen.1), ..Answer::default() }
    }
}

/// Ends the snapshots that no read has taken, since they hold the database's memory.
pub(super) fn forget_old(sized: &Mutex<VecDeque<Sized>>) {
    locked(sized).retain(|it| it.at.elapsed() < MOMENT);
}

fn version(snapshot: &Snapshot) -> Version {
    Version { bytes: snapshot.bytes, stamp: snapshot.stamp }
}

fn locked<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}
