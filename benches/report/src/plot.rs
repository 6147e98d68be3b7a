//! Rows as a picture: a grid of panels in one SVG, which is readable on any background.

use crate::Row;
use crate::table::readable;

const COLUMNS: usize = 3;
const PANEL_WIDTH: f64 = 400.0;
const PANEL_HEIGHT: f64 = 320.0;
const MARGIN: f64 = 24.0;

/// The drawing area of lines within a panel.
const LEFT: f64 = 44.0;
const TOP: f64 = 40.0;
const WIDTH: f64 = 320.0;
const HEIGHT: f64 = 220.0;

/// The same for bars.
const NAMES_WIDTH: f64 = 120.0;
const BAR_WIDTH_MAX: f64 = 190.0;
const BAR_STEP: f64 = 22.0;

/// The colours of bars.
const OURS: &str = "#0b6e4f";
const THEIRS: &str = "#a9b4bd";

/// The colours of lines. Ours stand out; the control is black.
const COLOURS: [(&str, &str); 8] = [
    ("quorate", OURS),
    ("quorate-async", "#35b88a"),
    ("quorate-tls", "#7fb069"),
    ("bare-loop", "#1f2a33"),
    ("redis-wait1", "#c8553d"),
    ("zookeeper", "#8a6fb0"),
    ("etcd", "#3d7dc8"),
    ("galera", "#c79a2b"),
];

/// A title, and rows that have one unit. A panel without rows stays blank.
pub type Panel<W> = (String, Vec<Row<W>>);

/// A bar for each row.
pub fn bars<W>(panels: &[Panel<W>]) -> String {
    picture(panels.iter().map(|panel| titled(panel, bars_of)).collect())
}

/// A line for each contender, from few clients to many, and a legend. Both axes are logarithmic, so
/// a multiple has the same height everywhere.
pub fn lines<W>(panels: &[Panel<W>]) -> String {
    let legend = COLOURS.iter().zip(0..).map(|((contender, colour), number)| {
        let y = TOP + 24.0 * f64::from(number);
        rectangle((0.0, y - 6.0), (24.0, 4.0), colour) + &text((34.0, y), "", contender)
    });
    picture(panels.iter().map(|panel| titled(panel, lines_of)).chain([legend.collect()]).collect())
}

/// Places drawings in the grid. Each has its origin in its upper left corner.
fn picture(drawings: Vec<String>) -> String {
    let width = COLUMNS as f64 * PANEL_WIDTH + MARGIN;
    let height = drawings.len().div_ceil(COLUMNS) as f64 * PANEL_HEIGHT + MARGIN;
    let mut svg = format!(
        "<svg xmlns=\"http://www.w3.org/2000/svg\" viewBox=\"0 0 {width} {height}\" \
         font-family=\"Helvetica, Arial, sans-serif\" font-size=\"13\" fill=\"#1f2a33\">\n"
    );
    svg += &rectangle((0.0, 0.0), (width, height), "#ffffff");
    for (number, drawing) in drawings.iter().enumerate() {
        let x = MARGIN + (number % COLUMNS) as f64 * PANEL_WIDTH;
        let y = MARGIN + (number / COLUMNS) as f64 * PANEL_HEIGHT;
        svg += &format!("\n<g transform=\"translate({x} {y})\">{drawing}</g>");
    }
    svg + "\n</svg>\n"
}

fn titled<W>((title, rows): &Panel<W>, draw: fn(&[Row<W>]) -> String) -> String {
    let Some(first) = rows.first() else { return String::new() };
    text((0.0, 10.0), " font-weight=\"bold\"", title)
        + &text((0.0, 25.0), " font-size=\"11\" fill=\"#66727c\"", &first.unit)
        + &draw(rows)
}

fn bars_of<W>(rows: &[Row<W>]) -> String {
    let most = rows.iter().map(|row| row.median).fold(f64::MIN_POSITIVE, f64::max);
    let bars = rows.iter().zip(0..).map(|(row, number)| {
        let (top, length) =
            (34.0 + f64::from(number) * BAR_STEP, row.median / most * BAR_WIDTH_MAX);
        let colour = if row.contender.starts_with("quorate") { OURS } else { THEIRS };
        text((NAMES_WIDTH - 8.0, top + 13.0), RIGHT, row.contender)
            + &rectangle((NAMES_WIDTH, top), (length, 17.0), colour)
            + &text((NAMES_WIDTH + length + 6.0, top + 13.0), "", &readable(row.median))
    });
    bars.collect()
}

fn lines_of<W>(rows: &[Row<W>]) -> String {
    let mut clients: Vec<usize> = rows.iter().map(|row| row.threads).collect();
    clients.sort_unstable();
    clients.dedup();
    let most = clients.iter().copied().fold(2, usize::max) as f64;
    let across = |clients: usize| LEFT + (clients as f64).ln() / most.ln() * WIDTH;

    // The vertical axis spans whole powers of ten.
    let powers = || rows.iter().map(|row| row.median.log10());
    let low = powers().fold(f64::MAX, f64::min).floor();
    let high = powers().fold(low + 1.0, f64::max).ceil();
    let up = |power: f64| TOP + (high - power) / (high - low) * HEIGHT;

    let mut svg = text((LEFT + WIDTH, TOP + HEIGHT + 36.0), RIGHT, "clients");
    for count in clients {
        let place = (across(count), TOP + HEIGHT + 18.0);
        svg += &text(place, " text-anchor=\"middle\"", &count.to_string());
    }
    for power in low as i32..=high as i32 {
        let y = up(power.into());
        svg += &rectangle((LEFT, y), (WIDTH, 1.0), "#dde2e6");
        svg += &text((LEFT - 6.0, y + 4.0), RIGHT, &readable(10_f64.powi(power)));
    }
    for (contender, colour) in COLOURS {
        let own = rows.iter().filter(|row| row.contender == contender);
        let points =
            own.map(|row| format!("{:.1},{:.1}", across(row.threads), up(row.median.log10())));
        let points = points.collect::<Vec<_>>().join(" ");
        svg += &format!(
            "<polyline points=\"{points}\" fill=\"none\" stroke=\"{colour}\" stroke-width=\"2.5\"/>"
        );
    }
    svg
}

const RIGHT: &str = " text-anchor=\"end\"";

fn text((x, y): (f64, f64), attributes: &str, words: &str) -> String {
    format!("<text x=\"{x:.1}\" y=\"{y:.1}\"{attributes}>{words}</text>")
}

fn rectangle((x, y): (f64, f64), (width, height): (f64, f64), colour: &str) -> String {
    format!(
        "<rect x=\"{x:.1}\" y=\"{y:.1}\" width=\"{width:.1}\" height=\"{height}\" \
         fill=\"{colour}\"/>"
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn bars_are_linear_and_lines_logarithmic() {
        let row = |threads, rate| Row::new("write", "etcd", "ops/s", [rate]).threads(threads);
        let rows: Vec<Row> = vec![row(1, 10.0), row(8, 100.0), row(64, 1_000.0)];
        let panels = [("write".to_owned(), rows), ("blank".to_owned(), Vec::new())];
        let (bars, lines) = (bars(&panels), lines(&panels));
        assert!(bars.contains("width=\"19.0\"") && bars.contains("width=\"190.0\""), "{bars}");
        assert!(lines.contains("\"44.0,260.0 204.0,150.0 364.0,40.0\""), "{lines}");
        assert!(!bars.contains("blank"));
    }
}
