//! The list of the releases' tests that may fail. Its first lines describe its format.
//!
//! An entry excuses one failure, which it knows by a piece of the error. So a listed test that
//! begins to fail in another way is a break again.

use super::outcomes::{Outcomes, Test};
use crate::{process, release};

pub(super) const FILE: &str = "tests/released/may-fail.txt";

/// The only reasons for which a released program may fail.
const REASONS: [&str; 8] = [
    "wrong result",
    "private name",
    "wording",
    "old files",
    "version",
    "refusal of what now works",
    "later release",
    "later issue",
];

/// The entries for one release.
#[derive(Debug)]
pub(super) struct Excuses(Vec<Excuse>);

#[derive(Debug)]
struct Excuse {
    suite: String,
    /// Without parameters in brackets it stands for all of them.
    name: String,
    /// The failure must contain this.
    error: String,
}

impl Excuses {
    pub(super) fn read(commit: &str) -> Result<Excuses, String> {
        Excuses::parse(&release::read(&process::root().join(FILE))?, commit)
    }

    fn parse(text: &str, commit: &str) -> Result<Excuses, String> {
        let lines = text.lines().filter(|line| !line.starts_with('#'));
        let lines = Vec::from_iter(lines.map(str::trim));
        let mut excuses = Vec::new();
        for entry in lines.split(|line| line.is_empty()).filter(|entry| !entry.is_empty()) {
            let wrong = |what: &str| format!("{FILE}: the entry `{}` {what}", entry[0]);
            let values = |key: &'static str| {
                entry.iter().filter_map(move |line| line.strip_prefix(key)?.strip_prefix(": "))
            };
            let releases = values("releases").next().ok_or_else(|| wrong("has no `releases:`"))?;
            let error = values("error").next().ok_or_else(|| wrong("has no `error:`"))?;
            if !REASONS.into_iter().any(|reason| values(reason).next().is_some()) {
                return Err(wrong(&format!("has none of these reasons: {}", REASONS.join(", "))));
            }
            let tests = values("test").map(|test| test.split_once(' '));
            let tests = Option::<Vec<_>>::from_iter(tests).filter(|tests| !tests.is_empty());
            let tests = tests.ok_or_else(|| wrong("needs `test: SUITE NAME`"))?;
            if releases.split(' ').any(|it| it == commit) {
                excuses.extend(tests.into_iter().map(|(suite, name)| Excuse {
                    suite: suite.to_owned(),
                    name: name.to_owned(),
                    error: error.to_owned(),
                }));
            }
        }
        Ok(Excuses(excuses))
    }

    pub(super) fn covers(&self, test: &Test) -> bool {
        self.0.iter().any(|excuse| excuse.covers(test))
    }

    /// The tests that have failed, and may not.
    pub(super) fn unexcused<'o>(&self, outcomes: &'o Outcomes) -> impl Iterator<Item = &'o Test> {
        outcomes.iter().filter(|test| test.errors().is_some() && !self.covers(test))
    }

    /// The listed tests of these suites that have not failed in the listed way.
    pub(super) fn unused(&self, outcomes: &Outcomes, suites: &[String]) -> Vec<String> {
        let of_suites = self.0.iter().filter(|excuse| suites.contains(&excuse.suite));
        let unused = of_suites.filter(|excuse| !outcomes.iter().any(|test| excuse.covers(test)));
        unused.map(|excuse| format!("{} {}", excuse.suite, excuse.name)).collect()
    }
}

impl Excuse {
    fn covers(&self, test: &Test) -> bool {
        let rest = test.name.strip_prefix(&self.name);
        test.suite == self.suite
            && rest.is_some_and(|rest| rest.is_empty() || rest.starts_with('['))
            && test.errors().is_some_and(|errors| errors.contains(&self.error))
    }
}

#[cfg(test)]
mod tests {
    use super::super::outcomes::Outcome;
    use super::*;

    const ENTRY: &str = "test: c test_a.py::test_b\nreleases: 1 2\nerror: 0.3.0\nversion: why\n";

    #[test]
    fn an_entry_excuses_only_its_test_its_releases_and_its_error() {
        let covers = |commit, suite: &str, name: &str, error: &str| {
            let outcome = Outcome::Failed(error.into());
            let test = Test { suite: suite.into(), name: name.into(), outcome };
            Excuses::parse(ENTRY, commit).unwrap().covers(&test)
        };
        assert!(covers("2", "c", "test_a.py::test_b", "'0.4.0' != '0.3.0'"));
        assert!(covers("1", "c", "test_a.py::test_b[gcc]", "0.3.0"));
        assert!(!covers("3", "c", "test_a.py::test_b", "0.3.0"));
        assert!(!covers("1", "serve", "test_a.py::test_b", "0.3.0"));
        assert!(!covers("1", "c", "test_a.py::test_bc", "0.3.0"));
        assert!(!covers("1", "c", "test_a.py::test_b", "Segmentation fault"));
    }

    #[test]
    fn an_entry_needs_each_of_its_lines_and_a_known_reason() {
        for key in ["test:", "releases:", "error:", "version:"] {
            assert!(Excuses::parse(&ENTRY.replace(key, "flaky:"), "other").is_err(), "{key}");
        }
    }

    #[test]
    fn the_list_can_be_read() {
        Excuses::read(release::last()).unwrap();
    }
}
