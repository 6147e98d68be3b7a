//! Signals as requests to a service.

use std::{io, thread};

use signal_hook::consts::{SIGHUP, SIGINT, SIGTERM};
use signal_hook::iterator;

/// What a signal asks for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Request {
    /// SIGTERM or SIGINT: end in order.
    Stop,
    /// SIGHUP: read certificates and secrets again.
    Reload,
}

/// Passes signals on until it is dropped.
#[derive(Debug)]
pub(crate) struct Signals(iterator::Handle);

impl Signals {
    /// Calls `obey` for each signal, in a thread of its own. The next signal waits for its return.
    pub(crate) fn catch(mut obey: impl FnMut(Request) + Send + 'static) -> io::Result<Self> {
        let mut signals = iterator::Signals::new([SIGTERM, SIGINT, SIGHUP])?;
        let handle = signals.handle();
        thread::Builder::new().name("quorate-signals".into()).spawn(move || {
            for signal in &mut signals {
                obey(if signal == SIGHUP { Request::Reload } else { Request::Stop });
            }
        })?;
        Ok(Self(handle))
    }
}

impl Drop for Signals {
    fn drop(&mut self) {
        self.0.close();
    }
}
