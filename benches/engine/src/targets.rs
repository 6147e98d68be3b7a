//! The verdict below the table: Quorate's ratios beside their targets, and the rows in which a peer
//! is ahead.

use quorate_bench_report::table::{aligned, readable};

use crate::arguments::RECORDS_LARGE;
use crate::contenders::{CLUSTERED, CONTROL, LMDB, MAP, ONE_INDEX, QUORATE, is_ours};
use crate::results::Row;
use crate::table::title_of;
use crate::workloads::Workload::{self, W1, W1Hash, W1Many, W2, W3, W4, W5, W6};
use crate::workloads::{FOOTPRINT, GROWTH, OPERATIONS, P99, RECORDS, REUSE, SORTED};

/// A title, the figure (contender, workload, unit), and the ratios wanted against LMDB and the map.
type Target = (&'static str, &'static str, Workload, &'static str, [f64; 2]);

/// For one thread and a million records.
const TARGETS: &[Target] = &[
    ("point read by tree", QUORATE, W1, OPERATIONS, [2.0, 1.3]),
    ("point read by hash", QUORATE, W1Hash, OPERATIONS, [2.5, 1.6]),
    ("100 reads in a transaction", QUORATE, W1Many, RECORDS, [4.5, 2.5]),
    ("scans of 100, as loaded", QUORATE, W2, OPERATIONS, [1.3, 1.4]),
    ("scans of 100, clustered", CLUSTERED, W2, OPERATIONS, [2.3, 2.3]),
    ("updates of one record", QUORATE, W3, OPERATIONS, [2.3, 1.4]),
    ("updates of 100 records", QUORATE, W4, RECORDS, [1.9, 2.4]),
    ("read-modify-write of two", QUORATE, W5, OPERATIONS, [2.1, 1.5]),
    ("loading in random order, two indexes", QUORATE, W6, RECORDS, [1.6, 1.6]),
    ("loading in random order, one index", ONE_INDEX, W6, RECORDS, [2.0, 2.0]),
    ("loading in key order, one index", ONE_INDEX, W6, SORTED, [1.3, 1.0]),
    ("bytes a record, one index", ONE_INDEX, W6, FOOTPRINT, [0.8, 0.95]),
    ("bytes a record, two indexes", QUORATE, W6, FOOTPRINT, [0.88, 1.03]),
];

/// Both sections in Markdown. A section is left out if the run measured nothing for it.
pub(crate) fn markdown(records: u64, rows: &[Row]) -> String {
    targets(records >= RECORDS_LARGE, rows) + &peers_ahead(rows)
}

fn targets(is_large: bool, rows: &[Row]) -> String {
    let lines = TARGETS.iter().filter_map(|target| line(target, is_large, rows));
    let head = ["", "against LMDB", "target", "", "against the map", "target", ""];
    let grid: Vec<_> = std::iter::once(head.map(str::to_owned).to_vec()).chain(lines).collect();
    let about = match is_large {
        _ if grid.len() == 1 => return String::new(),
        true => "At this size the target is to be level with LMDB or better.",
        false => "The targets are set for a million records.",
    };
    let table = aligned(&grid);
    format!(
        "\n## Targets\n\nQuorate's figure divided by the peer's, one thread. {about}\n\n{table}"
    )
}

/// None unless Quorate and one of the two peers were measured.
fn line(target: &Target, is_large: bool, rows: &[Row]) -> Option<Vec<String>> {
    let (title, contender, workload, unit, wanted) = *target;
    let figure = |contender: &str, workload: Workload| {
        let wanted = (contender, workload, 1, unit);
        let found = rows.iter().find(|r| (r.contender, r.workload, r.threads, &*r.unit) == wanted);
        found.map(|row| row.median)
    };
    let ours = figure(contender, workload)?;
    // The peers have no hash index, so their point reads stand in.
    let theirs =
        [LMDB, MAP].map(|peer| figure(peer, if workload == W1Hash { W1 } else { workload }));
    let wanted = if is_large { [Some(1.0), None] } else { wanted.map(Some) };
    let mut cells = vec![title.to_owned()];
    for (theirs, wanted) in theirs.into_iter().zip(wanted) {
        cells.extend(verdict(theirs.map(|theirs| ours / theirs), wanted, unit));
    }
    theirs.iter().any(Option::is_some).then_some(cells)
}

/// The cells for the ratio, the target, and whether it is met.
fn verdict(ratio: Option<f64>, wanted: Option<f64>, unit: &str) -> [String; 3] {
    let bound = if is_cost(unit) { "at most " } else { "" };
    let word = ratio.zip(wanted).map(|(ratio, wanted)| {
        if is_better(wanted, ratio, unit) { "missed" } else { "met" }.to_owned()
    });
    let ratio = ratio.map(|ratio| format!("{ratio:.2}"));
    let wanted = wanted.map(|wanted| format!("{bound}{wanted:.2}"));
    [ratio, wanted, word].map(|cell| cell.unwrap_or_else(|| "-".to_owned()))
}

/// Each row of the table in which a peer is ahead of the contender `quorate`, with the best of
/// Quorate's contenders beside it.
fn peers_ahead(rows: &[Row]) -> String {
    let is_peer = |row: &&Row| !is_ours(row.contender) && row.contender != CONTROL;
    let head = ["", "unit", QUORATE, "peers ahead of it", "the best of Quorate's"];
    let mut grid = vec![head.map(str::to_owned).to_vec()];
    let mut has_compared = false;
    for ours in rows.iter().filter(|row| row.contender == QUORATE) {
        let place = (ours.workload, ours.threads, &ours.unit);
        let line = rows.iter().filter(|row| (row.workload, row.threads, &row.unit) == place);
        let beats = |one: &Row, other: &Row| is_better(one.median, other.median, &ours.unit);
        let named = |row: &Row| format!("{} {}", row.contender, readable(row.median));
        let peers = line.clone().filter(is_peer);
        has_compared |= peers.clone().next().is_some();
        let ahead: Vec<String> = peers.filter(|peer| beats(peer, ours)).map(named).collect();
        if ahead.is_empty() {
            continue;
        }
        let own = line.filter(|row| is_ours(row.contender));
        let best = own.fold(ours, |best, row| if beats(row, best) { row } else { best });
        let figure = readable(ours.median);
        grid.push(vec![title_of(ours), ours.unit.clone(), figure, ahead.join(", "), named(best)]);
    }
    let text = match grid.len() {
        _ if !has_compared => return String::new(),
        1 => "No peer of this run is ahead of `quorate` in any row.\n".to_owned(),
        _ => aligned(&grid),
    };
    format!("\n## Rows in which a peer is ahead\n\n{text}")
}

/// True for the units of which less is better.
fn is_cost(unit: &str) -> bool {
    [P99, FOOTPRINT, GROWTH, REUSE].contains(&unit)
}

fn is_better(one: f64, other: f64, unit: &str) -> bool {
    if is_cost(unit) { one < other } else { one > other }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn row(contender: &'static str, workload: Workload, unit: &str, median: f64) -> Row {
        Row::new(workload, contender, unit, [median])
    }

    /// The lines of the text, with single spaces.
    fn lines(records: u64, rows: &[Row]) -> Vec<String> {
        let single = |line: &str| line.split_whitespace().collect::<Vec<_>>().join(" ");
        markdown(records, rows).lines().map(single).collect()
    }

    #[test]
    fn rates_must_reach_their_targets_and_costs_must_stay_within_theirs() {
        let rows = [
            row(QUORATE, W1Hash, OPERATIONS, 250.0),
            row(LMDB, W1, OPERATIONS, 100.0),
            row(MAP, W1, OPERATIONS, 200.0),
            row(QUORATE, W6, FOOTPRINT, 90.0),
            row(LMDB, W6, FOOTPRINT, 100.0),
            row(MAP, W6, FOOTPRINT, 90.0),
        ];
        let (usual, large) = (lines(1_000_000, &rows), lines(RECORDS_LARGE, &rows));
        for (found, expected) in [
            (&usual, "by hash | 2.50 | 2.50 | met | 1.25 | 1.60 | missed |"),
            (&usual, "two indexes | 0.90 | at most 0.88 | missed | 1.00 | at most 1.03 | met |"),
            (&usual, "No peer of this run is ahead of `quorate` in any row."),
            (&large, "two indexes | 0.90 | at most 1.00 | met | 1.00 | - | - |"),
        ] {
            assert!(found.iter().any(|line| line.ends_with(expected)), "{expected}: {found:#?}");
        }
    }

    #[test]
    fn a_peer_that_is_ahead_is_listed_and_the_control_is_not() {
        let rows = [
            row(QUORATE, W2, OPERATIONS, 100.0),
            row(CLUSTERED, W2, OPERATIONS, 300.0),
            row(LMDB, W2, OPERATIONS, 120.0),
            row(MAP, W2, OPERATIONS, 90.0),
            row(CONTROL, W2, OPERATIONS, 900.0),
        ];
        let expected =
            "| W2 scans of 100 records | ops/s | 100 | lmdb 120 | quorate-clustered 300 |";
        assert_eq!(lines(1_000_000, &rows).last().unwrap(), expected);
        assert_eq!(markdown(1_000_000, &rows[..2]), "");
    }
}
