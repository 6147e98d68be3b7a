//! `quorate doctor`: reports the intact and the damaged parts in the folder of a closed database.

use std::path::PathBuf;

use clap::builder::BoolishValueParser;
use quorate::Index;
use quorate::doctor::{
    Examination, Salvaged, Verdict, examine, examine_with_key, salvage, salvage_with_key,
};
use serde::Serialize;

use crate::key::{self, KeyFile};
use crate::{SUCCESS, output};

/// The folder could not be examined, or nothing could be saved.
const FAILED: u8 = 1;

/// The database cannot be opened.
const CLOSED: u8 = 4;

/// The database can be opened although a part is damaged.
const USABLE: u8 = 5;

/// Options of `quorate doctor`.
#[derive(clap::Args, Clone, Debug)]
pub(crate) struct DoctorOptions {
    /// The data directory of the database
    pub(crate) folder: PathBuf,

    /// If the database cannot be opened, discard the transactions after the damage. Damaged files
    /// are renamed and kept
    #[arg(long, env = "QUORATE_SALVAGE", value_parser = BoolishValueParser::new())]
    pub(crate) salvage: bool,

    /// Print one JSON object; --help describes its fields
    #[arg(long, env = "QUORATE_JSON", value_parser = BoolishValueParser::new())]
    pub(crate) json: bool,

    #[command(flatten)]
    pub(crate) key: KeyFile,
}

/// The JSON object, which `--help` describes.
#[derive(Debug, Serialize)]
struct Shown {
    verdict: &'static str,
    index: Option<u64>,
    log_damage: Option<String>,
    logged: Vec<(u64, u64)>,
    checkpoints: Vec<ShownCheckpoint>,
    given_up: Vec<(u64, u64)>,
    aside: Vec<String>,
}

#[derive(Debug, Serialize)]
struct ShownCheckpoint {
    index: Option<u64>,
    damage: Option<String>,
}

/// Runs `quorate doctor`.
pub(crate) fn run(options: &DoctorOptions) -> u8 {
    let key = match options.key.read() {
        Ok(key) => key,
        Err(error) => return failed(&error, options.json),
    };
    let (folder, key) = (&options.folder, key.as_ref());
    let found = match key.map_or_else(|| examine(folder), |key| examine_with_key(folder, key)) {
        Ok(found) => found,
        Err(error) => return failed(&key::explain(&error), options.json),
    };
    if found.is_encrypted && key.is_none() {
        output::note(
            "note: the data directory is encrypted, so only checksums are verified. Pass \
             --key-file for a full check",
        );
    }
    let is_closed = !matches!(found.verdict, Verdict::Whole(_) | Verdict::Usable(_));
    let salvaged = if options.salvage && is_closed {
        match key.map_or_else(|| salvage(folder), |key| salvage_with_key(folder, key)) {
            Ok(salvaged) => Some(salvaged),
            Err(error) => return failed(&key::explain(&error), options.json),
        }
    } else {
        None
    };
    if options.json {
        let shown = Shown::of(&found, salvaged.as_ref());
        output::line(&output::to_json(&shown));
    } else {
        output::line(&screen(&found, salvaged.as_ref()));
    }
    match found.verdict {
        Verdict::Whole(_) => SUCCESS,
        _ if salvaged.is_some() => SUCCESS,
        Verdict::Usable(_) => USABLE,
        _ => CLOSED,
    }
}

fn failed(error: &str, json: bool) -> u8 {
    if json {
        output::line(&output::to_json(&serde_json::json!({ "error": error })));
    } else {
        output::note(&format!("error: {error}"));
    }
    FAILED
}

fn word(verdict: Verdict) -> (&'static str, Option<Index>) {
    match verdict {
        Verdict::Whole(index) => ("whole", Some(index)),
        Verdict::Usable(index) => ("usable", Some(index)),
        Verdict::Salvageable(index) => ("salvageable", Some(index)),
        Verdict::Unfinished => ("unfinished", None),
        _ => ("lost", None),
    }
}

impl Shown {
    fn of(found: &Examination, salvaged: Option<&Salvaged>) -> Shown {
        let (verdict, index) = word(found.verdict);
        let pairs =
            |parts: &[(Index, Index)]| parts.iter().map(|part| (part.0.0, part.1.0)).collect();
        let checkpoint = |found: &quorate::doctor::CheckpointFound| ShownCheckpoint {
            index: found.index.map(|index| index.0),
            damage: found.damage.as_ref().map(ToString::to_string),
        };
        let aside = salvaged.iter().flat_map(|salvaged| &salvaged.aside);
        Shown {
            verdict,
            index: index.map(|index| index.0),
            log_damage: found.log_damage.as_ref().map(ToString::to_string),
            logged: pairs(&found.logged),
            checkpoints: found.checkpoints.iter().map(checkpoint).collect(),
            given_up: salvaged.map_or_else(Vec::new, |salvaged| pairs(&salvaged.given_up)),
            aside: aside.map(|path| path.display().to_string()).collect(),
        }
    }
}

fn screen(found: &Examination, salvaged: Option<&Salvaged>) -> String {
    let mut lines = Vec::new();
    let logged =
        if found.logged.is_empty() { "no transactions".into() } else { list(&found.logged) };
    lines.push(format!("log           {logged}"));
    lines.extend(found.log_damage.iter().map(|damage| format!("              {damage}")));
    for (number, checkpoint) in found.checkpoints.iter().enumerate() {
        let state = match (&checkpoint.index, &checkpoint.damage) {
            (Some(index), _) => format!("the state at {index}"),
            (None, Some(damage)) => damage.to_string(),
            (None, None) => "none yet".into(),
        };
        lines.push(format!("checkpoint-{number}  {state}"));
    }
    lines.push(String::new());
    lines.push(match (salvaged, found.verdict) {
        (Some(salvaged), _) => saved(salvaged),
        (None, Verdict::Whole(index)) => format!("all is whole, up to transaction {index}"),
        (None, Verdict::Usable(index)) => format!(
            "it can be opened, at transaction {index}; the damaged checkpoint will be replaced"
        ),
        (None, Verdict::Salvageable(index)) => format!(
            "it cannot be opened; --salvage saves the state at transaction {index}, gives up what \
             is behind it,\nand keeps the damaged files. If there is a backup that leads further, \
             restore that"
        ),
        (None, Verdict::Unfinished) => {
            "a backup was not restored to its end; restore it again into this folder".into()
        }
        (None, _) => "it cannot be opened, and nothing can be saved; restore a backup".into(),
    });
    lines.join("\n")
}

fn saved(salvaged: &Salvaged) -> String {
    let mut lines = vec![format!("saved: the state at transaction {}", salvaged.index)];
    if !salvaged.given_up.is_empty() {
        let lost = list(&salvaged.given_up);
        lines.push(format!("given up, because something before them is missing: {lost}"));
    }
    lines
        .extend(salvaged.aside.iter().map(|path| format!("damaged, and kept: {}", path.display())));
    lines.join("\n")
}

fn list(parts: &[(Index, Index)]) -> String {
    let parts = parts.iter().map(|(first, last)| format!("{first} to {last}"));
    format!("transactions {}", parts.collect::<Vec<_>>().join(", "))
}
