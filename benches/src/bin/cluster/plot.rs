//! The figures as a picture: a panel for each workload, a line for each contender, from few clients
//! to many. Both axes are logarithmic: a multiple has the same height everywhere.

use std::fmt::Write as _;

use quorate_benches::clusters::Workload;

use crate::results::{From, Row};

const COLUMNS: usize = 3;
const PANEL_WIDTH: f64 = 400.0;
const PANEL_HEIGHT: f64 = 320.0;
const MARGIN: f64 = 24.0;

/// The drawing area within a panel.
const LEFT: f64 = 44.0;
const TOP: f64 = 30.0;
const WIDTH: f64 = 320.0;
const HEIGHT: f64 = 220.0;

/// Ours stand out; the control is black.
const COLOURS: [(&str, &str); 8] = [
    ("quorate", "#0b6e4f"),
    ("quorate-async", "#35b88a"),
    ("quorate-tls", "#7fb069"),
    ("bare-loop", "#1f2a33"),
    ("redis-wait1", "#c8553d"),
    ("zookeeper", "#8a6fb0"),
    ("etcd", "#3d7dc8"),
    ("galera", "#c79a2b"),
];

/// An SVG of its own, readable on any background.
pub(crate) fn svg(rows: &[Row]) -> String {
    let lines = (Workload::ALL.len() + 1).div_ceil(COLUMNS);
    let width = COLUMNS as f64 * PANEL_WIDTH + MARGIN;
    let height = lines as f64 * PANEL_HEIGHT + MARGIN;
    let mut text = format!(
        "<svg xmlns=\"http://www.w3.org/2000/svg\" viewBox=\"0 0 {width} {height}\" \
         font-family=\"Helvetica, Arial, sans-serif\" font-size=\"13\" fill=\"#1f2a33\">\n\
         <rect width=\"{width}\" height=\"{height}\" fill=\"#ffffff\"/>\n"
    );
    let place = |number: usize| {
        let (column, line) = (number % COLUMNS, number / COLUMNS);
        (MARGIN + column as f64 * PANEL_WIDTH, MARGIN + line as f64 * PANEL_HEIGHT)
    };
    for (number, workload) in Workload::ALL.into_iter().enumerate() {
        panel(&mut text, place(number), workload, rows);
    }
    let (x, y) = place(Workload::ALL.len());
    for (number, (contender, colour)) in COLOURS.iter().enumerate() {
        let y = y + TOP + 24.0 * number as f64;
        writeln!(
            text,
            "<rect x=\"{x}\" y=\"{}\" width=\"24\" height=\"4\" fill=\"{colour}\"/>\
             <text x=\"{}\" y=\"{y}\">{contender}</text>",
            y - 6.0,
            x + 34.0,
        )
        .expect("writes to a string");
    }
    text.push_str("</svg>\n");
    text
}

/// Where figures stand in a panel: clients across, operations a second up.
struct Scale {
    x: f64,
    y: f64,
    clients_max: f64,
    /// Powers of ten.
    low: f64,
    high: f64,
}

impl Scale {
    fn of((x, y): (f64, f64), rows: &[&Row]) -> Scale {
        let rates = rows.iter().map(|row| (row.median as f64).log10());
        let (low, high) = rates.fold((f64::MAX, f64::MIN), |(low, high), rate| {
            (low.min(rate.floor()), high.max(rate.ceil()))
        });
        let most = rows.iter().map(|row| row.clients).max().unwrap_or(1);
        Scale { x, y, clients_max: most.max(2) as f64, low, high: high.max(low + 1.0) }
    }

    fn across(&self, clients: u64) -> f64 {
        self.x + LEFT + (clients as f64).ln() / self.clients_max.ln() * WIDTH
    }

    fn up(&self, power: f64) -> f64 {
        self.y + TOP + (self.high - power) / (self.high - self.low) * HEIGHT
    }
}

fn panel(text: &mut String, place: (f64, f64), workload: Workload, rows: &[Row]) {
    let is_shown = |row: &&Row| {
        let from = if row.clients == 1 { From::Leader } else { From::Spread };
        row.workload == workload && row.from == from && row.median > 0
    };
    let rows: Vec<&Row> = rows.iter().filter(is_shown).collect();
    if rows.is_empty() {
        return;
    }
    let scale = Scale::of(place, &rows);
    axes(text, &scale, workload, &rows);
    for (contender, colour) in COLOURS {
        let own = rows.iter().filter(|row| row.contender == contender);
        let points = own.map(|row| {
            let rate = (row.median as f64).log10();
            format!("{:.1},{:.1}", scale.across(row.clients), scale.up(rate))
        });
        let points = points.collect::<Vec<_>>().join(" ");
        writeln!(
            text,
            "<polyline points=\"{points}\" fill=\"none\" stroke=\"{colour}\" stroke-width=\"2.5\"/>"
        )
        .expect("writes to a string");
    }
}

fn axes(text: &mut String, scale: &Scale, workload: Workload, rows: &[&Row]) {
    let (left, base) = (scale.x + LEFT, scale.y + TOP + HEIGHT);
    writeln!(
        text,
        "<text x=\"{}\" y=\"{}\" font-weight=\"bold\">{}, operations a second</text>\
         <text x=\"{}\" y=\"{}\" text-anchor=\"end\">clients</text>",
        scale.x,
        scale.y + 10.0,
        workload.name(),
        left + WIDTH,
        base + 36.0,
    )
    .expect("writes to a string");
    for power in scale.low as i32..=scale.high as i32 {
        let at = scale.up(power.into());
        let rate = match power {
            6.. => format!("{}M", 10_u64.pow(power as u32 - 6)),
            3..=5 => format!("{}k", 10_u64.pow(power as u32 - 3)),
            _ => 10_u64.pow(power.max(0) as u32).to_string(),
        };
        writeln!(
            text,
            "<path d=\"M{left} {at:.1}h{WIDTH}\" stroke=\"#dde2e6\"/>\
             <text x=\"{}\" y=\"{:.1}\" text-anchor=\"end\">{rate}</text>",
            left - 6.0,
            at + 4.0,
        )
        .expect("writes to a string");
    }
    let mut clients: Vec<u64> = rows.iter().map(|row| row.clients).collect();
    clients.sort_unstable();
    clients.dedup();
    for clients in clients {
        let (at, y) = (scale.across(clients), base + 18.0);
        writeln!(text, "<text x=\"{at:.1}\" y=\"{y}\" text-anchor=\"middle\">{clients}</text>")
            .expect("writes to a string");
    }
}
