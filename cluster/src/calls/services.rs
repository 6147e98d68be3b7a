//! Services: a library in a client asks the same library on the node or owner that serves it.
//!
//! Unlike a call, such a request reaches neither the leader nor the log. A service learns who asks,
//! and when that client has left, so it can keep state that belongs to a client.

use std::collections::BTreeMap;
use std::fmt;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::atomic::AtomicBool;
use std::sync::{Arc, OnceLock};

use quorate_engine::{CommitError, Database, panic_message};
use quorate_forks::locks::RwLock;
use ring::rand::{SecureRandom, SystemRandom};
use tracing::warn;

use super::{CallHandle, Reply};
use crate::client_id::ClientId;
use crate::health::StatementInfo;
use crate::procedure::{
    ANSWER, ARGUMENTS, CALL_BYTES_MAX, CallError, CallRequest, CallResult, at_most,
};
use crate::rights::{Caller, UserRole};

type Service = dyn Fn(ServiceRequest) + Send + Sync;
type Listener = dyn Fn(ClientId, Departure) + Send + Sync;
type Statements = dyn Fn() -> Vec<StatementInfo> + Send + Sync;

/// Who asks a service.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Client {
    /// A guest of an older release has a new id on each connection.
    pub id: ClientId,
    /// For people: `process 1234`, or a guest's name and address.
    pub name: String,
    /// Its role. A worker is an operator.
    pub role: UserRole,
    /// The only classes that it may read; `None` for all.
    pub classes: Option<Vec<String>>,
    /// The serial number of its certificate, for the audit log.
    pub serial: Option<String>,
    pub(crate) caller: Caller,
    /// It can move to another node, unlike a worker or the node's own process.
    pub(crate) is_guest: bool,
    /// A service has logged a refusal for this connection.
    pub(crate) was_denied: Arc<AtomicBool>,
}

/// How a client has left. A commit or call that it had handed over may still be under way.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Departure {
    /// It said goodbye, or the kernel has confirmed that its process is gone.
    Ended,
    /// Its connection broke. It may come back, here or at another node, and `Ended` may follow.
    Disconnected,
}

/// A request that waits for its answer. If it is dropped, the client gets `Stopped`.
pub struct ServiceRequest {
    bytes: Vec<u8>,
    client: Arc<Client>,
    database: Database,
    reply: Reply,
}

/// The services of one database, by name.
#[derive(Default)]
pub(crate) struct Services {
    offered: RwLock<BTreeMap<String, (UserRole, Arc<Service>)>>,
    listeners: RwLock<BTreeMap<String, Arc<Listener>>>,
    statements: RwLock<Option<Box<Statements>>>,
    own: OnceLock<Arc<Client>>,
}

pub(crate) fn random_client_id() -> ClientId {
    let mut bytes = [0; 16];
    SystemRandom::new().fill(&mut bytes).expect("the system has random numbers");
    ClientId(u128::from_le_bytes(bytes))
}

impl Client {
    pub(crate) fn guest(id: ClientId, caller: &Caller) -> Self {
        Self {
            id,
            name: format!("{} at {}", caller.name, caller.address),
            role: caller.role,
            classes: caller.classes.clone(),
            serial: caller.serial.clone(),
            caller: caller.clone(),
            is_guest: true,
            was_denied: Arc::default(),
        }
    }

    /// A worker, or the database's own process.
    pub(crate) fn process(id: ClientId, process: u32) -> Self {
        let name = format!("process {process}");
        let caller = Caller::new("a worker", &name, UserRole::Operator);
        Self { name, is_guest: false, ..Self::guest(id, &caller) }
    }
}

impl ServiceRequest {
    /// What the client has sent. It must not be trusted.
    pub fn bytes(&self) -> &[u8] {
        &self.bytes
    }

    /// Who has sent it.
    pub fn client(&self) -> &Client {
        &self.client
    }

    /// Answers from any thread, and never blocks. The client gets the answer once it has all data
    /// that is visible here now.
    pub fn answer(self, bytes: Vec<u8>) {
        let index = self.database.visible_index();
        let checked = at_most(ANSWER, bytes.len(), CALL_BYTES_MAX);
        self.reply.send(checked.map(|()| CallResult { bytes, index }));
    }
}

/// Leaves out the bytes, which may be secret.
impl fmt::Debug for ServiceRequest {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("ServiceRequest").field("client", &self.client).finish_non_exhaustive()
    }
}

impl Services {
    pub(crate) fn offer(&self, name: &str, least_role: UserRole, service: Arc<Service>) {
        let _dropped_unlocked = self.offered.write().insert(name.to_owned(), (least_role, service));
    }

    pub(crate) fn listen(&self, name: &str, listener: Arc<Listener>) {
        let _dropped_unlocked = self.listeners.write().insert(name.to_owned(), listener);
    }

    pub(crate) fn report_statements(&self, list: Box<Statements>) {
        *self.statements.write() = Some(list);
    }

    /// The SQL statements that a service runs now.
    pub(crate) fn statements(&self) -> Vec<StatementInfo> {
        self.statements.read().as_ref().map_or_else(Vec::new, |list| list())
    }

    /// The client that this database is when it asks itself.
    pub(crate) fn own_client(&self) -> &Arc<Client> {
        self.own.get_or_init(|| Arc::new(Client::process(random_client_id(), std::process::id())))
    }

    /// Hands a request to its service, in this thread.
    pub(crate) fn ask(
        &self,
        request: CallRequest,
        client: &Arc<Client>,
        database: &Database,
    ) -> Result<CallHandle, CallError> {
        at_most(ARGUMENTS, request.args.len(), CALL_BYTES_MAX)?;
        let name = request.name_and_limit().0;
        let offered = self.offered.read().get(name).cloned();
        let (least_role, service) =
            offered.ok_or_else(|| CallError::UnknownProcedure { name: name.into() })?;
        if let Err(denied) = Caller::new(&client.name, "", client.role).require(least_role) {
            return Err(CommitError::Denied { reason: denied.to_string() }.into());
        }
        let (handle, reply) = CallHandle::pending(None);
        let client = Arc::clone(client);
        let asked =
            ServiceRequest { bytes: request.args, client, database: database.clone(), reply };
        catch_unwind(AssertUnwindSafe(|| service(asked))).map_err(|panic| CallError::Panicked {
            message: panic_message(panic.as_ref()).to_string(),
        })?;
        Ok(handle)
    }

    /// Tells the listeners, in this thread.
    pub(crate) fn announce(&self, client: ClientId, departure: Departure) {
        let listeners = Vec::from_iter(self.listeners.read().values().cloned());
        for listener in listeners {
            if catch_unwind(AssertUnwindSafe(|| listener(client, departure))).is_err() {
                warn!("a service panicked when a client left");
            }
        }
    }
}
