//! The parts of the replica change only their own state, and return effects for all else.
//!
//! Privacy keeps them from the fields of `Member`. This keeps them from changing what they may
//! read.

use crate::Finding;
use crate::source::Source;

const REPLICA: &str = "cluster/replica/src/replica/";
const PARTS: [&str; 5] = ["leases/", "membership/", "pair/", "rollback/", "schema_change/"];
const SHARED: [&str; 4] = ["Core", "Member", "Node", "Replica"];

pub(crate) fn check(source: &Source, findings: &mut Vec<Finding>) {
    let Some(path) = source.path.strip_prefix(REPLICA) else { return };
    if !PARTS.iter().any(|part| path.starts_with(part)) {
        return;
    }
    for words in SHARED.iter().flat_map(|name| [format!("mut {name}"), format!("impl {name}")]) {
        for line in source.lines_with(&words).filter(|line| !source.is_test(*line)) {
            let message = format!("`{words}`: a part changes only its own state; return an effect");
            findings.push(Finding::new(&source.path, line, message));
        }
    }
}

#[test]
fn a_part_may_read_its_node_but_not_change_it() {
    let count = |path: &str, text| {
        let mut findings = Vec::new();
        check(&Source::new(&format!("{REPLICA}{path}"), text, false), &mut findings);
        findings.len()
    };
    assert_eq!(count("pair/mod.rs", "fn f(node: &mut Node) {}\nimpl Member {}"), 2);
    assert_eq!(count("pair/mod.rs", "fn f(node: &Node) {}\nimpl Membership {}"), 0);
    assert_eq!(count("member/pair.rs", "fn f(node: &mut Node) {}"), 0);
}
