//! The thread that prepares schema changes, so that the listener never converts a record.
//!
//! It starts with the first preparation, takes the replica's orders one after the other, and ends
//! with the listener. Each order cancels the work for the earlier ones.

use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::mpsc::{self, Receiver, Sender};

use quorate_engine::Applier;
use quorate_forks::Thread;
use tracing::{error, warn};

use super::command::Command;
use super::shared::Shared;
use super::{LOG, Runtime};
use crate::replica::Preparation;

/// An order with its number: a preparation, or none to drop the last one's result.
type Order = (u64, Option<Preparation>);

/// See the module.
#[derive(Default)]
pub(super) struct Preparer {
    orders: Option<Sender<Order>>,
    /// The number of the newest order.
    newest: Arc<AtomicU64>,
}

impl Runtime {
    /// Replaces the current preparation; with `None`, ends it.
    pub(super) fn prepare(&mut self, preparation: Option<Preparation>) {
        let number = self.preparer.newest.fetch_add(1, Ordering::Relaxed) + 1;
        if let (None, Some(first)) = (&self.preparer.orders, &preparation) {
            let (sender, orders) = mpsc::channel();
            let (applier, shared) = (self.applier.clone(), Arc::clone(&self.shared));
            let newest = Arc::clone(&self.preparer.newest);
            let thread = Thread::named("quorate-prepare");
            match thread.spawn(move || obey(&orders, &newest, &applier, &shared)) {
                Ok(_) => self.preparer.orders = Some(sender),
                Err(error) => {
                    warn!(target: LOG, %error, "cannot start a thread to prepare a schema change");
                    self.shared.tell(Command::Prepared(first.without_thread()));
                }
            }
        }
        if let Some(orders) = &self.preparer.orders {
            let _ = orders.send((number, preparation)); // the thread lives as long as the sender
        }
    }
}

impl Drop for Preparer {
    fn drop(&mut self) {
        self.newest.fetch_add(1, Ordering::Relaxed);
    }
}

fn obey(orders: &Receiver<Order>, newest: &AtomicU64, applier: &Applier, shared: &Shared) {
    for (number, preparation) in orders {
        let Some(preparation) = preparation else {
            applier.abandon_schema_change();
            continue;
        };
        let is_cancelled = || newest.load(Ordering::Relaxed) != number;
        // Without an answer the change, and all changes after it, would wait for ever.
        let prepared = catch_unwind(AssertUnwindSafe(|| preparation.run(applier, &is_cancelled)));
        let prepared = prepared.unwrap_or_else(|_| {
            error!(target: LOG, "schema change refused: its preparation panicked");
            preparation.without_thread()
        });
        shared.tell(Command::Prepared(prepared));
    }
    applier.abandon_schema_change();
}
