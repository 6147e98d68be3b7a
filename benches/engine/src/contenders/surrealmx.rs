//! SurrealMX without persistence; single reads and writes by the direct calls that it recommends.

use surrealmx::{Database, DatabaseOptions, Error, Transaction};

use crate::contender::{Contender, Session, SnapshotRead};
use crate::data::{self, Value};

/// After every key.
const END: [u8; 9] = [0xFF; 9];

pub(crate) struct Surreal(Database);

impl Surreal {
    pub(crate) fn open() -> Surreal {
        let options = DatabaseOptions::default().with_high_performance();
        Surreal(Database::new_with_options(options))
    }

    /// Retries `body` until it commits without a conflict.
    fn write(&self, body: impl Fn(&mut Transaction)) {
        loop {
            let mut transaction = self.0.transaction(true);
            body(&mut transaction);
            match transaction.commit() {
                Ok(()) => return,
                Err(Error::KeyReadConflict | Error::KeyWriteConflict) => {}
                Err(error) => panic!("a commit failed: {error}"),
            }
        }
    }
}

impl Contender for Surreal {
    fn session(&self, _: usize, _: usize) -> Box<dyn Session + '_> {
        Box::new(self)
    }

    fn hold_snapshot(&self, body: &mut dyn FnMut(&mut SnapshotRead<'_>)) {
        let snapshot = self.0.transaction(false);
        body(&mut |key| read_in(&snapshot, key));
    }
}

impl Session for &Surreal {
    fn insert(&mut self, records: &[(u64, Value)]) {
        self.write(|transaction| put(transaction, records));
    }

    fn read(&mut self, key: u64) -> u64 {
        let found = self.0.with_value(key.to_be_bytes(), |value| data::touch(key, value));
        found.expect("it is open").expect("the record exists")
    }

    fn read_hashed(&mut self, _: u64) -> u64 {
        unreachable!("it has no hash index")
    }

    fn read_many(&mut self, keys: &[u64]) -> u64 {
        let transaction = self.0.transaction(false);
        keys.iter().map(|key| read_in(&transaction, *key)).sum()
    }

    fn scan(&mut self, from: u64, count: usize) -> (usize, u64) {
        let (from, mut sum) = (from.to_be_bytes(), 0);
        let add = |key: &_, value: &[u8]| {
            let key: &[u8] = AsRef::<[u8]>::as_ref(key);
            sum += data::touch(u64::from_be_bytes(key.try_into().expect("eight bytes")), value);
            true
        };
        let found = self.0.scan_with(&from[..]..&END[..], None, Some(count), add);
        (found.expect("it is open"), sum)
    }

    fn update(&mut self, records: &[(u64, Value)]) {
        match records {
            [(key, value)] => self.0.set(key.to_be_bytes(), *value).expect("conflicts are retried"),
            _ => self.write(|transaction| put(transaction, records)),
        }
    }

    fn transfer(&mut self, from: u64, to: u64, amount: u64) {
        self.write(|transaction| {
            let balance = |key: u64| {
                let found = transaction.with_value(key.to_be_bytes(), data::balance);
                found.expect("it is open").expect("the record exists")
            };
            let (source, target) = (balance(from), balance(to));
            if source >= amount {
                let taken = data::value(from, source - amount, amount);
                put(transaction, &[(from, taken), (to, data::value(to, target + amount, amount))]);
            }
        });
    }
}

fn read_in(transaction: &Transaction, key: u64) -> u64 {
    let found = transaction.with_value(key.to_be_bytes(), |value| data::touch(key, value));
    found.expect("it is open").expect("the record exists")
}

fn put(transaction: &mut Transaction, records: &[(u64, Value)]) {
    for (key, value) in records {
        transaction.set(key.to_be_bytes(), *value).expect("it is open for writing");
    }
}
