//! Services: a library on a guest asks the same library on the node that it visits.
//!
//! Unlike a call, such a question reaches neither the leader nor the log.

use std::collections::BTreeMap;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;

use parking_lot::RwLock;
use quorate_engine::{Index, panic_message};

use super::limits::at_most;
use super::{ANSWER, ARGUMENTS, CALL_BYTES_MAX, CallError, CallRequest, CallResult, Called};

type Service = dyn Fn(&[u8]) -> Vec<u8> + Send + Sync;

/// The services of one database, by name.
#[derive(Default)]
pub(crate) struct Services(RwLock<BTreeMap<String, Arc<Service>>>);

impl Services {
    pub(crate) fn offer(&self, name: &str, service: Arc<Service>) {
        let _dropped_unlocked = self.0.write().insert(name.to_owned(), service);
    }

    /// Runs a service in this thread. `index` is the database's visible log index.
    pub(crate) fn answer(&self, request: &CallRequest, index: Index) -> Called {
        at_most(ARGUMENTS, request.args.len(), CALL_BYTES_MAX)?;
        let name = request.name_and_limit().0;
        let service = self.0.read().get(name).cloned();
        let service = service.ok_or_else(|| CallError::UnknownProcedure { name: name.into() })?;
        let bytes = catch_unwind(AssertUnwindSafe(|| service(&request.args))).map_err(|panic| {
            CallError::Panicked { message: panic_message(panic.as_ref()).to_string() }
        })?;
        at_most(ANSWER, bytes.len(), CALL_BYTES_MAX)?;
        Ok(CallResult { bytes, index })
    }
}
