//! redb in its own memory backend, with the durability of none.

use std::ops::Bound;

use redb::backends::InMemoryBackend;
use redb::{Database, Durability, ReadableDatabase as _, ReadableTable, Table, TableDefinition};

use crate::contender::{Contender, Session, SnapshotRead};
use crate::data::{self, VALUE_BYTES, Value};

const RECORDS: TableDefinition<'_, u64, &[u8; VALUE_BYTES]> = TableDefinition::new("records");

/// Pages are cached in front of the backend: all of them.
const CACHE_BYTES: usize = 4 << 30;

pub(crate) struct Redb(Database);

impl Redb {
    pub(crate) fn open() -> Redb {
        let mut builder = Database::builder();
        builder.set_cache_size(CACHE_BYTES);
        let database = builder.create_with_backend(InMemoryBackend::new()).expect("it is new");
        let redb = Redb(database);
        redb.write(|_| ());
        redb
    }

    fn write(&self, body: impl FnOnce(&mut Table<'_, u64, &'static [u8; VALUE_BYTES]>)) {
        let mut transaction = self.0.begin_write().expect("a transaction can wait");
        transaction.set_durability(Durability::None).expect("it has no savepoints");
        body(&mut transaction.open_table(RECORDS).expect("it is opened once"));
        transaction.commit().expect("there is memory");
    }

    fn read<R>(&self, body: impl FnOnce(&Reader) -> R) -> R {
        let transaction = self.0.begin_read().expect("memory can be read");
        body(&transaction.open_table(RECORDS).expect("the table exists"))
    }
}

type Reader = redb::ReadOnlyTable<u64, &'static [u8; VALUE_BYTES]>;

impl Contender for Redb {
    fn session(&self, _: usize, _: usize) -> Box<dyn Session + '_> {
        Box::new(self)
    }

    fn hold_snapshot(&self, body: &mut dyn FnMut(&mut SnapshotRead<'_>)) {
        self.read(|snapshot| body(&mut |key| read_in(snapshot, key)));
    }
}

impl Session for &Redb {
    fn insert(&mut self, records: &[(u64, Value)]) {
        self.update(records);
    }

    fn append(&mut self, records: &[(u64, Value)]) {
        self.write(|table| {
            let end = table.upper_bound_mut(Bound::<u64>::Unbounded);
            let mut end = end.expect("the table is whole");
            for (key, value) in records {
                end.insert_before(key, value).expect("the keys ascend, and there is memory");
            }
            end.close().expect("there is memory");
        });
    }

    fn read(&mut self, key: u64) -> u64 {
        Redb::read(self, |table| read_in(table, key))
    }

    fn read_hashed(&mut self, _: u64) -> u64 {
        unreachable!("it has no hash index")
    }

    fn read_many(&mut self, keys: &[u64]) -> u64 {
        Redb::read(self, |table| keys.iter().map(|key| read_in(table, *key)).sum())
    }

    fn scan(&mut self, from: u64, count: usize) -> (usize, u64) {
        Redb::read(self, |table| {
            let found = table.range(from..).expect("the table is whole").take(count);
            found.fold((0, 0), |(n, sum), entry| {
                let (key, value) = entry.expect("the table is whole");
                (n + 1, sum + data::touch(key.value(), value.value()))
            })
        })
    }

    fn update(&mut self, records: &[(u64, Value)]) {
        self.write(|table| {
            for (key, value) in records {
                table.insert(key, value).expect("there is memory");
            }
        });
    }

    fn transfer(&mut self, from: u64, to: u64, amount: u64) {
        self.write(|table| {
            let (source, target) = (balance_in(table, from), balance_in(table, to));
            if source >= amount {
                let taken = data::value(from, source - amount, amount);
                table.insert(from, &taken).expect("there is memory");
                let given = data::value(to, target + amount, amount);
                table.insert(to, &given).expect("there is memory");
            }
        });
    }
}

fn read_in(table: &Reader, key: u64) -> u64 {
    let found = table.get(key).expect("the table is whole").expect("the record exists");
    data::touch(key, found.value())
}

fn balance_in(table: &impl ReadableTable<u64, &'static [u8; VALUE_BYTES]>, key: u64) -> u64 {
    let found = table.get(key).expect("the table is whole").expect("the record exists");
    data::balance(found.value())
}
