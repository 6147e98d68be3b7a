//! The schema file of a node without an application: which of its drops count, and what it lacks.
//!
//! Releases before 0.3 never carried out a served node's `drop`. To do so at the upgrade would
//! delete data by surprise, so a drop counts only if it was added since, and named something then.
//! The data directory remembers that verdict for each drop.

use std::collections::{BTreeMap, BTreeSet};
use std::io::{self, Write};
use std::path::Path;

use quorate::{Dictionary, NewFile, NodeSchema};
use quorate_coordination::with_tree;
use tracing::{info, warn};
use xxhash_rust::xxh3::xxh3_64;

use crate::error::Error;
use crate::options;
use crate::settings::Settings;
use crate::settings::keys::SCHEMA;

const FILE: &str = "drops.json";

/// A warning names this many things.
const NAMED_MAX: usize = 8;

/// Whether each drop is carried out. The keys are hashes, since the schema may be encrypted.
type Verdicts = BTreeMap<String, bool>;

/// The drops of a schema file, judged before the node opens.
pub(crate) struct Drops {
    verdicts: Verdicts,
    /// Those that are not carried out.
    pub(crate) idle: BTreeSet<String>,
}

impl Drops {
    /// Changes nothing.
    pub(crate) fn judge(settings: &Settings, file: &Dictionary) -> Drops {
        let text = std::fs::read(settings.own_folder().join(FILE)).ok();
        let earlier: Option<Verdicts> = text.and_then(|it| serde_json::from_slice(&it).ok());
        let names = file.drops();
        let has_new =
            earlier.as_ref().is_some_and(|all| names.iter().any(|it| !all.contains_key(&key(it))));
        let stored = has_new.then(|| stored_schema(settings).ok()?).flatten();
        let pending = stored.map(|it| file.drops_pending_in(it.dictionary())).unwrap_or_default();
        let counts = |name: &String| {
            let known = earlier.as_ref().and_then(|all| all.get(&key(name)));
            known.copied().unwrap_or_else(|| pending.contains(name))
        };
        Drops {
            verdicts: names.iter().map(|name| (key(name), counts(name))).collect(),
            idle: names.iter().filter(|name| !counts(name)).cloned().collect(),
        }
    }

    pub(crate) fn save(&self, folder: &Path) -> io::Result<()> {
        let (path, text) = (folder.join(FILE), serde_json::to_vec_pretty(&self.verdicts)?);
        if std::fs::read(&path).is_ok_and(|saved| saved == text) {
            return Ok(());
        }
        let mut file = NewFile::replacing(path)?;
        file.write_all(&text)?;
        file.keep()
    }

    /// What an operator should know of the file, which meets the cluster's schema `data`. True
    /// marks a warning.
    pub(crate) fn remarks(
        &self,
        settings: &Settings,
        file: &Dictionary,
        data: &Dictionary,
    ) -> Vec<(bool, String)> {
        let Some(path) = settings.path(SCHEMA) else { return Vec::new() };
        let apply = format!("`quorate schema apply {}`", path.display());
        let (idle, due): (Vec<_>, Vec<_>) =
            file.drops_pending_in(data).into_iter().partition(|it| self.idle.contains(it));
        let tree = with_tree(file).ok();
        let left_out = data.left_out_by(tree.as_ref().unwrap_or(file)).into_iter();
        let left_out = left_out.filter(|it| !it.is_kept).map(|it| it.to_string()).collect();
        let remark = |is_warning, names: Vec<String>, text: &dyn Fn(String) -> String| {
            (!names.is_empty()).then(|| (is_warning, text(listed(&names))))
        };
        let all = [
            remark(false, due, &|it| {
                format!(
                    "{it} will be deleted once no node's schema file declares it, and all nodes \
                     are up"
                )
            }),
            remark(true, idle, &|it| {
                format!(
                    "{it} is not deleted, because its `drop` was in the schema file before this \
                     node could carry it out. To delete it with its data, run {apply}"
                )
            }),
            remark(true, left_out, &|it| {
                format!(
                    "the database keeps {it}, which the schema file leaves out. To remove a class \
                     or field, write `drop` in the file; for an index, run DROP INDEX"
                )
            }),
            remark(true, file.declared_in_vain(data), &|it| {
                format!(
                    "the schema file declares {it}, which was dropped and is not added again. \
                     Update the file, or add it with {apply}"
                )
            }),
        ];
        all.into_iter().flatten().collect()
    }

    pub(crate) fn log_remarks(&self, settings: &Settings, file: &Dictionary, data: &Dictionary) {
        for (is_warning, text) in self.remarks(settings, file, data) {
            if is_warning { warn!("{text}") } else { info!("{text}") }
        }
    }
}

/// The schema in the node's data directory, if it has one.
pub(crate) fn stored_schema(settings: &Settings) -> Result<Option<NodeSchema>, Error> {
    let (key, former) = options::keys(settings)?;
    NodeSchema::read(&settings.own_folder(), key.as_ref(), former.as_ref())
        .map_err(|error| Error::Open(error.into()))
}

fn key(name: &str) -> String {
    format!("{:016x}", xxh3_64(name.as_bytes()))
}

fn listed(names: &[String]) -> String {
    let more = names.len().saturating_sub(NAMED_MAX);
    let text = names[..names.len() - more].join(", ");
    if more > 0 { format!("{text} and {more} more") } else { text }
}
