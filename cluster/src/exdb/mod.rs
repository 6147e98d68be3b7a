//! What eXtremeDB's programs in C and Python share across the processes of one database: the write
//! lock, the number of connections, and the release of waits for events.
//!
//! ```text
//!   ConnectionSlot --> Link, one for each process --requests--> Table, in the owner
//!   ConnectionSlot <--'                           <--news------'
//! ```
//!
//! In the owner a request is a call. In a worker it is a request to a service, which is answered at
//! once. Only one request of each link waits at the owner, for the next news. So any number of
//! connections can wait without a thread, and without filling the worker's channel.
//!
//! Invariants:
//!
//! * The table gets a link's requests in the order of their tickets.
//! * News is the link's whole state and only grows, so it may arrive twice or late.
//! * A link ends with the worker's connection, on both sides. Its slots never reach the next owner.
//! * No answer is sent and no waker runs under the table's lock.

mod link;
mod messages;
mod slot;
mod table;

use std::sync::Arc;

use quorate_forks::locks::Mutex;

use self::link::{Link, Way};
use self::messages::SERVICE;
use self::table::Table;
use crate::clients::guest::RequestQueue;
use crate::database::Database;
use crate::rights::UserRole;

pub use self::messages::{SlotError, SlotRequest, Welcome};
pub use self::slot::ConnectionSlot;

/// The connection slots and the write lock of a database that this process has opened.
pub struct SlotTable {
    table: Arc<Table>,
    own: Arc<Link>,
}

/// A worker's way to its owner's [`SlotTable`]. It does not keep the database open.
pub struct OwnerSlots {
    request_queue: Arc<RequestQueue>,
    link: Mutex<Option<Arc<Link>>>,
}

impl SlotTable {
    /// `limit` is the most counted slots. `has_write_lock` tells all slots whether writers lock.
    pub fn new(limit: usize, has_write_lock: bool) -> Self {
        let table = Arc::new(Table::new(limit, has_write_lock));
        let own = Link::new(Way::Here(Arc::clone(&table)));
        let heard = Arc::downgrade(&own);
        table.tell_owner_by(move |news| heard.upgrade().iter().for_each(|link| link.hear(news)));
        Self { table, own }
    }

    /// Gives slots to the workers of `database`, together with `schema`. The workers of a database
    /// that it served before lose theirs.
    pub fn offer(&self, database: &Database, schema: Option<String>) {
        self.table.begin_serving(schema);
        let table = Arc::clone(&self.table);
        database.offer_deferred_service(SERVICE, UserRole::Operator, move |it| table.serve(it));
        let table = Arc::clone(&self.table);
        database.on_departure(SERVICE, move |client, _| table.remove_client(client));
    }

    /// A slot in this process. One that is not counted only serves to take the write lock.
    ///
    /// # Errors
    ///
    /// If the table is full or shut.
    pub fn take(&self, is_counted: bool) -> Result<(ConnectionSlot, Welcome), SlotError> {
        ConnectionSlot::enter(&self.own, is_counted)
    }

    /// Refuses new counted slots if at most `taken` are in use. Returns how many are.
    pub fn shut(&self, taken: usize) -> usize {
        self.table.shut(taken)
    }

    /// Undoes [`SlotTable::shut`].
    pub fn reopen(&self) {
        self.table.reopen();
    }

    /// The counted slots of all processes. Takes no lock, so a forked child may ask.
    pub fn taken(&self) -> usize {
        self.table.taken()
    }
}

impl OwnerSlots {
    /// `None` unless the database is attached to an owner. Sends nothing.
    pub fn of(database: &Database) -> Option<Self> {
        let guest = database.guest().filter(|_| database.is_attached())?;
        Some(Self { request_queue: Arc::clone(&guest.request_queue), link: Mutex::default() })
    }

    /// As [`SlotTable::take`], at the present owner. Blocks for at most the worker's timeout.
    ///
    /// # Errors
    ///
    /// Also if the owner has no table, is gone or does not answer.
    pub fn take(&self, is_counted: bool) -> Result<(ConnectionSlot, Welcome), SlotError> {
        let mut known = self.link.lock();
        known.take_if(|link| link.has_ended());
        let new = || Link::new(Way::ToOwner(Arc::clone(&self.request_queue)));
        let link = Arc::clone(known.get_or_insert_with(new));
        drop(known);
        ConnectionSlot::enter(&link, is_counted)
    }
}
