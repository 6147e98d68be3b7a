//! The stored queue of a file's writers, which fences them, and which older releases use alone.
//!
//! A ticket is an ordinary record, and the oldest one has the write lock. A process sees its ticket
//! come first only after all commits of the earlier ones.
//!
//! While there are several tickets, each process counts up the beats of its own, and deletes an
//! earlier ticket that stood still for [`SILENT_BEATS`] of them. So no clocks are compared, and a
//! cluster that stalls evicts no process.
//!
//! Safety needs no timing. A writer's commit finds its ticket in its snapshot and writes the file's
//! record, and so does the commit that deletes the first ticket: only one of the two can succeed.

use std::collections::HashMap;
use std::time::{Duration, Instant};

use quorate::Transaction;

use crate::classes::{Indexes, TICKET, Ticket};

const BEAT: Duration = Duration::from_millis(500);
const SILENT_BEATS: u64 = 6;

/// How long a new waiter waits for the answer that the file is in use. Most get the write lock
/// sooner.
pub(crate) const ANSWER: Duration = Duration::from_millis(20);

/// A commit of a process that changes the queue.
#[derive(Clone, Copy)]
pub(crate) enum Change {
    /// Deletes the own ticket if there is one, and inserts a new one if `rejoins`.
    Leave {
        rejoins: bool,
    },
    Beat {
        answered: u64,
    },
    /// Deletes a silent ticket, unless it has beaten since.
    Evict(Ticket),
    /// Deletes the ticket of a former holder of the lock, and inserts an own one if `joins`.
    Fence {
        former: Ticket,
        joins: bool,
    },
}

/// A process's beats, and what it has heard of the others'.
pub(crate) struct Beats {
    count: u64,
    last: Instant,
    /// For each earlier ticket its beats, and the own beats when they last changed.
    heard: HashMap<u64, (u64, u64)>,
    /// Since when a later ticket has been without an answer.
    pub(crate) asked_since: Option<Instant>,
}

impl Beats {
    pub(crate) fn new() -> Beats {
        Beats { count: 0, last: Instant::now(), heard: HashMap::new(), asked_since: None }
    }

    /// Notes an own commit that the others see as a sign of life.
    pub(crate) fn count(&mut self) {
        // A process that is refused again and again takes many tickets in the time of a beat.
        if self.last.elapsed() >= BEAT {
            self.count += 1;
            self.last = Instant::now();
        }
    }

    /// The commit that is due while the process has the write lock and others wait.
    pub(crate) fn hold(&mut self, is_in_use: bool, queue: &[Ticket]) -> Option<Change> {
        let answered = queue[0].answered;
        let last = queue[queue.len() - 1].number;
        self.asked_since = (answered < last).then(|| self.asked_since.unwrap_or_else(Instant::now));
        match self.asked_since.map(|since| since.elapsed()) {
            Some(asked) if is_in_use && asked > ANSWER => Some(Change::Beat { answered: last }),
            Some(asked) if asked < BEAT => None,
            _ => (self.last.elapsed() > BEAT).then_some(Change::Beat { answered }),
        }
    }

    /// The commit that is due while the process waits.
    pub(crate) fn wait(&mut self, earlier: &[Ticket]) -> Option<Change> {
        let known = std::mem::take(&mut self.heard);
        let mut silent = None;
        for ticket in earlier {
            let same = known.get(&ticket.number).filter(|(beats, _)| *beats == ticket.beats);
            let since = same.map_or(self.count, |(_, since)| *since);
            self.heard.insert(ticket.number, (ticket.beats, since));
            silent = silent.or((self.count >= since + SILENT_BEATS).then_some(*ticket));
        }
        let beat = (self.last.elapsed() > BEAT).then_some(Change::Beat { answered: 0 });
        silent.map(Change::Evict).or(beat)
    }
}

impl Change {
    /// Writes the change for the process that calls itself `writer`, and returns whether it deleted
    /// a ticket. `first` is the number of the first ticket that the process has seen.
    pub(crate) fn write(
        self,
        tx: &Transaction<'_>,
        indexes: &Indexes,
        name: &str,
        writer: u64,
        first: Option<u64>,
    ) -> Result<bool, quorate::Error> {
        let own = indexes.ticket(tx, name, writer)?;
        let doomed = match (self, own) {
            (Change::Beat { answered }, Some(own)) => {
                let values = [("beats", (own.beats + 1).into()), ("answered", answered.into())];
                return tx.update_fields(own.handle, &values).map(|()| false);
            }
            (Change::Evict(silent), Some(_)) => indexes
                .ticket(tx, name, silent.writer)?
                .filter(|now| (now.number, now.beats) == (silent.number, silent.beats)),
            (Change::Fence { former, .. }, _) => indexes.ticket(tx, name, former.writer)?,
            (Change::Leave { .. }, _) => own,
            _ => None,
        };
        if let Some(ticket) = doomed {
            tx.delete(ticket.handle)?;
            // Another's ticket may have come first by now. An own one that never did is unused.
            let may_commit = ticket.writer != writer || Some(ticket.number) == first;
            let head = indexes.head(tx, name)?;
            if may_commit && head.handle.is_some() {
                head.store(tx, name)?;
            }
        }
        let joins = match self {
            Change::Leave { rejoins } => rejoins,
            Change::Fence { joins, .. } => joins && own.is_none(),
            Change::Beat { .. } | Change::Evict(_) => false,
        };
        if joins {
            tx.insert_values(TICKET, &[("name", name.into()), ("writer", writer.into())])?;
        }
        Ok(doomed.is_some())
    }
}
