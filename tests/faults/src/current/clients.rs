//! The clients of one node or worker: a writer that counts, and readers that judge their own reads.
//!
//! One reader always reads, and so waits for the cluster while there is no lease. The other reads
//! only under a lease, so that a lease which appears by mistake meets a reader at once.

use std::fs::File;
use std::io::Write as _;
use std::thread;
use std::time::Duration;

use quorate::{
    Access, CommitError, Connection, Database, Error, FreshError, Freshness, Handle, Isolation,
    Outcome, Transaction, Value,
};
use quorate_harness::node::fail;

use super::board::{Acknowledged, Board, READERS, Reads};
use super::{STALE_FILE, name_of};
use crate::client::{is_refusal, unsigned};
use crate::history::{self, Answer, End, Promise, now_ns};
use crate::protocol::{Flaw, Life, Load, Setup};
use crate::{Result, Trouble};

/// After each pause a reader makes one read, and this many more for each new commit. So readers
/// slow down with the writers, and do not starve the nodes of a busy machine.
const READS_PER_COMMIT: u64 = 12;
const BURST_MAX: u64 = 60;
const READER_PAUSE: Duration = Duration::from_millis(4);

const WRITER_PAUSE: Duration = Duration::from_millis(5);

/// The stale reads that one reader describes.
const DESCRIBED_MAX: usize = 3;

struct Writer {
    database: Database,
    connection: Connection,
    board: Board,
    history: history::Writer,
    process: usize,
}

struct Reader {
    connection: Connection,
    board: Board,
    stale: File,
    process: usize,
    /// Which reader of its process. All but the first read only under a lease.
    number: usize,
    freshness: Freshness,
    reads: Reads,
    /// The acknowledged commits of all writers, as of the last burst.
    commits: u64,
    described: usize,
}

/// Starts the clients of a process. They work until it is killed.
pub(crate) fn start(database: &Database, setup: &Setup, process: usize) -> Result<()> {
    let node = setup.number;
    let Life { life, ref directory, flaw, .. } = setup.workload;
    let connect = || database.connect().map_err(Trouble::doing("connecting"));
    let history = history::Writer::create(directory, node, life, process, Load::Own, 0);
    let mut writer = Writer {
        database: database.clone(),
        connection: connect()?,
        board: Board::open(directory)?,
        history: history.map_err(Trouble::doing("history"))?,
        process,
    };
    repeat(WRITER_PAUSE, move || writer.count());
    let is_flawed = flaw == Some(Flaw::StaleReads);
    for number in 0..READERS {
        let board = Board::open(directory)?;
        let stale = File::options().append(true).create(true).open(directory.join(STALE_FILE));
        let mut reader = Reader {
            connection: connect()?,
            reads: board.reads(process)?[number],
            board,
            stale: stale.map_err(Trouble::doing("opening the list of stale reads"))?,
            process,
            number,
            freshness: if is_flawed { Freshness::Local } else { Freshness::Current },
            commits: 0,
            described: 0,
        };
        repeat(READER_PAUSE, move || reader.burst());
    }
    Ok(())
}

fn repeat(pause: Duration, mut step: impl FnMut() -> Result<()> + Send + 'static) {
    thread::spawn(move || {
        loop {
            if let Err(trouble) = step() {
                return fail(trouble);
            }
            thread::sleep(pause);
        }
    });
}

impl Writer {
    /// Raises this process's counter. The history has one operation for all attempts.
    fn count(&mut self) -> Result<()> {
        let call = self.history.call(&[], Promise::Snapshot).map_err(Trouble::doing("history"))?;
        let commit = loop {
            match self.attempt() {
                Ok(Some(commit)) => break commit,
                Ok(None) => {}
                Err(error) if is_refusal(&error) => {}
                Err(error) => return Err(Trouble::new(format!("a commit ended with: {error}"))),
            }
            thread::sleep(WRITER_PAUSE);
        };
        self.board.post_commit(self.process, commit)?;
        let answer = Answer { index: commit.index, ..Answer::without(End::Ok, false) };
        self.history.answer(call, answer).map_err(Trouble::doing("history"))
    }

    /// `None` if the commit stays in doubt. It conflicts with the next one, so no counter falls.
    fn attempt(&mut self) -> std::result::Result<Option<Acknowledged>, Error> {
        let transaction = self.connection.begin(Access::ReadWrite, Isolation::Snapshot)?;
        let found = counter(&transaction, self.process)?;
        let count = 1 + found.map_or(0, |(_, count)| count);
        let value = ("value", Value::Unsigned(count));
        if let Some((handle, _)) = found {
            transaction.update_fields(handle, &[value])?;
        } else {
            let key = ("key", Value::Unsigned(self.process as u64));
            transaction.insert_values("Register", &[key, value])?;
        }
        let index = match transaction.commit() {
            Ok(committed) => committed.index,
            Err(CommitError::InDoubt(id)) => match self.database.outcome(id) {
                Ok(Outcome::Committed(index)) => index,
                _ => return Ok(None),
            },
            Err(error) => return Err(error.into()),
        };
        Ok(Some(Acknowledged { index: index.0, count }))
    }
}

impl Reader {
    fn burst(&mut self) -> Result<()> {
        let commits = self.board.commits()?.iter().map(|commit| commit.count).sum();
        let new = u64::saturating_sub(commits, std::mem::replace(&mut self.commits, commits));
        for _ in 0..BURST_MAX.min(1 + READS_PER_COMMIT * new) {
            // Reads without a lease cost messages, so a pause follows each.
            if !self.read()? {
                break;
            }
        }
        self.board.post_reads(self.process, self.number, self.reads)
    }

    /// Reads the counter of the newest acknowledged commit. True if that happened under a lease.
    fn read(&mut self) -> Result<bool> {
        let commits = self.board.commits()?.into_iter().enumerate();
        let (writer, newest) = commits.max_by_key(|(_, it)| it.index).expect("there are writers");
        let is_leased = self.connection.has_lease();
        if self.number > 0 && !is_leased {
            return Ok(false);
        }
        let begun =
            self.connection.begin_fresh(Access::ReadOnly, Isolation::Snapshot, self.freshness);
        let transaction = match begun {
            Ok(transaction) => transaction,
            Err(FreshError::NoQuorum { .. } | FreshError::TimedOut { .. }) => return Ok(false),
            Err(error) => return Err(Trouble::new(format!("a read ended with: {error}"))),
        };
        let found = counter(&transaction, writer).map_err(Trouble::doing("reading"))?;
        let (count, index) = (found.map_or(0, |(_, count)| count), transaction.snapshot().0);
        self.reads.all += 1;
        self.reads.leased += u64::from(is_leased);
        if (count < newest.count || index < newest.index) && self.described < DESCRIBED_MAX {
            self.described += 1;
            let line = format!(
                "at {} ns {} read {count} at log index {index}, {} a lease, after {} had \
                 acknowledged {} at log index {}\n",
                now_ns(),
                name_of(self.process),
                if is_leased { "under" } else { "without" },
                name_of(writer),
                newest.count,
                newest.index,
            );
            self.stale.write_all(line.as_bytes()).map_err(Trouble::doing("noting a stale read"))?;
        }
        Ok(is_leased)
    }
}

/// The counter of a process, unless it has never committed.
fn counter(
    transaction: &Transaction<'_>,
    process: usize,
) -> std::result::Result<Option<(Handle, u64)>, Error> {
    let key = [Value::Unsigned(process as u64)];
    let Some((handle, record)) = transaction.find_record("Register", "by_key", &key)? else {
        return Ok(None);
    };
    Ok(Some((handle, unsigned(&record.value("value")?)?)))
}
