//! The result of a part, and the table of all results.

use std::time::Duration;

use crate::parts::{PROGRAMS, Part};

pub(crate) struct Report {
    pub(crate) part: &'static Part,
    /// It did not run, because it has passed with the same inputs.
    pub(crate) is_unchanged: bool,
    /// The sum over its jobs, which may have run beside others.
    pub(crate) elapsed: Duration,
    pub(crate) processor: Duration,
    /// The first failure.
    pub(crate) result: Result<(), String>,
    /// The tests that could not run here, each with the reason.
    pub(crate) skipped: Vec<String>,
}

impl Report {
    pub(crate) fn new(part: &'static Part) -> Report {
        let (elapsed, processor) = (Duration::ZERO, Duration::ZERO);
        Report { part, is_unchanged: false, elapsed, processor, result: Ok(()), skipped: vec![] }
    }

    /// Adds the report of one job.
    pub(crate) fn add(&mut self, job: &Report) {
        self.elapsed += job.elapsed;
        self.processor += job.processor;
        self.result = self.result.clone().and(job.result.clone());
        self.skipped.extend_from_slice(&job.skipped);
    }

    /// A part has passed only if all of it ran, in this run.
    pub(crate) fn has_passed(&self) -> bool {
        self.verdict() == "passed"
    }

    pub(crate) fn verdict(&self) -> &'static str {
        match self {
            Report { result: Err(_), .. } => "FAILED",
            Report { is_unchanged: true, .. } => "unchanged",
            Report { skipped, .. } if !skipped.is_empty() => "skipped",
            Report { part, .. } if part.name == PROGRAMS.name => "built",
            _ => "passed",
        }
    }
}

pub(crate) fn summary(reports: &[Report], elapsed: Duration) -> String {
    let row = |name: &str, verdict: &str, elapsed: &str, processor: &str| {
        format!("{name:<10}  {verdict:<9}  {elapsed:>7}  {processor:>9}").trim_end().to_owned()
    };
    let mut lines = vec![row("part", "result", "elapsed", "processor")];
    for report in reports {
        let time = |time| if report.is_unchanged { String::new() } else { clock(time) };
        let Report { part, elapsed, processor, .. } = report;
        lines.push(row(part.name, report.verdict(), &time(*elapsed), &time(*processor)));
    }
    let processor = reports.iter().map(|report| report.processor).sum();
    lines.push(row("in all", "", &clock(elapsed), &clock(processor)) + "  (minutes:seconds)");
    for Report { part, result, skipped, .. } in reports {
        lines.extend(skipped.iter().map(|line| format!("skipped in {}: {line}", part.name)));
        lines.extend(result.as_ref().err().map(|why| format!("failed in {}: {why}", part.name)));
    }
    lines.join("\n") + "\n"
}

pub(crate) fn clock(time: Duration) -> String {
    format!("{}:{:02}", time.as_secs() / 60, time.as_secs() % 60)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::parts::SHORT;

    #[test]
    fn a_part_has_passed_only_if_all_of_it_ran_now() {
        let (elapsed, processor) = (Duration::from_secs(65), Duration::from_secs(2));
        let ran = || Report { elapsed, processor, ..Report::new(&SHORT[2]) };
        let reports = [
            ran(),
            Report { result: Err("a seed".into()), skipped: vec!["no root".into()], ..ran() },
            Report { skipped: vec!["no valgrind".into()], ..ran() },
            Report { is_unchanged: true, ..Report::new(&SHORT[0]) },
        ];
        assert_eq!(reports.each_ref().map(Report::has_passed), [true, false, false, false]);
        let expected = "\
part        result     elapsed  processor
seeds       passed        1:05       0:02
seeds       FAILED        1:05       0:02
seeds       skipped       1:05       0:02
tidy        unchanged
in all                    3:21       0:06  (minutes:seconds)
skipped in seeds: no root
failed in seeds: a seed
skipped in seeds: no valgrind
";
        assert_eq!(summary(&reports, Duration::from_secs(201)), expected);
    }
}
