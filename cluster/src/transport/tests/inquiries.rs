//! News that no link would bring: a newer epoch, a removal, a second address and a slow start.

use super::*;

const NAMES: [&str; 2] = ["a", "b"];

fn is_told_removed(end: &End) -> bool {
    end.events.iter().any(|event| {
        matches!(event, LinkEvent::Refused { reason: RejectReason::Removed, by_us: false, .. })
    })
}

fn moves(end: &End) -> Vec<Identity> {
    let moved = |event: &LinkEvent| match event {
        LinkEvent::Moved(peer) => Some(*peer),
        _ => None,
    };
    end.events.iter().filter_map(moved).collect()
}

/// Node 0 of an old epoch, and node 1 of a newer one that has this address for node 0.
fn after_recovery(listed: Option<&str>) -> (Net, usize, usize) {
    let mut net = Net::new();
    let (old, new) = (net.open(0, 10, &NAMES), net.open(1, 11, &["gone", "b"]));
    net.stamp(old, 7, 0, 0);
    net.stamp(new, 7, 1, 5);
    net.set_nodes(new, &[listed, Some("b")]);
    (net, old, new)
}

#[test]
fn a_node_that_nobody_dials_hears_of_a_newer_epoch() {
    let (mut net, old, new) = after_recovery(Some("gone"));
    net.until("it learns", |ends| ends[old].newer_epochs().contains(&(1, 1)));
    assert!(!is_told_removed(&net.ends[old]));
    assert_eq!(net.ends[new].newer_epochs(), []);
}

#[test]
fn a_removed_node_of_an_old_epoch_is_told_to_stop_and_not_to_rejoin() {
    let (mut net, old, _) = after_recovery(None);
    net.until("it is told", |ends| is_told_removed(&ends[old]));
    assert_eq!(net.ends[old].newer_epochs(), []);
}

#[test]
fn a_replaced_node_of_an_old_epoch_is_told_to_stop_and_displaces_nobody() {
    let mut net = Net::new();
    let names = ["new", "b"];
    let (successor, survivor) = (net.open(0, 20, &names), net.open(1, 11, &names));
    net.stamp(successor, 7, 1, 5);
    net.stamp(survivor, 7, 1, 5);
    net.until_linked(successor, survivor);
    let old = net.open(0, 10, &NAMES);
    net.stamp(old, 7, 0, 0);
    net.until("it is told", |ends| is_told_removed(&ends[old]));
    assert_eq!(net.ends[old].newer_epochs(), []);
    assert_eq!(net.ends[survivor].downs(), 0);
}

#[test]
fn no_epoch_is_taken_from_a_removed_node() {
    let mut net = Net::new();
    let (member, removed) = (net.open(0, 10, &NAMES), net.open(1, 11, &NAMES));
    net.stamp(member, 7, 0, 0);
    net.set_nodes(member, &[Some("a"), None]);
    net.stamp(removed, 7, 1, 5);
    net.until("a refusal", |ends| ends[removed].refusal(0).is_some());
    net.iterations(ITERATIONS_LONG);
    assert_eq!(net.ends[member].newer_epochs(), []);
}

#[test]
fn a_node_is_sought_at_the_address_of_the_settings_only_while_it_is_absent() {
    let mut net = Net::new();
    let (zero, one) = (net.open(0, 10, &NAMES), net.open(1, 11, &NAMES));
    net.stamp(zero, 7, 0, 0);
    net.stamp(one, 7, 0, 0);
    net.set_nodes(one, &[Some("before the move"), Some("b")]);
    net.until("it is found", |ends| !moves(&ends[one]).is_empty());
    assert_eq!(moves(&net.ends[one])[0], net.ends[zero].identity);
    assert!(!net.ends[one].is_linked(&net.ends[zero]), "the node decides whether it is a member");

    net.ends[one].transport.dial_other_address(NodeId(0));
    net.until_linked(zero, one);
    net.ends[one].events.clear();
    net.iterations(3 * ITERATIONS_LONG);
    assert_eq!((moves(&net.ends[one]), net.ends[one].downs()), (vec![], 0));
}

#[test]
fn a_node_that_reads_its_data_says_so_and_links_afterwards() {
    let mut net = Net::new();
    let (zero, one) = (net.open(0, 10, &NAMES), net.open(1, 11, &NAMES));
    net.ends[zero].transport.parked = Some(Vec::new());
    net.until("an answer", |ends| ends[one].refusal(0) == Some(RejectReason::Starting));
    net.ends[zero].transport.admit_parked();
    net.until_linked(zero, one);
}
