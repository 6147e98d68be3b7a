//! The schema file of a node without an application: which of its drops count, and what it lacks.
//!
//! Releases before 0.3 never carried out a served node's `drop`. To do so at the upgrade would
//! delete data by surprise, so a drop counts only if it was added since, and named something then.
//! The data directory remembers that verdict for each drop.

use std::collections::{BTreeMap, BTreeSet};
use std::io::{self, Write};
use std::path::Path;
use std::sync::{Arc, LazyLock};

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

/// [`Drops`] that are judged at their first use.
pub(crate) type LazyDrops = Arc<LazyLock<Drops, Box<dyn FnOnce() -> Drops + Send>>>;

/// The drops of a schema file, judged before the node changes its data directory.
pub(crate) struct Drops {
    verdicts: Verdicts,
    /// Those that are not carried out.
    pub(crate) idle: BTreeSet<String>,
}

impl Drops {
    /// A new drop is judged by the whole log, which must not be read before the node's port is
    /// open: `recover` would take the node for dead meanwhile.
    pub(crate) fn lazy(settings: &Settings, file: &Dictionary) -> LazyDrops {
        let settings = settings.clone();
        let file = file.clone();
        Arc::new(LazyLock::new(Box::new(move || Drops::judge(&settings, &file))))
    }

    /// Changes nothing.
    fn judge(settings: &Settings, file: &Dictionary) -> Drops {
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

#[cfg(test)]
mod tests {
    use std::time::{Duration, Instant};
    use std::{fs, thread};

    use nix::sys::stat::Mode;
    use quorate::{AdminClient, Credentials, NodeId};

    use super::*;
    use crate::Program;

    fn comes_true(is_so: impl Fn() -> bool) -> bool {
        let end = Instant::now() + Duration::from_secs(20);
        while Instant::now() < end {
            if is_so() {
                return true;
            }
            thread::sleep(Duration::from_millis(20));
        }
        false
    }

    #[test]
    fn a_node_answers_as_starting_while_it_judges_its_drops() {
        let folder = tempfile::tempdir().unwrap();
        let path = |name: &str| folder.path().join(name);
        let address = format!("unix:{}", path("port").display());
        let settings = format!("folder = 'data'\nschema = 'shop.mco'\nnodes = ['{address}']\n");
        fs::write(path("node.toml"), settings).unwrap();
        let start = |rest: &str| {
            let schema = format!("declare database shop; class A {{ int4 x; list; }}; {rest}");
            fs::write(path("shop.mco"), schema).unwrap();
            crate::open(path("node.toml"), Program::absent()).unwrap()
        };
        drop(start("class B { int4 x; list; };"));
        let settings = Settings::from_file(path("node.toml")).unwrap();
        let file = "declare database shop; class A { int4 x; list; }; drop class B;";
        let file = Dictionary::parse(file).unwrap();
        let has_b = || {
            let stored = stored_schema(&settings).ok().flatten();
            stored.is_none_or(|it| !file.drops_pending_in(it.dictionary()).is_empty())
        };
        assert!(has_b());
        // A pipe in place of the verdicts holds the node up, as a long log would.
        let verdicts = path("data").join(FILE);
        fs::rename(&verdicts, path("verdicts")).unwrap();
        nix::unistd::mkfifo(&verdicts, Mode::S_IRWXU).unwrap();
        let is_starting = || {
            let nodes = vec![(NodeId(0), address.clone())];
            let limit = Duration::from_millis(500);
            AdminClient::survey(nodes, (limit, limit), &Credentials::default()).starting.len() == 1
        };
        thread::scope(|scope| {
            let starting = scope.spawn(|| start("drop class B;"));
            let has_answered = comes_true(is_starting);
            let mut pipe = fs::File::options().write(true).open(&verdicts).unwrap();
            fs::rename(path("verdicts"), &verdicts).unwrap();
            pipe.write_all(&fs::read(&verdicts).unwrap()).unwrap();
            drop(pipe);
            let node = starting.join().unwrap();
            assert!(has_answered, "`recover` would have taken the node for dead");
            let verdicts: Verdicts = serde_json::from_slice(&fs::read(&verdicts).unwrap()).unwrap();
            assert_eq!(verdicts, Verdicts::from([(key("B"), true)]));
            assert!(comes_true(|| !has_b()), "the drop is carried out");
            drop(node);
        });
    }
}
