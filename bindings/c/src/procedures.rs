//! Procedures, which the leader runs, and their calls.

use std::cell::Cell;
use std::ffi::{c_char, c_int, c_void};
use std::sync::Mutex;

use quorate::settings::Way;
use quorate::{CALL_BYTES_CEILING, CallError, CallOptions, Database, Error, Transaction};

use crate::border::{border, lock};
use crate::commits::limit;
use crate::connection::{Con, Seatless};
use crate::gate::{Context, Gate};
use crate::objects::object;
use crate::options::{Options, Plan, planning};
use crate::params::bad;
use crate::pointers::{Out, array, null, string};
use crate::results::{Answer, Failure, QUORATE_OK, QUORATE_STOPPED};
use crate::transactions::Receipt;
use crate::values::{CValue, QUORATE_BYTES};

/// Works in the open transaction of `con`, and returns 0 to commit. It may run again after a
/// conflict, and in several threads concurrently. `arguments` is not aligned. To give the caller a
/// reason, return `quorate_fail(con, QUORATE_PROCEDURE_FAILED, "reason")`.
pub type Procedure = Option<
    unsafe extern "C" fn(
        con: *mut Con,
        arguments: *const c_void,
        size: usize,
        context: *mut c_void,
    ) -> c_int,
>;

thread_local! {
    /// The connection of the procedure that this thread runs.
    static RUNNING: Cell<Option<*mut Con>> = const { Cell::new(None) };
}

impl Plan {
    pub(crate) fn register(&self, database: &Database, gate: &Gate) {
        for (name, (procedure, context)) in self.procedures.clone() {
            let Some(procedure) = procedure else { continue };
            // They are kept for the indexes that they have looked up.
            let (gate, idle) = (gate.clone(), Mutex::new(Vec::new()));
            database.register(&name, move |tx, arguments, _| {
                let con = lock(&idle).pop().unwrap_or_else(Seatless::new);
                let CValue { size, r#as, .. } = CValue::borrowed(QUORATE_BYTES, arguments);
                // SAFETY: the rules.
                let call =
                    || unsafe { procedure(con.pointer(), r#as.bytes, size, context.pointer()) };
                let closing = || Failure::new(QUORATE_STOPPED, "its database is closing").report();
                let reply = run(&con, tx, || gate.pass(call).unwrap_or_else(closing));
                lock(&idle).push(con);
                reply.map_err(|why| Error::application(why.message()))
            });
        }
    }
}

fn run(con: &Seatless, tx: &Transaction<'_>, call: impl FnOnce() -> c_int) -> Answer<Vec<u8>> {
    let errors = Failure::reported();
    RUNNING.set(Some(con.pointer()));
    let said = con.given().lend(tx, call);
    RUNNING.set(None);
    let reply = con.given().with(|con| Ok(std::mem::take(&mut con.reply)));
    match said? {
        QUORATE_OK => reply,
        code => Err(Failure::of_callback(code, errors)),
    }
}

/// Gives the database a procedure, before it can lead or has workers. Give all nodes the same.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn quorate_options_procedure(
    options: *mut Options,
    name: *const c_char,
    procedure: Procedure,
    context: *mut c_void,
) -> c_int {
    let add = |plan: &mut Plan, name: &str| {
        procedure.ok_or_else(|| null("procedure"))?;
        if plan.procedures.contains_key(name) {
            return Err(bad(format_args!("a procedure named {name:?} is already registered")));
        }
        plan.procedures.insert(name.to_owned(), (procedure, Context::new(context)));
        plan.params.note("a procedure", &[Way::Alone, Way::Node, Way::BesideFile]);
        Ok(())
    };
    // SAFETY: the rules.
    unsafe { planning(options, |plan| add(plan, string(name, "name")?)) }
}

/// In a procedure: appends a copy of these bytes to its reply.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn quorate_reply(con: *mut Con, bytes: *const c_void, size: usize) -> c_int {
    border(|| {
        // SAFETY: the rules.
        let (given, bytes) = unsafe { (object(con)?, array(bytes.cast::<u8>(), size, "bytes")?) };
        if RUNNING.get() != Some(con) {
            return Err(Failure::misuse(
                "quorate_reply can only be called in a procedure, on the connection that was \
                 passed to it",
            ));
        }
        given.with(|con| {
            let (total, limit_bytes) = ((con.reply.len() + size) as u64, CALL_BYTES_CEILING as u64);
            if total > limit_bytes {
                let why = CallError::TooLarge { what: "the reply", bytes: total, limit_bytes };
                return Err(Failure::from(why)).inspect_err(|why| con.spoil(why));
            }
            con.reply.extend_from_slice(bytes);
            Ok(QUORATE_OK)
        })
    })
}

/// Runs a procedure on the leader, between transactions, and waits until its writes are visible
/// here. `limit_ms` bounds both the wait and the run; 0 leaves their defaults. `reply` may be null;
/// its bytes are valid until the next `quorate_call`. `quorate_last_commit` has the receipt.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn quorate_call(
    con: *mut Con,
    name: *const c_char,
    arguments: *const c_void,
    size: usize,
    limit_ms: u32,
    reply: *mut CValue,
) -> c_int {
    border(|| {
        // SAFETY: the rules.
        let (reply, con, name, arguments) = unsafe {
            let reply = Out::optional(reply);
            reply.set(CValue::null());
            (
                reply,
                object(con)?,
                string(name, "name")?,
                array(arguments.cast(), size, "arguments")?,
            )
        };
        if RUNNING.get().is_some() {
            return Err(Failure::misuse("quorate_call cannot be used in a procedure")
                .advise("Call the other procedure's function directly"));
        }
        let mut options = CallOptions::default().max_bytes(CALL_BYTES_CEILING);
        (options.limit, options.run_limit) = (limit(limit_ms), limit(limit_ms));
        con.with(|con| {
            let called = con.idle()?.call(name, arguments, options);
            con.set_receipt(match &called {
                Ok(result) => Receipt::new(result.index.0, None),
                Err(CallError::ResultLost { index }) => Receipt::new(index.0, None),
                Err(CallError::InDoubt(id)) => Receipt::new(0, Some(*id)),
                Err(CallError::Commit(error)) => Receipt::of(Err(error)),
                Err(_) => Receipt::default(),
            });
            con.reply = called?.bytes;
            reply.set(CValue::borrowed(QUORATE_BYTES, &con.reply));
            Ok(QUORATE_OK)
        })
    })
}
