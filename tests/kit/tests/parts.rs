//! The promises of the kit on which other tests rely without checking them.

use std::process::Command;
use std::{env, fs};

use quorate_kit::{Random, skip};

/// The numbers are those of the generators that the seeds were recorded with.
#[test]
fn seeds_keep_their_sequences() {
    let generators = [
        (Random::new(7), [374_487, 955_804, 609_346]),
        (Random::xorshift(7), [888_327, 51_652, 763_743]),
        (Random::xorshift53(7), [926_662, 43_322, 443_303]),
        (Random::xorshift_star(7), [875_822, 875_438, 717_474]),
        (Random::congruential(7, 1), [213_470, 266_125, 881_863]),
    ];
    for (mut random, numbers) in generators {
        assert_eq!([(); 3].map(|()| random.below(1_000_000)), numbers, "{random:?}");
    }
}

#[test]
fn a_skipped_test_adds_one_line_with_its_name() {
    const NAME: &str = "a_skipped_test_adds_one_line_with_its_name";
    if env::var_os(NAME).is_some() {
        return skip("there is\nno such tool");
    }
    let folder = tempfile::tempdir().unwrap();
    let file = folder.path().join("skipped");
    for _ in 0..2 {
        let mut again = Command::new(env::current_exe().unwrap());
        again.args(["--exact", NAME]).env(NAME, "").env("QUORATE_SKIPPED", &file);
        assert!(again.output().unwrap().status.success());
    }
    let line = format!("{NAME}: there is no such tool\n");
    assert_eq!(fs::read_to_string(file).unwrap(), line.repeat(2));
}

#[test]
fn the_manual_shows_the_example_that_runs() {
    let (_, example) = include_str!("three_nodes.rs").split_once("\n\n").unwrap();
    assert!(include_str!("../../../tests/README.md").contains(example));
}
