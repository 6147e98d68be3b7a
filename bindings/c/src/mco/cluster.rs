//! `mco_cluster_*`.
//!
//! The real listener runs in a thread of ours from the opening on, so transactions need not wait
//! for the program's thread. `mco_cluster_listen` delivers notifications until the node ends.

use std::ffi::{c_int, c_void};
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::mpsc::{self, Receiver};

use quorate::forks::locks::Mutex;
use quorate::{
    ClusterError, ClusterEvent, Connection, Database, Error, ListenerHandle, NodeInfo, StorageState,
};

use super::codes::{
    E_CLUSTER, E_CLUSTER_BUSY, E_CLUSTER_NOQUORUM, E_CLUSTER_NOT_INITIALIZED, E_CLUSTER_STOPPED,
    S_OK, call, refused,
};
use super::detached;
use super::instances::{GLANCE, Instance, instance_of};
use super::node_params::{NodeParams, Settings};
use super::opening::{Plan, admit_workers, not_opened};
use super::runtime_options::has_detached_writes;
use super::sessions::Session;
use crate::border::on_helper_thread;
use crate::objects::object;
use crate::pointers::{Out, given};
use crate::results::{Answer, Failure};

const NOTICES_MAX: usize = 1024;

pub(super) type Notify = extern "C" fn(*mut Session, c_int, *mut Info, *mut c_void, *mut c_void);

/// `mco_cluster_node_info_t`.
#[derive(Clone, Copy)]
#[repr(C)]
pub(super) struct Info {
    addr: [u8; 256],
    qrank: u32,
    node_id: u16,
}

/// One stay in a cluster.
pub(super) struct Node {
    plan: Plan,
    settings: Settings,
    notices: Mutex<Receiver<(c_int, NodeInfo)>>,
    /// With its result, once it is joined.
    listener: Mutex<(Option<ListenerHandle>, Answer)>,
    /// A backup of a node in memory that is to attach again. It outlasts a failed attempt.
    /// Its lock keeps an attach from overtaking the detach that has ended the listener.
    last_state: Mutex<Option<Vec<u8>>>,
    /// Where the writes of a detached node are put aside.
    detached_file: PathBuf,
}

impl Info {
    fn of(node: &NodeInfo) -> Info {
        let mut addr = [0; 256];
        addr[..255].iter_mut().zip(node.addr.bytes()).for_each(|(to, byte)| *to = byte);
        Info { addr, qrank: node.qrank, node_id: node.node_id.0 as u16 }
    }
}

fn failed(error: ClusterError) -> Failure {
    let code = match error {
        ClusterError::Alone => E_CLUSTER_NOT_INITIALIZED,
        ClusterError::NoQuorum | ClusterError::LastVoter | ClusterError::WouldLoseQuorum(_) => {
            E_CLUSTER_NOQUORUM
        }
        ClusterError::Ended | ClusterError::NotListening => E_CLUSTER_STOPPED,
        _ => E_CLUSTER,
    };
    Failure::new(code, error)
}

impl Node {
    pub(super) fn open(
        instance: &Instance,
        plan: Plan,
        settings: Settings,
        last_state: Option<&[u8]>,
    ) -> Answer {
        let ((sender, notices), mut whole) = (mpsc::sync_channel(NOTICES_MAX), plan.clone());
        whole.options.cluster = Some(settings.params.clone().with_notify(move |event, node| {
            let code = match event {
                ClusterEvent::Connected(_) => 0,
                ClusterEvent::Disconnected(_) => 1,
                _ => return,
            };
            if let Err(mpsc::TrySendError::Full(_)) = sender.try_send((code, node.clone())) {
                tracing::warn!(
                    "dropped a cluster notification: mco_cluster_listen is not running or is too \
                     slow"
                );
            }
        }));
        let name = &instance.name;
        let node_id = settings.params.node_id;
        let mut detached_file = PathBuf::from(format!("{name}-{node_id}.detached.backup"));
        let database = whole.open(instance, |schema, options| {
            if let Some(disk) = &options.durability {
                detached_file = disk.folder.join("detached.backup");
            }
            let opened = match last_state {
                Some(backup) => Database::reopen(name, schema, options, backup),
                None => Database::open(name, schema, options),
            };
            opened.map_err(not_opened)
        })?;
        admit_workers(&database)?;
        // The program may change its directory later.
        let detached_file = std::path::absolute(&detached_file).unwrap_or(detached_file);
        let listener = Mutex::new((Some(database.spawn_listener().map_err(failed)?), Ok(S_OK)));
        let mut node = instance.node.lock();
        *node = Some(Arc::new(Node {
            plan,
            settings,
            notices: notices.into(),
            listener,
            last_state: Mutex::default(),
            detached_file,
        }));
        instance.replace_database(database);
        Ok(S_OK)
    }

    fn of(instance: &Instance) -> Answer<Arc<Node>> {
        let text = "this process has not opened the database with mco_cluster_db_open";
        instance.node.lock().clone().ok_or_else(|| refused(E_CLUSTER_NOT_INITIALIZED, text))
    }

    pub(super) fn has_ended(&self) -> bool {
        self.listener.lock().0.as_ref().is_none_or(ListenerHandle::is_finished)
    }

    pub(super) fn join(&self) -> Answer {
        let (thread, result) = &mut *self.listener.lock();
        if let Some(Err(why)) = thread.take().map(ListenerHandle::join) {
            *result = Err(failed(why));
        }
        result.clone()
    }
}

#[unsafe(no_mangle)]
unsafe extern "C" fn quorate_mco_cluster_listen(db: *mut Session) -> c_int {
    call(|| {
        // SAFETY: the rules.
        let node = Node::of(&*unsafe { instance_of(db) }?)?;
        let notices = node
            .notices
            .try_lock()
            .ok_or_else(|| refused(E_CLUSTER_BUSY, "mco_cluster_listen is already running"))?;
        loop {
            match (notices.recv_timeout(GLANCE), node.settings.notify) {
                (Ok((code, about)), Some((notify, context))) => {
                    notify(db, code, &mut Info::of(&about), std::ptr::null_mut(), context as _);
                }
                (Err(_), _) if node.has_ended() => return node.join(),
                (Err(mpsc::RecvTimeoutError::Disconnected), _) => std::thread::sleep(GLANCE),
                _ => {}
            }
        }
    })
}

fn leave(instance: &Instance, how: fn(&Connection) -> Result<(), ClusterError>) -> Answer {
    how(&instance.original()?.connect_internal().map_err(Error::from)?).map_err(failed)?;
    Node::of(instance).map_or(Ok(S_OK), |node| node.join())
}

#[unsafe(no_mangle)]
unsafe extern "C" fn quorate_mco_cluster_stop(db: *mut Session) -> c_int {
    call(|| {
        // SAFETY: the rules.
        let instance = unsafe { instance_of(db) }?;
        on_helper_thread(|| leave(&instance, Connection::stop))
    })
}

#[unsafe(no_mangle)]
unsafe extern "C" fn quorate_mco_cluster_detach(db: *mut Session) -> c_int {
    call(|| {
        // SAFETY: the rules.
        let instance = unsafe { instance_of(db) }?;
        if !has_detached_writes()? {
            return on_helper_thread(|| leave(&instance, Connection::detach));
        }
        let node = Node::of(&instance)?;
        on_helper_thread(|| {
            let _no_attach = node.last_state.lock();
            leave(&instance, Connection::detach)?;
            detached::begin(&instance, node.detached_file.clone()).map(|()| S_OK)
        })
    })
}

/// Opens the database anew. Each connection moves over at its next transaction.
#[unsafe(no_mangle)]
unsafe extern "C" fn quorate_mco_cluster_attach(
    db: *mut Session,
    params: Option<&NodeParams>,
) -> c_int {
    call(|| {
        // SAFETY: the rules.
        let (instance, db) = unsafe { (instance_of(db)?, object(db)?) };
        let old = Node::of(&instance)?;
        let settings = params.map_or_else(|| Ok(old.settings.clone()), NodeParams::settings)?;
        if !old.has_ended() {
            return Err(refused(E_CLUSTER_BUSY, "the node is already attached")
                .advise("Call mco_cluster_detach first"));
        }
        db.with(Session::release)?;
        on_helper_thread(|| {
            let mut last_state = old.last_state.lock();
            if let Ok(database) = instance.original()
                && database.health().storage == StorageState::Memory
            {
                let mut backup = Vec::new();
                database.backup(&mut backup).map_err(|why| refused(E_CLUSTER, why))?;
                *last_state = Some(backup);
            }
            // A folder or a shared name serves one database at a time.
            if let Ok(database) = instance.original()
                && (old.plan.is_shared || old.plan.options.durability.is_some())
            {
                database.close().map_err(|why| refused(E_CLUSTER_BUSY, why))?;
                instance.drop_original();
            }
            Node::open(&instance, old.plan.clone(), settings, last_state.as_deref())?;
            detached::end(&instance);
            Ok(S_OK)
        })
    })
}

#[unsafe(no_mangle)]
unsafe extern "C" fn quorate_mco_cluster_get_active_nodes(
    db: *mut Session,
    nodes: *mut Info,
    count: *mut u16,
) -> c_int {
    call(|| {
        // SAFETY: the rules.
        let (instance, places, count) = unsafe {
            (
                instance_of(db)?,
                Out::array(nodes, (*given(count, "count")?).into(), "nodes")?,
                Out::optional(count),
            )
        };
        Node::of(&instance)?;
        let mut written = 0;
        if let Some(status) = instance.database()?.cluster_status() {
            let active = status
                .members
                .iter()
                .filter(|it| it.connected || it.info.node_id == status.node_id);
            for (place, member) in places.zip(active) {
                place.set(Info::of(&member.info));
                written += 1;
            }
        }
        count.set(written);
        Ok(S_OK)
    })
}
