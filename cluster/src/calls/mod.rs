//! Calls under way in this process: their handles, the threads that run them in a standalone
//! database, and the services that libraries offer to clients.
//!
//! The procedures themselves, and the running of a batch, are in `quorate_replica::procedure`.

mod alone;
mod handle;
mod locks;
mod services;

pub use handle::CallHandle;
pub use services::{Client, Departure, ServiceRequest};

pub(crate) use alone::Alone;
pub(crate) use handle::Reply;
pub(crate) use locks::{lock_request, send_lock_answer};
pub(crate) use services::{Services, random_client_id};
