//! Opening and closing databases.

use std::any::Any;
use std::ffi::{c_char, c_int};

use quorate::{ClusterError, Connection, Database, Dictionary, Error, ListenerHandle};
use quorate_monitor::MonitorOptions;

use crate::border::{aside, border};
use crate::objects::{Object, create, making, object};
use crate::options::{Options, Plan, plan_of};
use crate::pointers::string;
use crate::results::{
    Answer, Failure, QUORATE_BAD_SCHEMA, QUORATE_BUSY, QUORATE_NOT_OPENED, QUORATE_OK,
};

/// An open database, for all threads.
pub struct Db {
    /// Ports and the like. They have clones of the database, so they end first.
    pub(crate) services: Vec<Box<dyn Any + Send + Sync>>,
    pub(crate) database: Database,
    listener: Option<ListenerHandle>,
}

impl Object for Db {
    const NAME: &'static str = "quorate_db";
}

impl Db {
    pub(crate) fn new(database: Database) -> Db {
        Db { services: Vec::new(), database, listener: None }
    }

    /// Opens a database alone or a node, and starts all that the plan asks for.
    pub(crate) fn own(
        plan: &Plan,
        open: impl FnOnce(quorate::Options) -> Answer<Database>,
    ) -> Answer<Db> {
        let (params, mut options) = (&plan.params, plan.params.of_owner()?);
        let of_monitor = MonitorOptions::default().with_insecure(params.status_insecure);
        let monitor = params.status.as_ref().map(|port| quorate_monitor::open(port, of_monitor));
        let monitor = monitor.transpose().map_err(not_opened)?;
        options.cluster = options.cluster.map(|it| it.with_canceller(&plan.canceller));
        let mut db = Db::new(open(options)?);
        if db.database.cluster().is_some() {
            db.listener = Some(db.database.spawn_listener()?);
        }
        if params.shared.is_some() {
            db.database.admit_workers().map_err(not_opened)?;
        }
        if let Some(monitor) = monitor {
            monitor.attach(&db.database).map_err(not_opened)?;
            db.services.push(Box::new(monitor));
        }
        Ok(db)
    }
}

pub(crate) fn not_opened(why: impl std::fmt::Display) -> Failure {
    crate::errors::worded(QUORATE_NOT_OPENED, why)
}

pub(crate) fn parse(schema: &str) -> Answer<Dictionary> {
    Dictionary::parse(schema).map_err(|why| Failure::new(QUORATE_BAD_SCHEMA, why))
}

/// Runs `open` aside, with a copy of the options.
pub(crate) unsafe fn opening(
    options: *const Options,
    open: impl FnOnce(&Plan) -> Answer<Db> + Send,
) -> Answer<*mut Db> {
    // SAFETY: the rules.
    let plan = unsafe { plan_of(options) }?;
    aside(|| open(&plan)).map(|db| create(|_| db))
}

/// Opens a database with the text of its schema: in memory if `options` is null. A node waits for
/// its cluster, at most for "connect_timeout_ms", and then runs in threads of the library.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn quorate_open(
    name: *const c_char,
    schema: *const c_char,
    options: *const Options,
    db: *mut *mut Db,
) -> c_int {
    // SAFETY: the rules.
    unsafe {
        making(db, || {
            let (name, schema) = (string(name, "name")?, string(schema, "schema")?);
            opening(options, |plan| {
                let schema = parse(schema)?;
                Db::own(plan, |options| Ok(Database::open(name, schema, options)?))
            })
        })
    }
}

/// Opens a guest: a live copy of the database of the node at `address`. It may write, and has no
/// vote. `options` may be null.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn quorate_visit(
    address: *const c_char,
    options: *const Options,
    db: *mut *mut Db,
) -> c_int {
    // SAFETY: the rules.
    unsafe {
        making(db, || {
            let address = string(address, "address")?;
            opening(options, |plan| {
                let options = plan.params.of_guest()?.with_canceller(plan.canceller.clone());
                Ok(Db::new(Database::visit(address, options)?))
            })
        })
    }
}

/// Opens a worker: it maps the database that another process has opened with this `name` as its
/// option "shared". `options` may be null.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn quorate_attach(
    name: *const c_char,
    options: *const Options,
    db: *mut *mut Db,
) -> c_int {
    // SAFETY: the rules.
    unsafe {
        making(db, || {
            let name = string(name, "name")?;
            opening(options, |plan| {
                Database::attach(name, plan.params.of_worker()?).map(Db::new).map_err(not_opened)
            })
        })
    }
}

/// Closes a database, and waits until its data is stored. `QUORATE_BUSY` while it has connections.
/// A node keeps its vote, so the others count on its return.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn quorate_close(db: *mut Db) -> c_int {
    border(|| {
        // SAFETY: the rules.
        let db = unsafe { object(db) }?;
        db.shared()?.database.close().map_err(|why| crate::errors::worded(QUORATE_BUSY, why))?;
        aside(|| db.close_shared().map(|_| QUORATE_OK))
    })
}

unsafe fn leave(db: *mut Db, how: fn(&Connection) -> Result<(), ClusterError>) -> c_int {
    border(|| {
        // SAFETY: the rules.
        let db = unsafe { object(db) }?.shared()?;
        aside(move || Ok(how(&db.database.connect_internal().map_err(Error::from)?)?))?;
        Ok(QUORATE_OK)
    })
}

/// Stops the whole cluster: waits until each live node has called this. The data stays readable
/// until `quorate_close`.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn quorate_stop(db: *mut Db) -> c_int {
    // SAFETY: the rules.
    unsafe { leave(db, Connection::stop) }
}

/// Takes this node and its vote out of the cluster, which goes on. The data stays readable until
/// `quorate_close`.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn quorate_detach(db: *mut Db) -> c_int {
    // SAFETY: the rules.
    unsafe { leave(db, Connection::detach) }
}
