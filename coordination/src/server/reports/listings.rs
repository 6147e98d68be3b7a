//! The reports that show paths or read the disk: `wchc`, `wchp`, `dump` and `dirs`.
//!
//! They are made only when asked for. Watches are copied in the server's loop, so a listing has a
//! limit; ephemeral znodes are read from a snapshot, without the loop.

use std::collections::BTreeMap;
use std::fs;
use std::path::Path;
use std::sync::Arc;

use super::Source;
use crate::error::Error;
use crate::server::event_loop::EventLoop;

/// A listing has so many entries, and so many bytes of paths, at most.
const ENTRIES_MAX: usize = 50_000;
const PATH_BYTES_MAX: usize = 2 << 20;

/// Paths, each with a session: those that it watches, or its ephemeral znodes.
#[derive(Default)]
pub(super) struct Listing {
    entries: Vec<(i64, Arc<str>)>,
    /// The entries beyond the limits.
    pub(super) left_out: usize,
}

/// The sessions of the whole ensemble.
#[derive(Default)]
pub(super) struct Sessions {
    pub(super) count: i64,
    /// The id and the timeout of each, up to the limit of a listing.
    pub(super) timeouts_ms: BTreeMap<i64, i32>,
    pub(super) ephemerals: Listing,
}

impl Listing {
    fn of(all: impl Iterator<Item = (i64, Arc<str>)>, count: usize) -> Self {
        let mut bytes = 0;
        let fits = |(_, path): &(i64, Arc<str>)| {
            bytes += path.len();
            bytes <= PATH_BYTES_MAX
        };
        let entries: Vec<_> = all.take(ENTRIES_MAX).take_while(fits).collect();
        Self { left_out: count.saturating_sub(entries.len()), entries }
    }

    pub(super) fn by_session(&self) -> BTreeMap<i64, Vec<&str>> {
        grouped(self.entries.iter().map(|(session, path)| (*session, &**path)))
    }

    pub(super) fn by_path(&self) -> BTreeMap<&str, Vec<i64>> {
        grouped(self.entries.iter().map(|(session, path)| (&**path, *session)))
    }
}

fn grouped<K: Ord, V: Ord>(pairs: impl Iterator<Item = (K, V)>) -> BTreeMap<K, Vec<V>> {
    let mut groups = BTreeMap::<K, Vec<V>>::new();
    pairs.for_each(|(key, value)| groups.entry(key).or_default().push(value));
    groups.values_mut().for_each(|values| values.sort_unstable());
    groups
}

impl Source {
    pub(super) fn watches(&self) -> Listing {
        self.ask(EventLoop::watches).unwrap_or_default()
    }

    pub(super) fn sessions(&self) -> Result<Sessions, Error> {
        self.node.read(&mut self.node.connect()?, |tree| {
            let totals = tree.head()?.totals;
            let sessions = tree.sessions()?.take(ENTRIES_MAX);
            Ok(Sessions {
                count: totals.sessions,
                timeouts_ms: sessions.map(|it| (it.id, it.timeout_ms)).collect(),
                ephemerals: Listing::of(tree.all_ephemerals()?, totals.ephemerals as usize),
            })
        })
    }

    /// The bytes of the checkpoints and those of the log.
    pub(super) fn folder_bytes(&self) -> (u64, u64) {
        let bytes = |name| self.folder.as_ref().map_or(0, |it| bytes_of_files(&it.join(name)));
        (bytes("checkpoint-0") + bytes("checkpoint-1"), bytes("log"))
    }
}

/// A file that is deleted meanwhile counts as empty.
fn bytes_of_files(folder: &Path) -> u64 {
    let files = fs::read_dir(folder).into_iter().flatten().flatten();
    files.filter_map(|file| file.metadata().ok()).map(|file| file.len()).sum()
}

impl EventLoop {
    fn watches(&mut self) -> Listing {
        let watches = &self.clients.common.watches;
        let all = watches.by_watcher().filter_map(|(watcher, paths)| {
            let (session, _) = self.clients.get(watcher)?.session()?;
            Some(paths.map(move |path| (session, Arc::clone(path))))
        });
        Listing::of(all.flatten(), watches.counts().2)
    }
}
