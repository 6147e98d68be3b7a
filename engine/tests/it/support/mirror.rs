//! Subscribers that keep copies of the data from events alone, while the database gets a leader's
//! batches, local commits, images and new epochs in any order. Each event must fit the copy that it
//! changes; a lost, repeated or early event does not.

use std::collections::BTreeMap;
use std::sync::Arc;

use quorate_engine::{
    Access, Database, DatabaseParams, Event, EventKind, Handle, Index, Interest, Isolation, Lagged,
    Record, Subscription, Tail, Transaction,
};
use quorate_kit::Random;
use quorate_kit::doubles::Capture;
use quorate_schema::Value;

use super::captured;

const DDL: &str = "
declare database mirror;
class Item { unsigned<1> k; signed<4> v; string s; unique tree<k> by_k; };
class Other { signed<4> v; };
local class Note { string s; signed<4> v; };
";

const CLASSES: [&str; 3] = ["Item", "Other", "Note"];

/// How hard a run was.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Schedule {
    pub(crate) events: u64,
    /// Gaps because of full queues, images or new epochs.
    pub(crate) lags: u64,
    pub(crate) images: u64,
    pub(crate) jumps: u64,
    /// Events of a transaction on local classes.
    pub(crate) local: u64,
}

/// A subscriber and its copy.
struct Mirror {
    subscription: Subscription,
    /// Only `v` of items counts, else everything.
    is_partial: bool,
    copy: BTreeMap<Handle, Vec<Value>>,
    /// Index, local index and position of the last event.
    last: (Index, Option<Index>, u32),
}

struct World {
    db: Database,
    capture: Arc<Capture>,
    /// Has the same log, and sometimes more of it.
    other: Database,
    is_behind: bool,
    random: Random,
    schedule: Schedule,
}

pub(crate) fn run(seed: u64, params: DatabaseParams) -> Schedule {
    let (db, capture) = captured::open(DDL, params.clone());
    let (other, _) = captured::open(DDL, params);
    let random = Random::xorshift53(seed);
    let schedule = Schedule::default();
    let mut world = World { db, capture, other, is_behind: false, random, schedule };
    let mut mirrors: Vec<Mirror> = (0..4).map(|_| world.subscribe()).collect();
    for _ in 0..400 {
        let chosen = world.random.below(mirrors.len() as u64) as usize;
        match world.random.below(24) {
            0 => mirrors[chosen] = world.subscribe(),
            1..6 => world.take(&mut mirrors[chosen], 5),
            6 => world.take(&mut mirrors[chosen], u64::MAX),
            7..10 => world.db.applier().publish(),
            _ => world.step(),
        }
    }
    world.db.applier().publish();
    for mirror in &mut mirrors {
        world.take(mirror, u64::MAX);
        let mut connection = world.db.connect().unwrap();
        let tx = connection.begin(Access::ReadOnly, Isolation::Snapshot).unwrap();
        assert_eq!(mirror.copy, mirror.read(&tx), "something was lost at the end");
    }
    world.schedule
}

impl World {
    fn subscribe(&mut self) -> Mirror {
        let is_partial = self.random.one_in(2);
        let interest = match is_partial {
            true => Interest::class("Item").inserts().updates_of(&["v"]).deletes(),
            false => Interest::all_classes(),
        };
        let events = *self.random.pick(&[1, 8, 30, 1000]);
        let bytes = *self.random.pick(&[300, 5000, 1 << 20]);
        let interest = interest.snapshot_first().max_events(events).max_bytes(bytes);
        let subscription = self.db.subscribe(interest).unwrap();
        let last = (Index(0), None, 0);
        Mirror { subscription, is_partial, copy: BTreeMap::new(), last }
    }

    /// Something that happens to the data.
    fn step(&mut self) {
        match self.random.below(200) {
            0 if !self.is_behind => {
                let least = Index(self.db.applier().applied().0 + 5);
                let begins = self.db.applier().jump(least);
                assert_eq!(self.other.applier().jump(least), begins);
                self.schedule.jumps += 1;
            }
            1 => self.is_behind = true,
            2..20 if self.is_behind => {
                let image = self.other.applier().image();
                self.db.applier().install(&image.bytes).unwrap();
                self.is_behind = false;
                self.schedule.images += 1;
            }
            20..50 => self.commit(&["Note"]),
            _ => {
                self.commit(&["Item", "Other"]);
                self.order();
            }
        }
    }

    /// One transaction of some changes.
    fn commit(&mut self, classes: &[&str]) {
        let mut connection = self.db.connect().unwrap();
        let tx = connection.begin(Access::ReadWrite, Isolation::Snapshot).unwrap();
        for _ in 0..=self.random.below(4) {
            let class = *self.random.pick(classes);
            let there: Vec<Handle> = tx.scan(class).unwrap().map(|(handle, _)| handle).collect();
            let v = ("v", Value::Signed(self.random.below(3) as i64));
            if there.is_empty() || self.random.one_in(3) {
                let k = ("k", Value::Unsigned(self.random.below(256)));
                let fields = if class == "Item" { vec![k, v] } else { vec![v] };
                let _ = tx.insert_values(class, &fields); // the key may be taken
                continue;
            }
            let chosen = *self.random.pick(&there);
            let text = "x".repeat(self.random.below(200) as usize);
            match self.random.below(4) {
                0 => tx.delete(chosen).unwrap(),
                1 => tx.add(chosen, "v", 1).unwrap(),
                2 if class != "Other" => {
                    tx.update_fields(chosen, &[("s", Value::Text(text))]).unwrap();
                }
                _ => tx.update_fields(chosen, &[v]).unwrap(),
            }
        }
        let _ = tx.commit(); // a replicated commit is only captured
    }

    /// Certifies and applies the newest submission, as a leader does.
    fn order(&mut self) {
        let Some(submission) = self.capture.take() else { return };
        let (ours, others) = (self.db.applier(), self.other.applier());
        let index = others.applied().next();
        if others.certify(&Tail::new(index), &submission).is_err() {
            return;
        }
        others.apply(index, &submission.write_set).unwrap();
        others.publish();
        if !self.is_behind {
            ours.apply(index, &submission.write_set).unwrap();
        }
    }

    /// Lets a subscriber take some of its waiting events.
    fn take(&mut self, mirror: &mut Mirror, most: u64) {
        for _ in 0..most {
            match mirror.subscription.try_next() {
                None => return,
                Some(Ok(event)) => {
                    assert!(event.index() <= self.db.visible_index(), "before it was published");
                    mirror.hear(&event);
                    self.schedule.events += 1;
                    self.schedule.local += u64::from(event.local_index().is_some());
                }
                Some(Err(lagged)) => {
                    assert!(lagged.from <= lagged.to && lagged.to <= self.db.visible_index());
                    mirror.catch_up(&lagged);
                    self.schedule.lags += u64::from(lagged.from > Index(0));
                }
            }
        }
    }
}

impl Mirror {
    fn hear(&mut self, event: &Event) {
        let this = (event.index(), event.local_index(), event.position());
        let is_next = this.0 > self.last.0 || this.1 > self.last.1 || this.2 > self.last.2;
        assert!(is_next && this.0 >= self.last.0, "{this:?} behind {:?}", self.last);
        self.last = this;
        let (handle, before) = (event.handle(), event.before().map(|record| self.part(&record)));
        let after = event.after().map(|record| self.part(&record));
        let kind = match (&before, &after) {
            (None, Some(_)) => EventKind::Inserted,
            (Some(_), Some(_)) => EventKind::Updated,
            _ => EventKind::Deleted,
        };
        assert_eq!(event.kind(), kind);
        assert_eq!(self.copy.get(&handle), before.as_ref(), "lost or twice: {event:?}");
        assert!(!self.is_partial || before != after, "nothing that was asked for: {event:?}");
        match after {
            Some(after) => drop(self.copy.insert(handle, after)),
            None => drop(self.copy.remove(&handle)),
        }
    }

    fn catch_up(&mut self, lagged: &Lagged) {
        let tx = lagged.resynchronise();
        self.copy = self.read(&tx);
        self.last = (tx.snapshot(), None, u32::MAX);
    }

    fn part(&self, record: &Record<'_>) -> Vec<Value> {
        if self.is_partial { vec![record.value("v").unwrap()] } else { record.view().values() }
    }

    fn read(&self, tx: &Transaction<'_>) -> BTreeMap<Handle, Vec<Value>> {
        let classes = if self.is_partial { &CLASSES[..1] } else { &CLASSES };
        let records = classes.iter().flat_map(|class| tx.scan(class).unwrap());
        records.map(|(handle, record)| (handle, self.part(&record))).collect()
    }
}
