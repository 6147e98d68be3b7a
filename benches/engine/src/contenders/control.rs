//! The control, which shows how the machine itself scales. Every thread has its own map and shares
//! nothing, so the gain from a second thread is the gain from a second processor.

use std::collections::BTreeMap;
use std::sync::{Mutex, MutexGuard, PoisonError};

use crate::contender::{Contender, Session, SnapshotRead};
use crate::data::{self, Value};

type Map = BTreeMap<u64, Value>;

/// One map for each thread, and one lock, which is taken once a session.
#[derive(Default)]
pub(crate) struct Control([Mutex<Map>; 2]);

struct Own<'c> {
    map: MutexGuard<'c, Map>,
    /// The other thread's map, which is loaded together with this one.
    other: &'c Mutex<Map>,
}

impl Contender for Control {
    fn session(&self, thread: usize, _: usize) -> Box<dyn Session + '_> {
        let map = self.0[thread].lock().unwrap_or_else(PoisonError::into_inner);
        Box::new(Own { map, other: &self.0[1 - thread] })
    }

    fn hold_snapshot(&self, _: &mut dyn FnMut(&mut SnapshotRead<'_>)) {
        unreachable!("it has no snapshots")
    }
}

impl Session for Own<'_> {
    fn insert(&mut self, records: &[(u64, Value)]) {
        self.map.extend(records.iter().copied());
        let mut other = self.other.lock().unwrap_or_else(PoisonError::into_inner);
        other.extend(records.iter().copied());
    }

    fn read(&mut self, key: u64) -> u64 {
        data::touch(key, &self.map[&key])
    }

    fn read_hashed(&mut self, _: u64) -> u64 {
        unreachable!("it has no hash index")
    }

    fn read_many(&mut self, keys: &[u64]) -> u64 {
        keys.iter().map(|key| self.read(*key)).sum()
    }

    fn scan(&mut self, from: u64, count: usize) -> (usize, u64) {
        let found = self.map.range(from..).take(count);
        found.fold((0, 0), |(n, sum), (key, value)| (n + 1, sum + data::touch(*key, value)))
    }

    fn update(&mut self, records: &[(u64, Value)]) {
        for (key, value) in records {
            *self.map.get_mut(key).expect("the record exists") = *value;
        }
    }

    fn transfer(&mut self, from: u64, to: u64, amount: u64) {
        let (source, target) = (data::balance(&self.map[&from]), data::balance(&self.map[&to]));
        if source >= amount {
            self.map.insert(from, data::value(from, source - amount, amount));
            self.map.insert(to, data::value(to, target + amount, amount));
        }
    }
}
