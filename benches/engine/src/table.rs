//! The rows as one table for people: a line for each thing measured, a column for each contender.

use std::fmt::Write as _;

use quorate_bench_report::table::{aligned, readable};

use crate::conduct::Plan;
use crate::contenders::{self, Entry};
use crate::results::Row;
use crate::workloads::Workload;

/// A caveat that remains although the waits for processors are left out.
const BUSY: &str = "Two threads that had to share a processor with other programs seldom ran at \
    once, so they got in each other's way less than they would: on a busy machine their figures \
    are too good, most of all those of writers.";

/// One line of the table.
struct Line {
    title: String,
    unit: String,
    cells: Vec<Cell>,
}

struct Cell {
    contender: &'static str,
    value: f64,
}

/// The title of a workload in the table.
pub(crate) fn title(workload: Workload) -> &'static str {
    match workload {
        Workload::W1 => "W1 point reads, ordered index",
        Workload::W1Hash => "W1-hash point reads, hash index",
        Workload::W1Many => "W1-many 100 point reads each",
        Workload::W2 => "W2 scans of 100 records",
        Workload::W3 => "W3 updates of one record",
        Workload::W4 => "W4 updates of 100 records",
        Workload::W5 => "W5 read-modify-write of two",
        Workload::W6 => "W6 loading",
        Workload::W7 => "W7 95 % reads, 5 % updates",
        Workload::W8 => "W8 updates under a held snapshot",
    }
}

/// The title of a row's workload, with the number of threads if there are several.
pub(crate) fn title_of(row: &Row) -> String {
    match row.threads {
        1 => title(row.workload).to_owned(),
        threads => format!("{}, {threads} threads", title(row.workload)),
    }
}

/// Markdown with the plan, the table, and a description of each contender.
pub(crate) fn markdown(plan: &Plan, rows: &[Row]) -> String {
    let Plan { records, loads, rounds, slice, contenders, .. } = plan;
    let mut text = format!(
        "Medians of {rounds} rounds of {} ms ({loads} of loading, 1 of W8), contenders taking \
         turns; {records} records with keys of 8 and values of 100 bytes. In brackets: as a \
         multiple of the column `quorate`.\n\n",
        slice.as_millis()
    );
    let mut lines = measured(rows);
    lines.extend([Workload::W1, Workload::W7].into_iter().filter_map(|w| scaling(rows, w)));
    text.push_str(&table(contenders, &lines));
    writeln!(text, "\n{BUSY}\n").expect("writes to a string");
    for Entry { name, about, .. } in contenders {
        writeln!(text, "- **{name}**: {about}").expect("writes to a string");
    }
    text
}

fn measured(rows: &[Row]) -> Vec<Line> {
    let mut lines: Vec<Line> = Vec::new();
    for row in rows {
        let title = title_of(row);
        let cell = Cell { contender: row.contender, value: row.median };
        match lines.last_mut() {
            Some(line) if line.title == title && line.unit == row.unit => line.cells.push(cell),
            _ => lines.push(Line { title, unit: row.unit.clone(), cells: vec![cell] }),
        }
    }
    lines
}

/// The gain from a second thread; the control shows the machine's limit.
fn scaling(rows: &[Row], workload: Workload) -> Option<Line> {
    let with =
        |threads| rows.iter().filter(move |r| r.workload == workload && r.threads == threads);
    let cells = with(2).filter_map(|two| {
        let one = with(1).find(|one| one.contender == two.contender)?;
        Some(Cell { contender: two.contender, value: two.median / one.median })
    });
    let cells: Vec<Cell> = cells.collect();
    let title = format!("{workload:?} two threads against one");
    (!cells.is_empty()).then(|| Line { title, unit: "times".to_owned(), cells })
}

fn table(contenders: &[&'static Entry], lines: &[Line]) -> String {
    let mut grid = vec![vec![String::new(), "unit".to_owned()]];
    grid[0].extend(contenders.iter().map(|entry| entry.name.to_owned()));
    for line in lines {
        let ours = line.cells.iter().find(|cell| cell.contender == contenders::QUORATE);
        let mut texts = vec![line.title.clone(), line.unit.clone()];
        for entry in contenders {
            let cell = line.cells.iter().find(|cell| cell.contender == entry.name);
            texts.push(cell.map_or_else(|| "-".to_owned(), |cell| describe(cell, ours)));
        }
        grid.push(texts);
    }
    aligned(&grid)
}

fn describe(cell: &Cell, ours: Option<&Cell>) -> String {
    match ours {
        Some(ours) if ours.contender != cell.contender && ours.value != 0.0 => {
            format!("{} ({:.2})", readable(cell.value), cell.value / ours.value)
        }
        _ => readable(cell.value),
    }
}
