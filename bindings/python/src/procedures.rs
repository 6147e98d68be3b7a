//! Procedures in Python: functions that a node has under a name, and that the leader runs.
//!
//! The engine lends a procedure its transaction for the duration of the call, but Python may keep
//! an object for any time. So the Python object does not hold the transaction. It stays in a
//! thread-local slot of the procedure's thread, and each use fetches it there.

#![allow(unsafe_code, reason = "the slot's macro, and the thread state that outlives a call")]

use std::cell::{Cell, OnceCell};
use std::pin::Pin;
use std::sync::Arc;
use std::task::Context;
use std::thread;
use std::time::{Duration, Instant};

use pyo3::ffi::{PyGILState_Ensure, PyGILState_Release, PyGILState_STATE};
use pyo3::prelude::*;
use pyo3::types::{PyBytes, PyWeakrefMethods, PyWeakrefReference};
use quorate::{CallContext, CallError, CallHandle, CallResult, Error, TransactionId};
use scoped_tls_hkt::scoped_thread_local;

use crate::database::Database;
use crate::hindrances::{LOOK_EVERY, Probe};
use crate::in_place;
use crate::shortcuts::call_unwinding;
use crate::transaction::Transaction;
use crate::waiting::{GOES_ON, attached, sleep_for_good};
use crate::wakeups::Bell;

scoped_thread_local!(
    /// The transaction of the procedure that runs in this thread.
    static LENT: for<'a> &'a quorate::Transaction<'a>
);

/// Runs `work` in the transaction that was lent to this thread.
///
/// # Panics
///
/// If no transaction was lent. The caller knows a lent transaction's thread, and checks it first.
pub(crate) fn in_lent<R>(work: impl FnOnce(&quorate::Transaction<'_>) -> R) -> R {
    LENT.with(work)
}

/// True in a thread that runs a procedure.
pub(crate) fn is_one_running() -> bool {
    LENT.is_set()
}

/// Lets every node call `run(name, transaction, arguments)`, which takes and returns bytes, by this
/// name. The database keeps `run`.
pub(crate) fn register(
    (database, inner): (&Bound<'_, Database>, &quorate::Database),
    name: String,
    probe: Arc<Probe>,
) -> PyResult<()> {
    // The engine's database owns the procedure, which must not keep Python's database alive.
    let database = PyWeakrefReference::new(database)?.unbind();
    inner.register(&name.clone(), move |tx, arguments, context| {
        let _watched = probe.watch(context);
        let run = |py: Python<'_>| {
            context.restart_limit();
            KeptState::keep(py);
            let database = database.bind(py).upgrade_as::<Database>().ok()??;
            let answer = call(&database, &name, tx, arguments, context);
            // An error while the node closes is caused by the closing, not by the procedure.
            let is_told = answer.is_ok() || database.get().is_open();
            is_told.then(|| answer.map_err(|raised| raised.to_string()))
        };
        match LENT.set(tx, || attached(run)) {
            Some(Some(answer)) => answer.map_err(Error::application),
            Some(None) => {
                thread::sleep(CLOSING);
                Err(Error::application("the node that ran it was closed"))
            }
            None => sleep_for_good(), // the program ends
        }
    });
    Ok(())
}

/// Keeps Python's state of this thread until the thread ends. Python would make and free it at each
/// call, with a mapping of memory for its frames, which takes longer than a short procedure.
struct KeptState(PyGILState_STATE);

impl KeptState {
    fn keep(_attached: Python<'_>) {
        thread_local!(static KEPT: OnceCell<KeptState> = const { OnceCell::new() });
        thread_local!(static HAS_RUN: Cell<bool> = const { Cell::new(false) });
        if in_place::is_running() {
            return; // the state belongs to Python's thread, which frees it before `KEPT` is dropped
        }
        if !HAS_RUN.replace(true) {
            return; // in a database alone, the thread may end after one call
        }
        // SAFETY: the thread is attached, so this only counts one more user of its state.
        let count = || KeptState(unsafe { PyGILState_Ensure() });
        KEPT.with(|kept| _ = kept.get_or_init(count));
    }
}

impl Drop for KeptState {
    fn drop(&mut self) {
        // SAFETY: this undoes `keep`, in its thread and attached as it was there. `attached` is a
        // user of the state too, and frees it. An interpreter that has ended has freed it already.
        attached(|_| unsafe { PyGILState_Release(self.0) });
    }
}

/// Starts a call in a cluster and waits for it in this thread, checking for Ctrl-C. Starting a
/// thread for each call would take as long as the call. `meanwhile` gets its id now and then.
pub(crate) fn wait(
    py: Python<'_>,
    start: impl FnOnce() -> CallHandle + Send,
    mut meanwhile: impl FnMut(TransactionId) -> PyResult<()>,
) -> PyResult<Result<CallResult, CallError>> {
    let (mut handle, bell) = (py.detach(start), Bell::new());
    loop {
        let poll = |context: &mut Context<'_>| Pin::new(&mut handle).poll(context);
        match bell.until(py, Some(Instant::now() + LOOK_EVERY), poll) {
            Ok(Some(called)) => return Ok(called),
            Ok(None) => handle.id().map_or(Ok(()), &mut meanwhile)?,
            Err(interrupted) => {
                interrupted.add_note(py, GOES_ON)?;
                return Err(interrupted);
            }
        }
    }
}

/// How long the listener of a closed database may take to end. After that a procedure's answer goes
/// nowhere. An earlier error would answer the call, and the next leader would not run it.
const CLOSING: Duration = Duration::from_secs(3);

fn call(
    database: &Bound<'_, Database>,
    name: &str,
    tx: &quorate::Transaction<'_>,
    arguments: &[u8],
    context: &CallContext<'_>,
) -> PyResult<Vec<u8>> {
    struct Loan<'py>(Bound<'py, Transaction>);
    impl Drop for Loan<'_> {
        fn drop(&mut self) {
            self.0.get().take_back();
        }
    }
    let py = database.py();
    let lent = Transaction::lend(py, database.clone().unbind(), tx, context.time_ms())?;
    let lent = Loan(Bound::new(py, lent)?);
    let run = database.get().procedures.get().expect("it is kept before a name is registered");
    let (run, arguments) = (run.bind(py), PyBytes::new(py, arguments));
    let answer = if in_place::is_running() {
        in_place::isolated(py, |enter| call_unwinding(enter, (run, name, &lent.0, arguments)))
    } else {
        call_unwinding(run, (name, &lent.0, arguments))
    };
    answer?.extract()
}
