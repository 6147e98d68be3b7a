//! A node whose disk is full stores on from its log's reserve, and the leader spares that reserve.
//!
//! A follower must store whatever the leader logs. So the leader decides: once no quorum has room,
//! it admits only remedies (`quorate_engine::Remedy`).
//!
//! The node reports this as trouble with its disk, in words that `health` recognises. Released
//! nodes take it for a disk that stores nothing, so they too refuse commits that would need it.

use quorate_consensus::NodeId;
use quorate_engine::Remedy;
use quorate_engine::released_texts::{DISK_IS_FULL, RESERVE_REPORTS};
use quorate_log::Shortage;

/// The trouble that a node reports while it lacks a part of its reserve.
pub fn report(shortage: &Shortage) -> String {
    let (_, words) = RESERVE_REPORTS[usize::from(shortage.is_last)];
    format!("{DISK_IS_FULL}{words}: {}", shortage.error)
}

/// The least remedy that a quorum has room for; `None` if a quorum has room for every write.
/// `is_quorum_without` says whether the nodes that store are a quorum without the given ones.
pub(super) fn least_of_quorum(
    reserves: &[(NodeId, Remedy)],
    is_quorum_without: impl Fn(&[NodeId]) -> bool,
) -> Option<Remedy> {
    let has_room = |write: Option<Remedy>| {
        let without = reserves.iter().filter(|(_, least)| write < Some(*least));
        is_quorum_without(&without.map(|(node, _)| *node).collect::<Vec<_>>())
    };
    // Without any quorum the usual errors say more.
    [None, Some(Remedy::Drain), Some(Remedy::Operator)].into_iter().find(|it| has_room(*it))?
}

/// Why the leader refused a write that is no remedy, from the reports that this node has.
pub(super) fn refusal<'a>(mut reports: impl Iterator<Item = (NodeId, &'a String)>) -> String {
    let cause = match reports.next() {
        Some((node, report)) => format!("{report} (node {node})"),
        None => DISK_IS_FULL.to_owned(),
    };
    format!("{cause}. Too few nodes have disk space left, so free some or enlarge their disks")
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::health::least_remedy;

    #[test]
    fn the_best_quorum_decides() {
        let least = |reserves: &[Remedy]| {
            let reserves: Vec<_> = (0..).map(NodeId).zip(reserves.iter().copied()).collect();
            least_of_quorum(&reserves, |without| without.len() <= 1)
        };
        let (drain, operator) = (Remedy::Drain, Remedy::Operator);
        assert_eq!(least(&[operator]), None);
        assert_eq!(least(&[operator, drain]), Some(drain));
        assert_eq!(least(&[drain, operator, operator]), Some(operator));
    }

    #[test]
    fn a_system_error_is_no_report_of_a_reserve() {
        assert_eq!(least_remedy("No space left on device"), None);
        assert_eq!(least_remedy(DISK_IS_FULL), None);
    }
}
