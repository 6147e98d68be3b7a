//! A wire for one connection of a guest, which records the node's bytes and can lose a commit or
//! its answer.

use std::io::{Read, Write};
use std::net::{Shutdown, TcpListener, TcpStream};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};
use std::thread;
use std::time::Duration;

/// The node gets a commit with this text in it, and the guest hears nothing more.
pub(super) const ANSWER_LOST: &str = "the answer is lost";

/// The node does not get a commit with this text in it, and the guest hears nothing more.
pub(super) const COMMIT_LOST: &str = "the commit is lost";

/// From this text on, a megabyte a second reaches the node.
pub(super) const SLOW: &str = "the wire is slow";

#[derive(Default)]
struct State {
    from_node: Mutex<Vec<u8>>,
    is_deaf: AtomicBool,
    streams: Mutex<Vec<TcpStream>>,
}

/// See the module. Dropping it breaks the connection.
pub(super) struct Relay {
    pub(super) addr: String,
    state: Arc<State>,
}

fn has(bytes: &[u8], text: &str) -> bool {
    bytes.windows(text.len()).any(|window| window == text.as_bytes())
}

impl Relay {
    pub(super) fn to(target: &str) -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let relay =
            Self { addr: listener.local_addr().unwrap().to_string(), state: Arc::default() };
        let (state, target) = (Arc::clone(&relay.state), target.to_owned());
        thread::spawn(move || {
            let (guest, node) = (listener.accept().unwrap().0, TcpStream::connect(target).unwrap());
            drop(listener);
            state
                .streams
                .lock()
                .unwrap()
                .extend([&guest, &node].map(|one| one.try_clone().unwrap()));
            thread::scope(|scope| {
                scope.spawn(|| {
                    pump(&node, &guest, |bytes| {
                        state.from_node.lock().unwrap().extend(bytes);
                        !state.is_deaf.load(Ordering::SeqCst)
                    });
                });
                let (mut said, mut is_slow) = (Vec::new(), false);
                pump(&guest, &node, |bytes| {
                    if is_slow {
                        thread::sleep(Duration::from_micros(bytes.len() as u64));
                        return true;
                    }
                    said.extend(bytes);
                    is_slow = has(&said, SLOW);
                    let is_deaf = has(&said, ANSWER_LOST) || has(&said, COMMIT_LOST);
                    state.is_deaf.store(is_deaf, Ordering::SeqCst);
                    !has(&said, COMMIT_LOST)
                });
            });
        });
        relay
    }

    /// True if the node has sent this text.
    pub(super) fn carried(&self, text: &str) -> bool {
        has(&self.state.from_node.lock().unwrap(), text)
    }

    /// True once a commit or its answer is lost.
    pub(super) fn has_lost(&self) -> bool {
        self.state.is_deaf.load(Ordering::SeqCst)
    }
}

impl Drop for Relay {
    fn drop(&mut self) {
        for stream in self.state.streams.lock().unwrap().iter() {
            let _ = stream.shutdown(Shutdown::Both);
        }
    }
}

fn pump(mut from: &TcpStream, mut to: &TcpStream, mut passes: impl FnMut(&[u8]) -> bool) {
    let _ = to.set_nodelay(true);
    let mut bytes = vec![0; 1 << 16];
    while let Ok(length @ 1..) = from.read(&mut bytes) {
        if passes(&bytes[..length]) && to.write_all(&bytes[..length]).is_err() {
            break;
        }
    }
    let _ = to.shutdown(Shutdown::Both);
}
