//! Turns devices and parameters into the library's options, and opens databases.

use std::ffi::{CStr, c_char, c_int, c_void};
use std::path::Path;

use quorate::message::Worded as _;
use quorate::{
    ClusterError, Database, DatabaseParams, Dictionary, Durability, Key, OpenError, Options,
};

use super::cluster::Node;
use super::codes::{
    E_CLUSTER, E_CLUSTER_INCOMPATIBLE_MODE, E_CLUSTER_INVALID_PARAMETER, E_CLUSTER_NOQUORUM,
    E_DISK, E_ILLEGAL_PARAM, E_INSTANCE_DUPLICATE, E_NOMEM, E_NW, E_UNSUPPORTED, S_OK, call,
    refused,
};
use super::growth;
use super::instances::Instance;
use super::node_params::NodeParams;
use super::runtime_options::has_detached_writes;
use super::write_lock::WriteLock;
use crate::arbiters::{Callbacks, OnRead, OnSwap};
use crate::border::on_helper_thread;
use crate::errors::in_mco;
use crate::pointers::{array, given, null, string, utf8};
use crate::results::{Answer, Failure};

const NULL: u32 = 0;
const CONV: u32 = 1;
const NAMED: u32 = 2;
const FILE: u32 = 3;

const DATABASE: u32 = 0;
const CACHE: u32 = 1;
const PERSISTENT: u32 = 2;
const LOG: u32 = 3;

const TRUNCATE: c_int = 1;
const EXISTING: c_int = 2;
/// The bits of `mode_mask` that `mco.h` names. They change nothing.
const HARMLESS_MODES: u32 = 3;

/// The segment has twice the size of the devices, since it also holds versions that are still read.
pub(super) const SEGMENT_PER_DEVICE: u64 = 2;

/// `mco_device_t`. Programs fill only the members that its type uses.
#[repr(C)]
pub(super) struct Device {
    kind: u32,
    assignment: u32,
    size: usize,
    file_name: [u8; 256],
    file_flags: c_int,
}

/// The beginning of `mco_db_params_t`.
#[repr(C)]
pub(super) struct Params {
    max_connections: u32,
    mode_mask: u32,
    disk_max_database_size: usize,
    cipher_key: *const c_char,
}

#[derive(Clone)]
pub(super) struct Plan {
    schema: String,
    pub(super) options: Options,
    pub(super) is_shared: bool,
    tie_breaker: Option<Callbacks>,
}

/// The text in an array that is filled only up to its zero.
pub(super) unsafe fn text_in<'a>(buffer: *const [u8; 256], what: &str) -> Answer<&'a str> {
    // SAFETY: the rules. The search ends at the zero.
    unsafe {
        if !(0..256).any(|at| (*buffer)[at] == 0) {
            return Err(Failure::value(format_args!("`{what}` is not null-terminated")));
        }
        utf8(CStr::from_ptr(buffer.cast()).to_bytes(), what)
    }
}

fn on_disk(file: &str, flags: c_int) -> Answer<Durability> {
    let folder = format!("{file}.quorate");
    match Path::new(&folder).exists() {
        true if flags & TRUNCATE != 0 => {
            let text = "MCO_FILE_OPEN_TRUNCATE is not supported for an existing database";
            let step = format_args!("Clear the flag, or remove {folder} to discard all its data");
            Err(refused(E_UNSUPPORTED, text).advise(step))
        }
        false if flags & EXISTING != 0 => Err(refused(E_DISK, format_args!("{folder} is missing"))),
        _ => Ok(Durability::sync(folder).fields_by_name()),
    }
}

impl Device {
    /// The size of a device that must be memory for the database.
    pub(super) unsafe fn memory_size(device: *const Device) -> Answer<usize> {
        if device.is_null() {
            return Err(null("device"));
        }
        // SAFETY: the rules; every type has the first two members, and memory has a size.
        unsafe {
            match ((*device).kind, (*device).assignment) {
                (CONV | NAMED, DATABASE) if (*device).size > 0 => Ok((*device).size),
                _ => Err(Failure::value(
                    "the device must be memory with MCO_MEMORY_ASSIGN_DATABASE and a size above 0",
                )),
            }
        }
    }
}

impl Plan {
    pub(super) unsafe fn new(
        schema: *const c_char,
        devices: *const Device,
        count: usize,
        params: *const Params,
    ) -> Answer<Plan> {
        // SAFETY: the rules.
        let (schema, params, devices) = unsafe {
            let devices = array(devices.cast::<std::mem::MaybeUninit<Device>>(), count, "devices")?;
            (string(schema, "dictionary")?.to_owned(), given(params, "params")?, devices)
        };
        if params.mode_mask & !HARMLESS_MODES != 0 {
            return Err(refused(E_UNSUPPORTED, "mode_mask has a bit that mco.h does not define"));
        }
        let (mut options, mut size, mut is_shared) = (Options::default(), 0_usize, false);
        for device in devices.iter().map(|device| device.as_ptr()) {
            // SAFETY: the rules; each arm reads only the members of its type.
            unsafe {
                match ((*device).kind, (*device).assignment) {
                    (kind @ (CONV | NAMED), DATABASE) => {
                        size = size.saturating_add((*device).size);
                        is_shared |= kind == NAMED;
                    }
                    (FILE, PERSISTENT) if options.durability.is_none() => {
                        let file = text_in(&raw const (*device).file_name, "dev.file.name")?;
                        options.durability = Some(on_disk(file, (*device).file_flags)?);
                    }
                    (NULL, _) | (CONV | NAMED, CACHE) | (FILE, LOG) => {}
                    _ => return Err(Failure::value("a device's type does not fit its assignment")),
                }
            }
        }
        if !params.cipher_key.is_null() {
            let why = "cipher_key requires a persistent device, because it only encrypts files";
            let disk = options.durability.as_mut().ok_or_else(|| refused(E_UNSUPPORTED, why))?;
            // SAFETY: the rules.
            let key = unsafe { CStr::from_ptr(params.cipher_key) };
            disk.key = Some(Key::parse(key.to_bytes()).map_err(Failure::value)?);
        }
        if size == 0 {
            return Err(Failure::value(
                "no memory device has MCO_MEMORY_ASSIGN_DATABASE and a size above 0",
            ));
        }
        let sized = |size: usize| {
            let bytes = SEGMENT_PER_DEVICE * (size as u64).clamp(1 << 19, 512 << 30);
            DatabaseParams::default().with_segment_size_bytes(bytes).with_growth()
        };
        options.database = match (&options.durability, params.disk_max_database_size) {
            (None, _) => sized(size),
            (Some(_), 0) => DatabaseParams::default().with_half_of_memory(),
            (Some(_), on_disk) => sized(size.max(on_disk)),
        };
        if params.max_connections > 0 {
            options.database.max_connections = params.max_connections;
        }
        Ok(Plan { schema, options, is_shared, tie_breaker: None })
    }

    /// `open` gets the final options. No other process can connect before [`admit_workers`].
    pub(super) fn open(
        mut self,
        instance: &Instance,
        open: impl FnOnce(Dictionary, Options) -> Answer<Database>,
    ) -> Answer<Database> {
        if self.is_shared {
            self.options = self.options.shared_later(&instance.name);
        }
        let texts = std::env::var_os("QUORATE_OPTIONS").unwrap_or_default();
        let texts = utf8(texts.as_encoded_bytes(), "QUORATE_OPTIONS")?.split_whitespace();
        let mut options = crate::params::apply(self.options, texts).map_err(|why| {
            Failure::new(E_ILLEGAL_PARAM, format_args!("QUORATE_OPTIONS: {}", why.message()))
        })?;
        if let (Some(callbacks), Some(cluster)) = (self.tie_breaker, &mut options.cluster)
            && cluster.arbiter.replace(callbacks.behind(&instance.gate)).is_some()
        {
            let why = "not opened: the node has both a tie-breaker and an arbiter";
            let failure = refused(E_CLUSTER_INVALID_PARAMETER, why);
            return Err(failure.advise("Remove `arbiter` from QUORATE_OPTIONS"));
        }
        let database = open(Dictionary::parse(&self.schema).map_err(Failure::value)?, options)?;
        growth::prepare(instance, &database);
        Ok(database)
    }
}

pub(super) fn not_opened(error: OpenError) -> Failure {
    let code = match &error {
        error if error.is_no_memory() => E_NOMEM,
        OpenError::Share(quorate::ShareError::Taken { .. }) => E_INSTANCE_DUPLICATE,
        OpenError::Database(_) | OpenError::Share(_) => E_ILLEGAL_PARAM,
        OpenError::Params(_) => E_CLUSTER_INVALID_PARAMETER,
        OpenError::Durable(_) => E_DISK,
        OpenError::AddrInUse { .. } | OpenError::Bind { .. } => E_NW,
        OpenError::Timeout { .. } => E_CLUSTER_NOQUORUM,
        OpenError::Rejected { .. }
        | OpenError::Cluster(ClusterError::Schema(_) | ClusterError::NodesDiffer { .. }) => {
            E_CLUSTER_INCOMPATIBLE_MODE
        }
        _ => E_CLUSTER,
    };
    Failure::new(code, error.worded(in_mco))
}

/// Holds the name while `open` runs, and gives it up if that fails.
fn opening(
    name: &str,
    has_write_lock: bool,
    open: impl FnOnce(&Instance) -> Answer + Send,
) -> Answer {
    let instance = Instance::enter(name, WriteLock::new(has_write_lock), None)?;
    on_helper_thread(|| open(&instance)).inspect_err(|_| instance.leave())
}

/// `open` makes the database of a schema and options.
pub(super) fn open_standalone(
    name: &str,
    mut plan: Plan,
    open: impl FnOnce(Dictionary, Options) -> Answer<Database> + Send,
) -> Answer {
    plan.options.database.transaction_limit_ms = 0;
    opening(name, true, |instance| {
        let database = plan.open(instance, |schema, options| {
            open(schema, options).inspect(|database| instance.write_lock.offer(database))
        })?;
        *instance.database.lock() = Some(database);
        Ok(S_OK)
    })?;
    // A thread that starts after the helper's end takes over its stack and its arena, for which
    // glibc reserves 64 MiB.
    let Some(instance) = Instance::named(name) else { return Ok(S_OK) };
    let admitted = admit_workers(&instance.database()?);
    admitted.inspect_err(|_| {
        instance.leave();
        instance.drop_original();
    })
}

pub(super) fn admit_workers(database: &Database) -> Answer {
    database.admit_workers().map(|()| S_OK).map_err(|why| {
        use std::io::ErrorKind::{OutOfMemory, WouldBlock};
        match &why {
            // The system has refused a thread.
            quorate::ShareError::Io(error) if matches!(error.kind(), OutOfMemory | WouldBlock) => {
                Failure::new(E_NOMEM, &why).advise("Raise `ulimit -v`, `-d` or `-u`")
            }
            _ => not_opened(why.into()),
        }
    })
}

#[unsafe(no_mangle)]
unsafe extern "C" fn quorate_mco_db_open_dev(
    name: *const c_char,
    schema: *const c_char,
    devices: *const Device,
    count: usize,
    params: *const Params,
) -> c_int {
    call(|| {
        // SAFETY: the rules.
        let (name, plan) =
            unsafe { (string(name, "name")?, Plan::new(schema, devices, count, params)?) };
        open_standalone(name, plan, |schema, options| {
            Database::open(name, schema, options).map_err(not_opened)
        })
    })
}

#[unsafe(no_mangle)]
unsafe extern "C" fn quorate_mco_cluster_db_open(
    name: *const c_char,
    schema: *const c_char,
    devices: *const Device,
    count: usize,
    params: *const Params,
    cluster: *const NodeParams,
) -> c_int {
    call(|| {
        // SAFETY: the rules.
        let (name, plan, cluster) = unsafe {
            (
                string(name, "name")?,
                Plan::new(schema, devices, count, params)?,
                given(cluster, "cluster")?,
            )
        };
        open_node(name, plan, cluster)
    })
}

#[unsafe(no_mangle)]
unsafe extern "C" fn quorate_mco_pair_open(
    name: *const c_char,
    schema: *const c_char,
    devices: *const Device,
    count: usize,
    params: *const Params,
    cluster: Option<&NodeParams>,
    read: OnRead,
    swap: OnSwap,
    context: *mut c_void,
) -> c_int {
    call(|| {
        // SAFETY: the rules.
        let (name, mut plan) =
            unsafe { (string(name, "name")?, Plan::new(schema, devices, count, params)?) };
        plan.tie_breaker = Some(Callbacks::new(read, swap, context)?);
        open_node(name, plan, cluster.ok_or_else(|| null("cluster"))?)
    })
}

fn open_node(name: &str, plan: Plan, cluster: &NodeParams) -> Answer {
    let settings = cluster.settings()?;
    has_detached_writes()?; // a wrong value shows now, not in the emergency
    opening(name, false, |instance| Node::open(instance, plan, settings, None))
}
