//! The rows as a picture: a panel for each workload, a bar for each contender.

use std::fmt::Write as _;

use crate::contenders;
use crate::results::Row;
use crate::table::{readable, title};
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

const COLUMNS: usize = 3;
const PANEL_WIDTH: usize = 400;
const PANEL_HEIGHT: usize = 320;
const MARGIN: usize = 24;
const NAMES_WIDTH: usize = 120;
const BAR_STEP: usize = 22;
const BAR_WIDTH_MAX: f64 = 190.0;

const OURS: &str = "#0b6e4f";
const THEIRS: &str = "#a9b4bd";

struct Bar {
    name: String,
    value: f64,
    is_ours: bool,
}

/// An SVG of its own, readable on any background.
pub(crate) fn svg(rows: &[Row]) -> String {
    let (width, lines) = (COLUMNS * PANEL_WIDTH + MARGIN, PANELS.len().div_ceil(COLUMNS));
    let height = lines * PANEL_HEIGHT + MARGIN;
    let mut text = format!(
        "<svg xmlns=\"http://www.w3.org/2000/svg\" viewBox=\"0 0 {width} {height}\" \
         font-family=\"Helvetica, Arial, sans-serif\" font-size=\"13\" fill=\"#1f2a33\">\n\
         <rect width=\"{width}\" height=\"{height}\" fill=\"#ffffff\"/>\n"
    );
    for (number, (workload, threads)) in PANELS.iter().enumerate() {
        let x = MARGIN + number % COLUMNS * PANEL_WIDTH;
        let y = MARGIN + number / COLUMNS * PANEL_HEIGHT;
        panel(&mut text, (x, y), rows, *workload, *threads);
    }
    text.push_str("</svg>\n");
    text
}

fn panel(
    text: &mut String,
    (x, y): (usize, usize),
    rows: &[Row],
    workload: Workload,
    threads: usize,
) {
    let Some(unit) = rows.iter().find(|r| r.workload == workload).map(|row| &row.unit) else {
        return;
    };
    let of = |wanted: Workload| {
        let same = move |row: &&Row| row.workload == wanted && row.threads == threads;
        rows.iter().filter(same).filter(|row| row.unit == *unit)
    };
    let mut bars: Vec<Bar> = of(workload).map(|row| bar(row, row.contender)).collect();
    if workload == Workload::W1 {
        let second = bars.len().min(1);
        bars.splice(second..second, of(Workload::W1Hash).map(|row| bar(row, "by hash")));
    }
    let with = if threads == 1 { String::new() } else { format!(", {threads} threads") };
    writeln!(
        text,
        "<text x=\"{x}\" y=\"{}\" font-weight=\"bold\">{}{with}</text>\n\
         <text x=\"{x}\" y=\"{}\" font-size=\"11\" fill=\"#66727c\">{unit}</text>",
        y + 10,
        title(workload),
        y + 25,
    )
    .expect("writes to a string");
    let most = bars.iter().map(|bar| bar.value).fold(f64::MIN_POSITIVE, f64::max);
    for (number, Bar { name, value, is_ours }) in bars.iter().enumerate() {
        let top = y + 34 + number * BAR_STEP;
        let (length, colour) = (value / most * BAR_WIDTH_MAX, if *is_ours { OURS } else { THEIRS });
        let (left, base) = (x + NAMES_WIDTH, top + 13);
        writeln!(
            text,
            "<text x=\"{}\" y=\"{base}\" text-anchor=\"end\">{name}</text>\
             <rect x=\"{left}\" y=\"{top}\" width=\"{length:.1}\" height=\"17\" fill=\"{colour}\"/>\
             <text x=\"{:.1}\" y=\"{base}\">{}</text>",
            left - 8,
            left as f64 + length + 6.0,
            readable(*value),
        )
        .expect("writes to a string");
    }
}

fn bar(row: &Row, name: &str) -> Bar {
    let is_ours = contenders::is_ours(row.contender);
    Bar { name: name.to_owned(), value: row.median, is_ours }
}
