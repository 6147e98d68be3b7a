//! Writing the log. The crate's documentation has the guarantees.
//!
//! A batch goes after the previous one, or into the next file. Files are created full of zeros, and
//! reused once stable storage records that their batches are no longer needed. The first file is
//! short, and new ones grow with the log, up to a limit. So a log takes at most twice the room that
//! it needs, and soon has long files. Free files are removed once they take more than twice the
//! room of those in use. A log may also hold room back for a full disk (`reserve.rs`).
//!
//! A temporary error (see `error.rs`) leaves the log as it was, or with batches that must be
//! rewritten before the next batch (`unsynced.rs`).
//!
//! Invariants: each batch names the one before it; `synced <= newest`, and the batches between the
//! two are in `unsynced`; a file is not reused before the state file says that no batch in it is
//! needed.

mod reserve;
mod rewrite;

use std::cell::RefCell;
use std::collections::{BTreeMap, VecDeque, btree_map};
use std::io;
use std::ops::RangeInclusive;
use std::sync::Arc;

use quorate_planted::plant;

use crate::batch::{
    BLOCK_BYTES, ENTRY_HEADER_BYTES, HEADER_BYTES, Header, Place, finish, put_entry,
};
use crate::disk::{self, Disk, File};
use crate::end;
use crate::error::is_stale;
use crate::recovery::{Chain, Entries, Recovered, Span, add, recover, skim};
use crate::state::{self, Marks, StateFile};
use crate::unsynced::{Unsynced, Unwritten, Written, put};
use crate::{DataKey, Excerpt, LogError, Seal, Sealer};
use reserve::Reserve;

pub use reserve::Shortage;
pub(crate) use reserve::is_reserve;

/// How a log uses its disk.
#[derive(Clone, Copy, Debug)]
pub struct Params {
    /// The largest length of a file, in bytes, a multiple of 4096; default 64 MiB. The first files
    /// are shorter. A longer batch gets a file of its own.
    pub file_bytes: u64,
    /// The most that all files may take, bytes; default none. Beyond it, [`LogError::Full`].
    pub total_bytes: Option<u64>,
    /// Writes an end mark after each batch, so that [`Recovered::was_cut`] reports every loss of
    /// synced batches; default false. It costs about one more block for each write, and no sync.
    pub marks_end: bool,
    /// Reports damage to the last write as [`Recovered::lost`], even if that write is known to have
    /// been synced; default false. For a caller that can get it again from elsewhere. The caller
    /// must save its state before it writes to such a log.
    pub cuts_last_write: bool,
    /// The planted bug to switch on.
    #[cfg(feature = "planted-bugs")]
    pub bug: Option<crate::Bug>,
}

impl Default for Params {
    fn default() -> Params {
        Params {
            file_bytes: 64 << 20,
            total_bytes: None,
            marks_end: false,
            cuts_last_write: false,
            #[cfg(feature = "planted-bugs")]
            bug: None,
        }
    }
}

/// The length of the first file, unless `Params::file_bytes` is smaller.
const FIRST_FILE_BYTES: u64 = 1 << 17;

/// Beyond this length a new file adds a quarter to the log: only whole files are reused, so long
/// files would make a short log take several times its room.
const DOUBLING_BYTES: u64 = 8 << 20;

/// The shortest file to fall back to on a full disk, unless `Params::file_bytes` is smaller.
const SHORT_FILE_BYTES: u64 = 1 << 16;

/// From this length of its batches on, a log writes no zeros into a new file: that would cost more
/// than it saves in the few syncs that the file sees.
const LONG_BATCH_BYTES: u64 = 16 << 10;

/// One entry on its way into the log.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Entry<'e> {
    /// A number that the log keeps with it.
    pub term: u64,
    /// The content.
    pub bytes: &'e [u8],
}

/// A file, and the newest live batch in it.
#[derive(Debug)]
struct Used {
    file: Box<dyn File>,
    bytes: u64,
    newest: u64,
    is_dirty: bool,
}

/// A log on disk. The crate's documentation has the guarantees.
#[derive(Debug)]
pub struct Log {
    disk: Arc<dyn Disk>,
    params: Params,
    state: StateFile,
    /// `None` unless the disk has a key.
    sealer: Option<RefCell<Sealer>>,
    files: BTreeMap<u32, Used>,
    pub(crate) spans: VecDeque<Span>,
    /// Where the next batch goes.
    end: Option<Place>,
    /// The blocks from `end` up to here have end marks; none after a write that may have failed.
    marked: Option<Place>,
    /// The newest batch written, and the number of the next one.
    newest: u64,
    next: u64,
    synced: u64,
    unsynced: Unsynced,
    /// Batches before this one were no longer needed at the last successful sync.
    needed: u64,
    /// The file handles are stale; the files must be reopened by name.
    is_stale: bool,
    /// The disk still shows that the log was cut.
    is_cut: bool,
    has_ended: bool,
    reserve: Reserve,
}

/// The name of a file by its number.
pub(crate) fn name_of(number: u32) -> String {
    format!("{number:08x}.log")
}

fn number_of(name: &str) -> Option<u32> {
    let number = name.strip_suffix(".log").filter(|number| number.len() == 8)?;
    u32::from_str_radix(number, 16).ok()
}

/// True if a file with this name is the log's.
pub(crate) fn is_own(name: &str) -> bool {
    name == state::NAME
        || disk::OWN.contains(&name)
        || is_reserve(name)
        || number_of(name).is_some()
}

type Files = BTreeMap<u32, Box<dyn File>>;

fn draw_key(disk: &dyn Disk) -> Result<u64, LogError> {
    disk.new_checksum_seed().map_err(LogError::disk("generating a key"))
}

/// Opens the batch files, and says whether there is a state file.
pub(crate) fn files_of(disk: &dyn Disk) -> Result<(Files, bool), LogError> {
    let names = disk.names().map_err(LogError::disk("listing the files"))?;
    let mut files = Files::new();
    for number in names.iter().filter_map(|name| number_of(name)) {
        let file = disk.open(&name_of(number)).map_err(LogError::disk("opening a file"))?;
        files.insert(number, file);
    }
    Ok((files, names.iter().any(|name| name == state::NAME)))
}

/// Reads the state file and recovers the chain of batches.
/// With `may_skim`, the bodies of a long log that was closed in order are not read.
fn read(
    disk: &dyn Disk,
    params: &Params,
    may_skim: bool,
) -> Result<(StateFile, Files, Chain, bool), LogError> {
    assert!(params.file_bytes.is_multiple_of(4096), "{} bytes a file", params.file_bytes);
    let damaged = |file| LogError::Damaged { file, offset: 0, last_good: 0 };
    let (files, has_state) = files_of(disk)?;
    let state = match (has_state, files.is_empty()) {
        (true, _) => StateFile::open(disk)?.ok_or_else(|| damaged(state::NAME.into()))?,
        (false, true) => StateFile::create(disk, draw_key(disk)?)?,
        (false, false) => return Err(damaged(state::NAME.into())),
    };
    let Marks { file, file_bytes, .. } = state.marks;
    let bytes = files.get(&file).map_or(Ok(0), |file| file.bytes());
    if bytes.map_err(LogError::disk("reading a file's length"))? < file_bytes {
        return Err(damaged(name_of(file))); // cut off, or gone
    }
    if may_skim
        && !state.bytes.is_empty()
        && let Some(chain) = skim(state.key, &files, state.marks, params.file_bytes / 2)
    {
        return Ok((state, files, chain, false));
    }
    let (chain, was_cut) = recover(state.key, &files, state.marks, params)?;
    Ok((state, files, chain, was_cut))
}

/// Reads back a batch that the system may have in its cache but not on disk.
fn find_again(file: &dyn File, key: u64, batch: &Written) -> Result<Vec<u8>, LogError> {
    let mut bytes = vec![0; batch.length];
    file.read(batch.place.offset, &mut bytes).map_err(LogError::disk("reading a batch"))?;
    let is_it = Header::decode(key, batch.place, &bytes).is_some_and(|header| {
        let body = bytes[HEADER_BYTES..].get(..header.body_bytes as usize);
        header.sequence == batch.sequence
            && body.is_some_and(|body| header.fits(key, batch.place, body))
    });
    if is_it {
        return Ok(bytes);
    }
    let error = io::Error::other("the system dropped data that it could not write");
    Err(LogError::disk("writing a batch again")(error))
}

impl Log {
    /// Opens the log in a folder, or creates one if the folder is empty. Blocks while it reads the
    /// whole log.
    ///
    /// # Errors
    ///
    /// [`LogError::Damaged`]: synced data is gone. Nothing was changed on disk. Other errors: the
    /// system failed.
    pub fn open(disk: Arc<dyn Disk>, params: Params) -> Result<(Log, Recovered), LogError> {
        Log::open_as(disk, params, false)
    }

    /// As [`Log::open`]. With `may_skim`, damage to an entry may show only when it is read: use it
    /// for a log whose state is saved after its last entry.
    pub(crate) fn open_as(
        disk: Arc<dyn Disk>,
        params: Params,
        may_skim: bool,
    ) -> Result<(Log, Recovered), LogError> {
        let (state, files, mut chain, was_cut) = read(&*disk, &params, may_skim)?;
        let recovered = Recovered { state: state.bytes.clone(), was_cut, lost: chain.lost };
        let (unsure, synced) = (std::mem::take(&mut chain.unsure), chain.synced);
        let mut log = Log::of(disk, params, state, files, chain)?;
        log.is_cut = was_cut;
        if let (Some(_), Some(newest)) = (&log.sealer, log.spans.back()) {
            // Its header says where the log ends, also if none of its entries is read.
            log.read_body(newest)?;
        }
        plant!(params, FoundUnstored, return Ok((log, recovered)));
        log.store_found(&unsure, synced)?;
        Ok((log, recovered))
    }

    /// Rewrites the recovered batches that are not known to be synced. They may be only in the
    /// system's cache: the process may have been killed, or a sync may have failed, after which the
    /// system no longer tries to write them.
    fn store_found(&mut self, unsure: &[(u64, Place, usize)], synced: u64) -> Result<(), LogError> {
        self.files.values_mut().for_each(|used| used.is_dirty = true);
        let written = unsure.iter().try_for_each(|(_, place, length)| {
            let bytes = self.read_at(*place, *length)?;
            let file = &mut self.files.get_mut(&place.file).expect("it was read from there").file;
            file.write(place.offset, &bytes).map_err(LogError::disk("rewriting a recovered batch"))
        });
        match written.and_then(|()| self.mark_end()).and_then(|()| self.sync_files()) {
            Ok(()) => Ok(()),
            // A full disk must not prevent reading the log.
            Err(LogError::Full { .. }) => {
                for (sequence, place, length) in unsure {
                    self.unsynced.push(*sequence, *place, self.read_at(*place, *length)?);
                }
                self.unsynced.tear();
                self.synced = synced;
                Ok(())
            }
            Err(error) => Err(error),
        }
    }

    fn read_at(&self, place: Place, length: usize) -> Result<Vec<u8>, LogError> {
        read_at(&*self.files[&place.file].file, place.offset, length)
    }

    /// Like [`Log::open`], but replaces a damaged log with an empty one. For data that is about to
    /// be rewritten anyway.
    ///
    /// # Errors
    ///
    /// [`LogError::Disk`]: the system failed.
    pub fn open_or_begin(disk: Arc<dyn Disk>, params: Params) -> Result<Log, LogError> {
        match Log::open(Arc::clone(&disk), params) {
            Err(LogError::Damaged { .. }) => {}
            opened => return opened.map(|(log, _)| log),
        }
        // With a new key, no existing batch belongs to this log.
        let (state, files) = (StateFile::create(&*disk, draw_key(&*disk)?)?, files_of(&*disk)?.0);
        Log::of(disk, params, state, files, Chain::default())
    }

    pub(crate) fn of(
        disk: Arc<dyn Disk>,
        params: Params,
        state: StateFile,
        files: Files,
        chain: Chain,
    ) -> Result<Log, LogError> {
        let Chain { spans, files: newest_in, end, newest, highest, .. } = chain;
        plant!(params, NumberedAgain, highest = newest);
        let needed = state.marks.needed;
        let mut used = BTreeMap::new();
        for (number, file) in files {
            let bytes = file.bytes().map_err(LogError::disk("reading a file's length"))?;
            let newest = newest_in.get(&number).copied().unwrap_or(0);
            used.insert(number, Used { file, bytes, newest, is_dirty: false });
        }
        Ok(Log {
            sealer: disk.seal().key().map(|key| RefCell::new(key.sealer())),
            disk,
            params,
            state,
            files: used,
            spans,
            end,
            marked: None,
            newest,
            next: highest + 1,
            synced: newest,
            unsynced: Unsynced::default(),
            needed,
            is_stale: false,
            is_cut: false,
            has_ended: false,
            reserve: Reserve::default(),
        })
    }

    /// The log index of the first entry, and one past the last; equal if the log is empty.
    pub fn range(&self) -> (u64, u64) {
        let first = self.spans.front().map_or(1, |span| span.first);
        (first, self.spans.back().map_or(first, Span::end))
    }

    /// The room on disk of the batches that hold entries from log index `from` on, in bytes.
    pub fn bytes_from(&self, from: u64) -> u64 {
        let spans = self.spans.iter().rev().take_while(|span| span.end() > from);
        spans.map(|span| span.bytes).sum()
    }

    /// The disk that holds the log.
    pub fn disk(&self) -> &Arc<dyn Disk> {
        &self.disk
    }

    /// The state that was saved last; empty if none was.
    pub fn state(&self) -> &[u8] {
        &self.state.bytes
    }

    /// Writes entries from log index `first` on, replacing any existing entries from there on. They
    /// may be lost until [`Log::sync`] returns.
    ///
    /// # Errors
    ///
    /// [`LogError::Unsure`]: the log has the entries, as if this had succeeded, and the next
    /// [`Log::sync`] writes them again. After any other error the entries are not stored and never
    /// will be; [`LogError::Disk`] ends the log.
    pub fn append(&mut self, first: u64, entries: &[Entry<'_>]) -> Result<(), LogError> {
        self.write_behind(first, &[], entries, false)
    }

    /// Like [`Log::append`], and forgets all entries before `first`: the caller got the state up to
    /// there from elsewhere.
    ///
    /// # Errors
    ///
    /// As [`Log::append`], without [`LogError::Gap`].
    pub fn begin_anew(&mut self, first: u64, entries: &[Entry<'_>]) -> Result<(), LogError> {
        self.write_behind(first, &[], entries, true)
    }

    /// Records the newest synced batch, so that damage to it is not mistaken for a torn write, and
    /// records which batches were released. Call it when there is nothing else to write, and before
    /// closing the log. Blocks for two syncs of a small file, removes a file that is to spare, and
    /// restores the reserve.
    ///
    /// # Errors
    ///
    /// A temporary error leaves the previous mark in place. [`LogError::Disk`] ends the log.
    pub fn mark(&mut self) -> Result<(), LogError> {
        if self.state.marks != self.marks() {
            self.save()?;
        }
        self.shrink_reserve();
        self.restore_reserve();
        let removed = self.remove_spare_file();
        self.noting(removed)
    }

    /// Gives room back after a time in which the log was long. One file a call keeps it short.
    fn remove_spare_file(&mut self) -> Result<(), LogError> {
        let free_bytes: u64 = self.free_files().map(|(_, bytes)| bytes).sum();
        let kept_bytes = (2 * (self.all_bytes() - free_bytes)).max(self.params.file_bytes / 2);
        let shortest = self.free_files().min_by_key(|(_, bytes)| *bytes);
        let Some((number, _)) = shortest.filter(|_| free_bytes > kept_bytes) else { return Ok(()) };
        self.remove_free_file(number)
    }

    /// The numbers and lengths of the files that may be removed.
    fn free_files(&self) -> impl Iterator<Item = (u32, u64)> {
        let in_use = [self.end.map(|end| end.file), Some(self.state.marks.file)];
        // The remains of a cut write are evidence until the cut is accepted.
        let free = self.files.iter().filter(move |(number, used)| {
            used.newest < self.needed.max(1) && !in_use.contains(&Some(**number)) && !self.is_cut
        });
        free.map(|(number, used)| (*number, used.bytes))
    }

    fn remove_free_file(&mut self, number: u32) -> Result<(), LogError> {
        // As before a file is reused, the state file must say that its batches are not needed.
        self.go_on()?;
        self.save_marks()?;
        // After another error the file may be gone or not. The next opening finds it if it is not.
        let removed = self.disk.remove(&name_of(number));
        if !removed.is_err_and(|error| error.kind() == io::ErrorKind::Unsupported) {
            self.files.remove(&number);
        }
        Ok(())
    }

    fn marks(&self) -> Marks {
        let has_end = self.params.marks_end;
        Marks { synced: self.synced, needed: self.needed, has_end, ..self.state.marks }
    }

    /// Makes the present end of a log that was cut its regular end, so that the next opening no
    /// longer reports the cut. Needs [`Params::marks_end`]. Blocks for a sync.
    ///
    /// # Errors
    ///
    /// As [`Log::sync`].
    pub fn accept_cut(&mut self) -> Result<(), LogError> {
        self.forget_cut();
        self.sync()
    }

    /// The next write or sync restores the end marks.
    fn forget_cut(&mut self) {
        if std::mem::take(&mut self.is_cut) && self.params.marks_end {
            self.unsynced.tear();
        }
    }

    /// Writes end marks wherever the next batch may begin, unless their absence is evidence.
    fn mark_end(&mut self) -> Result<(), LogError> {
        for place in end::places(self.end, self.state.marks.file) {
            // A state file that is older than the batches can name a file that is in use.
            let is_free = |used: &Used| used.newest < self.needed.max(1);
            let is_free =
                Some(place) == self.end || self.files.get(&place.file).is_some_and(is_free);
            if is_free && !self.is_cut {
                self.mark_end_at(place)?;
            }
        }
        Ok(())
    }

    fn mark_end_at(&mut self, place: Place) -> Result<(), LogError> {
        self.mark_until(place, place.offset + BLOCK_BYTES as u64)
    }

    /// Writes the end marks for a batch that ends at `end`. Returns where they end.
    fn mark_behind(&mut self, end: Place, batch_bytes: u64) -> Result<Place, LogError> {
        let marked = self.marked.take().filter(|marked| marked.file == end.file);
        let due = end::due(end.offset, batch_bytes, marked.map_or(0, |marked| marked.offset));
        self.mark_until(Place { offset: due.start, ..end }, due.end)?;
        Ok(Place { offset: due.end, ..end })
    }

    fn mark_until(&mut self, from: Place, until: u64) -> Result<(), LogError> {
        let used = self.files.get_mut(&from.file).expect("a place in a file of the log");
        let until = until.min(used.bytes - used.bytes % BLOCK_BYTES as u64);
        if !self.params.marks_end || until <= from.offset {
            return Ok(());
        }
        used.is_dirty = true;
        end::write(&mut *used.file, self.state.key, from, until, self.next - 1)
    }

    /// [`Log::append`], or with `anew` [`Log::begin_anew`]. Each entry is stored behind its head,
    /// if it has one, so that the caller need not copy a long entry to put something before it.
    ///
    /// # Errors
    ///
    /// As those.
    pub fn write_behind(
        &mut self,
        first: u64,
        heads: &[Vec<u8>],
        entries: &[Entry<'_>],
        anew: bool,
    ) -> Result<(), LogError> {
        let (anew, (_, end)) = (anew || self.spans.is_empty(), self.range());
        if first > end && !anew {
            return Err(LogError::Gap { first, last: end - 1 });
        }
        assert!(first > 0 && !entries.is_empty(), "entries count from 1, and there is one");
        let body = entries.iter().map(|entry| ENTRY_HEADER_BYTES + entry.bytes.len());
        let added = if self.sealer.is_some() { Sealer::ADDED_BYTES } else { 0 };
        let body = body.chain(heads.iter().map(Vec::len)).sum::<usize>() + added;
        if u32::try_from(body).is_err() {
            return Err(LogError::TooLarge { bytes: body as u64 });
        }
        let mut bytes = Vec::with_capacity(HEADER_BYTES + body + 4096);
        bytes.resize(HEADER_BYTES, 0);
        for (at, entry) in entries.iter().enumerate() {
            let head = heads.get(at).map_or(&[][..], Vec::as_slice);
            put_entry(&mut bytes, entry.term, head, entry.bytes);
        }
        let length = (HEADER_BYTES + body).next_multiple_of(4096);
        // A restart discards the earlier batches, which may be torn: this one must not name them.
        let is_void = anew && self.unsynced.is_torn();
        self.marked.take_if(|_| is_void);
        self.forget_cut();
        let place = self.make_way(length as u64, is_void);
        let place = self.noting(place)?;
        let header = Header {
            sequence: self.next,
            previous: if is_void { self.synced } else { self.newest },
            synced: self.synced,
            first,
            entries: u32::try_from(entries.len()).expect("each takes twelve bytes of four GiB"),
            last_term: Header::short_term(entries[entries.len() - 1].term),
            is_anew: anew,
            is_sealed: self.sealer.is_some(),
            body_bytes: 0,
            body_checksum: 0,
        };
        self.seal_body(&header, place, &mut bytes)?;
        let used = bytes.len();
        let header = finish(self.state.key, place, header, &mut bytes);
        self.next = header.sequence + 1; // never reused, even if this write fails
        let end = Place { offset: place.offset + bytes.len() as u64, ..place };
        let marked = self.mark_behind(end, bytes.len() as u64);
        let marked = self.noting(marked)?;
        let file = self.files.get_mut(&place.file).expect("there is room in a file there is");
        let written = match put(&mut *file.file, place.offset, &bytes, used) {
            Ok(()) => Ok(()),
            Err(Unwritten::Surely(error)) => return self.noting(Err(error)),
            Err(Unwritten::Maybe(error)) => Err(error),
        };
        (file.newest, file.is_dirty) = (header.sequence, true);
        self.newest = header.sequence;
        self.end = Some(end);
        self.marked = written.is_ok().then_some(marked);
        let (entries, length) = (entries.len() as u64, length as u64);
        let span = Span { sequence: self.newest, place, first, entries, bytes: length };
        assert!(add(&mut self.spans, span, anew), "gaps are refused before");
        if is_void {
            self.unsynced.clear();
        }
        self.unsynced.push(self.newest, place, bytes);
        if written.is_err() {
            self.unsynced.tear();
        }
        self.noting(written)
    }

    /// Encrypts the body of a batch in place. A write that is repeated has these same bytes.
    fn seal_body(
        &mut self,
        header: &Header,
        place: Place,
        batch: &mut Vec<u8>,
    ) -> Result<(), LogError> {
        let Some(sealer) = &mut self.sealer else { return Ok(()) };
        let context = header.context(self.state.key, place);
        let sealed = sealer.get_mut().seal(context.as_flattened(), batch, HEADER_BYTES);
        self.noting(sealed.map_err(LogError::disk("encrypting a batch")))
    }

    /// Records whether an error ends the log or makes its file handles stale.
    fn noting<T>(&mut self, result: Result<T, LogError>) -> Result<T, LogError> {
        match &result {
            Err(LogError::Disk { .. }) => self.has_ended = true,
            Err(LogError::Away { error, .. } | LogError::Unsure { error, .. }) => {
                self.is_stale |= is_stale(error);
            }
            _ => {}
        }
        result
    }

    /// Rewrites torn batches, unless `is_void` discards them, and finds a place for `bytes` bytes.
    fn make_way(&mut self, bytes: u64, is_void: bool) -> Result<Place, LogError> {
        self.go_on()?;
        if !is_void {
            self.write_again()?;
        }
        self.room_for(bytes)
    }

    /// Fails if the log has ended, and reopens stale files.
    fn go_on(&mut self) -> Result<(), LogError> {
        if self.has_ended {
            return Err(LogError::Ended);
        }
        if self.is_stale {
            self.state.reopen(&*self.disk)?;
            for (number, used) in &mut self.files {
                let file = self.disk.open(&name_of(*number));
                used.file = file.map_err(LogError::disk("opening a file again"))?;
            }
            self.unsynced.tear();
            self.is_stale = false;
        }
        Ok(())
    }

    fn write_again(&mut self) -> Result<(), LogError> {
        if self.unsynced.is_torn() {
            self.marked = None;
            self.mark_end()?;
        }
        let Log { unsynced, files, state, .. } = self;
        unsynced.write_again(|batch| {
            let used = files.get_mut(&batch.place.file).expect("a file that is needed stays");
            let found = match &batch.bytes {
                Some(_) => Vec::new(),
                None => find_again(&*used.file, state.key, batch)?,
            };
            let bytes = batch.bytes.as_ref().unwrap_or(&found);
            used.is_dirty = true;
            let written = used.file.write(batch.place.offset, bytes);
            written.map_err(LogError::disk("writing a batch again"))
        })
    }

    /// Finds the place for a batch of `bytes` bytes.
    fn room_for(&mut self, bytes: u64) -> Result<Place, LogError> {
        if let Some(end) = self.end
            && end.offset + bytes <= self.files[&end.file].bytes
        {
            return Ok(end);
        }
        // Before a file is reused, the state file must record that its batches are not needed.
        self.save_marks()?;
        let needed = self.needed;
        plant!(self.params, ReusedEarly, needed = self.first_needed());
        let current = self.end.map(|end| end.file);
        let is_free = |(number, used): &(&u32, &Used)| {
            Some(**number) != current && used.newest < needed.max(1) && used.bytes >= bytes
        };
        // Take the longest free file: each switch of files costs several syncs.
        let free = self.files.iter().filter(is_free).max_by_key(|(_, used)| used.bytes);
        let free = free.map(|(number, _)| *number);
        let file = match free {
            Some(file) => file,
            None => self.add_file(bytes)?,
        };
        self.marked = None;
        if self.params.marks_end {
            // Recovery expects an end mark there as soon as the state file names the file.
            self.mark_end_at(Place { file, offset: 0 })?;
            let used = self.files.get_mut(&file).expect("it was just chosen");
            used.file.sync().map_err(LogError::disk("syncing a file"))?;
        }
        // The mark lets recovery notice if the whole file is lost.
        (self.state.marks.file, self.state.marks.file_bytes) = (file, self.files[&file].bytes);
        self.save_marks()?;
        Ok(Place { file, offset: 0 })
    }

    /// Adds a file of at least `least` bytes. If the disk has no room for the usual length, a
    /// shorter file will do.
    fn add_file(&mut self, least: u64) -> Result<u32, LogError> {
        let all_bytes = self.all_bytes();
        let wanted = all_bytes.min(DOUBLING_BYTES).max(all_bytes / 4);
        let wanted = wanted.next_multiple_of(4096).max(FIRST_FILE_BYTES);
        let mut bytes = least.max(wanted.min(self.params.file_bytes));
        let recent = self.spans.iter().rev().take(15).map(|span| span.bytes).chain([least]);
        let are_long = recent.clone().sum::<u64>() / recent.count() as u64 >= LONG_BATCH_BYTES;
        self.grow_reserve(all_bytes + bytes);
        loop {
            match self.add_file_of(bytes, are_long) {
                Err(LogError::Full { .. }) if bytes > least.max(SHORT_FILE_BYTES) => {
                    bytes = (bytes / 8).next_multiple_of(4096).max(least.max(SHORT_FILE_BYTES));
                }
                added => return added,
            }
        }
    }

    /// How long all files are together.
    fn all_bytes(&self) -> u64 {
        self.files.values().map(|used| used.bytes).sum()
    }

    fn add_file_of(&mut self, bytes: u64, is_reserved: bool) -> Result<u32, LogError> {
        let number = self.files.last_key_value().map_or(1, |(last, _)| last + 1);
        if self.params.total_bytes.is_some_and(|total| self.all_bytes() + bytes > total) {
            let error = io::Error::other("the log has reached its size limit");
            return Err(LogError::Full { error: Arc::new(error) });
        }
        let file = match is_reserved {
            true => self.disk.reserve(&name_of(number), bytes),
            false => self.disk.create(&name_of(number), &[], bytes),
        };
        let file = file.map_err(LogError::disk("creating a file"))?;
        self.files.insert(number, Used { file, bytes, newest: 0, is_dirty: false });
        Ok(number)
    }

    /// Blocks until all appended entries are on stable storage.
    ///
    /// # Errors
    ///
    /// [`LogError::Unsure`]: the entries may or may not be stored; the next call writes them again,
    /// and the log continues. [`LogError::Disk`]: the state of the disk is unknown, and the log has
    /// ended.
    pub fn sync(&mut self) -> Result<(), LogError> {
        let ready = self.go_on();
        let synced = ready.and_then(|()| self.sync_files().map_err(LogError::unsure));
        self.noting(synced)
    }

    fn sync_files(&mut self) -> Result<(), LogError> {
        self.write_again()?;
        for used in self.files.values_mut().filter(|used| used.is_dirty) {
            plant!(self.params, SyncSkipped, continue);
            if let Err(error) = used.file.sync() {
                let error = LogError::disk("syncing a file")(error);
                plant!(self.params, SyncTrusted, return Err(error));
                self.unsynced.tear();
                return Err(error);
            }
            used.is_dirty = false;
        }
        self.unsynced.clear();
        self.synced = self.newest;
        self.needed = self.first_needed();
        Ok(())
    }

    /// Declares that entries up to log index `index` are no longer needed: their files can be
    /// reused after the next [`Log::sync`]. The newest batch stays.
    pub fn release(&mut self, index: u64) {
        while self.spans.len() > 1 && self.spans[0].end() <= index.saturating_add(1) {
            self.spans.pop_front();
        }
    }

    fn first_needed(&self) -> u64 {
        self.spans.front().map_or(0, |span| span.sequence)
    }

    /// Replaces the saved state, and blocks until it is on stable storage. `state` has at most
    /// [`Log::STATE_MAX_BYTES`].
    ///
    /// # Errors
    ///
    /// After an error the disk has the old or the new state. If the error is temporary, save again;
    /// [`LogError::Disk`] ends the log.
    pub fn save_state(&mut self, state: &[u8]) -> Result<(), LogError> {
        assert!(state.len() <= Self::STATE_MAX_BYTES, "{} bytes of state", state.len());
        self.state.bytes = state.to_vec();
        self.save()
    }

    /// The longest state, bytes.
    pub const STATE_MAX_BYTES: usize = state::STATE_MAX_BYTES;

    fn save(&mut self) -> Result<(), LogError> {
        let ready = self.go_on();
        let saved = ready.and_then(|()| self.save_marks());
        self.noting(saved)
    }

    fn save_marks(&mut self) -> Result<(), LogError> {
        self.state.marks = self.marks();
        self.state.save()
    }

    /// The entries from log index `from` on, read from disk one batch at a time.
    pub fn entries(&self, from: u64) -> Entries<'_> {
        Entries { log: self, from, body: Vec::new(), at: 0, index: 0, end: 0 }
    }

    /// The first batches with entries of this range, until they take `bytes` on disk. They can be
    /// read in another thread, while this log goes on.
    ///
    /// # Errors
    ///
    /// A file cannot be opened. The log stays usable.
    pub fn excerpt(&self, indexes: RangeInclusive<u64>, bytes: u64) -> Result<Excerpt, LogError> {
        let first = self.spans.partition_point(|span| span.end() <= *indexes.start());
        let (mut spans, mut files, mut taken_bytes) = (Vec::new(), BTreeMap::new(), 0);
        for span in self.spans.range(first..).take_while(|span| span.first <= *indexes.end()) {
            // Opened here, since the disk would report a file that is removed meanwhile as lost.
            if let btree_map::Entry::Vacant(place) = files.entry(span.place.file) {
                let file = self.disk.open(&name_of(span.place.file));
                place.insert(file.map_err(LogError::disk("opening a file of the log"))?);
            }
            spans.push(*span);
            taken_bytes += span.bytes;
            if taken_bytes >= bytes {
                break;
            }
        }
        let sealer = self.disk.seal().key().map(DataKey::sealer);
        Ok(Excerpt { key: self.state.key, sealer, files, spans })
    }

    /// The error for damage to the batch that holds this entry.
    pub(crate) fn damaged_at(&self, index: u64) -> LogError {
        let span = self.spans.iter().find(|span| span.end() > index);
        let place = span.map_or(Place { file: 0, offset: 0 }, |span| span.place);
        LogError::Damaged { file: name_of(place.file), offset: place.offset, last_good: index - 1 }
    }

    /// Reads the batch of a span.
    pub(crate) fn read_body(&self, span: &Span) -> Result<Vec<u8>, LogError> {
        let place = span.place;
        if let Some(batch) = self.unsynced.torn_batch(place) {
            let header = Header::decode(self.state.key, place, batch).expect("written by this log");
            let body = batch[HEADER_BYTES..][..header.body_bytes as usize].to_vec();
            return self.open_body(&header, span, body);
        }
        let (header, body) = read_batch(&*self.files[&place.file].file, self.state.key, span)?;
        self.open_body(&header, span, body)
    }

    fn open_body(
        &self,
        header: &Header,
        span: &Span,
        mut body: Vec<u8>,
    ) -> Result<Vec<u8>, LogError> {
        if let Some(sealer) = &self.sealer {
            unseal(&mut sealer.borrow_mut(), self.state.key, (header, span), &mut body)?;
        } else if header.is_sealed && matches!(self.disk.seal(), Seal::Blind) {
            return Err(LogError::KeyNeeded);
        }
        Ok(body)
    }
}

fn read_at(file: &dyn File, offset: u64, length: usize) -> Result<Vec<u8>, LogError> {
    let mut bytes = Vec::new();
    crate::scan::resize(&mut bytes, length)?;
    file.read(offset, &mut bytes).map(|()| bytes).map_err(LogError::disk("reading a batch"))
}

/// Reads and checks the batch of a span. Its body may be sealed.
pub(crate) fn read_batch(
    file: &dyn File,
    key: u64,
    span: &Span,
) -> Result<(Header, Vec<u8>), LogError> {
    let place = span.place;
    let header = read_at(file, place.offset, HEADER_BYTES)?;
    let header = Header::decode(key, place, &header).ok_or_else(|| span.damaged())?;
    let body = read_at(file, place.offset + HEADER_BYTES as u64, header.body_bytes as usize)?;
    if header.sequence != span.sequence || !header.fits(key, place, &body) {
        return Err(span.damaged());
    }
    Ok((header, body))
}

pub(crate) fn unseal(
    sealer: &mut Sealer,
    key: u64,
    (header, span): (&Header, &Span),
    body: &mut Vec<u8>,
) -> Result<(), LogError> {
    let context = header.context(key, span.place);
    sealer.open(context.as_flattened(), body).ok_or_else(|| span.damaged())
}
