//! How fresh a transaction's snapshot is: the URI's parameters, and the check before each read.

use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use quorate::forks::locks::Mutex;
use quorate::{BeginError, Connection, Database, FreshError, Freshness};

use crate::Error;

/// How long a new connection with local reads waits for the commits of other nodes.
const CATCH_UP: Duration = Duration::from_secs(1);

/// Counts this process's commits, except to private databases.
static COMMITS: AtomicU64 = AtomicU64::new(0);

/// What a URI asks of its reads.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Reads {
    freshness: Option<Freshness>,
    /// `freshness=strict`: a current read that never falls back to the local copy.
    is_strict: bool,
    /// `fresh=1`. Unlike the others, it holds for no attached file.
    is_fresh: bool,
    max_age: Option<Duration>,
}

/// How many of the process's commits one copy of the data is known to have.
///
/// A process may hold several copies, as two guests do. Nothing tells whether they are of one
/// cluster, so their log indexes cannot be compared. Instead a copy asks its own node once after
/// each commit that went through another.
pub(crate) struct OwnCommits {
    covered: AtomicU64,
    /// Held while a commit through this copy is in [`COMMITS`] and not yet in `covered`.
    counting: Mutex<()>,
}

impl Reads {
    pub(crate) const LOCAL: Reads = Reads {
        freshness: Some(Freshness::Local),
        is_strict: false,
        is_fresh: false,
        max_age: None,
    };

    pub(crate) fn of(
        parameter: &dyn Fn(&str) -> Option<String>,
        is_fresh: bool,
    ) -> Result<Reads, Error> {
        let invalid = |text: &str| Error::Invalid(text.to_owned());
        let word = parameter("freshness");
        let freshness = match word.as_deref() {
            None => None,
            Some("local") => Some(Freshness::Local),
            Some("current" | "strict") => Some(Freshness::Current),
            Some("linearizable") => Some(Freshness::Linearizable),
            Some(_) => {
                return Err(invalid("freshness= must be local, current, strict or linearizable"));
            }
        };
        if is_fresh && freshness.is_some_and(|it| it != Freshness::Linearizable) {
            return Err(invalid("fresh=1 means freshness=linearizable. Set only one of them"));
        }
        let max_age = parameter("max_age").map(|text| {
            let age = text.parse().ok().and_then(|it| Duration::try_from_secs_f64(it).ok());
            age.ok_or_else(|| invalid("max_age= must be a number of seconds, such as 5 or 0.5"))
        });
        let is_strict = word.as_deref() == Some("strict");
        Ok(Reads { freshness, is_strict, is_fresh, max_age: max_age.transpose()? })
    }

    /// An attached file takes from the main file what its own URI leaves open.
    pub(crate) fn inherit(&mut self, main: Reads) {
        if self.freshness.is_none() {
            (self.freshness, self.is_strict) = (main.freshness, main.is_strict);
        }
        self.max_age = self.max_age.or(main.max_age);
    }

    fn freshness(&self, database: &Database) -> Freshness {
        if self.is_fresh {
            return Freshness::Linearizable;
        }
        let can_have_lease = || !database.is_guest() || database.is_attached();
        self.freshness.unwrap_or_else(|| match database.default_freshness() {
            Freshness::Local if can_have_lease() => Freshness::Current,
            default => default,
        })
    }

    /// Lets a new connection find the files of earlier ones, on whichever node. After an error it
    /// cannot tell that a file is missing.
    pub(crate) fn before_open(&self, database: &Database) -> Result<(), Error> {
        if self.freshness(database) != Freshness::Current {
            return catch_up(database);
        }
        let connection = database.connect_internal()?;
        if self.is_strict {
            return Ok(connection.fresh(Freshness::Current, None).map(drop)?);
        }
        match connection.fresh_if_possible(true, None) {
            Err(behind @ BeginError::NotFresh { .. }) => Err(behind.into()),
            // Data that is too old fails the first read, where the reason can be asked for.
            _ => Ok(()),
        }
    }

    /// Waits until a transaction may begin. Returns why the copy may be older than was asked.
    pub(crate) fn confirm(
        &self,
        database: &Database,
        connection: &Connection,
        own: &OwnCommits,
    ) -> Result<Option<FreshError>, Error> {
        match self.freshness(database) {
            Freshness::Linearizable => {
                connection.fresh(Freshness::Linearizable, None)?;
                Ok(None)
            }
            Freshness::Current if self.is_strict => {
                connection.fresh(Freshness::Current, None)?;
                Ok(None)
            }
            Freshness::Current => Ok(connection.fresh_if_possible(true, self.max_age)?),
            _ => Ok(own.confirm(connection, self.max_age)?),
        }
    }
}

/// Waits a moment for the commits of other nodes. It asks for no lease, which would slow them.
pub(crate) fn catch_up(database: &Database) -> Result<(), Error> {
    if database.guest_status().is_none_or(|status| status.problem.is_none()) {
        let _ = database.connect_internal()?.fresh(Freshness::Linearizable, Some(CATCH_UP));
    }
    Ok(())
}

impl OwnCommits {
    /// The commits so far are left to [`Reads::before_open`].
    pub(crate) fn new() -> OwnCommits {
        let covered = AtomicU64::new(COMMITS.load(Ordering::Acquire));
        OwnCommits { covered, counting: Mutex::new(()) }
    }

    /// Counts a commit that is visible in this copy.
    pub(crate) fn count(&self) {
        let _counting = self.counting.lock();
        let before = COMMITS.fetch_add(1, Ordering::AcqRel);
        if self.covered.load(Ordering::Acquire) == before {
            self.covered.fetch_max(before + 1, Ordering::AcqRel);
        }
    }

    /// The count of commits, if some of them may be missing here.
    fn uncovered(&self) -> Option<u64> {
        let look = || {
            let commits = COMMITS.load(Ordering::Acquire);
            (self.covered.load(Ordering::Acquire) < commits).then_some(commits)
        };
        look()?;
        let _counting = self.counting.lock();
        look()
    }

    fn confirm(
        &self,
        connection: &Connection,
        max_age: Option<Duration>,
    ) -> Result<Option<FreshError>, BeginError> {
        let uncovered = self.uncovered();
        let doubt = connection.fresh_if_possible(uncovered.is_some(), max_age)?;
        if let Some(commits) = uncovered.filter(|_| doubt.is_none()) {
            self.covered.fetch_max(commits, Ordering::AcqRel);
        }
        Ok(doubt)
    }
}
