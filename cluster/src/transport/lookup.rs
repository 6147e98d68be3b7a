//! Finds where to dial for an address. Names are resolved on a thread of their own, since a name
//! server may take its time.

use std::io;
use std::sync::mpsc::{Receiver, TryRecvError, sync_channel};
use std::task::Poll;

use quorate_consensus::Ticks;
use quorate_engine::released_texts::without_number;
use quorate_forks::Thread;

use super::socket::Target;
use crate::address::Address;

/// How often a pending name resolution is polled, ms.
pub(super) const RESOLVE_POLL_MS: Ticks = 10;

pub(super) type Resolve = fn(&Address) -> io::Result<Vec<Target>>;

/// At most one resolution at a time.
#[derive(Debug, Default)]
pub(super) struct Lookup {
    attempts: usize,
    resolving: Option<Receiver<io::Result<Vec<Target>>>>,
}

impl Lookup {
    /// Forgets the resolution that is under way, because the address has changed.
    pub(super) fn cancel(&mut self) {
        self.resolving = None;
    }

    /// The next target of the address, or why it has none.
    pub(super) fn poll(
        &mut self,
        address: &Address,
        resolve: Resolve,
    ) -> Poll<Result<Target, String>> {
        let resolved = match &self.resolving {
            _ if !matches!(address, Address::Name(..) | Address::Zoned(..)) => resolve(address),
            None => {
                self.begin(address.clone(), resolve);
                return Poll::Pending;
            }
            Some(pending) => match pending.try_recv() {
                Err(TryRecvError::Empty) => return Poll::Pending,
                Err(TryRecvError::Disconnected) => Err(io::ErrorKind::NotFound.into()),
                Ok(resolved) => resolved,
            },
        };
        self.resolving = None;
        self.attempts += 1;
        Poll::Ready(match resolved {
            // A name may lead to several addresses of which the node listens on one.
            Ok(targets) if !targets.is_empty() => {
                Ok(targets[self.attempts % targets.len()].clone())
            }
            Ok(_) => Err("no address".to_owned()),
            Err(error) => Err(without_number(&error)),
        })
    }

    fn begin(&mut self, address: Address, resolve: Resolve) {
        let (sender, receiver) = sync_channel(1);
        let ask = move || {
            let _ = sender.send(resolve(&address)); // the link may be gone
        };
        // Without a thread the sender is gone, which the next poll treats as a failure.
        let _ = Thread::named("quorate-resolve").spawn(ask);
        self.resolving = Some(receiver);
    }
}
