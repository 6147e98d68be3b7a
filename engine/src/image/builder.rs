//! Building the tables of an image, piece by piece.
//!
//! The builder follows the grammar in the module `image`: it knows the next section and its length,
//! and refuses everything else. Tables, indexes and sums grow with each piece, so the last piece
//! costs no more than any other.
//!
//! A piece is first checked, which needs no region, and then stored (`filling`). So one thread can
//! check the next pieces while another one stores.

pub(super) mod filling;

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use quorate_schema::bytes::{Malformed, Reader};
use quorate_schema::{ClassDef, Dictionary};
use quorate_store::{CREATION_MAX, Region, loading};

use self::filling::{Content, Part, fill};
use super::class::{ClassBuilder, Sums};
use super::piece::Row;
use super::{MAGIC, VERSION};
use crate::certify::{BOUNDARY, Generation, History, key_prefix};
use crate::database::Shared;
use crate::outcome::{ExactlyOnce, Fate, ORIGINS_MAX, Origin};
use crate::room::Usage;
use crate::store::{self, Root, Tallies};
use crate::writer::Built;
use crate::{ImageError, Index, MemoryBudget, dictionary_digest, stages};

/// An image that is being received. It is built beside the database without changing it; when it is
/// complete, [`Applier::install_built`](crate::Applier::install_built) switches to it.
///
/// Dropping it before that frees its data, in time linear in the data.
#[derive(Debug)]
pub struct ImageBuilder {
    dictionary: Arc<Dictionary>,
    row: Row,
    expected: Expected,
    root: Root,
    /// None if there is no memory for it.
    region: Option<Region>,
    counted: Counted,
    /// By class: the position of its clustering index.
    clustering: Vec<Option<usize>>,
    /// The checked parts of the current piece.
    parts: Vec<Part>,
    exactly_once: ExactlyOnce,
    sums: Sums,
    tallies: Tallies,
    history: History,
    /// The limit of this database for its history.
    history_bytes: u64,
    objects: u64,
    objects_in_head: u64,
    failed: Option<ImageError>,
}

/// A builder's share of the memory that its database reports.
#[derive(Debug, Default)]
struct Counted {
    all_bytes: Arc<AtomicU64>,
    own_bytes: u64,
}

impl Counted {
    fn set(&mut self, bytes: u64) {
        let growth = bytes.wrapping_sub(std::mem::replace(&mut self.own_bytes, bytes));
        self.all_bytes.fetch_add(growth, Ordering::Relaxed);
    }
}

impl Drop for Counted {
    fn drop(&mut self) {
        self.set(0);
    }
}

/// The section that must come next.
#[derive(Debug)]
enum Expected {
    Head,
    /// The head of the class at this position of the dictionary.
    Class(usize),
    Tables(usize, Box<ClassBuilder>, Table),
    ExactlyOnce,
    Origin {
        missing: u32,
    },
    Fates {
        origin: u128,
        missing: u64,
        least: u64,
        origins: u32,
    },
    History,
    Generation {
        missing: u64,
    },
    Rows {
        generation: Box<Generation>,
        points: u64,
        ordered: u64,
        missing: u64,
    },
    End,
    Nothing,
}

/// The list of a class that is being read.
#[derive(Clone, Copy, Debug)]
enum Table {
    Free,
    Records,
    Entries(usize),
}

impl ImageBuilder {
    pub(crate) fn new(dictionary: Arc<Dictionary>, shared: &Shared) -> ImageBuilder {
        // Only the program's own view of a dictionary says which classes are clustered.
        let seen = shared.dictionaries.seen(&dictionary);
        let region = loading(|| shared.empty_region(&seen)).ok();
        let clustering = |class| store::clustering_position(region.as_ref()?.reader(), class);
        ImageBuilder {
            root: Root::default(),
            clustering: dictionary.classes().iter().map(clustering).collect(),
            region,
            counted: Counted { all_bytes: Arc::clone(&shared.loading_bytes), own_bytes: 0 },
            parts: Vec::new(),
            exactly_once: ExactlyOnce::default(),
            dictionary,
            row: Row::default(),
            expected: Expected::Head,
            sums: Sums::default(),
            tallies: Tallies::default(),
            history: History { generations: Vec::new() },
            history_bytes: shared.params.history_bytes,
            objects: 0,
            objects_in_head: 0,
            failed: None,
        }
    }

    /// The bytes that the records so far take of
    /// [`Applier::allowed_bytes`](crate::Applier::allowed_bytes). The builder does not check that.
    pub fn used_bytes(&self) -> u64 {
        self.root.used_bytes.max(self.sums.bytes)
    }

    pub(crate) fn usage(&self) -> Usage {
        let live_bytes = self.region.as_ref().map_or(0, |region| region.memory().live_bytes());
        Usage { used_bytes: self.used_bytes(), live_bytes }
    }

    /// A builder that is complete already.
    pub(super) fn complete(dictionary: Arc<Dictionary>, built: Built) -> ImageBuilder {
        let Built { region, root, tallies, exactly_once, history } = built;
        ImageBuilder {
            dictionary,
            row: Row::default(),
            expected: Expected::Nothing,
            root,
            region: Some(region),
            counted: Counted::default(),
            clustering: Vec::new(),
            parts: Vec::new(),
            exactly_once,
            sums: Sums::default(),
            tallies,
            history,
            history_bytes: u64::MAX,
            objects: 0,
            objects_in_head: 0,
            failed: None,
        }
    }

    /// Adds the next piece. Pieces must come in order, each once, and all from one image.
    ///
    /// Takes time linear in the piece (times the logarithm of the data so far). Nothing is trusted:
    /// damaged bytes, pieces out of order or of another image, and contents that no database can
    /// have are errors. After an error the builder is unusable and returns the same error for every
    /// further piece; the database is unchanged.
    pub fn push(&mut self, piece: &[u8]) -> Result<(), ImageError> {
        if let Some(error) = &self.failed {
            return Err(error.clone());
        }
        let checked = self.check(piece);
        let stored = checked.store(self.region.as_mut(), &self.dictionary);
        self.counted.set(self.region.as_ref().map_or(0, |region| region.memory().touched_bytes));
        stored.inspect_err(|error| self.failed = Some(error.clone()))
    }

    /// [`ImageBuilder::push`] of each piece. The caller's thread reads them, while two others check
    /// and store the earlier ones. Blocks until all are stored, or one is refused.
    pub fn push_all(&mut self, pieces: impl Iterator<Item = Vec<u8>>) -> Result<(), ImageError> {
        if let Some(error) = &self.failed {
            return Err(error.clone());
        }
        let mut region = self.region.take().ok_or(ImageError::Memory)?;
        let (dictionary, prepare_memory) = (Arc::clone(&self.dictionary), region.prepare_memory());
        let mut counted = std::mem::take(&mut self.counted);
        let store = |checked: &Checked<Vec<u8>>| {
            checked.store(Some(&mut region), &dictionary)?;
            counted.set(region.memory().touched_bytes);
            Ok::<_, ImageError>(region.memory().touched_bytes)
        };
        let pieces = pieces.map(|piece| {
            // A short piece may be full of ids, which take ten times as much with their keys.
            let bytes = piece.len().max((10 * piece.len()).min(1 << 20));
            (piece, bytes)
        });
        let stored = stages::run(pieces, |piece| self.check(piece), store, prepare_memory);
        self.region = Some(region);
        self.counted = counted;
        stored.inspect_err(|error| self.failed = Some(error.clone()))
    }

    /// The log index of the image, once its first piece was pushed.
    pub fn index(&self) -> Option<Index> {
        (!matches!(self.expected, Expected::Head)).then_some(self.root.index)
    }

    /// True if all pieces came and everything in them is sound.
    pub fn is_complete(&self) -> bool {
        self.failed.is_none() && matches!(self.expected, Expected::Nothing)
    }

    /// How many objects came, counted as [`ImageStream::objects`](crate::ImageStream::objects).
    pub fn objects(&self) -> u64 {
        self.objects
    }

    /// The total number of objects, according to the first piece; 0 before it.
    pub fn objects_expected(&self) -> u64 {
        self.objects_in_head
    }

    /// The result, if the image is complete.
    pub(crate) fn finish(self) -> Result<Built, ImageError> {
        if let Some(error) = self.failed {
            return Err(error);
        }
        if !matches!(self.expected, Expected::Nothing) {
            return Err(ImageError::Incomplete);
        }
        let ImageBuilder { root, region, tallies, exactly_once, history, .. } = self;
        let region = region.ok_or(ImageError::Memory)?;
        let end = history.generations.last().map(|newest| newest.end);
        debug_assert_eq!(end, Some(root.index), "a complete image has its whole history");
        Ok(Built { region, root, tallies, exactly_once, history })
    }

    pub(crate) fn dictionary(&self) -> &Arc<Dictionary> {
        &self.dictionary
    }

    fn check<P: AsRef<[u8]>>(&mut self, piece: P) -> Checked<P> {
        let result = self.take(piece.as_ref()).map_err(|error| match error {
            ImageError::Malformed(error) if error.is_no_memory() => ImageError::Memory,
            error => error,
        });
        Checked { piece, parts: std::mem::take(&mut self.parts), result }
    }

    fn take(&mut self, piece: &[u8]) -> Result<(), ImageError> {
        let mut from = Reader::new(self.row.body(piece)?);
        if from.remaining() == 0 {
            return Err(from.malformed("an empty piece").into());
        }
        while from.remaining() > 0 {
            self.section(&mut from)?;
        }
        Ok(())
    }

    /// Reads the expected section, or as much of it as the piece has.
    fn section(&mut self, from: &mut Reader<'_>) -> Result<(), ImageError> {
        self.expected = match std::mem::replace(&mut self.expected, Expected::Nothing) {
            Expected::Head => self.head(from)?,
            Expected::Class(at) => self.class(at, from)?,
            Expected::Tables(at, tables, table) => self.tables(at, tables, table, from)?,
            Expected::ExactlyOnce => {
                let missing = from.u32()?;
                if missing as usize > ORIGINS_MAX {
                    return Err(from.malformed("more origins than are remembered").into());
                }
                origin_or_history(missing)
            }
            Expected::Origin { missing } => self.origin(missing, from)?,
            Expected::Fates { origin, missing, least, origins } => {
                self.fates(origin, missing, least, origins, from)?
            }
            Expected::History => match from.u64()? {
                0 => return Err(from.malformed("a history without a generation").into()),
                missing => Expected::Generation { missing },
            },
            Expected::Generation { missing } => self.generation(missing, from)?,
            Expected::Rows { generation, points, ordered, missing } => {
                self.rows(generation, points, ordered, missing, from)?
            }
            Expected::End => self.end(from)?,
            Expected::Nothing => return Err(from.malformed("bytes after the end").into()),
        };
        Ok(())
    }

    fn head(&mut self, from: &mut Reader<'_>) -> Result<Expected, ImageError> {
        if from.raw(MAGIC.len())? != MAGIC {
            return Err(from.malformed("not a state snapshot").into());
        }
        match from.u32()? {
            VERSION => {}
            other => return Err(ImageError::Version(other)),
        }
        if from.u128()? != dictionary_digest(&self.dictionary) {
            return Err(ImageError::OtherDictionary);
        }
        self.root.index = Index(from.u64()?);
        // Later commits need room for their creations too.
        if self.root.index.0 > CREATION_MAX / 2 {
            return Err(from.malformed("an invalid log index").into());
        }
        self.objects_in_head = from.u64()?;
        Ok(self.class_from(0))
    }

    /// The next replicated class at `at` or after it.
    fn class_from(&self, at: usize) -> Expected {
        let classes = self.dictionary.classes().iter().enumerate().skip(at);
        let mut replicated = classes.filter(|(_, class)| !class.local);
        replicated.next().map_or(Expected::ExactlyOnce, |(at, _)| Expected::Class(at))
    }

    fn class(&mut self, at: usize, from: &mut Reader<'_>) -> Result<Expected, ImageError> {
        let class = &self.dictionary.classes()[at];
        let tables = ClassBuilder::start((&self.dictionary, class), self.clustering[at], from)?;
        self.parts.push(Part { class: at, offset: from.offset(), content: tables.counters() });
        Ok(self.table_after(at, Box::new(tables), Table::Free))
    }

    /// The first incomplete list from `table` on.
    fn table_after(&mut self, at: usize, tables: Box<ClassBuilder>, table: Table) -> Expected {
        let mut table = table;
        loop {
            let (missing, next) = match table {
                Table::Free => (tables.missing_free, Table::Records),
                Table::Records => (tables.missing_records, Table::Entries(0)),
                Table::Entries(position) if position < tables.missing_entries.len() => {
                    (tables.missing_entries[position], Table::Entries(position + 1))
                }
                Table::Entries(_) => {
                    let class = self.dictionary.classes()[at].id;
                    self.tallies.add_rest(class, self.sums.bytes, self.sums.digest);
                    self.parts.push(Part { class: at, offset: 0, content: Content::End });
                    return self.class_from(at + 1);
                }
            };
            if missing > 0 {
                return Expected::Tables(at, tables, table);
            }
            table = next;
        }
    }

    /// Reads a run of one list of a class.
    fn tables(
        &mut self,
        at: usize,
        mut tables: Box<ClassBuilder>,
        table: Table,
        from: &mut Reader<'_>,
    ) -> Result<Expected, ImageError> {
        let class: &ClassDef = &self.dictionary.classes()[at];
        let sums = &mut self.sums;
        let content = match table {
            Table::Free => {
                let count = run(from, tables.missing_free, &mut self.objects)?;
                tables.free(class, count, sums, from)?
            }
            Table::Records => {
                let count = run(from, tables.missing_records, &mut self.objects)?;
                tables.records((&self.dictionary, class), (count, self.root.index), sums, from)?
            }
            Table::Entries(position) => {
                let count = run(from, tables.missing_entries[position], &mut self.objects)?;
                tables.entries(class, position, count, from)?
            }
        };
        self.parts.push(Part { class: at, offset: from.offset(), content });
        Ok(self.table_after(at, tables, table))
    }

    fn origin(&mut self, missing: u32, from: &mut Reader<'_>) -> Result<Expected, ImageError> {
        debug_assert!(missing > 0, "an origin beyond the announced number");
        let number = from.u128()?;
        let (low_water, last) = (from.u64()?, Index(from.u64()?));
        let origins = &mut self.exactly_once.origins;
        let in_order = origins.last_key_value().is_none_or(|(before, _)| *before < number);
        if !in_order || last > self.root.index {
            return Err(from.malformed("origins out of order").into());
        }
        origins.insert(number, Origin::new(low_water, last));
        self.objects += 1;
        Ok(match from.u64()? {
            0 => origin_or_history(missing - 1),
            fates => Expected::Fates {
                origin: number,
                missing: fates,
                least: low_water,
                origins: missing - 1,
            },
        })
    }

    fn fates(
        &mut self,
        number: u128,
        missing: u64,
        mut least: u64,
        origins: u32,
        from: &mut Reader<'_>,
    ) -> Result<Expected, ImageError> {
        let count = run(from, missing, &mut self.objects)?;
        let origin = self.exactly_once.origins.get_mut(&number);
        let origin = origin.expect("its head came before");
        for _ in 0..count {
            let (sequence, number) = (from.u64()?, from.u64()?);
            if sequence < least || sequence == u64::MAX || number > origin.last.0 {
                return Err(from.malformed("settled sequences out of order").into());
            }
            least = sequence + 1;
            origin.remember(sequence, Fate::from_number(number));
        }
        origin.assert_invariants();
        Ok(match missing - count {
            0 => origin_or_history(origins),
            missing => Expected::Fates { origin: number, missing, least, origins },
        })
    }

    fn generation(&mut self, missing: u64, from: &mut Reader<'_>) -> Result<Expected, ImageError> {
        debug_assert!(missing > 0, "a history generation beyond the announced number");
        let (start, end) = (Index(from.u64()?), Index(from.u64()?));
        let (points, ordered, noted) = (from.u64()?, from.u64()?, from.u64()?);
        let before = self.history.generations.last();
        let goes_on = before.is_none_or(|before| before.end == start && start < end);
        let ends = if missing == 1 { end == self.root.index } else { end < self.root.index };
        // Only the oldest generation may start off a boundary, as after a schema change.
        let is_placed = before.is_none() || start.0.is_multiple_of(BOUNDARY);
        if !goes_on || !ends || start > end || !is_placed {
            return Err(from.malformed("generations that do not follow each other").into());
        }
        if noted < ordered {
            return Err(from.malformed("keys that nobody wrote").into());
        }
        self.objects += 1;
        let generation = Box::new(Generation { noted, ..Generation::new(start, end) });
        Ok(self.rows_of(generation, points, ordered, missing))
    }

    fn rows_of(
        &mut self,
        mut generation: Box<Generation>,
        points: u64,
        ordered: u64,
        missing: u64,
    ) -> Expected {
        if points > 0 || ordered > 0 {
            return Expected::Rows { generation, points, ordered, missing };
        }
        generation.assert_invariants();
        generation.points.shrink_to_fit();
        generation.ordered.shrink_to_fit();
        self.history.generations.push(Arc::new(*generation));
        if missing == 1 {
            return Expected::End;
        }
        self.limit_history();
        Expected::Generation { missing: missing - 1 }
    }

    /// The sender may have far more memory. This drops the closed generations that this database
    /// would drop anyway when it closes the next one.
    fn limit_history(&mut self) {
        let closed = &mut self.history.generations;
        let mut bytes: u64 = closed.iter().map(|generation| generation.bytes()).sum();
        while closed.len() > 1 && bytes > self.history_bytes && MemoryBudget::is_tight() {
            bytes -= closed.remove(0).bytes();
        }
    }

    /// Reads a run of points or, once all points are read, a run of keys.
    fn rows(
        &mut self,
        mut generation: Box<Generation>,
        points: u64,
        ordered: u64,
        missing: u64,
        from: &mut Reader<'_>,
    ) -> Result<Expected, ImageError> {
        debug_assert!(points > 0 || ordered > 0, "rows of a complete history generation");
        let (start, end) = (generation.start, generation.end);
        let index = |from: &mut Reader<'_>| {
            let index = Index(from.u64()?);
            if index <= start || index > end {
                return Err(from.malformed("a write outside its generation"));
            }
            Ok(index)
        };
        if points > 0 {
            let count = run(from, points, &mut self.objects)?;
            for _ in 0..count {
                let point = from.u64()?;
                let before = generation.points.last();
                if before.is_some_and(|(before, _)| *before >= point) {
                    return Err(from.malformed("points out of order").into());
                }
                generation.points.try_reserve(1).map_err(|_| ImageError::Memory)?;
                generation.points.push((point, index(from)?));
            }
            return Ok(self.rows_of(generation, points - count, ordered, missing));
        }
        let count = run(from, ordered, &mut self.objects)?;
        for _ in 0..count {
            let key = (quorate_schema::IndexId(from.u32()?), key_prefix(from.raw(16)?));
            if generation.ordered.last().is_some_and(|(before, _)| *before >= key) {
                return Err(from.malformed("keys out of order").into());
            }
            generation.ordered.try_reserve(1).map_err(|_| ImageError::Memory)?;
            generation.ordered.push((key, index(from)?));
        }
        Ok(self.rows_of(generation, points, ordered - count, missing))
    }

    fn end(&mut self, from: &mut Reader<'_>) -> Result<Expected, ImageError> {
        self.root.used_bytes = from.u64()?;
        self.root.digest = from.u128()?;
        let Sums { bytes, digest } = self.sums;
        if self.root.used_bytes != bytes || self.root.digest != digest {
            return Err(from.malformed("totals that do not match the records").into());
        }
        if self.objects != self.objects_in_head {
            return Err(from.malformed("an object count that does not match the header").into());
        }
        Ok(Expected::Nothing)
    }
}

/// A piece with its parts up to the first error in it.
struct Checked<P> {
    piece: P,
    parts: Vec<Part>,
    result: Result<(), ImageError>,
}

impl<P: AsRef<[u8]>> Checked<P> {
    /// Stores the parts, and returns the first error of the piece.
    fn store(&self, region: Option<&mut Region>, schema: &Dictionary) -> Result<(), ImageError> {
        if !self.parts.is_empty() {
            let body = &self.piece.as_ref()[BODY_START..];
            loading(|| fill(region.ok_or(ImageError::Memory)?, schema, (body, &self.parts)))?;
        }
        self.result.clone()
    }
}

/// The body of a piece follows its number and the running checksum.
const BODY_START: usize = 4 + 4;

fn origin_or_history(missing: u32) -> Expected {
    if missing > 0 { Expected::Origin { missing } } else { Expected::History }
}

/// Reads the length of the next run of a list that still lacks `missing` items.
fn run(from: &mut Reader<'_>, missing: u64, objects: &mut u64) -> Result<u64, Malformed> {
    debug_assert!(missing > 0, "a run of a complete list");
    let count = u64::from(from.u32()?);
    if count == 0 || count > missing {
        return Err(from.malformed("a run that is empty or longer than its list"));
    }
    *objects += count;
    Ok(count)
}
