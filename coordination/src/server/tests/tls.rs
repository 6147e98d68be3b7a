//! The secure port: the certificates that count, the names they give, and the bytes that pass.

use std::io::{self, Read, Write};
use std::net::TcpStream;
use std::sync::Arc;

use quorate::{AdminClient, ClusterNodeParams, ClusterParams, Database, Options, TlsParams};
use quorate_kit::certificates::{AnyServer, Certificate, as_ca};
use quorate_kit::{Log, free_addresses};
use rcgen::ExtendedKeyUsagePurpose::ServerAuth;
use rcgen::{
    CertificateParams, CustomExtension, GeneralSubtree, KeyUsagePurpose, NameConstraints,
    date_time_ymd,
};
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use rustls::sign::{CertifiedKey, SingleCertAndKey};
use rustls::version::{TLS12, TLS13};
use rustls::{ClientConfig, ClientConnection, StreamOwned, SupportedProtocolVersion};

use super::client::Client;
use super::stores::{load, stored};
use super::{ANY_PORT, PATIENCE, ask, dial, options, rest, try_serve, until};
use crate::wire::request::Request;
use crate::{
    Acl, ClientAuth, ClientTls, ErrorCode, Id, KeyStore, Port, Server, ServerOptions, TlsOptions,
    tree_dictionary,
};

type Stream = StreamOwned<ClientConnection, TcpStream>;

pub(super) fn tls(change: impl FnOnce(&mut TlsOptions)) -> ClientTls {
    load(&stored("ann.pem"), &stored("ca.crt"), change).unwrap()
}

pub(super) fn secure(tls: ClientTls) -> Server {
    try_serve(&[Port::new(ANY_PORT).tls(tls)], options()).unwrap()
}

fn trusting(trust: impl AsRef<[u8]>) -> Server {
    secure(load(&stored("ann.pem"), trust.as_ref(), |_| {}).unwrap())
}

fn identity(pem: &[u8]) -> Option<CertifiedKey> {
    let key = quorate_crypto::provider()
        .key_provider
        .load_private_key(PrivateKeyDer::from_pem_slice(pem).ok()?)
        .unwrap();
    Some(CertifiedKey::new(CertificateDer::pem_slice_iter(pem).flatten().collect(), key))
}

fn connection(
    identity: Option<CertifiedKey>,
    version: &'static SupportedProtocolVersion,
) -> ClientConnection {
    let builder = ClientConfig::builder_with_provider(quorate_crypto::provider().into());
    let builder = builder.with_protocol_versions(&[version]).unwrap().dangerous();
    // The tests judge the server's view of clients, and rustls refuses a server of version 1.
    let builder = builder.with_custom_certificate_verifier(Arc::new(AnyServer));
    let config = match identity {
        Some(own) => builder.with_client_cert_resolver(Arc::new(SingleCertAndKey::from(own))),
        None => builder.with_no_client_auth(),
    };
    ClientConnection::new(config.into(), "localhost".try_into().unwrap()).unwrap()
}

/// The first bytes of a handshake.
pub(super) fn hello() -> Vec<u8> {
    let mut bytes = Vec::new();
    connection(None, &TLS13).write_tls(&mut bytes).unwrap();
    bytes
}

/// Connects to the server's last port.
fn stream(
    server: &Server,
    identity: Option<CertifiedKey>,
    version: &'static SupportedProtocolVersion,
) -> Stream {
    StreamOwned::new(connection(identity, version), dial(*server.addresses().last().unwrap()))
}

pub(super) fn open(server: &Server, pem: &[u8]) -> io::Result<Client<Stream>> {
    Client::open(stream(server, identity(pem), &TLS13))
}

/// The client's name, which may be empty, or `None` if it is refused. Both versions must agree.
fn subject_of(server: &Server, identity: Option<CertifiedKey>) -> Option<String> {
    let [old, new] = [&TLS12, &TLS13].map(|version| {
        let client = Client::open(stream(server, identity.clone(), version));
        client.ok().map(|mut client| client.subject().unwrap_or_default())
    });
    assert!(server.is_running());
    assert_eq!(old, new);
    new
}

pub(super) fn subject_at(server: &Server, pem: &[u8]) -> Option<String> {
    subject_of(server, identity(pem))
}

fn counts_at(client: &Certificate, server: &Server) -> bool {
    subject_at(server, format!("{}{}", client.key, client.chain).as_bytes()).is_some()
}

fn expired(params: &mut CertificateParams) {
    params.not_after = date_time_ymd(2001, 1, 1);
}

#[test]
fn an_x509_acl_admits_the_whole_subject_only() {
    let server = secure(tls(|it| it.client_auth = ClientAuth::Want));
    let mut ann = open(&server, &stored("ann.pem")).unwrap();
    ann.create("/whole", b"tea", &[Acl::new(Acl::ALL, Id::new("x509", "CN=ann,O=shop"))]);
    ann.create("/part", b"tea", &[Acl::new(Acl::ALL, Id::new("x509", "CN=ann"))]);
    assert_eq!(ann.get("/whole").unwrap(), b"tea");
    assert_eq!(ann.get("/part"), Err(ErrorCode::NoAuth));

    let claim = Request::Auth { scheme: "x509", credentials: b"CN=ann,O=shop" };
    let mut other = open(&server, &stored("rsa.pem")).unwrap();
    other.call(&claim).unwrap();
    assert_eq!(other.get("/whole"), Err(ErrorCode::NoAuth));
    let mut nameless = open(&server, b"").unwrap();
    assert_eq!(nameless.get("/whole"), Err(ErrorCode::NoAuth));
    assert_eq!(nameless.call(&claim), Err(ErrorCode::AuthFailed));
}

#[test]
fn a_subject_is_the_text_that_java_prints() {
    let subject = subject_at(&secure(tls(|_| {})), &stored("odd.pem"));
    assert_eq!(subject, String::from_utf8(stored("odd.name")).ok());
}

#[test]
fn rare_serial_numbers_strings_and_extensions_count() {
    let server = trusting(stored("rare-ca.pem"));
    for (file, subject) in
        [("rare-strings.pem", "CN=Ωmega,L=Köln"), ("rare-extensions.pem", "CN=uuid")]
    {
        assert_eq!(subject_at(&server, &stored(file)).as_deref(), Some(subject));
        load(&stored(file), &stored(file), |_| {}).unwrap();
    }
}

#[test]
fn client_auth_decides_about_trusted_untrusted_and_missing_certificates() {
    for (auth, expected) in [
        (ClientAuth::Need, [Some("CN=localhost"), None, None]),
        (ClientAuth::Want, [Some("CN=localhost"), None, Some("")]),
        (ClientAuth::None, [Some(""); 3]),
    ] {
        let server = secure(tls(|it| it.client_auth = auth));
        let clients = [stored("rsa.pem"), stored("by-twin.pem"), Vec::new()];
        let expected = expected.map(|name| name.map(String::from));
        assert_eq!(clients.map(|pem| subject_at(&server, &pem)), expected, "{auth:?}");
    }
}

#[test]
fn a_version_1_certificate_counts_only_unchanged_and_with_its_key() {
    let (server, ann) = (secure(tls(|_| {})), identity(&stored("ann.pem")).unwrap());
    for place in (4..ann.cert[0].len()).step_by(7) {
        let mut bent = ann.cert[0].to_vec();
        bent[place] ^= 1;
        let bent = CertifiedKey::new(vec![bent.into()], Arc::clone(&ann.key));
        assert!(Client::open(stream(&server, Some(bent), &TLS13)).is_err(), "byte {place}");
    }
    let other_key = identity(&stored("odd.pem")).unwrap().key;
    assert_eq!(subject_of(&server, Some(CertifiedKey::new(ann.cert.clone(), other_key))), None);
    assert!(subject_of(&server, Some(ann)).is_some());
}

#[test]
fn a_client_cannot_issue_certificates_even_if_its_own_is_in_the_trust_store() {
    for server in [trusting(stored("ca.crt")), trusting(stored("ann.crt"))] {
        assert!(subject_at(&server, &stored("ann.pem")).is_some());
        assert_eq!(subject_at(&server, &[stored("by-ann.pem"), stored("ann.crt")].concat()), None);
    }
    let (own, old) =
        (Certificate::new("own", None, |_| {}), Certificate::new("old", None, expired));
    let server = trusting(own.chain.clone() + &old.chain);
    assert!(counts_at(&own, &server) && !counts_at(&old, &server));
    assert!(!counts_at(&Certificate::new("admin", Some(&own), |_| {}), &server));
}

#[test]
fn dates_purposes_and_constraints_of_a_chain_hold() {
    let ca = Certificate::new("ca", None, as_ca);
    let between = Certificate::new("between", Some(&ca), |it| {
        as_ca(it);
        let excluded_subtrees = vec![GeneralSubtree::DnsName("barred".into())];
        it.name_constraints =
            Some(NameConstraints { permitted_subtrees: vec![], excluded_subtrees });
    });
    let server = trusting(&ca.chain);
    let counts = |name, change: fn(&mut CertificateParams)| {
        counts_at(&Certificate::new(name, Some(&between), change), &server)
    };
    assert!(counts("app", |_| {}) && counts("app", as_ca));
    assert!(!counts("barred", |_| {}));
    assert!(!counts("app", expired));
    assert!(!counts("app", |it| it.not_before = date_time_ymd(3000, 1, 1)));
    assert!(!counts("app", |it| it.key_usages = vec![KeyUsagePurpose::KeyEncipherment]));
    assert!(!counts("app", |it| it.extended_key_usages = vec![ServerAuth]));
    assert!(!counts("app", |it| {
        it.custom_extensions = vec![CustomExtension::from_oid_content(&[1, 2, 3, 4], vec![5, 0])];
        it.custom_extensions[0].set_criticality(true);
    }));
}

#[test]
fn guard_2_no_certificate_opens_both_the_nodes_port_and_the_clients_port() {
    let (log, ca) = (Log::start(), Certificate::new("ca", None, as_ca));
    let [node, operator, client] = ["node-0.quorate", "operator.quorate", "app"]
        .map(|name| Certificate::new(name, Some(&ca), |_| {}));
    let server = trusting(&ca.chain);
    assert!(
        counts_at(&client, &server) && !counts_at(&node, &server) && !counts_at(&operator, &server)
    );
    assert!(!counts_at(&Certificate::new("monitor.quorate", Some(&ca), |_| {}), &server));
    assert!(log.count(&["127.0.0.1", "not accepted on this port"]) > 0);

    let files = |made: &Certificate| TlsParams::new(&made.chain, &made.key, &ca.chain);
    let address = free_addresses(1).remove(0);
    let params = ClusterParams::new(0, vec![ClusterNodeParams::new(&address)]);
    let options =
        Options::default().cluster(params.with_connect(60_000, 20).with_tls(files(&node)));
    let database = Database::open("ports", tree_dictionary(), options).unwrap();
    let _listener = database.spawn_listener().unwrap();
    AdminClient::connect_tls(&address, PATIENCE, &files(&operator)).unwrap();
    AdminClient::connect_tls(&address, PATIENCE, &files(&client)).unwrap_err();
    database.connect().unwrap().stop().unwrap();
}

#[test]
fn guard_9_handshakes_are_bounded_in_number_and_time() {
    let (server, ann) = (secure(tls(|it| it.max_handshakes = 2)), stored("ann.pem"));
    let mut sessions = [(); 3].map(|()| open(&server, &ann).unwrap());
    let silent = [dial(server.address()), dial(server.address())];
    assert!(open(&server, &ann).is_err());
    sessions[0].call(&Request::Ping).unwrap();
    drop(silent);
    until(|| open(&server, &ann).is_ok());

    let hasty = ServerOptions { handshake_limit_ms: 50, ..options() };
    let server = try_serve(&[Port::new(ANY_PORT).tls(tls(|_| {}))], hasty).unwrap();
    assert!(ask(server.address(), "\x16\x03\x01\x01").len() <= 7, "an alert at most");
}

#[test]
fn only_the_listed_protocols_and_suites_are_spoken() {
    for tls in [
        tls(|it| it.protocols = vec!["TLSv1.3".into()]),
        tls(|it| it.cipher_suites = vec!["TLS_AES_128_GCM_SHA256".into()]),
    ] {
        let (server, ann) = (secure(tls), identity(&stored("ann.pem")));
        assert!(Client::open(stream(&server, ann.clone(), &TLS12)).is_err());
        assert!(!ask(server.address(), "ruok\n").contains("imok"));
        let mut stream = stream(&server, ann, &TLS13);
        stream.write_all(b"ruok").unwrap();
        assert_eq!(rest(stream), "imok");
    }
}

#[test]
fn large_replies_arrive_whole_before_the_connection_ends() {
    let server = secure(tls(|_| {}));
    let mut client = open(&server, &stored("ann.pem")).unwrap();
    let data: Vec<_> = (0..1_000_000).map(|place| (place % 251) as u8).collect();
    client.create("/large", &data, Acl::OPEN);
    client.send(&Request::GetData { path: "/large", watch: false }, 16);
    client.send(&Request::Close, 1);
    // The sockets fill up meanwhile.
    assert!(open(&server, &stored("ann.pem")).unwrap().subject().is_some());
    (0..16).for_each(|_| assert!(client.reply().unwrap()[4..].starts_with(&data)));
    client.reply().unwrap();
    assert_eq!(rest(client.stream), "");
}

#[test]
fn each_reply_has_a_record_of_its_own() {
    let server = secure(tls(|_| {}));
    let mut client = open(&server, &stored("ann.pem")).unwrap();
    client.send(&Request::Ping, 5);
    for _ in 0..5 {
        // The head, a reply of 20 bytes, its type, and the cipher's tag.
        let mut record = [0; 5 + 20 + 1 + 16];
        client.stream.sock.read_exact(&mut record).unwrap();
        assert_eq!(record[..5], [23, 3, 3, 0, 37]);
    }
}

#[test]
fn a_reload_counts_for_new_connections_and_a_failed_one_changes_nothing() {
    let folder = tempfile::tempdir().unwrap();
    let [keys, trust] = ["keys", "trust"].map(|name| folder.path().join(name));
    std::fs::write(&keys, stored("ann.pem")).unwrap();
    std::fs::write(&trust, stored("ca.crt")).unwrap();
    let mut options = TlsOptions::new(KeyStore::new(&keys));
    options.trust = Some(KeyStore::new(&trust));
    let tls = ClientTls::load(&options).unwrap();
    let server = secure(tls.clone());
    let open = || {
        let connection = connection(identity(&stored("ann.pem")), &TLS13);
        Client::open(StreamOwned::new(connection, dial(server.address())))
    };
    std::fs::write(&trust, "half a file").unwrap();
    assert!(tls.reload().is_err());
    let mut early = open().unwrap();

    let stranger = rcgen::generate_simple_self_signed(["other".to_owned()]).unwrap();
    std::fs::write(&trust, stranger.cert.pem()).unwrap();
    tls.reload().unwrap();
    assert!(open().is_err() && early.get("/").is_ok());
}
