//! The frame around writes: the head is read once, zxids are counted, and the head and the
//! journal's record are written once at the end.

use std::fmt;
use std::ops::Deref;

use super::journal::Draft;
use super::read::{Caller, Tree};
use super::records::{Family, Head, Node, Totals};
use crate::error::Error;

/// `recover` lets the log index jump by 2^32. Half of that between two writes is taken for such a
/// jump; a false alarm only skips zxids. The index serves here in place of `CallContext::epoch`,
/// because ordinary transactions write the tree too.
const RECOVERY_JUMP: i64 = 1 << 31;

/// The settings that decide about a write. They travel with it to the leader.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Rules {
    pub(crate) allows_ttl: bool,
    pub(crate) allows_ephemerals: bool,
    pub(crate) enforces_quotas: bool,
    /// The memory is nearly used up: the rest is kept for sessions, locks and deletions.
    pub(crate) is_full: bool,
    pub(crate) max_ephemerals: i64,
    pub(crate) max_sessions: i64,
    pub(crate) journal_bytes: i64,
}

/// Changes the znode tree in a transaction. It reads like a [`Tree`] and sees its own writes.
///
/// It comes from [`Coordination::write`](crate::Coordination::write). A refused operation changes
/// nothing, and the writer can continue.
pub struct TreeWriter<'t> {
    pub(super) tree: Tree<'t>,
    pub(super) head: Head,
    pub(super) journal: Draft,
    /// The parent of a run of creates, with its family that is not stored yet.
    pub(super) run: Option<(Node<'t>, Family)>,
    /// Work that the size of the requests does not show: the bytes of new ACLs, four for each
    /// znode that a new quota counts, and the ends of sessions. A rollback does not take it back.
    pub(super) effort: usize,
    pub(super) rules: Rules,
    pub(super) time_ms: i64,
}

impl<'t> TreeWriter<'t> {
    /// Runs `body` with a writer. After an error the caller must take back the transaction.
    pub(crate) fn run<R, E: From<Error>>(
        tree: Tree<'t>,
        rules: Rules,
        time_ms: i64,
        body: impl FnOnce(&mut Self) -> Result<R, E>,
    ) -> Result<R, E> {
        let before = tree.head()?;
        let journal = Draft::default();
        let mut writer = Self { tree, head: before, journal, run: None, effort: 0, rules, time_ms };
        if before.handle.is_none() {
            writer.store_built_in()?;
        } else if tree.was_recovered(&before) {
            // Clients may have seen zxids that the survivor lacks, even across a multiple of 2^32.
            writer.head.zxid = ((before.zxid >> 32) + 2) << 32;
        }
        let result = body(&mut writer)?;
        writer.finish(&before)?;
        Ok(result)
    }

    fn finish(mut self, before: &Head) -> Result<(), Error> {
        self.end_run()?;
        self.store_journal(before.zxid)?;
        if self.head == *before {
            return Ok(());
        }
        assert!(self.head.zxid >= before.zxid, "zxid {} after {}", self.head.zxid, before.zxid);
        let tx = self.tree.tx;
        self.head.log_index = tx.snapshot().0 as i64;
        match self.head.handle {
            Some(handle) => Ok(tx.update_fields(handle, &self.head.values())?),
            None => Ok(tx.insert_values("ZkHead", &self.head.values()).map(drop)?),
        }
    }

    /// The zxid that this writer's changes have.
    pub fn zxid(&self) -> i64 {
        self.head.zxid
    }

    /// The size of the znode tree with this writer's changes.
    pub fn totals(&self) -> Result<Totals, Error> {
        Ok(self.head.totals)
    }

    /// Begins the next write. A refused write uses up its zxid too, as in ZooKeeper.
    pub(crate) fn next_zxid(&mut self) {
        self.head.zxid += 1;
    }

    pub(crate) fn act_for(&mut self, caller: Caller<'t>) {
        self.tree.caller = caller;
    }

    /// Runs several operations, all or none.
    pub(super) fn atomically<R, E>(
        &mut self,
        body: impl FnOnce(&mut Self) -> Result<R, E>,
    ) -> Result<R, E> {
        assert!(self.run.is_none(), "a rollback would lose the creates before it");
        let (tx, head, mark) = (self.tree.tx, self.head, self.journal.len());
        tx.attempt(|| body(self)).inspect_err(|_| {
            (self.head, self.run) = (head, None);
            self.journal.truncate(mark);
        })
    }
}

impl Tree<'_> {
    fn was_recovered(&self, head: &Head) -> bool {
        self.tx.snapshot().0 as i64 - head.log_index >= RECOVERY_JUMP
    }

    /// Whether the leader has to write the head even without a client.
    pub(crate) fn needs_head(&self) -> Result<bool, Error> {
        let head = self.head()?;
        Ok(head.handle.is_none() || self.was_recovered(&head))
    }
}

impl<'t> Deref for TreeWriter<'t> {
    type Target = Tree<'t>;

    fn deref(&self) -> &Tree<'t> {
        &self.tree
    }
}

impl fmt::Debug for TreeWriter<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("TreeWriter").field("zxid", &self.head.zxid).finish_non_exhaustive()
    }
}
