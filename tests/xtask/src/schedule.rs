//! `cargo xtask test`: chooses [`parts`], installs their tools, has the [`queue`] run them, and
//! sums up.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Instant;

use crate::inputs::Tree;
use crate::parts::{self, LONG, PROGRAMS, Part, SHORT};
use crate::passes::Pass;
use crate::queue;
use crate::report::{self, Report};
use crate::tools::{self, Tool};

#[derive(clap::Args, Default)]
pub(crate) struct Options {
    /// Run only these parts
    #[arg(group = "choice")]
    parts: Vec<String>,
    /// Run the long parts too. Some need root and system packages
    #[arg(long, group = "choice")]
    all: bool,
    /// Run only the long parts
    #[arg(long, group = "choice")]
    long: bool,
    /// Only name the parts, with their system packages
    #[arg(long, group = "choice")]
    list: bool,
    /// Leave out the parts that have passed with this option and the same inputs
    #[arg(long, conflicts_with = "list")]
    changed: bool,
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
            Options { parts, .. } if parts.is_empty() => SHORT.iter().collect(),
            _ => parts::all().filter(|part| self.parts.iter().any(|it| it == part.name)).collect(),
        })
    }
}

/// Runs the chosen parts and sums up. An error if any failed.
pub(crate) fn test(options: &Options) -> Result<(), String> {
    if options.list {
        print!("{}", list());
        return Ok(());
    }
    let chosen = options.select()?;
    let start = Instant::now();
    let may_install = options.install || tools::may_install();
    let mut result = install(&chosen, may_install);
    let passes = if options.changed { passes(&chosen)? } else { BTreeMap::new() };
    let is_unchanged = |part: &&Part| passes.get(part.name).is_some_and(Pass::is_kept);
    let (unchanged, mut parts): (Vec<_>, Vec<_>) = chosen.into_iter().partition(is_unchanged);
    if parts.iter().any(|part| part.needs_programs) {
        parts.insert(0, &PROGRAMS);
    }
    let mut reports: Vec<Report> = unchanged
        .into_iter()
        .map(|part| Report { is_unchanged: true, ..Report::new(part) })
        .collect();
    queue::run(&parts, may_install, |report| {
        println!("==== {}: {} ====", report.part.name, report.verdict());
        let pass = passes.get(report.part.name).filter(|_| report.has_passed());
        result = result.clone().and(pass.map_or(Ok(()), |pass| keep(pass, report.part)));
        reports.push(report);
    });
    reports.sort_by_key(|report| parts::all().position(|part| part.name == report.part.name));
    print!("\n{}", report::summary(&reports, start.elapsed()));
    let failed: Vec<&str> =
        reports.iter().filter(|r| r.result.is_err()).map(|r| r.part.name).collect();
    if failed.is_empty() { result } else { Err(format!("failed: {}", failed.join(", "))) }
}

fn passes(parts: &[&'static Part]) -> Result<BTreeMap<&'static str, Pass>, String> {
    let tree = Tree::read()?;
    parts.iter().map(|part| Ok((part.name, Pass::of(part, &tree)?))).collect()
}

/// If the inputs have changed during the run, nobody knows which state has passed.
fn keep(before: &Pass, part: &Part) -> Result<(), String> {
    if Pass::of(part, &Tree::read()?)? == *before {
        return before.keep();
    }
    println!("the pass of {} is not kept, as its inputs changed while it ran", part.name);
    Ok(())
}

/// The parts, one a line.
fn list() -> String {
    let describe = |Part { name, what, system, .. }: &Part| {
        let line = format!("  {name:<10} {what}");
        match packages(system.iter()).join(" ") {
            needed if needed.is_empty() => line,
            needed => format!("{line}\n{:13}needs {needed}", ""),
        }
    };
    let mut lines = vec!["`cargo xtask test`:".to_owned()];
    lines.extend(SHORT.iter().map(describe));
    lines.push("\n`cargo xtask test --long`:".to_owned());
    lines.extend(LONG.iter().map(describe));
    lines.join("\n") + "\n"
}

/// Installs the missing tools. Without `may_install`, it only names the missing system packages.
fn install(parts: &[&Part], may_install: bool) -> Result<(), String> {
    let installed = parts.iter().map(|part| (part.install)()).fold(Ok(()), Result::and);
    let tools: BTreeMap<_, _> =
        parts.iter().flat_map(|part| part.system).map(|tool| (tool.packages, tool)).collect();
    let missing = tools.into_values().filter(|tool| !tool.is_there());
    if may_install {
        // One by one, so that a package that cannot be had costs only its own tests.
        return missing.map(Tool::install).fold(installed, Result::and);
    }
    let missing = packages(missing);
    if !missing.is_empty() {
        let remedy = tools::how_to_install(&missing);
        println!("Some tests will not run, because system packages are missing.\n{remedy}");
    }
    installed
}

fn packages<'t>(tools: impl Iterator<Item = &'t Tool>) -> Vec<&'static str> {
    Vec::from_iter(BTreeSet::from_iter(tools.flat_map(|tool| tool.packages).copied()))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn names(options: Options) -> Vec<&'static str> {
        options.select().unwrap().iter().map(|part| part.name).collect()
    }

    #[test]
    fn the_two_commands_of_ci_are_all_parts() {
        let short = names(Options::default());
        let long = names(Options { long: true, ..Options::default() });
        let all = names(Options { all: true, ..Options::default() });
        assert_eq!([short, long].concat(), all);
        assert_eq!(names(Options::of(&["deny", "tidy"])), ["tidy", "deny"]);
    }

    #[test]
    fn an_unknown_part_is_refused_before_anything_runs() {
        let error = Options::of(&["tidy", "nosuch"]).select().err().expect("refused");
        assert!(error.contains("`nosuch`") && error.contains("tidy"), "{error}");
    }
}
