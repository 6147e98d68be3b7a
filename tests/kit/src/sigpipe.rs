//! Gives a node's process the disposition of SIGPIPE that a C program has.

#![allow(unsafe_code)] // only the C library can change a disposition

use nix::sys::signal::{SigHandler, Signal, signal};

/// Lets SIGPIPE end this process. Rust's runtime ignores the signal, which would hide a write that
/// raises it.
pub fn restore_default() {
    // SAFETY: the default disposition runs no code of this program.
    unsafe { signal(Signal::SIGPIPE, SigHandler::SigDfl) }.expect("SIGPIPE is a valid signal");
}
