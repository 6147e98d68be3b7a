//! The options of a database that is not open yet.

use std::collections::BTreeMap;
use std::ffi::{c_char, c_int};
use std::sync::Mutex;

use quorate::settings::Way;
use quorate::{Canceller, ClusterNodeParams};

use crate::arbiters::Callbacks;
use crate::border::{border, lock};
use crate::events::{OnEvent, OnQuorum};
use crate::gate::Context;
use crate::objects::{Object, create, making, object};
use crate::params::Params;
use crate::pointers::string;
use crate::procedures::Procedure;
use crate::results::{Answer, QUORATE_OK};

/// How a database is opened. Any thread or forked child may use it. Opening makes a copy.
#[derive(Default)]
pub struct Options(Mutex<Plan>);

#[derive(Clone, Default)]
pub(crate) struct Plan {
    pub(crate) params: Params,
    pub(crate) canceller: Canceller,
    pub(crate) on_event: Option<(OnEvent, Context)>,
    pub(crate) on_quorum: Option<(OnQuorum, Context)>,
    pub(crate) tie_breaker: Option<Callbacks>,
    pub(crate) procedures: BTreeMap<String, (Procedure, Context)>,
}

impl Object for Options {
    const NAME: &'static str = "quorate_options";
    const SURVIVES_FORK: bool = true;
}

/// A copy of the options, or the defaults for a null pointer.
pub(crate) unsafe fn plan_of(options: *const Options) -> Answer<Box<Plan>> {
    if options.is_null() {
        return Ok(Box::default());
    }
    // SAFETY: the rules.
    Ok(Box::new(lock(&unsafe { object(options) }?.shared()?.0).clone()))
}

/// The body of a function that changes options.
pub(crate) unsafe fn planning(
    options: *mut Options,
    change: impl FnOnce(&mut Plan) -> Answer<()>,
) -> c_int {
    // SAFETY: the rules.
    border(|| change(&mut lock(&unsafe { object(options) }?.shared()?.0)).map(|()| QUORATE_OK))
}

/// Makes the options of a standalone database in memory.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn quorate_options_new(options: *mut *mut Options) -> c_int {
    // SAFETY: the rules.
    unsafe { making(options, || Ok(create(|_| Options::default()))) }
}

/// Sets an option, such as "folder", "node_id" or "heartbeat_ms": see reference/c.md. Opening
/// refuses an option that does not apply.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn quorate_options_set(
    options: *mut Options,
    name: *const c_char,
    value: *const c_char,
) -> c_int {
    // SAFETY: the rules.
    unsafe {
        planning(options, |plan| {
            Ok(plan.params.given.set(string(name, "name")?, string(value, "value")?)?)
        })
    }
}

/// Adds a node, as "host:port", to the cluster's list. All nodes have the same list, and "node_id"
/// is this node's position in it, from 0. `rank` is the node's voting weight, usually 1.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn quorate_options_node(
    options: *mut Options,
    address: *const c_char,
    rank: u32,
) -> c_int {
    // SAFETY: the rules.
    unsafe {
        planning(options, |plan| {
            let node = ClusterNodeParams::new(string(address, "address")?).with_qrank(rank);
            plan.params.nodes.push(node);
            plan.params.note("quorate_options_node", &[Way::Node]);
            Ok(())
        })
    }
}

/// Each node or guest that waits to open with these options, now or later, gives up with
/// `QUORATE_NOT_OPENED`.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn quorate_options_cancel(options: *mut Options) -> c_int {
    // SAFETY: the rules.
    unsafe {
        planning(options, |plan| {
            plan.canceller.cancel();
            Ok(())
        })
    }
}

/// Frees options. The databases that were opened with them stay open.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn quorate_options_free(options: *mut Options) -> c_int {
    // SAFETY: the rules.
    border(|| unsafe { object(options) }?.close_shared().map(|_| QUORATE_OK))
}
