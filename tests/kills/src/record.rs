//! The changes that a power cut could take from a process's folder: all that are not synced yet.
//!
//! ```text
//!   file:    writes since its last sync, each with the bytes that it replaced
//!   folder:  names made, changed and removed since its last sync, with the files they replaced
//! ```
//!
//! A cut undoes any sectors of the writes, and any suffix of the name changes. That is the least
//! that POSIX promises, so it takes more than most file systems do: syncing a file says nothing of
//! its name. The record outlives the process, because the next process may find unsynced data and
//! rely on it.

use std::collections::BTreeMap;
use std::fs::{self, File, OpenOptions};
use std::io;
use std::os::unix::fs::{FileExt as _, MetadataExt as _};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use quorate_kit::Random;

use crate::follow::Call;

/// The unit that the hardware writes atomically, bytes.
const SECTOR: u64 = 512;

/// A file by its device and number there.
type FileId = (u64, u64);

/// The writes to a file since its last sync.
#[derive(Debug)]
struct Unsynced {
    file: File,
    /// How long it was.
    bytes: u64,
    writes: Vec<Written>,
}

#[derive(Debug)]
struct Written {
    when: u64,
    /// A multiple of the sector.
    offset: u64,
    before: Vec<u8>,
}

/// A change of names.
#[derive(Debug)]
struct Renamed {
    when: u64,
    /// The file that changes its name; none if it is new.
    file: Option<FileId>,
    /// The old name; none if the file is new.
    from: Option<PathBuf>,
    /// The new name; none if the file is removed.
    to: Option<PathBuf>,
    /// Where the file is kept that had the name `to` before, or was removed.
    replaced: Option<PathBuf>,
}

/// See the module.
#[derive(Debug)]
pub struct Record {
    root: PathBuf,
    /// Beside the root: files that lost their names.
    attic: PathBuf,
    files: BTreeMap<FileId, Unsynced>,
    names: Vec<Renamed>,
    /// Counts calls.
    now: u64,
    /// The process is to be killed when `now` reaches this.
    end: u64,
    /// It is to be killed now.
    must_end: Arc<AtomicBool>,
    /// The file that was written last.
    last: PathBuf,
    /// Log files that were reused since the last `take_reused`.
    reused: u64,
}

impl Record {
    /// A record of the changes below `root`. `attic` is an empty folder of the same file system.
    pub fn new(root: &Path, attic: &Path) -> Record {
        Record {
            root: root.to_path_buf(),
            attic: attic.to_path_buf(),
            files: BTreeMap::new(),
            names: Vec::new(),
            now: 0,
            end: u64::MAX,
            must_end: Arc::default(),
            last: PathBuf::new(),
            reused: 0,
        }
    }

    /// The folder that is recorded.
    pub fn root(&self) -> &Path {
        &self.root
    }

    /// Schedules the next process's kill after `calls` entries and exits of calls that change
    /// files, or as soon as the returned flag is set.
    pub fn end_after(&mut self, calls: u64) -> Arc<AtomicBool> {
        self.end = self.now.saturating_add(calls);
        self.must_end = Arc::default();
        Arc::clone(&self.must_end)
    }

    /// It is time to kill the process.
    pub fn is_over(&self) -> bool {
        self.now >= self.end || self.must_end.load(Ordering::Relaxed)
    }

    /// True if the last write was into a file whose path has this in it.
    pub fn ended_in(&self, part: &str) -> bool {
        self.last.to_string_lossy().contains(part)
    }

    /// How many files of logs were used again since this was asked last.
    pub fn take_reused(&mut self) -> u64 {
        std::mem::take(&mut self.reused)
    }

    /// A call begins: saves the state that it will change. Returns a number for [`Record::leave`].
    ///
    /// # Errors
    ///
    /// If the file system fails.
    pub fn enter(&mut self, call: &Call) -> io::Result<u64> {
        self.now += 1;
        match call {
            Call::Write { file, offset, bytes } => {
                self.keep(file, *offset, *bytes)?;
                self.last = fs::read_link(file)?;
                self.count_reuse(&id_of(file)?, *offset);
            }
            Call::Open { path, is_emptied: true } if path.exists() => {
                self.keep(path, 0, fs::metadata(path)?.len())?;
            }
            Call::Open { path, .. } if !path.exists() => self.rename(None, Some(path))?,
            Call::Make { path } if !path.exists() => self.rename(None, Some(path))?,
            Call::Rename { from, to } => self.rename(Some(from), Some(to))?,
            Call::Remove { path } if path.exists() => self.rename(Some(path), None)?,
            Call::Sync { .. } | Call::Open { .. } | Call::Make { .. } | Call::Remove { .. } => {}
        }
        Ok(self.now)
    }

    /// The call that began at `when` has returned.
    ///
    /// # Errors
    ///
    /// If the file system fails.
    pub fn leave(&mut self, call: &Call, when: u64, is_done: bool) -> io::Result<()> {
        self.now += 1;
        if !is_done {
            // Taking back a write that failed changes nothing; a name is another matter.
            self.names.retain(|renamed| renamed.when != when);
            return Ok(());
        }
        let Call::Sync { file } = call else { return Ok(()) };
        let about = fs::metadata(file)?;
        if about.is_dir() {
            let folder = fs::read_link(file)?;
            let is_synced = |renamed: &mut Renamed| renamed.when <= when && renamed.is_in(&folder);
            for renamed in self.names.extract_if(.., is_synced) {
                renamed.replaced.map_or(Ok(()), fs::remove_file)?;
            }
        } else if let Some(unsynced) = self.files.get_mut(&(about.dev(), about.ino())) {
            unsynced.writes.retain(|written| written.when > when);
            unsynced.bytes = about.len();
            if unsynced.writes.is_empty() {
                self.files.remove(&(about.dev(), about.ino()));
            }
        }
        Ok(())
    }

    /// The process was killed, and the call that began at `when` may or may not have had an effect.
    pub fn abandon(&mut self, when: u64) {
        self.names.retain(|renamed| renamed.when != when || renamed.is_done());
    }

    /// Saves the bytes that a write will replace.
    fn keep(&mut self, path: &Path, offset: u64, bytes: u64) -> io::Result<()> {
        let about = fs::metadata(path)?;
        let unsynced = match self.files.entry((about.dev(), about.ino())) {
            std::collections::btree_map::Entry::Occupied(known) => known.into_mut(),
            std::collections::btree_map::Entry::Vacant(new) => {
                let file = OpenOptions::new().read(true).write(true).open(path)?;
                new.insert(Unsynced { file, bytes: about.len(), writes: Vec::new() })
            }
        };
        let start = offset / SECTOR * SECTOR;
        let mut before = vec![0; ((offset + bytes).next_multiple_of(SECTOR) - start) as usize];
        read_what_is_there(&unsynced.file, start, &mut before)?;
        unsynced.writes.push(Written { when: self.now, offset: start, before });
        Ok(())
    }

    fn count_reuse(&mut self, file: &FileId, offset: u64) {
        let written = self.files.get(file).and_then(|unsynced| unsynced.writes.last());
        let was_used = written.is_some_and(|written| written.before.iter().any(|byte| *byte != 0));
        let is_log = self.last.extension().is_some_and(|ending| ending == "log");
        self.reused += u64::from(offset == 0 && is_log && was_used);
    }

    fn rename(&mut self, from: Option<&Path>, to: Option<&Path>) -> io::Result<()> {
        let mut replaced = None;
        if let Some(goes) = to.or(from).filter(|goes| goes.exists()) {
            let kept = self.attic.join(self.now.to_string());
            fs::hard_link(goes, &kept)?;
            replaced = Some(kept);
        }
        let file = from.map(id_of).transpose()?;
        let [from, to] = [from, to].map(|path| path.map(Path::to_path_buf));
        self.names.push(Renamed { when: self.now, file, from, to, replaced });
        Ok(())
    }

    /// Cuts the power after the process is gone: puts the folder into a state that a cut could
    /// leave. Returns how many sectors and names were lost.
    ///
    /// # Errors
    ///
    /// If the file system fails.
    pub fn cut(&mut self, random: &mut Random) -> io::Result<u64> {
        let kept_of_ten = random.below(11);
        let all = self.names.len() as u64;
        let names = if random.below(2) == 0 { 0 } else { random.below(all + 1) };
        self.lose(kept_of_ten, names as usize, random)
    }

    /// As [`Record::cut`], but loses every unsynced change.
    ///
    /// # Errors
    ///
    /// If the file system fails.
    pub fn cut_all(&mut self, random: &mut Random) -> io::Result<u64> {
        self.lose(0, 0, random)
    }

    /// Keeps `kept_of_ten` in ten sectors, and the first `names` changes of names.
    fn lose(&mut self, kept_of_ten: u64, names: usize, random: &mut Random) -> io::Result<u64> {
        let mut lost = 0;
        for unsynced in self.files.values() {
            lost += unsynced.cut(kept_of_ten, random)?;
        }
        for renamed in self.names.drain(names..).rev() {
            renamed.take_back()?;
            lost += 1;
        }
        self.forget()?;
        Ok(lost)
    }

    /// Treats the folder's current state as stable.
    fn forget(&mut self) -> io::Result<()> {
        self.files.clear();
        self.names.clear();
        for entry in fs::read_dir(&self.attic)? {
            fs::remove_file(entry?.path())?;
        }
        Ok(())
    }
}

fn id_of(path: &Path) -> io::Result<FileId> {
    fs::metadata(path).map(|about| (about.dev(), about.ino()))
}

/// Reads up to the end of the file; the rest of `to` stays as it is.
fn read_what_is_there(file: &File, mut offset: u64, mut to: &mut [u8]) -> io::Result<()> {
    while !to.is_empty() {
        let read = file.read_at(to, offset)?;
        if read == 0 {
            break;
        }
        (offset, to) = (offset + read as u64, &mut to[read..]);
    }
    Ok(())
}

impl Unsynced {
    /// Any sectors are as they were after any of the writes, or before all.
    fn cut(&self, kept_of_ten: u64, random: &mut Random) -> io::Result<u64> {
        let mut sectors = BTreeMap::new(); // the bytes to restore; none if the newest stay
        let now = self.file.metadata()?.len();
        for Written { offset, before, .. } in self.writes.iter().rev() {
            for (number, sector) in (0..).zip(before.chunks(SECTOR as usize)) {
                let place = sectors.entry(offset + number * SECTOR).or_insert((None, false));
                let (goes, is_settled) = place;
                *is_settled = *is_settled || random.below(10) < kept_of_ten;
                if !*is_settled {
                    *goes = Some(sector);
                }
            }
        }
        let mut lost = 0;
        for (offset, (goes, _)) in sectors {
            if let Some(sector) = goes {
                self.file.write_all_at(sector, offset)?;
                lost += 1;
            }
        }
        // The file's growth may be lost too, with the data in it.
        let is_shorter = random.below(2) == 0;
        self.file.set_len(if is_shorter { now.min(self.bytes) } else { now.max(self.bytes) })?;
        Ok(lost)
    }
}

impl Renamed {
    fn is_in(&self, folder: &Path) -> bool {
        self.to.as_ref().or(self.from.as_ref()).and_then(|path| path.parent()) == Some(folder)
    }

    fn is_done(&self) -> bool {
        match &self.to {
            Some(to) => id_of(to).is_ok_and(|there| self.file.is_none_or(|file| file == there)),
            None => self.from.as_ref().is_some_and(|from| !from.exists()),
        }
    }

    fn take_back(self) -> io::Result<()> {
        match (&self.from, &self.to) {
            (Some(from), Some(to)) => fs::rename(to, from)?,
            (None, Some(to)) if to.is_dir() => fs::remove_dir_all(to)?,
            (None, Some(to)) => fs::remove_file(to)?,
            _ => {}
        }
        match (self.replaced, self.to.or(self.from)) {
            (Some(replaced), Some(name)) => fs::rename(replaced, name),
            _ => Ok(()),
        }
    }
}
