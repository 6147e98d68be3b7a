//! Guests: databases that copy a cluster through one of its nodes, and are no members.
//!
//! ```text
//!   program's threads --commits, requests--> queue --> receiver <--line--> a node
//!   program's threads <--transactions--- engine <--applies--'  '--> search: another node
//! ```
//!
//! The receiver is one thread. It owns the connection and is the engine's applier. The program's
//! threads read the engine like any database, and leave requests for the node at the request queue.
//!
//! Invariants:
//!
//! * the guest's state is one that the cluster had, in its chosen classes, and never goes back;
//! * an answer of the node is passed on only when the guest has caught up with the node's state at
//!   the time of the answer;
//! * a commit or call takes effect at most once. If its answer is lost, the next node is asked for
//!   its outcome, and it is sent again only if nothing was written.
//!
//! A `worker` is a guest that reads its owner's memory, in place of a copy.
//!
//! The node's side is `serving`, and the messages are in `wire::guest`.

mod backup;
mod calls;
mod commits;
mod conversion;
mod copy;
mod error;
mod in_flight;
mod options;
mod pending;
mod receiver;
mod request_queue;
mod search;
mod status;
mod worker;

use std::sync::Arc;

use quorate_forks::Thread;
use quorate_schema::Dictionary;

use crate::recency::Recency;
use crate::transport::Watch;
use crate::wire::guest::{Visit, stored_names};
use receiver::Receiver;

pub use backup::ClusterBackup;
pub(crate) use calls::UNNAMED;
pub use error::GuestError;
pub use options::GuestOptions;
pub(crate) use request_queue::RequestQueue;
pub use status::GuestStatus;
pub use worker::AttachOptions;
pub(crate) use worker::OwnerLink;

/// Keeps a visit going: it ends when the last database and connection of the guest are dropped.
pub(crate) struct Guest {
    pub(crate) request_queue: Arc<RequestQueue>,
    /// Only a worker has one.
    pub(crate) owner: Option<Arc<OwnerLink>>,
    pub(crate) recency: Arc<Recency>,
    /// The schema that the node showed at first, before it got the names of this application.
    pub(crate) offered: Dictionary,
    /// A forked child has no receiver to wait for.
    process: u32,
}

impl Guest {
    /// Starts a visit, and returns the copy once its first image is installed.
    pub(crate) fn visit(
        address: &str,
        options: GuestOptions,
    ) -> Result<(quorate_engine::Database, Arc<Self>), GuestError> {
        let mut visit = Visit { classes: options.classes.clone(), ..Visit::default() };
        let found = match (search::first(address, &options, &visit), &options.schema) {
            // The node may not have the application's name for a class yet, but has its first one.
            (Err(error @ GuestError::UnknownClass { .. }), Some(schema)) => {
                let first = |name: String| {
                    stored_names(schema, std::slice::from_ref(&name)).pop().unwrap_or(name)
                };
                visit.classes = visit.classes.map(|all| all.into_iter().map(first).collect());
                search::first(address, &options, &visit).map_err(|_| error)?
            }
            (found, _) => found?,
        };
        let broken = |why| GuestError::Broken { addr: found.address.clone(), why };
        let offered = copy::parse(&found.admitted.ddl).map_err(|why| broken(why.to_string()))?;
        let dictionary = named_for(&offered, &options);
        let (watch, waker) = Watch::new().map_err(GuestError::Io)?;
        let request_queue = Arc::new(RequestQueue::new(waker, &options));
        let (name, params) = (&found.admitted.name, options.database.clone());
        // The node chooses for a reader whose certificate lists classes.
        let chosen = found.admitted.classes.as_ref().map(|stored| chosen(&dictionary, stored));
        let engine =
            quorate_engine::Database::open_with(name, dictionary, params, request_queue.clone())?;
        if let Some(mut chosen) = chosen {
            chosen.extend(options.coming_class.clone());
            engine.applier().choose(chosen);
        }
        let (reached, canceller) = (found.address.clone(), options.canceller.clone());
        let recency = Recency::new(Arc::<RequestQueue>::clone(&request_queue), options.max_age);
        let freshness = options.freshness.unwrap_or_default();
        let receiver =
            Receiver::new(engine.applier(), Arc::clone(&request_queue), watch, address, options);
        let follow = move || receiver.run(found);
        Thread::named("quorate-guest").spawn(follow).map_err(GuestError::Io)?;
        let process = std::process::id();
        let guest = Arc::new(Self { request_queue, owner: None, recency, offered, process });
        guest.request_queue.await_first_image(reached, canceller.as_ref())?;
        guest.recency.govern(&engine, freshness);
        Ok((engine, guest))
    }
}

/// The data's dictionary under the names of the client's application.
fn named_for(data: &Dictionary, options: &GuestOptions) -> Dictionary {
    for warning in options.schema.iter().flat_map(|schema| data.warnings_for_client(schema)) {
        tracing::warn!("{warning}");
    }
    data.for_client(options.schema.as_deref())
}

/// The present names of the replicated classes that have these stored names.
fn chosen(dictionary: &Dictionary, names: &[String]) -> Vec<String> {
    let stored = dictionary.as_stored();
    let both = dictionary.classes().iter().zip(stored.classes());
    let named = both.filter(|(class, stored)| !class.local && names.contains(&stored.name));
    named.map(|(class, _)| class.name.clone()).collect()
}

impl Drop for Guest {
    fn drop(&mut self) {
        if self.process == std::process::id() {
            self.request_queue.leave();
        }
    }
}
