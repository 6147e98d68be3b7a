//! Transports that talk to each other over real sockets, with a clock of the test's own.

#![allow(clippy::unwrap_used)]

mod crowds;
mod inquiries;
mod knobs;

use std::io::Write;
use std::os::fd::{AsFd, OwnedFd};
use std::os::unix::net::UnixStream;
use std::sync::Mutex;

use quorate_consensus::{Body, Entry, EntryIndex, Incarnation, Message, MessageBody, Term};
use quorate_kit::{Log, free_addresses};
use tempfile::TempDir;

use super::connection::{Ended, Heard};
use super::link::slot;
use super::socket::Socket;
use super::*;
use crate::params::ClusterParams;
use crate::replica::{Channel, Standing};
use crate::runtime::{Birth, bind};

/// How many turns a test waits for an expected event.
const ITERATIONS_MAX: usize = 3_000;

/// Enough iterations for anything that could happen, connection attempts above all.
const ITERATIONS_LONG: usize = 100;

const STEP_MS: Ticks = 10;

/// Transports in one folder of unix sockets.
struct Net {
    folder: TempDir,
    ends: Vec<End>,
    now: Ticks,
}

/// One transport, and its events so far.
struct End {
    transport: Transport,
    identity: Identity,
    events: Vec<LinkEvent>,
}

impl Net {
    fn new() -> Self {
        Self { folder: tempfile::tempdir().unwrap(), ends: Vec::new(), now: 0 }
    }

    fn address(&self, name: &str) -> Address {
        Address::Unix(self.folder.path().join(name))
    }

    fn addresses(&self, names: &[&str]) -> Vec<Option<Address>> {
        names.iter().map(|name| Some(self.address(name))).collect()
    }

    /// Opens a node that lists these names, and returns its position in `ends`.
    fn open(&mut self, node: u32, nonce: u128, names: &[&str]) -> usize {
        let identity = Identity { node: NodeId(node), incarnation: Incarnation(nonce) };
        let card = Card {
            identity,
            nonce,
            cluster_id: 0,
            epoch: Epoch::default(),
            node_count: names.len() as u32,
        };
        let options = SocketOptions {
            send_buffer_bytes: None,
            recv_buffer_bytes: None,
            keep_alive: Duration::from_secs(10),
            keep_alive_probes: 3,
            user_timeout: Duration::from_secs(3),
            told: Told::default(),
        };
        let settings = TransportSettings {
            card,
            addresses: self.addresses(names),
            other_addresses: Vec::new(),
            listen: None,
            options,
            takes_all_users: false,
            secrets: Secrets::of_user(),
            tls: None,
            connect_interval_ms: 50,
            silence_ms: 3_000,
            ping_ms: 40,
            alive_ms: 300,
            send_limit_bytes: 1 << 20,
            send_burst_bytes: 1 << 20,
            iteration_bytes: 1 << 16,
            compress_from_bytes: None,
            traces_messages: false,
            random: nonce as u64,
        };
        let (transport, _) = Transport::bind(settings).unwrap();
        self.ends.push(End { transport, identity, events: Vec::new() });
        self.ends.len() - 1
    }

    /// A node opened by its parameters, as a database does it.
    fn open_by(&mut self, params: &ClusterParams) -> usize {
        let checked = params.validate().unwrap();
        let (transport, _) = bind(&checked, Birth::draw().unwrap()).unwrap();
        let identity = transport.settings.card.identity;
        self.ends.push(End { transport, identity, events: Vec::new() });
        self.ends.len() - 1
    }

    fn iterate(&mut self) {
        let all: Vec<usize> = (0..self.ends.len()).collect();
        self.iteration_of(&all);
    }

    /// Runs one iteration of the given transports; the others stand still.
    fn iteration_of(&mut self, ends: &[usize]) {
        self.now += STEP_MS;
        for end in ends {
            let End { transport, events, .. } = &mut self.ends[*end];
            transport.wait(Some(Duration::ZERO)).unwrap();
            transport.receive(self.now);
            transport.tick(self.now);
            transport.flush();
            events.extend(std::iter::from_fn(|| transport.next_event()));
        }
    }

    fn iterations(&mut self, count: usize) {
        (0..count).for_each(|_| self.iterate());
    }

    fn until(&mut self, what: &str, is_true: impl Fn(&[End]) -> bool) {
        for _ in 0..ITERATIONS_MAX {
            if is_true(&self.ends) {
                return;
            }
            self.iterate();
        }
        let events: Vec<_> = self.ends.iter().map(|end| &end.events).collect();
        panic!("in vain: {what}; {events:?}");
    }

    fn until_linked(&mut self, one: usize, two: usize) {
        self.until("a link", |ends| {
            ends[one].is_linked(&ends[two]) && ends[two].is_linked(&ends[one])
        });
    }

    fn stamp(&mut self, end: usize, cluster_id: u128, counter: u64, bits: u64) {
        self.ends[end].transport.stamp(cluster_id, Epoch { counter, bits });
    }

    fn set_nodes(&mut self, end: usize, names: &[Option<&str>]) {
        let place =
            |name: &Option<&str>| name.map_or(Place::Removed, |name| Place::At(self.address(name)));
        let places = names.iter().map(place).collect();
        self.ends[end].transport.set_nodes(places);
    }
}

impl End {
    /// Copies of the connections' descriptors, as a forked process has them.
    fn copies(&self) -> Vec<OwnedFd> {
        let copy = |connection: &Connection| match &connection.socket {
            Socket::Unix(stream) => stream.as_fd().try_clone_to_owned().unwrap(),
            other => panic!("{other:?} in a folder"),
        };
        self.transport.connections.values().map(copy).collect()
    }

    fn link(&self, node: u32) -> Option<&Link> {
        self.transport.links.get(node as usize)
    }

    fn is_linked(&self, other: &End) -> bool {
        let link = self.link(other.identity.node.0);
        link.is_some_and(|link| link.up && link.peer.unwrap().0 == other.identity)
    }

    fn refusal(&self, node: u32) -> Option<RejectReason> {
        self.transport.refusal(NodeId(node))
    }

    fn downs(&self) -> usize {
        self.events.iter().filter(|event| matches!(event, LinkEvent::Down(_))).count()
    }

    fn newer_epochs(&self) -> Vec<(u32, u64)> {
        let newer = |event: &LinkEvent| match event {
            LinkEvent::NewerEpoch { node, epoch } => Some((node.0, epoch.counter)),
            _ => None,
        };
        self.events.iter().filter_map(newer).collect()
    }

    fn duplicates(&self) -> Vec<u32> {
        let duplicate = |event: &LinkEvent| match event {
            LinkEvent::Duplicate { node } => Some(node.0),
            _ => None,
        };
        self.events.iter().filter_map(duplicate).collect()
    }
}

#[test]
fn blank_nodes_must_mean_the_same_list_and_members_need_not() {
    let mut net = Net::new();
    let (zero, one) = (net.open(0, 10, &["a", "b"]), net.open(1, 11, &["a", "b", "c"]));
    net.until("a refusal", |ends| {
        ends[1].refusal(0) == Some(RejectReason::NodesDiffer { nodes: 2 })
            && ends[0].refusal(1) == Some(RejectReason::NodesDiffer { nodes: 3 })
    });
    net.stamp(zero, 7, 0, 0);
    net.until_linked(zero, one);
}

#[test]
fn a_list_grows_and_the_new_node_is_welcome() {
    let mut net = Net::new();
    let (zero, one) = (net.open(0, 10, &["a", "b"]), net.open(1, 11, &["a", "b"]));
    net.until_linked(zero, one);
    net.stamp(zero, 7, 0, 0);
    net.stamp(one, 7, 0, 0);
    let two = net.open(2, 12, &["a", "b", "c"]);
    net.until("a refusal", |ends| {
        ends[2].refusal(0) == Some(RejectReason::UnknownNode { nodes: 2 })
    });
    for end in [zero, one] {
        net.set_nodes(end, &[Some("a"), Some("b"), Some("c")]);
    }
    net.until_linked(zero, two);
    net.until_linked(one, two);
    assert_eq!(net.ends[zero].downs() + net.ends[one].downs(), 0);
}

#[test]
fn a_newcomer_with_an_old_list_accepts_a_member_beyond_it() {
    let mut net = Net::new();
    let two = net.open(2, 12, &["a", "b", "c"]);
    net.stamp(two, 7, 0, 0);
    let zero = net.open(0, 10, &["a", "b"]);
    net.until_linked(zero, two);
    // Once the node has the cluster's list, it refuses a blank node beyond that list.
    net.stamp(zero, 7, 0, 0);
    net.set_nodes(zero, &[Some("a"), Some("b"), Some("c")]);
    let three = net.open(3, 13, &["a", "b", "c", "d"]);
    net.until("a refusal", |ends| {
        ends[2].refusal(0) == Some(RejectReason::UnknownNode { nodes: 3 })
    });
    assert!(net.ends[zero].is_linked(&net.ends[two]));
    assert!(!net.ends[zero].is_linked(&net.ends[three]));
}

#[test]
fn a_member_that_was_away_links_to_one_that_was_added_meanwhile() {
    let mut net = Net::new();
    let away = net.open(0, 10, &["a", "b"]);
    net.stamp(away, 7, 0, 0);
    net.set_nodes(away, &[Some("a"), Some("b")]);
    // The added node may be the leader: a node that refused it would never catch up.
    let added = net.open(2, 12, &["a", "b", "c"]);
    net.stamp(added, 7, 0, 0);
    net.set_nodes(added, &[Some("a"), Some("b"), Some("c")]);
    net.until_linked(away, added);
    net.set_nodes(away, &[Some("a"), Some("b"), Some("c")]);
    net.iterations(ITERATIONS_LONG);
    assert_eq!(net.ends[away].downs() + net.ends[added].downs(), 0);
}

#[test]
fn a_link_outlives_a_change_of_address_and_the_next_one_goes_to_the_new() {
    let mut net = Net::new();
    let (zero, one) = (net.open(0, 10, &["a", "b"]), net.open(1, 11, &["a", "b"]));
    net.until_linked(zero, one);
    for end in [zero, one] {
        net.stamp(end, 7, 0, 0);
        net.set_nodes(end, &[Some("new"), Some("b")]);
    }
    net.iterations(ITERATIONS_LONG);
    assert_eq!(net.ends[one].downs(), 0);
    // The node restarts at the new address, and the other node dials it there.
    let gone = net.ends.remove(zero);
    drop(gone);
    let zero = net.open(0, 20, &["new", "b"]);
    net.until_linked(zero, zero - 1);
}

#[test]
fn a_closed_link_ends_though_a_forked_process_has_copies_of_its_sockets() {
    for is_closed_by_child in [false, true] {
        let mut net = Net::new();
        let (zero, one) = (net.open(0, 10, &["a", "b"]), net.open(1, 11, &["a", "b"]));
        net.until_linked(one, zero);
        let _copies = net.ends[zero].copies();
        let mut gone = net.ends.remove(zero);
        if is_closed_by_child {
            gone.transport.process = 0;
        }
        drop(gone);
        net.iterations(ITERATIONS_LONG);
        assert_eq!(net.ends[0].downs(), usize::from(!is_closed_by_child));
    }
    let mut net = Net::new();
    let (zero, one) = (net.open(0, 10, &["a", "b"]), net.open(1, 11, &["a", "b"]));
    net.until_linked(one, zero);
    let _copies = net.ends[zero].copies();
    net.ends[zero].transport.break_link(NodeId(1), &Ended::Closed);
    (0..ITERATIONS_LONG).for_each(|_| net.iteration_of(&[one]));
    assert_eq!(net.ends[one].downs(), 1, "one that broke ends, too");
}

#[test]
fn an_unreachable_address_is_dropped_at_once_for_the_new_one() {
    let mut net = Net::new();
    let one = net.open(1, 11, &["nowhere", "b"]);
    net.iterations(ITERATIONS_LONG);
    let zero = net.open(0, 10, &["a", "b"]);
    net.stamp(one, 7, 0, 0);
    net.set_nodes(one, &[Some("a"), Some("b")]);
    net.until_linked(zero, one);
}

#[test]
fn a_removed_node_gets_the_last_messages_and_is_refused_from_then_on() {
    let mut net = Net::new();
    let names = ["a", "b", "c"];
    let (zero, one, two) =
        (net.open(0, 10, &names), net.open(1, 11, &names), net.open(2, 12, &names));
    for (x, y) in [(zero, one), (one, two), (zero, two)] {
        net.until_linked(x, y);
    }
    // Node 1 removes a node that dials it, and a node that it dials.
    let last_words = PeerMessage::Standing(Standing::Blank);
    for to in [zero, two] {
        let to = net.ends[to].identity;
        net.ends[one].transport.send(to, &last_words);
    }
    net.set_nodes(one, &[None, Some("b"), None]);
    let from = net.ends[one].identity;
    net.until("last words, then the end of the link", |ends| {
        [0, 2].iter().all(|end: &usize| {
            let about = |event: &&LinkEvent| match event {
                LinkEvent::Message(who, _) | LinkEvent::Down(who) => *who == from,
                _ => false,
            };
            let heard: Vec<&LinkEvent> = ends[*end].events.iter().filter(about).collect();
            matches!(&heard[..], [LinkEvent::Message(..), LinkEvent::Down(_)])
        })
    });
    net.until("a refusal", |ends| ends[2].refusal(1) == Some(RejectReason::Removed));
    net.iterations(ITERATIONS_LONG);
    assert!(net.ends[one].link(0).unwrap().is_idle() && net.ends[one].link(2).unwrap().is_idle());
    assert!(net.ends[zero].is_linked(&net.ends[two]), "the others are none of its business");
    assert_eq!(net.ends[one].transport.connections.len(), 0, "and nothing is left of them");
}

#[test]
fn the_lower_epoch_is_refused_and_learns_of_the_higher_in_either_direction() {
    for (dialled, dialler) in [(1, 2), (2, 1)] {
        let mut net = Net::new();
        let (zero, one) = (net.open(0, 10, &["a", "b"]), net.open(1, 11, &["a", "b"]));
        net.stamp(zero, 7, dialled, 5);
        net.stamp(one, 7, dialler, 6);
        let (lower, higher) = if dialled < dialler { (zero, one) } else { (one, zero) };
        net.until("it learns", |ends| !ends[lower].newer_epochs().is_empty());
        net.iterations(ITERATIONS_LONG);
        let told = net.ends[lower].newer_epochs();
        assert!(told.iter().all(|told| *told == (higher as u32, 2)), "{told:?}");
        assert_eq!(net.ends[higher].newer_epochs(), []);
        assert!(!net.ends[zero].is_linked(&net.ends[one]));
        // The node leaves its cluster, and then accepts any epoch.
        net.stamp(lower, 0, 0, 0);
        net.until_linked(zero, one);
    }
}

#[test]
fn forked_epochs_never_link_and_both_sides_are_told() {
    let mut net = Net::new();
    let (zero, one) = (net.open(0, 10, &["a", "b"]), net.open(1, 11, &["a", "b"]));
    net.stamp(zero, 7, 3, 5);
    net.stamp(one, 7, 3, 6);
    let forked = |bits| Some(RejectReason::ForkedEpoch { epoch: Epoch { counter: 3, bits } });
    net.until("refusals", |ends| {
        ends[0].refusal(1) == forked(6) && ends[1].refusal(0) == forked(5)
    });
    net.iterations(ITERATIONS_LONG);
    assert!(!net.ends[zero].is_linked(&net.ends[one]));
    assert!(net.ends.iter().all(|end| end.newer_epochs().is_empty()));
}

#[test]
fn a_removal_of_an_earlier_epoch_is_not_announced_in_the_next() {
    let mut net = Net::new();
    let zero = net.open(0, 10, &["a", "b"]);
    net.stamp(zero, 7, 0, 0);
    net.set_nodes(zero, &[Some("a"), None]);
    net.stamp(zero, 7, 1, 99);
    let one = net.open(1, 11, &["a", "b"]);
    net.stamp(one, 7, 1, 99);
    net.until("a refusal", |ends| ends[1].refusal(0).is_some());
    assert_eq!(net.ends[one].refusal(0), Some(RejectReason::ShuttingDown));
    net.set_nodes(zero, &[Some("a"), Some("b")]);
    net.until_linked(zero, one);
}

#[test]
fn a_new_epoch_ends_the_links_of_the_old() {
    let mut net = Net::new();
    let (zero, one) = (net.open(0, 10, &["a", "b"]), net.open(1, 11, &["a", "b"]));
    net.until_linked(zero, one);
    net.stamp(zero, 7, 0, 0);
    net.stamp(one, 7, 0, 0);
    net.iterations(ITERATIONS_LONG);
    assert_eq!(net.ends[one].downs(), 0, "to join a cluster ends no link");
    net.stamp(zero, 7, 1, 99);
    net.until("it learns", |ends| ends[1].newer_epochs().contains(&(0, 1)));
    assert_eq!((net.ends[zero].downs(), net.ends[one].downs()), (1, 1));
    net.stamp(one, 7, 1, 99);
    net.until_linked(zero, one);
}

#[test]
fn a_second_process_under_a_connected_id_is_refused_and_reported_at_both_ends() {
    let mut net = Net::new();
    let (zero, one) = (net.open(0, 10, &["a", "b"]), net.open(1, 11, &["a", "b"]));
    net.until_linked(zero, one);
    let other = net.open(1, 66, &["a", "elsewhere"]);
    net.until("both hear", |ends| ends[0].duplicates() == [1] && ends[1].duplicates() == [1]);
    net.iterations(ITERATIONS_LONG);
    assert_eq!(net.ends[other].refusal(0), Some(RejectReason::DuplicateNode));
    assert_eq!((net.ends[zero].downs(), net.ends[one].downs()), (0, 0));
    let times = [zero, one].map(|end| net.ends[end].duplicates().len());
    assert_eq!(times, [1, 1], "once, however often it tries");
    // Once the first process is gone, the second takes its place.
    net.ends.remove(one);
    net.until_linked(zero, other - 1);
}

#[test]
fn a_second_process_under_the_own_id_is_kept_out_and_reported() {
    let mut net = Net::new();
    let zero = net.open(0, 10, &["a", "b"]);
    // In the other process's list, this node's address belongs to another id, so it dials it.
    net.open(0, 66, &["elsewhere", "b"]);
    let other = net.open(1, 67, &["a", "b"]);
    net.ends[other].transport.settings.card.identity.node = NodeId(0);
    net.until("it hears", |ends| ends[0].duplicates() == [0]);
    net.iterations(ITERATIONS_LONG);
    assert_eq!(net.ends[zero].duplicates(), [0]);
    assert_eq!(net.ends[other].refusal(0), Some(RejectReason::DuplicateNode));
}

#[test]
fn last_messages_arrive_although_another_connection_of_the_link_closes_first() {
    let mut net = Net::new();
    let (zero, one) = (net.open(0, 10, &["a", "b"]), net.open(1, 11, &["a", "b"]));
    net.until_linked(zero, one);
    net.iterations(ITERATIONS_LONG);
    let to = net.ends[zero].identity;
    let tokens = net.ends[one].link(0).unwrap().tokens;
    let transport = &mut net.ends[one].transport;
    let bulk = tokens[slot(Channel::Bulk)].unwrap();
    transport.connections.get_mut(&bulk).unwrap().finish();
    transport.send(to, &PeerMessage::Standing(Standing::Blank));
    transport.flush();
    net.until("the end of the link", |ends| ends[0].downs() == 1);
    let events = &net.ends[zero].events;
    assert!(matches!(
        events[..],
        [LinkEvent::Up(_), LinkEvent::Message(..), LinkEvent::Down(_), ..]
    ));
}

#[test]
fn acknowledgements_use_the_bulk_connection_unless_other_data_is_in_flight_on_it() {
    let mut net = Net::new();
    let (zero, one) = (net.open(0, 10, &["a", "b"]), net.open(1, 11, &["a", "b"]));
    net.until_linked(zero, one);
    let (leader, follower) = (net.ends[zero].identity, net.ends[one].identity);
    let core = |body| PeerMessage::Core(Message { term: Term(1), body });
    let (previous, previous_term) = (EntryIndex(1), Term(1));
    let (commit, durable, round) = (previous, previous, 0);
    let append = |entries| {
        core(MessageBody::Append { previous, previous_term, entries, commit, durable, round })
    };
    let entry = |body| vec![Entry { index: EntryIndex(2), term: Term(1), body }];
    let window = append(entry(Body::Noop));
    let window_of = |bytes| {
        let payload = vec![0; bytes].into();
        append(entry(Body::Window { first_index: 1, count: 1, payload }))
    };
    let heartbeat = append(Vec::new());
    let acknowledgement = core(MessageBody::AppendAnswer {
        matched: previous,
        matched_term: previous_term,
        accepted: true,
        round,
    });
    let answers_on = |net: &mut Net, question: &PeerMessage| {
        net.ends[zero].transport.send(follower, question);
        let heard = net.ends[one].events.len();
        net.until("the question", |ends| ends[one].events.len() > heard);
        let transport = &mut net.ends[one].transport;
        transport.send(leader, &acknowledgement);
        let tokens = transport.links[0].tokens;
        let waits = |channel: &Channel| {
            !transport.connections[&tokens[slot(*channel)].unwrap()].outgoing.is_empty()
        };
        let way = Channel::ALL.into_iter().find(waits).unwrap();
        transport.flush();
        way
    };
    assert_eq!(answers_on(&mut net, &window), Channel::Bulk);
    assert_eq!(answers_on(&mut net, &heartbeat), Channel::Control);
    net.ends[one].transport.send(leader, &window_of(100_000)); // which the socket takes at once
    assert_eq!(answers_on(&mut net, &window), Channel::Control, "a slow line still carries it");
    net.iterations(ITERATIONS_LONG);
    assert_eq!(answers_on(&mut net, &window), Channel::Bulk);
    // A window that the socket does not take, as the other side reads nothing for long.
    net.ends[one].transport.send(leader, &window_of(500_000));
    (0..ITERATIONS_LONG).for_each(|_| net.iteration_of(&[one]));
    let transport = &mut net.ends[one].transport;
    assert!(transport.links[0].acknowledges_by_bulk(net.now), "by the clock it is through");
    let bulk = transport.links[0].tokens[slot(Channel::Bulk)].unwrap();
    assert!(!transport.is_taken_by_socket(bulk));
    transport.send(leader, &acknowledgement);
    let control = transport.links[0].tokens[slot(Channel::Control)].unwrap();
    assert!(!transport.connections[&control].outgoing.is_empty(), "it overtakes the window");
}

#[test]
fn the_input_of_a_closing_connection_is_discarded_iteration_by_iteration() {
    let (mut peer, accepted) = UnixStream::pair().unwrap();
    accepted.set_nonblocking(true).unwrap();
    let socket = Socket::Unix(mio::net::UnixStream::from_std(accepted));
    let mut connection = Connection::new(Token(FIRST_CONNECTION), socket, State::Parting, 0);
    peer.write_all(&[0; 10_000]).unwrap();
    let mut iteration = || connection.discard(&mut [0; 1_000], 4_000, 0).unwrap();
    assert_eq!([iteration(), iteration(), iteration()], [Heard::Part, Heard::Part, Heard::All]);
}

#[test]
#[cfg(debug_assertions)]
#[should_panic(expected = "is None")]
fn a_link_that_names_a_closed_connection_breaks_the_invariants() {
    let mut net = Net::new();
    let (zero, one) = (net.open(0, 10, &["a", "b"]), net.open(1, 11, &["a", "b"]));
    net.until_linked(zero, one);
    let transport = &mut net.ends[zero].transport;
    transport.close(transport.links[1].tokens[slot(Channel::Bulk)].unwrap());
    transport.flush();
}

impl Transport {
    /// Acts as if a connected node had announced these capabilities.
    pub(crate) fn pretend_reads(&mut self, node: NodeId, reads: u64) {
        for token in self.links[node.0 as usize].tokens.iter().flatten() {
            self.connections.get_mut(token).unwrap().reads = reads;
        }
    }
}
