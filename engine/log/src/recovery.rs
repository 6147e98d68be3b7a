//! Reading a log that was closed, killed or cut off from its power.
//!
//! Every block of every file is searched for a batch. Each batch names its predecessor, so the
//! batches form chains. The newest batch with a complete chain is the end of the log:
//!
//! ```text
//!   on disk:   4 <- 5 <- 6 <- 7    (8 was torn)    9, which names 8
//!   the log:   4 .. 7              9 was never synced: nothing says that 8 was
//! ```
//!
//! Each batch also names the newest batch that was on stable storage when it was written. If the
//! chain ends before the newest batch named in this way, synced data is gone: the log is damaged.
//! Newer batches may have been synced too, so their loss is reported: the log *was cut*.
//!
//! If the only loss is one batch with a whole header, and an end mark follows it, the header tells
//! which entries are gone. Without that mark any number of later batches may be gone too.

use std::cmp::Reverse;
use std::collections::{BTreeMap, VecDeque};
use std::ops::Range;

use quorate_planted::plant;

use crate::batch::{BLOCK_BYTES, ENTRY_HEADER_BYTES, HEADER_BYTES, Header, Place, entry_at};
use crate::disk::File;
use crate::end;
use crate::log::{Log, Params};
use crate::scan::Scan;
use crate::state::Marks;
use crate::{LogError, Sealer};

/// The findings of [`Log::open`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Recovered {
    /// The newest state that was saved; empty if none ever was.
    pub state: Vec<u8>,
    /// True if a broken write after the last entry was cut off. It was either never finished, or
    /// synced and damaged later: the two look alike. Each opening reports it, until the log is
    /// written to or [`Log::accept_cut`] is called.
    pub was_cut: bool,
    /// The write that was cut off, if it is known to be the only one.
    pub lost: Option<LostWrite>,
}

/// The one broken write at the end of a log.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct LostWrite {
    /// The log index of its first entry. If the log has entries from there on, it replaced them.
    pub first: u64,
    /// The log index of its last entry.
    pub last: u64,
    /// The term of that entry, unless the header does not give it.
    pub last_term: Option<u64>,
    /// It is known to have been synced, so it was damaged and not torn.
    pub was_synced: bool,
}

/// The live entries of one batch.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Span {
    pub(crate) sequence: u64,
    pub(crate) place: Place,
    pub(crate) first: u64,
    pub(crate) entries: u64,
    /// The length of the batch with its padding.
    pub(crate) bytes: u64,
}

impl Span {
    /// The log index after its last entry.
    pub(crate) fn end(&self) -> u64 {
        self.first + self.entries
    }

    /// The error for damage to its batch.
    pub(crate) fn damaged(&self) -> LogError {
        let Place { file, offset } = self.place;
        LogError::Damaged { file: crate::log::name_of(file), offset, last_good: self.first - 1 }
    }
}

/// A batch somewhere on disk.
#[derive(Clone, Copy, Debug)]
struct Found {
    header: Header,
    place: Place,
}

/// All batches of all files, by their numbers.
#[derive(Debug, Default)]
struct Batches {
    /// Batches before this one are not needed. At least 1.
    needed: u64,
    /// Once sorted, the newest first. A map would take several times the memory of the open log.
    whole: Vec<Found>,
    /// Batches with a valid header and an invalid body.
    broken: BTreeMap<u64, Found>,
    /// The end marks, each with the highest sequence that it accounts for.
    ends: BTreeMap<Place, u64>,
    /// The ends of the files, where no batch can begin.
    file_ends: Vec<Place>,
    /// With it, a batch is whole only if it can be decrypted.
    sealer: Option<Sealer>,
}

/// The live part of a log.
#[derive(Default)]
pub(crate) struct Chain {
    pub(crate) spans: VecDeque<Span>,
    /// The newest live batch of each file.
    pub(crate) files: BTreeMap<u32, u64>,
    /// Batches that are not known to be synced: number, place and length.
    pub(crate) unsure: Vec<(u64, Place, usize)>,
    /// The newest batch known to be synced, or 0.
    pub(crate) synced: u64,
    /// Where the newest batch ends; none if there is none.
    pub(crate) end: Option<Place>,
    pub(crate) newest: u64,
    /// The highest number of any batch, live or not. New batches get higher numbers.
    pub(crate) highest: u64,
    /// See [`Recovered::lost`].
    pub(crate) lost: Option<LostWrite>,
}

impl Batches {
    /// Finds all batches in these files.
    fn find(
        key: u64,
        files: &BTreeMap<u32, Box<dyn File>>,
        needed: u64,
        sealer: Option<Sealer>,
    ) -> Result<Batches, LogError> {
        let mut batches = Batches { needed, sealer, ..Batches::default() };
        for (number, file) in files {
            batches.search(key, *number, Scan::of(&**file)?)?;
        }
        batches.sort();
        Ok(batches)
    }

    fn add_whole(&mut self, found: Found) -> Result<(), LogError> {
        if self.whole.len() == self.whole.capacity() {
            self.whole.try_reserve_exact(self.whole.len() / 8 + 64).map_err(LogError::no_memory)?;
        }
        self.whole.push(found);
        Ok(())
    }

    /// Of two batches with one number, the one that was found last stays.
    fn sort(&mut self) {
        self.whole.sort_unstable_by_key(|found| Reverse((found.header.sequence, found.place)));
        self.whole.dedup_by_key(|found| found.header.sequence);
    }

    /// The whole batches up to this one, the newest first.
    fn whole_up_to(&self, sequence: u64) -> &[Found] {
        &self.whole[self.whole.partition_point(|found| found.header.sequence > sequence)..]
    }

    fn whole(&self, sequence: u64) -> Option<&Found> {
        self.whole_up_to(sequence).first().filter(|found| found.header.sequence == sequence)
    }

    /// The highest number of any batch; 0 if there is none.
    fn highest(&self) -> u64 {
        let newest = self.whole.first().into_iter().chain(self.broken.values().next_back());
        newest.map(|found| found.header.sequence).max().unwrap_or(0)
    }

    fn search(&mut self, key: u64, number: u32, mut file: Scan<'_>) -> Result<(), LogError> {
        let mut at = 0;
        while let Some(block) = file.get(at..at + BLOCK_BYTES)? {
            let place = Place { file: number, offset: at as u64 };
            let Some(header) = Header::decode(key, place, block) else {
                self.ends.extend(end::decode(key, place, block).map(|mark| (place, mark)));
                at += BLOCK_BYTES;
                continue;
            };
            let start = at + HEADER_BYTES;
            let body = file.get(start..start + header.body_bytes as usize)?;
            let is_whole = body.is_some_and(|body| {
                header.fits(key, place, body)
                    && self.sealer.as_mut().is_none_or(|sealer| {
                        let context = header.context(key, place);
                        sealer.open(context.as_flattened(), &mut body.to_vec()).is_some()
                    })
            });
            let found = Found { header, place };
            if is_whole {
                self.add_whole(found)?;
                at += header.bytes();
            } else {
                self.broken.insert(header.sequence, found);
                at += BLOCK_BYTES;
            }
        }
        self.file_ends.push(Place { file: number, offset: at as u64 });
        Ok(())
    }

    /// True if a batch may have been written after the end of this chain.
    fn was_cut(&self, chain: &Chain, marks: Marks) -> bool {
        let mut known = chain.newest;
        let places = end::places(chain.end, marks.file).filter(|_| marks.has_end);
        for place in places.filter(|place| !self.file_ends.contains(place)) {
            let Some(highest) = self.ends.get(&place) else { return true };
            known = known.max(*highest);
        }
        chain.highest > known
    }

    /// The broken batch after this chain, if the end marks show that no other batch followed.
    fn only_broken(&self, chain: &Chain, marks: Marks) -> Option<Header> {
        let Found { header, place } = *self.broken.get(&chain.highest)?;
        let end = Place { offset: place.offset + header.bytes() as u64, ..place };
        let with_it = Chain { end: Some(end), newest: header.sequence, ..Chain::default() };
        let is_next = header.previous == chain.newest;
        (marks.has_end && is_next && !self.was_cut(&with_it, marks)).then_some(header)
    }

    /// The newest batch with a whole chain, and the first one that is missing of a newer chain.
    fn head(&self) -> (Option<Found>, Option<u64>) {
        let mut missing = None;
        let mut below = u64::MAX;
        while let Some(head) = self.whole_up_to(below - 1).first() {
            match self.missing_before(head) {
                None => return (Some(*head), missing),
                Some(gone) => {
                    missing = missing.or(Some(gone));
                    below = gone;
                }
            }
        }
        (None, missing)
    }

    /// The first batch on the way back from `head` that is needed and not whole.
    fn missing_before(&self, head: &Found) -> Option<u64> {
        let mut at = head;
        while at.header.previous >= self.needed {
            let previous = at.header.previous;
            match self.whole(previous) {
                Some(found) if previous < at.header.sequence => at = found,
                _ => return Some(previous.min(at.header.sequence - 1)),
            }
        }
        None
    }

    /// The newest batch that is known to have been on stable storage.
    fn synced(&self) -> u64 {
        let headers = self.whole.iter().chain(self.broken.values());
        headers.map(|found| found.header.synced).max().unwrap_or(0)
    }
}

/// Finds the log in the files with these numbers.
pub(crate) fn recover(
    key: u64,
    files: &BTreeMap<u32, Box<dyn File>>,
    marks: Marks,
    params: &Params,
) -> Result<(Chain, bool), LogError> {
    let mut batches = Batches::find(key, files, marks.needed.max(1), None)?;
    let (head, missing) = batches.head();
    let newest = head.map_or(0, |head| head.header.sequence);
    let synced = batches.synced().max(marks.synced);
    let ends_broken = batches.whole(batches.highest()).is_none();
    let mut chain = batches.take_chain(head, synced)?;
    let broken = batches.only_broken(&chain, marks).filter(|_| ends_broken);
    let is_last_write = broken.is_some_and(|header| header.sequence == synced);
    let is_damaged = newest < synced && !(is_last_write && params.cuts_last_write);
    plant!(params, DamageCut, is_damaged = false);
    if is_damaged {
        return Err(batches.damaged(missing, newest, &chain));
    }
    let was_cut = batches.was_cut(&chain, marks)
        || !marks.has_end && ends_in_broken_header(key, files, &chain, marks);
    chain.synced = synced.min(newest);
    chain.lost = broken.filter(|_| was_cut).map(|header| LostWrite {
        first: header.first,
        last: header.first + u64::from(header.entries) - 1,
        last_term: (header.last_term > 0).then_some(header.last_term.into()),
        was_synced: is_last_write,
    });
    Ok((chain, was_cut))
}

/// Finds a log by its headers alone, if it ends with the batch that `marks` name as synced. `None`
/// if anything is amiss, or if the files have at most `least_bytes`: then all blocks are searched.
pub(crate) fn skim(
    key: u64,
    files: &BTreeMap<u32, Box<dyn File>>,
    marks: Marks,
    least_bytes: u64,
) -> Option<Chain> {
    let mut batches = Batches { needed: marks.needed.max(1), ..Batches::default() };
    let (mut block, mut all_bytes) = ([0; HEADER_BYTES], 0);
    for (number, file) in files {
        let (mut place, length) = (Place { file: *number, offset: 0 }, file.bytes().ok()?);
        all_bytes += length;
        while place.offset + BLOCK_BYTES as u64 <= length {
            file.read(place.offset, &mut block).ok()?;
            let Some(header) = Header::decode(key, place, &block) else { break };
            let end = place.offset + header.bytes() as u64;
            if header.sequence > marks.synced || end > length {
                return None;
            }
            batches.add_whole(Found { header, place }).ok()?;
            place.offset = end;
        }
    }
    batches.sort();
    let head = batches.head().0.filter(|head| head.header.sequence == marks.synced)?;
    batches.take_chain(Some(head), marks.synced).ok().filter(|_| all_bytes > least_bytes)
}

/// Without end marks, a batch with a damaged header can only be guessed at.
fn ends_in_broken_header(
    key: u64,
    files: &BTreeMap<u32, Box<dyn File>>,
    chain: &Chain,
    marks: Marks,
) -> bool {
    end::places(chain.end, marks.file).any(|place| {
        let mut block = [0; BLOCK_BYTES];
        files.get(&place.file).is_some_and(|file| file.read(place.offset, &mut block).is_ok())
            && Header::decode(key, place, &block).is_none()
            && Header::resembles(&block, chain.newest)
    })
}

/// All unbroken chains of a possibly damaged log, newest first. Each but the last begins after a
/// missing batch.
pub(crate) fn parts(
    key: u64,
    files: &BTreeMap<u32, Box<dyn File>>,
    marks: Marks,
    sealer: Option<Sealer>,
) -> Result<Vec<Chain>, LogError> {
    let oldest = marks.needed.max(1);
    let batches = Batches::find(key, files, oldest, sealer)?;
    let (mut found, mut below) = (Vec::new(), u64::MAX);
    while let older @ [head, ..] = batches.whole_up_to(below - 1)
        && head.header.sequence >= oldest
    {
        let mut first = head.header;
        while let Some(before) = batches.whole(first.previous)
            && (oldest..first.sequence).contains(&first.previous)
        {
            first = before.header;
        }
        below = first.sequence;
        let whole = older[..older.len() - batches.whole_up_to(below - 1).len()].to_vec();
        let mut part = Batches { needed: below, whole, ..Batches::default() };
        found.push(Chain { highest: batches.highest(), ..part.take_chain(Some(*head), u64::MAX)? });
    }
    Ok(found)
}

impl Batches {
    /// Replays the chain that ends with `head`, from its start. It uses up the whole batches, whose
    /// memory serves for the chain.
    fn take_chain(&mut self, head: Option<Found>, synced: u64) -> Result<Chain, LogError> {
        let mut chain = Chain { highest: self.highest(), synced, ..Chain::default() };
        let Some(head) = head else { return Ok(chain) };
        let (mut way, mut next) = (std::mem::take(&mut self.whole), Some(head.header.sequence));
        way.retain(|Found { header, .. }| {
            let is_next = next == Some(header.sequence);
            if is_next {
                next = Some(header.previous).filter(|before| *before >= self.needed);
            }
            is_next
        });
        assert_eq!(next, None, "the way back was looked at");
        while let Some(Found { header, place }) = way.pop() {
            if chain.spans.len() == chain.spans.capacity() {
                way.shrink_to_fit();
                chain.spans.try_reserve(1).map_err(LogError::no_memory)?;
            }
            chain.files.insert(place.file, header.sequence);
            if header.sequence > synced {
                chain.unsure.push((header.sequence, place, header.bytes()));
            }
            let span = Span {
                sequence: header.sequence,
                place,
                first: header.first,
                entries: header.entries.into(),
                bytes: header.bytes() as u64,
            };
            if !add(&mut chain.spans, span, header.is_anew) {
                return Err(damaged_at(place, chain.spans.back().map_or(0, |last| last.end() - 1)));
            }
        }
        let Place { file, offset } = head.place;
        chain.end = Some(Place { file, offset: offset + head.header.bytes() as u64 });
        chain.newest = head.header.sequence;
        Ok(chain)
    }

    fn damaged(&self, missing: Option<u64>, newest: u64, chain: &Chain) -> LogError {
        let last_good = chain.spans.back().map_or(0, |last| last.end() - 1);
        let missing = missing.unwrap_or(newest + 1);
        // A batch without a valid header was where its predecessor ends, or in a lost file.
        let place = self.broken.get(&missing).map(|found| found.place).or(chain.end);
        damaged_at(place.unwrap_or(Place { file: 0, offset: 0 }), last_good)
    }
}

fn damaged_at(place: Place, last_good: u64) -> LogError {
    LogError::Damaged { file: crate::log::name_of(place.file), offset: place.offset, last_good }
}

/// Adds a newer batch, which may replace the last entries. False if it leaves a gap.
pub(crate) fn add(spans: &mut VecDeque<Span>, span: Span, is_anew: bool) -> bool {
    if is_anew {
        spans.clear();
    }
    while spans.back().is_some_and(|last| last.first >= span.first) {
        spans.pop_back();
    }
    if let Some(last) = spans.back_mut() {
        if last.end() < span.first {
            return false;
        }
        last.entries = span.first - last.first;
    }
    spans.push_back(span);
    true
}

/// An iterator that reads entries from disk and checks them again: see [`Log::entries`].
#[derive(Debug)]
pub struct Entries<'l> {
    pub(crate) log: &'l Log,
    pub(crate) from: u64,
    /// The current batch's body, the offset in it, and the log index at that offset.
    pub(crate) body: Vec<u8>,
    pub(crate) at: usize,
    pub(crate) index: u64,
    pub(crate) end: u64,
}

impl Entries<'_> {
    /// The bytes of the entry that was just passed. A batch's only entry needs no new memory.
    fn take(&mut self, bytes: Range<usize>) -> Vec<u8> {
        if self.index < self.end || bytes != (ENTRY_HEADER_BYTES..self.body.len()) {
            return self.body[bytes].to_vec();
        }
        self.body.drain(..bytes.start);
        std::mem::take(&mut self.body)
    }
}

impl Iterator for Entries<'_> {
    /// Log index, term and bytes.
    type Item = Result<(u64, u64, Vec<u8>), LogError>;

    fn next(&mut self) -> Option<Self::Item> {
        loop {
            if self.index == self.end {
                let (spans, done) = (&self.log.spans, self.from.max(self.end));
                let span = *spans.get(spans.partition_point(|span| span.end() <= done))?;
                match self.log.read_body(&span) {
                    Ok(body) => self.body = body,
                    Err(error) => {
                        self.from = u64::MAX; // nothing more comes
                        return Some(Err(error));
                    }
                }
                (self.at, self.index, self.end) = (0, span.first, span.end());
            }
            let Some((term, bytes)) = entry_at(&self.body, self.at) else {
                let (from, index) = (self.from, self.index);
                (self.from, self.index, self.end) = (u64::MAX, 0, 0);
                return Some(Err(self.log.damaged_at(index.max(from))));
            };
            (self.at, self.index) = (bytes.end, self.index + 1);
            if self.index > self.from {
                return Some(Ok((self.index - 1, term, self.take(bytes))));
            }
        }
    }
}
