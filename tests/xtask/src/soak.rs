//! `cargo xtask soak` and `cargo xtask bench stalls`: starts the program of `tests/soak`, and
//! builds it with an older release's library where that is wanted.

use std::process::Command;

use crate::{forward, process, programs, release};

const PACKAGE: &str = "quorate-soak";

pub(crate) fn run(args: &[String]) -> Result<(), String> {
    match args {
        [first, commit, rest @ ..] if first == "upgrade" && !commit.starts_with('-') => {
            start(&["upgrade", "--released", &build_at(PACKAGE, commit)?], rest)
        }
        [first, ..] if first == "upgrade" => Err(format!(
            "name the release first, as in `cargo xtask soak upgrade {}`",
            release::last()
        )),
        _ => start(&["run"], args),
    }
}

pub(crate) fn bench(args: &[String]) -> Result<(), String> {
    let (older, rest) = match args {
        [first, commit, rest @ ..] if first == "at" => (Some(build_at(PACKAGE, commit)?), rest),
        _ => (None, args),
    };
    let mut stalls = Command::new(programs::shipped(PACKAGE)?);
    stalls.arg("stalls").args(older.iter().flat_map(|program| ["--program", program]));
    process::run(stalls.args(rest).current_dir(process::root()))
}

fn start(command: &[&str], args: &[String]) -> Result<(), String> {
    forward(&[&["run", "--release", "--package", PACKAGE, "--"], command].concat(), args)
}

/// Builds today's `package` with the library of `commit`, and returns its path. Each feature
/// `since-RELEASE` of the package is on if `commit` is that release or a later one.
pub(crate) fn build_at(package: &str, commit: &str) -> Result<String, String> {
    let (commit, today) = (release::hash(commit)?, release::packages(&process::root())?);
    let mut features = Vec::new();
    for (feature, since) in releases(&today, package) {
        let mut git = Command::new("git");
        git.args(["merge-base", "--is-ancestor", &release::hash(since)?, &commit]);
        if process::succeeds(git.current_dir(process::root())) {
            features.push(feature);
        }
    }
    release::build_with(&commit, package, &features)
}

/// The package's features that name a release, each with that commit.
fn releases<'t>(
    today: &'t release::Packages,
    package: &str,
) -> impl Iterator<Item = (&'t str, &'t str)> {
    let features = today[package]["features"].as_object().into_iter().flat_map(|all| all.keys());
    features.filter_map(|feature| Some((feature.as_str(), feature.strip_prefix("since-")?)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_soak_needs_only_the_public_crates_of_each_release() {
        let today = release::packages(&process::root()).unwrap();
        let (mut released, mut features) = (release::Packages::new(), Vec::new());
        for line in release::RELEASES.lines() {
            let (commit, added) = line.split_once(' ').unwrap_or((line, ""));
            let added = today.iter().filter(|(name, _)| added.split(' ').any(|it| it == *name));
            released.extend(added.map(|(name, package)| (name.clone(), package.clone())));
            features.extend(releases(&today, PACKAGE).filter(|on| on.1 == commit).map(|on| on.0));
            if let Err(error) = release::manifests(&today, &released, (PACKAGE, &features), "old") {
                panic!("`cargo xtask soak upgrade {commit}` would not build: {error}");
            }
        }
        assert_eq!(
            features.len(),
            releases(&today, PACKAGE).count(),
            "add the new release to the list"
        );
    }
}
