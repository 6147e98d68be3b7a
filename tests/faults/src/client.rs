//! A node's clients: threads that run operations one after another, and record the results.
//!
//! An operation is one transaction, tried once; a conflict is its answer. An operation that must be
//! serializable in real time also writes a *mark*, a record of the client's own. The mark gives it
//! a log index, and conflicts with no other client. Half of the read-only operations ask for a
//! fresh snapshot instead.

use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::thread;
use std::time::Duration;

use quorate::{
    Access, CommitError, Connection, Database, Dictionary, Error, FreshError, Freshness, Handle,
    Isolation, Outcome, OutcomeError, Transaction, TransactionId, Value,
};
use quorate_kit::Random;

use crate::history::{Answer, End, Promise, Step, Writer, now_ns};
use crate::protocol::{Flaw, Load, Work};
use crate::sqlite::{self, Sqlite};
use crate::{Result, Trouble};

/// The initial balance of every account.
pub const OPENING_BALANCE: i64 = 100;

/// For how long transactions use the same lists, nanoseconds: lists must not grow for ever.
const LISTS_NS: u64 = 400_000_000;

/// How many lists are in use at a time.
const LISTS: u64 = 3;

/// How often a client asks for an outcome before it gives up.
const QUESTIONS_MAX: u32 = 20;

/// How long a client without quorum waits before it tries again.
const REFUSED_PAUSE: Duration = Duration::from_millis(2);

const SCHEMA: &str = "
    declare database faults;

    class Register {
        unsigned<8> key;
        unsigned<8> value;
        unique hash<key> by_key[64];
    };

    class Series {
        unsigned<8> key;
        vector<unsigned<8>> values;
        unique hash<key> by_key[64];
    };

    class Account {
        unsigned<8> key;
        signed<8> balance;
        unique hash<key> by_key[64];
        list;
    };

    class Mark {
        unsigned<8> key;
        unsigned<8> count;
        unique hash<key> by_key[64];
    };
";

/// The schema of all nodes.
///
/// # Errors
///
/// None, unless the schema is wrong.
pub fn dictionary() -> Result<Dictionary> {
    Dictionary::parse(SCHEMA).map_err(Trouble::doing("schema"))
}

/// Inserts the registers and accounts that the work uses.
///
/// # Errors
///
/// If it cannot be committed.
pub fn prepare(database: &Database, work: &Work) -> Result<()> {
    if work.sqlite {
        return sqlite::prepare(database, work.keys);
    }
    let mut connection = database.connect().map_err(Trouble::doing("connecting"))?;
    let prepared = connection.transact(Isolation::Snapshot, |transaction| {
        for key in (0..work.keys).map(Value::Unsigned) {
            let balance = Value::Signed(OPENING_BALANCE);
            let value = Value::Unsigned(0);
            transaction.insert_values("Register", &[("key", key.clone()), ("value", value)])?;
            transaction.insert_values("Account", &[("key", key), ("balance", balance)])?;
        }
        Ok(())
    });
    prepared.map_err(Trouble::doing("preparing"))
}

/// Tries once to commit 4 KiB that cannot be compressed, under a key that no client reads.
pub fn commit_large(database: &Database) {
    let Ok(mut connection) = database.connect() else { return };
    let mut random = Random::new(now_ns());
    let key = Value::Unsigned(random.bits() | 1 << 63);
    let values = Value::List((0..512).map(|_| Value::Unsigned(random.bits())).collect());
    let values = [("key", key), ("values", values)];
    // The fault may leave it in doubt.
    let _ = connection.transact(Isolation::Snapshot, |it| it.insert_values("Series", &values));
}

/// The state that clients share with their node.
#[derive(Debug, Default)]
pub struct Control {
    /// Set when the clients must begin no more operations.
    pub rest: AtomicBool,
    /// The start time of the newest acknowledged operation of any client, by the node's clock.
    pub acknowledged_ns: AtomicU64,
    /// The same for the clients of [`Load::Own`], whose operations are all commits.
    pub committed_ns: AtomicU64,
    /// The same for the clients of [`Load::Leased`].
    pub leased_ns: AtomicU64,
    /// The same for the commits of the node's [probe](crate::health).
    pub probed_ns: AtomicU64,
}

impl Control {
    fn note_acknowledged(&self, load: Load, begun_ns: u64) {
        self.acknowledged_ns.fetch_max(begun_ns, Ordering::Relaxed);
        let newest_ns = match load {
            Load::Own => &self.committed_ns,
            Load::Leased => &self.leased_ns,
            _ => return,
        };
        newest_ns.fetch_max(begun_ns, Ordering::Relaxed);
    }
}

/// One client.
pub struct Client {
    database: Database,
    connection: Connection,
    sqlite: Option<Sqlite>,
    writer: Writer,
    random: Random,
    load: Load,
    work: Work,
    flaw: Option<Flaw>,
    /// A small number that is unique among the clients of all lives of all nodes.
    identity: u64,
    /// Makes written values unique.
    written: u64,
}

impl Client {
    /// Client number `number` of a life of a node.
    ///
    /// # Errors
    ///
    /// If the database has no connection left.
    pub fn new(
        database: &Database,
        writer: Writer,
        (load, work): (Load, &Work),
        flaw: Option<Flaw>,
        (node, life, number): (usize, usize, usize),
    ) -> Result<Self> {
        let identity = (life as u64) << 16 | (node as u64) << 8 | number as u64;
        Ok(Self {
            database: database.clone(),
            connection: database.connect().map_err(Trouble::doing("connecting"))?,
            sqlite: work.sqlite.then(|| Sqlite::new(database)).transpose()?,
            writer,
            random: Random::new(work.seed ^ identity << 20),
            load,
            work: work.clone(),
            flaw,
            identity,
            written: 0,
        })
    }

    /// Works until `control.rest` is set.
    ///
    /// # Errors
    ///
    /// An error that no injected fault explains.
    pub fn run(&mut self, control: &Control) -> Result<()> {
        while !control.rest.load(Ordering::Relaxed) {
            let begun_ns = now_ns();
            if self.load == Load::Leased && !self.connection.has_lease() {
                thread::sleep(REFUSED_PAUSE);
                continue;
            }
            let (steps, promise) = self.next();
            match self.operate(steps, promise)? {
                End::Ok => control.note_acknowledged(self.load, begun_ns),
                End::Failed => thread::sleep(REFUSED_PAUSE),
                End::Unknown => {}
            }
            thread::sleep(Duration::from_micros(self.work.pause_us));
        }
        Ok(())
    }

    /// Reads all data, retrying each read until it is acknowledged.
    ///
    /// # Errors
    ///
    /// An error that no injected fault explains.
    pub fn audit(&mut self, lists: &[u64]) -> Result<()> {
        let steps = match self.load {
            Load::Own | Load::Current | Load::Leased => Vec::new(),
            Load::Registers => (0..self.work.keys).map(|key| vec![Step::Read(key, None)]).collect(),
            Load::Serializable | Load::Snapshot => {
                vec![lists.iter().map(|key| Step::List(*key, None)).collect()]
            }
            Load::Bank => vec![vec![Step::Balances(None)]],
        };
        for operation in steps {
            while self.operate(operation.clone(), Promise::Fresh)? != End::Ok {
                thread::sleep(REFUSED_PAUSE);
            }
        }
        self.sqlite.iter().try_for_each(Sqlite::check_integrity)
    }

    /// Runs one operation, and records it in the history.
    fn operate(&mut self, steps: Vec<Step>, promise: Promise) -> Result<End> {
        let number = self.writer.call(&steps, promise).map_err(Trouble::doing("history"))?;
        let answer = match &self.sqlite {
            Some(sqlite) => sqlite.attempt(steps, promise, &mut self.random)?,
            None if promise == Promise::Current => self.read_current()?,
            None => self.attempt(steps, promise)?,
        };
        let end = answer.end;
        self.writer.answer(number, answer).map_err(Trouble::doing("history"))?;
        Ok(end)
    }

    /// A value that was never written before, and is not 0.
    fn fresh(&mut self) -> u64 {
        self.written += 1;
        self.identity << 32 | self.written
    }

    fn key(&mut self) -> u64 {
        self.random.below(self.work.keys)
    }

    /// The next operation, and the guarantee that it asks for.
    fn next(&mut self) -> (Vec<Step>, Promise) {
        let steps = match self.load {
            Load::Own => vec![Step::Write(self.identity, self.written + 1)],
            Load::Registers => vec![self.register_step()],
            Load::Serializable | Load::Snapshot => self.list_steps(),
            Load::Bank => vec![self.bank_step()],
            Load::Current | Load::Leased => return (Vec::new(), Promise::Current),
        };
        let reads = |step: &Step| matches!(step, Step::Read(..) | Step::List(..));
        let promise = match self.load {
            Load::Own | Load::Snapshot => Promise::Snapshot,
            Load::Bank if self.random.below(2) == 0 => Promise::Snapshot,
            _ if steps.iter().all(reads) && self.random.below(2) == 0 => Promise::Fresh,
            _ => Promise::Ordered,
        };
        (steps, promise)
    }

    fn register_step(&mut self) -> Step {
        let key = self.key();
        match self.random.below(10) {
            0..4 => Step::Read(key, None),
            4..8 => Step::Write(key, self.fresh()),
            _ => {
                // The swap only has a chance if it expects the value that this node shows.
                let guess = self.connection.begin(Access::ReadOnly, Isolation::Snapshot).ok();
                let guess = guess.and_then(|now| find(&now, "Register", key, "value").ok());
                let guess = guess.and_then(|(_, value)| unsigned(&value).ok());
                let guess = guess.or_else(|| self.sqlite.as_ref()?.guess(key)).unwrap_or(0);
                Step::Swap(key, guess, self.fresh(), None)
            }
        }
    }

    fn list_steps(&mut self) -> Vec<Step> {
        let count = 1 + self.random.below(4);
        let first = self.writer.now_ns() / LISTS_NS * LISTS;
        let mut steps = Vec::new();
        for _ in 0..count {
            let key = first + self.random.below(LISTS);
            steps.push(match self.random.below(2) {
                0 => Step::List(key, None),
                _ => Step::Append(key, self.fresh()),
            });
        }
        steps
    }

    fn bank_step(&mut self) -> Step {
        let (from, to) = (self.key(), self.key());
        match self.random.below(4) {
            0 => Step::Balances(None),
            _ => Step::Move(from, to, 1 + self.random.below(40), None),
        }
    }

    /// The answer is the snapshot's log index, which stands for all that could be read in it.
    fn read_current(&mut self) -> Result<Answer> {
        let is_stale = self.flaw == Some(Flaw::StaleReads);
        let freshness = if is_stale { Freshness::Local } else { Freshness::Current };
        match self.connection.begin_fresh(Access::ReadOnly, Isolation::Snapshot, freshness) {
            Ok(read) => Ok(Answer { index: read.snapshot().0, ..Answer::without(End::Ok, false) }),
            Err(FreshError::NoQuorum { .. } | FreshError::TimedOut { .. }) => {
                Ok(Answer::without(End::Failed, false))
            }
            Err(error) => Err(Trouble::new(format!("a read ended with: {error}"))),
        }
    }

    /// Runs the steps in one transaction.
    fn attempt(&mut self, mut steps: Vec<Step>, promise: Promise) -> Result<Answer> {
        if self.load == Load::Own {
            self.written += 1;
        }
        let stale = self.flaw == Some(Flaw::StaleReads);
        let skewed = self.flaw == Some(Flaw::WriteSkew) || promise == Promise::Snapshot;
        let lost = self.flaw == Some(Flaw::LostWrites) && self.written % 100 == 99;
        let isolation = if skewed { Isolation::Snapshot } else { Isolation::Serializable };
        if promise == Promise::Fresh && !stale {
            match self.connection.fresh(Freshness::Linearizable, None) {
                Ok(_) => {}
                Err(FreshError::NoQuorum { .. } | FreshError::TimedOut { .. }) => {
                    return Ok(Answer::without(End::Failed, false));
                }
                Err(error) => return Err(Trouble::new(format!("a read ended with: {error}"))),
            }
        }
        let identity = self.identity;
        let ran = self.connection.begin(Access::ReadWrite, isolation).map_err(Error::from);
        let ran = ran.and_then(|transaction| {
            for step in &mut steps {
                run_step(&transaction, step)?;
            }
            if promise == Promise::Ordered && !stale {
                mark(&transaction, identity)?;
            }
            if lost {
                return Ok(transaction.snapshot().0);
            }
            Ok(transaction.commit()?.index.0)
        });
        match ran {
            Ok(index) => Ok(Answer { end: End::Ok, steps, index, doubted: false }),
            Err(Error::Commit(CommitError::InDoubt(id))) => self.settle(id, steps),
            Err(error) if is_refusal(&error) => Ok(Answer::without(End::Failed, false)),
            Err(error) => Err(Trouble::new(format!("an operation ended with: {error}"))),
        }
    }

    /// Asks for the outcome of a commit in doubt. Half of these commits are left unknown on
    /// purpose.
    fn settle(&mut self, id: TransactionId, steps: Vec<Step>) -> Result<Answer> {
        if self.random.below(2) == 0 {
            return Ok(Answer::without(End::Unknown, false));
        }
        for _ in 0..QUESTIONS_MAX {
            match self.database.outcome(id) {
                Ok(Outcome::Committed(index)) => {
                    return Ok(Answer { end: End::Ok, steps, index: index.0, doubted: true });
                }
                Ok(Outcome::NotCommitted) => return Ok(Answer::without(End::Failed, true)),
                Err(
                    OutcomeError::NoQuorum { .. }
                    | OutcomeError::TimedOut
                    | OutcomeError::Refused { .. },
                ) => thread::sleep(REFUSED_PAUSE),
                // The commit's own node remembers it, and must give a final answer.
                other => {
                    return Err(Trouble::new(format!("the outcome of {id} is told as {other:?}")));
                }
            }
        }
        Ok(Answer::without(End::Unknown, true))
    }
}

/// Whether a fault can explain the error. All these errors promise that nothing was committed.
pub(crate) fn is_refusal(error: &Error) -> bool {
    match error {
        // This client's insert in doubt committed after the client had looked for the record.
        Error::UniqueViolation { .. } => true,
        Error::Commit(error) => {
            error.is_retryable() || matches!(error, CommitError::NoQuorum { .. })
        }
        _ => false,
    }
}

fn run_step(transaction: &Transaction<'_>, step: &mut Step) -> std::result::Result<(), Error> {
    match step {
        Step::Read(key, value) => {
            let (_, found) = find(transaction, "Register", *key, "value")?;
            *value = Some(unsigned(&found)?);
        }
        Step::Write(key, value) => match find(transaction, "Register", *key, "value") {
            Ok((handle, _)) => {
                transaction.update_fields(handle, &[("value", Value::Unsigned(*value))])?;
            }
            // The first write of this client's own record.
            Err(_) => {
                let values = [("key", Value::Unsigned(*key)), ("value", Value::Unsigned(*value))];
                transaction.insert_values("Register", &values)?;
            }
        },
        Step::Swap(key, expected, value, held) => {
            let (handle, found) = find(transaction, "Register", *key, "value")?;
            let found = unsigned(&found)?;
            if found == *expected {
                transaction.update_fields(handle, &[("value", Value::Unsigned(*value))])?;
            }
            *held = Some(found);
        }
        Step::List(key, values) => {
            *values = Some(list(transaction, *key)?.map_or(Vec::new(), |(_, values)| values));
        }
        Step::Append(key, value) => append(transaction, *key, *value)?,
        Step::Move(from, to, amount, moved) => {
            *moved = Some(transfer(transaction, *from, *to, *amount as i64)?);
        }
        Step::Balances(balances) => {
            let mut all = Vec::new();
            for key in 0.. {
                let key = [Value::Unsigned(key)];
                let Some((_, record)) = transaction.find_record("Account", "by_key", &key)? else {
                    break;
                };
                all.push(signed(&record.value("balance")?)?);
            }
            *balances = Some(all);
        }
    }
    Ok(())
}

/// Whether there was enough to move.
fn transfer(
    transaction: &Transaction<'_>,
    from: u64,
    to: u64,
    amount: i64,
) -> std::result::Result<bool, Error> {
    let (payer, balance) = find(transaction, "Account", from, "balance")?;
    let (payee, other) = find(transaction, "Account", to, "balance")?;
    let (balance, other) = (signed(&balance)?, signed(&other)?);
    if from == to || balance < amount {
        return Ok(false);
    }
    transaction.update_fields(payer, &[("balance", Value::Signed(balance - amount))])?;
    transaction.update_fields(payee, &[("balance", Value::Signed(other + amount))])?;
    Ok(true)
}

/// Increments the client's own record, or inserts it.
fn mark(transaction: &Transaction<'_>, identity: u64) -> std::result::Result<(), Error> {
    let key = Value::Unsigned(identity);
    match transaction.find_record("Mark", "by_key", std::slice::from_ref(&key))? {
        Some((handle, record)) => {
            let count = Value::Unsigned(unsigned(&record.value("count")?)? + 1);
            transaction.update_fields(handle, &[("count", count)])
        }
        None => {
            let values = [("key", key), ("count", Value::Unsigned(0))];
            transaction.insert_values("Mark", &values).map(|_| ())
        }
    }
}

/// A list, unless it was never appended to.
fn list(
    transaction: &Transaction<'_>,
    key: u64,
) -> std::result::Result<Option<(Handle, Vec<u64>)>, Error> {
    let found = transaction.find_record("Series", "by_key", &[Value::Unsigned(key)])?;
    let Some((handle, record)) = found else { return Ok(None) };
    let Value::List(values) = record.value("values")? else {
        return Err(Error::application("no list"));
    };
    let values: std::result::Result<_, Error> = values.iter().map(unsigned).collect();
    Ok(Some((handle, values?)))
}

fn append(transaction: &Transaction<'_>, key: u64, value: u64) -> std::result::Result<(), Error> {
    let found = list(transaction, key)?;
    let (handle, mut values) = found.map_or((None, Vec::new()), |(h, values)| (Some(h), values));
    values.push(value);
    let values = Value::List(values.into_iter().map(Value::Unsigned).collect());
    match handle {
        Some(handle) => transaction.update_fields(handle, &[("values", values)]),
        None => {
            let values = [("key", Value::Unsigned(key)), ("values", values)];
            transaction.insert_values("Series", &values).map(|_| ())
        }
    }
}

fn find(
    transaction: &Transaction<'_>,
    class: &str,
    key: u64,
    field: &str,
) -> std::result::Result<(Handle, Value), Error> {
    let found = transaction.find_record(class, "by_key", &[Value::Unsigned(key)])?;
    let (handle, record) =
        found.ok_or_else(|| Error::application(format!("{class} {key} is not there")))?;
    Ok((handle, record.value(field)?))
}

pub(crate) fn unsigned(value: &Value) -> std::result::Result<u64, Error> {
    match value {
        Value::Unsigned(number) => Ok(*number),
        other => Err(Error::application(format!("{other:?} is no unsigned number"))),
    }
}

fn signed(value: &Value) -> std::result::Result<i64, Error> {
    match value {
        Value::Signed(number) => Ok(*number),
        other => Err(Error::application(format!("{other:?} is no signed number"))),
    }
}
