//! Writing an image, piece by piece, from a pinned version.
//!
//! The stream holds a version, which never changes, and a *section*: the place in the grammar where
//! the next piece starts. Each section knows how to write as much of itself as fits and which
//! section comes next. Invariant: the pieces are a function of the version and of the limits given.

use std::ops::Bound;
use std::sync::Arc;

use quorate_schema::bytes::Writer;
use quorate_schema::{ClassId, Dictionary};

use super::class::Sums;
use super::piece::{FRAME_BYTES, Row};
use super::regrouped::Regrouped;
use super::{MAGIC, SMALL_OBJECTS, VERSION, id_bytes, ordered, replicated};
use crate::certify::{Generation, History};
use crate::digest::{free_digest, record_digest};
use crate::keys::total_bytes;
use crate::outcome::ExactlyOnce;
use crate::room::Usage;
use crate::store::{self, ClassView, HeldSnapshot, KeyBytes, REPLICATED};
use crate::writer::{Held, Pressure};
use crate::{Index, dictionary_digest};

/// An image that is being written: the pinned state at one log index. Commits continue meanwhile;
/// the data that they replace stays in memory as long as the stream lives.
///
/// Dropping it may free the data that no other reader holds.
pub struct ImageStream {
    pub(super) dictionary: Arc<Dictionary>,
    version: HeldSnapshot,
    pub(super) exactly_once: ExactlyOnce,
    history: History,
    live_bytes: u64,
    pressure: Pressure,
    objects: u64,
    /// See [`ImageStream::work`].
    work: u64,
    row: Row,
    section: Section,
    /// By class id, if the image shows other classes as empty.
    chosen: Option<Vec<bool>>,
    /// The version's own dictionary, if the image leaves out its key suffixes.
    suffixed: Option<Arc<Dictionary>>,
    /// The sums of the written data, if they differ from the version's.
    sums: Sums,
}

/// The place where the next piece starts.
#[derive(Debug)]
enum Section {
    Head,
    Class(ClassId),
    Free { class: ClassId, next: u64 },
    Records { class: ClassId, next: u64 },
    Entries { class: ClassId, position: usize, after: Option<(KeyBytes, u64)> },
    Regrouped { entries: Arc<Regrouped>, next: usize },
    ExactlyOnce,
    Origin { after: Option<u128> },
    Fates { origin: u128, next: u64 },
    History,
    Generation(usize),
    Points { generation: usize, next: usize },
    Ordered { generation: usize, next: usize },
    End,
    Nothing,
}

/// A piece being written, and how much may still go into it.
///
/// A piece without objects accepts any size, so that every piece makes progress.
struct Piece {
    to: Writer,
    max_bytes: usize,
    /// How many small objects it may hold.
    room: usize,
    has_objects: bool,
    /// See [`ImageStream::sums`]; with this piece.
    sums: Sums,
}

impl Piece {
    /// True if `bytes` that are not an object still fit.
    fn takes(&self, bytes: usize) -> bool {
        !self.has_objects || self.to.len() + bytes <= self.max_bytes
    }

    /// True if an object still fits. It is then counted, and the caller must add it.
    fn takes_object(&mut self, bytes: usize, small_objects: usize) -> bool {
        if !self.takes(bytes) || (self.has_objects && self.room < small_objects) {
            return false;
        }
        self.room = self.room.saturating_sub(small_objects);
        self.has_objects = true;
        true
    }

    /// Writes a run of items and returns how many fitted. An empty run writes nothing.
    fn run<T>(
        &mut self,
        items: impl Iterator<Item = T>,
        size: impl Fn(&T) -> (usize, usize),
        mut put: impl FnMut(&mut Writer, T),
    ) -> usize {
        let at = self.to.len();
        let mut count: u32 = 0;
        for item in items {
            let (bytes, small_objects) = size(&item);
            let count_bytes = if count == 0 { 4 } else { 0 };
            if !self.takes_object(count_bytes + bytes, small_objects) {
                break;
            }
            if count == 0 {
                self.to.u32(0);
            }
            put(&mut self.to, item);
            count += 1;
        }
        if count > 0 {
            self.to.set_u32(at, count);
        }
        count as usize
    }
}

impl ImageStream {
    /// The size of its records.
    pub(crate) fn usage(&self) -> Usage {
        Usage { used_bytes: self.version.meta.used_bytes, live_bytes: self.live_bytes }
    }

    /// Tells when the old versions that it keeps become many.
    #[doc(hidden)]
    pub fn pressure(&self) -> Pressure {
        self.pressure.clone()
    }

    pub(crate) fn new(dictionary: Arc<Dictionary>, held: Held) -> ImageStream {
        let Held { version, exactly_once, history, live_bytes, pressure } = held;
        let end = history.generations.last().map(|newest| newest.end);
        debug_assert_eq!(end, Some(version.meta.index), "the history of another version");
        let (row, section) = (Row::default(), Section::Head);
        let (objects, work, chosen, sums) = (0, 0, None, Sums::default());
        let mut stream = ImageStream {
            dictionary,
            version,
            exactly_once,
            history,
            live_bytes,
            pressure,
            objects,
            work,
            row,
            section,
            chosen,
            suffixed: None,
            sums,
        };
        stream.objects = stream.count_objects();
        stream
    }

    /// True if its history has the emptying of a class.
    #[doc(hidden)]
    pub fn has_emptying(&self) -> bool {
        let any = &crate::certify::ages::ANY_EMPTYING;
        self.history.generations.iter().any(|it| it.range_written_after(any, Index(0)))
    }

    /// The same image without the certifier's history. Where it is installed, transactions that
    /// began before it end with `SnapshotTooOld` if they write.
    #[must_use]
    pub fn without_history(mut self) -> ImageStream {
        self.history = History::none(self.index());
        self.objects = self.count_objects();
        self
    }

    /// Includes only the records of these classes, by class id. Call it before the first piece.
    pub(crate) fn choose(&mut self, chosen: Vec<bool>) {
        assert!(matches!(self.section, Section::Head), "chosen in {:?}", self.section);
        debug_assert_eq!(
            chosen.len(),
            self.dictionary.classes().len(),
            "a choice of another schema"
        );
        self.chosen = Some(chosen);
        self.objects = self.count_objects();
    }

    /// Writes the image for `plain`, its dictionary without the key suffixes. Call it before the
    /// first piece.
    pub(crate) fn leave_out_key_suffixes(&mut self, plain: &Arc<Dictionary>) {
        assert!(matches!(self.section, Section::Head), "left out in {:?}", self.section);
        if self.dictionary.has_key_suffixes() {
            self.suffixed = Some(std::mem::replace(&mut self.dictionary, Arc::clone(plain)));
        }
    }

    /// The version's sums cover all classes, and its keys with their suffixes.
    fn has_own_sums(&self) -> bool {
        self.chosen.is_some() || self.suffixed.is_some()
    }

    fn is_chosen(&self, class: ClassId) -> bool {
        self.chosen.as_ref().is_none_or(|chosen| chosen[class.0 as usize])
    }

    pub(crate) fn table(&self, class: ClassId) -> ClassView<'_> {
        ClassView::new(self.version.reader(REPLICATED), class)
    }

    fn count_objects(&self) -> u64 {
        let chosen = replicated(&self.dictionary).filter(|class| self.is_chosen(class.id));
        let classes = chosen.map(|class| {
            let table = self.table(class.id);
            table.free_places()
                + table.records() * (1 + ordered(&self.dictionary, class).count() as u64)
        });
        let generations = self.history.generations.iter();
        let rows = generations.map(|old| (1 + old.points.len() + old.ordered.len()) as u64);
        classes.sum::<u64>() + self.exactly_once.len() + rows.sum::<u64>()
    }

    /// The dictionary of its records.
    pub fn dictionary(&self) -> &Dictionary {
        &self.dictionary
    }

    /// The log index of its state.
    pub fn index(&self) -> Index {
        self.version.meta.index
    }

    /// The [state hash](crate::Database::state_hash) at that log index.
    pub fn state_hash(&self) -> u128 {
        store::state_hash(&self.dictionary, &self.version.meta, self.version.reader(REPLICATED))
    }

    /// How many objects it holds in all: records, free places, index entries, rows of the
    /// exactly-once table and of the certifier's history.
    pub fn objects(&self) -> u64 {
        self.objects
    }

    /// An estimate of the bytes of all pieces together, for progress reports. It is too high by at
    /// most the keys of the indexes, and does not count the frames of pieces, 12 bytes each.
    pub fn total_bytes(&self) -> u64 {
        let mut bytes = self.version.meta.used_bytes;
        for class in replicated(&self.dictionary) {
            let table = self.table(class.id);
            let records = table.records();
            let entries: u64 = (0..class.indexes.len()).map(|at| table.entries(at)).sum();
            // The formula counts 64 for a record and 48 for an entry; see `keys`.
            let counted = 64 * records + 48 * entries;
            let ids =
                id_bytes(table.next_id()) as u64 * ordered(&self.dictionary, class).count() as u64;
            bytes = bytes.saturating_sub(counted) + records * (20 + ids);
            bytes += 8 * table.free_places();
        }
        let generations = self.history.generations.iter();
        let rows =
            generations.map(|old| 16 * old.points.len() as u64 + 28 * old.ordered.len() as u64);
        bytes + 16 * self.exactly_once.len() + rows.sum::<u64>()
    }

    /// The work done for the pieces so far, regardless of their bytes: two units for each record,
    /// one for each smaller object.
    pub fn work(&self) -> u64 {
        self.work
    }

    /// The next piece; None after the last. A piece has at most `max_objects` records, or twice as
    /// many smaller objects (index entries, free places, rows of tables), and at most `max_bytes`
    /// bytes. It always has at least one object, however big.
    ///
    /// The same state and limits give the same pieces.
    pub fn next_piece(&mut self, max_objects: usize, max_bytes: usize) -> Option<Arc<[u8]>> {
        if matches!(self.section, Section::Nothing) {
            return None;
        }
        let capacity_bytes = max_bytes.min(1 << 20);
        let room = max_objects.max(1).saturating_mul(SMALL_OBJECTS);
        let mut piece = Piece {
            to: self.row.begin(capacity_bytes),
            max_bytes: max_bytes.saturating_sub(4),
            room,
            has_objects: false,
            sums: self.sums,
        };
        while !matches!(self.section, Section::Nothing) && self.write_section(&mut piece) {}
        self.sums = piece.sums;
        self.work += (room - piece.room) as u64;
        debug_assert!(piece.to.len() + 4 > FRAME_BYTES, "a piece holds something");
        Some(self.row.end(piece.to).into())
    }

    /// Writes as much of the present section as fits; true if all of it did.
    fn write_section(&mut self, piece: &mut Piece) -> bool {
        let next = match &self.section {
            Section::Head => self.head(piece),
            Section::Class(class) => self.class(piece, *class),
            Section::Free { class, next } => self.free(piece, *class, *next),
            Section::Records { class, next } => self.records(piece, *class, *next),
            Section::Entries { class, position, after } => {
                self.entries(piece, *class, *position, after.clone())
            }
            Section::Regrouped { entries, next } => self.regrouped(piece, entries, *next),
            Section::ExactlyOnce => self.exactly_once(piece),
            Section::Origin { after } => self.origin(piece, *after),
            Section::Fates { origin, next } => self.fates(piece, *origin, *next),
            Section::History => self.history(piece),
            Section::Generation(at) => self.generation(piece, *at),
            Section::Points { generation, next } => self.points(piece, *generation, *next),
            Section::Ordered { generation, next } => self.ordered(piece, *generation, *next),
            Section::End => self.end(piece),
            Section::Nothing => Step::Full,
        };
        match next {
            Step::Full => false,
            Step::Part(section) => {
                self.section = section;
                false
            }
            Step::Done(section) => {
                self.section = section;
                true
            }
        }
    }

    fn head(&self, piece: &mut Piece) -> Step {
        debug_assert!(!piece.has_objects, "the head must come first");
        piece.to.raw(MAGIC);
        piece.to.u32(VERSION);
        piece.to.u128(dictionary_digest(&self.dictionary));
        piece.to.u64(self.version.meta.index.0);
        piece.to.u64(self.objects);
        Step::Done(self.class_after(None))
    }

    fn class_after(&self, before: Option<ClassId>) -> Section {
        let mut later = replicated(&self.dictionary).filter(|class| Some(class.id) > before);
        later.next().map_or(Section::ExactlyOnce, |class| Section::Class(class.id))
    }

    fn class(&self, piece: &mut Piece, class: ClassId) -> Step {
        debug_assert!(!self.dictionary.classes()[class.0 as usize].local, "{class:?} is local");
        let table = self.table(class);
        if !piece.takes(4 * 8) {
            return Step::Full;
        }
        if !self.is_chosen(class) {
            [1, 1, 0, 0].into_iter().for_each(|number| piece.to.u64(number)); // as when it was new
            return Step::Done(self.class_after(Some(class)));
        }
        piece.to.u64(table.next_id());
        piece.to.u64(table.next_autoid());
        piece.to.u64(table.free_places());
        piece.to.u64(table.records());
        Step::Done(self.free_from(class, 0))
    }

    fn free_from(&self, class: ClassId, next: u64) -> Section {
        if next < self.table(class).free_places() {
            return Section::Free { class, next };
        }
        if self.table(class).records() == 0 {
            return self.class_after(Some(class));
        }
        Section::Records { class, next: 0 }
    }

    fn free(&self, piece: &mut Piece, class: ClassId, next: u64) -> Step {
        debug_assert!(next < self.table(class).free_places(), "{class:?} has no free place {next}");
        let items = self.table(class).free_from(next);
        let count = piece.run(items, |_| (8, 1), |to, id| to.u64(id));
        if count == 0 {
            return Step::Full;
        }
        if self.has_own_sums() {
            for (position, id) in (next..).zip(self.table(class).free_from(next).take(count)) {
                piece.sums.add(0, free_digest(class, position, id));
            }
        }
        let later = self.free_from(class, next + count as u64);
        step(matches!(later, Section::Free { .. }), later)
    }

    fn records(&self, piece: &mut Piece, class: ClassId, next: u64) -> Step {
        debug_assert!(self.table(class).record_from(next).is_some(), "no record from {next} on");
        let table = self.table(class);
        // The receiver makes the entries of elements with their records, between its heartbeats.
        let indexes = self.dictionary.classes()[class.0 as usize].indexes.iter().enumerate();
        let by_element = indexes.filter(|(_, index)| self.dictionary.is_by_element(index));
        let entries: u64 = by_element.map(|(position, _)| table.entries(position)).sum();
        let objects = SMALL_OBJECTS + (entries / table.records()) as usize;
        let mut last = 0;
        let count = piece.run(
            table.records_from(next),
            |(_, record)| (8 + 8 + 4 + record.image.len(), objects),
            |to, (id, record)| {
                to.u64(id);
                to.u64(record.creation);
                to.bytes(record.image);
                last = id;
            },
        );
        if count == 0 {
            return Step::Full;
        }
        if self.has_own_sums() {
            let declared = &self.dictionary.classes()[class.0 as usize];
            for (id, record) in table.records_from(next).take(count) {
                let bytes = total_bytes(&self.dictionary, declared, record.image);
                piece.sums.add(bytes, record_digest(class, id, record.creation, record.image));
            }
        }
        if table.record_up_to(u64::MAX).is_some_and(|(id, _)| id > last) {
            return Step::Part(Section::Records { class, next: last + 1 });
        }
        Step::Done(self.index_after(class, None))
    }

    fn index_after(&self, class: ClassId, before: Option<usize>) -> Section {
        let mut later = ordered(&self.dictionary, &self.dictionary.classes()[class.0 as usize]);
        match later.find(|position| Some(*position) > before) {
            Some(position) => Section::Entries { class, position, after: None },
            None => self.class_after(Some(class)),
        }
    }

    fn entries(
        &self,
        piece: &mut Piece,
        class: ClassId,
        position: usize,
        after: Option<(KeyBytes, u64)>,
    ) -> Step {
        let table = self.table(class);
        if let Some(suffixed) = &self.suffixed
            && let Some(read) = Regrouped::read(suffixed, &table, (class, position), after.as_ref())
        {
            return Step::Done(Section::Regrouped { entries: Arc::new(read), next: 0 });
        }
        let id_bytes = id_bytes(table.next_id());
        let mut entries = table.ordered(position);
        let mut is_there = match &after {
            Some((key, id)) => entries.seek(key, *id, false),
            None => entries.first(),
        };
        let mut written = None;
        let ids = std::iter::from_fn(|| {
            // Each entry is fetched before it is known whether it fits.
            if written.is_some() {
                is_there = entries.next();
            }
            let id = entries.id().filter(|_| is_there)?;
            written = Some(id);
            Some(id)
        });
        let count =
            piece.run(ids, |_| (id_bytes, 1), |to, id| to.raw(&id.to_le_bytes()[..id_bytes]));
        if count == 0 {
            return Step::Full;
        }
        if !is_there {
            return Step::Done(self.index_after(class, Some(position)));
        }
        // The iterator is at the first entry that did not fit.
        entries.prev();
        let id = entries.id().expect("some were written");
        let after = Some((KeyBytes::from(entries.key()), id));
        Step::Part(Section::Entries { class, position, after })
    }

    fn regrouped(&self, piece: &mut Piece, entries: &Arc<Regrouped>, next: usize) -> Step {
        let Regrouped { class, position, ref ids, ref last } = **entries;
        let id_bytes = id_bytes(self.table(class).next_id());
        let put = |to: &mut Writer, id: &u64| to.raw(&id.to_le_bytes()[..id_bytes]);
        let count = piece.run(ids[next..].iter(), |_| (id_bytes, 1), put);
        if count == 0 {
            return Step::Full;
        }
        if next + count < ids.len() {
            let entries = Arc::clone(entries);
            return Step::Part(Section::Regrouped { entries, next: next + count });
        }
        Step::Done(match last {
            Some(_) => Section::Entries { class, position, after: last.clone() },
            None => self.index_after(class, Some(position)),
        })
    }

    fn exactly_once(&self, piece: &mut Piece) -> Step {
        if !piece.takes(4) {
            return Step::Full;
        }
        let origins = self.exactly_once.origins.len();
        piece.to.u32(u32::try_from(origins).expect("bounded by ORIGINS_MAX"));
        Step::Done(self.origin_after(None))
    }

    fn origin_after(&self, after: Option<u128>) -> Section {
        let more = match (self.exactly_once.origins.last_key_value(), after) {
            (Some((last, _)), Some(after)) => *last > after,
            (last, _) => last.is_some(),
        };
        if more { Section::Origin { after } } else { Section::History }
    }

    fn origin(&self, piece: &mut Piece, after: Option<u128>) -> Step {
        let low = after.map_or(Bound::Unbounded, Bound::Excluded);
        let mut later = self.exactly_once.origins.range((low, Bound::Unbounded));
        let (number, origin) = later.next().expect("the section starts only if there is one");
        if !piece.takes_object(16 + 8 + 8 + 8, 1) {
            return Step::Full;
        }
        piece.to.u128(*number);
        piece.to.u64(origin.low_water);
        piece.to.u64(origin.last.0);
        piece.to.u64(origin.fates().len() as u64);
        if origin.fates().is_empty() {
            return Step::Done(self.origin_after(Some(*number)));
        }
        Step::Done(Section::Fates { origin: *number, next: 0 })
    }

    fn fates(&self, piece: &mut Piece, origin: u128, next: u64) -> Step {
        let fates = self.exactly_once.origins[&origin].fates();
        debug_assert!(fates.iter_from(next).next().is_some(), "no outcome from {next} on");
        let mut last = 0;
        let count = piece.run(
            fates.iter_from(next),
            |_| (16, 1),
            |to, (sequence, fate)| {
                to.u64(sequence);
                to.u64(fate.to_number());
                last = sequence;
            },
        );
        if count == 0 {
            return Step::Full;
        }
        if fates.iter().next_back().is_some_and(|(sequence, _)| sequence > last) {
            return Step::Part(Section::Fates { origin, next: last + 1 });
        }
        Step::Done(self.origin_after(Some(origin)))
    }

    fn history(&self, piece: &mut Piece) -> Step {
        if !piece.takes(8) {
            return Step::Full;
        }
        piece.to.u64(self.history.generations.len() as u64);
        Step::Done(Section::Generation(0))
    }

    fn generation(&self, piece: &mut Piece, at: usize) -> Step {
        let Some(generation) = self.history.generations.get(at) else {
            return Step::Done(Section::End);
        };
        if !piece.takes_object(5 * 8, 1) {
            return Step::Full;
        }
        let Generation { start, end, points, ordered, noted } = &**generation;
        piece.to.u64(start.0);
        piece.to.u64(end.0);
        piece.to.u64(points.len() as u64);
        piece.to.u64(ordered.len() as u64);
        piece.to.u64(*noted);
        Step::Done(self.points_from(at, 0))
    }

    fn points_from(&self, generation: usize, next: usize) -> Section {
        if next < self.history.generations[generation].points.len() {
            return Section::Points { generation, next };
        }
        self.ordered_from(generation, 0)
    }

    fn points(&self, piece: &mut Piece, generation: usize, next: usize) -> Step {
        let points = &self.history.generations[generation].points[next..];
        debug_assert!(!points.is_empty(), "generation {generation} has no point {next}");
        let count = piece.run(
            points.iter(),
            |_| (16, 1),
            |to, (point, index)| {
                to.u64(*point);
                to.u64(index.0);
            },
        );
        if count == 0 {
            return Step::Full;
        }
        let later = self.points_from(generation, next + count);
        step(count < points.len(), later)
    }

    fn ordered_from(&self, generation: usize, next: usize) -> Section {
        if next < self.history.generations[generation].ordered.len() {
            return Section::Ordered { generation, next };
        }
        Section::Generation(generation + 1)
    }

    fn ordered(&self, piece: &mut Piece, generation: usize, next: usize) -> Step {
        let ordered = &self.history.generations[generation].ordered[next..];
        debug_assert!(!ordered.is_empty(), "generation {generation} has no key {next}");
        let count = piece.run(
            ordered.iter(),
            |_| (28, 1),
            |to, ((key_index, prefix), index)| {
                to.u32(key_index.0);
                to.raw(prefix);
                to.u64(index.0);
            },
        );
        if count == 0 {
            return Step::Full;
        }
        let later = self.ordered_from(generation, next + count);
        step(count < ordered.len(), later)
    }

    fn end(&self, piece: &mut Piece) -> Step {
        if !piece.takes(8 + 16) {
            return Step::Full;
        }
        let all = Sums { bytes: self.version.meta.used_bytes, digest: self.version.meta.digest };
        let sums = if self.has_own_sums() { piece.sums } else { all };
        piece.to.u64(sums.bytes);
        piece.to.u128(sums.digest);
        Step::Done(Section::Nothing)
    }
}

/// How far a section came.
enum Step {
    /// Nothing of it fitted.
    Full,
    /// The piece is full, and the section goes on.
    Part(Section),
    /// All of it is written.
    Done(Section),
}

fn step(is_part: bool, section: Section) -> Step {
    if is_part { Step::Part(section) } else { Step::Done(section) }
}

impl std::fmt::Debug for ImageStream {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let (index, section) = (self.index(), &self.section);
        f.debug_struct("ImageStream").field("index", &index).field("section", section).finish()
    }
}
