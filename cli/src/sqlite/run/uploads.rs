//! Tells the SQLite files that a program stored as ordinary files, such as uploads, from the plain
//! databases that a SQLite beyond the hook has written.
//!
//! `preload/uploads.c` notes each in a list in the folder. A line is the hash of a file's header
//! and of its inode, which lasts through a rename. This module adds the hash of the header and the
//! path, which lasts through a restore of the folder. A file that a SQLite writes later is a
//! plain database again, since a commit changes the header. In WAL mode most do not, so such a
//! file counts while a SQLite has it locked and has commits in its log.

use std::collections::{BTreeSet, HashSet, VecDeque};
use std::fs::{self, File};
use std::io::{self, Read as _, Seek as _, SeekFrom, Write as _};
use std::os::unix::ffi::OsStrExt as _;
use std::os::unix::fs::{MetadataExt as _, OpenOptionsExt as _, PermissionsExt as _, fchown};
use std::path::{Path, PathBuf};
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::thread;
use std::time::{Duration, Instant};

use nix::fcntl::{FcntlArg, fcntl};
use nix::libc;
use quorate_sqlite::Folder;

use super::super::plain::beside;
use super::library::PRELOAD_NAME;

const LIST: &str = ".quorate-uploads";
const HEADER_BYTES: usize = 100;
const LINE_BYTES: u64 = 17;

/// The hook notes a file just after its first bytes are written.
const NOTING: Duration = Duration::from_millis(50);

/// Beyond so many lines for files that are not in the folder, the older half of them is dropped.
const STALE_MAX: usize = 10_000;

/// So much of the list's end is read. It has room for 400 000 uploads.
const LIST_BYTES_MAX: u64 = 16 << 20;

/// SQLite's readers and writers lock this byte of a database.
const SHARED_LOCK: i64 = 0x4000_0002;

/// What a process remembers from one survey to the next.
#[derive(Default)]
pub(super) struct Uploads(Mutex<Memory>);

#[derive(Default)]
struct Memory {
    /// The lines that the hook could not write itself, the newest first.
    told: VecDeque<u64>,
    /// The lines of the uploads, in case the list is deleted or cannot be written.
    accepted: BTreeSet<u64>,
    plain: BTreeSet<PathBuf>,
}

/// A SQLite file in the folder.
struct Candidate {
    path: PathBuf,
    /// Its lines in the list, by its inode and by its path.
    keys: [u64; 2],
    has_writer: bool,
}

impl Uploads {
    /// Takes a line for the list from the hook.
    pub(super) fn add(&self, line: &str) {
        if let Some(key) = key_of(line) {
            let mut memory = self.memory();
            memory.told.push_front(key);
            memory.told.truncate(STALE_MAX);
        }
    }

    /// Takes the uploads out of `plain`. Also returns how long it has waited for the hook, which it
    /// does at a new plain database.
    pub(super) fn take(
        &self,
        folder: &Folder,
        plain: &mut Vec<PathBuf>,
    ) -> (Vec<PathBuf>, Duration) {
        let all: Vec<Candidate> =
            plain.drain(..).filter_map(|it| Candidate::at(folder, it)).collect();
        if all.is_empty() && bytes_of_list(folder) <= STALE_MAX as u64 * LINE_BYTES {
            return (Vec::new(), Duration::ZERO);
        }
        let began = Instant::now();
        let mut lines = read(folder);
        let mut known = self.known(&lines);
        let mut being_written = BTreeSet::new();
        let mut waited = Duration::ZERO;
        if all.iter().any(|it| !it.is_in(&known) && !self.memory().plain.contains(&it.path)) {
            // In this order, since a file is noted before it is closed.
            being_written = files_being_written(folder);
            thread::sleep(NOTING);
            lines = read(folder);
            known = self.known(&lines);
            waited = began.elapsed();
        }
        let is_upload = |it: &Candidate| {
            (it.is_in(&known) || being_written.contains(&it.path)) && !it.has_writer
        };
        let (uploads, others): (Vec<_>, Vec<_>) = all.into_iter().partition(is_upload);
        plain.extend(others.into_iter().map(|it| it.path));
        let accepted = uploads.iter().flat_map(|it| it.keys).collect();
        // Without the right to write to the folder, the hook's own lines still count.
        let _ = update(folder, &lines, &accepted);
        let mut memory = self.memory();
        memory.accepted = accepted;
        memory.plain = plain.iter().cloned().collect();
        (uploads.into_iter().map(|it| it.path).collect(), waited)
    }

    fn known(&self, lines: &[u64]) -> HashSet<u64> {
        let memory = self.memory();
        lines.iter().chain(&memory.told).chain(&memory.accepted).copied().collect()
    }

    fn memory(&self) -> MutexGuard<'_, Memory> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Candidate {
    /// None if the file has gone since the survey.
    fn at(folder: &Folder, path: PathBuf) -> Option<Candidate> {
        let mut file = open(&path, File::options().read(true)).ok()?;
        let mut header = [0; HEADER_BYTES];
        file.read_exact(&mut header).ok()?;
        let inode = file.metadata().ok()?.ino().to_le_bytes();
        let inner = path.strip_prefix(&folder.path).ok()?.as_os_str().as_bytes();
        let keys = [hash(&header, &inode), hash(&header, inner)];
        let has_log = beside(&path, "-wal").metadata().is_ok_and(|it| it.len() > 0);
        Some(Candidate { path, keys, has_writer: has_log && is_locked(&file) })
    }

    fn is_in(&self, listed: &HashSet<u64>) -> bool {
        self.keys.iter().any(|key| listed.contains(key))
    }
}

fn is_locked(database: &File) -> bool {
    let mut lock = libc::flock {
        l_type: libc::F_WRLCK as i16,
        l_whence: libc::SEEK_SET as i16,
        l_start: SHARED_LOCK,
        l_len: 1,
        l_pid: 0,
    };
    fcntl(database, FcntlArg::F_GETLK(&mut lock)).is_ok()
        && lock.l_start == SHARED_LOCK
        && i32::from(lock.l_type) != libc::F_UNLCK
}

/// FNV-1a, as in the hook.
fn hash(header: &[u8], place: &[u8]) -> u64 {
    let step = |hash: u64, byte: &u8| (hash ^ u64::from(*byte)).wrapping_mul(0x100_0000_01B3);
    header.iter().chain(place).fold(0xCBF2_9CE4_8422_2325, step)
}

/// The program may have fewer rights, and could put a link or a pipe at the path.
fn open(path: &Path, options: &mut fs::OpenOptions) -> io::Result<File> {
    options.custom_flags(libc::O_NOFOLLOW | libc::O_NONBLOCK).open(path)
}

fn bytes_of_list(folder: &Folder) -> u64 {
    folder.path.join(LIST).symlink_metadata().map_or(0, |it| it.len())
}

fn read(folder: &Folder) -> Vec<u64> {
    let mut bytes = Vec::new();
    if let Ok(mut list) = open(&folder.path.join(LIST), File::options().read(true)) {
        let start = SeekFrom::Start(bytes_of_list(folder).saturating_sub(LIST_BYTES_MAX));
        let _ = list.seek(start).and_then(|_| list.take(LIST_BYTES_MAX).read_to_end(&mut bytes));
    }
    String::from_utf8_lossy(&bytes).lines().filter_map(key_of).collect()
}

fn key_of(line: &str) -> Option<u64> {
    u64::from_str_radix(line, 16).ok()
}

/// Adds the missing ones of `wanted` to the list, and keeps that from growing without end.
fn update(folder: &Folder, lines: &[u64], wanted: &BTreeSet<u64>) -> io::Result<()> {
    let list = folder.path.join(LIST);
    let text = |keys: Vec<&u64>| keys.iter().map(|it| format!("{it:016x}\n")).collect::<String>();
    let listed: HashSet<&u64> = lines.iter().collect();
    let missing: Vec<&u64> = wanted.iter().filter(|key| !listed.contains(key)).collect();
    let is_too_long = bytes_of_list(folder) > (wanted.len() + STALE_MAX) as u64 * LINE_BYTES;
    if missing.is_empty() && !is_too_long {
        return Ok(());
    } else if !is_too_long && let Ok(mut file) = open(&list, File::options().append(true)) {
        return file.write_all(text(missing).as_bytes());
    }
    let newest = &lines[lines.len().saturating_sub(STALE_MAX / 2)..];
    let mut draft = tempfile::NamedTempFile::with_prefix_in(LIST, &folder.path)?;
    draft.write_all(text(wanted.iter().chain(newest).collect()).as_bytes())?;
    // As in the hook, whoever may write to the folder may write to the list.
    let owner = folder.path.metadata()?;
    let _ = fchown(draft.as_file(), Some(owner.uid()), None);
    let _ = fchown(draft.as_file(), None, Some(owner.gid()));
    draft.as_file().set_permissions(fs::Permissions::from_mode(owner.mode() & 0o666))?;
    draft.as_file().sync_all()?;
    Ok(draft.persist(list).map(drop)?)
}

/// The files of the folder that a hooked process is writing as no SQLite would, as `cp` does during
/// a long copy. The hook notes those only when they are closed.
fn files_being_written(folder: &Folder) -> BTreeSet<PathBuf> {
    let entries = |path: &Path| fs::read_dir(path).into_iter().flatten().flatten();
    let mut files = BTreeSet::new();
    for process in entries(Path::new("/proc")).map(|it| it.path()) {
        let is_hooked = || {
            let maps = fs::read(process.join("maps")).unwrap_or_default();
            String::from_utf8_lossy(&maps).contains(PRELOAD_NAME)
        };
        for link in entries(&process.join("fd")) {
            let has_moved = || {
                let info = fs::read_to_string(process.join("fdinfo").join(link.file_name()));
                info.is_ok_and(|it| it.split_whitespace().nth(1) != Some("0"))
            };
            // The mode of such a link shows how the file is open.
            let is_written = || match link.metadata().map_or(0, |it| it.mode() & 0o600) {
                0o200 => true,
                0o600 => has_moved(),
                _ => false,
            };
            let target = fs::read_link(link.path()).ok().filter(|it| it.starts_with(&folder.path));
            files.extend(target.filter(|_| is_written() && is_hooked()));
        }
    }
    files
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use super::*;

    #[test]
    fn a_long_list_keeps_the_uploads_and_the_newest_lines() {
        let place = tempfile::tempdir().unwrap();
        let folder = Folder { path: place.path().canonicalize().unwrap(), options: String::new() };
        let (upload, list) = (folder.path.join("upload"), folder.path.join(LIST));
        fs::write(&upload, [7; 512]).unwrap();
        let [by_inode, by_path] = Candidate::at(&folder, upload.clone()).unwrap().keys;
        let keys = [by_inode].into_iter().chain(1..=2 * STALE_MAX as u64);
        fs::write(&list, keys.map(|it| format!("{it:016x}\n")).collect::<String>()).unwrap();
        for _ in 0..2 {
            assert_eq!(Uploads::default().take(&folder, &mut vec![upload.clone()]).0, [&*upload]);
            let lines = read(&folder);
            assert_eq!(lines.len(), STALE_MAX / 2 + 2);
            assert!([by_inode, by_path, 2 * STALE_MAX as u64].iter().all(|it| lines.contains(it)));
        }
    }
}
