//! The resources that a contender uses while its clients work: the processor time of its processes
//! and of this one (which runs the clients of the other systems), the time of its busiest thread,
//! and the packets and bytes on loopback.
//!
//! The kernel counts packets for all processes together. The idle traffic of all contenders is
//! measured first and subtracted; other programs that use loopback during a turn are counted.

use std::collections::HashMap;
use std::fs;
use std::thread;
use std::time::{Duration, Instant};

use super::distance;
use crate::AnyError;
use crate::clusters::load::Meter;
use crate::machine;

/// The length and the number of the samples of idle traffic. The lowest sample counts, because a
/// burst from another program would otherwise be subtracted from every turn.
const IDLE: Duration = Duration::from_millis(200);
const IDLE_TIMES: usize = 10;

/// The resources used in one turn or several.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Used {
    pub(crate) cpu_us: f64,
    /// The time of the busiest thread of each turn: more processors do not help that thread.
    pub(crate) busiest_us: f64,
    pub(crate) packets: f64,
    /// With the headers of IP and TCP.
    pub(crate) bytes: f64,
}

/// Counts for one contender.
pub(crate) struct Usage {
    processes: Vec<u32>,
    idle_packets_per_s: f64,
    begun: Instant,
    before: Used,
    threads_before: HashMap<u32, u64>,
    pub(crate) used: Used,
}

impl Usage {
    /// Counts for these processes and this one.
    pub(crate) fn of(mut processes: Vec<u32>, idle_packets_per_s: f64) -> Usage {
        processes.push(std::process::id());
        Usage {
            processes,
            idle_packets_per_s,
            begun: Instant::now(),
            before: Used::default(),
            threads_before: HashMap::new(),
            used: Used::default(),
        }
    }

    fn now(&self) -> Result<Used, AnyError> {
        let times_us = self.processes.iter().map(|process| machine::processor_us(*process));
        let cpu_us = times_us.sum::<Result<f64, _>>()?;
        let [bytes, packets] = loopback()?.map(|count| count as f64);
        Ok(Used { cpu_us, busiest_us: 0.0, packets, bytes })
    }

    /// The processor time of each thread of the contender so far, ns.
    fn threads(&self) -> Result<HashMap<u32, u64>, AnyError> {
        let mut times = HashMap::new();
        for process in &self.processes[..self.processes.len() - 1] {
            for (thread, _) in machine::threads(*process)? {
                // A thread that has just ended is left out.
                times.extend(machine::running_ns(*process, thread).map(|ns| (thread, ns)));
            }
        }
        Ok(times)
    }
}

impl Meter for Usage {
    fn begin(&mut self) -> Result<(), AnyError> {
        self.threads_before = self.threads()?;
        self.before = self.now()?;
        self.begun = Instant::now();
        Ok(())
    }

    fn end(&mut self) -> Result<(), AnyError> {
        let now = self.now()?;
        let idle = self.idle_packets_per_s * self.begun.elapsed().as_secs_f64();
        self.used.cpu_us += now.cpu_us - self.before.cpu_us;
        self.used.packets += (now.packets - self.before.packets - idle).max(0.0);
        self.used.bytes += now.bytes - self.before.bytes;
        let before = |thread| self.threads_before.get(thread).copied().unwrap_or(0);
        let threads = self.threads()?;
        let busiest =
            threads.iter().map(|(thread, time)| time.saturating_sub(before(thread))).max();
        self.used.busiest_us += busiest.unwrap_or(0) as f64 / 1e3;
        Ok(())
    }
}

/// Packets per second on loopback while no contender has a turn.
pub(crate) fn idle_packets_per_s() -> Result<f64, AnyError> {
    let mut least = u64::MAX;
    for _ in 0..IDLE_TIMES {
        let [_, before] = loopback()?;
        thread::sleep(IDLE);
        least = least.min(loopback()?[1] - before);
    }
    Ok(least as f64 / IDLE.as_secs_f64())
}

/// Bytes and packets on loopback so far, and between nodes that are apart; each is received once.
fn loopback() -> Result<[u64; 2], AnyError> {
    let mut sums = [0; 2];
    for line in fs::read_to_string("/proc/net/dev")?.lines() {
        let Some((name, counts)) = line.split_once(':') else { continue };
        if name.trim() == "lo" || name.trim() == distance::INTERFACE {
            for (sum, count) in sums.iter_mut().zip(counts.split_ascii_whitespace()) {
                *sum += count.parse::<u64>()?;
            }
        }
    }
    Ok(sums)
}
