//! A wire for one connection of a guest, which records the node's bytes and can lose a commit or
//! its answer.

use std::sync::{Arc, Mutex};
use std::thread;
use std::time::Duration;

use quorate_kit::{Direction, Relay};

/// The node gets a commit with this text in it, and the guest hears nothing more.
pub(super) const ANSWER_LOST: &str = "the answer is lost";

/// The node does not get a commit with this text in it, and the guest hears nothing more.
pub(super) const COMMIT_LOST: &str = "the commit is lost";

/// From this text on, a megabyte a second reaches the node.
pub(super) const SLOW: &str = "the wire is slow";

/// See the module. Dropping it breaks the connection.
pub(super) struct Wire {
    pub(super) relay: Relay,
    state: Arc<Mutex<State>>,
}

#[derive(Default)]
struct State {
    from_node: Vec<u8>,
    from_guest: Vec<u8>,
    is_deaf: bool,
    is_slow: bool,
}

fn has(bytes: &[u8], text: &str) -> bool {
    bytes.windows(text.len()).any(|window| window == text.as_bytes())
}

impl Wire {
    pub(super) fn to(target: &str) -> Self {
        let state = Arc::<Mutex<State>>::default();
        let shared = Arc::clone(&state);
        let relay = Relay::filtered(target, move |direction, bytes| {
            let mut state = shared.lock().unwrap();
            if direction == Direction::FromTarget {
                state.from_node.extend(bytes);
                return !state.is_deaf;
            }
            if state.is_slow {
                drop(state);
                thread::sleep(Duration::from_micros(bytes.len() as u64));
                return true;
            }
            state.from_guest.extend(bytes);
            let is_commit_lost = has(&state.from_guest, COMMIT_LOST);
            state.is_slow = has(&state.from_guest, SLOW);
            state.is_deaf = is_commit_lost || has(&state.from_guest, ANSWER_LOST);
            !is_commit_lost
        });
        Self { relay, state }
    }

    /// True if the node has sent this text.
    pub(super) fn carried(&self, text: &str) -> bool {
        has(&self.state.lock().unwrap().from_node, text)
    }

    /// True once a commit or its answer is lost.
    pub(super) fn has_lost(&self) -> bool {
        self.state.lock().unwrap().is_deaf
    }
}
