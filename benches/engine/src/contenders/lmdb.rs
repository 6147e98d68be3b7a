//! LMDB through heed: a map of a file on tmpfs, written in place (`WRITEMAP`), never synced.

use std::path::Path;

use heed::byteorder::NativeEndian;
use heed::types::{Bytes, U64};
use heed::{
    CommitOrAbort, Database, DatabaseOpener, Env, EnvFlags, EnvOpenOptions, IntegerComparator,
    PutFlags, RoTxn, RwTxn, WithTls,
};

use crate::contender::{Contender, Session, SnapshotRead};
use crate::data::{self, Value};

/// More than any run needs: pages are taken when they are written.
const MAP_BYTES: usize = 64 << 30;

pub(crate) struct Lmdb {
    /// Never closed, for databases borrow it: it ends with the process.
    env: &'static Env,
    /// Keys are numbers to LMDB too (`INTEGERKEY`), which compares them fastest.
    records: Database<'static, U64<NativeEndian>, Bytes, IntegerComparator>,
}

impl Lmdb {
    pub(crate) fn open(folder: &Path) -> Lmdb {
        let mut options = EnvOpenOptions::new();
        options.map_size(MAP_BYTES);
        // SAFETY: the folder is the benchmark's own, so only LMDB changes the mapped file,
        // and a file that a crash leaves unsynced is never opened again.
        #[allow(unsafe_code, reason = "heed has no other way to open a map")]
        let env = unsafe {
            options.flags(EnvFlags::NO_SYNC | EnvFlags::WRITE_MAP | EnvFlags::NO_MEM_INIT);
            options.open(folder).expect("the folder is new")
        };
        let env: &'static Env = Box::leak(Box::new(env));
        let transaction = env.write_txn().expect("there is no other writer");
        let create = |opener: &DatabaseOpener<'static, _>, transaction: &mut RwTxn<'static>| {
            let options = opener.database_options().types::<U64<NativeEndian>, Bytes>();
            let records = options.key_comparator::<IntegerComparator>().create(transaction)?;
            Ok::<_, heed::Error>(CommitOrAbort::<_, ()>::Commit(records))
        };
        let created = env.create_databases_and_commit(transaction, create);
        let records = created.expect("there is room").commit().expect("nothing aborts it");
        Lmdb { env, records }
    }

    fn begin(&self) -> RoTxn<'_, WithTls> {
        self.env.read_txn().expect("there are few readers")
    }

    fn read_in(&self, transaction: &RoTxn<'_>, key: u64) -> u64 {
        data::touch(key, self.value(transaction, key))
    }

    fn value<'t>(&self, transaction: &'t RoTxn<'_>, key: u64) -> &'t [u8] {
        self.records.get(transaction, &key).expect("the map is whole").expect("the record exists")
    }

    fn write(&self, body: impl FnOnce(&mut RwTxn<'_>)) {
        let mut transaction = self.env.write_txn().expect("a transaction can wait");
        body(&mut transaction);
        transaction.commit().expect("there is room");
    }

    fn put(&self, transaction: &mut RwTxn<'_>, key: u64, value: &Value) {
        self.records.put(transaction, &key, value).expect("there is room");
    }
}

impl Contender for Lmdb {
    fn session(&self, _: usize, _: usize) -> Box<dyn Session + '_> {
        Box::new(self)
    }

    fn hold_snapshot(&self, body: &mut dyn FnMut(&mut SnapshotRead<'_>)) {
        // A thread has one reading transaction at a time, and the body will begin others.
        std::thread::scope(|scope| {
            let (ask, questions) = std::sync::mpsc::sync_channel::<u64>(0);
            let (answer, answers) = std::sync::mpsc::sync_channel::<u64>(0);
            scope.spawn(move || {
                let snapshot = self.begin();
                answer.send(0).expect("it is waited for");
                for key in questions {
                    answer.send(self.read_in(&snapshot, key)).expect("it is waited for");
                }
            });
            answers.recv().expect("a transaction begins");
            body(&mut |key| {
                ask.send(key).expect("the snapshot is held");
                answers.recv().expect("the snapshot is held")
            });
        });
    }
}

impl Session for &Lmdb {
    fn insert(&mut self, records: &[(u64, Value)]) {
        self.update(records);
    }

    fn append(&mut self, records: &[(u64, Value)]) {
        self.write(|transaction| {
            for (key, value) in records {
                let put = self.records.put_with_flags(transaction, PutFlags::APPEND, key, value);
                put.expect("the keys ascend, and there is room");
            }
        });
    }

    fn read(&mut self, key: u64) -> u64 {
        self.read_in(&self.begin(), key)
    }

    fn read_hashed(&mut self, _: u64) -> u64 {
        unreachable!("it has no hash index")
    }

    fn read_many(&mut self, keys: &[u64]) -> u64 {
        let transaction = self.begin();
        keys.iter().map(|key| self.read_in(&transaction, *key)).sum()
    }

    fn scan(&mut self, from: u64, count: usize) -> (usize, u64) {
        let transaction = self.begin();
        let found = self.records.range(&transaction, &(from..)).expect("the map is whole");
        found.take(count).fold((0, 0), |(n, sum), entry| {
            let (key, value) = entry.expect("the map is whole");
            (n + 1, sum + data::touch(key, value))
        })
    }

    fn update(&mut self, records: &[(u64, Value)]) {
        self.write(|transaction| {
            for (key, value) in records {
                self.put(transaction, *key, value);
            }
        });
    }

    fn transfer(&mut self, from: u64, to: u64, amount: u64) {
        self.write(|transaction| {
            let source = data::balance(self.value(transaction, from));
            let target = data::balance(self.value(transaction, to));
            if source >= amount {
                self.put(transaction, from, &data::value(from, source - amount, amount));
                self.put(transaction, to, &data::value(to, target + amount, amount));
            }
        });
    }
}
