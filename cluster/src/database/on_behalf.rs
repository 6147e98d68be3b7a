//! The rights of a client for which a service works with the node's own database.
//!
//! The node checks a guest's requests, but not what its own process does. So such a service asks
//! here, and the audit log gets the lines that it would get for the guest.

use std::sync::atomic::Ordering;

use quorate_engine::{Index, SchemaChangeError};
use quorate_schema::Dictionary;
use tracing::info;

use crate::calls::Client;
use crate::rights::described_change;
use crate::rights::{AUDIT, Caller, Denied, UserRole};

impl Client {
    /// Whether it may read the class that has this name now.
    pub fn may_read(&self, class: &str) -> bool {
        self.caller.may_read(class)
    }

    /// Checks that it has this role or a higher one. Only a connection's first refusal is logged,
    /// so that it cannot flood the log.
    pub fn require(&self, needs: UserRole) -> Result<(), Denied> {
        self.caller.require(needs).inspect_err(|_| {
            if !self.was_denied.swap(true, Ordering::Relaxed) {
                let Caller { name, address: from, role, serial, .. } = &self.caller;
                let what = format!("refused a request that needs the role {needs}");
                info!(target: AUDIT, caller = %name, from, %role, serial, "{what}");
            }
        })
    }

    /// Runs `make`, which changes the schema `before` into `after`, if the client is an operator.
    pub fn change_schema(
        &self,
        before: &Dictionary,
        after: &Dictionary,
        make: impl FnOnce() -> Result<Index, SchemaChangeError>,
    ) -> Result<Index, SchemaChangeError> {
        let allowed = self.require(UserRole::Operator);
        allowed.map_err(|denied| SchemaChangeError::Denied { reason: denied.to_string() })?;
        let changed = make();
        let caller = &self.caller;
        let Caller { address: from, serial, .. } = caller;
        match &changed {
            Ok(_) => {
                let change = described_change(before, after);
                info!(target: AUDIT, %caller, from, serial, change, "changed the schema");
            }
            Err(SchemaChangeError::InDoubt { .. }) => {
                info!(target: AUDIT, %caller, from, serial, "may have changed the schema");
            }
            Err(_) => {}
        }
        changed
    }
}
