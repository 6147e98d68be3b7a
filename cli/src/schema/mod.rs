//! `quorate schema`, and its comparison of two files.

mod apply;
mod wanted;

use std::ffi::OsString;
use std::path::{Path, PathBuf};

use clap::builder::BoolishValueParser;
use quorate::schema::{Effect, SchemaChange, SchemaDiff};
use quorate::{Dictionary, SchemaErrors};
use serde::Serialize;

use crate::compile::{CompileOptions, SHOWN_ERRORS, WRONG, compile, read_text};
use crate::key::{self, KeyFile};
use crate::{SUCCESS, help, output};

/// The newer schema cannot be opened on data of the older one.
const REFUSED: u8 = 1;

/// Options of `quorate schema`.
#[derive(clap::Args, Clone, Debug)]
pub(crate) struct SchemaOptions {
    /// The subcommand.
    #[command(subcommand)]
    pub(crate) action: SchemaAction,
}

/// The subcommands of `quorate schema`.
#[derive(clap::Subcommand, Clone, Debug)]
pub(crate) enum SchemaAction {
    /// Show the changes between two schemas, and whether existing data can be opened with the new
    /// one
    #[command(after_help = help::DIFF)]
    #[command(after_long_help = help::whole(help::DIFF, help::DIFF_MORE))]
    Diff {
        /// The current schema file. A database on disk stores its schema in log/schema
        old: PathBuf,
        /// The new schema file
        new: PathBuf,
        /// Print one JSON object; --help describes its fields
        #[arg(long, env = "QUORATE_JSON", value_parser = BoolishValueParser::new())]
        json: bool,
        #[command(flatten)]
        key: KeyFile,
    },
    /// Change a running database so that it has all that a schema declares
    #[command(after_help = help::APPLY)]
    Apply(apply::ApplyOptions),
    /// Generate typed C, C++ or Python code from a schema
    #[command(after_help = help::COMPILE)]
    Compile(CompileOptions),
}

/// Why nothing was compared.
#[derive(Debug, thiserror::Error)]
enum Failure {
    #[error("error: cannot read {path}: {error}")]
    Unreadable { path: String, error: std::io::Error },
    #[error("{}{}", errors.render_first(path, SHOWN_ERRORS), SchemaErrors::SEE_ALSO)]
    NoSchema { path: String, errors: SchemaErrors },
    #[error("error: {0}")]
    Key(String),
}

/// The object that `--json` prints, which `--help` describes.
#[derive(Debug, Serialize)]
struct Answer<'d> {
    can_open: bool,
    changes: Vec<Change<'d>>,
}

#[derive(Debug, Serialize)]
struct Change<'d> {
    within: Option<&'d str>,
    old: Option<&'d str>,
    new: Option<&'d str>,
    if_unique: bool,
    refused: Option<&'d str>,
    lost: Option<&'d str>,
}

/// Runs `quorate schema`.
pub(crate) fn schema(options: &SchemaOptions, program: &[OsString]) -> u8 {
    let (old, new, json, key) = match &options.action {
        SchemaAction::Diff { old, new, json, key } => (old, new, json, key),
        SchemaAction::Apply(options) => return apply::apply(options, program),
        SchemaAction::Compile(options) => return compile(options),
    };
    let diff = match read_both(old, new, key) {
        Ok((old, new)) => old.diff(&new),
        Err(failure) => {
            output::note(&failure.to_string());
            return WRONG;
        }
    };
    output::line(&if *json { output::to_json(&Answer::from(&diff)) } else { told(&diff) });
    if diff.is_applicable() { SUCCESS } else { REFUSED }
}

fn read_both(old: &Path, new: &Path, key: &KeyFile) -> Result<(Dictionary, Dictionary), Failure> {
    let both = (read(old, key)?, read(new, key)?);
    if sealed_in(old).or(sealed_in(new)).is_none() {
        key.expect_none("neither schema is encrypted").map_err(Failure::Key)?;
    }
    Ok(both)
}

/// The folder of a file `log/schema` that is no text.
fn sealed_in(path: &Path) -> Option<PathBuf> {
    let path = std::path::absolute(path).ok()?;
    let is_sealed = path.ends_with("log/schema") && path.is_file() && read_text(&path).is_err();
    path.ancestors().nth(2).filter(|_| is_sealed).map(Path::to_owned)
}

fn read(path: &Path, key: &KeyFile) -> Result<Dictionary, Failure> {
    let name = path.display().to_string();
    let text = match sealed_in(path) {
        Some(folder) => {
            let text = key::schema_text(&folder, key.read().map_err(Failure::Key)?.as_ref());
            Ok(text.map_err(|error| Failure::Key(format!("{name}: {}", key::explain(&error))))?)
        }
        None => read_text(path),
    };
    match text {
        Ok(text) => {
            Dictionary::parse(&text).map_err(|errors| Failure::NoSchema { path: name, errors })
        }
        Err(error) => Err(Failure::Unreadable { path: name, error }),
    }
}

fn told(diff: &SchemaDiff) -> String {
    let is_conditional = diff.depends_on_records();
    let verdict = match diff.is_applicable() {
        true if is_conditional => "can be opened on data of the old one, if what `?` says holds",
        true => "can be opened on data of the old one",
        false => "cannot be opened on data of the old one: fix the lines marked `!`",
    };
    let is_lossy = diff.changes().iter().any(|change| change.lost.is_some());
    let lost = if is_lossy { " What `x` marks is lost when it is." } else { "" };
    format!("{diff}\n\nThe new schema {verdict}.{lost}")
}

impl<'d> From<&'d SchemaDiff> for Answer<'d> {
    fn from(diff: &'d SchemaDiff) -> Self {
        let change = |change: &'d SchemaChange| Change {
            within: change.within.as_deref(),
            old: change.old.as_deref(),
            new: change.new.as_deref(),
            if_unique: change.effect == Effect::AppliedIfUnique,
            refused: match &change.effect {
                Effect::Refused(why) => Some(why),
                _ => None,
            },
            lost: change.lost,
        };
        Self {
            can_open: diff.is_applicable(),
            changes: diff.changes().iter().map(change).collect(),
        }
    }
}
