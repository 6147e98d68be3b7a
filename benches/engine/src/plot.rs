//! The choice of rows for the picture: a panel for each workload, a bar for each contender.

use quorate_bench_report::plot::{Panel, bars};

use crate::results::Row;
use crate::table::title_of;
use crate::workloads::Workload;

/// Panels with the number of threads whose main unit they show.
const PANELS: &[(Workload, usize)] = &[
    (Workload::W1, 1),
    (Workload::W1Many, 1),
    (Workload::W2, 1),
    (Workload::W3, 1),
    (Workload::W4, 1),
    (Workload::W5, 1),
    (Workload::W6, 1),
    (Workload::W7, 2),
    (Workload::W8, 1),
];

pub(crate) fn svg(rows: &[Row]) -> String {
    let panels = PANELS.iter().map(|(workload, threads)| panel(rows, *workload, *threads));
    bars(&panels.collect::<Vec<_>>())
}

fn panel(rows: &[Row], workload: Workload, threads: usize) -> Panel<Workload> {
    let unit = rows.iter().find(|row| row.workload == workload).map(|row| &row.unit);
    let of = |wanted: Workload| {
        let same = move |row: &&Row| row.workload == wanted && row.threads == threads;
        rows.iter().filter(same).filter(|row| Some(&row.unit) == unit).cloned()
    };
    let mut shown: Vec<Row> = of(workload).collect();
    if workload == Workload::W1 {
        let second = shown.len().min(1);
        for mut by_hash in of(Workload::W1Hash) {
            by_hash.contender = "quorate by hash";
            shown.insert(second, by_hash);
        }
    }
    (shown.first().map(title_of).unwrap_or_default(), shown)
}
