//! Runs the jobs of some parts, as many at a time as their [`Load`] allows.
//!
//! Tests of real clusters mostly wait. So several of them run at once, and the jobs that only
//! compute fill the rest of the time at idle priority. A failure stops no other job.

use std::fs::{self, File};
use std::path::PathBuf;
use std::process::{Child, Command};
use std::thread;
use std::time::{Duration, Instant};

use crate::parts::{Job, Load, PROGRAMS, Part};
use crate::process::{self, Scratch};
use crate::report::{Report, clock};
use crate::{programs, skipped, tools};

/// The jobs that wait at the same time. More would starve each other's nodes on two cores.
const PLACES: usize = 3;

/// The jobs that compute at the same time, since some of them use only one processor.
const IDLE_PLACES: usize = 2;

/// A job that takes longer has hung. A shared machine can be three times as slow as on another day.
const LIMIT: Duration = Duration::from_secs(45 * 60);

/// In idle time a job may get no processor until the others have ended.
const IDLE_LIMIT: Duration = Duration::from_secs(120 * 60);

const POLL_INTERVAL: Duration = Duration::from_millis(50);

#[derive(Clone, Copy)]
struct Entry {
    /// The place of its part in the list.
    at: usize,
    part: &'static Part,
    load: Load,
    words: &'static str,
}

struct Running {
    entry: Entry,
    child: Child,
    start: Instant,
    /// Without one its output goes straight through.
    log: Option<PathBuf>,
    skipped: Scratch,
}

/// Calls `ended` for each part, as soon as its last job has ended.
pub(crate) fn run(parts: &[&'static Part], may_install: bool, mut ended: impl FnMut(Report)) {
    let mut waiting = entries(parts, process::has_idle_priority());
    let mut running: Vec<Running> = Vec::new();
    let mut reports: Vec<Option<Report>> = parts.iter().map(|it| Some(Report::new(it))).collect();
    let mut has_programs = true;
    while !(waiting.is_empty() && running.is_empty()) {
        let started: Vec<Entry> = running.iter().map(|job| job.entry).collect();
        let (at, job) = if let Some(next) = next(&waiting, &started) {
            let entry = waiting.remove(next);
            let job = match entry.part.needs_programs && !has_programs {
                true => Err("not run, as the programs were not built".to_owned()),
                false => start(entry, may_install),
            };
            match job {
                Ok(job) => {
                    running.push(job);
                    continue;
                }
                Err(error) => (entry.at, Report { result: Err(error), ..Report::new(entry.part) }),
            }
        } else if let Some(done) = reap(&mut running) {
            done
        } else {
            thread::sleep(POLL_INTERVAL);
            continue;
        };
        has_programs &= job.result.is_ok() || job.part.name != PROGRAMS.name;
        reports[at].iter_mut().for_each(|report| report.add(&job));
        if !waiting.iter().chain(running.iter().map(|job| &job.entry)).any(|it| it.at == at) {
            reports[at].take().map(&mut ended);
        }
    }
}

fn entries(parts: &[&'static Part], has_idle_priority: bool) -> Vec<Entry> {
    let mut jobs = parts.iter().flat_map(|part| part.jobs);
    let uses_idle_time = has_idle_priority && jobs.any(|Job(load, _)| *load == Load::Waits);
    let mut entries = Vec::new();
    for (at, &part) in parts.iter().enumerate() {
        for &Job(load, words) in part.jobs {
            let load = if load == Load::Computes && !uses_idle_time { Load::Alone } else { load };
            entries.push(Entry { at, part, load, words });
        }
    }
    entries
}

/// The place in `waiting` of a job that may start now.
fn next(waiting: &[Entry], running: &[Entry]) -> Option<usize> {
    let is_build = |entry: &Entry| entry.part.name == PROGRAMS.name;
    let is_building = waiting.iter().chain(running).any(is_build);
    let count = |load| running.iter().filter(|entry| entry.load == load).count();
    let has_only_idle_jobs = count(Load::Alone) + count(Load::Waits) == 0;
    let may_start = |&at: &usize| match waiting[at] {
        Entry { part, .. } if part.needs_programs && is_building => false,
        Entry { load: Load::Alone, .. } => has_only_idle_jobs,
        Entry { load: Load::Waits, .. } => count(Load::Alone) == 0 && count(Load::Waits) < PLACES,
        // Many jobs wait for the programs, so their build gets what little idle time there is.
        entry if is_building && !is_build(&entry) && !has_only_idle_jobs => false,
        Entry { load: Load::Computes, .. } => count(Load::Computes) < IDLE_PLACES,
    };
    // The others keep their order, or a job that runs alone would never find the machine free.
    let is_idle = |at: &usize| waiting[*at].load == Load::Computes;
    let first = (0..waiting.len()).find(|at| !is_idle(at));
    first.into_iter().chain((0..waiting.len()).filter(is_idle)).find(may_start)
}

fn start(entry: Entry, may_install: bool) -> Result<Running, String> {
    let Entry { part, load, words, .. } = entry;
    let skipped = Scratch::new("skipped");
    let mut command = match words.split(' ').collect::<Vec<_>>().as_slice() {
        ["xtask", rest @ ..] => process::xtask(rest),
        arguments => process::cargo(arguments),
    };
    command.envs(process::LEAN_BUILDS).envs(may_install.then_some((tools::MAY_INSTALL, "1")));
    command.envs(part.needs_programs.then_some((programs::ARE_BUILT, "1")));
    command.env(skipped::VARIABLE, &*skipped);
    if load == Load::Computes {
        command = process::in_idle_time(&command);
    }
    let log = if load == Load::Alone {
        println!("\n==== {}: cargo {words} ====", part.name);
        None
    } else {
        Some(log_to_file(&mut command, &entry)?)
    };
    let child = command.spawn().map_err(|error| format!("cannot start `{words}`: {error}"))?;
    Ok(Running { entry, child, start: Instant::now(), log, skipped })
}

fn log_to_file(
    command: &mut Command,
    Entry { part, words, .. }: &Entry,
) -> Result<PathBuf, String> {
    let number = part.jobs.iter().position(|Job(_, own)| own == words).map_or(0, |at| at + 1);
    let log = process::target().join(format!("{}-{number}.log", part.name));
    let redirect = |file: File| {
        command.stdin(std::process::Stdio::null()).stdout(file.try_clone()?).stderr(file);
        Ok(())
    };
    File::create(&log).and_then(redirect).map_err(|e| format!("{}: {e}", log.display()))?;
    Ok(log)
}

/// Takes out one job that has ended or is over its limit, and prints its output.
fn reap(running: &mut Vec<Running>) -> Option<(usize, Report)> {
    // The kernel adds a child's time to that of its parent when the parent sees its end.
    let before = process::time_of_children();
    let (place, result) = running.iter_mut().enumerate().find_map(|(place, job)| {
        let limit = if job.entry.load == Load::Computes { IDLE_LIMIT } else { LIMIT };
        let shown = format!("cargo {}", job.entry.words);
        Some((place, process::result_by(&mut job.child, job.start, limit, &shown)?))
    })?;
    let Running { entry, start, log, skipped, .. } = running.remove(place);
    let (elapsed, processor) = (start.elapsed(), process::time_of_children() - before);
    if let Some(log) = log {
        println!("\n==== {}: cargo {} ====", entry.part.name, entry.words);
        print!("{}", String::from_utf8_lossy(&fs::read(log).unwrap_or_default()));
    }
    println!("---- {} elapsed, {} of a processor", clock(elapsed), clock(processor));
    let skipped = skipped::lines(&skipped);
    Some((entry.at, Report { elapsed, processor, result, skipped, ..Report::new(entry.part) }))
}

#[cfg(test)]
mod tests {
    use Load::{Alone, Computes, Waits};

    use super::*;
    use crate::parts::{self, USUAL};

    fn reports(parts: &[&'static Part]) -> Vec<Report> {
        let mut reports = Vec::new();
        run(parts, false, |report| reports.push(report));
        reports
    }

    #[test]
    fn a_failure_does_not_hide_behind_a_later_success() {
        const JOBS: &[Job] = &[Job(Alone, "no-such-subcommand"), Job(Alone, "--version")];
        let [report] = &reports(&[&Part { jobs: JOBS, ..USUAL }])[..] else { panic!() };
        assert!(report.result.as_ref().is_err_and(|it| it.contains("no-such-subcommand")));
    }

    #[test]
    fn a_part_fails_without_its_programs() {
        const BUILD: Part = Part { jobs: &[Job(Alone, "no-such-subcommand")], ..PROGRAMS };
        const OTHER: Part = Part { jobs: &[Job(Alone, "--version")], ..USUAL };
        const USER: Part = Part { needs_programs: true, ..OTHER };
        let passed = reports(&[&BUILD, &USER, &OTHER]).into_iter().map(|it| it.result.is_ok());
        assert_eq!(Vec::from_iter(passed), [false, false, true]);
    }

    /// Ends the running jobs in several orders.
    #[test]
    fn every_job_starts_and_none_beside_one_that_it_would_disturb() {
        let parts: Vec<_> = [&PROGRAMS].into_iter().chain(parts::all()).collect();
        for (has_idle_priority, step) in [(true, 0), (true, 1), (true, 7), (false, 1)] {
            let (mut waiting, mut running) = (entries(&parts, has_idle_priority), Vec::new());
            let (mut is_built, mut most_waits) = (false, 0);
            while !waiting.is_empty() {
                while let Some(at) = next(&waiting, &running) {
                    assert!(is_built || !waiting[at].part.needs_programs);
                    running.push(waiting.remove(at));
                }
                let count = |load| running.iter().filter(|it| it.load == load).count();
                assert!(count(Alone) == 0 || count(Alone) + count(Waits) == 1);
                assert!(has_idle_priority || count(Computes) == 0);
                let is_build_alone = matches!(running[..], [it] if it.part.name == PROGRAMS.name);
                assert!(!has_idle_priority || !is_build_alone, "a processor is wasted");
                most_waits = most_waits.max(count(Waits));
                assert!(!running.is_empty(), "nothing can start");
                let ended = running.remove(step * waiting.len() % running.len());
                is_built |= ended.part.name == PROGRAMS.name;
            }
            assert_eq!(most_waits, PLACES);
        }
    }
}
