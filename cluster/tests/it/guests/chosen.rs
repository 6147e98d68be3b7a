//! Guests that hold some classes only, and guests under schema changes.

use quorate_cluster::{BackupError, Database, Freshness, GuestError};
use quorate_engine::{Access, CommitError, Error, Handle, Interest, Isolation, Transaction};
use quorate_schema::{Dictionary, Value};

use super::wire::Wire;
use super::{expect_equal, patient, put_picture, visit};
use crate::support::{Cluster, PATIENCE, amount, eventually, text, try_add};

/// Orders refer to each other and to customers, in records and in keys.
const SHOP: &str = "
class Customer { string name; autoid; list; };
class Order {
    string item; unsigned<8> count; ref<Customer> customer; ref<Order> before;
    autoid; tree<customer> by_customer; tree<item, before> by_item; list;
};";

fn include(db: &Database, classes: &str) {
    let from = db.dictionary();
    db.change_schema(from, &from.including(classes).unwrap()).unwrap();
}

/// All records of a class, with their handles.
fn content(db: &Database, class: &str) -> Vec<(Handle, Vec<Value>)> {
    let mut con = db.connect().unwrap();
    let tx = con.begin_fresh(Access::ReadOnly, Isolation::Snapshot, Freshness::Linearizable);
    let tx = tx.unwrap();
    let fields = &tx.dictionary().class_by_name(class).unwrap().fields;
    let records = tx.scan(class).unwrap().map(|(handle, record)| {
        (handle, fields.iter().map(|field| record.value(&field.name).unwrap()).collect())
    });
    records.collect()
}

/// One transaction that mixes inserts of both classes, and changes, adds to and deletes orders.
fn trade(tx: &Transaction<'_>, round: usize) -> Result<(), Error> {
    let old: Vec<Handle> = tx.scan("Order")?.map(|(handle, _)| handle).collect();
    let mut before = Value::Null;
    let mut customer = Value::Null;
    for _ in 0..round % 3 + 1 {
        let new = tx.insert_values("Customer", &[("name", text("a private name"))])?;
        customer = Value::Ref(new.reference());
        let fields = [("item", text("tea")), ("customer", customer.clone()), ("before", before)];
        before = Value::Ref(tx.insert_values("Order", &fields)?.reference());
    }
    if let [deleted, changed, added, ..] = old[round % 2..old.len().max(round % 2)] {
        tx.delete(deleted)?;
        let item = text(&"coffee".repeat(round));
        tx.update_fields(changed, &[("item", item), ("customer", customer), ("before", before)])?;
        tx.add(added, "count", 5)?;
    }
    Ok(())
}

#[test]
fn a_guest_gets_the_records_of_its_classes_and_no_others() {
    let cluster = Cluster::start(&[1]);
    let node = cluster.db(0);
    include(node, SHOP);
    let trade = |round| node.transact(Isolation::Snapshot, |tx| trade(tx, round)).unwrap();
    (0..10).for_each(trade);
    let delete_two = |tx: &Transaction<'_>| {
        let two: Vec<Handle> = tx.scan("Order")?.map(|(handle, _)| handle).take(2).collect();
        two.into_iter().try_for_each(|handle| tx.delete(handle))
    };
    node.transact(Isolation::Snapshot, delete_two).unwrap(); // the image has free places
    let wire = Wire::to(&cluster.addresses[0]);
    let options = patient().with_classes(["Order"]).with_addresses([""; 0]);
    let guest = Database::visit(&wire.relay.addr(), options).unwrap();
    assert_eq!(content(&guest, "Order"), content(node, "Order"));
    for round in 10..30 {
        trade(round);
        put_picture(node, round as u32, 10);
    }
    let order = [("item", text("from the guest"))];
    guest.transact(Isolation::Serializable, |tx| tx.insert_values("Order", &order)).unwrap();
    assert_eq!(content(&guest, "Order"), content(node, "Order"));
    assert_eq!(guest.visible_index(), node.visible_index());
    guest.check().unwrap();
    assert!(wire.carried("coffee") && !wire.carried("private"));
    assert_eq!(guest.guest_status().unwrap().images, 1);
    cluster.stop();
}

#[test]
fn a_class_that_was_not_chosen_does_not_pass_for_an_empty_one() {
    let cluster = Cluster::start(&[1]);
    put_picture(cluster.db(0), 1, 10);
    let visit = |classes: &[&str]| {
        Database::visit(&cluster.addresses[0], patient().with_classes(classes.to_vec()))
    };
    let guest = visit(&["Counter"]).unwrap();
    assert_eq!(guest.chosen_classes(), Some(&["Counter".to_owned()][..]));
    let picture = content(cluster.db(0), "Picture")[0].0;
    let mut con = guest.connect().unwrap();
    let tx = con.begin(Access::ReadWrite, Isolation::Snapshot).unwrap();
    for refused in [
        tx.scan("Picture").err(),
        tx.record(picture).err(),
        tx.delete(picture).err(),
        tx.insert_values("Picture", &[]).err(),
        guest.lookup("Picture", "by_number").err(),
        guest.subscribe(Interest::class("Picture")).err(),
    ] {
        assert!(matches!(&refused, Some(Error::NotChosen { class }) if class == "Picture"));
    }
    let mut file = Vec::new();
    assert!(matches!(guest.backup(&mut file), Err(BackupError::Write(_))) && file.is_empty());

    assert_eq!(visit(&[]).unwrap().dictionary(), cluster.db(0).dictionary());
    let unknown = visit(&["Counter", "Pictures"]).unwrap_err();
    assert!(matches!(&unknown, GuestError::UnknownClass { name, .. } if name == "Pictures"));
    assert!(unknown.to_string().contains("Counter, Picture"), "{unknown}");
    cluster.stop();
}

#[test]
fn guests_follow_schema_changes() {
    let cluster = Cluster::start(&[1, 1]);
    let whole = visit(&cluster, 1);
    let part = Database::visit(&cluster.addresses[0], patient().with_classes(["Counter"])).unwrap();
    let mut events = whole.subscribe(Interest::class("Counter")).unwrap();
    try_add(&whole, "before", 1).unwrap();
    assert!(matches!(events.next_timeout(PATIENCE), Some(Ok(_))));
    let mut con = whole.connect().unwrap();
    let early = con.begin(Access::ReadWrite, Isolation::Snapshot).unwrap();
    early.insert_values("Counter", &[("name", text("early"))]).unwrap();
    include(cluster.db(0), SHOP);
    assert!(matches!(early.commit(), Err(CommitError::SnapshotTooOld { .. })));

    eventually("the guest has the class", || whole.dictionary().class_by_name("Order").is_some());
    whole.transact(Isolation::Snapshot, |tx| trade(tx, 2)).unwrap();
    try_add(&whole, "after", 2).unwrap();
    assert!(matches!(events.next_timeout(PATIENCE), Some(Ok(_))), "a subscriber has no gap");
    expect_equal(&whole, cluster.db(0));
    assert_eq!(content(&part, "Counter"), content(&whole, "Counter"));
    assert_eq!((amount(&part, "after"), part.dictionary()), (Some(2), whole.dictionary()));
    cluster.stop();
}

#[test]
fn a_class_that_is_dropped_and_made_again_is_the_chosen_one_again() {
    const AGAIN: &str = "class Memo { string new; list; };";
    let cluster = Cluster::start(&[1]);
    let node = cluster.db(0);
    include(node, "class Memo { string old; list; };");
    let part = Database::visit(&cluster.addresses[0], patient().with_classes(["Memo"])).unwrap();
    let whole = visit(&cluster, 0);
    for (old, new) in [("class Memo", "drop class Memo;"), ("local class Memo", AGAIN)] {
        let ddl = node.dictionary().to_ddl();
        let start = ddl.find(old).unwrap();
        let end = start + ddl[start..].find("};").unwrap() + 2;
        let to = Dictionary::parse(&format!("{}{new}{}", &ddl[..start], &ddl[end..])).unwrap();
        node.change_schema(node.dictionary(), &to).unwrap();
    }
    node.transact(Isolation::Snapshot, |tx| tx.insert_values("Memo", &[("new", text("a"))]))
        .unwrap();
    for guest in [&part, &whole] {
        assert_eq!(content(guest, "Memo"), content(node, "Memo"));
    }
    cluster.stop();
}
