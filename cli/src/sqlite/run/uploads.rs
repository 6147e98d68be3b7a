//! Tells the SQLite files that a program stored as ordinary files, such as uploads, from the plain
//! databases that a SQLite beyond the hook has written.
//!
//! `preload/uploads.c` notes each in a list in the folder. A line is the hash of a file's header
//! and of its inode, which lasts through a rename. This module adds the hash of the header and the
//! path, which lasts through a restore of the folder. A commit changes the header, so a file that a
//! SQLite writes later is a plain database again.

use std::collections::{BTreeSet, HashSet};
use std::fs::{self, File};
use std::io::{self, Read as _, Write as _};
use std::os::unix::ffi::OsStrExt as _;
use std::os::unix::fs::{MetadataExt as _, OpenOptionsExt as _, PermissionsExt as _, fchown};
use std::path::{Path, PathBuf};
use std::thread;
use std::time::Duration;

use nix::libc;
use quorate_sqlite::Folder;

use super::library::PRELOAD_NAME;

const LIST: &str = ".quorate-uploads";
const HEADER_BYTES: usize = 100;
const LINE_BYTES: u64 = 17;

/// The hook notes a file just after its first bytes are written.
const NOTING: Duration = Duration::from_millis(50);

/// Beyond so many lines for files that are not in the folder, the older half of them is dropped.
const STALE_MAX: usize = 10_000;

/// A SQLite file in the folder.
struct Candidate {
    path: PathBuf,
    /// Its lines in the list, by its inode and by its path.
    keys: [u64; 2],
}

/// Takes the uploads out of `plain`. It takes longer if one is neither listed nor `reported`.
pub(super) fn take(
    folder: &Folder,
    plain: &mut Vec<PathBuf>,
    reported: &BTreeSet<PathBuf>,
) -> Vec<PathBuf> {
    let list = folder.path.join(LIST);
    let is_long = list.metadata().is_ok_and(|it| it.len() > STALE_MAX as u64 * LINE_BYTES);
    if plain.is_empty() && !is_long {
        return Vec::new();
    }
    let all: Vec<Candidate> = plain.drain(..).filter_map(|it| Candidate::at(folder, it)).collect();
    let mut lines = read(&list);
    let mut listed: HashSet<u64> = lines.iter().copied().collect();
    let mut being_written = BTreeSet::new();
    if all.iter().any(|it| !it.is_in(&listed) && !reported.contains(&it.path)) {
        // In this order, since a file is noted before it is closed.
        being_written = write_only_files(folder);
        thread::sleep(NOTING);
        lines = read(&list);
        listed.extend(&lines);
    }
    let is_upload = |it: &Candidate| it.is_in(&listed) || being_written.contains(&it.path);
    let (uploads, others): (Vec<_>, Vec<_>) = all.into_iter().partition(is_upload);
    plain.extend(others.into_iter().map(|it| it.path));
    // Without the right to write to the folder, the hook's own lines still count.
    let _ = update(folder, &lines, &uploads.iter().flat_map(|it| it.keys).collect());
    uploads.into_iter().map(|it| it.path).collect()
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
        Some(Candidate { path, keys })
    }

    fn is_in(&self, listed: &HashSet<u64>) -> bool {
        self.keys.iter().any(|key| listed.contains(key))
    }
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

fn read(list: &Path) -> Vec<u64> {
    let mut bytes = Vec::new();
    let _ = open(list, File::options().read(true)).and_then(|mut it| it.read_to_end(&mut bytes));
    let text = String::from_utf8_lossy(&bytes);
    text.lines().filter_map(|line| u64::from_str_radix(line, 16).ok()).collect()
}

/// Adds the missing ones of `wanted` to the list, and keeps that from growing without end.
fn update(folder: &Folder, lines: &[u64], wanted: &BTreeSet<u64>) -> io::Result<()> {
    let list = folder.path.join(LIST);
    let text = |keys: Vec<&u64>| keys.iter().map(|it| format!("{it:016x}\n")).collect::<String>();
    let listed: HashSet<&u64> = lines.iter().collect();
    let missing: Vec<&u64> = wanted.iter().filter(|key| !listed.contains(key)).collect();
    let is_too_long = lines.len() > wanted.len() + STALE_MAX;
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

/// The files of the folder that a hooked process has open only for writing, as `cp` has during a
/// long copy. The hook notes those only when they are closed.
fn write_only_files(folder: &Folder) -> BTreeSet<PathBuf> {
    let entries = |path: &Path| fs::read_dir(path).into_iter().flatten().flatten();
    let mut files = BTreeSet::new();
    for process in entries(Path::new("/proc")).map(|it| it.path()) {
        let is_hooked = || {
            let maps = fs::read(process.join("maps")).unwrap_or_default();
            String::from_utf8_lossy(&maps).contains(PRELOAD_NAME)
        };
        for link in entries(&process.join("fd")) {
            // The mode of such a link shows how the file is open.
            let is_write_only = || link.metadata().is_ok_and(|it| it.mode() & 0o600 == 0o200);
            let target = fs::read_link(link.path()).ok().filter(|it| it.starts_with(&folder.path));
            files.extend(target.filter(|_| is_write_only() && is_hooked()));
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
            assert_eq!(take(&folder, &mut vec![upload.clone()], &BTreeSet::new()), [&*upload]);
            let lines = read(&list);
            assert_eq!(lines.len(), STALE_MAX / 2 + 2);
            assert!([by_inode, by_path, 2 * STALE_MAX as u64].iter().all(|it| lines.contains(it)));
        }
    }
}
