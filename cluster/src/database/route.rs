//! Routes the calls of a database: to its cluster's leader, or to this process.

use std::sync::Arc;

use quorate_engine::{Connection, Database};

use crate::calls::{Alone, CallHandle};
use crate::clients::guest::{Guest, OwnerLink};
use crate::params::ClusterParams;
use crate::procedure::{Budget, CallOptions, CallRequest, Called, Procedures, count_call};
use crate::recency::Recency;
use crate::runtime::Shared;

/// See the module.
#[derive(Clone)]
pub(super) enum Route {
    Alone(Arc<Alone>),
    Cluster {
        /// Counts the calls that never reach the listener, which counts all others.
        engine: Database,
        shared: Arc<Shared>,
        procedures: Arc<Procedures>,
        budget: Arc<Budget>,
        recency: Arc<Recency>,
    },
    /// A guest, whose calls travel through its node.
    Guest(Arc<Guest>),
}

impl Route {
    /// All calls under way may be sent again at once, and a link ends if its buffer overflows: so
    /// their arguments get half of that buffer.
    pub(super) fn cluster(
        engine: Database,
        shared: Arc<Shared>,
        procedures: Arc<Procedures>,
        params: &ClusterParams,
    ) -> Self {
        let bytes = usize::try_from(params.send_burst_bytes() / 2).unwrap_or(usize::MAX);
        let recency = Recency::new(Arc::<Shared>::clone(&shared), None);
        Self::Cluster { engine, shared, procedures, budget: Budget::new(bytes), recency }
    }

    /// `None` for a standalone database.
    #[inline]
    pub(super) fn recency(&self) -> Option<&Arc<Recency>> {
        match self {
            Self::Alone(_) => None,
            Self::Cluster { recency, .. } => Some(recency),
            Self::Guest(guest) => Some(&guest.recency),
        }
    }

    pub(super) fn guest(&self) -> Option<&Guest> {
        if let Self::Guest(guest) = self { Some(guest) } else { None }
    }

    pub(super) fn owner(&self) -> Option<&OwnerLink> {
        self.guest()?.owner.as_deref()
    }

    pub(super) fn call(
        &self,
        connection: &mut Connection,
        name: &str,
        args: &[u8],
        options: CallOptions,
    ) -> Called {
        let request = CallRequest::new(name, args, options)?;
        match self {
            Self::Alone(alone) => alone.call(connection, request),
            Self::Cluster { engine, shared, .. } => {
                let started = shared.call(request, options.limit, None);
                started.inspect_err(|error| count_call(engine, Some(error)))?.wait()
            }
            Self::Guest(guest) => guest.request_queue.call(request, options.limit, false)?.wait(),
        }
    }

    pub(super) fn call_async(&self, name: &str, args: &[u8], options: CallOptions) -> CallHandle {
        let started = CallRequest::new(name, args, options).and_then(|request| match self {
            Self::Alone(alone) => alone.call_async(request),
            Self::Cluster { engine, shared, procedures, budget, .. } => {
                let permit = budget.take(procedures.queue_of(&request), args.len())?;
                let started = shared.call(request, options.limit, Some(permit));
                started.inspect_err(|error| count_call(engine, Some(error)))
            }
            Self::Guest(guest) => guest.request_queue.call(request, options.limit, true),
        });
        started.unwrap_or_else(|error| CallHandle::done(Err(error)))
    }
}

/// Leaves out the arguments of waiting calls, which may be secret.
impl std::fmt::Debug for Route {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(match self {
            Self::Alone(_) => "Alone",
            Self::Cluster { .. } => "Cluster",
            Self::Guest(_) => "Guest",
        })
    }
}
