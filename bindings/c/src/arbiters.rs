//! The arbiter of a pair: a server's address, or the program's tie-breaker.

use std::ffi::{c_char, c_int, c_void};
use std::io;

use quorate::settings::Way;
use quorate::{Arbiter, ClusterError, ReloadError, TieBreaker};

use crate::border::{border, on_helper_thread};
use crate::database::Db;
use crate::errors::worded;
use crate::gate::{Context, Gate};
use crate::objects::object;
use crate::options::{Options, Plan, planning};
use crate::pointers::{null, string};
use crate::results::{Answer, QUORATE_BAD_OPTION, QUORATE_OK, QUORATE_STOPPED};

/// Copies a tie-breaker's content to `buffer`, whose `room` is at least 4096 bytes. Returns the
/// content's size, which is 0 if it was never written, or a negative errno.
pub type OnRead =
    Option<unsafe extern "C" fn(buffer: *mut c_void, room: usize, context: *mut c_void) -> c_int>;

/// Replaces the content by `wanted` if it equals `expected`, in one atomic step for both machines.
/// Returns 1 once `wanted` is durable, 0 if the content was different, or a negative errno.
pub type OnSwap = Option<
    unsafe extern "C" fn(
        expected: *const c_void,
        expected_size: usize,
        wanted: *const c_void,
        wanted_size: usize,
        context: *mut c_void,
    ) -> c_int,
>;

/// A whole block of a disk fits.
const ROOM_BYTES: usize = 4096;

/// The program's two functions, neither of which is null.
#[derive(Clone, Copy)]
pub(crate) struct Callbacks {
    read: OnRead,
    swap: OnSwap,
    context: Context,
}

struct Gated {
    callbacks: Callbacks,
    gate: Gate,
}

impl Callbacks {
    pub(crate) fn new(read: OnRead, swap: OnSwap, context: *mut c_void) -> Answer<Self> {
        read.ok_or_else(|| null("read"))?;
        swap.ok_or_else(|| null("swap"))?;
        Ok(Self { read, swap, context: Context::new(context) })
    }

    pub(crate) fn behind(self, gate: &Gate) -> Arbiter {
        Arbiter::tie_breaker(Gated { callbacks: self, gate: gate.clone() })
    }
}

impl TieBreaker for Gated {
    fn read(&self) -> io::Result<Vec<u8>> {
        let Callbacks { read, context, .. } = self.callbacks;
        let read = read.expect("checked by `Callbacks::new`");
        let mut content = vec![0_u8; ROOM_BYTES];
        let buffer = content.as_mut_ptr().cast();
        // SAFETY: the rules.
        let result = self.gate.pass(|| unsafe { read(buffer, ROOM_BYTES, context.pointer()) });
        content.truncate(judge("read", result, ROOM_BYTES)?);
        Ok(content)
    }

    fn compare_and_swap(&self, expected: &[u8], new: &[u8]) -> io::Result<bool> {
        let Callbacks { swap, context, .. } = self.callbacks;
        let swap = swap.expect("checked by `Callbacks::new`");
        // The zero gives even an empty content a true address, which `memcmp` needs.
        let [old_text, new_text] = [expected, new].map(|bytes| [bytes, &[0]].concat());
        let (old_start, new_start) = (old_text.as_ptr().cast(), new_text.as_ptr().cast());
        // SAFETY: the rules.
        let result = self.gate.pass(|| unsafe {
            swap(old_start, expected.len(), new_start, new.len(), context.pointer())
        });
        Ok(judge("swap", result, 1)? == 1)
    }
}

/// A callback's result, if it ran and gave a number from 0 to `most`.
fn judge(name: &str, result: Option<c_int>, most: usize) -> io::Result<usize> {
    let result = result.ok_or_else(|| io::Error::other("the database is closed"))?;
    let why = match usize::try_from(result) {
        Ok(number) if number <= most => return Ok(number),
        Ok(_) => format!("it may return at most {most}, or a negative errno"),
        Err(_) => io::Error::from_raw_os_error(result.saturating_neg()).to_string(),
    };
    Err(io::Error::other(format!("{name} returned {result}: {why}")))
}

/// Gives a pair the application's own tie-breaker in place of the option "arbiter": one register
/// that both machines reach, and that never goes back to an earlier content. A thread of the
/// library reads it once a second, and writes at most 256 bytes once a minute. See
/// operating/pairs.md.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn quorate_options_tie_breaker(
    options: *mut Options,
    read: OnRead,
    swap: OnSwap,
    context: *mut c_void,
) -> c_int {
    let set = |plan: &mut Plan| {
        plan.tie_breaker = Some(Callbacks::new(read, swap, context)?);
        plan.params.note("quorate_options_tie_breaker", &[Way::Node, Way::BesideFile]);
        Ok(())
    };
    // SAFETY: the rules.
    unsafe { planning(options, set) }
}

/// Gives a running node the arbiter at `address`, or none for null, until it is closed. The pair
/// changes over once both nodes have the same; `quorate_status` shows that.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn quorate_set_arbiter(db: *mut Db, address: *const c_char) -> c_int {
    // SAFETY: the rules.
    border(|| unsafe {
        let address = (!address.is_null()).then(|| string(address, "address")).transpose()?;
        set(&*object(db)?.shared()?, address.map(Arbiter::from))
    })
}

/// As `quorate_set_arbiter`, with a tie-breaker. Every tie-breaker's `context` must stay valid
/// until `quorate_close`, also after its replacement.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn quorate_set_tie_breaker(
    db: *mut Db,
    read: OnRead,
    swap: OnSwap,
    context: *mut c_void,
) -> c_int {
    border(|| {
        // SAFETY: the rules.
        let db = unsafe { object(db) }?.shared()?;
        set(&db, Some(Callbacks::new(read, swap, context)?.behind(&db.gate)))
    })
}

fn set(db: &Db, arbiter: Option<Arbiter>) -> Answer {
    let cluster = db.database.cluster().ok_or(ClusterError::Alone)?;
    on_helper_thread(move || {
        cluster.set_arbiter(arbiter).map_err(|error| match error {
            ReloadError::Params(_) => worded(QUORATE_BAD_OPTION, &error),
            _ => worded(QUORATE_STOPPED, &error),
        })
    })?;
    Ok(QUORATE_OK)
}
