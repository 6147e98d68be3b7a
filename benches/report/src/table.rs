//! Rows as a Markdown table.

use std::fmt::Write as _;

use crate::Row;

/// A line for each row. Contenders and threads get a column only if the rows differ in them.
pub fn markdown(rows: &[Row]) -> String {
    let column = |name: &str, cell: &dyn Fn(&Row) -> String| -> Vec<String> {
        [name.to_owned()].into_iter().chain(rows.iter().map(cell)).collect()
    };
    let mut columns = vec![column("workload", &|row| row.workload.clone())];
    if rows.iter().any(|row| row.contender != rows[0].contender) {
        columns.push(column("contender", &|row| row.contender.to_owned()));
    }
    if rows.iter().any(|row| row.threads != rows[0].threads) {
        columns.push(column("threads", &|row| row.threads.to_string()));
    }
    columns.push(column("median", &|row| format!("{} {}", row.median, row.unit)));
    columns.push(column("min to max", &|row| format!("{} to {}", row.min, row.max)));
    for (name, _) in rows.iter().flat_map(|row| &row.details) {
        if columns.iter().all(|column| column[0] != *name) {
            columns.push(column(name, &|row| row.detail(name).unwrap_or_default()));
        }
    }
    let line = |at: usize| columns.iter().map(|column| column[at].clone()).collect();
    aligned(&(0..=rows.len()).map(line).collect::<Vec<_>>())
}

/// Pads each column to its widest cell, so that the table is readable as plain text too.
pub fn aligned(grid: &[Vec<String>]) -> String {
    let width = |column: usize| grid.iter().map(|texts| texts[column].len()).max().unwrap_or(0);
    let widths: Vec<usize> = (0..grid[0].len()).map(width).collect();
    let mut text = String::new();
    for (number, texts) in grid.iter().enumerate() {
        for (cell, width) in texts.iter().zip(&widths) {
            write!(text, "| {cell:<width$} ").expect("writes to a string");
        }
        text.push_str("|\n");
        if number == 0 {
            widths.iter().for_each(|width| text.push_str(&format!("|-{}-", "-".repeat(*width))));
            text.push_str("|\n");
        }
    }
    text
}

/// Three digits, with `k` and `M`.
pub fn readable(value: f64) -> String {
    let (value, suffix) = match value {
        v if v >= 999_500.0 => (v / 1e6, "M"),
        v if v >= 9_995.0 => (v / 1e3, "k"),
        v => (v, ""),
    };
    let digits = match value {
        v if v >= 99.95 => 0,
        v if v >= 9.995 => 1,
        _ => 2,
    };
    format!("{value:.digits$}{suffix}")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_table_has_the_columns_in_which_rows_differ() {
        let rows = [
            Row::new("read", "ours", "ns", [100.0]),
            Row::new("read", "theirs", "ns", [2_400.0, 2_600.0]).with("ratio", 25.0),
        ];
        let expected = "\
| workload | contender | median  | min to max   | ratio |
|----------|-----------|---------|--------------|-------|
| read     | ours      | 100 ns  | 100 to 100   |       |
| read     | theirs    | 2500 ns | 2400 to 2600 | 25    |
";
        assert_eq!(markdown(&rows), expected);
    }

    #[test]
    fn numbers_have_three_digits() {
        let cases = [
            (0.333, "0.33"),
            (7.0, "7.00"),
            (185.2, "185"),
            (9_994.0, "9994"),
            (37_400.0, "37.4k"),
            (999_400.0, "999k"),
            (1_500_000.0, "1.50M"),
        ];
        for (value, text) in cases {
            assert_eq!(readable(value), text);
        }
    }
}
