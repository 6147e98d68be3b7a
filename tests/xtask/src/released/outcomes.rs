//! How each test ended, as pytest's plugin `record_outcomes` wrote it.

use std::path::Path;
use std::{fmt, fs};

use serde_json::Value;

use crate::release::word;

#[derive(Clone, Debug, PartialEq)]
pub(super) struct Test {
    pub(super) suite: String,
    /// pytest's name for it, or the name of a file that could not be imported.
    pub(super) name: String,
    pub(super) outcome: Outcome,
}

#[derive(Clone, Debug, PartialEq)]
pub(super) enum Outcome {
    Passed,
    /// It failed beside the other tests, and passed in a second try.
    PassedAgain,
    /// With the reason.
    Skipped(String),
    /// With the errors.
    Failed(String),
}

/// In the order in which they ran. Second tries need it, since the tests of a file can share state.
#[derive(Debug, Default)]
pub(super) struct Outcomes(Vec<Test>);

impl Outcomes {
    /// None unless pytest came to its end. A test may have made it exit with 0.
    pub(super) fn read(suite: &str, list: &Path) -> Option<Outcomes> {
        Outcomes::parse(suite, &fs::read_to_string(list).ok()?)
    }

    pub(super) fn parse(suite: &str, lines: &str) -> Option<Outcomes> {
        let mut all = Outcomes::default();
        for line in lines.strip_suffix("null\n")?.lines() {
            let line: Value = serde_json::from_str(line).ok()?;
            let text = word(&line["text"]).to_owned();
            let outcome = match word(&line["outcome"]) {
                "passed" => Outcome::Passed,
                "skipped" => Outcome::Skipped(text),
                _ => Outcome::Failed(text),
            };
            let name = word(&line["name"]).to_owned();
            all.insert(Test { suite: suite.to_owned(), name, outcome });
        }
        Some(all)
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = &Test> {
        self.0.iter()
    }

    pub(super) fn add(&mut self, more: Outcomes) {
        more.0.into_iter().for_each(|test| self.insert(test));
    }

    /// A test that is skipped in its second try has still failed.
    pub(super) fn add_second_tries(&mut self, tries: Outcomes) {
        for mut test in tries.0 {
            match test.outcome {
                Outcome::Passed => test.outcome = Outcome::PassedAgain,
                Outcome::Skipped(_) => continue,
                _ => {}
            }
            match self.find(&test) {
                Some(first_try) => *first_try = test,
                None => self.0.push(test),
            }
        }
    }

    /// A test is reported again if its teardown fails. The first failure counts.
    fn insert(&mut self, test: Test) {
        match self.find(&test) {
            Some(known) if known.errors().is_some() => {}
            Some(known) => *known = test,
            None => self.0.push(test),
        }
    }

    fn find(&mut self, test: &Test) -> Option<&mut Test> {
        self.0.iter_mut().find(|known| known.suite == test.suite && known.name == test.name)
    }
}

impl Test {
    /// None unless it has failed.
    pub(super) fn errors(&self) -> Option<&str> {
        match &self.outcome {
            Outcome::Failed(errors) => Some(errors),
            _ => None,
        }
    }

    /// The first lines of its errors, indented.
    pub(super) fn summary(&self) -> String {
        let lines = self.errors().unwrap_or_default().lines().take(6);
        Vec::from_iter(lines.map(|line| format!("    {line:.200}"))).join("\n")
    }
}

impl fmt::Display for Test {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} {}", self.suite, self.name)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn outcomes(of_one_test: &[&str]) -> Outcomes {
        let line = |it| format!("{{\"name\": \"t\", \"outcome\": \"{it}\", \"text\": \"why\"}}\n");
        let lines: String = of_one_test.iter().map(line).collect();
        Outcomes::parse("c", &(lines + "null\n")).unwrap()
    }

    fn only(outcomes: &Outcomes) -> Outcome {
        assert_eq!(outcomes.iter().count(), 1);
        outcomes.iter().next().unwrap().outcome.clone()
    }

    #[test]
    fn a_list_without_its_last_line_is_no_result() {
        assert!(Outcomes::parse("c", "{\"name\": \"t\", \"outcome\": \"passed\"}\n").is_none());
    }

    #[test]
    fn tests_keep_the_order_in_which_they_ran() {
        let lines = "{\"name\": \"b\"}\n{\"name\": \"a\"}\nnull\n";
        let outcomes = Outcomes::parse("c", lines).unwrap();
        assert!(outcomes.iter().map(|test| &test.name).eq(["b", "a"]));
    }

    #[test]
    fn a_failure_stands_unless_a_second_try_passes() {
        let failed = Outcome::Failed("why".into());
        assert_eq!(only(&outcomes(&["passed", "failed"])), failed);
        assert_eq!(only(&outcomes(&["failed", "passed"])), failed);
        for (second, result) in [("skipped", failed), ("passed", Outcome::PassedAgain)] {
            let mut all = outcomes(&["failed"]);
            all.add_second_tries(outcomes(&[second]));
            assert_eq!(only(&all), result);
        }
    }
}
