//! The Rust side of `bindings/python/tests/test_recipes_rust.py`.
//!
//! `recipe_peer HOSTS` opens a session. Each line of its input, `STEP PATH`, takes one step of a
//! recipe, and is answered by one line.

#![allow(clippy::print_stdout)] // the answers are this program's result

use std::error::Error;
use std::time::Duration;
use std::{env, io};

use quorate_coordination::recipes::{
    Barrier, Counter, DoubleBarrier, Election, Guard, Lock, LockedEntry, LockingQueue, Party,
    Queue, ReadLock, Semaphore, ShallowParty,
};
use quorate_coordination::{Session, SessionOptions};

/// The name under which the other side sees this contender, and the value of its entries.
const NAME: &str = "rust";

fn main() -> Result<(), Box<dyn Error>> {
    let hosts = env::args().nth(1).ok_or("usage: recipe_peer HOSTS")?;
    let mut options = SessionOptions::default();
    options.timeout = Duration::from_secs(40); // for machines under load
    let session = Session::connect(&hosts, options)?;
    let (mut guard, mut entry) = (None, None);
    for line in io::stdin().lines() {
        let line = line?;
        let (name, path) = line.split_once(' ').unwrap_or((&line, ""));
        println!("{}", step(&session, name, path, &mut guard, &mut entry)?);
    }
    Ok(())
}

/// `guard` and `entry` keep what a step took, until the step `release` or `consume`.
fn step(
    session: &Session,
    name: &str,
    path: &str,
    guard: &mut Option<Guard>,
    entry: &mut Option<LockedEntry>,
) -> Result<String, Box<dyn Error>> {
    let mut hold = |taken: Option<Guard>| {
        *guard = taken;
        if guard.is_some() { "held" } else { "refused" }.to_owned()
    };
    let text = |value: Option<&[u8]>| String::from_utf8_lossy(value.unwrap_or(b"none")).into();
    let done = |()| "done".to_owned();
    Ok(match name {
        "Lock" => hold(Lock::new(session, path).identifier(NAME).try_acquire()?),
        "ReadLock" => hold(ReadLock::new(session, path).identifier(NAME).try_acquire()?),
        "Semaphore" => hold(Semaphore::new(session, path, 1).identifier(NAME).try_acquire()?),
        "Election" => hold(Election::new(session, path).identifier(NAME).try_campaign()?),
        "Party" => hold(Some(Party::new(session, path).identifier(NAME).join()?)),
        "Party.members" => Party::new(session, path).members()?.join(" "),
        "ShallowParty" => hold(Some(ShallowParty::new(session, path).identifier(NAME).join()?)),
        "ShallowParty.members" => ShallowParty::new(session, path).members()?.join(" "),
        "release" => done(guard.take().ok_or("nothing is held")?.release()?),
        "Barrier.create" => done(Barrier::new(session, path).create()?),
        "Barrier.wait" => done(Barrier::new(session, path).wait()?),
        "DoubleBarrier" => done(DoubleBarrier::new(session, path, 2).enter()?.leave()?),
        "Counter" => Counter::new(session, path).add(1)?.to_string(),
        "Queue.put" => done(Queue::new(session, path).put(NAME.as_bytes())?),
        "Queue.get" => text(Queue::new(session, path).try_get()?.as_deref()),
        "LockingQueue.put" => done(LockingQueue::new(session, path).put(NAME.as_bytes())?),
        "LockingQueue.get" => {
            *entry = LockingQueue::new(session, path).try_get()?;
            text(entry.as_ref().map(LockedEntry::value))
        }
        "consume" => done(entry.take().ok_or("no entry is locked")?.consume()?),
        _ => return Err(format!("there is no step {name:?}").into()),
    })
}
