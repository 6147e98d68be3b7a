//! The effect of a cluster's parameters on its connections.

use std::path::PathBuf;
use std::thread;

use quorate_consensus::Term;
use quorate_engine::TransactionId;
use socket2::SockRef;
use tracing::Level;

use super::super::socket::Target;
use super::*;
use crate::params::ClusterNodeParams;
use crate::replica::Request;
use crate::wire::LONG_PAYLOAD_BYTES;

/// The parameters of one of `count` nodes, on unix sockets.
fn params(net: &Net, node: u32, count: usize) -> ClusterParams {
    let node_at = |name: &str| ClusterNodeParams::new(net.address(name).to_string());
    ClusterParams::new(node, ["a", "b", "c"][..count].iter().map(|name| node_at(name)).collect())
}

/// A message with `bytes` bytes of data.
fn bulky(bytes: usize) -> PeerMessage {
    let id = TransactionId { origin: 1, sequence: 1 };
    let request = Request::Transaction(vec![7; bytes].into());
    PeerMessage::Submit { term: Term(1), id, copy: 1, request }
}

impl End {
    fn messages(&self) -> usize {
        self.events.iter().filter(|event| matches!(event, LinkEvent::Message(..))).count()
    }
}

/// Two nodes with a link over TCP.
fn over_tcp(tweak: fn(ClusterParams) -> ClusterParams) -> Net {
    let mut net = Net::new();
    let ports = free_addresses(2);
    for node in 0..2 {
        let nodes = ports.iter().map(ClusterNodeParams::new).collect();
        net.open_by(&tweak(ClusterParams::new(node, nodes)));
    }
    net.until_linked(0, 1);
    net
}

/// Looks at every socket of both ends: those that were dialled and those that were accepted.
fn each_socket(net: &Net, look: impl Fn(SockRef<'_>)) {
    let mut seen = 0;
    for connection in net.ends.iter().flat_map(|end| end.transport.connections.values()) {
        let Socket::Tcp(stream) = &connection.socket else { panic!("a TCP connection") };
        look(SockRef::from(stream));
        seen += 1;
    }
    assert_eq!(seen, 2 * Channel::ALL.len());
}

#[test]
fn socket_options_arrive_at_every_connection() {
    let net = over_tcp(|params| {
        let params = params.with_socket_buffers(50_000, 70_000).with_keep_alive(77, 9);
        params.with_election(2_000, 100)
    });
    each_socket(&net, |socket| {
        // Linux doubles the size, for its bookkeeping.
        let send = socket.send_buffer_size().unwrap();
        assert!((50_000..=100_000).contains(&send), "{send}");
        let recv = socket.recv_buffer_size().unwrap();
        assert!((70_000..=140_000).contains(&recv), "{recv}");
        assert!(socket.keepalive().unwrap() && socket.tcp_nodelay().unwrap());
        assert_eq!(socket.tcp_keepalive_time().unwrap(), Duration::from_secs(77));
        assert_eq!(socket.tcp_keepalive_retries().unwrap(), 9);
        // Ten election timeouts: as long as silence is tolerated.
        #[cfg(target_os = "linux")]
        assert_eq!(socket.tcp_user_timeout().unwrap(), Some(Duration::from_secs(20)));
    });
    let net = over_tcp(|params| params);
    each_socket(&net, |socket| {
        assert_eq!(socket.tcp_keepalive_time().unwrap(), Duration::from_secs(10));
        assert_eq!(socket.tcp_keepalive_retries().unwrap(), 3);
        #[cfg(target_os = "linux")]
        assert_eq!(socket.tcp_user_timeout().unwrap(), Some(Duration::from_secs(3)));
    });
}

#[test]
fn an_unsupported_socket_option_is_logged_and_breaks_no_connection() {
    let log = Log::default();
    let net = log.of(|| {
        over_tcp(|params| params.with_keep_alive(43_200, 3).with_socket_buffers(1 << 30, 1 << 30))
    });
    let keep_alive = Duration::from_secs(if cfg!(target_os = "linux") { 32_767 } else { 43_200 });
    each_socket(&net, |socket| assert_eq!(socket.tcp_keepalive_time().unwrap(), keep_alive));
    #[cfg(target_os = "linux")]
    assert_eq!(log.text().matches("keep_alive_time_s").count(), 2, "once a node: {}", log.text());
    assert_eq!(log.text().matches("buffers are smaller").count(), 2, "once a node: {}", log.text());
}

/// How many bytes are accepted for a peer that reads nothing, before it is disconnected.
fn taken_for_the_deaf(send_buf_bytes: u64) -> usize {
    const PIECE_BYTES: usize = 50_000;
    let mut net = Net::new();
    for node in 0..3 {
        let small = params(&net, node, 3).with_window(1_024, 1, 0).with_sync_msg_size(1_024);
        net.open_by(&small.with_cluster_buffers(send_buf_bytes, 1 << 20));
    }
    for (one, two) in [(0, 1), (0, 2), (1, 2)] {
        net.until_linked(one, two);
    }
    let (reads, deaf) = (net.ends[1].identity, net.ends[2].identity);
    let mut sent = 0;
    while net.ends[0].downs() == 0 {
        assert!(sent < 10_000, "it takes everything");
        for to in [reads, deaf] {
            net.ends[0].transport.send(to, &bulky(PIECE_BYTES));
        }
        sent += 1;
        net.iteration_of(&[0, 1]);
    }
    assert!(matches!(&net.ends[0].events[..], [.., LinkEvent::Down(who)] if *who == deaf));
    for _ in 0..ITERATIONS_LONG {
        net.iteration_of(&[0, 1]);
    }
    assert!(net.ends[0].is_linked(&net.ends[1]), "the other link is as it was");
    assert_eq!(net.ends[1].messages(), sent);
    sent * PIECE_BYTES
}

#[test]
fn cluster_send_buf_limits_the_queue_of_a_slow_peer_and_only_that_peer_is_disconnected() {
    // The operating system's buffers come on top, and are the same in both cases.
    let (small, large) = (taken_for_the_deaf(1 << 20), taken_for_the_deaf(4 << 20));
    assert!(small > 1 << 20 && large > 4 << 20, "{small} and {large}");
    let more = large - small;
    assert!((2 << 20..4 << 20).contains(&more), "{more} more for 3 MiB more");
}

#[test]
fn cluster_recv_buf_limits_the_bytes_read_from_one_peer_in_an_iteration() {
    for (recv_buf_bytes, expected) in [(4_096, 1), (1 << 20, 20)] {
        let mut net = Net::new();
        for node in 0..2 {
            net.open_by(&params(&net, node, 2).with_cluster_buffers(64 << 20, recv_buf_bytes));
        }
        net.until_linked(0, 1);
        net.iterations(ITERATIONS_LONG);
        let to = net.ends[0].identity;
        for _ in 0..20 {
            net.ends[1].transport.send(to, &bulky(3_990));
        }
        net.ends[1].transport.flush();
        net.iteration_of(&[0]);
        assert_eq!(net.ends[0].messages(), expected, "in a turn of {recv_buf_bytes} bytes");
        net.until("the rest", |ends| ends[0].messages() == 20);
    }
}

/// Two nodes, one of which has sent `count` messages. Each is smaller than an iteration's budget
/// while compressed, and larger once expanded.
fn with_compressed(count: usize) -> Net {
    let mut net = Net::new();
    for node in 0..2 {
        let params = params(&net, node, 2).with_cluster_buffers(64 << 20, 4_096);
        net.open_by(&params.with_compression(1_000));
    }
    net.until_linked(0, 1);
    net.iterations(ITERATIONS_LONG);
    let to = net.ends[0].identity;
    (0..count).for_each(|_| net.ends[1].transport.send(to, &bulky(100_000)));
    net.ends[1].transport.flush();
    net
}

#[test]
fn a_compressed_message_counts_with_its_expanded_size() {
    let mut net = with_compressed(5);
    for heard in 1..=5 {
        net.iteration_of(&[0]);
        assert_eq!(net.ends[0].messages(), heard, "one a turn");
    }
}

#[test]
fn last_messages_are_handled_even_if_they_take_many_iterations() {
    let mut net = with_compressed(20);
    let transport = &mut net.ends[1].transport;
    let control = transport.links[0].tokens[slot(Channel::Control)].unwrap();
    transport.connections.get_mut(&control).unwrap().finish();
    net.iteration_of(&[0]);
    assert!(net.ends[0].messages() < 5 && net.ends[0].downs() == 0);
    while net.ends[0].downs() == 0 {
        net.iteration_of(&[0]);
    }
    assert_eq!(net.ends[0].messages(), 20);
}

#[test]
fn connect_interval_is_the_longest_pause_between_attempts() {
    for interval_ms in [60, 500] {
        let mut net = Net::new();
        let one = net.open_by(&params(&net, 1, 2).with_connect(5_000, interval_ms));
        let mut pauses = Vec::new();
        for _ in 0..400 {
            net.iterate();
            let dial_at = net.ends[one].link(0).unwrap().dial_at;
            pauses.push(dial_at - net.now);
        }
        assert_eq!(pauses.iter().max(), Some(&interval_ms));
        assert!(pauses[0] < interval_ms, "the first come faster: {pauses:?}");
    }
}

#[test]
fn heartbeat_is_a_quarter_of_the_pause_after_which_an_idle_connection_is_used() {
    for heartbeat_ms in [10, 40] {
        let mut net = Net::new();
        for node in 0..2 {
            net.open_by(&params(&net, node, 2).with_election(1_000, heartbeat_ms));
        }
        net.until_linked(0, 1);
        let mut sent = Vec::new();
        for _ in 0..400 {
            net.iterate();
            let connections = net.ends[0].transport.connections.values();
            sent.push(connections.map(|connection| connection.sent).min().unwrap());
        }
        sent.dedup();
        let pause = sent.windows(2).skip(2).map(|pair| pair[1] - pair[0]).max().unwrap();
        assert_eq!(pause, 4 * heartbeat_ms);
    }
}

#[test]
fn debug_output_traces_each_message_where_it_leaves_and_where_it_arrives() {
    for (debug_output, traced) in [(false, 0), (true, 2 * 5)] {
        let log = Log::at(Level::TRACE);
        log.of(|| {
            let mut net = Net::new();
            for node in 0..2 {
                net.open_by(&params(&net, node, 2).with_debug_output(debug_output));
            }
            net.until_linked(0, 1);
            let to = net.ends[0].identity;
            (0..5).for_each(|_| net.ends[1].transport.send(to, &bulky(10)));
            net.until("all of them", |ends| ends[0].messages() == 5);
        });
        assert_eq!(log.count(&["quorate::protocol:"]), traced);
    }
}

/// The path that the name in the test below resolves to.
static LEADS_TO: Mutex<Option<PathBuf>> = Mutex::new(None);

#[test]
fn a_name_is_resolved_again_for_each_new_connection() {
    let lead_to = |address: Address| {
        let Address::Unix(path) = address else { panic!("a unix socket") };
        *LEADS_TO.lock().unwrap() = Some(path);
    };
    let mut net = Net::new();
    let (mut zero, one) = (net.open(0, 10, &["before", "b"]), net.open(1, 11, &["", "b"]));
    lead_to(net.address("before"));
    let link = &mut net.ends[one].transport.links[0];
    link.place = Place::At(Address::Name("zero.example".into(), 7));
    link.resolve = |_| Ok(LEADS_TO.lock().unwrap().clone().map(Target::Unix).into_iter().collect());
    for round in 0..2 {
        // The name is resolved on a thread of its own, which does not follow the test's clock.
        while !net.ends[one].is_linked(&net.ends[zero]) {
            net.iterate();
            thread::sleep(Duration::from_millis(1));
            assert!(net.now < 300_000, "the name leads there in vain, round {round}");
        }
        if round == 0 {
            let gone = net.ends.remove(zero);
            assert_eq!((zero, one), (0, 1));
            drop(gone);
            lead_to(net.address("after"));
            let new = net.open(0, 20, &["after", "b"]);
            net.ends.swap(0, new);
            zero = 0;
        }
    }
}

/// Sends the messages from node 0 to node 1, and returns them in the order of their arrival. The
/// test's clock stands still, as other threads take real time.
fn carried(net: &mut Net, messages: &[PeerMessage]) -> Vec<PeerMessage> {
    let (to, now, before) = (net.ends[1].identity, net.now, net.ends[1].messages());
    messages.iter().for_each(|message| net.ends[0].transport.send(to, message));
    while net.ends[1].messages() < before + messages.len() {
        assert_eq!(net.ends[0].downs() + net.ends[1].downs(), 0, "the link broke");
        net.iterate();
        net.now = now;
        thread::yield_now();
    }
    let message = |event: &LinkEvent| match event {
        LinkEvent::Message(_, message) => Some(message.clone()),
        _ => None,
    };
    net.ends[1].events.iter().filter_map(message).skip(before).collect()
}

#[test]
fn long_messages_keep_their_order_and_hold_up_no_other_channel() {
    let tweaks: [fn(ClusterParams) -> ClusterParams; 2] = [|it| it, |it| it.with_compression(64)];
    for tweak in tweaks {
        let mut net = over_tcp(tweak);
        let long = bulky(LONG_PAYLOAD_BYTES + 1_000);
        let sent = [long.clone(), bulky(1), long, bulky(100_000), PeerMessage::AskDisk];
        let mut arrived = carried(&mut net, &sent);
        arrived.rotate_left(1);
        assert!(arrived == sent, "the control message comes first, the others in their order");
    }
}

#[test]
fn a_lowered_default_disconnects_only_a_peer_that_has_stopped_reading() {
    let mut net = Net::new();
    for node in 0..2 {
        let (budget, nodes) = (quorate_engine::MemoryBudget::of(0), params(&net, node, 2).nodes);
        net.open_by(&ClusterParams::within(budget, node, nodes));
    }
    net.until_linked(0, 1);
    let burst = vec![bulky(1 << 20); 12];
    assert_eq!(carried(&mut net, &burst).len(), burst.len());
    let to = net.ends[1].identity;
    burst.iter().for_each(|message| net.ends[0].transport.send(to, message));
    (0..150).for_each(|_| net.iteration_of(&[0]));
    assert_eq!(net.ends[0].downs(), 0);
    net.ends[0].transport.send(to, &bulky(1));
    net.iteration_of(&[0]);
    assert_eq!(net.ends[0].downs(), 1);
}
