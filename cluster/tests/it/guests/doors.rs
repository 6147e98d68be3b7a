//! The admission of guests, and the checks of their requests.

use std::io::{Read, Write};
use std::net::{TcpListener, TcpStream};
use std::sync::{Arc, Mutex};
use std::thread;

use quorate_cluster::wire::{
    AdminHello, AdminWelcome, FrameWriter, Incoming, Kind, READS, READS_DEFAULT_NOW, READS_GUESTS,
    Stamp, VERSION,
};
use quorate_cluster::{
    AdminAnswer, AdminClient, AdminClientError, AdminRequest, Credentials, Database, GuestError,
    NodeId, RejectReason,
};
use quorate_engine::{
    Access, BeginError, CommitError, CommitOptions, CommitPath, CommitTicket, DatabaseParams,
    Index, Isolation, Submission, TransactionId,
};
use quorate_kit::Log;
use quorate_kit::certificates::Ca;
use quorate_schema::bytes::{Reader, Writer};
use quorate_schema::{Dictionary, Value};

use super::{expect_equal, patient, put_picture, visit};
use crate::support::{
    Cluster, PATIENCE, dictionary, eventually, free_addresses, open, params, stop, text, try_add,
};

const SECRET: &str = "3f8a0c1e5b7d9246";

fn visit_as(addr: &str, credentials: Credentials) -> Result<Database, GuestError> {
    Database::visit(addr, patient().with_credentials(credentials))
}

fn refusal(addr: &str, credentials: Credentials) -> RejectReason {
    match visit_as(addr, credentials).unwrap_err() {
        GuestError::Connect(AdminClientError::Rejected { reason, .. }) => reason,
        other => panic!("{other}"),
    }
}

/// Large records cross in both directions.
fn works(guest: &Database, node: &Database) {
    put_picture(node, 2, 2 << 20);
    put_picture(guest, 3, 2 << 20);
    expect_equal(guest, node);
}

pub(super) fn send(
    mut stream: &TcpStream,
    kind: Kind,
    connection_epoch: u64,
    put: impl FnOnce(&mut Writer),
) {
    let mut frame = FrameWriter::new();
    put(frame.writer());
    for part in frame.finish(kind, Stamp { connection_epoch, ..Stamp::default() }).unwrap() {
        stream.write_all(part.as_slice()).unwrap();
    }
}

pub(super) fn receive(mut stream: &TcpStream) -> Vec<u8> {
    let (mut incoming, mut byte) = (Incoming::new(), [0]);
    loop {
        if let Some((_, payload)) = incoming.next_frame(1 << 16).unwrap() {
            return payload.to_vec();
        }
        stream.read_exact(&mut byte).unwrap();
        incoming.feed(&byte);
    }
}

#[test]
fn a_guest_has_to_know_the_secret() {
    let cluster = Cluster::start_with(&[1], |params| params.with_secret(SECRET));
    let (addr, knowing) = (&cluster.addresses[0], |text| Credentials::default().with_secret(text));
    assert_eq!(refusal(addr, Credentials::default()), RejectReason::NoSecret);
    assert_eq!(refusal(addr, knowing("another secret, as long")), RejectReason::NoSecret);
    works(&visit_as(addr, knowing(SECRET)).unwrap(), cluster.db(0));
    cluster.stop();
}

#[test]
fn a_guest_needs_an_operators_certificate() {
    let (ca, addresses) = (Ca::new(), free_addresses(1));
    let node = open(params(&addresses, &[1], 0).with_tls(ca.node(0))).unwrap();
    put_picture(&node.db, 1, 2 << 20);
    let (addr, showing) = (&addresses[0], |tls| Credentials::default().with_tls(tls));
    for credentials in
        [Credentials::default(), showing(Ca::new().named("operator")), showing(ca.node(1))]
    {
        assert!(matches!(visit_as(addr, credentials), Err(GuestError::Connect(_))));
    }
    works(&visit_as(addr, showing(ca.named("operator"))).unwrap(), &node.db);
    stop(vec![node]);
}

#[test]
fn a_unix_socket_serves_guests_too() {
    let folder = tempfile::tempdir().unwrap();
    let addresses = [format!("unix:{}", folder.path().join("node").display())];
    let params = params(&addresses, &[1], 0);
    let node = open(params).unwrap();
    works(&Database::visit(&addresses[0], patient()).unwrap(), &node.db);
    stop(vec![node]);
}

#[test]
fn a_node_takes_as_many_guests_as_it_was_told() {
    let cluster = Cluster::start_with(&[1], |params| params.with_max_guests(2));
    let (addr, mut guests) = (&cluster.addresses[0], vec![visit(&cluster, 0), visit(&cluster, 0)]);
    let refused = Database::visit(addr, patient()).unwrap_err();
    assert!(matches!(refused, GuestError::TooManyGuests { limit: 2, .. }), "{refused}");
    let status = AdminClient::connect(addr, PATIENCE).unwrap().request(&AdminRequest::Status);
    assert!(matches!(status, Ok(AdminAnswer::Status(status)) if status.guests == 2));
    guests.pop();
    eventually("its place is free", || cluster.db(0).cluster_status().unwrap().guests == 1);
    visit(&cluster, 0);
    cluster.stop();
}

#[test]
fn a_node_of_the_first_release_is_told_from_a_broken_one() {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let addr = listener.local_addr().unwrap().to_string();
    let node = thread::spawn(move || {
        let (stream, _) = listener.accept().unwrap();
        receive(&stream);
        let welcome = AdminWelcome { version: VERSION, node: NodeId(0), connection_epoch: 7 };
        send(&stream, Kind::AdminWelcome, 0, |to| welcome.encode(to));
    });
    let refused = Database::visit(&addr, patient()).unwrap_err();
    assert!(matches!(refused, GuestError::Unsupported { .. }), "{refused}");
    node.join().unwrap();
}

#[test]
fn a_guest_that_talks_nonsense_loses_its_connection_only() {
    let cluster = Cluster::start(&[1]);
    let guest = visit(&cluster, 0);
    let visit: &[u8] = &[1, 0, 0, 0];
    for payloads in [&[&[][..]][..], &[&[0xff; 100]], &[visit, visit], &[visit, &[5, 1, 2, 3]]] {
        let mut stream = TcpStream::connect(&cluster.addresses[0]).unwrap();
        stream.set_read_timeout(Some(PATIENCE)).unwrap();
        let hello = AdminHello { reads: READS_GUESTS, ..AdminHello::default() };
        send(&stream, Kind::AdminHello, 0, |to| hello.encode(to));
        let welcome = AdminWelcome::decode(&mut Reader::new(&receive(&stream))).unwrap();
        for payload in payloads {
            send(&stream, Kind::Guest, welcome.connection_epoch, |to| to.raw(payload));
        }
        stream.read_to_end(&mut Vec::new()).unwrap();
    }
    try_add(&guest, "afterwards", 1).unwrap();
    cluster.stop();
}

#[test]
fn the_log_names_a_guest_that_misreads_the_default_now() {
    let (log, cluster) = (Log::start_at(tracing::Level::INFO), Cluster::start(&[1]));
    let guest = visit(&cluster, 0);
    let ddl = guest.dictionary().to_ddl() + "class Stamped { datetime seen = now; list; };";
    guest.change_schema(guest.dictionary(), &Dictionary::parse(&ddl).unwrap()).unwrap();

    let stream = TcpStream::connect(&cluster.addresses[0]).unwrap();
    let reads = (READS | READS_GUESTS) & !READS_DEFAULT_NOW;
    let hello = AdminHello { reads, ..AdminHello::default() };
    send(&stream, Kind::AdminHello, 0, |to| hello.encode(to));
    let welcome = AdminWelcome::decode(&mut Reader::new(&receive(&stream))).unwrap();
    send(&stream, Kind::Guest, welcome.connection_epoch, |to| to.raw(&[1, 0, 0, 0]));
    eventually("it is named", || log.count(&["a guest runs an older release", "2262"]) == 1);
    cluster.stop();
}

/// Keeps the newest submission, and commits nothing.
#[derive(Default)]
struct Kept(Mutex<Option<Submission>>);

impl CommitPath for Kept {
    fn admit(&self, _: Access) -> Result<(), BeginError> {
        Ok(())
    }

    fn submit(
        &self,
        one: Submission,
        _: CommitOptions,
    ) -> Result<Arc<dyn CommitTicket>, CommitError> {
        *self.0.lock().unwrap() = Some(one);
        Err(CommitError::Stopped)
    }

    fn next_id(&self) -> (TransactionId, u64) {
        (TransactionId { origin: 1, sequence: 1 }, 1)
    }
}

#[test]
fn a_write_set_that_contradicts_the_records_is_refused_before_any_log_has_it() {
    let cluster = Cluster::start(&[1]);
    let node = cluster.db(0);
    put_picture(node, 1, 10);
    let (state, kept) = (node.state_hash(), Arc::new(Kept::default()));
    let params = DatabaseParams::default();
    let other = quorate_engine::Database::open_with("test", dictionary(), params, kept.clone());
    let other = other.unwrap();
    let tried = || {
        let mut encoded = Writer::new();
        kept.0.lock().unwrap().as_ref().unwrap().encode(&mut encoded);
        node.applier().try_out(encoded.as_slice())
    };
    let name = [("name", text("only there"))];
    other.transact(Isolation::Snapshot, |tx| tx.insert_values("Counter", &name)).unwrap_err();
    other.applier().apply(Index(1), &tried().unwrap().write_set).unwrap();
    other.applier().publish();
    let changed = other.transact(Isolation::Snapshot, |tx| {
        let (handle, _) = tx.scan("Counter")?.next().unwrap();
        tx.update_fields(handle, &[("amount", Value::Signed(1))])
    });
    changed.unwrap_err();
    assert!(matches!(tried(), Err(CommitError::Rejected { .. })), "{:?}", tried());
    assert_eq!(node.applier().state_hash(), state);
    cluster.stop();
}
