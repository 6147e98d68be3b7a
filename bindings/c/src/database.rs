//! Opening and closing databases.

use std::any::Any;
use std::ffi::{c_char, c_int};
use std::sync::Arc;
use std::time::Duration;

use quorate::forks::Thread;
use quorate::settings::Way;
use quorate::settings::table::{ARBITER, COORDINATION, SHARE, STATUS, STATUS_INSECURE};
use quorate::{ClusterError, Connection, Database, Dictionary, Error, ListenerHandle, Progress};
use quorate_monitor::MonitorOptions;

use crate::border::{border, on_helper_thread, panicked};
use crate::coordination;
use crate::extension::Registered;
use crate::gate::{Gate, is_in_callback};
use crate::objects::{Object, create, making, object};
use crate::options::{Options, Plan, plan_of};
use crate::pointers::{file_name, string};
use crate::results::{Answer, Failure, QUORATE_BAD_SCHEMA, QUORATE_NOT_OPENED, QUORATE_OK};

pub(crate) type Service = Box<dyn Any + Send + Sync>;

/// An open database, for all threads.
pub struct Db {
    /// Ports and the like. They have clones of the database, so they end first.
    pub(crate) services: Vec<Service>,
    pub(crate) files: Registered,
    pub(crate) database: Database,
    pub(crate) gate: Gate,
    /// After `database`, whose end tells the listener to end.
    listener: Listener,
}

/// Dropping a database waits only briefly, and a slow disk would keep its folder locked.
struct Listener(Option<ListenerHandle>);

impl Drop for Listener {
    fn drop(&mut self) {
        drop(self.0.take().map(ListenerHandle::join)); // the log has said why it ended
    }
}

impl Object for Db {
    const NAME: &'static str = "quorate_db";
}

impl Db {
    pub(crate) fn new(database: Database, gate: &Gate) -> Db {
        let (services, files) = Default::default();
        Db { services, files, database, gate: gate.clone(), listener: Listener(None) }
    }

    /// Opens a database alone or a node, and starts all that the plan asks for.
    pub(crate) fn own(
        plan: &Plan,
        gate: &Gate,
        open: impl FnOnce(quorate::Options) -> Answer<Database>,
    ) -> Answer<Db> {
        let given = &plan.params.given;
        let mut options = plan.params.of_owner()?;
        if plan.tie_breaker.is_some() {
            given.expect_no(ARBITER, "set this or call quorate_options_tie_breaker, not both")?;
        }
        let of_monitor = MonitorOptions::default().with_insecure(given.is_on(STATUS_INSECURE));
        let monitor = given.text(STATUS).map(|port| quorate_monitor::open(port, of_monitor));
        let monitor = monitor.transpose().map_err(not_opened)?;
        let progress = Progress::default();
        monitor.iter().for_each(|monitor| monitor.follow(&progress));
        options.cluster = options.cluster.map(|it| {
            plan.with_callbacks(it, gate).with_canceller(&plan.canceller).with_progress(&progress)
        });
        let mut db = Db::new(open(options)?, gate);
        db.services.extend(coordination::serve_tree(&db.database, given)?);
        plan.register(&db.database, gate);
        if db.database.cluster().is_some() {
            db.listener.0 = Some(db.database.spawn_listener()?);
        }
        if given.has(SHARE) {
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
    Failure::new(QUORATE_NOT_OPENED, why)
}

pub(crate) fn parse(schema: &str) -> Answer<Dictionary> {
    let advice =
        if schema.contains(';') { "" } else { "\nPass the schema's text, not a file name" };
    Dictionary::parse(schema)
        .map_err(|why| Failure::new(QUORATE_BAD_SCHEMA, format_args!("{why}{advice}")))
}

/// Runs `open` aside, with a copy of the options.
pub(crate) unsafe fn opening(
    options: *const Options,
    open: impl FnOnce(&Plan, &Gate) -> Answer<Db> + Send,
) -> Answer<*mut Db> {
    // SAFETY: the rules.
    let plan = unsafe { plan_of(options) }?;
    let gate = Gate::default();
    on_helper_thread(|| open(&plan, &gate)).inspect_err(|_| gate.shut()).map(|db| create(|_| db))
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
            opening(options, |plan, gate| {
                let mut schema = parse(schema)?;
                if plan.params.given.is_on(COORDINATION) {
                    schema = coordination::with_tree(&schema)?;
                }
                Db::own(plan, gate, |options| Ok(Database::open(name, schema, options)?))
            })
        })
    }
}

/// Opens the node that a settings file of `quorate serve` describes, with its ports and backups. It
/// waits for its cluster until `quorate_options_cancel`. `schema` and `options` may be null.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn quorate_open_node(
    file: *const c_char,
    schema: *const c_char,
    options: *const Options,
    db: *mut *mut Db,
) -> c_int {
    // SAFETY: the rules.
    unsafe {
        making(db, || {
            let file = file_name(file, "file")?;
            let schema = (!schema.is_null()).then(|| string(schema, "schema")).transpose()?;
            opening(options, |plan, gate| {
                coordination::open_node(file, schema.map(parse).transpose()?, plan, gate)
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
            opening(options, |plan, gate| {
                let options = plan.params.given_for(Way::Guest)?.guest()?;
                let options = options.with_canceller(plan.canceller.clone());
                Ok(Db::new(Database::visit(address, options)?, gate))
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
            opening(options, |plan, gate| {
                let attached =
                    Database::attach(name, plan.params.given_for(Way::Worker)?.worker()?);
                Ok(Db::new(attached.map_err(not_opened)?, gate))
            })
        })
    }
}

/// Closes a database, and waits until its data is stored. `QUORATE_BUSY` while it has connections.
/// A node keeps its vote, so the others count on its return. In a callback it does not wait,
/// because the database may need that thread to end.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn quorate_close(db: *mut Db) -> c_int {
    border(|| {
        // SAFETY: the rules.
        let db = unsafe { object(db) }?;
        // First, since only an open database can give back a write lock.
        db.shared()?.files.close();
        db.shared()?.database.close()?;
        let db = db.close_shared()?;
        db.gate.shut();
        let end = move || {
            // Calls of other threads may still use it.
            while Arc::strong_count(&db) > 1 {
                std::thread::sleep(Duration::from_millis(1));
            }
            drop(db);
        };
        // If no thread can start, dropping `end` closes it here.
        if let Ok(thread) = Thread::named("quorate-helper").spawn(end)
            && !is_in_callback()
        {
            thread.join().map_err(|panic| panicked(&*panic))?;
        }
        Ok(QUORATE_OK)
    })
}

unsafe fn leave(db: *mut Db, how: fn(&Connection) -> Result<(), ClusterError>) -> c_int {
    border(|| {
        // SAFETY: the rules.
        let db = unsafe { object(db) }?.shared()?;
        on_helper_thread(move || {
            Ok(how(&db.database.connect_internal().map_err(Error::from)?)?)
        })?;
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

/// Takes this node and its vote out of the cluster, which keeps running. The data stays readable
/// until `quorate_close`. Fails with `QUORATE_NO_QUORUM`, and stays a member, if the other working
/// nodes would be no quorum.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn quorate_detach(db: *mut Db) -> c_int {
    // SAFETY: the rules.
    unsafe { leave(db, Connection::detach) }
}
