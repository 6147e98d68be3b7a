//! Backups of databases that branched from each other, mixed at random: a restore yields the
//! history of one database, or names the increment that does not belong to it.

use quorate_durable::{
    Backup, Durability, LogWriter, RestoreError, backup, backup_since, restore_on,
};
use quorate_engine::{Database, DatabaseParams, Index};
use quorate_kit::Random;

use crate::support::{Machine, dictionary, insert, numbers};

/// The number that each transaction of a database inserted, in order.
type History = Vec<u64>;

struct Saved {
    bytes: Vec<u8>,
    /// None for a full backup.
    since: Option<usize>,
    history: History,
}

struct Running {
    machine: Machine,
    opened: Option<(Database, LogWriter)>,
    history: History,
    /// The state it began with; no increment can begin before.
    begins: usize,
}

#[derive(Default)]
struct World {
    running: Vec<Running>,
    saved: Vec<Saved>,
    next_number: u64,
}

fn durability() -> Durability {
    Durability::sync("").checkpoint_bytes(1 << 20)
}

impl Running {
    fn new(machine: Machine, history: History) -> Running {
        let opened = Some(machine.open(&durability()).unwrap());
        let begins = history.len();
        Running { machine, opened, history, begins }
    }
}

impl World {
    /// A few databases and their backups. Each database but the first was restored from a backup of
    /// another.
    fn new(chance: &mut Random) -> World {
        let mut world = World::default();
        world.running.push(Running::new(Machine::default(), History::new()));
        for _ in 0..25 {
            let which = chance.below(world.running.len() as u64) as usize;
            match chance.below(8) {
                0..4 => world.commit(which, 1 + chance.below(4)),
                4 => world.restart(which),
                5 if world.running.len() < 4 => world.branch(chance),
                _ => world.save(which, chance),
            }
        }
        world
    }

    fn commit(&mut self, which: usize, count: u64) {
        let running = &mut self.running[which];
        for _ in 0..count {
            insert(&running.opened.as_ref().unwrap().0, self.next_number).unwrap();
            running.history.push(self.next_number);
            self.next_number += 1;
        }
    }

    fn restart(&mut self, which: usize) {
        let running = &mut self.running[which];
        running.opened = None;
        running.opened = Some(running.machine.open(&durability()).unwrap());
    }

    fn save(&mut self, which: usize, chance: &mut Random) {
        let Running { opened, history, begins, .. } = &self.running[which];
        let (db, log_writer) = opened.as_ref().unwrap();
        let mut bytes = Vec::new();
        let since = if chance.below(3) == 0 {
            backup(db, Some(log_writer), &mut bytes).unwrap();
            None
        } else {
            let since = begins + chance.below((history.len() - begins) as u64 + 1) as usize;
            backup_since(db, log_writer, Index(since as u64), &mut bytes).unwrap();
            Some(since)
        };
        self.saved.push(Saved { bytes, since, history: history.clone() });
    }

    fn branch(&mut self, chance: &mut Random) {
        let full: Vec<&Saved> = self.saved.iter().filter(|saved| saved.since.is_none()).collect();
        if full.is_empty() {
            return;
        }
        let from = full[chance.below(full.len() as u64) as usize];
        let (machine, backup) = (Machine::default(), Backup::read(&from.bytes[..]).unwrap());
        let params = DatabaseParams::default();
        restore_on("d", backup, params, &durability(), machine.disks()).unwrap();
        let history = from.history.clone();
        self.running.push(Running::new(machine, history));
    }
}

/// Which state the chain leads to, or the number of the increment that is of another history.
fn expected(chain: &[&Saved], up_to: Option<usize>) -> Result<History, usize> {
    let newest = chain.iter().map(|saved| saved.history.len()).max().unwrap();
    let wanted = up_to.unwrap_or(newest);
    let mut state = chain[0].history.clone();
    for (number, increment) in (1..).zip(&chain[1..]) {
        if increment.since.unwrap() > wanted {
            continue; // nothing of it is asked for
        }
        let end = increment.history.len().min(wanted);
        let common = end.min(state.len());
        if increment.history[..common] != state[..common] {
            return Err(number);
        }
        if end > state.len() {
            state.extend_from_slice(&increment.history[common..end]);
        }
    }
    assert_eq!(state.len(), wanted, "the chain has a gap");
    Ok(state)
}

/// A full backup and increments without a gap, and sometimes a log index to stop at.
fn chain<'w>(world: &'w World, chance: &mut Random) -> Option<(Vec<&'w Saved>, Option<usize>)> {
    let mut pick = |fits: &dyn Fn(&&Saved) -> bool| {
        let all: Vec<&Saved> = world.saved.iter().filter(fits).collect();
        (!all.is_empty()).then(|| all[chance.below(all.len() as u64) as usize])
    };
    let mut chain = vec![pick(&|saved| saved.since.is_none())?];
    let (first, mut last) = (chain[0].history.len(), chain[0].history.len());
    for _ in 0..3 {
        let Some(next) = pick(&|saved| saved.since.is_some_and(|since| since <= last)) else {
            break;
        };
        last = last.max(next.history.len());
        chain.push(next);
    }
    let is_cut = chance.below(2) == 0;
    let up_to = is_cut.then(|| first + chance.below((last - first) as u64 + 1) as usize);
    Some((chain, up_to))
}

#[test]
fn a_restore_is_of_one_history_or_refused() {
    let (mut restored, mut refused) = (0, 0);
    for seed in 0..60 {
        let mut chance = Random::for_disk(seed);
        let world = World::new(&mut chance);
        for attempt in 0..40 {
            let Some((chain, up_to)) = chain(&world, &mut chance) else { break };
            let parts = chain.iter().map(|saved| Backup::read(&saved.bytes[..]).unwrap());
            let one = parts.reduce(|all, next| all.then(next).unwrap()).unwrap();
            let one = match up_to {
                Some(index) => one.up_to(Index(index as u64)),
                None => one,
            };
            let db = Database::open("d", dictionary(), DatabaseParams::default()).unwrap();
            let loaded = one.load(&db.applier());
            match (expected(&chain, up_to), loaded) {
                (Ok(mut state), Ok(index)) => {
                    assert_eq!(index.0, state.len() as u64, "seed {seed}, attempt {attempt}");
                    state.sort_unstable();
                    assert_eq!(numbers(&db), state, "seed {seed}, attempt {attempt}");
                    restored += 1;
                }
                (Err(wrong), Err(RestoreError::Increment { number, error })) => {
                    let is_told = matches!(*error, RestoreError::OtherHistory { .. });
                    assert!(is_told && number == wrong, "seed {seed}, {attempt}: {wrong} {error}");
                    refused += 1;
                }
                (expected, loaded) => {
                    panic!("seed {seed}, attempt {attempt}: {loaded:?} instead of {expected:?}")
                }
            }
        }
    }
    assert!(restored > 300 && refused > 300, "{restored} restored, {refused} refused");
}
