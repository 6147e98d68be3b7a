//! The schema of the data on disk, and the log index from which it applies.
//!
//! Both are kept in a file beside the log, as schema text that people can read and compare:
//!
//! ```text
//! // Kept by the database: do not change. Since 4711, checksum 5f0e2a91.
//! declare database air;
//! ...
//! ```
//!
//! After the schema, a comment may list the newest program's names for renamed classes and fields
//! ([`Dictionary::to_kept_ddl`]). Another comment lists the programs that have opened the data
//! (`programs`), and further ones have the schemas of older checkpoints (`earlier`).
//!
//! The file is replaced atomically, and a schema change takes effect at that moment. A change
//! at opening has written a checkpoint under the new schema by then, and nothing older is read any
//! more. A change while the database is open has its entry in the log (`schema_change`).
//!
//! The log's state holds a digest of the same schema. If the file is damaged, a program with that
//! schema can still open the data.

mod earlier;
pub(crate) mod file;
mod positions;
mod programs;

use quorate_engine::{EvolveError, Index, dictionary_digest};
use quorate_log::{Disk, Log, LogError};
use quorate_schema::{Dictionary, MAX_DDL_BYTES};
use tracing::warn;

use crate::DurableError;
use earlier::{EARLIER_MAX, Earlier};
pub(crate) use positions::check_positions;
use programs::Programs;

/// The name of the file.
const NAME: &str = "schema";

const HEAD: &str = "// Kept by the database: do not change. Since ";
const CHECKSUM: &str = ", checksum ";

/// No file is longer: the text, and the earlier ones, which take less than twice their length.
const MAX_BYTES: u64 = (MAX_DDL_BYTES as u64 + 128) * (1 + 2 * EARLIER_MAX as u64);

/// The content of the schema file.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct Schema {
    pub(crate) dictionary: Dictionary,
    /// Data from this log index on has this schema; 0 if all data has.
    pub(crate) since: Index,
    programs: Programs,
    /// The oldest first.
    earlier: Vec<Earlier>,
    /// A checkpoint, or the beginning of the log, may have this schema.
    is_a_start: bool,
    /// False if the file is lost and only the log's digest confirms the schema.
    is_in_file: bool,
}

impl Schema {
    /// The schema of the data on disk, if known. `state` is the log's state, and `wanted` the
    /// schema that the data is to be opened with.
    pub(crate) fn find(
        disk: &dyn Disk,
        state: &[u8],
        wanted: &Dictionary,
    ) -> Result<Option<Schema>, DurableError> {
        // The state is saved after the file, so a file that is behind it is an outdated copy.
        let since = since_of(state.get(16..).unwrap_or(&[]));
        let kept = Schema::kept(disk)?.filter(|kept| kept.since >= since);
        Ok(kept.or_else(|| remembered(state, wanted)))
    }

    /// The error for data of an unknown schema.
    pub(crate) fn missing(disk: &dyn Disk) -> DurableError {
        let text = file::read(disk).ok().flatten();
        let is_newer = text.is_some_and(|text| parts(&text).is_some() && parse(&text).is_none());
        if is_newer { DurableError::Newer } else { DurableError::NoSchema }
    }

    /// The schema in the file; `None` if the file is missing or unreadable.
    pub(crate) fn kept(disk: &dyn Disk) -> Result<Option<Schema>, LogError> {
        let text = file::read(disk).map_err(LogError::disk("reading the schema file"))?;
        let kept = text.as_deref().and_then(parse);
        if text.is_some() && kept.is_none() {
            warn!("the schema file is damaged");
        }
        Ok(kept)
    }

    /// The log index of the last schema change, from the file or else from the log's `state`.
    pub(crate) fn since(disk: &dyn Disk, state: &[u8]) -> Result<Index, LogError> {
        let kept = Schema::kept(disk)?;
        Ok(kept.map_or_else(|| since_of(state.get(16..).unwrap_or(&[])), |schema| schema.since))
    }

    /// The schema `dictionary`, which applies from log index `since` on.
    pub(crate) fn new(dictionary: &Dictionary, since: Index) -> Schema {
        let (programs, dictionary) = (Programs::only(dictionary), dictionary.clone());
        Schema { dictionary, since, programs, earlier: vec![], is_a_start: true, is_in_file: true }
    }

    /// True if opening can start from the state at `index`, because its schema is known.
    pub(crate) fn covers(&self, index: Index) -> bool {
        index >= self.since || self.earlier.iter().any(|earlier| earlier.covers(index))
    }

    /// The oldest log index that [`Schema::covers`].
    pub(crate) fn earliest(&self) -> Index {
        self.earlier.first().map_or(self.since, |earlier| earlier.since)
    }

    /// The schema of the state at `index`, if it is known.
    pub(crate) fn dictionary_at(&self, index: Index) -> Option<Dictionary> {
        match self.earlier.iter().find(|earlier| earlier.covers(index)) {
            Some(earlier) => earlier.dictionary(),
            None => (index >= self.since).then(|| self.dictionary.clone()),
        }
    }

    /// Keeps only the earlier schemas of these log indexes: all that opening can start from.
    pub(crate) fn keep_starts(&mut self, starts: &[Index]) {
        self.earlier.retain(|earlier| starts.iter().any(|start| earlier.covers(*start)));
        self.is_a_start = starts.iter().any(|start| *start >= self.since);
    }

    /// A checkpoint begins under this schema.
    pub(crate) fn note_checkpoint(&mut self) {
        self.is_a_start = true;
    }

    /// Forgets the schemas before `index`, that of the older checkpoint.
    pub(crate) fn release(&mut self, index: Index) {
        self.earlier.retain(|earlier| earlier.until > index);
    }

    /// False if a change would have to remember too many earlier schemas.
    pub(crate) fn may_change(&self) -> bool {
        !self.is_a_start || self.earlier.len() < EARLIER_MAX
    }

    /// The newest earlier schema from which `index` is reached, as if it were the present one.
    pub(crate) fn taken_back(&self, index: Index) -> Option<Schema> {
        let at = self.earlier.iter().rposition(|earlier| earlier.since <= index)?;
        let (dictionary, since) = (self.earlier[at].dictionary()?, self.earlier[at].since);
        let (programs, earlier) = (self.programs.clone(), self.earlier[..at].to_vec());
        Some(Schema { programs, earlier, ..Schema::new(&dictionary, since) })
    }

    /// A program's dictionary with the first names of this data.
    pub(crate) fn meaning_of(&self, program: &Dictionary) -> Result<Dictionary, EvolveError> {
        let data = self.dictionary.as_stored();
        // A program that has opened the data before may be older than the names that it has now.
        let mistaken = || {
            let renames = self.dictionary.renames();
            let refusal = program.mistaken_drop(&renames, || Some(Dictionary::clone(&data)));
            refusal.filter(|_| !self.programs.know(program))
        };
        if let Some(refusal) = data.confusion_with(program).or_else(mistaken) {
            return Err(EvolveError::Refused(refusal));
        }
        for warning in data.warnings_on_names(program) {
            tracing::warn!("{warning}");
        }
        Ok(program.resolved_in(&data).into_owned())
    }

    /// The schema with which a program opens the data: see [`Dictionary::for_program`]. A program
    /// that opened the data before gets back the classes and fields dropped since, without their
    /// values.
    pub(crate) fn dictionary_for(&mut self, program: &Dictionary) -> Dictionary {
        if let Some(opened) = self.dictionary.beside_changes(program) {
            return opened;
        }
        let opened = self.dictionary.for_program(program);
        if self.dictionary.diff(&opened).is_applicable() {
            return opened;
        }
        let Some(older) = self.programs.taken_back(program, &self.dictionary) else {
            return opened;
        };
        // Forget the newer program's names: one may mean another field to this program.
        self.dictionary = self.dictionary.as_stored().into_owned();
        older
    }

    /// Records that `program` opened the data; `before` is the schema that was found on disk.
    pub(crate) fn opened_by(self, program: &Dictionary, before: Option<&Schema>) -> Schema {
        for line in before.iter().flat_map(|it| it.dictionary.changed_rules(&self.dictionary)) {
            tracing::warn!("{line}");
        }
        let programs = before.map(|before| before.programs.and(program));
        let unchanged = before.filter(|before| before.since == self.since);
        let earlier = unchanged.map(|before| before.earlier.clone()).unwrap_or_default();
        Schema { programs: programs.unwrap_or_else(|| Programs::only(program)), earlier, ..self }
    }

    /// The schema after a change while the database is open.
    pub(crate) fn changed(&self, dictionary: &Dictionary, since: Index) -> Schema {
        // Without its `drop` words, which would drop a later field of that name.
        let dictionary = dictionary.as_stored().seen_by(dictionary);
        let (programs, mut earlier) = (self.programs.clone(), self.earlier.clone());
        earlier.extend(self.is_a_start.then(|| Earlier::new(&self.dictionary, self.since, since)));
        Schema { dictionary, since, programs, earlier, is_a_start: false, is_in_file: true }
    }

    fn text(&self) -> String {
        let mut text = self.programs.named_in(self.dictionary.to_kept_ddl(), &self.dictionary);
        self.earlier.iter().for_each(|earlier| earlier.append_to(&mut text));
        text
    }

    /// Stores this schema in place of `found`. Blocks until it is on stable storage; a power cut
    /// leaves either this schema or the previous one.
    pub(crate) fn keep(
        &self,
        found: Option<&Schema>,
        disk: &dyn Disk,
        log: &mut Log,
        state: &[u8],
    ) -> Result<(), LogError> {
        let (since, text) = (self.since, self.text());
        let is_this =
            |found: &&Schema| found.is_in_file && found.since == since && found.text() == text;
        if found.filter(is_this).is_none() {
            let checksum = checksum(since, &text);
            let file = format!("{HEAD}{since}{CHECKSUM}{checksum:08x}.\n{text}");
            let created = file::write(disk, file.into_bytes());
            created.map_err(LogError::disk("writing the schema file"))?;
        }
        let digest = dictionary_digest(&self.dictionary).to_le_bytes();
        let remembered = [&digest[..], &self.since.0.to_le_bytes()].concat();
        // A power cut may have come between writing the file and saving the state.
        if remembered == state { Ok(()) } else { log.save_state(&remembered) }
    }
}

/// Reads the file; none if it is damaged, or this release cannot read it.
fn parse(file: &[u8]) -> Option<Schema> {
    let (since, text) = parts(file)?;
    let (text, earlier) = earlier::split(text)?;
    let dictionary = Dictionary::parse(text).ok()?;
    let programs = Programs::read(text, &dictionary);
    Some(Schema { dictionary, since, programs, earlier, is_a_start: true, is_in_file: true })
}

/// The file's `since` and its schema text; `None` if the file is damaged.
fn parts(file: &[u8]) -> Option<(Index, &str)> {
    let (head, text) = std::str::from_utf8(file).ok()?.split_once('\n')?;
    let (since, sum) = head.strip_prefix(HEAD)?.strip_suffix('.')?.split_once(CHECKSUM)?;
    let since = Index(since.parse().ok()?);
    (u32::from_str_radix(sum, 16).ok()? == checksum(since, text)).then_some((since, text))
}

/// `wanted`, if the log's state has its digest. Before there were schema files, the state held only
/// the digest.
fn remembered(state: &[u8], wanted: &Dictionary) -> Option<Schema> {
    let (digest, since) = state.split_first_chunk::<16>()?;
    let since = since_of(since);
    let is_wanted = u128::from_le_bytes(*digest) == dictionary_digest(wanted);
    is_wanted.then(|| Schema { is_in_file: false, ..Schema::new(wanted, since) })
}

/// Decodes the log index after the digest; 0 if it is absent.
fn since_of(bytes: &[u8]) -> Index {
    <[u8; 8]>::try_from(bytes).map_or(Index(0), |bytes| Index(u64::from_le_bytes(bytes)))
}

fn checksum(since: Index, text: &str) -> u32 {
    crc32c::crc32c_append(crc32c::crc32c(&since.0.to_le_bytes()), text.as_bytes())
}
