//! Invariants as code: the folders that replicate and store data assert a share of their lines.
//!
//! Only lines of code outside of tests count. A `debug_assert!` counts too, since the tests and the
//! simulator run with it.

use crate::Finding;
use crate::source::Source;

const FOLDERS: &[&str] = &["cluster/src/replica/", "engine/src/"];

const PER_THOUSAND_MIN: usize = 25;

const MACROS: &[&str] = &[
    "assert!",
    "assert_eq!",
    "assert_ne!",
    "debug_assert!",
    "debug_assert_eq!",
    "debug_assert_ne!",
];

pub(crate) fn check(sources: &[Source]) -> Vec<Finding> {
    let finding = |folder: &&str| {
        let (mut asserts, mut lines) = (0, 0);
        for source in sources.iter().filter(|source| source.path.starts_with(folder)) {
            let code = (1..).zip(source.code.lines()).filter(|(_, line)| !line.trim().is_empty());
            lines += code.filter(|(number, _)| !source.is_test(*number)).count();
            let places = MACROS.iter().flat_map(|name| source.lines_with(name));
            asserts += places.filter(|number| !source.is_test(*number)).count();
        }
        let least = (lines * PER_THOUSAND_MIN).div_ceil(1000);
        let message = format!("{asserts} asserts in {lines} lines of code, at least {least}");
        (asserts < least).then(|| Finding::new(folder, 0, message))
    };
    FOLDERS.iter().filter_map(finding).collect()
}

#[test]
fn too_few_asserts_are_found_and_those_of_tests_do_not_count() {
    let findings = |steps: usize| {
        let text = "debug_assert!(a);\n// b\n\n#[test]\nfn t() { assert!(c); }\n".to_owned();
        check(&[Source::new("engine/src/x.rs", &(text + &"step();\n".repeat(steps)), false)]).len()
    };
    assert_eq!([findings(39), findings(40)], [0, 1]);
}
