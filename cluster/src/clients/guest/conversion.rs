//! A guest's conversion of its copy for a schema change. Long work runs in a thread of its own, so
//! that the guest's thread goes on answering.

use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread::JoinHandle;

use quorate_engine::{Applier, EvolveError, Index};
use quorate_forks::Thread;
use quorate_schema::Dictionary;

/// A schema change, as the node reported it.
pub(super) struct SchemaChange {
    pub(super) index: Index,
    pub(super) dictionary: Dictionary,
    /// The digest that the guest's records must have afterwards.
    pub(super) digest: u128,
}

/// A conversion under way. Dropping it leaves the copy as it was.
pub(super) struct Conversion {
    applier: Applier,
    index: Index,
    dictionary: Arc<Dictionary>,
    digest: u128,
    preparing: Option<JoinHandle<Result<(), EvolveError>>>,
    is_cancelled: Arc<AtomicBool>,
}

impl Conversion {
    /// The copy must have applied all log indexes before the change.
    pub(super) fn begin(applier: &Applier, schema_change: SchemaChange) -> io::Result<Self> {
        let dictionary =
            Arc::new(schema_change.dictionary.dropping_the_rest_of(applier.dictionary()));
        let is_cancelled = Arc::new(AtomicBool::new(false));
        let mut preparing = None;
        if !applier.is_quick_to_switch(&dictionary) {
            let applier = applier.clone();
            let to = Arc::clone(&dictionary);
            let flag = Arc::clone(&is_cancelled);
            let prepare =
                move || applier.prepare_schema_change(&to, &|| flag.load(Ordering::Relaxed));
            preparing = Some(Thread::named("quorate-prepare").spawn(prepare)?);
        }
        let SchemaChange { index, digest, .. } = schema_change;
        Ok(Self { applier: applier.clone(), index, dictionary, digest, preparing, is_cancelled })
    }

    pub(super) fn has_thread(&self) -> bool {
        self.preparing.is_some()
    }

    /// True if [`Conversion::finish`] takes no time.
    pub(super) fn is_prepared(&self) -> bool {
        self.preparing.as_ref().is_none_or(JoinHandle::is_finished)
    }

    /// Switches the copy to the new schema. After an error it is unchanged.
    pub(super) fn finish(mut self) -> io::Result<()> {
        let failed = |why: &dyn std::fmt::Display| {
            io::Error::other(format!("the guest could not convert its copy to a new schema: {why}"))
        };
        if let Some(thread) = self.preparing.take() {
            let prepared = thread.join().map_err(|_| failed(&"the conversion panicked"))?;
            prepared.map_err(|error| failed(&error))?;
        }
        match self.applier.switch_schema_like(self.index, &self.dictionary, self.digest) {
            Ok(true) => Ok(()),
            Ok(false) => Err(failed(&"the result differs from the node's")),
            Err(error) => Err(failed(&error)),
        }
    }
}

impl Drop for Conversion {
    fn drop(&mut self) {
        self.is_cancelled.store(true, Ordering::Relaxed);
        // It looks at the flag every millisecond or so, and its result is of no use now.
        drop(self.preparing.take().map(JoinHandle::join));
        self.applier.abandon_schema_change();
    }
}
