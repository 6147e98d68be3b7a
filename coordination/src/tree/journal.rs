//! The journal: the newest changes of the tree, in order, stored beside it.
//!
//! The database's own events cannot feed watches. They are the net effect of a batch, so a znode
//! that is created and deleted in one batch has none, and they arrive a moment after their state
//! is visible. The journal is part of the state: a snapshot holds exactly the changes that led to
//! it, on every node and after a restart.
//!
//! Each writer adds one record and deletes the oldest ones beyond the journal's size. A change
//! carries the ACLs of its moment, because the znode may be gone when a watch fires.

use std::borrow::Cow;
use std::collections::HashMap;
use std::ops::Bound;

use super::classes::{bytes, numbers};
use super::read::Tree;
use super::writer::TreeWriter;
use crate::acl::Acl;
use crate::error::Error;
use crate::path;
use crate::wire::jute::{Malformed, Reader, Writer};
use crate::znode::EventKind;

/// The class whose new records tell a node that the tree has changed.
pub(crate) const JOURNAL_CLASS: &str = "ZkJournal";

/// The tags of entries. A change of a znode has the number of its [`EventKind`].
const SESSION: u8 = 8;
const ACL: u8 = 9;

/// The memory of a record beside its changes, roughly.
const RECORD_BYTES: i64 = 64;

/// One entry of the journal.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Change<'a> {
    Znode(Event<'a>),
    /// Connections with a smaller owner have lost the session. At its end that is all of them.
    /// With the present owner it is a mark for the [ledger](crate::liveness).
    Session {
        id: i64,
        owner: i64,
    },
}

/// A change as a watch reports it.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Event<'a> {
    pub(crate) zxid: i64,
    pub(crate) kind: EventKind,
    pub(crate) path: &'a str,
    /// Only clients that may read by this list hear of the change.
    pub(crate) acl: &'a [Acl],
}

/// The record that a writer fills.
#[derive(Default)]
pub(super) struct Draft {
    bytes: Vec<u8>,
    /// The place of each ACL that the record holds already.
    acls: HashMap<i32, usize>,
}

impl Draft {
    pub(super) fn len(&self) -> usize {
        self.bytes.len()
    }

    pub(super) fn truncate(&mut self, length: usize) {
        self.bytes.truncate(length);
        self.acls.retain(|_, place| *place < length);
    }
}

/// Beyond this, a record takes no more ACLs, so that the end of any session fits into one. Only
/// the super user hears of a change whose ACL was left out.
const ACLS_UP_TO_BYTES: usize = 24 << 20;

impl TreeWriter<'_> {
    pub(super) fn note_change(
        &mut self,
        kind: EventKind,
        path: &str,
        acl: i32,
        parent_acl: i32,
    ) -> Result<(), Error> {
        let Draft { bytes, acls } = &mut self.journal;
        for number in [acl, parent_acl] {
            if number > 0 && !acls.contains_key(&number) && bytes.len() < ACLS_UP_TO_BYTES {
                acls.insert(number, bytes.len());
                bytes.byte(ACL).int(number).acl(&self.tree.acl_list(number)?);
            }
        }
        bytes.byte(kind as u8).long(self.head.zxid).int(acl).int(parent_acl).text(path);
        Ok(())
    }

    /// The number that this writer's record will have.
    pub(crate) fn record_number(&self) -> i64 {
        self.head.journal + 1
    }

    pub(crate) fn note_session(&mut self, id: i64, owner: i64) {
        self.journal.bytes.byte(SESSION).long(id).long(owner);
    }

    /// A measure of this writer's work so far, mainly the size of its record.
    pub(crate) fn work_bytes(&self) -> usize {
        self.journal.len() + self.effort
    }

    pub(super) fn store_journal(&mut self, after_zxid: i64) -> Result<(), Error> {
        let changes = std::mem::take(&mut self.journal.bytes);
        if changes.is_empty() {
            return Ok(());
        }
        self.trim_journal()?;
        self.head.journal += 1;
        self.head.journal_bytes += RECORD_BYTES + changes.len() as i64;
        let values = [
            ("number", self.head.journal.into()),
            ("after_zxid", after_zxid.into()),
            ("changes", changes.into()),
        ];
        Ok(self.tx.insert_values(JOURNAL_CLASS, &values).map(drop)?)
    }

    /// A record goes only when the newer ones fill the journal, so that readers have time for a
    /// large one too. Some slack lets most writers skip this.
    fn trim_journal(&mut self) -> Result<(), Error> {
        let size = self.rules.journal_bytes;
        if self.head.journal_bytes <= size + size / 1024 {
            return Ok(());
        }
        let Tree { tx, indexes, .. } = self.tree;
        for (handle, record) in tx.cursor_of(&indexes.journal)?.rows() {
            let rest = self.head.journal_bytes - RECORD_BYTES - bytes(&record, 2).len() as i64;
            if rest < size {
                break;
            }
            tx.delete(handle)?;
            self.head.journal_bytes = rest;
        }
        Ok(())
    }
}

/// A reader's place in the journal.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Follower {
    number: i64,
    zxid: i64,
}

impl Follower {
    /// The place after all changes of this state.
    pub(crate) fn at(tree: &Tree<'_>) -> Result<Self, Error> {
        let head = tree.head()?;
        Ok(Self { number: head.journal, zxid: head.zxid })
    }

    /// The zxid of the state that was last followed.
    pub(crate) fn zxid(&self) -> i64 {
        self.zxid
    }

    /// Visits the changes up to this state and moves there, also after [`Error::TooOld`].
    pub(crate) fn follow(
        &mut self,
        tree: &Tree<'_>,
        mut visit: impl FnMut(Change<'_>),
    ) -> Result<(), Error> {
        self.follow_records(tree, |_, change| visit(change))
    }

    /// As [`Follower::follow`], but visits only sessions, each after the number of its record.
    pub(crate) fn follow_sessions(
        &mut self,
        tree: &Tree<'_>,
        mut visit: impl FnMut(i64, i64),
    ) -> Result<(), Error> {
        self.follow_records(tree, |number, change| {
            if let Change::Session { id, .. } = change {
                visit(number, id);
            }
        })
    }

    /// False if this node has followed a history that the cluster has given up by `recover`.
    pub(crate) fn is_after(&self, before: &Self) -> bool {
        self.number >= before.number && (0..1 << 32).contains(&self.zxid.wrapping_sub(before.zxid))
    }

    fn follow_records(
        &mut self,
        tree: &Tree<'_>,
        mut visit: impl FnMut(i64, Change<'_>),
    ) -> Result<(), Error> {
        let before = std::mem::replace(self, Self::at(tree)?);
        if !self.is_after(&before) {
            return Err(Error::TooOld { zxid: before.zxid });
        }
        for number in before.number + 1..=self.number {
            let found = tree.tx.look_up(&tree.indexes.journal, &[number.into()])?;
            let (_, record) = found.ok_or(Error::TooOld { zxid: before.zxid })?;
            decode(bytes(&record, 2), &mut |change| visit(number, change))?;
        }
        Ok(())
    }
}

impl Tree<'_> {
    /// Visits the changes of znodes after `zxid`, or fails with [`Error::TooOld`] before the first.
    pub(crate) fn replay(&self, zxid: i64, mut visit: impl FnMut(Event<'_>)) -> Result<(), Error> {
        let head = self.head()?;
        if zxid == head.zxid {
            return Ok(());
        }
        let mut cursor = self.tx.cursor_of(&self.indexes.journal)?;
        let newest_first = cursor.last().into_iter().chain(std::iter::from_fn(|| cursor.prev()));
        let first = (newest_first.map(|(_, record)| numbers(&record, 0)))
            .find(|[number, after_zxid]| *after_zxid <= zxid || *number == 1)
            .map(|[number, _]| number)
            .or((head.journal == 0).then_some(1))
            .filter(|_| (0..1 << 32).contains(&head.zxid.wrapping_sub(zxid)))
            .ok_or(Error::TooOld { zxid })?;
        let records = cursor.range(Bound::Included(&[first.into()]), Bound::Unbounded)?;
        for (_, record) in records.rows() {
            decode(bytes(&record, 2), &mut |change| match change {
                Change::Znode(event) if event.zxid > zxid => visit(event),
                _ => {}
            })?;
        }
        Ok(())
    }
}

fn decode(record: &[u8], visit: &mut impl FnMut(Change<'_>)) -> Result<(), Malformed> {
    let mut reader = Reader(record);
    let mut acls: HashMap<i32, Cow<'_, [Acl]>> = HashMap::new();
    while !reader.is_empty() {
        match reader.byte()? {
            SESSION => visit(Change::Session { id: reader.long()?, owner: reader.long()? }),
            ACL => _ = acls.insert(reader.int()?, reader.acl()?),
            tag => {
                let kind = EventKind::from_number(tag.into()).ok_or(Malformed)?;
                let list = |number: i32| match number {
                    ..=0 => Acl::READ_ONLY,
                    _ => acls.get(&number).map_or(&[][..], |acl| acl),
                };
                let (zxid, acl, above) = (reader.long()?, list(reader.int()?), list(reader.int()?));
                let path = reader.text()?;
                visit(Change::Znode(Event { zxid, kind, path, acl }));
                if kind != EventKind::DataChanged {
                    let (kind, path) = (EventKind::ChildrenChanged, path::parent(path));
                    visit(Change::Znode(Event { zxid, kind, path, acl: above }));
                }
            }
        }
    }
    Ok(())
}
