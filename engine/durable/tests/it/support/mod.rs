//! A small database on three simulated disks.
#![allow(dead_code, unreachable_pub, reason = "each test uses some of it")]

use std::sync::Arc;

use quorate_durable::{Disks, Durability, DurableError, LogWriter, open_on};
use quorate_engine::{Access, Database, DatabaseParams, Isolation};
use quorate_kit::Random;
use quorate_kit::disk::Simulated;
use quorate_schema::{Dictionary, Value};

pub const DDL: &str = "declare database d;
    class Item { unsigned<8> number; string text; unique tree<number> by_number; };";

pub fn dictionary() -> Dictionary {
    Dictionary::parse(DDL).unwrap()
}

/// Three folders of one machine.
#[derive(Clone, Default)]
pub struct Machine(pub [Simulated; 3]);

impl Machine {
    pub fn disks(&self) -> Disks {
        let [log, a, b] = self.0.clone().map(|disk| Arc::new(disk) as _);
        Disks { log, checkpoints: [a, b] }
    }

    pub fn open(&self, durability: &Durability) -> Result<(Database, LogWriter), DurableError> {
        self.open_as(DDL, durability)
    }

    pub fn open_as(
        &self,
        text: &str,
        durability: &Durability,
    ) -> Result<(Database, LogWriter), DurableError> {
        let dictionary = Dictionary::parse(text).unwrap();
        open_on("d", dictionary, DatabaseParams::default(), durability, self.disks())
    }

    /// Another machine with the same on its disks.
    pub fn copy(&self) -> Machine {
        Machine(self.0.clone().map(|disk| disk.copy()))
    }

    pub fn lose_power(&self, chance: &mut Random) {
        self.0.iter().for_each(|disk| disk.lose_power(chance));
    }
}

/// A machine with records in the log and in checkpoints.
pub fn filled(durability: &Durability, count: u64) -> Machine {
    let machine = Machine::default();
    let (db, _log_writer) = machine.open(durability).unwrap();
    (0..count).for_each(|number| insert(&db, number).unwrap());
    machine
}

pub fn schema_file(machine: &Machine) -> String {
    let mut text = Vec::new();
    machine.0[0].edit(|files| text.clone_from(&files["schema"]));
    String::from_utf8(text).unwrap()
}

pub fn insert(db: &Database, number: u64) -> Result<(), quorate_engine::Error> {
    insert_sized(db, number, number as usize * 37 % 3000)
}

pub fn insert_sized(db: &Database, number: u64, bytes: usize) -> Result<(), quorate_engine::Error> {
    let mut con = db.connect()?;
    let text = Value::Text("x".repeat(bytes));
    let values = [("number", Value::Unsigned(number)), ("text", text)];
    con.transact(Isolation::Snapshot, |tx| tx.insert_values("Item", &values).map(drop))?;
    Ok(())
}

pub fn numbers(db: &Database) -> Vec<u64> {
    let mut con = db.connect().unwrap();
    let tx = con.begin(Access::ReadOnly, Isolation::Snapshot).unwrap();
    let rows = tx.cursor("Item", "by_number").unwrap().rows();
    let number = |value: Value| match value {
        Value::Unsigned(number) => number,
        other => panic!("{other:?}"),
    };
    rows.map(|(_, record)| number(record.value("number").unwrap())).collect()
}
