//! Free ports on loopback, for nodes: they must know each other's addresses before they listen.
//! A server that can report its address binds port 0 instead.

use std::collections::VecDeque;
use std::net::{Ipv4Addr, TcpListener, UdpSocket};
use std::ops::Range;

use parking_lot::Mutex;

/// The system never assigns these by itself, to an outgoing connection or to a socket on port 0.
/// So a port stays free while its node is down.
const PORTS: Range<u16> = 10_000..30_000;

/// A process reserves this many ports at a time.
const BLOCK: u16 = 100;

/// A long run gives back its oldest blocks, whose nodes have ended long ago.
const BLOCKS_HELD_MAX: usize = 50;

/// The ports that no other test gets while this process lives.
struct Reserved {
    /// A UDP socket on the first port of each block. It keeps other processes from taking the
    /// block, and leaves the TCP port free.
    claims: VecDeque<UdpSocket>,
    /// What is left of the newest block.
    unused: Range<u16>,
}

/// Neighbouring ports that were free a moment ago. Tests that run at once get different ones, also
/// in different processes.
///
/// # Panics
///
/// If no such ports are free, or `count` is above 100.
pub fn free_ports(count: usize) -> Vec<u16> {
    static RESERVED: Mutex<Reserved> =
        Mutex::new(Reserved { claims: VecDeque::new(), unused: 0..0 });
    assert!(count <= usize::from(BLOCK), "{count} ports are more than a block");
    let is_free = |port: &u16| TcpListener::bind((Ipv4Addr::LOCALHOST, *port)).is_ok();
    let mut reserved = RESERVED.lock();
    let mut candidates = PORTS.map(|_| reserved.take(count));
    candidates.find(|ports| ports.iter().all(is_free)).expect("some ports on loopback are free")
}

impl Reserved {
    fn take(&mut self, count: usize) -> Vec<u16> {
        if self.unused.len() < count {
            self.claim_block();
        }
        self.unused.by_ref().take(count).collect()
    }

    fn claim_block(&mut self) {
        let starts = PORTS.step_by(BLOCK.into());
        let blocks = starts.len();
        // Processes begin at different blocks, so that a port is not used again at once.
        let passed = match self.claims.back() {
            Some(_) => usize::from((self.unused.end - PORTS.start) / BLOCK),
            None => std::process::id() as usize % blocks,
        };
        let claim = |start| Some((start, UdpSocket::bind((Ipv4Addr::LOCALHOST, start)).ok()?));
        let claimed = starts.cycle().skip(passed).take(blocks).find_map(claim);
        let (start, socket) = claimed.expect("some block of ports on loopback is not reserved");
        self.unused = start..start + BLOCK;
        self.claims.push_back(socket);
        if self.claims.len() > BLOCKS_HELD_MAX {
            self.claims.pop_front();
        }
    }
}

/// [`free_ports`] as addresses, such as `127.0.0.1:10064`.
pub fn free_addresses(count: usize) -> Vec<String> {
    free_ports(count).iter().map(|port| format!("127.0.0.1:{port}")).collect()
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    /// Both begin at the same block, as two processes can.
    #[test]
    fn two_holders_never_get_the_same_port_though_nobody_listens() {
        let mut holders = [(); 2].map(|()| Reserved { claims: VecDeque::new(), unused: 0..0 });
        let ports: Vec<u16> = (0..200).flat_map(|turn| holders[turn % 2].take(3)).collect();
        assert_eq!(BTreeSet::from_iter(&ports).len(), 600);
    }
}
