//! The program `quorate-demo` from outside. The tests of `quorate demo` cover what the two share.

use std::process::{Command, Output};
use std::time::Duration;

use quorate_kit::process::{Process, Signal};

fn program(arguments: &[&str]) -> Command {
    let mut program = Command::new(env!("CARGO_BIN_EXE_quorate-demo"));
    program.args(arguments);
    program
}

fn run(arguments: &[&str]) -> Output {
    program(arguments).output().expect("it starts")
}

#[test]
fn flags_that_contradict_each_other_are_refused_with_status_2() {
    for arguments in [&["--stay", "--json"][..], &["--stay", "--nodes", "1"], &["--kill", "3"]] {
        let ended = run(arguments);
        assert_eq!(ended.status.code(), Some(2), "{arguments:?}");
        assert!(String::from_utf8_lossy(&ended.stderr).contains("Usage: quorate-demo"));
    }
}

#[test]
fn the_help_says_what_happens_and_lists_the_exit_statuses() {
    let help = String::from_utf8(run(&["--help"]).stdout).expect("text");
    assert!(help.starts_with("Run a demo cluster on this machine.\n"), "{help}");
    assert!(help.contains("SIGKILL") && help.contains("Exit status:"), "{help}");
}

mod slow {
    use super::*;

    const LIMIT: Duration = Duration::from_secs(150);

    #[test]
    fn a_cluster_that_stays_says_where_to_get_the_command() -> std::io::Result<()> {
        let home = tempfile::tempdir()?;
        let mut program = program(&["--stay", "--quiet", "--seconds", "2"]);
        let mut demo = Process::start(program.env("HOME", home.path()))?;
        let mut text = String::new();
        while !text.contains("Ctrl-C stops all nodes") {
            text += &(demo.answer(LIMIT)? + "\n");
        }
        let installing = text.find("  cargo install --locked --path cli\n");
        assert!(installing.is_some() && installing < text.find("  quorate query --node"), "{text}");
        demo.signal(Signal::SIGINT)?;
        demo.wait()?;
        assert_eq!(demo.exit_status()?.and_then(|status| status.code()), Some(0));
        Ok(())
    }
}
