//! A small database for tests that need no schema of their own: counters with names.

#![allow(clippy::unwrap_used, reason = "only tests use it")]

use quorate::{
    Access, CommitError, Connection, Database, Dictionary, Error, Isolation, OpenError, Options,
    Value,
};

use crate::cluster::Node;

/// A counter per name, pictures for large records, and a class that is not replicated.
pub const DDL: &str = "declare database test;
class Counter {
    string name;
    signed<8> amount;
    unique tree<name> by_name;
    list;
};
class Picture { unsigned<4> number; blob bytes; unique hash<number> by_number; };
local class Note { string text; list; };";

/// [`DDL`], parsed.
pub fn dictionary() -> Dictionary {
    Dictionary::parse(DDL).unwrap()
}

/// Opens a node with this schema.
pub fn open(options: impl Into<Options>) -> Result<Node, OpenError> {
    Node::open("test", DDL, options)
}

/// Adds to a counter, making it if it is not there.
pub fn add(con: &mut Connection, name: &str, amount: i64) -> Result<(), Error> {
    con.transact(Isolation::Snapshot, |tx| {
        let key = [text(name)];
        match tx.find_record("Counter", "by_name", &key)? {
            Some((handle, record)) => {
                let Value::Signed(before) = record.value("amount")? else { panic!("an integer") };
                let after = Value::Signed(before + amount);
                tx.update_fields(handle, &[("amount", after)])
            }
            None => {
                let fields = [("name", text(name)), ("amount", Value::Signed(amount))];
                tx.insert_values("Counter", &fields).map(|_| ())
            }
        }
    })
}

/// Adds once, without running again after a conflict.
pub fn try_add(db: &Database, name: &str, amount: i64) -> Result<(), CommitError> {
    let mut con = db.connect().unwrap();
    let tx = con.begin(Access::ReadWrite, Isolation::Snapshot).unwrap();
    let fields = [("name", text(name)), ("amount", Value::Signed(amount))];
    tx.insert_values("Counter", &fields).unwrap();
    tx.commit().map(|_| ())
}

/// A counter's value on this node.
pub fn amount(db: &Database, name: &str) -> Option<i64> {
    let mut con = db.connect().unwrap();
    let tx = con.begin(Access::ReadOnly, Isolation::Snapshot).unwrap();
    let found = tx.find_record("Counter", "by_name", &[text(name)]).unwrap();
    found.map(|(_, record)| match record.value("amount").unwrap() {
        Value::Signed(amount) => amount,
        other => panic!("an integer, not {other:?}"),
    })
}

/// A text as a value.
pub fn text(text: &str) -> Value {
    Value::Text(text.to_string())
}
