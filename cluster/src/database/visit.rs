//! Opening a database as a guest of a cluster; the work is done in
//! [`guest`](crate::clients::guest).

use std::sync::Arc;
use std::time::Duration;

use super::Database;
use super::route::Route;
use crate::calls::{CallHandle, Departure, ServiceRequest};
use crate::client_id::ClientId;
use crate::clients::guest::{Guest, GuestError, GuestOptions, GuestStatus};
use crate::health::StatementInfo;
use crate::procedure::{CallOptions, CallRequest};
use crate::rights::UserRole;
use crate::sweeper::{Order, Sweeper, Sweeping};

impl Database {
    /// Opens a copy of a running cluster's database as a guest of the node at `address`
    /// (`host:port`, `[ipv6]:port` or `unix:/path`). Name and schema come from the node.
    ///
    /// Blocks until the data is here, for as long as more of it arrives. From then on a thread
    /// follows the cluster's commits and schema changes, and moves to another node if this one
    /// fails. Transactions read the copy; commits travel through the node and are certified like
    /// any other. A guest is no member: it has no node id and no vote, and runs no procedures; it
    /// calls those of the leader.
    ///
    /// The copy may lag, as a node's does. [`Database::guest_status`] tells how old it can be, and
    /// [`Connection::fresh`](crate::Connection::fresh) waits for newer data.
    ///
    /// ```no_run
    /// use quorate::{Database, GuestOptions};
    ///
    /// let db = Database::visit("127.0.0.1:7000", GuestOptions::default().with_read_only(true))?;
    /// println!("{}", db.dictionary().to_ddl());
    /// db.backup(std::fs::File::create("shop.backup")?)?;
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    ///
    /// # Errors
    ///
    /// [`GuestError`]; nothing was opened.
    pub fn visit(address: &str, options: GuestOptions) -> Result<Database, GuestError> {
        let (engine, guest) = Guest::visit(address, options)?;
        let (procedures, route) = (Arc::default(), Route::Guest(guest));
        let sweeper = Some(Sweeper::of(&engine, Order::Host, Sweeping::default()));
        Ok(Self {
            engine,
            sweeper,
            node: None,
            log_writer: None,
            key: None,
            procedures,
            services: Arc::default(),
            route,
            inspector: None,
            sharing: None,
        })
    }

    /// True if it was opened by [`Database::visit`] or [`Database::attach`].
    pub fn is_guest(&self) -> bool {
        self.guest().is_some()
    }

    /// Which node a guest follows and how old its data can be; `None` if the database is not a
    /// guest. Sends no message and never blocks.
    pub fn guest_status(&self) -> Option<GuestStatus> {
        Some(self.guest()?.request_queue.status(self.visible_index()))
    }

    /// The `timeout` of a guest or worker.
    #[doc(hidden)]
    pub fn guest_timeout(&self) -> Option<std::time::Duration> {
        Some(self.guest()?.request_queue.timeout)
    }

    /// Lets this database's guests with the role writer ask `service`, which replaces an earlier
    /// one of this name. It runs in the thread that serves the guest, so it must be quick. It must
    /// not trust the bytes, nor own a handle of this database, which would then never close.
    #[doc(hidden)]
    pub fn offer_service(
        &self,
        name: &str,
        service: impl Fn(&[u8]) -> Vec<u8> + Send + Sync + 'static,
    ) {
        self.offer_deferred_service(name, UserRole::Writer, move |request| {
            let answer = service(request.bytes());
            request.answer(answer);
        });
    }

    /// As [`Database::offer_service`], for clients with at least this role. `service` must return
    /// quickly, but may keep the request and answer it later.
    #[doc(hidden)]
    pub fn offer_deferred_service(
        &self,
        name: &str,
        least_role: UserRole,
        service: impl Fn(ServiceRequest) + Send + Sync + 'static,
    ) {
        self.services.offer(name, least_role, Arc::new(service));
    }

    /// Calls `listener` when a guest or worker leaves this database. It replaces an earlier one of
    /// this name, and has the same duties as a service. Clients that lose their connections because
    /// this database closes are not reported as ended.
    #[doc(hidden)]
    pub fn on_departure(
        &self,
        name: &str,
        listener: impl Fn(ClientId, Departure) + Send + Sync + 'static,
    ) {
        self.services.listen(name, Arc::new(listener));
    }

    /// Has a node's status list the SQL statements that a service runs. The event loop calls
    /// `list`, so it must return at once.
    #[doc(hidden)]
    pub fn report_statements(&self, list: impl Fn() -> Vec<StatementInfo> + Send + Sync + 'static) {
        self.services.report_statements(Box::new(list));
    }

    /// The id by which services know this database.
    #[doc(hidden)]
    pub fn client_id(&self) -> ClientId {
        let own = || self.services.own_client().id;
        self.guest().map_or_else(own, |guest| guest.request_queue.client_id)
    }

    /// Asks a service of the node that this guest visits; any other database asks itself. Never
    /// blocks. The answer comes once the guest has the data that the node had when it answered.
    /// A guest that moves asks again, so a service may get one question twice.
    ///
    /// The handle gives `UnknownProcedure` if there is no such service, and `NoQuorum` if no answer
    /// comes within `limit`. The service may have acted on the request even then.
    #[doc(hidden)]
    pub fn ask_service(&self, name: &str, bytes: &[u8], limit: Duration) -> CallHandle {
        let services = &self.services;
        let ask = |request| match self.guest() {
            Some(guest) => guest.request_queue.ask_service(request, limit),
            None => services.ask(request, services.own_client(), &self.engine),
        };
        let asked = CallRequest::new(name, bytes, CallOptions::default()).and_then(ask);
        asked.unwrap_or_else(|error| CallHandle::done(Err(error)))
    }
}
