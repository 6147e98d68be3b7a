//! The figures, as rows for programs and as a table for people.

use comfy_table::{Cell, CellAlignment, Table, presets};
use quorate_benches::clusters::Workload;
use quorate_benches::clusters::load::Load;
use serde::Serialize;

use crate::meter::Used;

/// Where the clients are.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "lowercase")]
pub(crate) enum From {
    /// Evenly over the nodes. Redis and the bare loop take writes at the first node only.
    Spread,
    Leader,
    Follower,
}

/// One row: operations a second (median, worst and best round), and the latency and cost of one
/// operation over all rounds.
#[derive(Clone, Debug, Serialize)]
pub(crate) struct Row {
    /// The same in every comparison of contenders, so only the results of `scale` store it.
    #[serde(skip)]
    pub(crate) nodes: usize,
    pub(crate) workload: Workload,
    pub(crate) contender: &'static str,
    pub(crate) clients: u64,
    pub(crate) from: From,
    pub(crate) median: u64,
    min: u64,
    max: u64,
    p50_us: f64,
    p99_us: f64,
    p999_us: f64,
    cpu_us_per_op: f64,
    busiest_thread_us_per_op: f64,
    packets_per_op: f64,
    bytes_per_op: f64,
    runs: usize,
}

impl Row {
    pub(crate) fn new(
        (workload, contender, clients, from): (Workload, &'static str, u64, From),
        nodes: usize,
        loads: &[Load],
        used: Used,
    ) -> Row {
        let mut rates: Vec<u64> = loads.iter().map(|load| load.per_s as u64).collect();
        rates.sort_unstable();
        let all = Load::join(loads.iter().cloned());
        let operations = all.latencies_ns.len() as f64;
        Row {
            nodes,
            workload,
            contender,
            clients,
            from,
            median: rates[rates.len() / 2],
            min: rates[0],
            max: rates[rates.len() - 1],
            p50_us: tenths(all.percentile_us(50.0)),
            p99_us: tenths(all.percentile_us(99.0)),
            p999_us: tenths(all.percentile_us(99.9)),
            cpu_us_per_op: tenths(used.cpu_us / operations),
            busiest_thread_us_per_op: tenths(used.busiest_us / operations),
            packets_per_op: tenths(used.packets / operations),
            bytes_per_op: tenths(used.bytes / operations),
            runs: loads.len(),
        }
    }

    /// The row as one line, for the progress output.
    pub(crate) fn describe(&self) -> String {
        self.cells().join("  ")
    }

    fn cells(&self) -> [String; 13] {
        let Row { nodes, clients, median, min, max, p50_us, p99_us, p999_us, .. } = self;
        [
            format!("{nodes:>2}"),
            format!("{:<17}", self.workload.name()),
            format!("{:<13}", self.contender),
            format!("{:<8}", format!("{:?}", self.from).to_lowercase()),
            format!("{clients:>3}"),
            format!("{median:>8}"),
            format!("{:<18}", format!("({min} to {max})")),
            format!("{p50_us:>8}"),
            format!("{p99_us:>8} {p999_us:>8}"),
            format!("{:>7}", self.cpu_us_per_op),
            format!("{:>6}", self.busiest_thread_us_per_op),
            format!("{:>6}", self.packets_per_op),
            format!("{:>7}", self.bytes_per_op),
        ]
    }
}

fn tenths(value: f64) -> f64 {
    (value * 10.0).round() / 10.0
}

/// All rows as a table.
pub(crate) fn table(rows: &[Row]) -> String {
    let mut table = Table::new();
    table.load_style(presets::NOTHING).set_header([
        "nodes",
        "workload",
        "contender",
        "clients at",
        "clients",
        "ops/s",
        "min to max",
        "p50 us",
        "p99, p99.9 us",
        "CPU us",
        "busiest thread",
        "packets",
        "bytes",
    ]);
    for row in rows {
        table.add_row(row.cells().map(|cell| {
            let is_number = cell.starts_with(' ');
            let cell = Cell::new(cell.trim());
            if is_number { cell.set_alignment(CellAlignment::Right) } else { cell }
        }));
    }
    table.to_string()
}
