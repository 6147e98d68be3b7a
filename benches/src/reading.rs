//! The cost of each way to find a record and to read its fields.
//!
//! One thread reads a database that is alone and in memory. Each row is the median of some rounds.
//! The default number of records fits the processor's cache, so that the figures show code and not
//! memory.
#![allow(clippy::duplicated_attributes, reason = "several indexes are `unique`")]

use std::cell::RefCell;
use std::hint::black_box;
use std::time::Instant;

use quorate::schema::FieldId;
use quorate::{
    Access, Class, Database, Dictionary, Error, Isolation, Options, Record, Transaction, Value,
};
use quorate::{Accessor, View, Viewer};
use quorate_bench_report::Row;

use crate::{AnyError, Length};

type Outcome = Result<(), AnyError>;

#[derive(clap::Args)]
pub(crate) struct Arguments {
    /// Only rows whose names contain these words.
    words: Option<String>,
    /// How many records the database has.
    #[arg(long, default_value_t = 20_000)]
    #[arg(value_parser = clap::value_parser!(u64).range(BATCH as u64..))]
    records: u64,
    #[command(flatten)]
    length: Length,
}

#[derive(Class)]
#[class(index(unique, tree(id), name = "by_id"), index(unique, hash(id), name = "by_id_hash"))]
#[class(index(unique, hash(email)), index(unique, tree(city, name, number), name = "by_address"))]
struct Person {
    id: u64,
    name: String,
    email: String,
    city: String,
    number: u32,
    score: i64,
    active: bool,
}

#[derive(View)]
#[class(name = "Person")]
struct Borrowed<'r> {
    id: u64,
    name: &'r str,
    email: &'r str,
    city: &'r str,
    number: u32,
    score: i64,
    active: bool,
}

const NAME: FieldId = FieldId(1);
const SCORE: FieldId = FieldId(5);

/// The keys of one call of `look_up_many`, and the records of one scan.
const BATCH: usize = 100;

/// The operations of one round.
const ROUND: usize = 20_000;

struct Bench {
    database: Database,
    only: String,
    rows: RefCell<Vec<Row>>,
    /// The keys of all rounds, in an order that is not that of the records.
    wanted: Vec<Person>,
}

pub(crate) fn run(Arguments { words, records, length }: Arguments) -> Result<Vec<Row>, AnyError> {
    let (rounds, only) = (if length.quick { 1 } else { 15 }, words.unwrap_or_default());
    let wanted = (0..(rounds * ROUND) as u64).map(|at| person(mix(!at) % records)).collect();
    let bench = Bench { database: load(records)?, only, rows: RefCell::default(), wanted };
    println!("{records} records");
    let mut connection = bench.database.connect()?;
    let by_id = bench.database.lookup("Person", "by_id")?;
    bench.row("begin, `look_up` of a number in a tree, end", 1, |wanted| {
        let transaction = connection.begin(Access::ReadOnly, Isolation::Snapshot)?;
        found(transaction.look_up(&by_id, &[wanted[0].id.into()])?)
    })?;
    let transaction = connection.begin(Access::ReadOnly, Isolation::Snapshot)?;
    bench.finding(&transaction)?;
    bench.reading(&transaction)?;
    bench.borrowing(&transaction)?;
    Ok(bench.rows.take())
}

fn load(records: u64) -> Result<Database, AnyError> {
    let dictionary = Dictionary::builder("reading").class::<Person>().build()?;
    let mut params = quorate::DatabaseParams::default();
    params.segment_size_bytes = params.segment_size_bytes.max(records.saturating_mul(1024));
    let database = Database::open("reading", dictionary, Options::default().database(params))?;
    let mut connection = database.connect()?;
    for first in (0..records).step_by(1000) {
        connection.transact(Isolation::Snapshot, |transaction| {
            let rows = (first..records.min(first + 1000)).map(|at| person(at).to_values());
            transaction.insert_many("Person", Person::FIELDS, rows).map(drop)
        })?;
    }
    Ok(database)
}

fn person(number: u64) -> Person {
    const CITIES: [&str; 4] = ["Amsterdam", "Buenos Aires", "Copenhagen", "Vienna"];
    let id = mix(number + 1);
    Person {
        id,
        name: format!("Person {:05}", id % 50_000),
        email: format!("person{number}@example.org"),
        city: CITIES[(id >> 40) as usize % CITIES.len()].to_owned(),
        number: number as u32,
        score: (id >> 50) as i64,
        active: id & 1 == 0,
    }
}

/// Different numbers stay different, and lose their order.
fn mix(number: u64) -> u64 {
    let mixed = (number ^ number >> 31).wrapping_mul(0x9E37_79B9_7F4A_7C15);
    (mixed ^ mixed >> 29).wrapping_mul(0xBF58_476D_1CE4_E5B9)
}

fn found<T>(record: Option<T>) -> Result<(), Error> {
    assert!(black_box(&record).is_some(), "all keys are those of records");
    Ok(())
}

fn used<T>(value: T) -> Result<(), Error> {
    black_box(&value);
    Ok(())
}

type Operation<'o> = &'o mut dyn FnMut(&[Person]) -> Result<(), Error>;

/// Nanoseconds for each key. Not inlined, so that a profiler can count a round by this name.
#[inline(never)]
fn round(wanted: &[Person], batch: usize, operation: Operation<'_>) -> Result<f64, Error> {
    let start = Instant::now();
    wanted.chunks(batch).try_for_each(operation)?;
    Ok(start.elapsed().as_nanos() as f64 / wanted.len() as f64)
}

impl Bench {
    /// Measures the time for one key of an operation that takes `batch` keys.
    fn row(
        &self,
        name: &str,
        batch: usize,
        mut operation: impl FnMut(&[Person]) -> Result<(), Error>,
    ) -> Outcome {
        if name.contains(&self.only) {
            let rounds = self.wanted.chunks(ROUND).map(|keys| round(keys, batch, &mut operation));
            let times_ns = rounds.collect::<Result<Vec<f64>, Error>>()?;
            self.rows.borrow_mut().push(Row::new(name, "quorate", "ns", times_ns));
        }
        Ok(())
    }

    /// Measures the time for reading one record that was found before.
    fn read_row(
        &self,
        name: &str,
        transaction: &Transaction<'_>,
        read: impl Fn(&Record<'_>) -> Result<(), Error>,
    ) -> Outcome {
        let records: Vec<_> = transaction.scan("Person")?.take(BATCH).collect();
        self.row(name, BATCH, |_| records.iter().try_for_each(|(_, record)| read(record)))
    }

    /// Measures the time for one record of a scan in the order of a tree.
    fn scan_row(
        &self,
        name: &str,
        transaction: &Transaction<'_>,
        read: impl Fn(&Record<'_>) -> Result<(), Error>,
    ) -> Outcome {
        let by_id = self.database.lookup("Person", "by_id")?;
        self.row(name, BATCH, |wanted| {
            let mut cursor = transaction.cursor_of(&by_id)?;
            let first = cursor.seek(&[(wanted[0].id / 2).into()])?;
            let mut records = first.into_iter().chain(std::iter::from_fn(|| cursor.next()));
            records.by_ref().take(BATCH).try_for_each(|(_, record)| read(&record))
        })
    }

    fn finding(&self, tx: &Transaction<'_>) -> Outcome {
        let lookup = |index| self.database.lookup("Person", index);
        for (kind, index) in [("tree", lookup("by_id")?), ("hash index", lookup("by_id_hash")?)] {
            self.row(&format!("`look_up` of a number in a {kind}"), 1, |wanted| {
                found(tx.look_up(&index, &[wanted[0].id.into()])?)
            })?;
            self.row(&format!("`look_up_many` of numbers in a {kind}, each"), BATCH, |wanted| {
                let keys: Vec<[Value; 1]> = wanted.iter().map(|one| [one.id.into()]).collect();
                tx.look_up_many(&index, &keys)?.into_iter().try_for_each(found)
            })?;
        }
        let (by_email, by_address) = (lookup("by_email")?, lookup("by_address")?);
        self.row("`look_up` of a string in a hash index", 1, |wanted| {
            found(tx.look_up(&by_email, &[wanted[0].email.as_str().into()])?)
        })?;
        self.row("`look_up` of two strings and a number in a tree", 1, |wanted| {
            let Person { city, name, number, .. } = &wanted[0];
            let key = [city.as_str().into(), name.as_str().into(), (*number).into()];
            found(tx.look_up(&by_address, &key)?)
        })?;
        self.row("`find_record` of a number in a tree", 1, |wanted| {
            found(tx.find_record("Person", "by_id", &[wanted[0].id.into()])?)
        })?;
        self.row("`find::<Person>` of a number in a tree", 1, |wanted| {
            found(tx.find::<Person>("by_id", &[wanted[0].id.into()])?)
        })
    }

    fn reading(&self, tx: &Transaction<'_>) -> Outcome {
        self.read_row("`to::<Person>`", tx, |record| used(record.to::<Person>()?))?;
        self.read_row("`value` of a number", tx, |record| used(record.value("score")?))?;
        self.read_row("`value` of a string", tx, |record| used(record.value("name")?))?;
        self.read_row("`view().signed`", tx, |record| used(record.view().signed(SCORE)))?;
        self.read_row("`view().text`", tx, |record| used(record.view().text(NAME)))?;
        self.scan_row("scan with `to::<Person>`, each", tx, |record| used(record.to::<Person>()?))
    }

    fn borrowing(&self, tx: &Transaction<'_>) -> Outcome {
        let lookup = |index| self.database.lookup("Person", index);
        let (by_email, by_address) = (lookup("by_email")?, lookup("by_address")?);
        self.row("`look_up_by` a string in a hash index", 1, |wanted| {
            found(tx.look_up_by(&by_email, &wanted[0].email)?)
        })?;
        self.row("`look_up_by` two strings and a number in a tree", 1, |wanted| {
            let Person { city, name, number, .. } = &wanted[0];
            found(tx.look_up_by(&by_address, (city, name, number))?)
        })?;
        let score: Accessor<i64> = self.database.accessor("Person", "score")?;
        let name: Accessor<&str> = self.database.accessor("Person", "name")?;
        self.read_row("`Accessor<i64>`", tx, |record| used(score.read(record)?))?;
        self.read_row("`Accessor<&str>`", tx, |record| used(name.read(record)?))?;
        let viewer: Viewer<Borrowed<'_>> = self.database.viewer()?;
        let view = |record: &Record<'_>| {
            let Borrowed { id, name, email, city, number, score, active } = viewer.read(record)?;
            used((id, name, email, city, number, score, active))
        };
        self.read_row("`Viewer` of all seven fields", tx, view)?;
        self.scan_row("scan with that `Viewer`, each", tx, view)
    }
}
