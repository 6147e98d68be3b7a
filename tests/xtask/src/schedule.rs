//! `cargo xtask test`: chooses [`parts`], runs them and sums up.
//!
//! Parts are independent: a failure is noted and the next one runs, so that one run shows
//! everything there is to mend. Tests of real clusters mostly wait. So the parts that only compute
//! run beside the others, in the time that those leave idle, and their output follows at the end.

use std::collections::BTreeSet;
use std::fmt::Write as _;
use std::fs::{self, File};
use std::path::Path;
use std::process::Command;
use std::sync::mpsc;
use std::thread;
use std::time::{Duration, Instant};

use crate::parts::{self, EXTRA, LONG, Part, SHORT, SHORT_BUDGET_MINUTES, TOTAL_BUDGET_MINUTES};
use crate::process::{self, Scratch};
use crate::tools::{self, Tool};
use crate::{building, skipped};

/// A command that takes this many times its part's budget is killed as hanging. A shared machine
/// can be three times as slow as on another day.
const KILL_FACTOR: u64 = 5;

/// Nothing is looked at in a debugger here. These variables save a fifth of the compilers' work.
const LEAN_BUILDS: [(&str, &str); 4] = [
    ("CARGO_INCREMENTAL", "0"),
    ("CARGO_PROFILE_DEV_DEBUG", "0"),
    ("CARGO_PROFILE_TEST_DEBUG", "0"),
    ("MALLOC_CONF", "thp:always,metadata_thp:always"), // huge pages for rustc
];

#[derive(clap::Args, Default)]
pub(crate) struct Options {
    /// Run only these parts
    #[arg(group = "choice")]
    parts: Vec<String>,
    /// Run the long and the extra parts too. Some need root and system packages
    #[arg(long, group = "choice")]
    all: bool,
    /// Run only the long parts
    #[arg(long, group = "choice")]
    long: bool,
    /// Run only the extra parts
    #[arg(long, group = "choice")]
    extra: bool,
    /// Only name the parts, with their time budgets and system packages
    #[arg(long, group = "choice")]
    list: bool,
    /// Install missing system packages with apt-get; needs root
    #[arg(long, conflicts_with = "list")]
    install: bool,
}

impl Options {
    pub(crate) fn of(parts: &[&str]) -> Options {
        Options { parts: parts.iter().map(|name| name.to_string()).collect(), ..Options::default() }
    }

    fn select(&self) -> Result<Vec<&'static Part>, String> {
        let known: Vec<&str> = parts::all().map(|part| part.name).collect();
        if let Some(unknown) = self.parts.iter().find(|name| !known.contains(&name.as_str())) {
            return Err(format!("no part `{unknown}`; there are {}", known.join(", ")));
        }
        Ok(match self {
            Options { all: true, .. } => parts::all().collect(),
            Options { long: true, .. } => LONG.iter().collect(),
            Options { extra: true, .. } => EXTRA.iter().collect(),
            Options { parts, .. } if parts.is_empty() => SHORT.iter().collect(),
            _ => parts::all().filter(|part| self.parts.iter().any(|it| it == part.name)).collect(),
        })
    }
}

/// Runs the chosen parts in table order and sums up. An error if any failed.
pub(crate) fn test(options: &Options) -> Result<(), String> {
    if options.list {
        print!("{}", list());
        return Ok(());
    }
    let parts = options.select()?;
    let start = Instant::now();
    let may_install = options.install || tools::may_install();
    let installed = find_packages(&parts, may_install);
    let is_long = options.all || options.long || options.extra;
    let uses_idle_time = is_long && process::has_idle_priority();
    let (beside, ahead): (Vec<_>, Vec<_>) =
        parts.iter().partition(|part| uses_idle_time && part.only_computes);
    let reports = run_side_by_side(&ahead, &beside, may_install);
    print!("\n{}", summary(&reports, start.elapsed()));
    let failed: Vec<&str> =
        reports.iter().filter(|r| r.result.is_err()).map(|r| r.part.name).collect();
    if failed.is_empty() { installed } else { Err(format!("failed: {}", failed.join(", "))) }
}

/// The parts with their budgets, one a line.
fn list() -> String {
    let mut lines = vec![format!("`cargo xtask test`, {SHORT_BUDGET_MINUTES} minutes at most:")];
    let describe = |Part { name, what, budget_minutes, only_computes, system, .. }: &Part| {
        let how = if *only_computes { " (in idle time)" } else { "" };
        let line = format!("  {name:<10} {budget_minutes:>2} min  {what}{how}");
        match packages(system.iter()).join(" ") {
            needed if needed.is_empty() => line,
            needed => format!("{line}\n{:21}needs {needed}", ""),
        }
    };
    lines.extend(SHORT.iter().map(describe));
    lines.push(format!("\n`--long`, {TOTAL_BUDGET_MINUTES} minutes together with those:"));
    lines.extend(LONG.iter().map(describe));
    lines.push("\n`--extra`:".to_owned());
    lines.extend(EXTRA.iter().map(describe));
    lines.join("\n") + "\n"
}

/// Installs the missing system packages, or else names them. An error if an installation failed.
fn find_packages(parts: &[&Part], may_install: bool) -> Result<(), String> {
    let missing = parts.iter().flat_map(|part| part.system).filter(|tool| !tool.is_there());
    if may_install {
        // One by one, so that a package that cannot be had costs only its own tests.
        return missing.map(Tool::install).fold(Ok(()), Result::and);
    }
    let missing = packages(missing);
    if !missing.is_empty() {
        let remedy = tools::how_to_install(&missing);
        println!("Some tests will not run, because system packages are missing.\n{remedy}");
    }
    Ok(())
}

fn packages<'t>(tools: impl Iterator<Item = &'t Tool>) -> Vec<&'static str> {
    Vec::from_iter(BTreeSet::from_iter(tools.flat_map(|tool| tool.packages).copied()))
}

struct Report {
    part: &'static Part,
    building: Duration,
    running: Duration,
    in_idle_time: bool,
    result: Result<(), String>,
    /// The tests that could not run here, each with the reason.
    skipped: Vec<String>,
}

impl Report {
    fn print(&self) {
        let seconds = (self.building + self.running).as_secs_f64();
        let error = self.result.as_ref().err().map_or(String::new(), |text| format!(": {text}"));
        println!("==== {}: {} in {seconds:.0} s{error} ====", self.part.name, self.verdict());
    }

    /// A part has passed only if all of it ran.
    fn verdict(&self) -> &'static str {
        match (&self.result, self.skipped.is_empty()) {
            (Err(_), _) => "FAILED",
            (Ok(()), false) => "skipped",
            (Ok(()), true) => "passed",
        }
    }
}

fn run_side_by_side(
    ahead: &[&'static Part],
    beside: &[&'static Part],
    may_install: bool,
) -> Vec<Report> {
    let announce = |part: &Part| println!("\n==== {}: {} ====", part.name, part.what);
    let log = |part: &Part| process::target().join(format!("{}.log", part.name));
    thread::scope(|scope| {
        let (done, idle_reports) = mpsc::channel();
        // One at a time, so that those which lock `target/debug` come late.
        scope.spawn(move || {
            let run = |part| run_part(part, Some(&log(part)), may_install);
            beside.iter().copied().map(run).try_for_each(|report| done.send(report))
        });
        let ahead = ahead.iter().map(|part| {
            announce(part);
            run_part(part, None, may_install)
        });
        let beside = idle_reports.iter().inspect(|Report { part, .. }| {
            announce(part);
            print!("{}", String::from_utf8_lossy(&fs::read(log(part)).unwrap_or_default()));
        });
        ahead.chain(beside).inspect(Report::print).collect()
    })
}

/// With a `log`, the part runs in idle time and its output goes there.
fn run_part(part: &'static Part, log: Option<&Path>, may_install: bool) -> Report {
    let start = Instant::now();
    let skipped = Scratch::new("skipped");
    let build_times = Scratch::new("builds");
    let commands = part.commands.iter().map(|arguments| {
        let mut command = match arguments {
            ["xtask", rest @ ..] => process::xtask(rest),
            _ => process::cargo(arguments),
        };
        command.envs(LEAN_BUILDS).envs(may_install.then_some((tools::MAY_INSTALL, "1")));
        command.env(skipped::VARIABLE, &*skipped).env(building::VARIABLE, &*build_times);
        command
    });
    let result = (part.install)().and_then(|()| run_commands(part, commands, log, &build_times));
    let building = building::total(&build_times);
    Report {
        part,
        building,
        running: start.elapsed().saturating_sub(building),
        in_idle_time: log.is_some(),
        result,
        skipped: skipped::lines(&skipped),
    }
}

/// Runs all commands, also after a failure; the first failure is the result.
fn run_commands(
    part: &Part,
    commands: impl Iterator<Item = Command>,
    log: Option<&Path>,
    build_times: &Path,
) -> Result<(), String> {
    let unwritten = |error| format!("cannot write the log of {}: {error}", part.name);
    let log = log.map(File::create).transpose().map_err(unwritten)?;
    // The time for builds that a budget leaves to earlier parts, which may not have been chosen.
    // And in idle time, a part may get no processor until the others have ended.
    let extra_minutes = if log.is_some() { TOTAL_BUDGET_MINUTES } else { SHORT_BUDGET_MINUTES };
    let limit = Duration::from_secs(60 * (extra_minutes + part.budget_minutes * KILL_FACTOR));
    let run = |command: &mut Command| match &log {
        Some(log) => {
            let mut idle = process::in_idle_time(command, log).map_err(unwritten)?;
            process::run_within(&mut idle, limit)
        }
        None => process::run_within(command, limit),
    };
    commands.map(|mut it| building::timed(build_times, &mut it, run)).fold(Ok(()), Result::and)
}

fn summary(reports: &[Report], total: Duration) -> String {
    let mut text = String::from("part        result   building  running  budget\n");
    for report @ Report { part, building, running, .. } in reports {
        let Part { name, budget_minutes, .. } = part;
        let verdict = report.verdict();
        let times = format!("{:>8} {:>8}", clock(*building), clock(*running));
        let how = if report.in_idle_time { "  (beside the others, in idle time)" } else { "" };
        writeln!(text, "{name:<10}  {verdict:<7}  {times}  {budget_minutes:>2} min{how}")
            .expect("writes to a string");
    }
    writeln!(text, "{} in all (minutes:seconds)", clock(total)).expect("writes to a string");
    for report in reports {
        for line in &report.skipped {
            writeln!(text, "skipped in {}: {line}", report.part.name).expect("writes to a string");
        }
    }
    text
}

fn clock(time: Duration) -> String {
    format!("{}:{:02}", time.as_secs() / 60, time.as_secs() % 60)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::parts::USUAL;

    fn names(options: Options) -> Vec<&'static str> {
        options.select().unwrap().iter().map(|part| part.name).collect()
    }

    #[test]
    fn the_three_commands_of_ci_are_all_parts() {
        let short = names(Options::default());
        let long = names(Options { long: true, ..Options::default() });
        let extra = names(Options { extra: true, ..Options::default() });
        let all = names(Options { all: true, ..Options::default() });
        assert_eq!([short, long, extra].concat(), all);
        assert_eq!(names(Options::of(&["deny", "tidy"])), ["tidy", "deny"]);
    }

    #[test]
    fn an_unknown_part_is_refused_before_anything_runs() {
        let error = Options::of(&["tidy", "nosuch"]).select().err().expect("refused");
        assert!(error.contains("`nosuch`") && error.contains("tidy"), "{error}");
    }

    #[test]
    fn a_failure_does_not_hide_behind_a_later_success() {
        const PART: Part =
            Part { commands: &[&["no-such-subcommand-at-all"], &["--version"]], ..USUAL };
        assert!(run_part(&PART, None, false).result.is_err());
        if process::has_idle_priority() {
            let log = Scratch::new("part");
            assert!(run_part(&PART, Some(&log), false).result.is_err());
            let said = fs::read_to_string(&*log).unwrap();
            assert!(said.contains("no-such-subcommand") && said.contains("\ncargo 1."), "{said}");
        }
    }

    #[test]
    fn the_summary_calls_a_part_passed_only_if_all_of_it_ran() {
        let report = |at: usize, result, skipped: &[&str]| Report {
            part: &SHORT[at],
            building: Duration::from_secs(65),
            running: Duration::from_secs(2),
            in_idle_time: false,
            result,
            skipped: skipped.iter().map(|line| line.to_string()).collect(),
        };
        let text = summary(
            &[
                report(0, Ok(()), &[]),
                report(1, Err("x".into()), &["no root"]),
                report(2, Ok(()), &["no valgrind"]),
            ],
            Duration::from_secs(201),
        );
        let verdicts = text.lines().skip(1).take(3).flat_map(|row| row.split_whitespace().nth(1));
        assert_eq!(Vec::from_iter(verdicts), ["passed", "FAILED", "skipped"]);
        assert!(text.contains("skipped in seeds: no valgrind"), "{text}");
        assert!(text.contains("1:05     0:02") && text.contains("3:21 in all"), "{text}");
    }
}
