//! One connection's open file: a snapshot, and the pages that its transaction has written.

use std::collections::BTreeMap;
use std::sync::{Arc, Once};
use std::time::Duration;

use quorate::{CommitError, Connection, Database, FreshError, MemoryBudget};

use crate::classes::{Head, PAGE_BYTES, Page, pieces};
use crate::presence::InUse;
use crate::reads::{OwnCommits, Reads};
use crate::stamps::joint_commits;
use crate::view::View;
use crate::write_lock::{Held, Waiter, WriteLock};
use crate::{Error, commit};

/// The start of every SQLite file that is not encrypted.
pub(crate) const MAGIC: &[u8] = b"SQLite format 3\0";

/// The bytes of SQLite's header that say 2 in WAL mode, and else 1.
const VERSIONS: std::ops::Range<usize> = 18..20;

/// Those bytes as SQLite always sees them here, and as they are stored for a file in WAL mode.
/// Older releases show SQLite the stored bytes, and it seeks a WAL only if the second is 2.
const WITHOUT_WAL: [u8; 2] = [1, 1];
const STORED_WAL: [u8; 2] = [2, 1];

/// The byte of the header that says how much of each page an extension uses.
pub(crate) const RESERVED_BYTES: usize = 20;

/// The bytes of the header that count the changes of the schema.
const COOKIE: std::ops::Range<usize> = 40..44;

/// Far more changes of the schema than a restore takes back.
const COOKIE_STEP: u32 = 1_000_003;

/// Waits a while for the write lock. Returns false when the program's `busy_timeout` is over.
pub(crate) type Patience<'p> = &'p mut dyn FnMut(&Arc<Waiter>) -> bool;

pub(crate) struct File {
    pub(crate) database: Database,
    pub(crate) write_lock: Arc<WriteLock>,
    pub(crate) view: View,
    /// For commits, beside the view's.
    pub(crate) connection: Connection,
    /// The file as the transaction found it.
    pub(crate) base: Head,
    /// The file as the transaction has made it.
    pub(crate) head: Head,
    /// Written, and not staged yet.
    pub(crate) dirty: BTreeMap<u64, Page>,
    pub(crate) held: Option<Held>,
    /// The connection keeps the write lock between its transactions, for `locking_mode`.
    is_exclusive: bool,
    /// The write lock, while it is only kept.
    kept: Option<Held>,
    pub(crate) in_use: Option<InUse>,
    /// SQLite has written all pages of the transaction.
    pub(crate) is_synced: bool,
    /// The transaction has committed, perhaps together with another file's.
    pub(crate) is_settled: bool,
    /// Once a write has failed, the transaction cannot commit.
    pub(crate) failure: Option<Error>,
    /// The stamp of the state from which SQLite's cached pages are.
    pub(crate) cached: Option<u64>,
    /// SQLite has cached a header that differs from the stored one.
    is_header_altered: bool,
    /// Whether the header that SQLite writes next is to say WAL mode: see `journal_mode`.
    pub(crate) coming_wal: Option<bool>,
    /// The id of the file whose schema SQLite may have cached.
    pub(crate) known_id: Option<u64>,
    /// The [`View::lineage`] of the last transaction.
    lineage: Option<u64>,
    /// SQLite sees the cookie greater by this. After a restore the stored one may come again with
    /// another schema, and only a different cookie makes SQLite read the schema anew.
    cookie_shift: u32,
    pub(crate) is_in_transaction: bool,
    /// The state after the connection's last commit, if a cursor on this file has outlived that.
    pub(crate) after_commit: Option<View>,
    /// The names and stamps of the attached files that the committing transaction has only read.
    pub(crate) read_beside: Vec<(String, u64)>,
    /// That such a file has changed.
    pub(crate) warning: Once,
    pub(crate) reads: Reads,
    pub(crate) own_commits: Arc<OwnCommits>,
    refusals: u32,
}

impl File {
    pub(crate) fn new(
        database: Database,
        write_lock: Arc<WriteLock>,
        reads: Reads,
        own_commits: Arc<OwnCommits>,
    ) -> Result<File, Error> {
        let (mut view, connection) = (View::new(&database)?, database.connect_internal()?);
        let base = view.pin(&database, &write_lock.name)?;
        view.unpin();
        write_lock.state.lock().users += 1;
        Ok(File {
            database,
            write_lock,
            view,
            connection,
            base,
            head: base,
            dirty: BTreeMap::new(),
            held: None,
            is_exclusive: false,
            kept: None,
            in_use: None,
            is_synced: false,
            is_settled: false,
            failure: None,
            cached: None,
            is_header_altered: false,
            coming_wal: None,
            known_id: None,
            lineage: None,
            cookie_shift: 0,
            is_in_transaction: false,
            after_commit: None,
            read_beside: Vec::new(),
            warning: Once::new(),
            reads,
            own_commits,
            refusals: 0,
        })
    }

    /// See [`Reads::confirm`].
    pub(crate) fn confirm(&self) -> Result<Option<FreshError>, Error> {
        self.reads.confirm(&self.database, &self.connection, &self.own_commits)
    }

    /// Begins a transaction, or joins that of `others`. Returns whether SQLite's cache is valid.
    ///
    /// SQLite's own change counter cannot tell: it repeats when a file is replaced.
    pub(crate) fn begin(&mut self, others: &mut [&mut File]) -> Result<bool, Error> {
        let head = self.pin_beside(others)?;
        let id = (head.bytes > 0).then_some(head.id);
        if self.known_id.is_some() && self.known_id != id {
            return Err(Error::Removed);
        }
        let is_other_history =
            self.lineage.replace(self.view.lineage).is_some_and(|it| it != self.view.lineage);
        if is_other_history && head.stamp != self.base.stamp {
            self.cookie_shift = self.cookie_shift.wrapping_add(COOKIE_STEP);
        }
        self.is_in_transaction = true;
        (self.base, self.head, self.known_id) = (head, head, id);
        let is_altered = std::mem::take(&mut self.is_header_altered);
        Ok(self.cached.replace(head.stamp) == Some(head.stamp) && !is_altered)
    }

    /// Pins the newest state here, if the other files are unchanged in it, and else their snapshot.
    /// A writer needs the newest, and has it unless that could show half a commit.
    fn pin_beside(&mut self, others: &mut [&mut File]) -> Result<Head, Error> {
        let newest = self.view.pin(&self.database, &self.write_lock.name)?;
        if self.agrees_with(others, |stamp| stamp)? {
            for other in others.iter_mut().filter(|other| other.held.is_none()) {
                other.view.share(&self.view);
                other.after_commit = None;
            }
            return Ok(newest);
        }
        if self.held.is_some() {
            for other in others {
                let own_then = other.view.head(&self.write_lock.name)?.stamp;
                let other_now = self.view.head(&other.write_lock.name)?.stamp;
                if joint_commits(own_then) != joint_commits(newest.stamp)
                    && joint_commits(other_now) != joint_commits(other.base.stamp)
                {
                    return Err(Error::Outdated);
                }
            }
            return Ok(newest);
        }
        for other in others.iter() {
            self.view.share(other.after_commit.as_ref().unwrap_or(&other.view));
            if self.agrees_with(others, joint_commits)? {
                return self.view.head(&self.write_lock.name);
            }
        }
        Err(Error::Outdated)
    }

    /// True if this part of the others' stamps is the same in this file's snapshot.
    fn agrees_with(&mut self, others: &[&mut File], part: fn(u64) -> u64) -> Result<bool, Error> {
        for other in others {
            if part(self.view.head(&other.write_lock.name)?.stamp) != part(other.base.stamp) {
                return Ok(false);
            }
        }
        Ok(true)
    }

    /// [`File::read`], with the header that SQLite is to see.
    pub(crate) fn read_shifted(&mut self, offset: u64, into: &mut [u8]) -> Result<bool, Error> {
        let is_whole = self.read(offset, into)?;
        if offset == 0 {
            shift_cookie(into, self.cookie_shift);
            if is_plain(into) && into[VERSIONS] == STORED_WAL {
                into[VERSIONS].copy_from_slice(&WITHOUT_WAL);
            }
        }
        Ok(is_whole)
    }

    /// Whether the file is in WAL mode. None if its header cannot say so.
    pub(crate) fn stored_wal(&mut self) -> Result<Option<bool>, Error> {
        let mut header = [0; COOKIE.end];
        self.read(0, &mut header)?;
        Ok((self.head.bytes == 0 || is_plain(&header)).then(|| header[VERSIONS] == STORED_WAL))
    }

    /// Makes a header that SQLite has written fit for storing.
    fn adapt_header(&mut self, header: &mut [u8], was_wal: bool) -> Result<(), Error> {
        shift_cookie(header, self.cookie_shift.wrapping_neg());
        // SQLite's backup also copies the header of a file in WAL mode.
        let says_wal = header.starts_with(MAGIC) && header[VERSIONS] == [2, 2];
        if says_wal {
            header[VERSIONS].copy_from_slice(&WITHOUT_WAL);
            self.is_header_altered = true;
        }
        if !is_plain(header) && self.coming_wal.is_some() {
            let text =
                "the journal mode was not stored, because an extension protects the file's header";
            return Err(Error::Invalid(text.into()));
        }
        if is_plain(header) && self.coming_wal.unwrap_or(says_wal || was_wal) {
            header[VERSIONS].copy_from_slice(&STORED_WAL);
        }
        Ok(())
    }

    /// Waits for the write lock before [`File::begin`], so that the transaction cannot be outdated.
    pub(crate) fn await_write_lock(&mut self, patience: Patience<'_>) -> Result<(), Error> {
        self.take_write_lock(true, patience).map(drop)
    }

    pub(crate) fn set_exclusive(&mut self, is_exclusive: bool) {
        self.is_exclusive = is_exclusive;
        self.kept.take_if(|_| !is_exclusive);
    }

    /// Takes the write lock of an exclusive connection, also again if it was revoked.
    pub(crate) fn keep_write_lock(&mut self, patience: Patience<'_>) -> Result<(), Error> {
        if self.is_exclusive {
            self.take_write_lock(true, patience)?;
            self.kept = self.held.take();
        }
        Ok(())
    }

    /// Lets the transaction write. Does not wait for another transaction, whose commit would make
    /// this one outdated.
    pub(crate) fn reserve(&mut self, patience: Patience<'_>) -> Result<(), Error> {
        if self.held.is_none() {
            // Asking for the write lock would be in vain, and would hold up the other writers.
            if commit::newest(self)?.stamp != self.base.stamp {
                return Err(Error::Outdated);
            }
            let newest = self.take_write_lock(false, patience)?;
            if newest.stamp != self.base.stamp {
                self.expect_retry();
                self.held.take().into_iter().for_each(Held::unused);
                return Err(Error::Outdated);
            }
            self.base = newest;
        }
        self.refusals = 0;
        let swept = commit::sweep(self);
        self.head = self.base;
        swept.inspect_err(|_| self.held = None)
    }

    /// Returns the newest record of the file.
    fn take_write_lock(&mut self, waits: bool, patience: Patience<'_>) -> Result<Head, Error> {
        if let Some(kept) = self.kept.take() {
            if let Some(newest) = commit::newest_for(self, &kept)? {
                self.held = Some(kept);
                return Ok(newest);
            }
            kept.void();
        }
        // A program's own busy handler shows only by its retries, and must not lose its place.
        let mut waiter = Arc::new(self.write_lock.join(&self.database, waits || self.refusals > 1));
        loop {
            match waiter.take() {
                Ok(held) => {
                    if let Some(newest) = commit::newest_for(self, &held)? {
                        self.held = Some(held);
                        return Ok(newest);
                    }
                    held.void();
                    waiter = Arc::new(self.write_lock.join(&self.database, true));
                }
                Err(Error::Busy) if !waits => {
                    self.expect_retry();
                    return Err(Error::Busy);
                }
                Err(error) if error.is_passing() && patience(&waiter) => {}
                Err(error) => return Err(error),
            }
        }
    }

    /// A program's own busy handler sleeps for an unknown time, so the write lock is kept ever
    /// longer.
    fn expect_retry(&mut self) {
        self.write_lock.keep_for(Duration::from_millis(4 << self.refusals.min(6)));
        self.refusals = self.refusals.saturating_add(1);
    }

    pub(crate) fn ticket(&self) -> Option<u64> {
        self.held.as_ref()?.ticket
    }

    pub(crate) fn has_staged(&self) -> bool {
        self.head.generation != self.base.generation
    }

    pub(crate) fn has_changes(&self) -> bool {
        !self.dirty.is_empty() || self.has_staged() || self.head.bytes != self.base.bytes
    }

    /// Drops all that is not committed, and gives the write lock back. The snapshot stays.
    pub(crate) fn end_writing(&mut self) {
        self.read_beside.clear();
        if self.has_changes() {
            self.cached = None;
            self.base.is_untidy |= self.has_staged();
            self.dirty.clear();
        }
        self.head = self.base;
        if self.held.is_some() && matches!(self.failure, None | Some(Error::Full(_))) {
            let _ = commit::sweep(self); // the next writer does it otherwise
        }
        if let Some(held) = self.held.take().filter(|it| self.is_exclusive && it.is_reusable()) {
            self.kept = Some(held);
        }
        (self.failure, self.is_synced, self.is_settled) = (None, false, false);
    }

    pub(crate) fn end(&mut self) {
        self.is_in_transaction = false;
        self.after_commit = None;
        self.end_writing();
        self.view.unpin();
    }

    /// Moves to the newest snapshot, if the file is still as the transaction knows it.
    pub(crate) fn pin_again(&mut self) -> Result<(), Error> {
        let name = &self.write_lock.name;
        let staging = self.held.as_ref().filter(|_| self.has_staged());
        let mut check = || {
            if self.view.pin(&self.database, name)?.stamp != self.base.stamp {
                let ended = || CommitError::SnapshotEnded.into();
                return Err(if self.held.is_some() { Error::Evicted } else { ended() });
            }
            // The next writer deletes the staged pages of one that was evicted.
            if let Some(Held { writer, ticket: Some(own), .. }) = staging {
                let ticket = self.view.with(|indexes, tx| indexes.ticket(tx, name, *writer))?;
                ticket.filter(|ticket| ticket.number == *own).ok_or(Error::Evicted)?;
            }
            Ok(())
        };
        check().inspect_err(|_| self.view.unpin())
    }

    /// Fills `into`, with zeros beyond the end. Returns false if it reached beyond the end.
    pub(crate) fn read(&mut self, offset: u64, into: &mut [u8]) -> Result<bool, Error> {
        let length = self.head.bytes.saturating_sub(offset).min(into.len() as u64) as usize;
        into[length..].fill(0);
        for (number, at, part) in pieces(offset, length, PAGE_BYTES) {
            let into = &mut into[part];
            if let Some(page) = self.dirty.get(&number) {
                into.copy_from_slice(&page[at..at + into.len()]);
                continue;
            }
            let head = self.head;
            let mut read = |view: &mut View| {
                view.with(|indexes, tx| indexes.read(tx, &head, (number, at), into))
            };
            if read(&mut self.view).is_err() {
                self.pin_again()?; // the database has needed the snapshot's memory
                read(&mut self.view)?;
            }
        }
        Ok(length == into.len())
    }

    pub(crate) fn write(&mut self, offset: u64, bytes: &[u8]) -> Result<(), Error> {
        self.expect_writable()?;
        self.is_synced = false;
        let was_wal = offset == 0 && self.stored_wal().map_err(|e| self.fail(e))? == Some(true);
        for (number, at, part) in pieces(offset, bytes.len(), PAGE_BYTES) {
            let known = self.dirty.remove(&number);
            let is_partly_new = known.is_none() && part.len() < PAGE_BYTES;
            let mut page = known.unwrap_or_else(|| Box::new([0; PAGE_BYTES]));
            if is_partly_new {
                self.read(number * PAGE_BYTES as u64, &mut page[..]).map_err(|e| self.fail(e))?;
            }
            page[at..at + part.len()].copy_from_slice(&bytes[part]);
            if offset == 0 && number == 0 {
                self.adapt_header(&mut page[..], was_wal).map_err(|e| self.fail(e))?;
            }
            self.dirty.insert(number, page);
        }
        self.head.bytes = self.head.bytes.max(offset + bytes.len() as u64);
        if (self.dirty.len() * PAGE_BYTES) as u64 >= MemoryBudget::of_machine().buffer_bytes() {
            commit::stage(self).map_err(|error| self.fail(error))?;
        }
        Ok(())
    }

    pub(crate) fn truncate(&mut self, bytes: u64) -> Result<(), Error> {
        if bytes < self.head.bytes {
            self.expect_writable()?;
            self.head.bytes = bytes;
            self.dirty.split_off(&self.head.pages());
        }
        Ok(())
    }

    pub(crate) fn expect_writable(&self) -> Result<(), Error> {
        let unlocked = || Error::Other("SQLite wrote to the file without a lock".into());
        self.held.as_ref().ok_or_else(unlocked)?;
        self.failure.clone().map_or(Ok(()), Err)
    }

    /// Ends the transaction's chance to commit, and returns the error.
    pub(crate) fn fail(&mut self, error: Error) -> Error {
        if !matches!(error, Error::Full(_)) {
            self.held.iter().for_each(Held::void);
        }
        self.cached = None;
        self.failure.insert(error).clone()
    }
}

/// False for a header that an extension has encrypted, or guards by a checksum. It is left alone.
fn is_plain(header: &[u8]) -> bool {
    header.len() >= COOKIE.end && header.starts_with(MAGIC) && header[RESERVED_BYTES] == 0
}

fn shift_cookie(header: &mut [u8], shift: u32) {
    if shift != 0 && is_plain(header) {
        let cookie = u32::from_be_bytes(header[COOKIE].try_into().expect("four bytes"));
        header[COOKIE].copy_from_slice(&cookie.wrapping_add(shift).to_be_bytes());
    }
}

impl Drop for File {
    fn drop(&mut self) {
        self.held = None;
        self.kept = None;
        self.write_lock.leave();
    }
}
