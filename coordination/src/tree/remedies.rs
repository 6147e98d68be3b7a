//! The writes of the tree that may use the reserve of a full database or disk: those that a
//! consumer needs to drain a queue, and a change of members.
//!
//! The leader judges a whole write set here, because the calls of one batch come from nodes that
//! learn at different times that the database is full.

use quorate::schema::{FieldId, RecordRef};
use quorate::{Remedy, Written};

use crate::path::{self, CONFIG_PATH, QUOTA_PATH};

/// The most bytes of path and data in a znode that a full tree still takes.
const SMALL_BYTES: usize = 1024;

/// The child of a locking queue that holds the locks on its entries, here and in kazoo.
const TAKEN: &str = "/taken";

/// Fields of `ZkNode`.
const PATH: FieldId = FieldId(1);
const DATA: FieldId = FieldId(2);
const LIFETIME: FieldId = FieldId(11);
const EPHEMERAL: i64 = 1;

/// The classes that change only along with znodes and sessions, or have a limit of their own.
const BOOKKEEPING: [&str; 7] =
    ["ZkFamily", "ZkEphemeral", "ZkMortal", "ZkAcl", "ZkAclUse", "ZkJournal", "ZkHead"];

/// Which remedy a write set is: the least of its parts.
pub(crate) fn of_writes(writes: &[Written<'_>]) -> Option<Remedy> {
    // A first child changes its parent's record.
    let mut parents = writes.iter().filter(|it| it.is_new && it.class == "ZkFamily").count();
    let (mut least, mut is_reconfig) = (Remedy::Delete, false);
    for Written { class, is_new, record, .. } in writes {
        match (*class, record) {
            ("ZkNode", Some(node)) if *is_new => least = least.min(of_new_node(node)?),
            ("ZkNode", Some(node)) => match node.text(PATH)? {
                CONFIG_PATH => is_reconfig = true,
                path if path.starts_with(QUOTA_PATH) && path.ends_with(super::quota::USAGE) => {}
                _ => parents = parents.checked_sub(1)?,
            },
            ("ZkSession", _) if *is_new => least = least.min(Remedy::Drain),
            ("ZkNode" | "ZkSession", _) => {}
            (class, _) if BOOKKEEPING.contains(&class) => {}
            _ => return None,
        }
    }
    Some(if is_reconfig && least == Remedy::Delete { Remedy::Operator } else { least })
}

/// Which remedy the creation of a znode is.
pub(super) fn of_create(path: &str, data_bytes: usize, is_ephemeral: bool) -> Option<Remedy> {
    if path.len() + data_bytes > SMALL_BYTES {
        None
    } else if !is_ephemeral {
        // Only a consumer creates it.
        (path.ends_with(TAKEN) && data_bytes == 0).then_some(Remedy::Drain)
    } else if path::parent(path).ends_with(TAKEN) {
        Some(Remedy::Drain)
    } else {
        Some(Remedy::Lock)
    }
}

fn of_new_node(node: &RecordRef<'_>) -> Option<Remedy> {
    let is_ephemeral = node.signed(LIFETIME) == Some(EPHEMERAL);
    of_create(node.text(PATH)?, node.bytes(DATA).map_or(0, <[u8]>::len), is_ephemeral)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_positions_are_those_of_the_class() {
        let dictionary = crate::tree_dictionary();
        let fields = &dictionary.class_by_name("ZkNode").expect("a class of the tree").fields;
        let names = [PATH, DATA, LIFETIME].map(|FieldId(at)| &*fields[at as usize].name);
        assert_eq!(names, ["path", "data", "lifetime"]);
    }
}
