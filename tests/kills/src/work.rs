//! The writers' transactions, and the data that they must leave.
//!
//! Each writer does numbered steps, one transaction each. A step's effect follows from the writer
//! and the number alone. So the writers' progress determines the whole database, to the last byte:
//! [`survey`] reads the counts, works out the rest, and compares.
//!
//! A step counts itself, moves the writer's token from one account to another, inserts a note,
//! rewrites the previous note, and deletes expired notes. A partial step shows in the survey, and
//! so does a lost step that comes back.

use std::collections::BTreeMap;

use quorate::{Access, Class, Database, Dictionary, Error, Isolation, SchemaErrors, Transaction};
use quorate_kit::Random;

/// The most writers of a database: each has a bit in an account.
pub const WRITERS_MAX: u32 = 60;

/// How many accounts there are, for tokens to lie in. Few, so that writers conflict.
const ACCOUNTS: u32 = 16;

/// A note is deleted after at most this many steps.
const LIFE_MAX: u64 = 40;

/// How far a writer came.
#[derive(Class)]
#[class(index(unique, hash(writer), name = "by_writer"))]
struct Count {
    writer: u32,
    steps: u64,
}

/// Holds tokens: a bit for each writer.
#[derive(Class)]
#[class(index(unique, tree(number), name = "by_number"))]
struct Account {
    number: u32,
    tokens: u64,
}

/// The record that a step inserts.
#[derive(Class)]
#[class(index(unique, tree(writer, step), name = "by_step"))]
#[class(index(hash(size), name = "by_size"))]
struct Note {
    writer: u32,
    step: u64,
    size: u32,
    body: Vec<u8>,
}

/// The schema of all databases here.
///
/// # Errors
///
/// None, unless the classes are wrong.
pub fn dictionary() -> Result<Dictionary, SchemaErrors> {
    Dictionary::builder("kills").class::<Count>().class::<Account>().class::<Note>().build()
}

/// Numbers that belong to a step.
fn chance(writer: u32, step: u64, what: u64) -> Random {
    let mut random = Random::new(u64::from(writer) << 48 ^ step << 8 ^ what);
    random.bits();
    random
}

/// In which account the token of a writer lies after a step.
fn place(writer: u32, step: u64) -> u32 {
    chance(writer, step, 1).below(ACCOUNTS.into()) as u32
}

/// For how many steps a note is there.
fn life(writer: u32, step: u64) -> u64 {
    1 + chance(writer, step, 2).below(LIFE_MAX)
}

/// The note of a step; the next step writes it anew.
fn note(writer: u32, step: u64, is_anew: bool) -> Note {
    let mut random = chance(writer, step, 3 + u64::from(is_anew));
    let most = match random.below(400) {
        0 => 90_000, // more than a file of the log holds
        1..20 => 9_000,
        _ => 900,
    };
    let size = random.below(most);
    let words = (0..size.div_ceil(8)).flat_map(|_| random.bits().to_le_bytes());
    Note { writer, step, size: size as u32, body: words.take(size as usize).collect() }
}

/// The notes that exist after a step, and whether they were rewritten.
fn notes(writer: u32, steps: u64) -> impl Iterator<Item = (u64, bool)> {
    let first = steps.saturating_sub(LIFE_MAX) + 1;
    let is_there = move |step: &u64| step + life(writer, *step) > steps;
    (first..=steps).filter(is_there).map(move |step| (step, step < steps))
}

fn count(transaction: &Transaction<'_>, writer: u32) -> Result<u64, Error> {
    let found = transaction.find::<Count>("by_writer", &[writer.into()])?;
    Ok(found.map_or(0, |(_, count)| count.steps))
}

/// Inserts the accounts, unless they are there.
///
/// # Errors
///
/// If the commit fails.
pub fn prepare(database: &Database) -> Result<(), Error> {
    database.transact(Isolation::Snapshot, |transaction| {
        if transaction.find::<Account>("by_number", &[0_u32.into()])?.is_none() {
            for number in 0..ACCOUNTS {
                transaction.insert(&Account { number, tokens: 0 })?;
            }
        }
        Ok(())
    })
}

/// How far a writer came, and the log index at which that was read.
///
/// # Errors
///
/// If no connection is left.
pub fn done(database: &Database, writer: u32) -> Result<(u64, u64), Error> {
    let mut connection = database.connect()?;
    let transaction = connection.begin(Access::ReadOnly, Isolation::Snapshot)?;
    Ok((count(&transaction, writer)?, transaction.snapshot().0))
}

/// Does a step and commits it, or finds that it is done: then an earlier attempt was in doubt.
/// Returns a log index at which the step is visible.
///
/// # Errors
///
/// If the commit fails. A retry is safe: a step is never done twice.
pub fn step(database: &Database, writer: u32, step: u64) -> Result<u64, Error> {
    let isolation =
        if step.is_multiple_of(2) { Isolation::Serializable } else { Isolation::Snapshot };
    let mut connection = database.connect()?;
    let (_, committed) = connection.transact_committed(isolation, |transaction| {
        let steps = count(transaction, writer)?;
        if steps == step {
            return Ok(());
        }
        if steps + 1 != step {
            return Err(wrong(format!("writer {writer} left {} and finds {steps}", step - 1)));
        }
        take_step(transaction, writer, step)
    })?;
    Ok(committed.index.0)
}

/// An error that no kill explains.
fn wrong(what: String) -> Error {
    Error::Application(what.into())
}

fn take_step(transaction: &Transaction<'_>, writer: u32, step: u64) -> Result<(), Error> {
    let counted = Count { writer, steps: step };
    match transaction.find::<Count>("by_writer", &[writer.into()])? {
        Some((handle, _)) => transaction.update(handle, &counted)?,
        None => drop(transaction.insert(&counted)?),
    }
    let token = 1_i128 << writer;
    if step > 1 {
        change(transaction, place(writer, step - 1), -token, step)?;
    }
    change(transaction, place(writer, step), token, step)?;
    transaction.insert(&note(writer, step, false))?;
    for (earlier, _) in notes(writer, step - 1) {
        let key = [writer.into(), earlier.into()];
        let Some((handle, _)) = transaction.find::<Note>("by_step", &key)? else {
            return Err(wrong(format!("note {earlier} of writer {writer} is missing")));
        };
        if earlier + life(writer, earlier) <= step {
            transaction.delete(handle)?;
        } else if earlier + 1 == step {
            transaction.update(handle, &note(writer, earlier, true))?;
        }
    }
    Ok(())
}

/// Adds to an account, sometimes without reading it.
fn change(transaction: &Transaction<'_>, number: u32, by: i128, step: u64) -> Result<(), Error> {
    let found = transaction.find::<Account>("by_number", &[number.into()])?;
    let (handle, account) = found.ok_or_else(|| wrong(format!("there is no account {number}")))?;
    if step.is_multiple_of(3) {
        return transaction.add(handle, "tokens", by);
    }
    let tokens = u64::try_from(i128::from(account.tokens) + by)
        .map_err(|_| wrong(format!("a token is missing in account {number}")))?;
    transaction.update(handle, &Account { number, tokens })
}

/// How far each writer came, if the database holds exactly the data that follows from that.
///
/// # Errors
///
/// The first difference, for people.
pub fn survey(database: &Database) -> Result<Vec<u64>, String> {
    database.check().map_err(|damage| format!("the database is damaged: {damage}"))?;
    let mut connection = database.connect().map_err(|error| error.to_string())?;
    let begun = connection.begin(Access::ReadOnly, Isolation::Snapshot);
    let transaction = begun.map_err(|error| error.to_string())?;
    read(&transaction).map_err(|error| error.to_string())?
}

fn read(transaction: &Transaction<'_>) -> Result<Result<Vec<u64>, String>, Error> {
    let mut counts = Vec::new();
    let mut tokens = BTreeMap::new();
    let mut expected = Vec::new();
    for writer in 0..WRITERS_MAX {
        let steps = count(transaction, writer)?;
        counts.push(steps);
        if steps > 0 {
            *tokens.entry(place(writer, steps)).or_insert(0) |= 1_u64 << writer;
        }
        expected.extend(notes(writer, steps).map(|(step, is_anew)| (writer, step, is_anew)));
    }
    for (_, record) in transaction.cursor("Account", "by_number")?.rows() {
        let Account { number, tokens: found } = record.to()?;
        let tokens = tokens.remove(&number).unwrap_or(0);
        if found != tokens {
            return Ok(Err(format!("account {number} has tokens {found:b} and not {tokens:b}")));
        }
    }
    if !tokens.is_empty() {
        return Ok(Err(format!("there are no accounts for {tokens:?}")));
    }
    let mut expected = expected.into_iter();
    for (_, record) in transaction.cursor("Note", "by_step")?.rows() {
        let found: Note = record.to()?;
        let wanted = expected.next();
        let is_wanted = wanted.is_some_and(|(writer, step, is_anew)| {
            (found.writer, found.step) == (writer, step)
                && found.body == note(writer, step, is_anew).body
        });
        if !is_wanted {
            let Note { writer, step, size, .. } = found;
            let found = format!("note {step} of writer {writer}, {size} bytes");
            return Ok(Err(format!(
                "{found}, where {wanted:?} belongs; the counts are {counts:?}"
            )));
        }
    }
    match expected.next() {
        Some(missing) => Ok(Err(format!("note {missing:?} is missing; the counts are {counts:?}"))),
        None => Ok(Ok(counts)),
    }
}
