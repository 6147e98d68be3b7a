//! Clusters that speak TLS: they work, strangers are kept out with a reason in the log, and
//! certificates are renewed while all goes on.

mod secrets;

use std::fs;
use std::io::{self, Read, Write};
use std::net::{TcpListener, TcpStream};
use std::sync::Arc;
use std::thread;
use std::time::Duration;

use crate::support::{Node, add, amount, eventually, free_addresses, node_list, open_all};
use quorate_cluster::replica::Channel;
use quorate_cluster::wire::{
    AdminHello, Card, FrameWriter, Hello, Incoming, Kind, READS, READS_GUESTS, Stamp, decode_reject,
};
use quorate_cluster::{
    AdminClient, AdminClientError, AdminRequest, ClusterError, ClusterParams, Epoch, NodeId,
    OpenError, ParamsError, RejectReason, TlsParams, VerifyMode,
};
use quorate_consensus::Identity;
use quorate_engine::Isolation;
use quorate_kit::certificates::{AnyServer, Ca, Certificate, as_ca};
use quorate_kit::{Log, PATIENCE, side_by_side};
use quorate_schema::Value;
use quorate_schema::bytes::Reader;
use rustls::crypto::CryptoProvider;
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer, ServerName};
use rustls::{ClientConfig, ClientConnection, ServerConfig, ServerConnection, StreamOwned};
use tracing::Level;

/// The nodes of one cluster, with certificates of this CA.
fn cluster(ca: &Ca, count: usize) -> Vec<Node> {
    let addresses = free_addresses(count);
    open_all(0..count as u32, |id| params(&addresses, id).with_tls(ca.node(id)))
}

fn params(addresses: &[String], id: u32) -> ClusterParams {
    crate::support::params(addresses, &vec![1; addresses.len()], id)
}

fn address(node: &Node) -> String {
    node.db.cluster_status().unwrap().members[node.id as usize].info.addr.clone()
}

/// The log of this process's nodes.
fn log() -> String {
    Log::start_at(Level::INFO).text()
}

fn until_traced(what: &str) {
    eventually(what, || log().contains(what));
}

fn provider() -> Arc<CryptoProvider> {
    Arc::new(quorate_crypto::provider())
}

fn certificates(tls: &TlsParams) -> Vec<CertificateDer<'static>> {
    CertificateDer::pem_file_iter(&tls.cert_file_pem).unwrap().map(Result::unwrap).collect()
}

/// Connects with this certificate, or without any, and accepts any certificate of the node.
fn connect(addr: &str, tls: Option<&TlsParams>) -> StreamOwned<ClientConnection, TcpStream> {
    let config = ClientConfig::builder_with_provider(provider())
        .with_safe_default_protocol_versions()
        .unwrap()
        .dangerous()
        .with_custom_certificate_verifier(Arc::new(AnyServer));
    let config = match tls {
        None => config.with_no_client_auth(),
        Some(tls) => {
            let key = PrivateKeyDer::from_pem_file(&tls.pkey_file_pem).unwrap();
            config.with_client_auth_cert(certificates(tls), key).unwrap()
        }
    };
    let name = ServerName::try_from("any").unwrap();
    let session = ClientConnection::new(Arc::new(config), name).unwrap();
    let stream = TcpStream::connect(addr).unwrap();
    stream.set_read_timeout(Some(PATIENCE)).unwrap();
    StreamOwned::new(session, stream)
}

/// Waits until the node closes a connection, and not because the test was too slow.
fn is_closed(stream: &mut impl Read) {
    loop {
        match stream.read(&mut [0; 4_096]) {
            Ok(0) => return,
            Ok(_) => {}
            Err(error) if error.kind() == io::ErrorKind::WouldBlock => panic!("it stays open"),
            Err(_) => return,
        }
    }
}

fn hello(node: u32, to: u32) -> Vec<u8> {
    let card = Card {
        identity: Identity::new(node, 77),
        nonce: 78,
        cluster_id: 0,
        epoch: Epoch::default(),
        node_count: 3,
    };
    let mut frame = FrameWriter::new();
    Hello::new(card, NodeId(to), Channel::Control).encode(frame.writer());
    joined(frame, Kind::Hello)
}

fn joined(frame: FrameWriter, kind: Kind) -> Vec<u8> {
    let parts = frame.finish(kind, Stamp::default()).unwrap();
    parts.iter().flat_map(|part| part.as_slice().to_vec()).collect()
}

/// Says hello with this certificate, and hears why that is refused.
fn refusal(addr: &str, tls: &TlsParams, hello: &[u8]) -> RejectReason {
    let mut stream = connect(addr, Some(tls));
    stream.write_all(hello).unwrap();
    let mut incoming = Incoming::new();
    loop {
        if let Some((header, payload)) = incoming.next_frame(1 << 10).unwrap() {
            assert_eq!(header.kind, Kind::Reject);
            return decode_reject(&mut Reader::new(payload)).unwrap();
        }
        let mut bytes = [0; 1_024];
        let count = stream.read(&mut bytes).unwrap();
        assert_ne!(count, 0, "closed without a word");
        incoming.feed(&bytes[..count]);
    }
}

#[test]
fn three_nodes_form_commit_and_take_one_back() {
    let ca = Ca::new();
    let mut nodes = cluster(&ca, 3);
    let addresses: Vec<String> = nodes.iter().map(address).collect();
    for node in &nodes {
        let mut con = node.db.connect().unwrap();
        add(&mut con, "shared", 1).unwrap();
        // More than all buffers on the way hold.
        let number = Value::Unsigned(node.id.into());
        let blob = Value::Bytes(vec![node.id as u8; 3 << 20]);
        con.transact(Isolation::Snapshot, |tx| {
            let fields = [("number", number.clone()), ("bytes", blob.clone())];
            tx.insert_values("Picture", &fields).map(|_| ())
        })
        .unwrap();
    }
    assert_eq!(nodes.pop().unwrap().end(), Err(ClusterError::Ended));
    add(&mut nodes[0].db.connect().unwrap(), "shared", 1).unwrap();
    // It gets the state over TLS too.
    nodes.push(crate::support::open(params(&addresses, 2).with_tls(ca.node(2))).unwrap());
    add(&mut nodes[2].db.connect().unwrap(), "shared", 1).unwrap();
    eventually("all have all", || nodes.iter().all(|node| amount(&node.db, "shared") == Some(5)));
    nodes.iter().for_each(|node| node.db.check().unwrap());
    crate::support::stop(nodes);
}

#[test]
fn strangers_are_kept_out_with_a_reason_and_the_cluster_goes_on() {
    log();
    let (ca, other) = (Ca::new(), Ca::new());
    let nodes = cluster(&ca, 2);
    let addr = address(&nodes[0]);
    let mut con = nodes[1].db.connect().unwrap();
    let term = || nodes[0].db.cluster_status().unwrap().term;
    let before = term();
    let name = ["node-1.quorate".to_owned()];
    let good = (2020, 3000);

    // Two CAs between the node and the one that counts; then the same and more than that.
    let first = Certificate::new("first", Some(&ca.root), as_ca);
    let second = Certificate::new("second", Some(&first), as_ca);
    let deep = ca.issue("deep", &name, &second, good);
    let mut chain = fs::read_to_string(&deep.cert_file_pem).unwrap();
    chain += &(second.pem.clone() + &first.pem);
    fs::write(&deep.cert_file_pem, &chain).unwrap();
    let long = ca.issue("long", &name, &second, good);
    let end = fs::read_to_string(&long.cert_file_pem).unwrap();
    fs::write(&long.cert_file_pem, end + &second.chain).unwrap();
    let many: Vec<String> = (0..600).map(|i| format!("name-{i:030}.quorate")).collect();

    let cases = [
        (Some(other.node(1)), "the certificate was not issued by any CA"),
        (Some(ca.issue("old", &name, &ca.root, (2020, 2021))), "the certificate expired"),
        (Some(ca.issue("new", &name, &ca.root, (2900, 3000))), "the certificate is not valid yet"),
        (Some(deep), "the chain to the CA is longer than verify_depth allows"),
        (Some(long), "the chain has 4 certificates, more than verify_depth (3) allows"),
        (Some(ca.issue("big", &many, &ca.root, good)), "more than max_cert_list_bytes (16384)"),
        (None, "the other side presented no certificate"),
    ];
    for (tls, reason) in &cases {
        let mut stream = connect(&addr, tls.as_ref());
        let _ = stream.write_all(&hello(1, 0));
        is_closed(&mut stream);
        until_traced(reason);
        add(&mut con, "a", 1).unwrap();
    }
    // TLS 1.0: the record's version, the hello's, nothing random, one cipher, no extension.
    let old = [&[22, 3, 1, 0, 45, 1, 0, 0, 41, 3, 1][..], &[7; 32], &[0, 0, 2, 0, 0x2f, 1, 0]];
    for (bytes, reason) in [
        (old.concat(), "no TLS version or cipher in common"),
        (hello(1, 0), "the other side does not use TLS"),
    ] {
        let mut stream = TcpStream::connect(&addr).unwrap();
        stream.set_read_timeout(Some(PATIENCE)).unwrap();
        stream.write_all(&bytes).unwrap();
        is_closed(&mut stream);
        until_traced(reason);
        add(&mut con, "a", 1).unwrap();
    }
    // Had a link been down, two nodes would have needed another term.
    assert_eq!(term(), before);
    crate::support::stop(nodes);
}

#[test]
fn a_certificate_is_of_no_use_under_another_node_id() {
    log();
    let ca = Ca::new();
    let nodes = cluster(&ca, 2);
    let operator = ca.named("operator");
    // *.quorate is a name like any other, and matches no node.
    let any = ca.issue("any", &["*.quorate".to_owned()], &ca.root, (2020, 3000));
    for tls in [ca.node(2), operator, any] {
        let reason = refusal(&address(&nodes[0]), &tls, &hello(1, 0));
        assert_eq!(reason, RejectReason::OtherCertificate);
        add(&mut nodes[1].db.connect().unwrap(), "a", 1).unwrap();
    }
    // A certificate without a role makes no operator, and no guest.
    for reads in [READS, READS | READS_GUESTS] {
        let mut frame = FrameWriter::new();
        AdminHello { reads, ..AdminHello::default() }.encode(frame.writer());
        let hello = joined(frame, Kind::AdminHello);
        let reason = refusal(&address(&nodes[0]), &ca.named("app"), &hello);
        assert_eq!(reason, RejectReason::NoOperator);
    }
    crate::support::stop(nodes);
}

#[test]
fn a_dialer_talks_only_to_the_node_that_it_dialled() {
    log();
    let ca = Ca::new();
    let addresses = free_addresses(2);
    // A server with another node's certificate listens at node 0's address.
    let listener = TcpListener::bind(&addresses[0]).unwrap();
    let shown = ca.node(5);
    let key = PrivateKeyDer::from_pem_file(&shown.pkey_file_pem).unwrap();
    let config = ServerConfig::builder_with_provider(provider())
        .with_safe_default_protocol_versions()
        .unwrap()
        .with_no_client_auth()
        .with_single_cert(certificates(&shown), key)
        .unwrap();
    let config = Arc::new(config);
    thread::spawn(move || {
        for stream in listener.incoming() {
            let session = ServerConnection::new(Arc::clone(&config)).unwrap();
            let _ = StreamOwned::new(session, stream.unwrap()).read(&mut [0; 100]);
        }
    });
    let params = params(&addresses, 1).with_tls(ca.node(1)).with_connect(1_000, 50);
    let refused = crate::support::open(params).err().unwrap();
    let OpenError::Rejected { node, reason, .. } = refused else { panic!("{refused}") };
    assert_eq!((node, reason), (NodeId(0), RejectReason::NoTls));
    until_traced("the certificate was issued to node-5.quorate, not to node-0.quorate");
}

#[test]
fn a_node_with_tls_and_one_without_say_why_they_do_not_meet() {
    log();
    let ca = Ca::new();
    for secure in [0, 1] {
        let addresses = free_addresses(2);
        let errors = side_by_side([0, 1], |id| {
            let mut params = params(&addresses, id).with_connect(2_000, 50);
            params.tls = (id == secure).then(|| ca.node(id));
            crate::support::open(params).err().unwrap().to_string()
        });
        assert!(secure == 0 || errors[1].contains("the TLS handshake failed"), "{errors:?}");
    }
    until_traced("the other side does not use TLS");
    until_traced("invalid frame");
}

#[test]
fn operators_need_a_certificate_of_their_own() {
    let ca = Ca::new();
    let nodes = cluster(&ca, 2);
    let (one, operator) = (address(&nodes[1]), ca.named("operator"));
    let mut client = AdminClient::connect_tls(&one, PATIENCE, &operator).unwrap();
    assert_eq!(client.node(), NodeId(1));
    for _ in 0..3 {
        client.request(&AdminRequest::Status).unwrap();
    }
    // A client whose certificate has no role is refused before it can send a request.
    let error = AdminClient::connect_tls(&one, PATIENCE, &ca.named("app")).unwrap_err();
    assert!(error.to_string().contains("operator.quorate"), "{error}");
    let both = ["operator.quorate".to_owned()];
    let other = Ca::new();
    let strange = other.issue("operator", &both, &other.root, (2020, 3000));
    let error = AdminClient::connect_tls(&one, PATIENCE, &strange).unwrap_err();
    assert!(matches!(error, AdminClientError::Tls { .. }), "{error}");
    let error = AdminClient::connect(&one, PATIENCE).unwrap_err();
    assert!(matches!(error, AdminClientError::Stranger { .. }), "{error}");
    crate::support::stop(nodes);
}

#[test]
fn a_server_that_says_one_byte_after_the_other_holds_no_operator() {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let addr = listener.local_addr().unwrap().to_string();
    thread::spawn(move || {
        let (mut stream, _) = listener.accept().unwrap();
        // The head of a long record, and a part of it: each byte comes long before the time is up,
        // all of them long after.
        let _ = stream.write_all(&[22, 3, 3, 0x40, 0]);
        for _ in 0..500 {
            thread::sleep(Duration::from_millis(10));
            let _ = stream.write_all(&[2]);
        }
    });
    let limit = Duration::from_secs(1);
    let error = AdminClient::connect_tls(&addr, limit, &Ca::new().named("operator")).unwrap_err();
    assert!(matches!(error, AdminClientError::TimedOut { .. }), "{error}");
}

#[test]
fn the_log_names_the_operator_that_asked_for_a_change() {
    log();
    let ca = Ca::new();
    let nodes = cluster(&ca, 1);
    let operator = ca.issue(
        "ann",
        &["operator.quorate".to_owned(), "ann.example.org".to_owned()],
        &ca.root,
        (2020, 3000),
    );
    let mut client = AdminClient::connect_tls(&address(&nodes[0]), PATIENCE, &operator).unwrap();
    client.request(&AdminRequest::RemoveNode { node: NodeId(77) }).unwrap();
    let log = log();
    let line = log.lines().find(|line| line.contains("NodeId(77)")).unwrap();
    for part in ["from=\"127.0.0.1:", "operator.quorate ann.example.org, serial "] {
        assert!(line.contains(part), "{part} is not in {line}");
    }
    crate::support::stop(nodes);
}

#[test]
fn renewed_files_count_from_the_next_connection_and_bad_ones_never() {
    log();
    let ca = Ca::new();
    let nodes = cluster(&ca, 1);
    let addr = address(&nodes[0]);
    let shown = || {
        let mut stream = connect(&addr, None);
        let _ = stream.write_all(b"x"); // does the handshake
        stream.conn.peer_certificates().unwrap()[0].clone()
    };
    let files = TlsParams::new(ca.path("node-0.pem"), ca.path("node-0.key"), ca.path("ca.pem"));
    let before = certificates(&files)[0].clone();
    assert_eq!(shown(), before);
    let key = fs::read(&files.pkey_file_pem).unwrap();
    fs::write(&files.pkey_file_pem, "no key").unwrap();
    assert_eq!(shown(), before);
    until_traced("the TLS files changed and cannot be used");
    fs::write(&files.pkey_file_pem, key).unwrap();
    ca.node(0);
    let after = certificates(&files)[0].clone();
    assert_ne!(after, before);
    assert_eq!(shown(), after);
    crate::support::stop(nodes);
}

#[test]
fn unusable_tls_parameters_are_refused_by_name_before_anything_is_opened() {
    let ca = Ca::new();
    let far = ["10.1.2.3:7000".to_owned(), "10.1.2.4:7000".to_owned()];
    let open = |tls: TlsParams| ClusterParams::new(0, node_list(&far, &[1, 1])).with_tls(tls);
    open(ca.node(0)).validate().unwrap();
    let field = |tls: TlsParams| match open(tls).validate().unwrap_err() {
        ParamsError::Tls { field, .. } => field,
        other => panic!("{other}"),
    };
    let changed = |change: fn(&mut TlsParams)| {
        let mut tls = ca.node(0);
        change(&mut tls);
        field(tls)
    };
    assert_eq!(field(ca.node(1)), "cert_file_pem", "another node's");
    assert_eq!(changed(|tls| tls.cert_file_pem = "/nowhere".into()), "cert_file_pem");
    assert_eq!(changed(|tls| tls.pkey_file_pem = tls.ca_file_pem.clone()), "pkey_file_pem");
    assert_eq!(changed(|tls| tls.ca_file_pem = "/nowhere".into()), "ca_file_pem");
    assert_eq!(changed(|tls| tls.ca_file_pem = tls.pkey_file_pem.clone()), "ca_file_pem");
    assert_eq!(changed(|tls| tls.cipher_list = Some("RC4-SHA".into())), "cipher_list");
    assert_eq!(changed(|tls| tls.verify_depth = 1), "verify_depth");
    assert_eq!(changed(|tls| tls.max_cert_list_bytes = 1 << 17), "max_cert_list_bytes");
    let (mine, others) = (ca.node(0), ca.node(1));
    let mixed = TlsParams::new(mine.cert_file_pem, others.pkey_file_pem, mine.ca_file_pem);
    assert_eq!(field(mixed), "pkey_file_pem", "of another certificate");
    let open_to_all = open(ca.node(0).with_verify_mode(VerifyMode::None));
    assert_eq!(open_to_all.validate().unwrap_err(), ParamsError::Unverified);
    open_to_all.with_insecure(true).validate().unwrap();
}

#[test]
fn nodes_and_operators_take_the_text_of_their_files() {
    let ca = Ca::new();
    let text = |files: &TlsParams| {
        let read = |path| fs::read_to_string(path).unwrap();
        TlsParams::new(
            read(&files.cert_file_pem),
            read(&files.pkey_file_pem),
            read(&files.ca_file_pem),
        )
    };
    let addresses = free_addresses(1);
    let node = crate::support::open(params(&addresses, 0).with_tls(text(&ca.node(0)))).unwrap();
    let operator = text(&ca.named("operator"));
    AdminClient::connect_tls(&addresses[0], PATIENCE, &operator).unwrap();
    crate::support::stop(vec![node]);
}

/// Errors and parameters end up in logs, even if a key was passed in the wrong field.
#[test]
fn no_error_and_no_debug_has_any_of_a_key() {
    let ca = Ca::new();
    let good = ca.node(0);
    let key = fs::read_to_string(&good.pkey_file_pem).unwrap();
    let body: String = key.lines().filter(|line| !line.starts_with('-')).collect();
    let given = [
        key.clone(),
        key.replace('\n', ""),
        key.replace('\n', "\\n"),
        key.replace("PRIVATE", "ENCRYPTED PRIVATE"),
        key.replace("-----END", ""),
        key.replace("-----BEGIN PRIVATE KEY-----", ""),
        body.clone(),
        body[..40].to_owned(),
    ];
    let fields: [fn(&mut TlsParams, &str); 4] = [
        |tls, text| tls.cert_file_pem = text.into(),
        |tls, text| tls.pkey_file_pem = text.into(),
        |tls, text| tls.ca_file_pem = text.into(),
        |tls, text| tls.cipher_list = Some(text.into()),
    ];
    for (text, set) in given.iter().flat_map(|text| fields.map(|set| (text, set))) {
        let mut tls = good.clone();
        set(&mut tls, text);
        let params = params(&free_addresses(1), 0).with_tls(tls.clone());
        let mut shown = format!("{tls:?} {params:?}");
        match params.validate() {
            Ok(checked) => shown += &format!("{checked:?}"),
            Err(error) => shown += &format!("{error} {error:?}"),
        }
        let operator = AdminClient::connect_tls("127.0.0.1:1", PATIENCE, &tls).unwrap_err();
        shown += &format!("{operator} {operator:?}");
        for part in body.as_bytes().chunks(16).map(|part| str::from_utf8(part).unwrap()) {
            assert!(!shown.contains(part), "{part} of {text} is in {shown}");
        }
    }
}
