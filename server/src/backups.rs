//! Backups on a timer.
//!
//! The folder is the timer's only memory: the next backup is due one interval after the newest
//! file. So restarts neither skip backups nor multiply them.
//!
//! A file's name has its time, its node and its cluster, and a node deletes only files with its own
//! node and cluster. So nodes may share a folder, and a cluster that began empty by mistake does
//! not push out the backups of the one before it.
//!
//! A backup never takes the [`reserve`] of the log and the checkpoints. One that is skipped or
//! fails is a problem in the status until the next is written.

use std::fs::{self, File, OpenOptions};
use std::io::{self, BufWriter, ErrorKind, Write};
use std::os::unix::fs::{DirBuilderExt as _, OpenOptionsExt as _};
use std::path::PathBuf;
use std::sync::mpsc::{Receiver, RecvTimeoutError, TryRecvError};
use std::time::{Duration, SystemTime};

use quorate::schema::calendar;
use quorate::{BackupError, Database, Phase};
use tracing::{error, info, warn};

use crate::reserve;
use crate::settings::Settings;
use crate::settings::keys::{BACKUP_FOLDER, BACKUP_INTERVAL, BACKUP_KEEP};

const DAY_S: u64 = 86_400;

/// The longest pause after a failure, and between two looks at the clock, which may be set.
const LOOK_AGAIN: Duration = Duration::from_secs(300);

/// How much is written between two checks of the reserve: a small part of its margin.
const STEP_BYTES: usize = 4 << 20;

/// The backups of one node.
#[derive(Clone, Debug)]
pub(crate) struct Backups {
    pub(crate) folder: PathBuf,
    pub(crate) interval: Duration,
    pub(crate) keep: usize,
    /// The node's data directory.
    data: PathBuf,
    /// The part of a name after the time.
    ending: String,
}

impl Backups {
    pub(crate) fn of(settings: &Settings, node: u32, cluster_id: u128) -> Option<Self> {
        Some(Self {
            folder: settings.path(BACKUP_FOLDER)?.to_owned(),
            interval: Duration::from_millis(settings.number_or_default(BACKUP_INTERVAL)),
            keep: settings.number_or_default(BACKUP_KEEP) as usize,
            data: settings.own_folder(),
            ending: format!("-node{node}-{:08x}.backup", cluster_id >> 96),
        })
    }

    /// Writes backups until the sender of `stop` is dropped, which also ends a backup under way.
    pub(crate) fn run(&self, database: &Database, stop: &Receiver<()>) {
        let mut newest_s = self.times(now_s()).ok().and_then(|times| times.last().copied());
        newest_s.inspect(|time_s| database.note_backup(time_s * 1_000));
        loop {
            let time_s = now_s();
            let mut pause = self.pause(newest_s, time_s);
            if pause.is_zero() {
                match self.write(database, time_s, stop) {
                    Ok(()) => {
                        newest_s = Some(time_s);
                        database.note_backup_failure(None);
                    }
                    Err(_) if is_stopped(stop) => return,
                    Err(error) => {
                        let why = explain(&error);
                        error!(folder = %self.folder.display(), "no backup was written: {why}");
                        database.note_backup_failure(Some(why));
                        pause = self.interval;
                    }
                }
            }
            if stop.recv_timeout(pause.min(LOOK_AGAIN)) != Err(RecvTimeoutError::Timeout) {
                return;
            }
        }
    }

    /// The time until the next backup. After the clock was set back, a later one does not count.
    fn pause(&self, newest_s: Option<u64>, now_s: u64) -> Duration {
        let age_s = newest_s.and_then(|newest_s| now_s.checked_sub(newest_s));
        age_s.map_or(Duration::ZERO, |age_s| {
            self.interval.saturating_sub(Duration::from_secs(age_s))
        })
    }

    fn write(&self, database: &Database, time_s: u64, stop: &Receiver<()>) -> io::Result<()> {
        fs::DirBuilder::new().recursive(true).mode(0o700).create(&self.folder)?;
        // The draft has one name, unlike a `NewFile`'s, so that kills do not fill the disk.
        let draft = self.folder.join(format!(".draft{}.partial", self.ending));
        let path = self.path(time_s);
        let _ = fs::remove_file(&draft);
        self.make_room(database, time_s)?;
        quorate::forks::reserve_stdio();
        let file = OpenOptions::new().write(true).create_new(true).mode(0o600).open(&draft)?;
        let check = || self.check_reserve(database, STEP_BYTES as u64);
        let to = BufWriter::new(Draft { file, stop, check: &check, allowed_bytes: 0 });
        let written = database.backup(to).map_err(|error| match error {
            BackupError::Write(error) => error,
            other => io::Error::other(other),
        });
        let named = written.and_then(|info| fs::rename(&draft, &path).map(|()| info));
        let info = named.inspect_err(|_| drop(fs::remove_file(&draft)))?;
        File::open(&self.folder)?.sync_all()?;
        info!(file = %path.display(), index = info.index.0, "a backup was written");
        let health = database.health();
        if health.phase == Phase::Stopping {
            warn!("older backups were kept, because this node is stopping");
        } else if !health.ready {
            warn!(
                "the backup may lack recent commits, because this node cannot commit now. Older \
                 backups were kept. `quorate status` has details"
            );
        } else if let Err(error) = self.prune(time_s) {
            warn!(folder = %self.folder.display(), %error, "an old backup could not be deleted");
        }
        Ok(())
    }

    /// Fails unless a whole backup fits. Files beyond `keep` are deleted for it: if that waited for
    /// a success, lowering `backup_keep` would free nothing.
    fn make_room(&self, database: &Database, now_s: u64) -> io::Result<()> {
        let check = || self.check_reserve(database, database.statistics().used_bytes);
        if check().is_err() && database.health().ready {
            let _ = self.prune(now_s); // the lack of space is the cause to report
        }
        check()
    }

    fn check_reserve(&self, database: &Database, more_bytes: u64) -> io::Result<()> {
        reserve::check(&self.folder, &self.data, database.statistics().used_bytes, more_bytes)
    }

    fn prune(&self, now_s: u64) -> io::Result<()> {
        let times = self.times(now_s)?;
        let old = &times[..times.len().saturating_sub(self.keep)];
        old.iter().try_for_each(|time_s| fs::remove_file(self.path(*time_s)))
    }

    /// The times of this node's files up to now, the oldest first.
    fn times(&self, now_s: u64) -> io::Result<Vec<u64>> {
        let entries = match fs::read_dir(&self.folder) {
            Err(error) if error.kind() == ErrorKind::NotFound => return Ok(Vec::new()),
            entries => entries?.flatten(),
        };
        let files = entries.filter(|entry| entry.file_type().is_ok_and(|kind| kind.is_file()));
        let names = files.filter_map(|entry| entry.file_name().into_string().ok());
        let times = names.filter_map(|name| time_of(name.strip_suffix(&self.ending)?));
        let mut times: Vec<_> = times.filter(|time_s| *time_s <= now_s).collect();
        times.sort_unstable();
        Ok(times)
    }

    fn path(&self, time_s: u64) -> PathBuf {
        self.folder.join(stamp(time_s) + &self.ending)
    }
}

/// The cause and the next step. It names no path, because the status port would cut the text there.
fn explain(error: &io::Error) -> String {
    let step = match error.kind() {
        ErrorKind::StorageFull | ErrorKind::QuotaExceeded => {
            "Free disk space, or move backup_folder to another disk"
        }
        _ => "Check that backup_folder is a directory that the node can write to",
    };
    format!("{error}. {step}")
}

/// Syncs when it is flushed, so that the library counts only a stored backup as done.
struct Draft<'s> {
    file: File,
    stop: &'s Receiver<()>,
    /// Fails unless [`STEP_BYTES`] more fit. The data grows meanwhile, and others use the disk.
    check: &'s dyn Fn() -> io::Result<()>,
    /// What is left of the step that was checked last.
    allowed_bytes: usize,
}

impl Write for Draft<'_> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        if is_stopped(self.stop) {
            return Err(io::Error::other("the node is stopping"));
        }
        if self.allowed_bytes == 0 {
            (self.check)()?;
            self.allowed_bytes = STEP_BYTES;
        }
        let written = self.file.write(&bytes[..bytes.len().min(self.allowed_bytes)])?;
        self.allowed_bytes -= written;
        Ok(written)
    }

    fn flush(&mut self) -> io::Result<()> {
        self.file.sync_all()
    }
}

fn is_stopped(stop: &Receiver<()>) -> bool {
    stop.try_recv() != Err(TryRecvError::Empty)
}

pub(crate) fn now_s() -> u64 {
    SystemTime::UNIX_EPOCH.elapsed().map_or(0, |since| since.as_secs())
}

/// `20261227T001200Z`: without colons, which some file systems and tools refuse.
fn stamp(time_s: u64) -> String {
    let date = calendar::date_text((time_s / DAY_S) as i32);
    let time = calendar::time_text(time_s % DAY_S * 1_000_000_000);
    format!("{date}T{time}Z").replace(['-', ':'], "")
}

fn time_of(text: &str) -> Option<u64> {
    let part = |at: usize, digits: usize| text.get(at..at + digits)?.parse::<i64>().ok();
    let days = calendar::days(part(0, 4)?, part(4, 2)?, part(6, 2)?)?;
    let time_s = days * DAY_S as i64 + part(9, 2)? * 3_600 + part(11, 2)? * 60 + part(13, 2)?;
    u64::try_from(time_s).ok().filter(|time_s| stamp(*time_s) == text)
}

/// Saves the data of a node whose files were deleted into its folder, where the next start finds
/// and reports it.
pub(crate) fn rescue(database: &Database, folder: &std::path::Path) -> io::Result<PathBuf> {
    fs::create_dir_all(folder)?;
    let path = folder.join(format!("{}{}.backup", quorate::RESCUED, now_s()));
    let mut file = quorate::NewFile::create(&path)?;
    database.backup(&mut file).map_err(io::Error::other)?;
    file.keep().map(|()| path)
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use super::*;

    const NOW_S: u64 = 1_798_330_320;

    fn hourly(folder: PathBuf) -> Backups {
        let ending = "-node1-0000002a.backup".to_owned();
        let data = folder.join("data");
        Backups { folder, interval: Duration::from_secs(3_600), keep: 2, data, ending }
    }

    #[test]
    fn a_backup_under_way_stops_when_the_reserve_is_reached() {
        let (file, (_timer, stop)) = (tempfile::tempfile().unwrap(), std::sync::mpsc::channel());
        let steps = std::cell::Cell::new(0);
        let check = || match steps.replace(steps.get() + 1) {
            0 | 1 => Ok(()),
            _ => Err(ErrorKind::StorageFull.into()),
        };
        let mut draft = Draft { file, stop: &stop, check: &check, allowed_bytes: 0 };
        let error = draft.write_all(&vec![0; 5 * STEP_BYTES]).unwrap_err();
        assert_eq!(error.kind(), ErrorKind::StorageFull);
        assert_eq!(draft.file.metadata().unwrap().len(), 2 * STEP_BYTES as u64);
    }

    #[test]
    fn the_next_backup_is_due_an_interval_after_the_newest() {
        let pause_s = |newest_s| hourly(PathBuf::new()).pause(newest_s, NOW_S).as_secs();
        let newest = [None, Some(NOW_S), Some(NOW_S - 600), Some(NOW_S - DAY_S), Some(NOW_S + 9)];
        assert_eq!(newest.map(pause_s), [0, 3_600, 3_000, 0, 0]);
    }

    #[test]
    fn pruning_deletes_only_this_nodes_oldest_files() {
        let folder = tempfile::tempdir().unwrap();
        let backups = hourly(folder.path().to_owned());
        let kept = [
            "20200101T000000Z-node1-0000002a.backup.gz",
            "20200101T000000Z-node1-0000002b.backup",
            "20200101T000000Z-node11-0000002a.backup",
            "20200101T000000Z.before-upgrade-node1-0000002a.backup",
            "20261226T235959Z-node1-0000002a.backup",
            "20261227T001200Z-node1-0000002a.backup",
            "20990101T000000Z-node1-0000002a.backup",
            "notes.txt",
        ];
        let old = [NOW_S - DAY_S, NOW_S - 400 * DAY_S].map(|time_s| backups.path(time_s));
        for path in kept.iter().map(|name| folder.path().join(name)).chain(old) {
            fs::write(path, "").unwrap();
        }
        backups.prune(NOW_S).unwrap();
        let left = fs::read_dir(folder.path()).unwrap().map(|entry| entry.unwrap().file_name());
        let mut left: Vec<_> = left.collect();
        left.sort();
        assert_eq!(left, kept);
    }
}
