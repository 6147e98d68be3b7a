//! A serializable transaction learns from writes that succeed: the key was free, the record was
//! there. It depends on that also after it took the write back.

use quorate_engine::{
    Access, Applier, CommitError, Database, DatabaseParams, Error, Failed, Handle, Index,
    Isolation, Refusal, Reservations, Tail, Transaction, TransactionId,
};
use quorate_schema::{Dictionary, Value};

use crate::support::captured;

const DDL: &str = "
declare database learned;
class Name {
    unsigned<4> id;
    nullable string text;
    signed<4> sum;
    nullable signed<4> maybe;
    ref<Name> other;
    unique hash<id> by_id;
    unique tree<text, id> by_text;
    unique tree<other> by_other;
};
class Note { unsigned<4> id; list; };
local class Own { unsigned<4> id; ref<Name> name; ref<Own> own; unique hash<id> by_id; };
";

type Body = fn(&Transaction<'_>, Handle, Handle) -> Result<(), Error>;

fn id(id: u32) -> (&'static str, Value) {
    ("id", id.into())
}

fn to(field: &'static str, target: Handle) -> (&'static str, Value) {
    (field, Value::Ref(target.reference()))
}

/// Pairs of a write that succeeds in the first transaction and is rolled back, and a write of the
/// second transaction that would have made it fail. Both get a record with id 0, and a local
/// record.
const LEARNED: [(&str, Body, Body); 9] = [
    (
        "a key was free for a record that was deleted again",
        |tx, _, _| tx.insert_values("Name", &[id(1)]).and_then(|new| tx.delete(new)),
        |tx, _, _| tx.insert_values("Name", &[id(1)]).map(drop),
    ),
    (
        "a key was free on the way to another one",
        |tx, name, _| {
            tx.update_fields(name, &[id(1)])?;
            tx.update_fields(name, &[id(2)])
        },
        |tx, _, _| tx.insert_values("Name", &[id(1)]).map(drop),
    ),
    (
        "a key was free, and the record has its old one again",
        |tx, name, _| {
            tx.update_fields(name, &[id(1)])?;
            tx.update_fields(name, &[id(0)])
        },
        |tx, _, _| tx.insert_values("Name", &[id(1)]).map(drop),
    ),
    (
        "a key was free for a new record that got another one",
        |tx, _, _| {
            let new = tx.insert_values("Name", &[id(1)])?;
            tx.update_fields(new, &[id(2)])
        },
        |tx, _, _| tx.insert_values("Name", &[id(1)]).map(drop),
    ),
    (
        "an ordered key was free",
        |tx, _, _| {
            let key = [id(3), ("text", "a".into())];
            tx.insert_values("Name", &key).and_then(|new| tx.delete(new))
        },
        |tx, name, _| tx.update_fields(name, &[id(3), ("text", "a".into())]),
    ),
    (
        "a key that is a reference was free, and is cleared with its target",
        |tx, name, _| {
            tx.insert_values("Name", &[id(3), to("other", name)]).and_then(|new| tx.delete(new))
        },
        |tx, name, _| tx.insert_values("Name", &[id(4), to("other", name)]).map(drop),
    ),
    (
        "the target of a reference was there, of a local record that was deleted again",
        |tx, name, _| {
            tx.insert_values("Own", &[id(1), to("name", name)]).and_then(|new| tx.delete(new))
        },
        |tx, name, _| tx.delete(name),
    ),
    (
        "the local target of a reference was there, likewise",
        |tx, _, own| {
            tx.insert_values("Own", &[id(1), to("own", own)]).and_then(|new| tx.delete(new))
        },
        |tx, _, own| tx.delete(own),
    ),
    (
        "a local key was free",
        |tx, _, _| tx.insert_values("Own", &[id(1)]).and_then(|new| tx.delete(new)),
        |tx, _, _| tx.insert_values("Own", &[id(1)]).map(drop),
    ),
];

fn open() -> (Database, Handle, Handle) {
    let dictionary = Dictionary::parse(DDL).unwrap();
    let db = Database::open("learned", dictionary, DatabaseParams::default()).unwrap();
    let mut con = db.connect().unwrap();
    let mut insert = |class: &str| {
        let insert = |tx: &Transaction<'_>| tx.insert_values(class, &[id(0)]);
        let (new, committed) = con.transact_committed(Isolation::Snapshot, insert).unwrap();
        committed.resolve(new).unwrap()
    };
    let (name, own) = (insert("Name"), insert("Own"));
    drop(con);
    (db, name, own)
}

/// Runs both concurrently. The first also writes a record of its own, which the second looks for if
/// it can. Returns the result of the first, which commits last.
fn race(isolation: Isolation, first: Body, second: Body) -> Result<(), CommitError> {
    let (db, name, own) = open();
    let (mut a, mut b) = (db.connect().unwrap(), db.connect().unwrap());
    let before = a.begin(Access::ReadWrite, isolation).unwrap();
    let after = b.begin(Access::ReadWrite, isolation).unwrap();
    first(&before, name, own).unwrap();
    before.insert_values("Note", &[id(1)]).unwrap();
    assert_eq!(after.scan("Note").unwrap().count(), 0);
    second(&after, name, own).unwrap();
    after.commit().unwrap();
    before.commit().map(drop)
}

#[test]
fn a_rolled_back_write_counts_as_a_read() {
    for (what, first, second) in LEARNED {
        let ended = race(Isolation::Serializable, first, second);
        assert_eq!(ended, Err(CommitError::Conflict), "{what}");
    }
}

#[test]
fn a_rolled_back_write_conflicts_with_nothing_else() {
    let others: [Body; 2] = [
        |tx, _, _| tx.insert_values("Name", &[id(7), ("text", "b".into())]).map(drop),
        |tx, _, _| tx.insert_values("Own", &[id(7)]).map(drop),
    ];
    for (what, first, _) in LEARNED {
        for other in others {
            assert_eq!(race(Isolation::Serializable, first, other), Ok(()), "{what}");
        }
    }
}

/// Pairs of a batch body that fails, and a write that would have made it fail differently.
const FAILED: [(&str, Body, Body); 4] = [
    (
        "a key was free",
        |tx, _, _| tx.insert_values("Name", &[id(1)]).map(drop),
        |tx, _, _| tx.insert_values("Name", &[id(1)]).map(drop),
    ),
    (
        "a key was free for a record that existed",
        |tx, name, _| tx.update_fields(name, &[id(1)]),
        |tx, _, _| tx.insert_values("Name", &[id(1)]).map(drop),
    ),
    (
        "the target of a reference was there",
        |tx, name, _| tx.insert_values("Name", &[id(1), to("other", name)]).map(drop),
        |tx, name, _| tx.delete(name),
    ),
    (
        "a record was there to add to",
        |tx, name, _| tx.add(name, "sum", 1),
        |tx, name, _| tx.delete(name),
    ),
];

/// A batch of a body that fails, maybe with one that writes a note; beside it another transaction.
fn batch_beside(failing: Body, writes: bool, other: Body) -> Result<(), Refusal> {
    let (db, _) = captured::open(DDL, DatabaseParams::default());
    let applier = db.applier();
    let commit = |applier: &Applier, body: Body, name: Handle| {
        let mut batch = applier.batch();
        batch.attempt(|tx| body(tx, name, name)).unwrap();
        let sequence = applier.applied().0 + 1;
        batch.into_submission(TransactionId { origin: 1, sequence }, 1).unwrap()
    };
    let nothing = Handle { class: quorate_schema::ClassId(0), id: 1, creation: 1 };
    let first = commit(&applier, |tx, _, _| tx.insert_values("Name", &[]).map(drop), nothing);
    applier.apply(Index(1), &first.write_set).unwrap();
    applier.publish();
    let name = nothing; // the first place, of the first index
    let mut batch = applier.batch();
    let failed = batch.attempt(|tx| -> Result<(), Error> {
        failing(tx, name, name)?;
        Err(Error::application("changed its mind"))
    });
    assert!(matches!(failed, Err(Failed::Error(Error::Application(_)))), "{failed:?}");
    if writes {
        batch.attempt(|tx| tx.insert_values("Note", &[])).unwrap();
    }
    let batch = batch.into_submission(TransactionId { origin: 2, sequence: 1 }, 1).unwrap();
    let (mut tail, mut reservations) = (Tail::new(Index(2)), Reservations::new(100));
    let other = commit(&applier, other, name);
    let footprint = applier.certify_batch(&tail, &other, &mut reservations, 0).unwrap();
    tail.observe(Index(2), &footprint.unwrap());
    applier.certify_batch(&tail, &batch, &mut reservations, 0).map(drop)
}

#[test]
fn the_writes_of_a_failed_body_of_a_batch_count_as_reads() {
    for (what, failing, other) in FAILED {
        for writes in [false, true] {
            let certified = batch_beside(failing, writes, other);
            assert_eq!(certified, Err(Refusal::Conflict), "{what}, writes: {writes}");
            let unrelated: Body = |tx, _, _| tx.insert_values("Name", &[id(7)]).map(drop);
            assert_eq!(batch_beside(failing, writes, unrelated), Ok(()), "{what}");
        }
    }
}

#[test]
fn a_failed_addition_conflicts_with_no_other_one() {
    let add: Body = |tx, name, _| tx.add(name, "sum", 1);
    assert_eq!(batch_beside(add, true, add), Ok(()));
}
