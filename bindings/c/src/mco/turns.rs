//! The writers of a database alone take turns, because their programs have no retry loops.
//!
//! In an attached process the writer that has the turn there asks the owner for the real one. The
//! messages on its channel take and pass the turn alternately.

use std::sync::Arc;
use std::thread;
use std::time::Duration;

use quorate::forks::locks::{Condvar, Mutex};
use quorate::{Channel, Database};

use super::codes::{E_NOINSTANCE, E_TRANSACT, refused};
use crate::results::{Answer, Failure};

const TALK: &str = "mco turns";

/// A holder of the turn may be killed after it has sent its commit. The turn rests this long, so
/// that the next writer does not conflict with that commit.
const LAST_COMMIT: Duration = Duration::from_millis(500);

thread_local! {
    static THREAD: u8 = const { 0 };
}

pub(super) struct Turns {
    pub(super) are_taken: bool,
    passed: Condvar,
    /// The address of its thread's `THREAD`.
    holder: Mutex<Option<usize>>,
    owner: Option<Mutex<Channel>>,
}

impl Turns {
    pub(super) fn new(are_taken: bool) -> Turns {
        Turns { are_taken, passed: Condvar::new(), holder: Mutex::new(None), owner: None }
    }

    pub(super) fn at_owner(database: &Database) -> Answer<Turns> {
        let owner = database.talk_to_owner(TALK).map_err(lost)?;
        owner.iter().try_for_each(|it| it.socket().set_read_timeout(None)).map_err(lost)?;
        Ok(Turns { are_taken: owner.is_some(), owner: owner.map(Mutex::new), ..Turns::new(false) })
    }

    pub(super) fn offer(self: Arc<Self>, database: &Database) {
        database.offer_talk(TALK, move |mut channel| {
            while channel.receive().is_ok() && matches!(self.take(), Ok(true)) {
                if channel.send(&[0], &[]).and_then(|()| channel.receive()).is_err() {
                    thread::sleep(LAST_COMMIT);
                }
                self.pass();
            }
        });
    }

    /// Waits for the turn. False if this database has none.
    pub(super) fn take(&self) -> Answer<bool> {
        if !self.are_taken {
            return Ok(false);
        }
        let this = Some(THREAD.with(|own| std::ptr::from_ref(own).addr()));
        let mut holder = self.holder.lock();
        while holder.is_some() {
            if *holder == this {
                let text =
                    "this thread writes on another connection, so end that transaction first";
                return Err(refused(E_TRANSACT, text));
            }
            self.passed.wait(&mut holder);
        }
        *holder = this;
        drop(holder);
        let asked = self.owner.iter().map(Mutex::lock).try_for_each(|mut owner| {
            owner.send(&[0], &[]).and_then(|()| owner.receive().map(drop))
        });
        asked.inspect_err(|_| self.pass()).map_err(lost).map(|()| true)
    }

    /// Does nothing unless the turn is taken.
    pub(super) fn pass(&self) {
        let mut holder = self.holder.lock();
        if holder.take().is_some() {
            if let Some(owner) = &self.owner {
                let _ = owner.lock().send(&[0], &[]); // the next `take` reports a lost owner
            }
            self.passed.notify_one();
        }
    }
}

fn lost(why: std::io::Error) -> Failure {
    let advice = "so close all connections and connect again";
    refused(E_NOINSTANCE, format_args!("the database's owner is gone ({why}), {advice}"))
}
