//! Lets tests refuse the store's requests for addresses and memory, as a system under a limit does.
//!
//! Every reservation and mapping calls [`ask`] first. The choice holds for the whole process, as a
//! limit does, so such a test needs a process of its own.

use std::io;
#[cfg(feature = "planted-bugs")]
use std::{ops::Range, sync::atomic::AtomicU64, sync::atomic::Ordering::SeqCst};

#[cfg(feature = "planted-bugs")]
static REQUESTS: AtomicU64 = AtomicU64::new(0);

/// The start and the end of the refused requests.
#[cfg(feature = "planted-bugs")]
static REFUSED: [AtomicU64; 2] = [const { AtomicU64::new(0) }; 2];

/// Refuses these requests of the process, counted from now. Gives the number of requests since the
/// last call.
#[cfg(feature = "planted-bugs")]
pub fn refuse_memory(requests: Range<u64>) -> u64 {
    REFUSED[1].store(0, SeqCst);
    let count = REQUESTS.swap(0, SeqCst);
    REFUSED[0].store(requests.start, SeqCst);
    REFUSED[1].store(requests.end, SeqCst);
    count
}

/// Fails if a test refuses this request.
#[inline]
pub(crate) fn ask() -> io::Result<()> {
    #[cfg(feature = "planted-bugs")]
    if (REFUSED[0].load(SeqCst)..REFUSED[1].load(SeqCst)).contains(&REQUESTS.fetch_add(1, SeqCst)) {
        return Err(nix::Error::ENOMEM.into());
    }
    Ok(())
}
