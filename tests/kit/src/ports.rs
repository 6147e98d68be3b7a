//! Free ports on loopback, for nodes: they must know each other's addresses before they listen.
//! A server that can report its address binds port 0 instead.

use std::net::{Ipv4Addr, TcpListener};
use std::ops::Range;
use std::sync::atomic::{AtomicU32, Ordering};

/// The system never assigns these by itself, to an outgoing connection or to a socket on port 0.
/// So a port stays free while its node is down.
const PORTS: Range<u32> = 10_000..30_000;

/// Neighbouring ports that were free a moment ago. Each process starts its search at another port,
/// and goes on from there with every call, so tests that run at once get different ones.
///
/// # Panics
///
/// If no such ports are free.
pub fn free_ports(count: usize) -> Vec<u16> {
    static TRIED: AtomicU32 = AtomicU32::new(0);
    let (begin, count) = (std::process::id().wrapping_mul(64), count as u32);
    let is_free = |port: &u16| TcpListener::bind((Ipv4Addr::LOCALHOST, *port)).is_ok();
    let mut candidates = PORTS.map(|_| {
        let offset = begin.wrapping_add(TRIED.fetch_add(count, Ordering::Relaxed));
        let first = PORTS.start + offset % (PORTS.end - PORTS.start);
        (first..first + count).map(|port| port as u16).collect::<Vec<_>>()
    });
    candidates.find(|ports| ports.iter().all(is_free)).expect("some ports on loopback are free")
}

/// [`free_ports`] as addresses, such as `127.0.0.1:10064`.
pub fn free_addresses(count: usize) -> Vec<String> {
    free_ports(count).iter().map(|port| format!("127.0.0.1:{port}")).collect()
}
