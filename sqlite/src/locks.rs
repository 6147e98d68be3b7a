//! What SQLite's locks, commits and pragmas mean for a file.
//!
//! A writer takes the shared lock, reads the header, and only then asks for the reserved lock. If
//! it waited there, its snapshot would be outdated by the writer before it. So it is refused. If
//! the program has a `busy_timeout`, SQLite unlocks, calls [`sleep`], and asks for the shared lock
//! again. That call shows that a writer is coming, which then waits for its write lock *before* it
//! takes a snapshot. Meanwhile it calls SQLite's busy handler, which counts the time, and whose
//! sleeps end as soon as the write lock has come.

use std::cell::{Cell, RefCell};
use std::ffi::c_int;
use std::path::PathBuf;
use std::sync::{Arc, Once, OnceLock, Weak};
use std::time::Duration;

use quorate::FreshError;
use quorate::forks::locks::Mutex;
use rusqlite::ffi;

use crate::file::File;
use crate::files::Slot;
use crate::holder::Holder;
use crate::journal_mode::Switch;
use crate::library::{announce_commit, warn};
use crate::write_lock::Waiter;
use crate::{Deleted, Error, Files, Folder, Library, together};

/// The offset and length of the read by which SQLite checks its cache after the shared lock.
const CACHE_CHECK: (u64, usize) = (24, 16);

thread_local! {
    /// The address of the file that was last refused the reserved lock, and whether SQLite has
    /// slept since.
    static REFUSED: Cell<Option<(usize, bool)>> = const { Cell::new(None) };
    /// The waiter for which the busy handler runs.
    static WAITER: RefCell<Option<Arc<Waiter>>> = const { RefCell::new(None) };
}

/// The sleep of SQLite's busy handler.
pub(crate) fn sleep(time: Duration) {
    match (WAITER.try_with(|waiter| waiter.borrow().clone()), REFUSED.get()) {
        (Ok(Some(waiter)), _) => waiter.sleep(time),
        (_, Some((file, false))) => REFUSED.set(Some((file, true))),
        _ => std::thread::sleep(time),
    }
}

/// The part of an open file that a commit of several files needs too.
pub(crate) struct Link {
    library: Library,
    name: String,
    pub(crate) slot: Arc<Slot>,
    pub(crate) files: Files,
    siblings: OnceLock<Arc<together::Siblings>>,
    last_error: Mutex<Option<Reason>>,
    /// Why the last transaction may have read old data.
    doubt: Mutex<Option<String>>,
}

/// An error, and its text for `PRAGMA quorate_error`.
#[derive(Clone)]
struct Reason {
    error: Error,
    text: String,
}

impl Link {
    pub(crate) fn with<R>(
        &self,
        act: impl FnOnce(&mut File) -> Result<R, Error>,
    ) -> Result<R, Error> {
        self.files.expect_own()?;
        act(self.slot.lock().as_mut().ok_or(Error::Closed)?)
    }

    /// Keeps and logs the error, and returns SQLite's code.
    pub(crate) fn report(&self, error: Error, otherwise: c_int) -> c_int {
        let error = Deleted::explain_full(&self.files, error);
        let code = error.code(otherwise);
        self.library.report(&self.name, &error, code);
        let text = match (error == Error::Busy).then(|| self.refused_by()).flatten() {
            Some(holder) => format!("{error}. The write lock is held by {holder}"),
            None => error.to_string(),
        };
        let reason = Reason { error, text };
        self.siblings().iter().for_each(|link| *link.last_error.lock() = Some(reason.clone()));
        *self.last_error.lock() = Some(reason);
        code
    }

    /// Notes whether a transaction reads an unconfirmed copy, and logs when that begins.
    fn note_doubt(&self, why: Option<FreshError>) {
        let mut doubt = self.doubt.lock();
        let is_news = doubt.is_none();
        let Some(why) = why else {
            *doubt = None;
            return;
        };
        let text = format!(
            "the local copy was read and may be stale (set max_age to limit its age): {}",
            why.cause()
        );
        *doubt = Some(text.clone());
        drop(doubt);
        if is_news {
            self.library.log(&self.name, &text, ffi::SQLITE_WARNING);
            self.siblings().iter().for_each(|link| *link.last_error.lock() = None);
        }
    }

    pub(crate) fn has_doubt(&self) -> bool {
        self.doubt.lock().is_some()
    }

    /// The answer to `PRAGMA quorate_error`.
    fn reason(&self) -> String {
        let error = self.last_error.lock().as_ref().map(|it| it.text.clone());
        let doubt = || self.siblings().iter().find_map(|link| link.doubt.lock().clone());
        error.or_else(|| self.doubt.lock().clone()).or_else(doubt).unwrap_or_default()
    }

    fn refused_by(&self) -> Option<Holder> {
        let slot = self.slot.try_lock()?;
        slot.as_ref()?.write_lock.state.lock().refused_by.clone()
    }

    /// Joins the other files of SQLite's connection at this address.
    pub(crate) fn meet_siblings(self: &Arc<Self>, connection: usize) {
        self.siblings.get_or_init(|| {
            let siblings = self.files.of_connection(connection);
            siblings.lock().retain(|link| link.strong_count() > 0);
            let main = siblings.lock().first().and_then(Weak::upgrade);
            let reads = main.and_then(|main| main.slot.try_lock()?.as_ref().map(|it| it.reads));
            if let (Some(reads), Some(file)) = (reads, self.slot.lock().as_mut()) {
                file.reads.inherit(reads);
            }
            siblings.lock().push(Arc::downgrade(self));
            siblings
        });
    }

    /// Runs `act` on the files of the connection's transaction that the caller has not locked.
    pub(crate) fn beside<R>(&self, act: impl FnOnce(&mut [&mut File]) -> R) -> R {
        if self.siblings.get().is_none_or(|all| all.lock().len() == 1) {
            return act(&mut []);
        }
        let siblings = self.siblings();
        let mut slots: Vec<_> = siblings.iter().filter_map(|link| link.slot.try_lock()).collect();
        let files = slots.iter_mut().filter_map(|slot| slot.as_mut());
        act(&mut files.filter(|file| file.is_in_transaction).collect::<Vec<_>>())
    }

    /// The connection's files in this database, this one among them.
    pub(crate) fn siblings(&self) -> Vec<Arc<Link>> {
        let all = self.siblings.get().filter(|_| self.files.expect_own().is_ok());
        all.map(|all| all.lock().iter().filter_map(Weak::upgrade).collect()).unwrap_or_default()
    }
}

/// A database file, as one connection of SQLite has it open.
pub(crate) struct Main {
    pub(crate) link: Arc<Link>,
    /// Runs the connection's busy handler, and returns whether to go on waiting.
    pub(crate) busy_handler: Box<dyn Fn() -> bool>,
    /// False under a VFS that passes no file controls on. Only those announce a commit.
    pub(crate) gets_controls: bool,
    /// The path that gets a placeholder at the file's first commit.
    pub(crate) unmarked: Option<PathBuf>,
    /// `locking_mode = EXCLUSIVE` is carried out: `quorate sqlite run` has `--strict`.
    pub(crate) can_exclude: bool,
    is_exclusive: bool,
    lock: c_int,
    is_cache_valid: bool,
    /// The journal mode that the program has set, if neither SQLite nor the file keeps it.
    pub(crate) journal_word: Option<&'static str>,
    /// Set during the nested statement of `journal_mode`.
    pub(crate) switch: Option<Switch>,
    /// The bytes of [`CACHE_CHECK`] while the file is unchanged, which spares a read of a page.
    counters: Option<[u8; CACHE_CHECK.1]>,
}

impl Main {
    pub(crate) fn new(library: Library, name: &str, files: Files, slot: Arc<Slot>) -> Main {
        let link = Link {
            library,
            name: name.to_owned(),
            slot,
            files,
            siblings: OnceLock::new(),
            last_error: Mutex::new(None),
            doubt: Mutex::new(None),
        };
        Main {
            link: Arc::new(link),
            busy_handler: Box::new(|| false),
            gets_controls: false,
            unmarked: None,
            can_exclude: false,
            is_exclusive: false,
            lock: ffi::SQLITE_LOCK_NONE,
            is_cache_valid: true,
            journal_word: None,
            switch: None,
            counters: None,
        }
    }

    pub(crate) fn library(&self) -> Library {
        self.link.library
    }

    pub(crate) fn is_idle(&self) -> bool {
        self.lock == ffi::SQLITE_LOCK_NONE
    }

    /// True while SQLite's write lock and its writes are a sham.
    pub(crate) fn is_pretending(&self) -> bool {
        self.switch == Some(Switch::Pretend)
    }

    /// Begins or ends the nested switch of `journal_mode`.
    pub(crate) fn set_switch(&mut self, switch: Option<Switch>) {
        self.switch = switch;
        // A file that is closed or inherited fails the switch too.
        let _ = self.link.with(|file| {
            file.coming_wal = match switch {
                Some(Switch::Store { is_wal }) => Some(is_wal),
                _ => None,
            };
            file.cached = None;
            Ok(())
        });
    }

    pub(crate) fn lock(&mut self, level: c_int) -> Result<(), Error> {
        if level > ffi::SQLITE_LOCK_SHARED && !self.gets_controls {
            let text = "cannot write: a VFS that wraps Quorate's VFS must forward xFileControl";
            return Err(Error::Invalid(text.into()));
        }
        let address = Arc::as_ptr(&self.link).addr();
        let is_writer = REFUSED.take() == Some((address, true));
        let mut patience = |waiter: &Arc<Waiter>| {
            WAITER.set(Some(Arc::clone(waiter)));
            let goes_on = (self.busy_handler)();
            WAITER.set(None);
            goes_on
        };
        if self.lock == ffi::SQLITE_LOCK_NONE {
            self.is_cache_valid = self.link.with(|file| {
                if is_writer {
                    file.await_write_lock(&mut patience)?;
                } else {
                    file.keep_write_lock(&mut patience)?;
                    self.link.note_doubt(file.confirm()?);
                }
                self.link.beside(|others| file.begin(others)).inspect_err(|_| file.end())
            })?;
            self.lock = ffi::SQLITE_LOCK_SHARED;
        }
        self.counters.take_if(|_| !self.is_cache_valid || level > ffi::SQLITE_LOCK_SHARED);
        if self.is_pretending() {
            self.lock = self.lock.max(level);
            return Ok(());
        }
        if level >= ffi::SQLITE_LOCK_RESERVED && self.lock < ffi::SQLITE_LOCK_RESERVED {
            let reserved = self.link.with(|file| file.reserve(&mut patience));
            if matches!(reserved, Err(Error::Busy | Error::Outdated)) {
                REFUSED.set(Some((address, false)));
            }
            reserved?;
            // SQLite has retried by itself, so the application never saw the refusal.
            let is_refusal = |it: &mut Reason| matches!(it.error, Error::Busy | Error::Outdated);
            self.link.last_error.lock().take_if(is_refusal);
        }
        if level == ffi::SQLITE_LOCK_EXCLUSIVE {
            together::locked(&self.link);
        }
        self.lock = self.lock.max(level);
        Ok(())
    }

    pub(crate) fn unlock(&mut self, level: c_int) {
        // A file that is closed or inherited has nothing to give back.
        let _ = self.link.with(|file| {
            if level == ffi::SQLITE_LOCK_NONE {
                file.end()
            } else {
                file.end_writing()
            }
            Ok(())
        });
        if self.lock == ffi::SQLITE_LOCK_EXCLUSIVE {
            together::unlocked(&self.link);
        }
        self.lock = self.lock.min(level);
    }

    /// Runs `act` on the transaction's state, or on the newest if there is no transaction.
    pub(crate) fn look<R>(
        &self,
        act: impl FnOnce(&mut File) -> Result<R, Error>,
    ) -> Result<R, Error> {
        self.link.with(|file| {
            if self.lock != ffi::SQLITE_LOCK_NONE {
                return act(file);
            }
            let result = file.begin(&mut []).and_then(|_| act(file));
            file.cached = None;
            file.end();
            result
        })
    }

    pub(crate) fn read(&mut self, offset: u64, into: &mut [u8]) -> Result<bool, Error> {
        if !std::mem::replace(&mut self.is_cache_valid, true) && (offset, into.len()) == CACHE_CHECK
        {
            into.fill(0xFE); // no header has more free pages than pages but the first
            return Ok(true);
        }
        let is_check = self.lock == ffi::SQLITE_LOCK_SHARED && (offset, into.len()) == CACHE_CHECK;
        if let Some(counters) = self.counters.filter(|_| is_check) {
            into.copy_from_slice(&counters);
            return Ok(true);
        }
        let is_whole = self.look(|file| file.read_shifted(offset, into))?;
        if is_check && is_whole {
            self.counters = into.first_chunk().copied();
        }
        Ok(is_whole)
    }

    /// The second phase of SQLite's commit. The first ends with a sync, but so does a rollback, and
    /// SQLite truncates the file only after it.
    pub(crate) fn commit(&mut self) -> Result<(), Error> {
        let is_due =
            |file: &mut File| Ok(file.has_changes() || file.held.is_some() && !file.is_settled);
        if self.link.with(is_due)? {
            together::commit(Some(&self.link))?;
        }
        announce_commit();
        self.mark();
        Ok(())
    }

    /// Writes the placeholder once the file exists. After a failure the command tries, and warns.
    pub(crate) fn mark(&mut self) {
        let exists = |_: &mut PathBuf| self.link.with(|file| Ok(file.base.bytes > 0)) == Ok(true);
        if let Some(path) = self.unmarked.take_if(exists) {
            let _ = Folder::mark(&path);
        }
    }

    fn set_exclusive(&mut self, is_wanted: bool) {
        static WARNING: Once = Once::new();
        if self.can_exclude {
            self.is_exclusive = is_wanted;
            // A file that is closed or inherited fails its next read.
            let _ = self.link.with(|file| {
                file.set_exclusive(is_wanted);
                Ok(())
            });
        } else if is_wanted {
            let remedy = match Folder::is_adopted() {
                true => "open it for writing, and pass --strict to `quorate sqlite run`",
                false => "run the application under `quorate lock`",
            };
            let text = format!(
                "locking_mode stays normal, so other connections can use the file. To exclude a \
                 second instance, {remedy}"
            );
            WARNING.call_once(|| warn(&self.link.name, &text));
        }
    }

    /// The answer to a pragma, unless it is left to SQLite.
    pub(crate) fn pragma(&mut self, name: &[u8], value: Option<&[u8]>) -> Option<String> {
        let is = |word: &str, text: &[u8]| text.eq_ignore_ascii_case(word.as_bytes());
        if is("locking_mode", name) {
            match value {
                Some(word) if is("exclusive", word) => self.set_exclusive(true),
                Some(word) if is("normal", word) => self.set_exclusive(false),
                _ => {}
            }
            // SQLite itself stays in normal mode, or it would never see another's commit.
            let word = if self.is_exclusive { "exclusive" } else { "normal" };
            (self.is_exclusive || value.is_some_and(|it| is("exclusive", it)))
                .then(|| word.to_owned())
        } else if is("quorate_error", name) {
            Some(self.link.reason())
        } else {
            None
        }
    }
}
