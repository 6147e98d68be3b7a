//! Locks, elections, barriers, queues and caches on a [`Session`](crate::Session).
//!
//! The recipes have the names and the znodes of kazoo's, so a [`Lock`] here and a kazoo `Lock` on
//! the same path exclude each other. They work within the process and over TCP.
//!
//! ```
//! use quorate::{Database, Dictionary, Isolation, Options};
//! use quorate_coordination::recipes::Lock;
//! use quorate_coordination::{Coordination, SessionOptions, TreeOptions, with_tree};
//!
//! let own = Dictionary::parse("declare database shop; class Order { string item; };")?;
//! let database = Database::open("shop", with_tree(&own)?, Options::default())?;
//! let coordination = Coordination::attach(&database, TreeOptions::default())?;
//! let session = coordination.session(SessionOptions::default())?;
//!
//! let guard = Lock::new(&session, "/locks/orders").acquire()?;
//! database.transact(Isolation::Serializable, |tx| {
//!     coordination.tree(tx).check_fence(guard.fence())?;
//!     tx.insert_values("Order", &[("item", "tea".into())])?;
//!     Ok(())
//! })?;
//! guard.release()?;
//! # Ok::<(), Box<dyn std::error::Error>>(())
//! ```
//!
//! # Waiting
//!
//! A method that waits for other sessions has three forms: `acquire` waits without a limit, also
//! through interruptions, `try_acquire_for` has a limit, and `try_acquire` does not wait. A request
//! that is in progress when the cluster falls silent can exceed the limit, at most by the session's
//! [`request_limit`](crate::SessionOptions::request_limit). All other methods wait for the cluster
//! for about that request limit.
//!
//! # Errors of all recipes
//!
//! * [`ErrorCode::SessionExpired`](crate::ErrorCode::SessionExpired): the session has ended. Create
//!   the recipe again on a new session.
//! * [`ErrorCode::ConnectionLoss`](crate::ErrorCode::ConnectionLoss) or
//!   [`Error::InDoubt`](crate::Error::InDoubt): the cluster was out of reach until the limit.
//! * [`Error::Cancelled`](crate::Error::Cancelled), after `cancel`.
//! * Any refusal of the znode tree, for a wrong path or by an ACL.
//!
//! # Invariants
//!
//! * A recipe repeats a write in doubt only after a read has shown that it was not done, or if a
//!   repetition changes nothing.
//! * An ephemeral znode of a recipe has an owner in memory, which deletes it when it is dropped.
//! * An answer such as "empty" or "no barrier" comes from a read after a `sync`.
//! * A wait leaves no watch behind.
//! * The missing path of a lock or a semaphore ends after its last child, unless a client or
//!   another recipe has asked for it to stay. All other paths stay.
#![cfg_attr(doctest, doc = include_str!("../../../docs/coordination/recipes-rust.md"))]

/// The methods that all recipes with a field `place` share.
macro_rules! settings {
    ($recipe:ty: $($setting:ident),*) => {
        impl $recipe { $(settings!($setting);)* }
    };
    (acl) => {
        /// Sets the ACL of the znodes that the recipe creates, missing parents included. The
        /// default is [`Acl::OPEN`](crate::Acl::OPEN).
        #[must_use]
        pub fn acl(mut self, acl: &[crate::Acl]) -> Self {
            self.place.acl = acl.to_vec();
            self
        }
    };
    (identifier) => {
        /// Sets the name under which other sessions see this participant. The default is empty.
        #[must_use]
        pub fn identifier(mut self, identifier: impl Into<String>) -> Self {
            self.place.identifier = identifier.into();
            self
        }
    };
    (cancel) => {
        /// Ends the present and all later waits of this value and its clones with
        /// [`Error::Cancelled`](crate::Error::Cancelled). Guards stay valid.
        pub fn cancel(&self) {
            self.place.bell.cancel();
        }
    };
}

mod barrier;
mod cache;
mod claim;
mod counter;
mod election;
mod entries;
mod guard;
mod lock;
mod party;
mod place;
mod queue;
mod semaphore;
#[cfg(test)]
mod tests;
mod wait;
mod watchers;

pub use self::barrier::{Barrier, DoubleBarrier, Entered};
pub use self::cache::{TreeCache, TreeEvent};
pub use self::counter::Counter;
pub use self::election::{Election, LeaderWatch};
pub use self::entries::{DEFAULT_PRIORITY, PRIORITY_MAX};
pub use self::guard::{Guard, GuardState};
pub use self::lock::{Contender, Lock, ReadLock, WriteLock};
pub use self::party::{Party, ShallowParty};
pub use self::queue::{LockedEntry, LockingQueue, Queue};
pub use self::semaphore::Semaphore;
pub use self::watchers::{ChildrenWatch, DataWatch, NodeData, ValueWatch};
