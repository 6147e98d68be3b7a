//! Quorate, alone on one node: a class with a unique tree index on its key, with or without a
//! hash index beside it.

use std::hint::black_box;
use std::ops::ControlFlow;

use quorate::{
    Access, Accessor, Connection, Database, DatabaseParams, Dictionary, Handle, Isolation, Lookup,
    Options, Record, Transaction, Value as Field,
};

use crate::contender::{Contender, Session, SnapshotRead};
use crate::data::{self, Value};

const CLASS: &str = "Record";
const BY_KEY: &str = "by_key";
const BY_HASH: &str = "by_hash";

/// More than any run needs: nothing is taken before it is used.
const SEGMENT_BYTES: u64 = 16 << 30;

const OTHER_CLASSES: usize = 200;

/// The indexes of the class.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Indexes {
    HashAndTree,
    Tree,
    ClusteredTree,
    /// A hash and a tree index, in a schema with [`OTHER_CLASSES`].
    BesideOthers,
}

pub(crate) struct Quorate(Database, Indexes);

/// A connection, with the indexes it looks into.
pub(crate) struct Client {
    connection: Connection,
    by_key: Lookup,
    /// The fastest index for whole keys: the hash index if there is one, else the tree.
    exact: Lookup,
    fields: Fields,
}

struct Fields {
    key: Accessor<u64>,
    value: Accessor<&'static [u8]>,
}

impl Quorate {
    pub(crate) fn open(records: u64, indexes: Indexes) -> Quorate {
        Quorate::open_with(records, indexes, Options::default())
    }

    /// Its owner has a hash and a tree index.
    #[cfg(feature = "lmdb")]
    pub(crate) fn attached(database: Database) -> Quorate {
        Quorate(database, Indexes::HashAndTree)
    }

    pub(crate) fn open_with(records: u64, indexes: Indexes, options: Options) -> Quorate {
        let before_tree = match indexes {
            Indexes::HashAndTree | Indexes::BesideOthers => {
                format!("unique hash<key> {BY_HASH}[{records}];")
            }
            Indexes::Tree => String::new(),
            Indexes::ClusteredTree => "clustered".to_owned(),
        };
        let other =
            |n| format!("class C{n} {{ int4 a; int4 b; tree<a> x; tree<b> y; tree<a, b> z; }};");
        let others = if indexes == Indexes::BesideOthers { OTHER_CLASSES } else { 0 };
        let others: String = (0..others).map(other).collect();
        let schema = format!(
            "declare database bench;
             {others}
             class {CLASS} {{
                 unsigned<8> key;
                 binary<{}> value;
                 {before_tree} unique tree<key> {BY_KEY};
             }};",
            data::VALUE_BYTES
        );
        let dictionary = Dictionary::parse(&schema).expect("the schema is right");
        let mut params = DatabaseParams::default();
        params.segment_size_bytes = SEGMENT_BYTES;
        let database = Database::open("bench", dictionary, options.database(params));
        let database = database.expect("memory can be reserved");
        if database.cluster().is_some() {
            database.spawn_listener().expect("a thread starts");
        }
        Quorate(database, indexes)
    }

    pub(crate) fn connect(&self) -> Client {
        let lookup = |index| self.0.lookup(CLASS, index).expect("the names are right");
        let connection = self.0.connect().expect("there are few connections");
        let has_hash = matches!(self.1, Indexes::HashAndTree | Indexes::BesideOthers);
        let exact = lookup(if has_hash { BY_HASH } else { BY_KEY });
        let key = self.0.accessor(CLASS, "key").expect("the names are right");
        let value = self.0.accessor(CLASS, "value").expect("the names are right");
        Client { connection, by_key: lookup(BY_KEY), exact, fields: Fields { key, value } }
    }
}

impl Contender for Quorate {
    fn session(&self, _: usize, _: usize) -> Box<dyn Session + '_> {
        Box::new(self.connect())
    }

    fn hold_snapshot(&self, body: &mut dyn FnMut(&mut SnapshotRead<'_>)) {
        let mut client = self.connect();
        let snapshot = begin(&mut client.connection);
        body(&mut |key| client.fields.read(&snapshot, &client.by_key, key));
    }
}

impl Client {
    /// Sets both fields of a record with a call each, as a program with setters does.
    pub(crate) fn set_both(&mut self, key: u64, value: &Value) {
        let update = |transaction: &Transaction<'_>| {
            let (handle, _) = transaction.look_up_by(&self.exact, key)?.expect("the record exists");
            transaction.update_fields(handle, &[("key", Field::Unsigned(key))])?;
            put(transaction, handle, value)
        };
        self.connection.transact(Isolation::Snapshot, update).expect("the record exists");
    }
}

impl Session for Client {
    fn insert(&mut self, records: &[(u64, Value)]) {
        let row =
            |(key, value): &(u64, Value)| [Field::Unsigned(*key), Field::Bytes(value.to_vec())];
        let insert = |transaction: &Transaction<'_>| {
            transaction.insert_many(CLASS, &["key", "value"], records.iter().map(row)).map(drop)
        };
        let done = self.connection.transact(Isolation::Snapshot, insert);
        done.expect("new keys, and room enough");
    }

    fn read(&mut self, key: u64) -> u64 {
        self.fields.read(&begin(&mut self.connection), &self.by_key, key)
    }

    fn read_hashed(&mut self, key: u64) -> u64 {
        self.fields.read(&begin(&mut self.connection), &self.exact, key)
    }

    fn read_many(&mut self, keys: &[u64]) -> u64 {
        let transaction = begin(&mut self.connection);
        let found = transaction.look_up_many_by(&self.exact, keys).expect("the keys are numbers");
        let touch = |(key, found): (&u64, Option<(_, Record<'_>)>)| {
            let (_, record) = found.expect("the record exists");
            black_box(data::touch(*key, self.fields.value(&record)))
        };
        keys.iter().zip(found).map(touch).sum()
    }

    fn scan(&mut self, from: u64, count: usize) -> (usize, u64) {
        let transaction = begin(&mut self.connection);
        let mut cursor =
            transaction.cursor_of(&self.by_key).expect("the lookup is this database's");
        let (mut records, mut sum) = (0, 0);
        let walked = cursor.each_from(&[Field::Unsigned(from)], |_, record| {
            let key = self.fields.key.read(&record).expect("never null");
            sum += data::touch(key, self.fields.value(&record));
            records += 1;
            if records == count { ControlFlow::Break(()) } else { ControlFlow::Continue(()) }
        });
        let _ = walked.expect("the key is a number");
        (records, sum)
    }

    fn update(&mut self, records: &[(u64, Value)]) {
        let exact = &self.exact;
        let update = |transaction: &Transaction<'_>| {
            if let [(key, value)] = records {
                let (handle, _) = transaction.look_up_by(exact, *key)?.expect("the record exists");
                return put(transaction, handle, value);
            }
            let keys: Vec<u64> = records.iter().map(|(key, _)| *key).collect();
            let found = transaction.look_up_many_by(exact, &keys)?;
            for (found, (_, value)) in found.into_iter().zip(records) {
                put(transaction, found.expect("the record exists").0, value)?;
            }
            Ok(())
        };
        self.connection.transact(Isolation::Snapshot, update).expect("the records exist");
    }

    fn transfer(&mut self, from: u64, to: u64, amount: u64) {
        let transfer = |transaction: &Transaction<'_>| {
            let account = |key: u64| -> Result<(Handle, u64), quorate::Error> {
                let found = transaction.look_up_by(&self.exact, key)?;
                let (handle, record) = found.expect("the record exists");
                Ok((handle, data::balance(self.fields.value(&record))))
            };
            let ((payer, source), (payee, target)) = (account(from)?, account(to)?);
            if source >= amount {
                put(transaction, payer, &data::value(from, source - amount, amount))?;
                put(transaction, payee, &data::value(to, target + amount, amount))?;
            }
            Ok(())
        };
        self.connection.transact(Isolation::Snapshot, transfer).expect("conflicts are retried");
    }
}

impl Fields {
    #[inline]
    fn read(&self, transaction: &Transaction<'_>, index: &Lookup, key: u64) -> u64 {
        let found = transaction.look_up_by(index, key).expect("the key is a number");
        let (_, record) = found.expect("the record exists");
        black_box(data::touch(key, self.value(&record)))
    }

    #[inline]
    fn value<'r>(&self, record: &'r Record<'_>) -> &'r [u8] {
        self.value.read(record).expect("never null")
    }
}

fn begin(connection: &mut Connection) -> Transaction<'_> {
    connection.begin(Access::ReadOnly, Isolation::Snapshot).expect("the database is open")
}

fn put(transaction: &Transaction<'_>, handle: Handle, value: &Value) -> Result<(), quorate::Error> {
    transaction.update_fields(handle, &[("value", Field::Bytes(value.to_vec()))])
}
