//! The databases of this process, by their names.

use std::ffi::{c_char, c_int};
use std::io::ErrorKind;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::Release};
use std::time::Duration;

use quorate::forks::locks::{Mutex, RwLock};
use quorate::{AttachError, AttachOptions, Database, forks};

use super::cluster::Node;
use super::codes::{
    E_INSTANCE_DUPLICATE, E_NOINSTANCE, E_NOMEM, E_OPENED_SESSIONS, S_OK, call, refused,
};
use super::detached::{self, Detached};
use super::events::Events;
use super::sessions::Session;
use super::write_lock::WriteLock;
use crate::border::on_helper_thread;
use crate::gate::Gate;
use crate::objects::object;
use crate::pointers::{Out, string};
use crate::results::{Answer, Failure};

/// How often a waiting call looks for its end.
pub(super) const GLANCE: Duration = Duration::from_millis(20);

/// A forked child passes over those of its parent, and never drops them.
static ALL: Mutex<Vec<Arc<Instance>>> = Mutex::new(Vec::new());

pub(super) struct Instance {
    pub(super) name: String,
    depth: u32,
    /// None while it opens, and once it is closed.
    pub(super) database: Mutex<Option<Database>>,
    /// Counts up when `mco_cluster_attach` or `mco_cluster_detach` replaces the database.
    pub(super) opening: AtomicU64,
    /// Set while the database is the copy of a detached node. Each commit to the copy holds it for
    /// reading. It is locked before `database`.
    pub(super) detached: RwLock<Option<Detached>>,
    /// The segment's size after the last extension by this process; 0 before the first.
    pub(super) extended_to_bytes: AtomicU64,
    sessions: Mutex<usize>,
    pub(super) write_lock: WriteLock,
    pub(super) events: Events,
    pub(super) node: Mutex<Option<Arc<Node>>>,
    /// That of the tie-breaker, whose context the program may free after the close.
    pub(super) gate: Gate,
}

impl Instance {
    /// Takes the name.
    pub(super) fn enter(
        name: &str,
        write_lock: WriteLock,
        database: Option<Database>,
    ) -> Answer<Arc<Instance>> {
        let mut all = ALL.lock();
        if all.iter().any(|other| other.is_named(name)) {
            let text = format_args!("`{name}` is already open");
            return Err(refused(E_INSTANCE_DUPLICATE, text).advise("Call mco_db_connect instead"));
        }
        let new = Arc::new(Instance {
            name: name.into(),
            depth: forks::depth(),
            database: database.into(),
            opening: AtomicU64::new(0),
            detached: RwLock::new(None),
            extended_to_bytes: AtomicU64::new(0),
            sessions: Mutex::new(0),
            write_lock,
            events: Events::default(),
            node: Mutex::new(None),
            gate: Gate::default(),
        });
        all.push(Arc::clone(&new));
        Ok(new)
    }

    fn is_named(&self, name: &str) -> bool {
        self.name == name && self.depth == forks::depth()
    }

    pub(super) fn named(name: &str) -> Option<Arc<Instance>> {
        ALL.lock().iter().find(|one| one.is_named(name)).cloned()
    }

    fn attach(name: &str) -> Answer<Arc<Instance>> {
        let options =
            AttachOptions::default().with_max_connections(4096).with_transaction_limit_ms(0);
        let database = Database::attach(name, options).map_err(|why| {
            let is_short =
                matches!(&why, AttachError::Io(it) if it.kind() == ErrorKind::OutOfMemory);
            refused(
                if is_short { E_NOMEM } else { E_NOINSTANCE },
                format_args!("`{name}` is not open here, and attaching to it failed: {why}"),
            )
        })?;
        let entered = Instance::enter(name, WriteLock::at_owner(&database)?, Some(database));
        entered.or_else(|why| Instance::named(name).ok_or(why))
    }

    pub(super) fn database(&self) -> Answer<Database> {
        self.database.lock().clone().ok_or_else(|| self.not_open())
    }

    /// As [`Instance::database`], but never the copy of a detached node.
    pub(super) fn original(&self) -> Answer<Database> {
        match &*self.detached.read() {
            Some(detached) => detached.original.clone().ok_or_else(|| self.not_open()),
            None => self.database(),
        }
    }

    /// Lets go of [`Instance::original`], which is closed.
    pub(super) fn drop_original(&self) {
        let _original = match &mut *self.detached.write() {
            Some(detached) => detached.original.take(),
            None => self.database.lock().take(),
        };
    }

    /// True for the copy of a detached node: any other standalone database has a write lock.
    pub(super) fn is_copy(&self, database: &Database) -> bool {
        database.is_private() && !self.write_lock.is_used
    }

    fn not_open(&self) -> Failure {
        refused(E_NOINSTANCE, format_args!("`{}` is not open now", self.name))
    }

    /// Each connection moves over at its next transaction.
    pub(super) fn replace_database(&self, database: Database) {
        *self.database.lock() = Some(database);
        self.opening.fetch_add(1, Release);
    }

    pub(super) fn close(&self) -> Answer {
        let sessions = self.sessions.lock();
        if *sessions > 0 {
            let text = format_args!("`{}` still has {} connections", self.name, *sessions);
            return Err(refused(E_OPENED_SESSIONS, text).advise("Call mco_db_disconnect first"));
        }
        on_helper_thread(|| {
            if let Ok(database) = self.database() {
                self.write_lock.flush();
                database.close().map_err(|why| refused(E_OPENED_SESSIONS, why))?;
            }
            *self.database.lock() = None;
            detached::end(self);
            let node = self.node.lock().take();
            node.inspect(|node| drop(node.join())); // `mco_cluster_listen` reports its result
            Ok(())
        })?;
        self.leave();
        Ok(S_OK)
    }

    /// The next connection then looks for the owner anew.
    fn detach_if_unused(&self) {
        if self.database().is_ok_and(|database| database.is_attached()) {
            let _ = self.close(); // refused while there are connections
        }
    }

    /// Gives up the name.
    pub(super) fn leave(&self) {
        self.gate.shut();
        ALL.lock().retain(|other| !std::ptr::eq(&**other, self));
    }
}

pub(super) unsafe fn instance_of(db: *mut Session) -> Answer<Arc<Instance>> {
    // SAFETY: the rules.
    unsafe { object(db) }?.with(|session| Ok(Arc::clone(&session.instance)))
}

#[unsafe(no_mangle)]
unsafe extern "C" fn quorate_mco_db_connect(name: *const c_char, db: *mut *mut Session) -> c_int {
    call(|| {
        // SAFETY: the rules.
        let (name, db) = unsafe { (string(name, "name")?, Out::new(db, "db")?) };
        db.set(std::ptr::null_mut());
        loop {
            let instance = Instance::named(name)
                .map_or_else(|| on_helper_thread(|| Instance::attach(name)), Ok)?;
            let mut sessions = instance.sessions.lock();
            // Another thread may have closed it meanwhile.
            if Instance::named(name).is_some_and(|now| Arc::ptr_eq(&now, &instance)) {
                let session = Session::create(&instance).inspect(|_| *sessions += 1);
                drop(sessions);
                db.set(session.inspect_err(|_| instance.detach_if_unused())?);
                return Ok(S_OK);
            }
        }
    })
}

#[unsafe(no_mangle)]
unsafe extern "C" fn quorate_mco_db_disconnect(db: *mut Session) -> c_int {
    call(|| {
        // SAFETY: the rules.
        let (instance, db) = unsafe { (instance_of(db)?, object(db)?) };
        db.with(|session| session.expect_no_handler().map(|()| session.discard()))?;
        db.close()?;
        *instance.sessions.lock() -= 1;
        instance.detach_if_unused();
        Ok(S_OK)
    })
}

#[unsafe(no_mangle)]
unsafe extern "C" fn quorate_mco_db_close(name: *const c_char) -> c_int {
    call(|| {
        // SAFETY: the rules.
        let name = unsafe { string(name, "name") }?;
        let unknown =
            || refused(E_NOINSTANCE, format_args!("this process has not opened `{name}`"));
        let is_open = |one: &Arc<Instance>| one.node.lock().is_some() || one.database().is_ok();
        Instance::named(name).filter(is_open).ok_or_else(unknown)?.close()
    })
}

#[unsafe(no_mangle)]
extern "C" fn quorate_mco_runtime_stop() -> c_int {
    call(|| {
        let (all, mut result) = (ALL.lock().clone(), Ok(S_OK));
        for one in all.iter().filter(|one| one.depth == forks::depth() && one.database().is_ok()) {
            result = result.and(one.close());
        }
        result
    })
}

/// The room for data, in pages of `QUORATE_MCO_PAGE_BYTES`.
#[unsafe(no_mangle)]
unsafe extern "C" fn quorate_mco_pages(
    db: *mut Session,
    only_free: c_int,
    to: *mut usize,
) -> c_int {
    call(|| {
        // SAFETY: the rules.
        let (instance, to) = unsafe { (instance_of(db)?, Out::new(to, "pages")?) };
        let figures = instance.database()?.statistics();
        let used = if only_free == 0 { 0 } else { figures.used_bytes };
        to.set((figures.allowed_bytes.saturating_sub(used) / 128) as usize);
        Ok(S_OK)
    })
}
