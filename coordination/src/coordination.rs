//! The tree attached to one node: the handle from which servers, sessions and transactions start.

use std::fmt;
use std::sync::Arc;
use std::time::{SystemTime, UNIX_EPOCH};

use quorate::{Access, CallError, CommitError, Connection, Database, Isolation, Transaction};

use crate::error::Error;
use crate::guest;
use crate::heartbeat::{Heartbeat, Mode, NodeState};
use crate::leader;
use crate::options::TreeOptions;
use crate::tree::{Indexes, Tree, TreeWriter};

/// The znode tree of a database, on this node. Cheap to clone.
///
/// It keeps the database open and runs one thread, until its last clone and all its servers and
/// sessions are dropped.
#[derive(Clone)]
pub struct Coordination {
    pub(crate) node: Arc<NodeState>,
    _heartbeat: Arc<Heartbeat>,
}

impl Coordination {
    /// Registers the znode tree's procedures and starts its heartbeat. Does not block.
    ///
    /// Call it on every node of a cluster, also on nodes without clients: each may become the
    /// leader, which does all writes.
    ///
    /// On a guest the options of its node count. Sessions and writes need the role writer there.
    ///
    /// # Errors
    ///
    /// [`Error::NoTree`] unless the dictionary came from [`with_tree`](crate::with_tree) or
    /// [`tree_dictionary`](crate::tree_dictionary); [`Error::Options`].
    pub fn attach(database: &Database, options: TreeOptions) -> Result<Self, Error> {
        options.validate()?;
        let indexes = Indexes::of(database)?;
        let node = NodeState::new(database.clone(), indexes, options)?;
        database.add_remedies("tree", crate::tree::remedies::of_writes);
        if !database.is_guest() {
            leader::register(database, indexes, &node.timekeeper);
            guest::host::offer(&node);
        }
        Ok(Self { _heartbeat: Arc::new(Heartbeat::start(&node)?), node })
    }

    /// The database that holds the znode tree.
    pub fn database(&self) -> &Database {
        &self.node.database
    }

    /// The role of this node at its last heartbeat.
    pub fn mode(&self) -> Mode {
        self.node.mode()
    }

    /// The znode tree as a transaction of this database sees it.
    pub fn tree<'t>(&'t self, transaction: &'t Transaction<'_>) -> Tree<'t> {
        Tree::new(transaction, &self.node.indexes)
    }

    /// Runs `body` on the newest state of this node.
    pub fn read<R, E: From<Error>>(
        &self,
        body: impl FnOnce(Tree<'_>) -> Result<R, E>,
    ) -> Result<R, E> {
        self.node.read(&mut self.node.connect()?, body)
    }

    /// Changes znodes in a transaction of the application, beside its own records.
    ///
    /// The changes of `body` have one zxid, like a `multi`, and watches fire after the commit. If
    /// `body` fails, they are rolled back.
    ///
    /// Such a transaction conflicts with every other write to the znode tree; `transact` gets the
    /// write lock after some attempts. Beside busy clients, use a procedure in
    /// [`QUEUE`](crate::QUEUE).
    ///
    /// A guest first asks its node for the tree's limits, unless it has done so in the last second.
    pub fn write<R, E: From<Error>>(
        &self,
        transaction: &Transaction<'_>,
        body: impl FnOnce(&mut TreeWriter<'_>) -> Result<R, E>,
    ) -> Result<R, E> {
        // A node without the service has no rules to tell, and the commit reports a lack of rights.
        if let Err(CallError::NoQuorum { reason }) = self.node.learn_rules(guest::LIMIT) {
            return Err(Error::database(CommitError::NoQuorum { reason }).into());
        }
        transaction.attempt(|| {
            TreeWriter::run(
                self.tree(transaction),
                self.node.rules(),
                self.node.database.time_ms() as i64,
                |writer| {
                    writer.next_zxid();
                    body(writer)
                },
            )
        })
    }
}

impl NodeState {
    /// A connection that does not count against the program's limit.
    pub(crate) fn connect(&self) -> Result<Connection, Error> {
        self.database.connect_internal().map_err(Error::database)
    }

    pub(crate) fn read<R, E: From<Error>>(
        &self,
        connection: &mut Connection,
        body: impl FnOnce(Tree<'_>) -> Result<R, E>,
    ) -> Result<R, E> {
        let begun = connection.begin(Access::ReadOnly, Isolation::Snapshot);
        body(Tree::new(&begun.map_err(Error::database)?, &self.indexes))
    }
}

impl fmt::Debug for Coordination {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Coordination").field("mode", &self.mode()).finish_non_exhaustive()
    }
}

pub(crate) fn unix_ms() -> i64 {
    SystemTime::now().duration_since(UNIX_EPOCH).map_or(0, |time| time.as_millis() as i64)
}
