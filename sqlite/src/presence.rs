//! Which files are open anywhere in the cluster, so that none is deleted or renamed while in use.
//!
//! A process with open files holds one of the leader's locks, under a key of its own. To ask that
//! process, another one queues for its lock. The holder then passes the lock on, with a summary of
//! its open files in the baton, and queues again. A holder that is dead passes on nothing.
//!
//! So a connection costs no message, and a process costs one lock however many files it has.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Weak};
use std::task::Waker;
use std::thread;
use std::time::{Duration, Instant};

use quorate::forks::locks::Mutex;
use quorate::{Database, Freshness, LeaderLock, LockStatus, forks, printable};

use crate::Error;
use crate::classes::{self, PAGE};
use crate::keepalive::own_waker;

/// A guest can lock only in the classes that it has chosen, and that of files has the write locks.
const CLASS: &str = PAGE;

/// The key of the lock that no process holds for longer than a moment.
const GATE: &str = "";

/// The time between two polls of a lock.
const TICK: Duration = Duration::from_millis(100);

/// A process keeps its lock for this long without an open file, or without being served.
const LINGER: Duration = Duration::from_secs(5);

/// Longer than a new leader waits for the holders of locks to come back.
const CLAIM_WAIT: Duration = Duration::from_secs(60);

/// So many processes are asked at a time.
const ASKED_MAX: usize = 256;

/// The size of the Bloom filter in a summary. A baton has at most 512 bytes.
const FILTER_BYTES: usize = 500;

/// A process with 4000 open files seems to have another one open in 3 of 4 answers.
const QUESTIONS_MAX: usize = 32;

/// How long a deletion waits for a quorum. An election is over much sooner.
const QUORUM_WAIT: Duration = Duration::from_secs(3);

/// The presences that a thread serves, with the [`forks::depth`] of their process.
type Served = Mutex<Vec<(u32, Weak<Presence>)>>;

/// A forked child takes another list than its parent, whose thread may have had that one locked.
fn served() -> &'static Served {
    static LISTS: [Served; 16] = [const { Mutex::new(Vec::new()) }; 16];
    &LISTS[forks::depth() as usize % LISTS.len()]
}

/// The files that this process has open in one database. Nothing after `close`.
pub(crate) struct Presence(Mutex<Option<State>>);

struct State {
    database: Database,
    /// The number of connections, by the file's name.
    open: BTreeMap<String, usize>,
    last_close: Instant,
    is_served: bool,
    /// With the time at which it was requested.
    lock: Option<(LeaderLock, Instant)>,
}

/// Counts a file as open, until it is dropped.
pub(crate) struct InUse {
    presence: Arc<Presence>,
    name: String,
}

impl Presence {
    pub(crate) fn new(database: &Database) -> Presence {
        Presence(Mutex::new((!database.is_private()).then(|| State {
            database: database.clone(),
            open: BTreeMap::new(),
            last_close: Instant::now(),
            is_served: false,
            lock: None,
        })))
    }

    pub(crate) fn enter(self: &Arc<Self>, name: &str) -> Option<InUse> {
        let mut guard = self.0.lock();
        let state = guard.as_mut()?;
        *state.open.entry(name.to_owned()).or_default() += 1;
        if !state.is_served {
            state.is_served = start_serving(self);
        }
        Some(InUse { presence: Arc::clone(self), name: name.to_owned() })
    }

    /// Lets go of the database.
    pub(crate) fn close(&self) {
        let _dropped_unlocked = self.0.lock().take();
    }

    /// Gives the lock back at the process's exit. Returns true while that may be under way.
    pub(crate) fn leave(&self) -> bool {
        let Some(mut guard) = self.0.try_lock() else { return true };
        // The owner of a worker notices its end.
        let state = guard.as_mut().filter(|state| !state.database.is_attached());
        let Some((lock, _)) = state.and_then(|state| state.lock.as_mut()) else { return false };
        if *lock.status() == LockStatus::Held {
            lock.release(Vec::new());
        }
        lock.poll(Waker::noop()).is_ok() && *lock.status() == LockStatus::Leaving
    }

    /// Holds the lock, and answers those who ask. Returns false once that is no longer needed.
    fn serve(&self, waker: &Waker) -> bool {
        let mut guard = self.0.lock();
        let Some(state) = guard.as_mut() else { return false };
        if state.open.is_empty() && state.last_close.elapsed() > LINGER {
            state.lock = None;
            state.is_served = false;
            return false;
        }
        if state.lock.is_none() {
            let Ok(key) = classes::random() else { return true };
            let mut lock = LeaderLock::new(&state.database, CLASS, &format!("{key:x}"));
            lock.request(Duration::ZERO);
            state.lock = Some((lock, Instant::now()));
        }
        let Some((lock, requested)) = &mut state.lock else { return true };
        let _ = lock.poll(waker); // it asks again
        let starts_over = match lock.status() {
            LockStatus::Held => lock.is_contested(),
            LockStatus::Lost => true,
            LockStatus::Unserved => requested.elapsed() > LINGER,
            _ => false,
        };
        if starts_over {
            lock.release(summary(state.open.keys()));
            lock.request(Duration::ZERO);
            *requested = Instant::now();
            let _ = lock.poll(waker);
        }
        true
    }
}

impl Drop for InUse {
    fn drop(&mut self) {
        let mut guard = self.presence.0.lock();
        let Some(state) = guard.as_mut() else { return };
        state.last_close = Instant::now();
        match state.open.get_mut(&self.name) {
            Some(count) if *count > 1 => *count -= 1,
            _ => drop(state.open.remove(&self.name)),
        }
    }
}

/// Returns false if no thread could be started. The next connection tries again.
fn start_serving(presence: &Arc<Presence>) -> bool {
    let mut served = served().lock();
    served.retain(|(depth, _)| *depth == forks::depth());
    // The thread ends when it has emptied the list.
    if served.is_empty() && forks::Thread::named("quorate-presence").spawn(serve_all).is_err() {
        return false;
    }
    served.push((forks::depth(), Arc::downgrade(presence)));
    true
}

/// One thread serves all databases, since some programs connect anew for each request.
fn serve_all() {
    let waker = own_waker();
    loop {
        let all = served().lock().clone();
        let is_done =
            |presence: &Weak<Presence>| !presence.upgrade().is_some_and(|it| it.serve(&waker));
        let mut done =
            all.iter().map(|(_, presence)| is_done(presence)).collect::<Vec<_>>().into_iter();
        let mut served = served().lock();
        // Other threads only append.
        served.retain(|_| done.next() != Some(true));
        if served.is_empty() {
            return;
        }
        drop(served);
        thread::park_timeout(TICK);
    }
}

/// It begins with a salt, so that asking again can clear a name that only seems to be in it.
fn summary<'n>(names: impl Iterator<Item = &'n String>) -> Vec<u8> {
    let salt = classes::random().unwrap_or_default().to_le_bytes();
    let mut filter = [0; FILTER_BYTES];
    for (byte, bit) in names.flat_map(|name| places(salt, name)) {
        filter[byte] |= bit;
    }
    [&salt[..], &filter].concat()
}

/// The bytes and bits that stand for a name in a summary. All releases must agree on them.
fn places(salt: [u8; 8], name: &str) -> [(usize, u8); 2] {
    let mix = |hash: u64, byte: u8| {
        (hash ^ u64::from(byte)).wrapping_mul(0x9E37_79B9_7F4A_7C15).rotate_left(29)
    };
    let hash = name.bytes().chain([0; 2]).fold(u64::from_le_bytes(salt), mix);
    [0, 32].map(|shift| {
        let place = (hash >> shift) as u32 as usize % (FILTER_BYTES * 8);
        (place / 8, 1 << (place % 8))
    })
}

fn is_in(summary: &[u8], name: &str) -> bool {
    let Some((salt, filter)) = summary.split_first_chunk() else { return false };
    places(*salt, name).iter().all(|(byte, bit)| filter.get(*byte).is_some_and(|it| it & bit != 0))
}

/// Asks a holder again, until its answers leave no doubt. Returns a name that it has open.
fn open_among<'n>(
    database: &Database,
    key: &str,
    mut summary: Vec<u8>,
    names: &[&'n str],
    deadline: Instant,
) -> Result<Option<&'n str>, Error> {
    let mut suspects = names.to_vec();
    for _ in 0..QUESTIONS_MAX {
        suspects.retain(|name| is_in(&summary, name));
        if suspects.is_empty() {
            return Ok(None);
        }
        summary = summaries(database, &[key], deadline)?.concat();
    }
    Ok(suspects.first().copied())
}

/// A summary is empty if its holder is gone. But an election can lose one too, so that needs a
/// second answer.
fn summaries(database: &Database, keys: &[&str], deadline: Instant) -> Result<Vec<Vec<u8>>, Error> {
    let mut all = batons(database, keys, deadline)?;
    let (silent, keys): (Vec<_>, Vec<&str>) =
        all.iter_mut().zip(keys).filter(|it| it.0.is_empty()).unzip();
    for (summary, second) in silent.into_iter().zip(batons(database, &keys, deadline)?) {
        *summary = second;
    }
    Ok(all)
}

/// Fails with [`Error::Open`] if a process has one of the files open. It takes about three seconds
/// if a process was killed, or a leader is new.
pub(crate) fn expect_closed(
    database: &Database,
    names: &[&str],
    limit: Duration,
) -> Result<(), Error> {
    if database.is_private() {
        return Ok(());
    }
    let deadline = Instant::now() + limit;
    await_quorum(database)?;
    // A new leader grants this one only when all holders have had the time to come back.
    batons(database, &[GATE], deadline)?;
    let mut asked = BTreeSet::from([GATE.to_owned()]);
    // One answer may not name all holders. Those that start meanwhile are not waited for.
    loop {
        let listed = LeaderLock::holders(
            database,
            CLASS,
            deadline.saturating_duration_since(Instant::now()),
        );
        let mut holders = listed.map_err(|error| unknown(&error))?;
        holders.retain(|holder| asked.insert(holder.key.clone()));
        for holders in holders.chunks(ASKED_MAX) {
            let keys: Vec<&str> = holders.iter().map(|holder| holder.key.as_str()).collect();
            for (holder, summary) in holders.iter().zip(summaries(database, &keys, deadline)?) {
                if let Some(name) = open_among(database, &holder.key, summary, names, deadline)? {
                    let user = printable(&holder.name).into_owned();
                    return Err(Error::Open { name: name.to_owned(), user });
                }
            }
        }
        if holders.len() < ASKED_MAX {
            return Ok(());
        }
    }
}

/// The locks would wait until the deadline, and the user may have given up by then.
fn await_quorum(database: &Database) -> Result<(), Error> {
    let (connection, began) = (database.connect_internal()?, Instant::now());
    while let Err(error) = connection.fresh(Freshness::Linearizable, Some(QUORUM_WAIT)) {
        if began.elapsed() >= QUORUM_WAIT {
            return Err(unknown(&error.cause()));
        }
        thread::park_timeout(TICK);
    }
    Ok(())
}

/// Takes each lock for a moment, and returns the batons.
fn batons(database: &Database, keys: &[&str], deadline: Instant) -> Result<Vec<Vec<u8>>, Error> {
    let mut locks: Vec<_> = keys.iter().map(|key| LeaderLock::new(database, CLASS, key)).collect();
    locks.iter_mut().for_each(|lock| lock.request(CLAIM_WAIT));
    let (mut batons, waker) = (vec![Vec::new(); keys.len()], own_waker());
    let mut trouble = None;
    loop {
        for (lock, baton) in locks.iter_mut().zip(&mut batons) {
            trouble = lock.poll(&waker).err().or(trouble);
            match lock.status() {
                LockStatus::Held => {
                    *baton = lock.take_baton();
                    lock.release(baton.clone()); // the next in the queue may be asking too
                }
                LockStatus::Lost => {
                    lock.release(Vec::new());
                    lock.request(CLAIM_WAIT);
                }
                LockStatus::Unserved => {
                    return Err(Error::ReadOnly(
                        "cannot tell whether the file is open: this needs the role writer, and \
                         no node may run a release before 0.2.0-2"
                            .into(),
                    ));
                }
                _ => continue,
            }
            let _ = lock.poll(&waker);
        }
        if locks.iter().all(|lock| *lock.status() == LockStatus::Outside) {
            return Ok(batons);
        } else if Instant::now() > deadline {
            return Err(trouble.map_or_else(|| unknown(&"no answer in time"), |it| unknown(&it)));
        }
        thread::park_timeout(TICK);
    }
}

fn unknown(why: &dyn std::fmt::Display) -> Error {
    Error::Unavailable(format!("cannot tell whether the file is open: {why}. Retry"))
}
