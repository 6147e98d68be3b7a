//! A link that can break without root: a relay at a node's address, which can hold all bytes back.
//!
//! A node dials only nodes with lower ids. So the relay in front of the last node but one carries
//! exactly one link.

use std::io::{self, Read as _, Write as _};
use std::net::{Shutdown, TcpListener, TcpStream};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;
use std::time::Duration;

/// The node behind the relay. Its link to the next node can break.
pub(crate) const RELAYED: usize = 1;

/// The switch of a relay. The relay's threads end with this process.
#[derive(Clone, Debug, Default)]
pub(crate) struct Link {
    is_broken: Arc<AtomicBool>,
}

impl Link {
    /// Passes connections to `address` on to `behind`.
    pub(crate) fn start(address: &str, behind: String) -> io::Result<Link> {
        let (listener, link) = (TcpListener::bind(address)?, Link::default());
        let relay = link.clone();
        thread::spawn(move || {
            for near in listener.incoming().flatten() {
                // If the node is down, the caller's connection closes and it dials again.
                let _ = TcpStream::connect(&behind).and_then(|far| relay.join(near, far));
            }
        });
        Ok(link)
    }

    pub(crate) fn set_broken(&self, is_broken: bool) {
        self.is_broken.store(is_broken, Ordering::Relaxed);
    }

    fn join(&self, near: TcpStream, far: TcpStream) -> io::Result<()> {
        for (from, to) in [(near.try_clone()?, far.try_clone()?), (far, near)] {
            to.set_nodelay(true)?;
            let link = self.clone();
            thread::spawn(move || link.carry(from, to));
        }
        Ok(())
    }

    fn carry(&self, mut from: TcpStream, mut to: TcpStream) {
        let mut buffer = vec![0; 1 << 16];
        loop {
            let length = from.read(&mut buffer).unwrap_or(0);
            while self.is_broken.load(Ordering::Relaxed) {
                thread::sleep(Duration::from_millis(10));
            }
            if length == 0 || to.write_all(&buffer[..length]).is_err() {
                let _ = to.shutdown(Shutdown::Both); // fails if it is closed already
                return;
            }
        }
    }
}
