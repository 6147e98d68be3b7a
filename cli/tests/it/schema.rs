//! `quorate schema diff`: its output and exit status.

use std::fs;
use std::path::Path;

use quorate_kit::command::{Ended, finish};
use serde_json::Value;

use crate::support::{assert_described, quorate};

const OLD: &str = "declare database air;
class Airport { string name; signed<2> elevation; };";

/// The old schema with something instead of the elevation.
fn with(members: &str) -> String {
    OLD.replace("signed<2> elevation;", members)
}

fn diff(folder: &Path, new: &str, more: &[&str]) -> Ended {
    fs::write(folder.join("old.ddl"), OLD).expect("a writable folder");
    fs::write(folder.join("new.ddl"), new).expect("a writable folder");
    finish(quorate(&["schema", "diff", "old.ddl", "new.ddl"]).args(more).current_dir(folder))
}

#[test]
fn the_answer_is_shown_and_is_the_exit_status() {
    let folder = tempfile::tempdir().expect("a folder");
    let cases = [
        ("signed<2> elevation; nullable string city;", 0, "+     nullable string city;", "can be"),
        ("signed<2> elevation; unique tree<name> i;", 0, "?         if no two", "if what `?` says"),
        ("signed<2> elevation;", 0, "no change", "can be opened"),
        ("signed<1> elevation;", 1, "!         values of records may not fit", "cannot be opened"),
        ("signed<2> height was elevation;", 0, "+     signed<2> height was elevation;", "can be"),
        ("drop field elevation;", 0, "x         its values are lost", "What `x` marks is lost"),
        ("", 1, "`drop field elevation;`", "cannot be opened"),
    ];
    for (members, code, line, verdict) in cases {
        let (ended, shown, errors) = diff(folder.path(), &with(members), &[]);
        assert_eq!((ended, errors.as_str()), (Some(code), ""), "{shown}");
        assert!(shown.contains(line) && shown.contains(verdict), "{shown}");
    }
}

#[test]
fn json_has_every_change() {
    let folder = tempfile::tempdir().expect("a folder");
    let new = with("nullable date seen; unique tree<name> by_name;");
    let (ended, shown, errors) = diff(folder.path(), &new, &["--json"]);
    assert_eq!((ended, errors.as_str()), (Some(1), ""));
    let answer: Value = serde_json::from_str(&shown).expect("JSON");
    assert_described(&["schema", "diff"], &answer);
    assert_eq!(answer["can_open"], false);
    let changes = answer["changes"].as_array().expect("a list");
    assert_eq!(changes.len(), 3, "{shown}");
    assert!(changes.iter().all(|change| change["within"] == "class Airport"));
    assert_eq!(changes[0]["old"], "signed<2> elevation;");
    assert!(changes[0]["refused"].as_str().is_some_and(|why| why.contains("keep the field")));
    assert_eq!(
        (&changes[1]["new"], &changes[1]["refused"]),
        (&"nullable date seen;".into(), &Value::Null)
    );
    assert_eq!((&changes[2]["if_unique"], &changes[2]["lost"]), (&true.into(), &Value::Null));
    let (_, shown, _) = diff(folder.path(), &with("drop field elevation;"), &["--json"]);
    let answer: Value = serde_json::from_str(&shown).expect("JSON");
    assert!(answer["changes"][0]["lost"].as_str().is_some_and(|lost| lost.contains("lost")));
}

#[test]
fn a_schema_error_names_its_file_and_line() {
    let folder = tempfile::tempdir().expect("a folder");
    let (ended, shown, errors) = diff(folder.path(), &with("strin city;"), &[]);
    assert_eq!((ended, shown.as_str()), (Some(2), ""));
    assert!(errors.contains("new.ddl:2") && errors.contains("strin"), "{errors}");
    fs::remove_file(folder.path().join("old.ddl")).expect("it was written");
    let mut command = quorate(&["schema", "diff", "old.ddl", "new.ddl"]);
    let (ended, shown, errors) = finish(command.current_dir(folder.path()));
    assert_eq!((ended, shown.as_str()), (Some(2), ""));
    assert!(errors.contains("cannot read old.ddl"), "{errors}");
}

#[test]
fn a_file_that_is_something_else_does_not_fill_the_screen() {
    let folder = tempfile::tempdir().expect("a folder");
    let page = "# Trains\n\n- Some text (with signs): it's *no* schema.\n".repeat(1_000);
    let misspelt = |count| (0..count).map(|n| format!("strin city{n};")).collect::<String>();
    for (wrong, more) in [
        (page.as_str(), "and more than 95 other errors\n"),
        (&with(&misspelt(7)), "and 2 other errors\n"),
        (&with(&misspelt(6)), "and another error\n"),
    ] {
        let (ended, shown, errors) = diff(folder.path(), wrong, &[]);
        assert_eq!((ended, shown.as_str()), (Some(2), ""));
        assert_eq!(errors.matches("Error: ").count(), 5, "{errors}");
        let end =
            format!("{more}Quorate's docs/reference/schema.md describes the schema language\n");
        assert!(errors.ends_with(&end) && errors.lines().count() < 60, "{errors}");
    }
}

/// Schemas and file names come from anywhere, and terminals obey control characters.
#[test]
fn the_output_has_no_terminal_controls() {
    let folder = tempfile::tempdir().expect("a folder");
    let titled = "\u{1b}]0;owned\u{7}\u{9b}2J\u{202e}";
    let comment = format!("{OLD} // {titled}");
    fs::write(folder.path().join("old.ddl"), comment.replace("class", "clas")).expect("writable");
    let missing = format!("new{titled}.ddl");
    let commands = [
        vec!["schema", "diff", "old.ddl", "old.ddl"],
        vec!["schema", "diff", &missing, &missing],
        vec!["doctor", &missing],
        vec!["doctor", &missing, "--json"],
        vec!["backup", "inspect", &missing],
        vec!["cert", "node", &missing, "0"],
        vec!["status", "--node", &missing],
        vec!["status", "--node", &missing, "--json"],
    ];
    for arguments in commands {
        let output = quorate(&arguments).current_dir(folder.path()).output().expect("it runs");
        let text = String::from_utf8([output.stdout, output.stderr].concat()).expect("text");
        let is_order = |char: char| char != '\n' && char.is_control() || char == '\u{202e}';
        assert!(text.contains("owned"), "{arguments:?}: {text:?}");
        assert_eq!(text.find(is_order), None, "{arguments:?}: {text:?}");
    }
}
