//! The settings of a core and the state that it starts from. Both are given once and must never
//! change later.

use std::fmt;

use crate::plausible::{self, NUMBER_MAX};
use crate::types::{Config, Entry, EntryIndex, HardState, Term, Ticks};

/// The tunable numbers of a core, the same on all nodes. Make them with [`Settings::new`] or start
/// from the default (300 ms, 50 ms, 1 MiB, 64 appends).
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Settings {
    /// How long a leader may be silent before it is suspected, in ticks.
    pub election_timeout: Ticks,
    /// The time between a leader's heartbeats, in ticks.
    pub heartbeat_interval: Ticks,
    /// Bytes of entries in one append. A single larger entry is sent alone.
    pub max_append_bytes: usize,
    /// The most unanswered appends per follower.
    pub max_in_flight: usize,
    /// The largest payload that a leader accepts, in bytes.
    pub max_entry_bytes: usize,
    /// Whether a leader sends entries before they are durable on its own disk. That overlaps its
    /// disk write with the network, but followers can then commit early only with a later append.
    /// It makes no difference without a disk.
    pub send_before_durable: bool,
    /// A disk that takes this long for a write is *late*, in ticks. Its node then sends entries
    /// and answers appends without waiting for it. At most the heartbeat interval counts.
    pub late_after: Ticks,
    /// A disk that leaves a write unanswered for this long is *overdue*, in ticks. Its node then
    /// leaves the lead to others.
    pub overdue_after: Ticks,
    /// How far a node may run ahead of its own disk, in bytes of entries. Beyond that a follower
    /// gets only the appends that are in flight, and a leader sends no further entries.
    pub max_unstored_bytes: usize,
    /// Whether the time by which a step comes after [`Core::next_wakeup`] counts as a stall of
    /// this process, and not as silence of its peers. Off for drivers that skip time on purpose.
    ///
    /// [`Core::next_wakeup`]: crate::Core::next_wakeup
    pub excuses_stalls: bool,
    /// The planted bug to switch on.
    #[cfg(feature = "planted-bugs")]
    pub bug: Option<crate::Bug>,
}

/// Why settings were refused.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum SettingsError {
    /// The heartbeat interval is 0, or not at most half of the election timeout.
    HeartbeatInterval {
        /// The given interval.
        heartbeat_interval: Ticks,
        /// The given timeout.
        election_timeout: Ticks,
    },
    /// A limit is 0; the field is named.
    Zero(&'static str),
}

impl fmt::Display for SettingsError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::HeartbeatInterval { heartbeat_interval, election_timeout } => write!(
                f,
                "heartbeat_interval {heartbeat_interval} must be above 0 and at most half of \
                 election_timeout {election_timeout}"
            ),
            Self::Zero(field) => write!(f, "{field} must be above 0"),
        }
    }
}

impl std::error::Error for SettingsError {}

impl Default for Settings {
    fn default() -> Self {
        Self {
            election_timeout: 300,
            heartbeat_interval: 50,
            max_append_bytes: 1 << 20,
            max_in_flight: 64,
            max_entry_bytes: 64 << 20,
            send_before_durable: false,
            late_after: 20,
            overdue_after: 2_000,
            max_unstored_bytes: 0,
            excuses_stalls: true,
            #[cfg(feature = "planted-bugs")]
            bug: None,
        }
    }
}

impl Settings {
    /// Settings with these numbers and the default for the rest.
    ///
    /// # Errors
    /// When a number is out of its range.
    pub fn new(
        election_timeout: Ticks,
        heartbeat_interval: Ticks,
        max_append_bytes: usize,
        max_in_flight: usize,
    ) -> Result<Self, SettingsError> {
        let settings = Self {
            election_timeout,
            heartbeat_interval,
            max_append_bytes,
            max_in_flight,
            ..Self::default()
        };
        settings.validate()?;
        Ok(settings)
    }

    /// Checks the ranges of all fields.
    ///
    /// # Errors
    /// Names the first field out of its range.
    pub fn validate(&self) -> Result<(), SettingsError> {
        if self.heartbeat_interval == 0 || self.heartbeat_interval > self.election_timeout / 2 {
            return Err(SettingsError::HeartbeatInterval {
                heartbeat_interval: self.heartbeat_interval,
                election_timeout: self.election_timeout,
            });
        }
        let limits = [
            ("max_append_bytes", self.max_append_bytes),
            ("max_in_flight", self.max_in_flight),
            ("max_entry_bytes", self.max_entry_bytes),
        ];
        match limits.into_iter().find(|(_, limit)| *limit == 0) {
            Some((field, _)) => Err(SettingsError::Zero(field)),
            None => Ok(()),
        }
    }
}

/// The state a core starts from, all of it durable.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Start {
    /// As persisted; the default for a node without state.
    pub hard: HardState,
    /// The newest entry covered by the image that the driver starts from; 0 without one.
    pub last: EntryIndex,
    /// Its term; 0 without image.
    pub last_term: Term,
    /// The configuration as of `last`: the initial one of a new cluster, the image's, or
    /// [`Config::blank`] for a node that still has to receive its state.
    pub config: Config,
    /// The entries kept after `last`.
    pub entries: Vec<Entry>,
    /// Entries up to here are known to be committed; 0 if nothing is known. The driver applies them
    /// itself, no [`Output::Commit`] reports them.
    ///
    /// The committed entries themselves must be in `entries`. When an [`Output::Persist`] is
    /// emitted, the value of [`Core::commit`](crate::Core::commit) holds for the stored log only
    /// once that `Persist` is durable.
    ///
    /// [`Output::Commit`]: crate::Output::Commit
    /// [`Output::Persist`]: crate::Output::Persist
    pub commit: EntryIndex,
}

/// Why a [`Start`] cannot be the state of a correct node. Starting from it could lose commits.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum StartError {
    /// The entries do not follow the image without a gap, or their terms fall.
    Entries,
    /// The configuration is neither blank nor valid.
    Config,
    /// The index and the term of the image's end do not fit together, or a number is out of range.
    Image,
    /// `commit` is beyond the last entry.
    Commit,
}

impl fmt::Display for StartError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let what = match self {
            Self::Entries => "the log entries do not follow the state snapshot in order",
            Self::Config => "the configuration is not valid",
            Self::Image => "the state snapshot ends at an invalid log position",
            Self::Commit => "committed entries are missing",
        };
        write!(f, "the stored state is damaged: {what}")
    }
}

impl std::error::Error for StartError {}

impl Start {
    /// The start of a node in a new cluster, or, with [`Config::blank`], of a node without state.
    pub fn genesis(config: Config) -> Self {
        Self {
            hard: HardState::default(),
            last: EntryIndex(0),
            last_term: Term(0),
            config,
            entries: Vec::new(),
            commit: EntryIndex(0),
        }
    }

    /// Checks that a correct node could have left this state.
    ///
    /// # Errors
    /// Names the part of the state that is inconsistent.
    pub fn check(&self) -> Result<(), StartError> {
        let numbers = [self.hard.term.0, self.last.0, self.last_term.0];
        if numbers.iter().any(|&n| n > NUMBER_MAX) || (self.last.0 == 0) != (self.last_term.0 == 0)
        {
            return Err(StartError::Image);
        }
        if self.config != Config::blank() && self.config.validate().is_err() {
            return Err(StartError::Config);
        }
        let term_max = Term(NUMBER_MAX);
        if !plausible::are_entries(self.last, self.last_term, term_max, &self.entries) {
            return Err(StartError::Entries);
        }
        let end = self.entries.last().map_or(self.last, |entry| entry.index);
        if self.commit > end {
            return Err(StartError::Commit);
        }
        Ok(())
    }
}
