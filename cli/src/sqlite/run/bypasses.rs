//! Notices when a placeholder is read, moved or deleted past the hook, as by a program in Go.
//!
//! inotify reports that for the directories with databases. The command starts watching before the
//! program runs, and hands the watch to the companion. This only ever warns.
//!
//! inotify does not tell who did it. The hook never reads a signed placeholder on purpose, and it
//! moves or deletes one only with its database. It announces the exceptions.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::fs::File;
use std::io::{self, Seek as _, Write as _};
use std::mem::MaybeUninit;
use std::os::fd::OwnedFd;
use std::path::{Path, PathBuf};
use std::sync::{Mutex, PoisonError};
use std::time::{Duration, Instant};

use quorate_sqlite::Folder;
use rustix::fs::inotify::{self, CreateFlags, ReadFlags, WatchFlags};
use rustix::fs::{MemfdFlags, memfd_create};

/// An event waits so long for the hook's announcement.
const SETTLING: Duration = Duration::from_millis(500);

/// An announcement explains the events within this time of it.
const EXPLAINS: Duration = Duration::from_secs(2);

const ANNOUNCED_MAX: usize = 1000;

/// The most events of one look, since a busy program could keep it going for ever.
const EVENTS_MAX: usize = 20_000;

/// All its paths are within the folder, and relative to it.
pub(super) struct Watch {
    inotify: OwnedFd,
    /// By the numbers of their watches.
    directories: BTreeMap<i32, PathBuf>,
    placeholders: BTreeSet<PathBuf>,
    pending: BTreeMap<(Deed, PathBuf), Instant>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Deed {
    Read,
    /// Moved or deleted.
    Removed,
}

/// The placeholders and directories that the hook has just read or removed.
#[derive(Default)]
pub(super) struct Announced(Mutex<VecDeque<(PathBuf, Instant)>>);

impl Watch {
    pub(super) fn new() -> io::Result<Watch> {
        Ok(Watch::with(inotify::init(CreateFlags::CLOEXEC | CreateFlags::NONBLOCK)?))
    }

    /// For [`Watch::take_over`] in another process.
    pub(super) fn hand_over(self) -> io::Result<[OwnedFd; 2]> {
        let mut state = File::from(memfd_create("watch", MemfdFlags::CLOEXEC)?);
        state.write_all(&serde_json::to_vec(&(self.directories, self.placeholders))?)?;
        state.rewind()?;
        Ok([self.inotify, state.into()])
    }

    /// None if the command had no watch.
    pub(super) fn take_over([inotify, state]: [OwnedFd; 2]) -> Option<Watch> {
        let state = io::BufReader::new(File::from(state));
        let (directories, placeholders) = serde_json::from_reader(state).ok()?;
        Some(Watch { directories, placeholders, ..Watch::with(inotify) })
    }

    fn with(inotify: OwnedFd) -> Watch {
        Watch {
            inotify,
            directories: BTreeMap::new(),
            placeholders: BTreeSet::new(),
            pending: BTreeMap::new(),
        }
    }

    /// From now on these are the placeholders. Only the directories that lead to them are watched,
    /// since the user's number of watches is limited.
    pub(super) fn follow(&mut self, folder: &Folder, placeholders: &[PathBuf]) -> io::Result<()> {
        let inner = placeholders.iter().filter_map(|path| path.strip_prefix(&folder.path).ok());
        let named = inner.filter(|path| path.to_str().is_some()).map(Path::to_owned);
        // One that was made after the survey is known by its event.
        self.placeholders.retain(|path| is_signed(&folder.path.join(path)));
        self.placeholders.extend(named);
        let parents = self.placeholders.iter().flat_map(|path| path.ancestors().skip(1));
        let wanted: BTreeSet<&Path> = parents.chain([Path::new("")]).collect();
        let events = WatchFlags::ACCESS
            | WatchFlags::MODIFY
            | WatchFlags::DELETE
            | WatchFlags::MOVE
            | WatchFlags::MOVE_SELF;
        let before = std::mem::take(&mut self.directories);
        let mut outcome = Ok(());
        for directory in wanted {
            match inotify::add_watch(&self.inotify, folder.path.join(directory), events) {
                Ok(number) => drop(self.directories.insert(number, directory.to_owned())),
                Err(rustix::io::Errno::NOENT) => {} // it has gone since the survey
                Err(error) => outcome = Err(error.into()),
            }
        }
        for number in before.keys().filter(|it| !self.directories.contains_key(it)) {
            let _ = inotify::remove_watch(&self.inotify, *number); // it ends with its directory
        }
        outcome
    }

    /// Reads the events that have come.
    pub(super) fn look(&mut self, folder: &Folder) {
        let mut signed = BTreeMap::new();
        for (events, path) in self.events() {
            let mut is_signed_now = || {
                *signed.entry(path.clone()).or_insert_with(|| is_signed(&folder.path.join(&path)))
            };
            let deed = if events.contains(ReadFlags::MODIFY) {
                // Quorate reads a placeholder before it signs it.
                self.pending.remove(&(Deed::Read, path.clone()));
                if is_signed_now() {
                    self.placeholders.insert(path);
                }
                continue;
            } else if events.contains(ReadFlags::ACCESS) {
                is_signed_now().then_some(Deed::Read)
            } else if events.contains(ReadFlags::MOVE_SELF) {
                let gone = self.placeholders.extract_if(.., |inner| inner.starts_with(&path));
                self.pending.extend(gone.map(|inner| ((Deed::Removed, inner), Instant::now())));
                continue;
            } else if events.contains(ReadFlags::MOVED_TO) && is_signed_now() {
                // Another placeholder has taken its place, and the event of its old name tells how.
                self.placeholders.insert(path);
                continue;
            } else {
                self.placeholders.remove(&path).then_some(Deed::Removed)
            };
            if let Some(deed) = deed {
                self.pending.entry((deed, path)).or_insert_with(Instant::now);
            }
        }
    }

    fn events(&self) -> Vec<(ReadFlags, PathBuf)> {
        let mut room = [MaybeUninit::uninit(); 16 << 10];
        let mut reader = inotify::Reader::new(&self.inotify, &mut room);
        let mut events = Vec::new();
        while (events.len() < EVENTS_MAX || !reader.is_buffer_empty())
            && let Ok(event) = reader.next()
        {
            let name = event.file_name().map_or(Ok(""), |name| name.to_str());
            if let (Some(directory), Ok(name)) = (self.directories.get(&event.wd()), name) {
                events.push((event.events(), directory.join(name)));
            }
        }
        events
    }

    /// Takes what nobody has announced, with full paths. At the end no announcement is to come.
    pub(super) fn take_deeds(
        &mut self,
        folder: &Folder,
        announced: &Announced,
        has_ended: bool,
    ) -> Vec<(Deed, PathBuf)> {
        let settled = self.pending.extract_if(.., |_, at| has_ended || at.elapsed() > SETTLING);
        let unexplained = |((deed, inner), at): ((Deed, PathBuf), Instant)| {
            let path = folder.path.join(inner);
            (!announced.explains(&path, at)).then_some((deed, path))
        };
        settled.filter_map(unexplained).collect()
    }
}

impl Deed {
    pub(super) fn warning(self, folder: &Folder, path: &Path) -> String {
        let name = Folder::quoted(&folder.name_of(path).unwrap_or_default());
        let (path, options) = (path.display(), &folder.options);
        let cause = "It makes its own system calls, as programs in Go do, or runs outside of this \
                     command";
        match self {
            Deed::Read => format!(
                "warning: a program read the placeholder {path}, so its copy has no data. {cause}. \
                 For a backup, run: quorate sqlite export {options} {name}"
            ),
            Deed::Removed => format!(
                "warning: a program moved or deleted the placeholder {path}, but the replicated \
                 database is unchanged. {cause}. To delete the database, run: quorate sqlite \
                 remove {options} {name}"
            ),
        }
    }
}

impl Announced {
    pub(super) fn add(&self, path: &Path) {
        let mut all = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        all.push_front((path.to_owned(), Instant::now()));
        all.truncate(ANNOUNCED_MAX);
    }

    fn explains(&self, path: &Path, at: Instant) -> bool {
        let all = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        let is_near = |time: Instant| time.max(at) - time.min(at) < EXPLAINS;
        all.iter().any(|(announced, time)| is_near(*time) && path.starts_with(announced))
    }
}

/// The warning for a watch that the system refuses.
pub(super) fn unwatched(error: &io::Error) -> String {
    format!(
        "warning: programs that copy or delete a placeholder by their own system calls will not be \
         reported, because inotify failed: {error}. Raise fs.inotify.max_user_instances and \
         fs.inotify.max_user_watches"
    )
}

fn is_signed(path: &Path) -> bool {
    path.symlink_metadata().is_ok_and(|found| found.is_file() && Folder::is_signed(&found))
}
