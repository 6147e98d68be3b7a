//! Whether the other nodes can reach this one, as far as addresses tell.
//!
//! A machine may resolve its own name differently than other machines do: the installers of Debian
//! and Ubuntu map it to `127.0.1.1` in `/etc/hosts`. A node that listens there waits forever for
//! nodes on other machines, although every node list looks right. So the node resolves the other
//! nodes' addresses, and warns.

use std::net::SocketAddr;

use quorate_forks::Thread;
use tracing::{dispatcher, warn};

use super::listener::Listener;
use super::socket::{Target, resolve};
use crate::address::Address;

/// Warns if this node listens only on loopback while another node is on another machine.
pub(super) fn check(listener: &Listener, nodes: &[Option<Address>]) {
    let mut own = listener.addresses().peekable();
    if own.peek().is_none() || !own.all(|address| address.ip().is_loopback()) {
        return;
    }
    let far: Vec<Address> =
        nodes.iter().flatten().filter(|address| !address.is_local()).cloned().collect();
    if far.is_empty() {
        return;
    }
    let at = listener.to_string();
    look_aside(move || warn_of(&far, &at));
}

/// Runs a name lookup for a warning on its own thread, which logs to the calling thread's
/// subscriber. If no thread can be started, only the warning is lost.
pub(crate) fn look_aside(look: impl FnOnce() + Send + 'static) {
    let log = dispatcher::get_default(Clone::clone);
    let look = move || dispatcher::with_default(&log, look);
    let _ = Thread::named("quorate-resolve").spawn(look);
}

fn warn_of(nodes: &[Address], at: &str) {
    let is_far = |address: &SocketAddr| !address.ip().is_loopback();
    let found = nodes.iter().find_map(|node| {
        let mut targets = resolve(node).ok()?.into_iter().filter_map(Target::socket_addr);
        Some((node, targets.find(is_far)?))
    });
    if let Some((node, address)) = found {
        warn!(
            listens = at, %node, %address,
            "nodes on other machines cannot connect: this node listens only on loopback. Set a \
             listen address such as 0.0.0.0:PORT (ClusterParams::with_listen, listen= in Python), \
             or fix how its host name resolves"
        );
    }
}
