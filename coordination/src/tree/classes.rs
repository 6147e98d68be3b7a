//! The classes that hold the tree, and their indexes.
//!
//! The schema text is a stored format: later versions may add fields at the end of a class only.

use quorate::schema::FieldId;
use quorate::{Database, Dictionary, Lookup, Record, SchemaErrors};

use crate::error::Error;

/// Paths never change, so a path is the identity of its znode. With the depth before the path, the
/// children of a znode are neighbours in the index. The figures about children are in `ZkFamily`,
/// so that a new child does not write, log and send its parent's data again.
///
/// `ZkShared` holds Python's shared objects. It is declared here so that nodes in both languages
/// have one dictionary.
const CLASSES: &str = "
    class ZkNode {
        uint2 depth; string path; nullable blob data;
        int8 czxid; int8 mzxid; int8 ctime; int8 mtime; int4 version; int4 aversion;
        int4 acl; int8 owner; int1 lifetime; boolean has_family;
        unique tree<depth, path> by_key;
    };
    class ZkFamily {
        string path; int4 created; int4 children; int8 pzxid; unique tree<path> by_key;
    };
    class ZkEphemeral { int8 session; string path; unique tree<session, path> by_key; };
    class ZkMortal { string path; unique tree<path> by_key; };
    class ZkAcl {
        int4 number; binary entries; unique hash<number> by_key; unique hash<entries> by_entries;
    };
    class ZkAclUse { int4 number; int8 znodes; unique hash<number> by_key; };
    class ZkSession {
        int8 id; binary<16> password; int4 timeout_ms; int8 owner;
        int8 ephemerals; int8 ephemeral_bytes;
        unique hash<id> by_key;
    };
    class ZkJournal { int8 number; int8 after_zxid; blob changes; unique tree<number> by_key; };
    class ZkHead {
        int1 one; int8 zxid; int8 log_index; int8 journal; int8 journal_bytes; int8 last_acl;
        int8 znodes; int8 data_bytes; int8 ephemerals; int8 sessions; int8 quotas;
        unique hash<one> by_key;
    };
    class ZkShared { string key; int8 first; int8 stamp; blob data; unique tree<key> by_key; };";

/// The dictionary with the znode tree's classes added. Their names begin with `Zk`.
///
/// # Errors
///
/// If the dictionary has another class under one of those names.
pub fn with_tree(dictionary: &Dictionary) -> Result<Dictionary, SchemaErrors> {
    dictionary.including(CLASSES)
}

/// The dictionary of a database that holds the znode tree and nothing else.
pub fn tree_dictionary() -> Dictionary {
    Dictionary::parse(&format!("declare database zookeeper; {CLASSES}")).expect("a constant")
}

/// The indexes of the tree, each found once by its name.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Indexes {
    pub(super) node: Lookup,
    pub(super) family: Lookup,
    pub(super) ephemeral: Lookup,
    pub(super) mortal: Lookup,
    pub(super) acl: Lookup,
    pub(super) acl_by_entries: Lookup,
    pub(super) acl_use: Lookup,
    pub(super) session: Lookup,
    pub(super) journal: Lookup,
    pub(super) head: Lookup,
}

impl Indexes {
    /// Also checks the order and types of all fields, since the tree reads them by position.
    pub(crate) fn of(database: &Database) -> Result<Self, Error> {
        for ours in tree_dictionary().classes() {
            let theirs = database.dictionary().class_by_name(&ours.name).ok_or(Error::NoTree)?;
            let pairs = ours.fields.iter().zip(&theirs.fields);
            if pairs.filter(|(a, b)| a.name == b.name && a.ty == b.ty).count() < ours.fields.len() {
                return Err(Error::NoTree);
            }
        }
        let by_key = |class| database.lookup(class, "by_key");
        Ok(Self {
            node: by_key("ZkNode")?,
            family: by_key("ZkFamily")?,
            ephemeral: by_key("ZkEphemeral")?,
            mortal: by_key("ZkMortal")?,
            acl: by_key("ZkAcl")?,
            acl_by_entries: database.lookup("ZkAcl", "by_entries")?,
            acl_use: by_key("ZkAclUse")?,
            session: by_key("ZkSession")?,
            journal: by_key("ZkJournal")?,
            head: by_key("ZkHead")?,
        })
    }
}

/// The `N` signed fields of a record from the position `first` on.
pub(super) fn numbers<const N: usize>(record: &Record<'_>, first: u32) -> [i64; N] {
    let view = record.view();
    std::array::from_fn(|at| view.signed(FieldId(first + at as u32)).unwrap_or_default())
}

pub(super) fn text<'r>(record: &'r Record<'_>, position: u32) -> &'r str {
    record.view().text(FieldId(position)).unwrap_or_default()
}

pub(super) fn bytes<'r>(record: &'r Record<'_>, position: u32) -> &'r [u8] {
    record.view().bytes(FieldId(position)).unwrap_or_default()
}
