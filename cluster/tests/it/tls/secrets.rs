//! Clusters with a secret: only programs that know it can be nodes or operators. The secret can be
//! introduced and changed while the cluster runs.

use std::io::{Read, Write};
use std::net::{TcpListener, TcpStream};
use std::os::unix::process::CommandExt;
use std::process::{Command, Stdio};
use std::time::Duration;
use std::{env, thread};

use nix::unistd::geteuid;
use quorate_cluster::replica::Channel;
use quorate_cluster::wire::{
    Card, FrameWriter, Hello, Incoming, Kind, Offer, READS, Stamp, VERSION, Welcome, decode_reject,
};
use quorate_cluster::{
    AdminAnswer, AdminClient, AdminClientError, AdminRequest, ClusterParams, Credentials, Epoch,
    NodeId, OpenError, ParamsError, RejectReason, TlsParams, user_secret,
};
use quorate_consensus::Identity;
use quorate_kit::Log;
use quorate_schema::bytes::{Reader, Writer};

use crate::support::{
    Cluster, Node, PATIENCE, Tweak, add, add_everywhere, eventually, free_addresses, open,
    open_all, params, stop,
};

const SECRET: &str = "3f8a0c1e5b7d9246";
const NEW: &str = "the next secret of the cluster";

/// The address of the user's own cluster, for a process of another user.
const ADDRESS: &str = "QUORATE_TEST_ADDRESS";

fn with_secret(params: ClusterParams) -> ClusterParams {
    params.with_secret(SECRET)
}

fn ask(addr: &str, credentials: &Credentials) -> Result<AdminAnswer, AdminClientError> {
    AdminClient::connect_as(addr, PATIENCE, credentials)?.request(&AdminRequest::Status)
}

/// Why an operator is refused.
fn refusal(addr: &str, credentials: &Credentials) -> RejectReason {
    match ask(addr, credentials).unwrap_err() {
        AdminClientError::Rejected { reason, .. } => reason,
        other => panic!("{other}"),
    }
}

fn knowing(secret: &str) -> Credentials {
    Credentials::default().with_secret(secret)
}

#[test]
fn only_a_program_with_the_secret_is_node_or_operator() {
    let mut cluster = Cluster::start_with(&[1, 1, 1], with_secret);
    add_everywhere(&cluster, "works");
    let addresses = cluster.addresses.clone();
    for addr in &addresses {
        assert!(matches!(ask(addr, &knowing(SECRET)), Ok(AdminAnswer::Status(_))));
        assert_eq!(refusal(addr, &Credentials::default()), RejectReason::NoSecret);
        assert_eq!(refusal(addr, &knowing(NEW)), RejectReason::NoSecret);
    }
    // A node that comes back is taken in; one that does not know the secret is told so, at once.
    cluster.kill(2);
    let ours = params(&addresses, &[1, 1, 1], 2);
    let started = std::time::Instant::now();
    let opened = open(ours.clone()).map(|_| ()).unwrap_err();
    let is_told = matches!(opened, OpenError::Rejected { reason: RejectReason::NoSecret, .. });
    assert!(is_told && started.elapsed() < Duration::from_secs(15), "{opened}");
    // It has given up at the first refusal, from whichever node.
    let noted = |node| cluster.db(node).cluster_status().unwrap().members[2].refusal;
    eventually("a node shows why", || [0, 1].map(noted).contains(&Some(RejectReason::NoSecret)));
    let log = Log::default();
    let mistaken = ours.with_secret(NEW).with_connect(1_000, 50);
    let opened = log.of(|| open(mistaken)).map(|_| ()).unwrap_err().to_string();
    assert!(opened.contains("secret is missing or does not match"), "{opened}");
    assert!(log.text().contains("secret is missing or does not match"), "{}", log.text());
    cluster.open_all(&[2]);
    add_everywhere(&cluster, "works");
    cluster.settle();
    cluster.stop();
}

/// Something that speaks the protocol, and knows no secret.
struct Stranger(TcpStream, Incoming);

impl Stranger {
    fn say(addr: &str, hello: &[u8]) -> Self {
        let stream = TcpStream::connect(addr).unwrap();
        stream.set_read_timeout(Some(PATIENCE)).unwrap();
        let mut stranger = Self(stream, Incoming::new());
        stranger.send(Kind::Hello, hello);
        stranger
    }

    fn send(&mut self, kind: Kind, payload: &[u8]) {
        let mut frame = FrameWriter::new();
        frame.writer().raw(payload);
        for part in frame.finish(kind, Stamp::default()).unwrap() {
            let _ = self.0.write_all(part.as_slice()); // it may be closed already
        }
    }

    /// The next frame; `None` if the connection is closed.
    fn hear(&mut self) -> Option<(Kind, Vec<u8>)> {
        let mut bytes = [0; 4_096];
        loop {
            if let Some((header, payload)) = self.1.next_frame(1 << 16).unwrap() {
                return Some((header.kind, payload.to_vec()));
            }
            match self.0.read(&mut bytes) {
                Ok(0) | Err(_) => return None,
                Ok(count) => self.1.feed(&bytes[..count]),
            }
        }
    }

    fn reason(&mut self) -> RejectReason {
        let (kind, payload) = self.hear().unwrap();
        assert_eq!(kind, Kind::Reject);
        decode_reject(&mut Reader::new(&payload)).unwrap()
    }
}

fn card(node: u32, epoch: Epoch) -> Card {
    Card { identity: Identity::new(node, 9), nonce: 9, cluster_id: 0, epoch, node_count: 3 }
}

fn hello(node: u32, offer: Option<Offer>) -> Vec<u8> {
    let card = card(node, Epoch { counter: 7, bits: 1 });
    written(&Hello { offer, ..Hello::new(card, NodeId(0), Channel::Control) })
}

fn written(hello: &Hello) -> Vec<u8> {
    let mut writer = Writer::new();
    hello.encode(&mut writer);
    writer.finish()
}

/// A hello of the first release: one byte of capabilities, and nothing about a secret or the disk.
fn old_hello(node: u32) -> Vec<u8> {
    let card = card(node, Epoch { counter: 7, bits: 1 });
    let provenance = None;
    let hello = Hello { provenance, ..Hello::new(card, NodeId(0), Channel::Control) };
    let mut bytes = written(&hello);
    bytes.pop();
    assert_eq!(bytes.pop(), Some(READS as u8));
    [&bytes[..], &[1]].concat()
}

#[test]
fn a_stranger_learns_and_changes_nothing() {
    let mut cluster = Cluster::start_with(&[1, 1, 1], with_secret);
    let addr = cluster.addresses[0].clone();
    let offer = Some(Offer { random: 1, demands: true });
    // The stranger does not even learn which nodes exist, whether it claims a connected id, an
    // unlisted id or node 0's own.
    for node in [0, 1, 2, 500] {
        assert_eq!(Stranger::say(&addr, &hello(node, None)).reason(), RejectReason::NoSecret);
        assert_eq!(Stranger::say(&addr, &old_hello(node)).reason(), RejectReason::NoTls);
        let mut stranger = Stranger::say(&addr, &hello(node, offer));
        assert_eq!(stranger.hear().unwrap().0, Kind::Challenge);
        stranger.send(Kind::Proof, &[&1_u32.to_le_bytes()[..], &[5; 32]].concat());
        assert_eq!(stranger.reason(), RejectReason::NoSecret);
    }
    // Anything else in place of the proof ends the connection.
    for kind in [Kind::Ping, Kind::Hello, Kind::Message, Kind::Welcome, Kind::AdminRequest] {
        let mut stranger = Stranger::say(&addr, &hello(2, offer));
        assert_eq!(stranger.hear().unwrap().0, Kind::Challenge);
        stranger.send(kind, &hello(2, offer));
        assert_eq!(stranger.hear(), None, "{kind:?}");
    }
    add_everywhere(&cluster, "works");
    let status = cluster.db(0).cluster_status().unwrap();
    assert!(status.epoch.counter == 0 && status.members.len() == 3, "{status:?}");
    assert!(status.members.iter().all(|member| member.connected && member.refusal.is_none()));
    cluster.kill(1);
    cluster.open_all(&[1]);
    add_everywhere(&cluster, "works");
    cluster.stop();
}

/// A program that took the address of a node welcomes every caller.
#[test]
fn a_node_believes_only_answers_that_prove_the_secret() {
    let addresses = free_addresses(2);
    let listener = TcpListener::bind(&addresses[0]).unwrap();
    thread::spawn(move || {
        for stream in listener.incoming() {
            let mut stranger = Stranger(stream.unwrap(), Incoming::new());
            let Some((Kind::Hello, _)) = stranger.hear() else { continue };
            let card = card(0, Epoch::default());
            let welcome = Welcome {
                version: VERSION,
                card,
                connection_epoch: 1,
                reads: READS,
                provenance: None,
                segment_bytes: 0,
            };
            let mut writer = Writer::new();
            welcome.encode(&mut writer);
            stranger.send(Kind::Welcome, writer.as_slice());
            assert_eq!(stranger.hear(), None, "nothing is said to it");
        }
    });
    let ours = with_secret(params(&addresses, &[1, 1], 1)).with_connect(1_000, 50);
    let error = open(ours).map(|_| ()).unwrap_err().to_string();
    assert!(error.contains("secret is missing or does not match"), "{error}");
}

/// Restarts each node with these parameters, while the others work.
fn restart(nodes: &mut [Option<Node>], addresses: &[String], tweak: Tweak) {
    let ranks = vec![1; addresses.len()];
    for id in 0..addresses.len() {
        nodes[id].take().unwrap().kill();
        let others = nodes.iter().flatten();
        others.for_each(|node| add(&mut node.db.connect().unwrap(), "works", 1).unwrap());
        nodes[id] = Some(open(tweak(params(addresses, &ranks, id as u32))).unwrap());
    }
}

#[test]
fn a_running_cluster_gets_a_secret_and_changes_it() {
    let mut cluster = Cluster::start(&[1, 1, 1]);
    let addresses = cluster.addresses.clone();
    let steps: [(Tweak, &[&str]); 5] = [
        (|params| params.with_secret(SECRET).with_secret_optional(true), &["", SECRET]),
        (with_secret, &[SECRET]),
        (|params| params.with_secret(NEW).with_former_secret(SECRET), &[SECRET, NEW]),
        (|params| params.with_secret(NEW), &[NEW]),
        (|params| params.with_secret(NEW).with_secret_optional(true), &["", NEW]),
    ];
    for (tweak, known) in steps {
        restart(&mut cluster.nodes, &addresses, tweak);
        for secret in ["", SECRET, NEW] {
            let credentials =
                if secret.is_empty() { Credentials::default() } else { knowing(secret) };
            let asked = addresses.iter().filter(|addr| ask(addr, &credentials).is_ok()).count();
            let expected = if known.contains(&secret) { 3 } else { 0 };
            assert_eq!(asked, expected, "{secret:?} where {known:?} count");
        }
    }
    cluster.settle();
    cluster.stop();
}

#[test]
fn unix_sockets_and_tls_can_have_a_secret_too() {
    let folder = tempfile::tempdir().unwrap();
    let addresses = ["0", "1"].map(|name| format!("unix:{}", folder.path().join(name).display()));
    let nodes = open_all([0, 1], |id| with_secret(params(&addresses, &[1, 1], id)));
    ask(&addresses[1], &knowing(SECRET)).unwrap();
    assert_eq!(refusal(&addresses[0], &Credentials::default()), RejectReason::NoSecret);
    stop(nodes);

    let ca = super::Ca::new();
    let [addr] = &free_addresses(1)[..] else { unreachable!() };
    let ours = with_secret(params(std::slice::from_ref(addr), &[1], 0)).with_tls(ca.node(0));
    let node = open(ours).unwrap();
    let operator: TlsParams = ca.named("operator");
    let certified = Credentials::default().with_tls(operator);
    assert_eq!(refusal(addr, &certified), RejectReason::NoSecret);
    ask(addr, &certified.with_secret(SECRET)).unwrap();
    stop(vec![node]);
}

#[test]
fn a_bad_secret_is_refused_and_no_secret_is_shown() {
    let params = || params(&free_addresses(1), &[1], 0);
    let error = params().with_secret("hunter2\n").validate().unwrap_err();
    assert!(matches!(error, ParamsError::Secret { field: "secret", bytes: 7, .. }), "{error}");
    let error = params().with_secret(SECRET).with_former_secret("").validate().unwrap_err();
    assert!(matches!(error, ParamsError::Secret { field: "former_secret", .. }), "{error}");
    let given = params().with_secret(SECRET).with_former_secret(NEW);
    let shown = format!("{given:?} {:?} {:?}", given.validate().unwrap(), knowing(SECRET));
    assert!(!shown.contains(SECRET) && !shown.contains(NEW), "{shown}");
    let error = ask("127.0.0.1:1", &knowing("hunter2")).unwrap_err().to_string();
    assert!(error.contains("has 7 bytes") && !error.contains("hunter2"), "{error}");
}

/// In a process of another user: neither node nor operator, with that user's own secret.
#[test]
fn stranger() {
    let Ok(addr) = env::var(ADDRESS) else { return };
    assert_eq!(refusal(&addr, &Credentials::default()), RejectReason::NoSecret);
    let addresses = [addr, free_addresses(1).remove(0)];
    let error = open(params(&addresses, &[1, 0], 1)).map(|_| ()).unwrap_err().to_string();
    assert!(error.contains("secret is missing or does not match"), "{error}");
}

mod slow {
    use super::*;

    /// With the user's own secret that user's programs need to be given none.
    #[test]
    fn a_users_own_cluster_is_open_to_that_user_alone() {
        let addresses = free_addresses(2);
        let own = params(&addresses, &[1, 0], 0).with_secret(user_secret());
        let first = thread::spawn(move || open(own).unwrap());
        let second = open(params(&addresses, &[1, 0], 1)).unwrap();
        let first = first.join().unwrap();
        ask(&addresses[0], &Credentials::default()).unwrap();
        if geteuid().is_root() {
            let stranger = Command::new(quorate_kit::process::own_program())
                .args(["--exact", "tls::secrets::stranger"])
                .env(ADDRESS, &addresses[0])
                .uid(1_234)
                .gid(1_234)
                .stdout(Stdio::null())
                .status();
            assert!(stranger.unwrap().success());
        } else {
            quorate_kit::skip("only root can start a stranger's process");
        }
        eventually("it works", || add(&mut second.db.connect().unwrap(), "works", 1).is_ok());
        stop(vec![first, second]);
    }
}
