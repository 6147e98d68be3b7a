//! `mco_runtime_setoption`. Most of the vendor's options choose between behaviours of which Quorate
//! has one, so only the value that names it is accepted.

use std::ffi::c_int;
use std::sync::atomic::{AtomicBool, AtomicU32, Ordering::Relaxed};

use super::codes::{E_ILLEGAL_PARAM, E_UNSUPPORTED, S_OK, call, refused, warn_aloud};
use crate::results::Answer;

/// `QUORATE_MCO_DETACHED_WRITES`.
const DETACHED_WRITES: c_int = 1000;
const DETACHED_WRITES_VARIABLE: &str = "QUORATE_DETACHED_WRITES";

static HAS_DETACHED_WRITES: AtomicBool = AtomicBool::new(false);

/// In the order of `mco.h`: each option's name, the value that holds here, and the reason.
const FIXED: [(&str, Option<c_int>, &str); 9] = [
    ("MCO_RT_OPTION_EXTHEAPS", Some(0), "the library allocates its own memory"),
    ("MCO_RT_OPTION_DB_SAVE_CRC", Some(1), "an image always has checksums"),
    ("MCO_RT_OPTION_MARK_LAST_OBJ", Some(0), "there is no transaction logging for applications"),
    ("MCO_RT_CRC_ALGORITHM", None, "all files use CRC-32C"),
    ("MCO_RT_MAX_PATRICIA_DEPTH", None, "a patricia index has no depth limit"),
    ("MCO_RT_MAX_DYNAMIC_PIPES", Some(0), "there are no pipe devices"),
    ("MCO_RT_OPTION_CLASS_LOAD_MERGE", Some(0), "there is no mco_class_load"),
    (
        "MCO_RT_OPTION_DATETIME_PRECISION",
        Some(1_000_000_000),
        "expiry, SQL and other languages read a datetime as nanoseconds",
    ),
    ("MCO_RT_OPTION_UNIX_SHM_MASK", Some(0o600), "named memory is for one user, as with 0600"),
];

#[unsafe(no_mangle)]
extern "C" fn quorate_mco_runtime_setoption(option: c_int, value: c_int) -> c_int {
    /// A bit for each option of `FIXED`, and one for all others.
    static WARNED: AtomicU32 = AtomicU32::new(0);
    call(|| {
        // Programs seldom look at this result.
        set(option, value).inspect_err(|why| {
            let bit = 1 << option.unsigned_abs().min(FIXED.len() as u32);
            if WARNED.fetch_or(bit, Relaxed) & bit == 0 {
                warn_aloud(why.message());
            }
        })
    })
}

fn set(option: c_int, value: c_int) -> Answer {
    if option == DETACHED_WRITES {
        if !matches!(value, 0 | 1) {
            return Err(refused(E_ILLEGAL_PARAM, "QUORATE_MCO_DETACHED_WRITES must be 0 or 1"));
        }
        HAS_DETACHED_WRITES.store(value == 1, Relaxed);
        return Ok(S_OK);
    }
    match usize::try_from(option).ok().and_then(|at| FIXED.get(at)) {
        Some((_, held, _)) if *held == Some(value) => Ok(S_OK),
        Some((name, _, why)) => {
            Err(refused(E_UNSUPPORTED, format_args!("cannot set {name}: {why}")))
        }
        None => Err(refused(E_ILLEGAL_PARAM, format_args!("there is no runtime option {option}"))),
    }
}

/// Whether a detached node takes writes. The variable wins, as `QUORATE_OPTIONS` does.
pub(super) fn has_detached_writes() -> Answer<bool> {
    match std::env::var_os(DETACHED_WRITES_VARIABLE).unwrap_or_default().as_encoded_bytes() {
        b"" => Ok(HAS_DETACHED_WRITES.load(Relaxed)),
        b"0" => Ok(false),
        b"1" => Ok(true),
        _ => {
            Err(refused(E_ILLEGAL_PARAM, format_args!("{DETACHED_WRITES_VARIABLE} must be 0 or 1")))
        }
    }
}
