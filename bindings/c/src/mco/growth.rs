//! `mco_db_extend_dev`.
//!
//! The size that counts is that of the process which admits commits: the owner of named memory, or
//! the leader of a cluster. Other processes reach it through a procedure.

use std::ffi::{c_char, c_int};
use std::sync::atomic::Ordering::Relaxed;

use quorate::{CallError, CallOptions, Database, Error};

use super::codes::{E_NOINSTANCE, E_NOMEM, E_UNSUPPORTED, S_OK, call, refused};
use super::instances::Instance;
use super::opening::{Device, SEGMENT_PER_DEVICE};
use crate::border::on_helper_thread;
use crate::pointers::string;
use crate::results::{Answer, Failure};

/// Each takes a number of bytes. Nodes name a size, so that their extensions do not add up.
const GROW_TO: &str = "quorate.mco.grow_to";
const GROW_BY: &str = "quorate.mco.grow_by";

/// Lets other processes extend a newly opened database, and repeats this one's earlier extensions.
pub(super) fn prepare(instance: &Instance, database: &Database) {
    let register = |name, wanted: fn(u64, u64) -> u64| {
        database.register(name, move |tx, args, _| {
            let bytes = u64::from_le_bytes(args.try_into().map_err(Error::application)?);
            let grown = tx.grow_segment(|now| wanted(now, bytes));
            grown.map(|_| Vec::new()).map_err(|left| Error::application(too_much(left)))
        });
    };
    register(GROW_TO, u64::max);
    register(GROW_BY, u64::saturating_add);
    let bytes = instance.extended_to_bytes.load(Relaxed);
    if bytes > 0 && database.grow_segment(|_| bytes).is_err() {
        tracing::warn!(
            "the database is back at its original size: not enough address space to repeat \
             mco_db_extend_dev"
        );
    }
}

fn too_much(left_bytes: u64) -> String {
    let left_bytes = left_bytes / SEGMENT_PER_DEVICE;
    format!(
        "the database can grow by only {left_bytes} more bytes. Reopen it with a larger memory \
         device"
    )
}

#[unsafe(no_mangle)]
unsafe extern "C" fn quorate_mco_db_extend_dev(
    name: *const c_char,
    device: *const Device,
) -> c_int {
    call(|| {
        // SAFETY: the rules.
        let (name, size) = unsafe { (string(name, "name")?, Device::memory_size(device)?) };
        let unknown = || {
            refused(E_NOINSTANCE, format_args!("`{name}` is not open in this process"))
                .advise("Open it or connect to it first")
        };
        let instance = Instance::named(name).ok_or_else(unknown)?;
        on_helper_thread(|| extend(&instance, (size as u64).saturating_mul(SEGMENT_PER_DEVICE)))
    })
}

fn extend(instance: &Instance, more_bytes: u64) -> Answer {
    let database = instance.database()?;
    if database.is_attached() {
        return ask(&database, GROW_BY, more_bytes, "the database's owner");
    }
    let grown = database.grow_segment(|now| now.saturating_add(more_bytes));
    let refusal = |left| Failure::new(E_NOMEM, format_args!("not extended: {}", too_much(left)));
    let bytes = grown.map_err(refusal)?;
    instance.extended_to_bytes.fetch_max(bytes, Relaxed);
    let node = instance.node.lock().clone();
    if node.is_none_or(|node| node.has_ended()) {
        return Ok(S_OK);
    }
    ask(&database, GROW_TO, bytes, "the leader, whose size applies,")
}

fn ask(database: &Database, procedure: &str, bytes: u64, whom: &str) -> Answer {
    let call = database.call_async(procedure, &bytes.to_le_bytes(), CallOptions::default());
    let (code, why) = match call.wait() {
        Ok(_) | Err(CallError::ResultLost { .. }) => return Ok(S_OK),
        Err(CallError::Failed { message }) => (E_NOMEM, message),
        Err(CallError::UnknownProcedure { .. }) => (
            E_UNSUPPORTED,
            "its application does not support this call. Restart it with more memory".into(),
        ),
        Err(other) => {
            let failure = Failure::from(other).for_mco();
            (failure.code(), failure.message().to_owned())
        }
    };
    Err(Failure::new(code, format_args!("{whom} has not confirmed the extension: {why}")))
}
