//! The table of watches, and the requests that set and remove them.
//!
//! The table's user must have fired all changes of a snapshot before it answers a request from that
//! snapshot. Then a watch hears of exactly the changes after the read that set it.

use std::collections::{BTreeMap, HashMap, HashSet};
use std::sync::Arc;

use crate::acl::{Acl, permits};
use crate::error::{Error, ErrorCode};
use crate::path;
use crate::tree::Tree;
use crate::tree::journal::Event;
use crate::wire::jute::Writer;
use crate::wire::request::Request;
use crate::znode::EventKind;

/// A connection, or a session within the process.
pub(crate) type Watcher = u64;

/// The kinds of watches, as bits. A watch by `exists` is a data watch.
pub(crate) const DATA: u8 = 1;
pub(crate) const CHILDREN: u8 = 2;
pub(crate) const PERSISTENT: u8 = 4;
pub(crate) const RECURSIVE: u8 = 8;
const ONCE: u8 = DATA | CHILDREN;

/// The most bytes of the watched paths of one watcher, with their lengths. One `setWatches` may be
/// as long, so every client can come back.
pub(crate) const WATCHED_BYTES_MAX: usize = 64 << 20;

/// Invariant: `by_path` and `by_watcher` hold the same pairs, and no empty entry.
#[derive(Debug, Default)]
pub(crate) struct Watches {
    by_path: HashMap<Arc<str>, BTreeMap<Watcher, u8>>,
    by_watcher: HashMap<Watcher, Watched>,
    /// Without recursive watches a change need not walk up its path.
    recursive: usize,
    max_paths: usize,
}

#[derive(Debug, Default)]
struct Watched {
    paths: HashSet<Arc<str>>,
    bytes: usize,
}

/// The watches on a znode itself that an event of this kind fires.
fn fired_by(kind: EventKind) -> u8 {
    match kind {
        EventKind::Created | EventKind::DataChanged => DATA | PERSISTENT | RECURSIVE,
        EventKind::Deleted => ONCE | PERSISTENT | RECURSIVE,
        EventKind::ChildrenChanged => CHILDREN | PERSISTENT,
    }
}

impl Watches {
    pub(crate) fn new(max_paths: usize) -> Self {
        Self { max_paths, ..Self::default() }
    }

    pub(crate) fn has_watcher(&self, watcher: Watcher) -> bool {
        self.by_watcher.contains_key(&watcher)
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.by_path.is_empty()
    }

    /// The numbers of watchers, of watched paths, and of pairs of both.
    pub(crate) fn counts(&self) -> (usize, usize, usize) {
        let pairs = self.by_watcher.values().map(|watched| watched.paths.len()).sum();
        (self.by_watcher.len(), self.by_path.len(), pairs)
    }

    /// Each watcher with its paths, in no order.
    pub(crate) fn by_watcher(
        &self,
    ) -> impl Iterator<Item = (Watcher, impl Iterator<Item = &Arc<str>>)> {
        self.by_watcher.iter().map(|(watcher, watched)| (*watcher, watched.paths.iter()))
    }

    /// The watchers of an event, each once. Their one-time watches are used up. The caller checks
    /// `event.acl` for each.
    pub(crate) fn fire(&mut self, event: &Event<'_>) -> Vec<Watcher> {
        let (fired, mut watchers) = (fired_by(event.kind), Vec::new());
        watchers.extend(self.watchers(event.path, fired));
        for watcher in &watchers {
            self.remove(*watcher, event.path, fired & ONCE);
        }
        if self.recursive > 0 && fired & RECURSIVE != 0 {
            let above = path::upwards(event.path).skip(1);
            watchers.extend(above.flat_map(|path| self.watchers(path, RECURSIVE)));
            watchers.sort_unstable();
            watchers.dedup();
        }
        watchers
    }

    /// Removes all watches of a watcher.
    pub(crate) fn forget(&mut self, watcher: Watcher) {
        for path in self.by_watcher.remove(&watcher).unwrap_or_default().paths {
            self.remove(watcher, &path, u8::MAX);
        }
    }

    /// Appends the body of the reply to a read or to a request about watches. `missed` is given the
    /// events that a client must get before the reply to its `setWatches`.
    pub(crate) fn answer(
        &mut self,
        watcher: Watcher,
        tree: &Tree<'_>,
        request: &Request<'_>,
        out: &mut Vec<u8>,
        missed: impl FnMut(EventKind, &str),
    ) -> Result<(), Error> {
        match *request {
            Request::Exists { path, watch: true } => {
                let result = tree.answer_read(request, out);
                if result.as_ref().err().is_none_or(|error| error.code() == Some(ErrorCode::NoNode))
                {
                    self.add(watcher, path, DATA)?;
                }
                result
            }
            Request::GetData { path, watch: true } => {
                tree.answer_read(request, out).and_then(|()| self.add(watcher, path, DATA))
            }
            Request::GetChildren { path, watch: true, .. } => {
                tree.answer_read(request, out).and_then(|()| self.add(watcher, path, CHILDREN))
            }
            Request::AddWatch { path, mode, since } => {
                let kind = choose(&[PERSISTENT, RECURSIVE], mode, path)?;
                out.int(0);
                since.map_or(Ok(()), |zxid| replay(tree, zxid, path, kind, out))?;
                self.add(watcher, path, kind)
            }
            Request::CheckWatches { path, kind, remove } => {
                let all = [CHILDREN, DATA, u8::MAX, PERSISTENT, RECURSIVE];
                let kinds = choose(&all, kind.wrapping_sub(1), path)?;
                if self.kinds(watcher, path) & kinds == 0 {
                    return Err(ErrorCode::NoWatcher.at(path));
                }
                self.remove(watcher, path, if remove { kinds } else { 0 });
                Ok(())
            }
            Request::SetWatches { since, ref lists } => {
                self.set_again(watcher, tree, since, lists, missed)
            }
            _ => tree.answer_read(request, out),
        }
    }

    fn set_again(
        &mut self,
        watcher: Watcher,
        tree: &Tree<'_>,
        since: i64,
        [data, absent, children, persistent, recursive]: &[Vec<&str>; 5],
        mut missed: impl FnMut(EventKind, &str),
    ) -> Result<(), Error> {
        for (paths, kind, existed) in
            [(data, DATA, true), (absent, DATA, false), (children, CHILDREN, true)]
        {
            for path in paths {
                match tree.exists(path) {
                    Ok(None) if existed => missed(EventKind::Deleted, path),
                    Ok(Some(_)) if !existed => missed(EventKind::Created, path),
                    Ok(Some(stat)) if kind == DATA && stat.mzxid > since => {
                        missed(EventKind::DataChanged, path);
                    }
                    Ok(Some(stat)) if kind == CHILDREN && stat.pzxid > since => {
                        missed(EventKind::ChildrenChanged, path);
                    }
                    Err(error) if error.code().is_none() => return Err(error),
                    // Also without the right to read: the client may have it when the watch fires.
                    _ => self.add(watcher, path, kind)?,
                }
            }
        }
        persistent.iter().try_for_each(|path| self.add(watcher, path, PERSISTENT))?;
        recursive.iter().try_for_each(|path| self.add(watcher, path, RECURSIVE))
    }

    fn watchers(&self, path: &str, kinds: u8) -> impl Iterator<Item = Watcher> {
        let all = self.by_path.get(path).into_iter().flatten();
        all.filter(move |(_, set)| **set & kinds != 0).map(|(watcher, _)| *watcher)
    }

    fn kinds(&self, watcher: Watcher, path: &str) -> u8 {
        self.by_path.get(path).and_then(|watchers| watchers.get(&watcher)).map_or(0, |set| *set)
    }

    pub(crate) fn add(&mut self, watcher: Watcher, path: &str, kind: u8) -> Result<(), Error> {
        let before = self.kinds(watcher, path);
        let key =
            self.by_path.get_key_value(path).map_or_else(|| path.into(), |(key, _)| key.clone());
        if before == 0 {
            let used = self.by_watcher.get(&watcher);
            let (paths, bytes) = used.map_or((0, 0), |used| (used.paths.len(), used.bytes));
            if paths >= self.max_paths || bytes + 4 + path.len() > WATCHED_BYTES_MAX {
                return Err(ErrorCode::QuotaExceeded.at(path));
            }
            let watched = self.by_watcher.entry(watcher).or_default();
            watched.bytes += 4 + path.len();
            watched.paths.insert(Arc::clone(&key));
        }
        self.recursive += usize::from(kind & !before & RECURSIVE != 0);
        self.by_path.entry(key).or_default().insert(watcher, before | kind);
        Ok(())
    }

    fn remove(&mut self, watcher: Watcher, path: &str, kinds: u8) {
        let Some(watchers) = self.by_path.get_mut(path) else { return };
        let Some(set) = watchers.get_mut(&watcher) else { return };
        self.recursive -= usize::from(*set & kinds & RECURSIVE != 0);
        *set &= !kinds;
        if *set != 0 {
            return;
        }
        watchers.remove(&watcher);
        if watchers.is_empty() {
            self.by_path.remove(path);
        }
        if let Some(watched) = self.by_watcher.get_mut(&watcher) {
            watched.bytes -= 4 + path.len();
            watched.paths.remove(path);
            if watched.paths.is_empty() {
                self.by_watcher.remove(&watcher);
            }
        }
    }
}

fn choose(kinds: &[u8], number: i32, path: &str) -> Result<u8, Error> {
    let chosen = usize::try_from(number).ok().and_then(|at| kinds.get(at));
    chosen.copied().ok_or_else(|| ErrorCode::BadArguments.at(path))
}

/// Appends zxid, kind and path of each event that a watch set at `zxid` would have reported. They
/// are part of the reply, because the client's other watches must not hear of them again. A gap in
/// the journal is refused with `BadVersion`.
fn replay(tree: &Tree<'_>, zxid: i64, top: &str, kind: u8, out: &mut Vec<u8>) -> Result<(), Error> {
    let below = path::below(top);
    let replayed = tree.replay(zxid, |event| {
        let is_watched = event.path == top || kind == RECURSIVE && event.path.starts_with(&below);
        if is_watched
            && fired_by(event.kind) & kind != 0
            && permits(event.acl, Acl::READ, tree.caller.ids)
        {
            out.long(event.zxid).int(event.kind as i32).text(event.path);
        }
    });
    match replayed {
        Err(Error::TooOld { .. }) => Err(ErrorCode::BadVersion.at(top)),
        other => other,
    }
}
