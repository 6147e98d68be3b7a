//! The workload of a process that will be killed: writers that report their acknowledged steps. It
//! keeps no ledger.

use std::ops::Range;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};
use std::thread::{self, JoinHandle};
use std::time::Duration;

use quorate::{CommitError, Database, Dictionary, Error};
use quorate_harness::node::{fail, report};
use quorate_harness::protocol::Setup;
use quorate_harness::{Member, Workload, this_program};
use quorate_kit::{Result, Trouble};
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use crate::ledger::{Ledger, observer};
use crate::work;

/// A process that is silent for this long counts as hung.
pub const PATIENCE: Duration = Duration::from_secs(90);

const SEGMENT_BYTES: u64 = 256 << 20;

/// How long a writer waits before it tries again without a quorum.
const PAUSE: Duration = Duration::from_millis(2);

/// The writers' part of a process's setup.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Team {
    /// The numbers of the writers.
    pub writers: Range<u32>,
    /// A mistake to make.
    #[cfg(feature = "planted-bugs")]
    pub bug: Option<crate::planted::Bug>,
}

/// A command for the writers.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub enum Order {
    /// Check the data. Answered by a log index at or before it, and by how far each writer came.
    Survey,
    /// Start the writers.
    Work,
    /// Let each writer finish one more step, and rest.
    Rest,
}

/// A step was acknowledged.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub struct Acknowledged {
    /// The writer.
    pub writer: u32,
    /// Its number.
    pub step: u64,
    /// A log index at which the step is visible.
    pub index: u64,
}

/// The writers of a process.
#[derive(Debug)]
pub struct Writers {
    database: Database,
    numbers: Range<u32>,
    rests: Arc<AtomicBool>,
    threads: Vec<JoinHandle<Result<()>>>,
}

/// A member of this program with the kill tests' memory limit, which reports to the ledger.
///
/// # Errors
///
/// If this program cannot be found.
pub fn member(setup: Setup<Team>, ledger: &Arc<Mutex<Ledger>>) -> Result<Member<Writers>> {
    let mut member = Member::new(Setup { segment_bytes: SEGMENT_BYTES, ..setup }, this_program()?);
    member.observer = Some(observer(ledger));
    Ok(member)
}

impl Writers {
    /// Writers that do not work yet. The database has the classes of [`work::dictionary`].
    pub fn new(database: &Database, numbers: Range<u32>) -> Writers {
        Writers { database: database.clone(), numbers, rests: Arc::default(), threads: Vec::new() }
    }
}

impl Workload for Writers {
    type Setup = Team;
    type Command = Order;
    type Event = Acknowledged;

    const NAME: &'static str = "kills";

    fn dictionary(_: &Setup<Team>) -> Result<Dictionary> {
        work::dictionary().map_err(Trouble::doing("the classes"))
    }

    #[cfg(feature = "planted-bugs")]
    fn adjust(team: &Team, durability: quorate::Durability) -> quorate::Durability {
        crate::planted::plant(durability, team.bug)
    }

    fn start(setup: Setup<Team>, database: &Database) -> Result<Writers> {
        Ok(Writers::new(database, setup.workload.writers))
    }

    fn obey(&mut self, order: Order) -> Result<Value> {
        let Writers { database, numbers, rests, threads } = self;
        match order {
            Order::Survey => {
                let index = database.visible_index().0;
                return Ok(json!((index, self.survey()?)));
            }
            Order::Work => {
                rests.store(false, Ordering::Relaxed);
                *threads = numbers.clone().map(|writer| start(database, writer, rests)).collect();
            }
            Order::Rest => {
                rests.store(true, Ordering::Relaxed);
                for writer in threads.drain(..) {
                    writer.join().map_err(|_| Trouble::new("a writer panicked"))??;
                }
            }
        }
        Ok(Value::Null)
    }

    /// Damage is reported as a failure too, so that it counts even if nobody takes the answer.
    fn survey(&self) -> Result<Value> {
        let counts = work::survey(&self.database).inspect_err(|damage| fail(damage));
        Ok(json!(counts.map_err(Trouble::new)?))
    }
}

/// A writer that goes on where it left off.
fn start(database: &Database, writer: u32, rests: &Arc<AtomicBool>) -> JoinHandle<Result<()>> {
    let database = database.clone();
    let rests = Arc::clone(rests);
    thread::spawn(move || {
        write(&database, writer, &rests).inspect_err(|why| fail(format!("writer {writer}: {why}")))
    })
}

fn write(database: &Database, writer: u32, rests: &AtomicBool) -> Result<()> {
    until_done(|| work::prepare(database))?;
    let (done, index) = until_done(|| work::done(database, writer))?;
    if done > 0 {
        // A step that was in doubt and is present counts as acknowledged.
        report(Acknowledged { writer, step: done, index });
    }
    // At least one step, so that the answer to `Rest` shows that commits succeed.
    for step in done + 1.. {
        let index = until_done(|| work::step(database, writer, step))?;
        report(Acknowledged { writer, step, index });
        if rests.load(Ordering::Relaxed) {
            break;
        }
    }
    Ok(())
}

/// Retries an attempt that a missing quorum refused or left in doubt.
///
/// # Errors
///
/// Any other error of the attempt.
pub fn until_done<T>(mut attempt: impl FnMut() -> std::result::Result<T, Error>) -> Result<T> {
    loop {
        match attempt() {
            Err(Error::Commit(
                CommitError::NoQuorum { .. } | CommitError::InDoubt(_) | CommitError::Fenced(_),
            )) => thread::sleep(PAUSE),
            Err(Error::Exhausted { .. }) => {}
            done => return done.map_err(Trouble::doing("a transaction")),
        }
    }
}
