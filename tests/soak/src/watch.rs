//! The measurements around an event: terms, commits, their waits, and memory. It judges nothing.

use std::thread::sleep;
use std::time::{Duration, Instant};
use std::{fmt, fs};

use quorate_kit::{Result, Trouble};

use crate::cluster::{ALL, Cluster};
use crate::protocol::{Meter, NODES, Order};

/// The titles of the columns of [`Figures`].
pub(crate) const HEAD: &str = " seconds  terms  wait ms   rate  more MiB  stall ms  sync ms";

/// The state before an event.
#[derive(Debug)]
pub(crate) struct Watch {
    term: u64,
    commits: [u64; NODES],
    usual_per_s: [f64; NODES],
    resident_kib: [u64; NODES],
    start: Instant,
}

/// An event's cost to the nodes that should go on. Each figure is that of the worst node.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Figures {
    pub(crate) time: Duration,
    /// Terms that began, with or without a leader.
    pub(crate) terms: u64,
    pub(crate) wait_ms: u64,
    /// Commits a second, as a share of those just before the event.
    pub(crate) rate: f64,
    /// The peak of resident memory, above its size before the event.
    pub(crate) grown_kib: u64,
    pub(crate) stall_ms: u64,
    pub(crate) sync_ms: u64,
}

impl Watch {
    /// Measures the usual rates for the time `before`, and begins the event.
    pub(crate) fn begin(cluster: &mut Cluster, before: Duration) -> Result<Watch> {
        let (early, since) = (each(|node| commits(cluster, node))?, Instant::now());
        sleep(before);
        let term = cluster.status(0)?.term;
        let resident_kib = each(|node| {
            cluster.tell(node, &Order::ResetMeter)?;
            let reset = fs::write(of_process(cluster, node, "clear_refs")?, "5");
            reset.map_err(Trouble::doing("resetting the peak of memory"))?;
            kernel_figure(cluster, node, "status", "VmRSS:")
        })?;
        let (commits, start) = (each(|node| commits(cluster, node))?, Instant::now());
        let seconds = (start - since).as_secs_f64();
        let usual_per_s = ALL.map(|node| (commits[node] - early[node]) as f64 / seconds);
        Ok(Watch { term, commits, usual_per_s, resident_kib, start })
    }

    /// Ends the event for the nodes that ran all the time.
    pub(crate) fn end(&self, cluster: &mut Cluster, nodes: &[usize]) -> Result<Figures> {
        let time = self.start.elapsed();
        let mut rate = f64::NAN;
        for node in nodes {
            let per_s =
                (commits(cluster, *node)? - self.commits[*node]) as f64 / time.as_secs_f64();
            rate = rate.min(per_s / self.usual_per_s[*node]);
        }
        // A commit that still waits, or a follower that still works, belongs to the event.
        cluster.progress(nodes)?;
        let mut all =
            Figures { time, terms: 0, wait_ms: 0, rate, grown_kib: 0, stall_ms: 0, sync_ms: 0 };
        for node in nodes {
            let meter: Meter = cluster.ask(*node, &Order::Meter)?;
            let peak_kib = kernel_figure(cluster, *node, "status", "VmHWM:")?;
            all.terms = all.terms.max(cluster.status(*node)?.term.saturating_sub(self.term));
            all.wait_ms = all.wait_ms.max(meter.wait_ms);
            all.grown_kib = all.grown_kib.max(peak_kib.saturating_sub(self.resident_kib[*node]));
            all.stall_ms = all.stall_ms.max(meter.stall_ms);
            all.sync_ms = all.sync_ms.max(meter.sync_ms);
        }
        Ok(all)
    }
}

impl fmt::Display for Figures {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Figures { time, terms, wait_ms, rate, grown_kib, stall_ms, sync_ms } = self;
        let (seconds, mib) = (time.as_secs_f64(), *grown_kib as f64 / 1024.0);
        let rate = if rate.is_finite() { format!("{rate:.2}") } else { "-".to_owned() };
        write!(f, "{seconds:>8.3} {terms:>6} {wait_ms:>8} {rate:>6} {mib:>9.1} {stall_ms:>9}")?;
        write!(f, " {sync_ms:>8}")
    }
}

/// The bytes that the busiest node has written to its disk since it started.
pub(crate) fn written_bytes(cluster: &Cluster) -> Result<u64> {
    let all = each(|node| kernel_figure(cluster, node, "io", "write_bytes:"))?;
    Ok(all.into_iter().max().unwrap_or(0))
}

fn commits(cluster: &mut Cluster, node: usize) -> Result<u64> {
    Ok(cluster.ask::<Meter>(node, &Order::Meter)?.commits)
}

fn each(mut figure: impl FnMut(usize) -> Result<u64>) -> Result<[u64; NODES]> {
    Ok([figure(0)?, figure(1)?, figure(2)?])
}

fn of_process(cluster: &Cluster, node: usize, file: &str) -> Result<String> {
    let id = cluster.members[node]
        .id()
        .ok_or_else(|| Trouble::new(format!("node {node} does not run")))?;
    Ok(format!("/proc/{id}/{file}"))
}

fn kernel_figure(cluster: &Cluster, node: usize, file: &str, name: &str) -> Result<u64> {
    let path = of_process(cluster, node, file)?;
    let text = fs::read_to_string(&path).map_err(Trouble::doing(&path))?;
    let rest = text.lines().find_map(|line| line.strip_prefix(name));
    let figure = rest.and_then(|rest| rest.split_whitespace().next()?.parse().ok());
    figure.ok_or_else(|| Trouble::new(format!("{path} has no {name}")))
}
