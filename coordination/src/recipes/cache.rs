//! A copy of a subtree that a thread keeps up to date.
//!
//! One recursive watch names the changed znodes, and the thread reads each again. Such a read can
//! be newer than its event, so the copy shows no single moment, but it converges and every znode in
//! it has its parent. After a gap in the events, the thread compares the copy with a new snapshot.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::thread::{self, JoinHandle};
use std::time::Duration;

use quorate::forks::Thread;
use quorate::forks::locks::RwLock;

use super::place::{PAUSE, Place, if_exists, is_transient};
use super::wait::{Bell, Deadline};
use super::watchers::NodeData;
use crate::{
    Error, ErrorCode, EventKind, Session, SessionState, Watch, WatchEvent, WatchMode, path,
};

/// A change of a [`TreeCache`]. The cache shows it before the listener is called.
#[derive(Debug)]
#[non_exhaustive]
pub enum TreeEvent {
    /// A znode is new in the cache, after its parent.
    Added(String, NodeData),
    /// A znode's data was set.
    Updated(String, NodeData),
    /// A znode has left the cache, after its children. The data is the last that the cache had.
    Removed(String, NodeData),
    /// All znodes of the first snapshot were added.
    Initialized,
    /// The cluster is out of reach, so the cache may be old.
    Suspended,
    /// The session is connected again, and the missed changes follow.
    Reconnected,
    /// The cache no longer follows the tree, for this reason. No event follows.
    Ended(Error),
}

/// A copy of a znode and its descendants in local memory. Reads never wait for the cluster.
///
/// The subtree need not exist, and must fit [`Session::subtree`], which only Quorate's servers
/// answer. A cached Stat is from the last change of the data. Dropping the cache ends its thread.
///
/// # When the session expires
///
/// The cache keeps its last content, reports [`TreeEvent::Ended`], and is no longer live.
#[derive(Debug)]
pub struct TreeCache {
    content: Arc<RwLock<Content>>,
    bell: Arc<Bell>,
    thread: Option<JoinHandle<()>>,
}

/// The key is the depth and the path, so parents come first and siblings are neighbours.
type Nodes = BTreeMap<(u64, String), NodeData>;

#[derive(Debug, Default)]
struct Content {
    nodes: Nodes,
    is_live: bool,
}

impl TreeCache {
    /// Blocks until the cache holds the subtree at `path`.
    pub fn start(session: &Session, path: &str) -> Result<Self, Error> {
        Self::start_with(session, path, |_| {})
    }

    /// [`TreeCache::start`] with a listener. This call gives it the events up to
    /// [`TreeEvent::Initialized`], and the cache's thread gives it the later ones. The cache waits
    /// for the listener, and a panic of the listener ends the cache.
    pub fn start_with(
        session: &Session,
        path: &str,
        listener: impl FnMut(TreeEvent) + Send + 'static,
    ) -> Result<Self, Error> {
        let (place, content) = (Place::new(session, path), Arc::<RwLock<Content>>::default());
        let (bell, deadline, states) = (Arc::clone(&place.bell), place.soon(), session.states());
        let listener = Box::new(listener);
        let mut keeper = Keeper { place, content: Arc::clone(&content), listener, loaded_zxid: 0 };
        let events = keeper.load(deadline)?;
        content.write().is_live = true;
        (keeper.listener)(TreeEvent::Initialized);
        let thread = Thread::named("quorate-cache");
        let thread = thread.spawn(move || keeper.run(events, &states));
        let thread = thread.map_err(Error::io("starting a tree cache's thread"))?;
        Ok(Self { content, bell, thread: Some(thread) })
    }

    /// The content of a znode, if the cache has it.
    pub fn data(&self, path: &str) -> Option<NodeData> {
        self.content.read().nodes.get(&key(path)).cloned()
    }

    /// The sorted names of a znode's children, if the cache has the znode.
    pub fn children(&self, path: &str) -> Option<Vec<String>> {
        let (nodes, start) = (&self.content.read().nodes, path::below(path).len());
        let names = children(nodes, path).map(|child| child[start..].to_owned());
        nodes.contains_key(&key(path)).then(|| names.collect())
    }

    /// All paths with their content, parents first.
    pub fn snapshot(&self) -> Vec<(String, NodeData)> {
        let nodes = &self.content.read().nodes;
        nodes.iter().map(|((_, path), node)| (path.clone(), node.clone())).collect()
    }

    /// Whether the cache follows the tree now: it has not ended, and its session is connected.
    pub fn is_live(&self) -> bool {
        self.content.read().is_live
    }
}

impl Drop for TreeCache {
    fn drop(&mut self) {
        self.bell.cancel();
        // The listener itself may drop the cache.
        if let Some(thread) = self.thread.take_if(|it| it.thread().id() != thread::current().id()) {
            let _ = thread.join(); // a panic there was reported when it happened
        }
    }
}

fn key(path: &str) -> (u64, String) {
    (path::depth(path), path.to_owned())
}

fn children<'a>(nodes: &'a Nodes, parent: &str) -> impl Iterator<Item = &'a String> + use<'a> {
    let (depth, prefix) = (path::depth(parent) + 1, path::below(parent));
    let later = nodes.range((depth, prefix.clone())..).map(|(key, _)| key);
    later.take_while(move |key| key.0 == depth && key.1.starts_with(&prefix)).map(|key| &key.1)
}

struct Keeper {
    place: Place,
    content: Arc<RwLock<Content>>,
    listener: Box<dyn FnMut(TreeEvent) + Send>,
    /// The last snapshot has the changes up to this zxid.
    loaded_zxid: i64,
}

impl Keeper {
    fn run(mut self, mut events: Watch, states: &Watch<SessionState>) {
        let error = loop {
            if let Err(error) = self.step(&mut events, states) {
                break error;
            }
        };
        self.content.write().is_live = false;
        if !matches!(error, Error::Cancelled { .. }) {
            (self.listener)(TreeEvent::Ended(error));
        }
    }

    fn step(&mut self, events: &mut Watch, states: &Watch<SessionState>) -> Result<(), Error> {
        self.place.bell.wait(Deadline::NEVER, |context| {
            states.poll_ready(context).is_ready() || events.poll_ready(context).is_ready()
        });
        self.place.refuse_cancelled()?;
        if states.is_ready() {
            return self.note(states.recv()?);
        }
        let event = events.recv();
        loop {
            // The deadline has passed at once, so that the listener hears of a suspension.
            let now = Deadline::after(Duration::ZERO);
            let result = match &event {
                Ok(event) => self.apply(event, now),
                Err(_) => self.load(now).map(|renewed| *events = renewed),
            };
            match result {
                Err(error) if is_transient(&error) => {}
                result => return result,
            }
            if self.place.wait(Deadline::after(10 * PAUSE), &[states])? {
                self.note(states.recv()?)?;
            }
        }
    }

    fn note(&mut self, state: SessionState) -> Result<(), Error> {
        if state.has_ended() {
            return Err(ErrorCode::SessionExpired.at(&self.place.path));
        }
        let is_live = state == SessionState::Connected;
        if std::mem::replace(&mut self.content.write().is_live, is_live) != is_live {
            (self.listener)(if is_live { TreeEvent::Reconnected } else { TreeEvent::Suspended });
        }
        Ok(())
    }

    /// Makes the copy equal to a snapshot, and returns a watch that is older than the snapshot.
    fn load(&mut self, deadline: Deadline) -> Result<Watch, Error> {
        let root = &self.place.path;
        let (events, subtree) = self.place.retry(deadline, |session| {
            session.sync()?;
            Ok((session.watch(root, WatchMode::Recursive)?, if_exists(session.subtree(root))?))
        })?;
        let (zxid, znodes) = subtree.map_or((0, Vec::new()), |it| (it.zxid, it.znodes));
        self.loaded_zxid = zxid;
        let fresh = znodes.into_iter().map(|it| (key(&it.path), NodeData::new((it.data, it.stat))));
        let fresh = Nodes::from_iter(fresh);
        let cached = Vec::from_iter(self.content.read().nodes.keys().cloned());
        cached.iter().filter(|key| !fresh.contains_key(key)).for_each(|key| self.remove(&key.1));
        fresh.into_iter().for_each(|((_, path), node)| self.store(path, node));
        Ok(events)
    }

    fn apply(&mut self, event: &WatchEvent, deadline: Deadline) -> Result<(), Error> {
        let WatchEvent { kind, path, zxid } = event;
        let cached = self.content.read().nodes.get(&key(path)).map(|node| node.stat);
        if *zxid <= self.loaded_zxid || cached.is_some_and(|stat| stat.mzxid > *zxid) {
            return Ok(());
        }
        if *kind == EventKind::Deleted {
            self.remove(path);
            return Ok(());
        }
        match self.place.retry(deadline, |session| session.get(path)) {
            Ok(read) => self.store(path.clone(), NodeData::new(read)),
            Err(error) => match error.code() {
                Some(ErrorCode::NoNode | ErrorCode::NoAuth) => self.remove(path),
                _ => return Err(error),
            },
        }
        Ok(())
    }

    fn store(&mut self, path: String, node: NodeData) {
        let cached = self.content.read().nodes.get(&key(&path)).map(|node| node.stat);
        let is_update = cached.is_some_and(|stat| stat.czxid == node.stat.czxid);
        if is_update && cached.is_some_and(|stat| stat.version == node.stat.version) {
            return;
        }
        if !is_update {
            self.remove(&path);
        }
        let mut content = self.content.write();
        // The parent was created again, and later events bring both znodes.
        if path != self.place.path && !content.nodes.contains_key(&key(path::parent(&path))) {
            return;
        }
        content.nodes.insert(key(&path), node.clone());
        drop(content);
        (self.listener)(if is_update { TreeEvent::Updated } else { TreeEvent::Added }(path, node));
    }

    /// Removes a znode after its descendants.
    fn remove(&mut self, path: &str) {
        let (mut paths, mut next) = (vec![path.to_owned()], 0);
        while let Some(parent) = paths.get(next).cloned() {
            paths.extend(children(&self.content.read().nodes, &parent).cloned());
            next += 1;
        }
        for path in paths.into_iter().rev() {
            let removed = self.content.write().nodes.remove(&key(&path));
            if let Some(node) = removed {
                (self.listener)(TreeEvent::Removed(path, node));
            }
        }
    }
}

/// Also runs after a panic of the listener.
impl Drop for Keeper {
    fn drop(&mut self) {
        self.content.write().is_live = false;
    }
}
