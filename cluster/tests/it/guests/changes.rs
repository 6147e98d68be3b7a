//! Guests change the schema through their node.

use std::thread;

use quorate_cluster::{Database, Freshness};
use quorate_engine::{Access, Index, Isolation, SchemaChangeError, Transaction};
use quorate_schema::{Dictionary, Editor};

use super::wire::{ANSWER_LOST, COMMIT_LOST, Wire};
use super::{expect_equal, patient, visit};
use crate::support::{Cluster, eventually, text};

pub(super) fn create(db: &Database, class: &str) -> Result<Index, SchemaChangeError> {
    let ddl = format!("declare database d; class {class} {{ string text; list; }};");
    let (from, new) = (db.dictionary(), Dictionary::parse(&ddl).unwrap());
    db.change_schema(from, &from.edit().add_all(&new).finish().unwrap())
}

pub(super) fn rename(db: &Database, class: &str, new: &str) {
    let from = db.dictionary();
    db.change_schema(from, &from.edit().rename_class(class, new).finish().unwrap()).unwrap();
}

pub(super) fn put(db: &Database, class: &str, words: &str) {
    db.transact(Isolation::Snapshot, |tx| tx.insert_values(class, &[("text", text(words))]))
        .unwrap();
}

pub(super) fn count(db: &Database, class: &str) -> Option<usize> {
    db.transact(Isolation::Snapshot, |tx| Ok(tx.scan(class)?.count())).ok()
}

#[test]
fn a_guest_creates_and_drops_a_class_and_loses_no_write_by_it() {
    let cluster = Cluster::start(&[1, 1, 1]);
    let guest = visit(&cluster, 2);
    let before = guest.dictionary();
    create(&guest, "Memo").unwrap();
    let late = before.including("class Late { date day; };").unwrap();
    assert_eq!(guest.change_schema(before, &late), Err(SchemaChangeError::Stale));

    let from = guest.dictionary();
    let without = |class| from.edit().drop_class(class).finish().unwrap();
    let declared = guest.change_schema(from, &without("Counter"));
    assert!(matches!(declared, Err(SchemaChangeError::Unsupported { .. })), "{declared:?}");
    let (mut con, memo) = (guest.connect().unwrap(), from.class_by_name("Memo").unwrap().id);
    let reader = con.begin(Access::ReadWrite, Isolation::Snapshot).unwrap();
    put(&guest, "Memo", "unseen");
    let dropped = guest.change_schema_if_unwritten(&reader, memo, &without("Memo"));
    assert_eq!((dropped, count(&guest, "Memo")), (Err(SchemaChangeError::Stale), Some(1)));
    drop(reader);
    guest.change_schema(from, &without("Memo")).unwrap();
    assert!(guest.dictionary().live_classes().all(|class| class.name != "Memo"));
    cluster.settle();
    expect_equal(&guest, cluster.db(0));

    let careful = Database::visit(&cluster.addresses[0], patient().with_read_only(true)).unwrap();
    assert!(matches!(create(&careful, "Other"), Err(SchemaChangeError::Unsupported { .. })));
    cluster.stop();
}

#[test]
fn a_change_whose_request_or_answer_is_lost_is_made_once() {
    for loss in [ANSWER_LOST, COMMIT_LOST] {
        let cluster = Cluster::start(&[1, 1]);
        let wire = Wire::to(&cluster.addresses[0]);
        let options = patient().with_addresses([&cluster.addresses[1]]);
        let guest = Database::visit(&wire.relay.addr(), options).unwrap();
        let from = guest.dictionary();
        let to = from.including(&format!("class Memo {{ string text = \"{loss}\"; }};")).unwrap();
        thread::scope(|scope| {
            let changed = scope.spawn(|| guest.change_schema(from, &to));
            eventually("the wire has lost it", || wire.has_lost());
            let is_made = || count(cluster.db(0), "Memo").is_some();
            eventually("the node has done its part", || is_made() || loss == COMMIT_LOST);
            drop(wire);
            changed.join().unwrap().unwrap();
        });
        assert_eq!(count(&guest, "Memo"), Some(0));
        cluster.stop();
    }
}

#[test]
fn a_chosen_name_follows_the_class_that_has_it() {
    let cluster = Cluster::start(&[1]);
    let node = cluster.db(0);
    let guest =
        Database::visit(&cluster.addresses[0], patient().with_coming_class("Memo")).unwrap();
    create(&guest, "Memo").unwrap();
    put(&guest, "Memo", "old");
    rename(node, "Memo", "Former");
    create(node, "Memo").unwrap();
    (0..2).for_each(|_| put(node, "Memo", "new"));
    eventually("the guest has caught up", || guest.visible_index() == node.visible_index());
    assert_eq!((count(&guest, "Memo"), count(&guest, "Former")), (Some(2), None));
    cluster.stop();
}

#[test]
fn guests_follow_every_kind_of_schema_change_without_a_new_image() {
    const CLASSES: &str = "
        enum Kind { plain, rare }; struct Size { unsigned<4> wide; unsigned<4> high; };
        class Memo { string text; Kind kind; Size size; unsigned<4> old = 7; list; };
        class Other { string text = \"\"; list; };";
    let cluster = Cluster::start(&[1]);
    let node = cluster.db(0);
    node.change_schema(node.dictionary(), &node.dictionary().including(CLASSES).unwrap()).unwrap();
    // So much that a thread converts it.
    let long = [("text", text(&"a".repeat(4_000)))];
    let memo = |tx: &Transaction<'_>| tx.insert_values("Memo", &long).map(drop);
    node.transact(Isolation::Snapshot, |tx| (0..500).try_for_each(|_| memo(tx))).unwrap();
    put(node, "Other", "not chosen");
    let whole = visit(&cluster, 0);
    let part = Database::visit(&cluster.addresses[0], patient().with_classes(["Memo"])).unwrap();
    let replace = |old: &str, new: &str| {
        let ddl = node.dictionary().to_ddl();
        assert!(ddl.contains(old), "{ddl}");
        let to = Dictionary::parse(&ddl.replacen(old, new, 1)).unwrap();
        node.change_schema(node.dictionary(), &to).unwrap();
        put(node, "Memo", "between two changes");
    };
    replace("old = 7;", "old = 7; signed<8> new = -1; tree<new> by_new;");
    replace("unsigned<4> high;", "drop field high;");
    replace("rare = 1", "drop member rare");
    let edit = |edit: &dyn Fn(Editor<'_>) -> Editor<'_>| {
        let from = node.dictionary();
        node.change_schema(from, &edit(from.edit()).finish().unwrap()).unwrap();
        put(node, "Memo", "between two changes");
    };
    let other = node.dictionary().class_by_name("Other").unwrap();
    let same_name = other.field("text").unwrap().1.clone();
    edit(&|editor| editor.drop_field("Memo", "old"));
    edit(&|editor| editor.rename_field("Memo", "text", "title").add_field("Memo", &same_name));
    rename(node, "Other", "Further");
    expect_equal(&whole, node);
    create(&whole, "Late").unwrap();
    put(&whole, "Late", "by the guest");
    let from = node.dictionary();
    node.change_schema(from, &from.edit().drop_class("Further").finish().unwrap()).unwrap();
    put(&part, "Memo", "by the guest");
    expect_equal(&whole, node);
    part.connect().unwrap().fresh(Freshness::Linearizable, None).unwrap();
    part.check().unwrap();
    assert_eq!((count(&part, "Memo"), count(&part, "Late")), (Some(506), None));
    assert_eq!([&whole, &part].map(|guest| guest.guest_status().unwrap().images), [1, 1]);
    cluster.stop();
}
