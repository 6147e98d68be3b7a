//! Who has a file's write lock, for errors and for `quorate sqlite list`.

use std::collections::BTreeMap;
use std::fmt;
use std::time::{Duration, SystemTime};

use quorate::{Access, Isolation, LeaderLock, LockHolder, printable};

use crate::classes::{self, FILE, Indexes};
use crate::{Error, Files};

/// How long the leader may take to name the holders.
const LIMIT: Duration = Duration::from_secs(2);

/// The holder of a file's write lock. It shows as `process 12 on node 1, for 4.2 s`.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Holder {
    /// For people.
    pub name: String,
    /// By this machine's clock. A process that has only a ticket does not tell.
    pub since: Option<SystemTime>,
}

impl Holder {
    /// The holders of all files that have one, by the file's name. A database that only this
    /// process can write has no locks.
    ///
    /// # Errors
    ///
    /// If the leader cannot be asked, and as [`Files::list`].
    pub fn all(files: &Files) -> Result<BTreeMap<String, Holder>, Error> {
        let database = files.database()?;
        let mut connection = database.connect_internal()?;
        let tx = connection.begin(Access::ReadOnly, Isolation::Snapshot)?;
        if database.is_private() || !classes::are_in(tx.dictionary()) {
            return Ok(BTreeMap::new());
        }
        let queues = Indexes::of(&tx)?.queues(&tx)?;
        drop(tx);
        let locked = LeaderLock::holders(&database, FILE, LIMIT);
        let locked = locked.map_err(|error| Error::Unavailable(error.to_string()))?;
        let locked = locked.iter().map(|holder| (holder.key.clone(), Holder::of_lock(holder)));
        // Such a ticket holds up the lock's holder too.
        let unlocked = queues.into_iter().filter(|(_, queue)| !queue[0].is_heritable());
        Ok(locked.chain(unlocked.map(|(name, _)| (name, Holder::of_ticket()))).collect())
    }

    pub(crate) fn of_lock(holder: &LockHolder) -> Holder {
        Holder::new(printable(&holder.name).into_owned(), Duration::from_millis(holder.held_ms))
    }

    pub(crate) fn of_ticket() -> Holder {
        Holder { name: "a process that runs or uses an older release".into(), since: None }
    }

    pub(crate) fn of_this_process(held: Duration) -> Holder {
        Holder::new(format!("another connection of this process ({})", std::process::id()), held)
    }

    fn new(name: String, held: Duration) -> Holder {
        Holder { name, since: SystemTime::now().checked_sub(held) }
    }
}

impl fmt::Display for Holder {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.name)?;
        match self.since.map(|since| since.elapsed().unwrap_or_default()) {
            Some(held) => write!(f, ", for {:.1} s", held.as_secs_f64()),
            None => Ok(()),
        }
    }
}
