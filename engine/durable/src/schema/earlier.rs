//! Earlier schemas that opening may still start from: those of the checkpoints, and that of the
//! log's beginning.
//!
//! They stand in comments at the end of the schema file, not in the log, so that a checkpoint stays
//! readable if the whole log is lost:
//!
//! ```text
//! // Earlier, from 0 until 4711:
//! // | declare database air;
//! ```

use std::fmt::Write as _;

use quorate_engine::Index;
use quorate_schema::Dictionary;

const HEAD: &str = "\n// Earlier, from ";
const LINE: &str = "// | ";

/// The most earlier schemas. Only checkpoints that keep failing lead to more than three.
pub(super) const EARLIER_MAX: usize = 16;

/// The schema of the log indexes from `since` on, and before `until`.
#[derive(Clone, Debug, PartialEq)]
pub(super) struct Earlier {
    pub(super) since: Index,
    pub(super) until: Index,
    text: String,
}

impl Earlier {
    pub(super) fn new(dictionary: &Dictionary, since: Index, until: Index) -> Earlier {
        Earlier { since, until, text: dictionary.to_kept_ddl() }
    }

    pub(super) fn covers(&self, index: Index) -> bool {
        (self.since..self.until).contains(&index)
    }

    /// None if this release cannot read it.
    pub(super) fn dictionary(&self) -> Option<Dictionary> {
        Dictionary::parse(&self.text).ok()
    }

    pub(super) fn append_to(&self, text: &mut String) {
        writeln!(text, "{HEAD}{} until {}:", self.since, self.until).expect("a string takes all");
        self.text.split_terminator('\n').for_each(|line| text.extend([LINE, line, "\n"]));
    }
}

/// Splits the text of a schema file into the present schema and the earlier ones.
pub(super) fn split(text: &str) -> Option<(&str, Vec<Earlier>)> {
    let mut parts = text.split(HEAD);
    let present = parts.next()?;
    let read = |part: &str| {
        let (range, lines) = part.split_once(":\n")?;
        let (since, until) = range.split_once(" until ")?;
        let lines = lines.split_terminator('\n').map_while(|line| line.strip_prefix(LINE));
        let text = lines.flat_map(|line| [line, "\n"]).collect();
        Some(Earlier { since: Index(since.parse().ok()?), until: Index(until.parse().ok()?), text })
    };
    Some((present, parts.map(read).collect::<Option<_>>()?))
}
