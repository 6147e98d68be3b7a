//! `MCO_RET`. A [`Failure`] here has such a number, or a negative one of `quorate.h`.

use std::ffi::c_int;
use std::fmt::Display;
use std::io::{self, Write as _};

use quorate::forks::locks::Mutex;

use crate::border::border;
use crate::results::{self, Answer, Failure};

pub(super) const S_OK: c_int = 0;
pub(super) const S_NOTFOUND: c_int = 4;
pub(super) const S_CURSOR_END: c_int = 5;
pub(super) const S_DUPLICATE: c_int = 7;
pub(super) const S_EVENT_RELEASED: c_int = 8;
pub(super) const E_CORE: c_int = 49;
pub(super) const E_INVALID_HANDLE: c_int = 50;
pub(super) const E_NOMEM: c_int = 51;
pub(super) const E_ACCESS: c_int = 52;
pub(super) const E_TRANSACT: c_int = 53;
pub(super) const E_INDEXLIMIT: c_int = 54;
pub(super) const E_UNSUPPORTED: c_int = 56;
pub(super) const E_EMPTYOPTIONAL: c_int = 57;
pub(super) const E_CURSOR_INVALID: c_int = 59;
pub(super) const E_CURSOR_MISMATCH: c_int = 60;
pub(super) const E_CURSOR_CLOSED: c_int = 61;
pub(super) const E_DELETED: c_int = 62;
pub(super) const E_LONG_TRANSACTION: c_int = 63;
pub(super) const E_INSTANCE_DUPLICATE: c_int = 64;
pub(super) const E_UPGRADE_FAILED: c_int = 65;
pub(super) const E_NOINSTANCE: c_int = 66;
pub(super) const E_OPENED_SESSIONS: c_int = 67;
pub(super) const E_SESLIMIT: c_int = 68;
pub(super) const E_ILLEGAL_PARAM: c_int = 69;
pub(super) const E_WRITE_STREAM: c_int = 70;
pub(super) const E_READ_STREAM: c_int = 71;
pub(super) const E_LOAD_DICT: c_int = 72;
pub(super) const E_LOAD_DATA: c_int = 73;
pub(super) const E_CONFLICT: c_int = 87;
pub(super) const E_IN_DOUBT: c_int = 99;
pub(super) const E_DISK: c_int = 100;
pub(super) const E_NW: c_int = 300;
pub(super) const E_CLUSTER: c_int = 900;
pub(super) const E_CLUSTER_NOT_INITIALIZED: c_int = 901;
pub(super) const E_CLUSTER_INVALID_PARAMETER: c_int = 902;
pub(super) const E_CLUSTER_STOPPED: c_int = 903;
pub(super) const E_CLUSTER_NOQUORUM: c_int = 905;
pub(super) const E_CLUSTER_BUSY: c_int = 906;
pub(super) const E_CLUSTER_INCOMPATIBLE_MODE: c_int = 907;
pub(super) const ERR_DB: c_int = 100_000;
pub(super) const ERR_TRN: c_int = 110_000;

static HANDLER: Mutex<Option<extern "C" fn(c_int)>> = Mutex::new(None);

#[unsafe(no_mangle)]
extern "C" fn quorate_mco_error_set_handler(handler: Option<extern "C" fn(c_int)>) {
    *HANDLER.lock() = handler;
}

/// Runs the body of a function, and returns its `MCO_RET`.
#[inline(always)]
pub(super) fn call(body: impl FnOnce() -> Answer) -> c_int {
    let result = border(|| body().map_err(Failure::for_mco));
    if result < 0 { translated(result) } else { result }
}

#[cold]
fn translated(result: c_int) -> c_int {
    let told = |fatal, code| {
        let handler = *HANDLER.lock();
        handler.inspect(|handler| handler(fatal));
        code
    };
    match result {
        results::QUORATE_MISUSE | results::QUORATE_FORKED => told(ERR_DB, E_INVALID_HANDLE),
        results::QUORATE_NO_TRANSACTION => told(ERR_TRN, E_INVALID_HANDLE),
        results::QUORATE_INTERNAL => told(ERR_DB, E_CORE),
        results::QUORATE_BAD_VALUE | results::QUORATE_BAD_OPTION => E_ILLEGAL_PARAM,
        results::QUORATE_DUPLICATE => S_DUPLICATE,
        results::QUORATE_GONE => E_DELETED,
        results::QUORATE_READ_ONLY | results::QUORATE_DENIED => E_ACCESS,
        results::QUORATE_CONFLICT | results::QUORATE_SNAPSHOT_TOO_OLD => E_CONFLICT,
        results::QUORATE_FENCED => E_CONFLICT,
        results::QUORATE_FULL | results::QUORATE_TOO_LARGE => E_NOMEM,
        results::QUORATE_EXPIRED | results::QUORATE_SNAPSHOT_ENDED => E_LONG_TRANSACTION,
        results::QUORATE_NO_QUORUM => E_CLUSTER_NOQUORUM,
        results::QUORATE_NOT_FRESH | results::QUORATE_TOO_OLD => E_CLUSTER_NOQUORUM,
        results::QUORATE_NOT_STORED => E_DISK,
        results::QUORATE_IN_DOUBT => E_IN_DOUBT,
        results::QUORATE_STOPPED => E_CLUSTER_STOPPED,
        results::QUORATE_BUSY => E_SESLIMIT,
        results::QUORATE_UNKNOWN_NAME | results::QUORATE_UNSUPPORTED => E_UNSUPPORTED,
        _ => E_CORE,
    }
}

#[cold]
pub(super) fn refused(code: c_int, what: impl Display) -> Failure {
    Failure::new(code, format_args!("{what}; nothing was changed"))
}

/// Logs a warning and prints it, because a program for `mco.h` sets up no log.
pub(super) fn warn_aloud(text: &str) {
    tracing::warn!("{text}");
    let _ = writeln!(io::stderr(), "quorate: {text}");
}
