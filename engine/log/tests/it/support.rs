//! A log on a simulated disk beside a model: every state that the log was ever in.

use std::collections::BTreeMap;
use std::sync::Arc;

use quorate_kit::Random;
use quorate_kit::disk::{Passing, Simulated, Trouble};
use quorate_log::{Entry, Log, LogError, Params};

/// Terms and bytes by log index.
pub(crate) type Entries = BTreeMap<u64, (u64, Vec<u8>)>;

/// A log, and all states that it may have after a power cut.
pub(crate) struct World {
    pub(crate) disk: Simulated,
    pub(crate) params: Params,
    pub(crate) log: Log,
    /// The entries after each write; the first state is on stable storage.
    pub(crate) history: Vec<Entries>,
    pub(crate) released: u64,
    /// States that may be found, the one that was saved first.
    pub(crate) states: Vec<Vec<u8>>,
    pub(crate) counts: Counts,
}

#[derive(Debug, Default)]
pub(crate) struct Counts {
    pub(crate) power_cuts: u64,
    pub(crate) cut_short: u64,
    pub(crate) replaced: u64,
    pub(crate) full: u64,
    pub(crate) lost_nothing: u64,
    /// Operations that failed for a while.
    pub(crate) refused: u64,
    pub(crate) unsure: u64,
}

impl World {
    pub(crate) fn new(params: Params) -> World {
        let disk = Simulated::default();
        let (log, recovered) = Log::open(Arc::new(disk.clone()), params).unwrap();
        assert!(recovered.state.is_empty() && !recovered.was_cut);
        let (history, states) = (vec![Entries::new()], vec![Vec::new()]);
        World { disk, params, log, history, released: 0, states, counts: Counts::default() }
    }

    /// Does something; an error that lasts ends the log, and then the power goes.
    pub(crate) fn act(&mut self, chance: &mut Random) {
        let (is_in_trouble, range) = (self.disk.is_in_trouble(), self.log.range());
        let result = match chance.below(20) {
            0..10 => self.append(chance),
            10..15 => self.log.sync().inspect(|()| {
                self.history.drain(..self.history.len() - 1);
            }),
            15 => self.log.mark(),
            16 | 17 => {
                let (first, end) = self.log.range();
                let upto = first + chance.below(end - first + 1);
                self.released = self.released.max(upto.saturating_sub(1));
                self.log.release(self.released);
                Ok(())
            }
            18 => {
                self.states.push(vec![chance.below(256) as u8; chance.below(3000) as usize]);
                let saved = self.log.save_state(self.states.last().unwrap());
                saved.inspect(|()| {
                    self.states.drain(..self.states.len() - 1);
                })
            }
            _ => return self.lose_power(chance),
        };
        match result {
            Ok(()) => {}
            Err(LogError::Full { .. }) if !is_in_trouble => self.counts.full += 1,
            Err(LogError::Unsure { .. }) if !is_in_trouble => {
                assert!(matches!(self.log.sync(), Err(LogError::Disk { .. })), "the power is off");
                self.lose_power(chance);
            }
            Err(error) if error.passes() => {
                assert!(is_in_trouble, "a disk without a fault: {error}");
                let is_unsure = matches!(error, LogError::Unsure { .. });
                assert!(is_unsure || self.log.range() == range, "{error}, and something changed");
                self.counts.unsure += u64::from(is_unsure);
                self.counts.refused += u64::from(!is_unsure);
            }
            Err(LogError::Disk { .. }) => {
                assert!(matches!(self.log.sync(), Err(LogError::Ended)), "an ended log goes on");
                self.lose_power(chance);
            }
            Err(error) => panic!("{error}"),
        }
        if chance.below(30) == 0 {
            self.disk.fail_after(Some(chance.below(9)));
        }
    }

    /// The disk gets into trouble that passes, in a while.
    pub(crate) fn begin_trouble(&mut self, chance: &mut Random) {
        self.disk.begin_trouble(Trouble {
            error: Passing::ALL[chance.below(Passing::ALL.len() as u64) as usize],
            after: chance.below(8),
            lasts: 1 + chance.below(12),
            chance: Random::for_disk(chance.below(1 << 30)),
        });
    }

    fn append(&mut self, chance: &mut Random) -> Result<(), LogError> {
        let (start, end) = self.log.range();
        let least = start.max(self.released + 1);
        let back = if chance.below(6) == 0 { chance.below(4) } else { 0 };
        let is_anew = chance.below(25) == 0;
        let first = match is_anew {
            true => end.max(self.released + 1) + chance.below(9),
            false => end.saturating_sub(back).clamp(least.min(end), end),
        };
        self.counts.replaced += end.saturating_sub(first);
        let bytes = |chance: &mut Random| {
            let most = if chance.below(30) == 0 { 90_000 } else { 900 };
            vec![chance.below(256) as u8; chance.below(most) as usize]
        };
        let new: Vec<(u64, Vec<u8>)> =
            (0..=chance.below(5)).map(|_| (chance.below(99), bytes(chance))).collect();
        let mut after = self.history.last().unwrap().clone();
        after.retain(|index, _| *index < first && !is_anew);
        after.extend((first..).zip(new.iter().cloned()));
        let entries: Vec<Entry<'_>> =
            new.iter().map(|(term, bytes)| Entry { term: *term, bytes }).collect();
        let result = match is_anew {
            true => self.log.begin_anew(first, &entries),
            false => self.log.append(first, &entries),
        };
        // A refused append is not stored, and never will be.
        if matches!(result, Ok(()) | Err(LogError::Unsure { .. })) {
            self.history.push(after);
        }
        result
    }

    /// Cuts the power and opens the log: it must be in an earlier state, not older than the last
    /// sync.
    pub(crate) fn lose_power(&mut self, chance: &mut Random) {
        self.counts.power_cuts += 1;
        self.disk.lose_power(chance);
        while chance.below(3) == 0 {
            self.disk.fail_after(Some(chance.below(25)));
            drop(Log::open(Arc::new(self.disk.clone()), self.params));
            self.disk.lose_power(chance);
        }
        let (log, recovered) = Log::open(Arc::new(self.disk.clone()), self.params)
            .unwrap_or_else(|error| panic!("after {} power cuts: {error}", self.counts.power_cuts));
        self.log = log;
        let found = self.found().unwrap();
        let is_it = |state: &&Entries| is_rest(&found, state, self.released);
        let state = self.history.iter().rev().find(is_it).cloned();
        let state = state.unwrap_or_else(|| panic!("not a state of the log: {:?}", found.keys()));
        self.counts.cut_short += u64::from(recovered.was_cut);
        self.counts.lost_nothing += u64::from(Some(&state) == self.history.last());
        assert!(self.states.contains(&recovered.state), "a state that was not saved");
        (self.history, self.states) = (vec![state], vec![recovered.state]);
    }

    pub(crate) fn found(&self) -> Result<Entries, LogError> {
        let entries = self.log.entries(0);
        entries.map(|entry| entry.map(|(index, term, bytes)| (index, (term, bytes)))).collect()
    }
}

/// A log after some random use, completely synced and marked.
pub(crate) fn grown(seed: u64, params: Params) -> World {
    let (mut world, mut chance) = (World::new(params), Random::for_disk(seed));
    (0..100).for_each(|_| world.act(&mut chance));
    world.lose_power(&mut chance);
    (0..1 + chance.below(20)).for_each(|_| world.append(&mut chance).unwrap());
    world.log.sync().unwrap();
    world.log.mark().unwrap();
    world
}

/// Checks that the disk holds the log of `world` (false) or is reported as damaged (true).
pub(crate) fn is_honest(world: &World, disk: &Simulated) -> Result<bool, String> {
    let opened = Log::open(Arc::new(disk.clone()), world.params);
    let (log, _) = match opened {
        Ok(opened) => opened,
        Err(LogError::Damaged { .. }) => return Ok(true),
        Err(error) => return Err(error.to_string()),
    };
    let found: Result<Entries, LogError> = log
        .entries(0)
        .map(|entry| entry.map(|(index, term, bytes)| (index, (term, bytes))))
        .collect();
    let found = found.map_err(|error| error.to_string())?;
    if is_rest(&found, world.history.last().unwrap(), world.released) {
        return Ok(false);
    }
    Err(format!("{:?} of {:?}", found.keys(), world.history.last().unwrap().keys()))
}

/// True if `found` is `state` without some of the entries that were released.
pub(crate) fn is_rest(found: &Entries, state: &Entries, released: u64) -> bool {
    let first = found.first_key_value().map_or(u64::MAX, |(first, _)| *first);
    let rest = state.range(first.min(released + 1)..);
    found.iter().rev().zip(rest.rev()).all(|(a, b)| a == b)
        && found.range(released + 1..).count() == state.range(released + 1..).count()
}

/// True if unsynced entries that a log finds after its process ended also survive a later power
/// cut: a reader may already rely on them.
pub(crate) fn keeps_what_it_found(params: Params) -> bool {
    let disk = Simulated::default();
    let open = || Log::open(Arc::new(disk.clone()), params).unwrap().0;
    (1..5).all(|index| {
        open().append(index, &[Entry { term: 1, bytes: b"x" }]).unwrap();
        assert_eq!(open().range(), (1, index + 1), "the power was not cut yet");
        disk.lose_power(&mut Random::for_disk(index));
        open().range() == (1, index + 1)
    })
}
