//! The schema of a worker's or guest's application: whether it fits, and what its inserts need.

use quorate_engine::SchemaChangeError;
use quorate_schema::Dictionary;
use tracing::{info, warn};

use super::Database;
use crate::fresh::Freshness;

/// How often the change is made again because another came first.
const TRIES_MAX: usize = 5;

impl Database {
    /// Admits an application with this schema to a worker or guest that has its names.
    ///
    /// If it drops a field that a unique index or a rule of expiry uses, that field becomes
    /// nullable, as it does for a node. It blocks for that as [`Database::change_schema`] does.
    ///
    /// # Errors
    ///
    /// The inner error says why the schema does not fit. The outer one says that such a field
    /// stays as it is, so that the application's records would expire at once.
    #[doc(hidden)]
    pub fn admit_schema(
        &self,
        program: &Dictionary,
    ) -> Result<Result<(), String>, SchemaChangeError> {
        let data = self.as_offered(self.dictionary());
        if let Some(misfit) = data.misfit_of_client(program) {
            return Ok(Err(misfit));
        }
        if self.guest().is_some_and(|guest| guest.request_queue.is_read_only()) {
            return Ok(Ok(()));
        }
        let omissions = data.omissions_of_client(program);
        if !omissions.left_out.is_empty() {
            warn!(
                "this application leaves out {}, so its inserts may collide or expire at once. \
                 Declare such a field, or name it in a `drop`",
                omissions.left_out.join(", ")
            );
        }
        let names = omissions.dropped.join(", ");
        match self.loosen(program) {
            Ok(true) => info!("{names} may be null from now on, since this application drops it"),
            Ok(false) => {}
            // A reader inserts nothing, and looks the same as a writer at a node of 0.3.
            Err(error)
                if !omissions.has_rule || matches!(error, SchemaChangeError::Denied { .. }) =>
            {
                warn!(
                    "this application drops {names}, so its inserts may collide or expire at once. \
                     Apply its schema before it inserts. The field was not made nullable: {error}"
                );
            }
            Err(error) => return Err(error),
        }
        Ok(Ok(()))
    }

    /// A dictionary of this client under its node's names. The application's own names would count
    /// as names of the data, and could change what the rule makes of them.
    fn as_offered(&self, shown: &Dictionary) -> Dictionary {
        match self.guest() {
            Some(guest) => shown.as_stored().seen_by(&guest.offered),
            None => shown.clone(),
        }
    }

    /// False if there was nothing to do, or another process has done it.
    fn loosen(&self, program: &Dictionary) -> Result<bool, SchemaChangeError> {
        for _ in 0..TRIES_MAX {
            let from = self.dictionary();
            let omissions = self.as_offered(from).omissions_of_client(program);
            let Some(to) = omissions.loosened else { return Ok(false) };
            match self.change_schema_as_stored(from, &to) {
                Err(SchemaChangeError::Stale) => {}
                changed => return changed.map(|_| true),
            }
            // If this fails, the next try is stale as well.
            let _ = self.connect_internal().map(|it| it.fresh(Freshness::Linearizable, None));
        }
        Err(SchemaChangeError::Stale)
    }
}
