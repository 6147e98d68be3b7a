//! A folder of the file system as the disk of a log, for one process at a time.

use std::collections::BTreeMap;
use std::os::unix::fs::{FileExt as _, MetadataExt as _};
use std::path::PathBuf;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, Weak};
use std::time::UNIX_EPOCH;
use std::{fs, io};

use nix::fcntl::{Flock, FlockArg};
use quorate_forks::{Unshared, unshared};
use quorate_planted::plant;

use crate::disk::{Disk, File};
use crate::handle::{Handle, sync};
use crate::log::is_reserve;
use crate::samples::Samples;

/// A locked folder that serves as a [`Disk`]. It stays the folder that was opened, even if it is
/// renamed.
#[derive(Debug)]
pub struct Folder {
    handle: Handle,
    /// Forked children do not keep the lock: it ends with this process.
    _unshared: Unshared,
    _lock: Flock<fs::File>,
    /// Held while a file is [`UNFINISHED`]. A second thread would take that file for a leftover,
    /// and the first would then write to a file without a name.
    creating: Mutex<()>,
    /// The files that have to be there; see [`Disk::missing`].
    expected: Mutex<BTreeMap<String, Weak<Sampled>>>,
    #[cfg(feature = "planted-bugs")]
    bug: Option<crate::Bug>,
}

/// The name of a new file until it is complete.
const UNFINISHED: &str = "unfinished";

const LOCK: &str = "lock";

/// The folder's own files, which hold no data.
pub(crate) const OWN: [&str; 2] = [UNFINISHED, LOCK];

impl Folder {
    /// Opens and locks the folder at `path`, creating it if it is missing.
    ///
    /// # Errors
    ///
    /// File system errors; `WouldBlock` if the folder is already open, in this or another process.
    pub fn open(path: impl Into<PathBuf>) -> io::Result<Folder> {
        let path = path.into();
        let (is_new, handle) = (!path.exists(), Handle::make(&path)?);
        Folder::of(if is_new { handle.adopted()? } else { handle })
    }

    pub(crate) fn of(handle: Handle) -> io::Result<Folder> {
        let (unshared, file) = unshared(|| handle.lock_file(LOCK))?;
        let lock = Flock::lock(file, FlockArg::LockExclusiveNonblock);
        Ok(Folder {
            handle,
            _unshared: unshared,
            _lock: lock.map_err(|(_, error)| error)?,
            creating: Mutex::new(()),
            expected: Mutex::new([(LOCK.to_owned(), Weak::new())].into()),
            #[cfg(feature = "planted-bugs")]
            bug: None,
        })
    }

    fn expected(&self) -> MutexGuard<'_, BTreeMap<String, Weak<Sampled>>> {
        self.expected.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Creates a file, and waits until its name is on stable storage.
    fn add(
        &self,
        name: &str,
        fill: impl FnOnce(&fs::File) -> io::Result<()>,
    ) -> io::Result<Box<dyn File>> {
        let _turn = self.creating.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some(replaced) = self.expected().get_mut(name) {
            *replaced = Weak::new();
        }
        let file = create_with(&self.handle, name, fill)?;
        self.expected().insert(name.to_owned(), Arc::downgrade(&file.shared));
        plant!(self, NameUnsynced, return Ok(Box::new(file)));
        self.handle.sync()?;
        Ok(Box::new(file))
    }
}

#[cfg(feature = "planted-bugs")]
impl Folder {
    /// The same folder with a planted bug.
    #[must_use]
    pub fn planted(self, bug: Option<crate::Bug>) -> Folder {
        Folder { bug, ..self }
    }
}

/// Creates a file of at least `bytes` bytes, `start` followed by zeros, replacing any file with
/// this name. The name may not be on stable storage yet.
pub(crate) fn create(folder: &Handle, name: &str, start: &[u8], bytes: u64) -> io::Result<Opened> {
    create_with(folder, name, |file| fill(file, start, bytes))
}

pub(crate) fn create_with(
    folder: &Handle,
    name: &str,
    fill: impl FnOnce(&fs::File) -> io::Result<()>,
) -> io::Result<Opened> {
    let filled = |opened: Opened| {
        fill(&opened.shared.file).and_then(|()| sync(&opened.shared.file)).map(|()| opened)
    };
    let file = unfinished(folder).and_then(filled).inspect_err(|_| {
        // On a full disk the partial file would use up the remaining room. It may not exist.
        let _ = folder.remove_file(UNFINISHED);
    })?;
    folder.rename(UNFINISHED, name)?;
    Ok(file)
}

/// Creates an empty file under the temporary name.
fn unfinished(folder: &Handle) -> io::Result<Opened> {
    let opened = Opened::new(match folder.new_file(UNFINISHED) {
        Err(error) if error.kind() == io::ErrorKind::AlreadyExists => {
            folder.remove_file(UNFINISHED)?; // from a process that was killed
            folder.new_file(UNFINISHED)?
        }
        file => file?,
    });
    let file = &opened.shared.file;
    if !folder.adopt(file)? {
        folder.share(file, LOCK)?;
    }
    Ok(opened)
}

/// Gives the file `bytes` zeros without writing them, if its file system can do that.
fn reserve(file: &fs::File, bytes: u64) -> io::Result<()> {
    #[cfg(target_os = "linux")]
    if let Ok(length) = bytes.try_into() {
        use nix::errno::Errno;
        use nix::fcntl::{FallocateFlags, fallocate};
        match fallocate(file, FallocateFlags::empty(), 0, length) {
            Ok(()) => return Ok(()),
            Err(error @ (Errno::ENOSPC | Errno::EDQUOT)) => return Err(error.into()),
            Err(_) => {} // writing reports any trouble with the disk
        }
    }
    fill(file, &[], bytes)
}

fn fill(file: &fs::File, start: &[u8], bytes: u64) -> io::Result<()> {
    static ZEROS: [u8; 1 << 16] = [0; 1 << 16];
    file.write_all_at(start, 0)?;
    // Write the zeros, rather than only setting the length: otherwise each later sync would also
    // have to write the file's block map.
    let mut written = start.len() as u64;
    while written < bytes {
        let part = (bytes - written).min(ZEROS.len() as u64);
        file.write_all_at(&ZEROS[..part as usize], written)?;
        written += part;
    }
    Ok(())
}

impl Disk for Folder {
    fn names(&self) -> io::Result<Vec<String>> {
        plant!(self, NamesTrusted, return self.handle.files());
        // A killed process may have left a file with a name that is only in the system's cache.
        // Later syncs of the file do not store its name, so sync the folder now.
        self.handle.sync()?;
        self.handle.files()
    }

    fn create(&self, name: &str, start: &[u8], bytes: u64) -> io::Result<Box<dyn File>> {
        self.add(name, |file| fill(file, start, bytes))
    }

    fn reserve(&self, name: &str, bytes: u64) -> io::Result<Box<dyn File>> {
        self.add(name, |file| reserve(file, bytes))
    }

    fn remove(&self, name: &str) -> io::Result<()> {
        self.expected().remove(name);
        self.handle.remove_file(name)
    }

    fn free_bytes(&self) -> io::Result<u64> {
        self.handle.free_bytes()
    }

    fn open(&self, name: &str) -> io::Result<Box<dyn File>> {
        let opened = Opened::new(self.handle.file(name)?);
        let mut expected = self.expected();
        let watched = expected.entry(name.to_owned()).or_default();
        if watched.strong_count() == 0 {
            *watched = Arc::downgrade(&opened.shared);
        }
        Ok(Box::new(opened))
    }

    fn missing(&self) -> Vec<String> {
        let expected = self.expected();
        let lost = expected.iter().filter(|(name, _)| !is_reserve(name)).filter(|(name, open)| {
            let Some(open) = open.upgrade() else { return self.handle.has_lost(name, None) };
            // A write that hangs must not hold up the status.
            self.handle.has_lost(name, Some(&open.file))
                || open.samples.try_lock().is_ok_and(|mut it| it.show_change(&open.file))
        });
        lost.map(|(name, _)| name.clone()).collect()
    }
}

/// An open file of the folder. A forked child does not keep it: the room of a removed file is freed
/// only when no process has it open.
#[derive(Debug)]
pub(crate) struct Opened {
    _unshared: Unshared,
    shared: Arc<Sampled>,
}

#[derive(Debug)]
struct Sampled {
    file: fs::File,
    samples: Mutex<Samples>,
}

impl Opened {
    fn new(file: fs::File) -> Opened {
        let samples = Mutex::new(Samples::of(&file));
        Opened { _unshared: Unshared::new(&file), shared: Arc::new(Sampled { file, samples }) }
    }

    fn samples(&self) -> MutexGuard<'_, Samples> {
        self.shared.samples.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl File for Opened {
    fn bytes(&self) -> io::Result<u64> {
        Ok(self.shared.file.metadata()?.len())
    }

    fn read(&self, offset: u64, to: &mut [u8]) -> io::Result<()> {
        self.shared.file.read_exact_at(to, offset)
    }

    fn write(&mut self, offset: u64, bytes: &[u8]) -> io::Result<()> {
        let mut samples = self.samples();
        samples.note_write(offset, bytes);
        self.shared.file.write_all_at(bytes, offset).inspect_err(|_| *samples = Samples::default())
    }

    fn sync(&mut self) -> io::Result<()> {
        // The system may drop the pages that it could not write.
        sync(&self.shared.file).inspect_err(|_| *self.samples() = Samples::default())
    }

    /// The file's creation time, which no copy shares, and its inode number.
    fn place(&self) -> io::Result<u128> {
        let about = self.shared.file.metadata()?;
        let made = about.created().ok().and_then(|at| at.duration_since(UNIX_EPOCH).ok());
        let made = made.map_or(0, |since| since.as_nanos() as u64);
        Ok(u128::from(made) << 64 | u128::from(about.ino()))
    }

    /// Some file systems do not record creation times, and others renumber inodes at each mount. On
    /// macOS a copy can have the creation time of the original.
    fn is_at(&self, place: u128) -> io::Result<bool> {
        let here = self.place()?;
        let is_made_then = here >> 64 == place >> 64;
        let is_number = here as u64 == place as u64;
        let are_known = here >> 64 != 0 && place >> 64 != 0;
        let has_time = are_known && cfg!(target_os = "linux");
        Ok(place == 0 || if has_time { is_made_then } else { is_number })
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use std::fs::Permissions;
    use std::os::unix::fs::PermissionsExt as _;
    use std::path::Path;

    use nix::sys::stat::{Mode, umask};

    use super::*;

    fn mode(path: impl AsRef<Path>) -> u32 {
        fs::metadata(path).unwrap().permissions().mode() & 0o777
    }

    /// One test for all, since a process has one umask.
    #[test]
    fn only_the_owner_may_read_new_files_under_any_umask() {
        let place = tempfile::tempdir().unwrap();
        let existing = place.path().join("existing");
        fs::create_dir(&existing).unwrap();
        fs::set_permissions(&existing, Permissions::from_mode(0o755)).unwrap();
        for (name, bits) in [("open", 0), ("usual", 0o022), ("strict", 0o777)] {
            let before = umask(Mode::from_bits_truncate(bits));
            let made = existing.join(name).join("log");
            let opened = Folder::open(&made);
            let created = opened.as_ref().map(|folder| folder.create("file", b"text", 4096));
            umask(before);
            created.unwrap().unwrap();
            assert_eq!([mode(existing.join(name)), mode(&made)], [0o700; 2], "{name}");
            assert_eq!([mode(made.join("file")), mode(made.join("lock"))], [0o600; 2], "{name}");
        }
        assert_eq!(mode(&existing), 0o755, "it was there");
    }

    #[test]
    fn existing_files_keep_their_mode_except_a_lock_that_readers_could_take() {
        let place = tempfile::tempdir().unwrap();
        drop(Folder::open(place.path()).unwrap().create("file", b"", 4096).unwrap());
        for (before, after) in [(0o644, 0o600), (0o664, 0o660), (0o666, 0o666), (0o640, 0o600)] {
            for name in ["file", "lock"] {
                let permissions = Permissions::from_mode(before);
                fs::set_permissions(place.path().join(name), permissions).unwrap();
            }
            drop(Folder::open(place.path()).unwrap().open("file").unwrap());
            assert_eq!(mode(place.path().join("file")), before);
            assert_eq!(mode(place.path().join("lock")), after, "{before:o}");
        }
    }

    /// Only root can give the folder away; for other users the owner is the same anyway.
    #[test]
    fn new_files_and_folders_get_the_owner_of_the_database() {
        let place = tempfile::tempdir().unwrap();
        let _ = std::os::unix::fs::chown(place.path(), Some(65_534), Some(65_533));
        let owner = |path: &Path| fs::metadata(path).map(|it| (it.uid(), it.gid())).unwrap();
        let home = crate::Home::open(place.path()).unwrap();
        let folders = [("a", Folder::open(place.path().join("a"))), ("b", home.folder("b"))];
        for (name, folder) in folders {
            folder.unwrap().create("file", b"text", 4096).unwrap();
            for file in ["", "file", LOCK] {
                assert_eq!(owner(&place.path().join(name).join(file)), owner(place.path()));
            }
        }
    }

    #[test]
    #[cfg(target_os = "linux")]
    fn the_owner_of_a_shared_folder_can_use_the_files_of_other_users() {
        let place = tempfile::tempdir().unwrap();
        fs::set_permissions(place.path(), Permissions::from_mode(0o777)).unwrap();
        let log = place.path().join("log");
        let as_user = |user: u32, work: &(dyn Fn(Folder) + Sync)| {
            let run = || {
                nix::unistd::setfsuid(user.into()); // for this thread, and only if it is root's
                work(Folder::open(&log).unwrap());
            };
            std::thread::scope(|scope| scope.spawn(run).join().unwrap());
        };
        as_user(65_534, &drop);
        fs::set_permissions(&log, Permissions::from_mode(0o777)).unwrap();
        fs::set_permissions(log.join(LOCK), Permissions::from_mode(0o666)).unwrap();
        as_user(65_533, &|folder| drop(folder.create("file", b"text", 4096).unwrap()));
        as_user(65_534, &|folder| drop(folder.open("file").unwrap()));
    }

    #[test]
    fn threads_that_create_files_at_once_each_get_their_own() {
        let place = tempfile::tempdir().unwrap();
        let folder = Folder::open(place.path()).unwrap();
        let repeat = |name: &str, make: &dyn Fn() -> io::Result<Box<dyn File>>| {
            for _ in 0..50 {
                make().unwrap().write(0, name.as_bytes()).unwrap();
                assert_eq!(fs::read(place.path().join(name)).unwrap(), name.as_bytes());
            }
        };
        std::thread::scope(|scope| {
            scope.spawn(|| repeat("a", &|| folder.create("a", b"", 1)));
            repeat("b", &|| folder.reserve("b", 1));
        });
    }

    #[test]
    fn only_files_that_others_delete_or_replace_are_missing() {
        let place = tempfile::tempdir().unwrap();
        let folder = Folder::open(place.path()).unwrap();
        let _open = ["a", "b", "c", "d", "d"].map(|name| folder.create(name, b"", 1).unwrap());
        folder.remove("c").unwrap();
        assert_eq!(folder.missing(), [""; 0]);
        fs::rename(place.path().join("a"), place.path().join("b")).unwrap();
        assert_eq!(folder.missing(), ["a", "b"]);
    }

    #[test]
    fn a_file_that_others_empty_or_overwrite_is_missing() {
        for older in [&[][..], &[0; 4096]] {
            let place = tempfile::tempdir().unwrap();
            let folder = Folder::open(place.path()).unwrap();
            let mut file = folder.create("a", b"", 4096).unwrap();
            for byte in 1..4 {
                file.write(byte.into(), &[byte; 100]).unwrap();
                assert_eq!(folder.missing(), [""; 0]);
            }
            fs::write(place.path().join("a"), older).unwrap();
            file.write(200, &[9; 100]).unwrap();
            assert_eq!([folder.missing(), folder.missing()], [["a"]; 2]);
        }
    }

    #[test]
    fn an_unfinished_file_does_not_block_a_new_one() {
        let place = tempfile::tempdir().unwrap();
        fs::write(place.path().join(UNFINISHED), [7; 9000]).unwrap();
        let folder = Folder::open(place.path()).unwrap();
        let file = folder.create("file", b"text", 4096).unwrap();
        assert_eq!(file.bytes().unwrap(), 4096);
        let mut names = folder.names().unwrap();
        names.sort();
        assert_eq!(names, ["file", LOCK]);
    }
}
