//! Figures of all rounds, and the rows that are made of them.

use std::collections::BTreeMap;

use crate::contenders;
use crate::workloads::{Measure, Workload};

/// Everything measured, in the order of the table.
#[derive(Debug, Default)]
pub(crate) struct Samples(BTreeMap<Place, Vec<f64>>);

/// The key of a figure. Ordered by workload and threads, then unit, then contender.
#[derive(Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Place {
    workload: Workload,
    threads: usize,
    /// Its place among the units of a job; the first is the workload's main one.
    position: usize,
    unit: String,
    /// Its place among all contenders.
    contender: usize,
}

/// The figures of one contender for one workload, as they stand in `engine.json`.
pub(crate) type Row = quorate_bench_report::Row<Workload>;

impl Samples {
    pub(crate) fn add(
        &mut self,
        workload: Workload,
        contender: &str,
        threads: usize,
        measures: Vec<Measure>,
    ) {
        let contender = contenders::ALL.iter().position(|entry| entry.name == contender);
        let contender = contender.expect("only contenders are measured");
        for (position, Measure { unit, value }) in measures.into_iter().enumerate() {
            let place = Place { workload, threads, position, unit, contender };
            self.0.entry(place).or_default().push(value);
        }
    }

    pub(crate) fn rows(&self) -> Vec<Row> {
        self.0.iter().map(|(place, values)| row(place, values)).collect()
    }
}

fn row(place: &Place, values: &[f64]) -> Row {
    let contender = contenders::ALL[place.contender].name;
    Row::new(place.workload, contender, &place.unit, values.iter().copied()).threads(place.threads)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn measure(unit: &str, value: f64) -> Vec<Measure> {
        vec![Measure { unit: unit.to_owned(), value }]
    }

    #[test]
    fn a_row_has_the_median_the_extremes_and_the_number_of_runs() {
        let mut samples = Samples::default();
        for value in [5.0, 1.0, 3.0] {
            samples.add(Workload::W1, "quorate", 1, measure("ops/s", value));
        }
        for value in [4.0, 1.0, 2.0, 9.0] {
            samples.add(Workload::W1, "cow-map", 1, measure("ops/s", value));
        }
        let found: Vec<_> =
            samples.rows().iter().map(|r| (r.contender, r.median, r.min, r.max, r.runs)).collect();
        assert_eq!(found, [("quorate", 3.0, 1.0, 5.0, 3), ("cow-map", 3.0, 1.0, 9.0, 4)]);
    }

    #[test]
    fn the_file_names_workloads_and_contenders_as_people_do() {
        let mut samples = Samples::default();
        samples.add(Workload::W1Hash, "quorate", 2, measure("ops/s", 1_234_567.0));
        let text = serde_json::to_string(&samples.rows()).expect("rows are plain");
        let expected = r#"[{"workload":"W1-hash","contender":"quorate","threads":2,"median":"#;
        assert!(text.starts_with(expected), "{text}");
        assert!(text.contains("1234567.0") && text.contains(r#""unit":"ops/s""#), "{text}");
    }
}
