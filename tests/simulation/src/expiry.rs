//! Expiry, in runs with `--expiry`: leaders sweep while clients insert, renew and delete, and one
//! wall clock after another is wrong and jumps.
//!
//! Every node's events are judged by the world's time: no record goes before its last deadline, and
//! no sweep leaves fewer records than are kept. In the calm everything must expire.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};

use quorate_engine::{
    Access, CommitError, CommitOptions, Error, Interest, Isolation, Pace, Subscription, Swept,
    Timekeeper, Transaction, TransactionId,
};
use quorate_kit::Random;
use quorate_replica::replica::{CLOCK_FRESH_MS, ClusterTime, Input, Output, PeerMessage};
use quorate_schema::Value;

use crate::node::Process;
use crate::rng::seeded;
use crate::world::{Event, World};

/// `until` is always the true time before which a record must not go.
pub(crate) const DDL: &str = "
class Lease { datetime until; expires<until>; };
class Ticket { datetime until; TTL_clock_time 600 ms; };
class Sample { datetime until; keep 3 by<until>; };
";
const CLASSES: [&str; 3] = ["Lease", "Ticket", "Sample"];
const KEPT: u64 = 3;

/// A ticket's life, less the drift of ticks while a reading counts.
const TICKET_MS: u64 = 600 - CLOCK_FRESH_MS / 8;

/// A clock is wrong at the start of each episode, and its readings are stale before the next.
const WRONG_MS: u64 = 1_200;
const EPISODE_MS: u64 = WRONG_MS + CLOCK_FRESH_MS * 5 / 4;

/// Longer than any record lives.
const AHEAD_MS: i64 = 5_000;

/// The world's part. It has random numbers of its own.
pub(crate) struct Clocks {
    rng: Random,
    /// The node whose clock is wrong, by episode.
    culprits: Vec<usize>,
    error_ms: i64,
    /// Node 0 gives only stale answers.
    has_late_node: bool,
    is_over: bool,
}

/// A process's part.
pub(crate) struct Sweeper {
    time: Arc<Time>,
    events: Subscription,
    pace: Pace,
    /// The commits without an outcome; `None` for those of clients.
    pub(crate) open: BTreeMap<TransactionId, Option<Swept>>,
}

#[derive(Default)]
struct Time(Mutex<ClusterTime>);

impl Time {
    fn get(&self) -> ClusterTime {
        *self.0.lock().expect("there is one thread")
    }
}

impl Timekeeper for Time {
    fn now_ns(&self, _: bool) -> i64 {
        self.get().about_ns.unwrap_or(0)
    }

    fn stamp_ns(&self, _: bool) -> Result<i64, CommitError> {
        self.get().stamp_ns.ok_or(CommitError::NoQuorum { reason: "no time".into() })
    }
}

impl Clocks {
    pub(crate) fn new(seed: u64) -> Self {
        Self {
            rng: seeded(seed.rotate_left(40)),
            culprits: Vec::new(),
            error_ms: AHEAD_MS,
            has_late_node: seed % 4 == 2,
            is_over: false,
        }
    }
}

impl Sweeper {
    pub(crate) fn of(process: &Process) -> Self {
        let time = Arc::<Time>::default();
        process.database.set_timekeeper(time.clone());
        let interest = CLASSES.map(Interest::class).into_iter().reduce(Interest::and);
        let events = process.database.subscribe(interest.expect("there are classes"));
        let events = events.expect("the simulation's own classes");
        Self { time, events, pace: Pace::default(), open: BTreeMap::new() }
    }

    /// True if the output concerns a commit of this module.
    fn takes(&mut self, output: &Output) -> bool {
        match output {
            Output::Complete { id, result } => {
                let Some(sweep) = self.open.remove(id) else { return false };
                if let Some(mut swept) = sweep {
                    swept.result = result.clone().map(drop);
                    self.pace.follow(&swept);
                }
                if matches!(result, Err(CommitError::InDoubt(_))) {
                    self.open.insert(*id, None);
                }
                true
            }
            Output::Settled { id, .. } => self.open.remove(id).is_some(),
            _ => false,
        }
    }
}

fn unix_ns(world_ms: u64) -> i64 {
    (1_800_000_000_000 + world_ms as i64) * 1_000_000
}

/// Turns a clock's answer into one to an old question, from a time when that clock was ahead. False
/// if there can have been no such question.
fn make_stale(output: &mut Output, now: u64) -> bool {
    let Output::Send { message: PeerMessage::Clock { asked_at, unix_ns: shown }, .. } = output
    else {
        return true;
    };
    *shown = unix_ns(now + AHEAD_MS as u64);
    asked_at.checked_sub(CLOCK_FRESH_MS + 1).map(|then| *asked_at = then).is_some()
}

impl World {
    /// Follows each step of a process: shows it its wall clock, and judges its events.
    pub(crate) fn attend_expiry(
        &mut self,
        slot: usize,
        out: &mut Vec<Output>,
    ) -> Result<(), String> {
        let (node, episode) = (self.node_of(slot), (self.now / EPISODE_MS) as usize);
        let (Some(clocks), Some(process)) = (&mut self.clocks, &mut self.nodes[slot]) else {
            return Ok(());
        };
        let Some(sweeper) = &mut process.sweeper else { return Ok(()) };
        if clocks.culprits.len() <= episode && !self.calm && clocks.culprits.last() != Some(&node) {
            clocks.culprits.resize(episode + 1, node);
        }
        let culprit = clocks.culprits.get(episode).copied();
        let is_wrong = culprit == Some(node) && self.now % EPISODE_MS < WRONG_MS;
        let shown_ns = unix_ns(self.now) + i64::from(is_wrong) * clocks.error_ms * 1_000_000;
        let mut time = process.replica.compare_clocks(process.clock.local(self.now), shown_ns, out);
        let config = process.replica.core().map(|core| core.config());
        if config.is_some_and(|it| it.is_quorum(|who| Some(who.node.0 as usize) == culprit)) {
            time = ClusterTime::default(); // nothing is promised if one clock is a quorum
        }
        if time.reached_ns > Some(unix_ns(self.now)) {
            return Err(format!("node {slot} takes a time in the future for reached"));
        }
        *sweeper.time.0.lock().expect("there is one thread") = time;
        out.retain(|output| !sweeper.takes(output));
        if clocks.has_late_node && node == 0 && !self.calm {
            out.retain_mut(|output| make_stale(output, self.now));
        }
        let mut was_trimmed = false;
        while let Some(event) = sweeper.events.try_next() {
            let Ok(event) = event else { return Ok(()) };
            self.report.expired += u64::from(event.is_expiry());
            if event.class().name == "Sample" {
                was_trimmed = event.is_expiry();
            } else if let Ok(Value::DateTime(until)) = event.record().value("until")
                && event.is_expiry()
                && until > unix_ns(self.now)
            {
                let (class, early_ns) = (&event.class().name, until - unix_ns(self.now));
                return Err(format!("a {class} expired {} ms early", early_ns / 1_000_000));
            }
        }
        if was_trimmed && count(process, "Sample") < KEPT {
            return Err(format!("a sweep left fewer than {KEPT} samples"));
        }
        Ok(())
    }

    /// The process sweeps if it leads, or one of its clients writes.
    pub(crate) fn expire(&mut self, slot: usize, life: u64) -> Result<(), String> {
        let is_alive = self.lives[slot] == life && self.nodes[slot].is_some();
        let Some(clocks) = self.clocks.as_mut().filter(|it| is_alive && !it.is_over) else {
            return Ok(());
        };
        let mut rng = seeded(clocks.rng.bits());
        if rng.below(20) == 0 {
            clocks.error_ms = *rng.pick(&[AHEAD_MS, AHEAD_MS, AHEAD_MS, 200, -3_000]);
        }
        self.after(rng.between(1, 40), Event::Expire { slot, life });
        if self.is_paused(slot) {
            return Ok(());
        }
        self.feed(slot, Input::Flush)?;
        let process = self.nodes[slot].as_mut().filter(|it| it.replica.core().is_some());
        let Some(Process { sweeper: Some(sweeper), connection, database, replica, path, .. }) =
            process
        else {
            return Ok(());
        };
        let tx = connection.begin(Access::ReadWrite, Isolation::Snapshot);
        let (tx, time) = (tx.map_err(|error| error.to_string())?, sweeper.time.get());
        let mut swept = None;
        if time.sweeps && sweeper.open.values().all(Option::is_none) && rng.below(3) > 0 {
            replica.want_clocks();
            let class = rng.pick(&database.backlogs()).class;
            swept = Some(tx.sweep(class, time.reached_ns, sweeper.pace));
        } else if !self.calm && sweeper.open.len() < 3 {
            write(&tx, &mut rng, self.now).map_err(|error| error.to_string())?;
            let _ = tx.commit(); // the outcome comes from the replica
        } else {
            drop(tx);
        }
        let Some(submission) = path.take() else {
            swept.iter().for_each(|swept| sweeper.pace.follow(swept));
            return Ok(());
        };
        sweeper.open.insert(submission.id, swept);
        self.step(slot, Input::Submit((&submission).into(), CommitOptions::default()))
    }

    /// Waits until the rules have nothing left to delete.
    pub(crate) fn expire_all(&mut self) -> Result<(), String> {
        if self.clocks.is_none() {
            return Ok(());
        }
        let is_swept = |process: &mut Process| {
            matches!(CLASSES.map(|class| count(process, class)), [0, 0, ..=KEPT])
        };
        for _ in 0..300 {
            self.run_until(self.now + 100, |_| false)?;
            if self.nodes.iter_mut().flatten().all(is_swept) {
                self.clocks.iter_mut().for_each(|clocks| clocks.is_over = true);
                return Ok(());
            }
        }
        Err(format!("records do not expire: {}", self.describe()))
    }
}

fn count(process: &mut Process, class: &str) -> u64 {
    let tx = process.connection.begin(Access::ReadOnly, Isolation::Snapshot);
    tx.expect("it is open").scan(class).expect("the simulation's own class").count() as u64
}

fn write(tx: &Transaction<'_>, rng: &mut Random, now: u64) -> Result<(), Error> {
    let class = *rng.pick(&CLASSES);
    let life_ms = if class == "Ticket" { TICKET_MS } else { rng.below(300) };
    let until = [("until", Value::DateTime(unix_ns(now + life_ms)))];
    match (tx.scan(class)?.nth(rng.below(5) as usize), rng.below(4)) {
        (Some((handle, _)), 0) => tx.delete(handle),
        (Some((handle, _)), 1) if class != "Ticket" => tx.update_fields(handle, &until),
        _ => tx.insert_values(class, &until).map(drop),
    }
}

#[cfg(test)]
mod tests {
    use crate::{Options, run};

    #[test]
    fn records_expire_in_time_under_faults_and_wrong_clocks() {
        let expired = (1..=3).map(|seed| {
            let options = Options { expiry: true, disks: seed == 1, ..Options::default() };
            let (report, failure) = run(seed, &options);
            assert!(failure.is_none(), "{}", failure.unwrap());
            report.expired
        });
        assert!(expired.sum::<u64>() > 100);
    }

    #[test]
    fn a_node_whose_disk_was_full_doubts_no_new_voter() {
        let (_, failure) = run(200, &Options { expiry: true, disks: true, ..Options::default() });
        assert!(failure.is_none(), "{}", failure.unwrap());
    }
}
