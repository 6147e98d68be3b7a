//! Quorate in memory, with all nodes in this process.

use quorate::{Connection, Database, DatabaseParams, Dictionary, Interest, Isolation, Value};

use super::{Call, LATE_MAX, Outcome, Store, VALUE};
use crate::local::open_cluster;

const SCHEMA: &str = "declare database expiry;
    class Session {
        unsigned<8> id; datetime until; binary value; unique hash<id> by_id; expires<until>;
    };
    class Other { unsigned<8> count; };";

const NS_PER_MS: u64 = 1_000_000;

pub(super) struct Nodes {
    connection: Connection,
    /// The leader is the first.
    all: Vec<Database>,
}

impl Nodes {
    pub(super) fn open(nodes: usize) -> Outcome<Nodes> {
        let params = DatabaseParams::default().with_segment_size_bytes(1 << 30);
        let all = match nodes {
            1 => vec![Database::open("bench", Dictionary::parse(SCHEMA)?, params)?],
            _ => open_cluster(SCHEMA, &params)?,
        };
        Ok(Nodes { connection: all[0].connect()?, all })
    }
}

impl Store for Nodes {
    fn insert(&mut self, records: &[(u64, u64)]) -> Outcome<()> {
        let row = |&(id, due_ms): &(u64, u64)| {
            [id.into(), Value::DateTime((due_ms * NS_PER_MS) as i64), Value::Bytes(VALUE.into())]
        };
        Ok(self.connection.transact(Isolation::Snapshot, |tx| {
            tx.insert_many("Session", &["id", "until", "value"], records.iter().map(row)).map(drop)
        })?)
    }

    fn is_empty(&mut self) -> Outcome<bool> {
        Ok(self.all.iter().all(|node| node.statistics().classes[0].records == 0))
    }

    fn writer(&self) -> Outcome<Call<()>> {
        let (mut connection, mut count) = (self.all[0].connect()?, 0_u64);
        let (new, committed) = connection
            .transact_committed(Isolation::Snapshot, |tx| tx.insert_values("Other", &[]))?;
        let handle = committed.resolve(new).ok_or("the record was not stored")?;
        Ok(Box::new(move || {
            count += 1;
            let fields = [("count", count.into())];
            Ok(connection.transact(Isolation::Snapshot, |tx| tx.update_fields(handle, &fields))?)
        }))
    }

    fn subscriber(&self) -> Outcome<Call<u64>> {
        let mut events = self.all[0].subscribe(Interest::class("Session").deletes())?;
        Ok(Box::new(move || {
            let event = events.next_timeout(LATE_MAX).ok_or("the records do not expire")?;
            match event.map_err(|_| "the subscriber lags")?.record().value("until")? {
                Value::DateTime(ns) => Ok(ns as u64 / NS_PER_MS),
                _ => Err("a record has no deadline".into()),
            }
        }))
    }
}
