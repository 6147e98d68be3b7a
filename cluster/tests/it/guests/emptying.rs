//! A class is emptied in one operation, unless a guest of its node is too old for that.

use std::net::TcpStream;

use quorate_cluster::Database;
use quorate_cluster::wire::{AdminHello, AdminWelcome, Kind, READS, READS_EMPTYINGS, READS_GUESTS};
use quorate_engine::{Isolation, Transaction};
use quorate_kit::Log;
use quorate_schema::bytes::Reader;

use super::doors::{receive, send};
use super::{expect_equal, visit};
use crate::support::{Cluster, eventually, text};

/// Fills a class, and replaces its records by one. True if that was one operation: then the ids
/// begin again.
pub(crate) fn is_emptied_at_once(db: &Database, class: &str, field: &str) -> bool {
    let rows = || (0..1100).map(|number| [text(&number.to_string())]);
    db.transact(Isolation::Snapshot, |tx| tx.insert_many(class, &[field], rows())).unwrap();
    let replace = |tx: &Transaction<'_>| {
        tx.scan(class)?.try_for_each(|(record, _)| tx.delete(record))?;
        tx.insert_values(class, &[(field, text("new"))])
    };
    db.transact(Isolation::Serializable, replace).unwrap();
    let ids = |tx: &Transaction<'_>| Ok(Vec::from_iter(tx.scan(class)?.map(|it| it.0.id)));
    let ids = db.transact(Isolation::Snapshot, ids).unwrap();
    assert_eq!(ids.len(), 1);
    ids == [1]
}

#[test]
fn nodes_and_guests_empty_a_class_and_an_older_guest_is_never_sent_that() {
    let (log, cluster) = (Log::start_at(tracing::Level::INFO), Cluster::start(&[1, 1, 1]));
    let guest = visit(&cluster, 1);
    let is_at_once = |db: &Database| {
        let is_at_once = is_emptied_at_once(db, "Counter", "name");
        cluster.settle();
        (0..3).for_each(|node| expect_equal(&guest, cluster.db(node)));
        is_at_once
    };
    for db in [cluster.db(0), cluster.db(1), &guest] {
        eventually("its node has met all others", || is_at_once(db));
    }

    let older = TcpStream::connect(&cluster.addresses[1]).unwrap();
    let hello =
        AdminHello { reads: (READS | READS_GUESTS) & !READS_EMPTYINGS, ..AdminHello::default() };
    send(&older, Kind::AdminHello, 0, |to| hello.encode(to));
    let welcome = AdminWelcome::decode(&mut Reader::new(&receive(&older))).unwrap();
    send(&older, Kind::Guest, welcome.connection_epoch, |to| to.raw(&[1, 0, 0, 0]));
    receive(&older);
    assert_eq!([cluster.db(1), &guest, cluster.db(0)].map(is_at_once), [false, false, true]);
    eventually("it gets a new image", || log.count(&["a class was emptied"]) == 1);
    drop(older);
    eventually("it has left", || is_at_once(&guest));
    cluster.stop();
}
