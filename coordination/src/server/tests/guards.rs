//! The guards at the door of the client port.

use std::io::Write;
use std::iter;
use std::net::TcpListener;

use nix::sys::resource::{Resource, setrlimit};
use quorate_kit::Log;

use super::admin::{get, request};
use super::client::Client;
use super::tls::tls;
use super::words::metric;
use super::{ANY_PORT, ask, dial, options, rest, serve, session, try_serve, until};
use crate::wire::request::Request;
use crate::{AdminOptions, Error, ErrorCode, Port, ServerOptions};

#[test]
fn guard_1_a_port_beyond_loopback_needs_tls_or_insecure() {
    let log = Log::start();
    assert_eq!(serve(ServerOptions::default()).admin_address(), None);
    // The port is taken, so a server that passes the guard still does not listen beyond loopback.
    let taken = TcpListener::bind(ANY_PORT).unwrap();
    let wide = format!("0.0.0.0:{}", taken.local_addr().unwrap().port());
    let passes = |port: Port, admin: Option<&str>, insecure| {
        let options = ServerOptions { insecure, admin: admin.map(AdminOptions::new), ..options() };
        !matches!(try_serve(&[port], options), Err(Error::Options(_)))
    };
    assert!(!passes(Port::new(&wide), None, false));
    assert!(!passes(Port::new(ANY_PORT).tls(tls(|_| {})), Some(&wide), false));
    assert!(passes(Port::new(&wide).tls(tls(|_| {})), None, false));
    assert_eq!(log.count(&["insecure", &wide]), 0);
    assert!(passes(Port::new(&wide), None, true) && passes(ANY_PORT.into(), Some(&wide), true));
    assert_eq!(log.count(&["WARN", "insecure", &wide]), 2);
}

#[test]
fn guard_5_no_port_changes_members_or_makes_backups_by_default() {
    let server = serve(ServerOptions { skips_acl: true, ..options() });
    let change = Request::Reconfig { joining: "", leaving: "1", members: "", from_config: -1 };
    assert_eq!(session(&server).call(&change), Err(ErrorCode::ReconfigDisabled));
    for name in ["snapshot", "snap", "restore", "rest", "shed_connections"] {
        assert_eq!(get(&server, &format!("/commands/{name}")).status, 404);
        let post = format!("POST /commands/{name} HTTP/1.1\r\nHost: localhost");
        assert_eq!(request(&server, &post).status, 405);
    }
}

#[test]
fn guard_9_connections_count_from_their_accept() {
    let in_all = ServerOptions { max_connections: 5, max_connections_per_address: 0, ..options() };
    for (options, limit) in [(options(), 60), (in_all, 5)] {
        let server = serve(options);
        let mut silent: Vec<_> = (0..limit).map(|_| dial(server.address())).collect();
        assert_eq!(ask(server.address(), "ruok"), "");
        Client::open(silent.pop().unwrap()).unwrap();
        until(|| metric(&server, "connection_rejected") > Some(0));
    }
}

#[test]
fn guard_9_a_trickle_of_bytes_does_not_extend_the_time_for_the_first_request() {
    assert_eq!(ServerOptions::default().handshake_limit_ms, 5_000);
    let server = serve(ServerOptions { handshake_limit_ms: 100, ..options() });
    assert_eq!(ask(server.address(), ""), "");
    let mut stream = dial(server.address());
    let mut bytes = 1024_u32.to_be_bytes().into_iter().chain([0; 1023]);
    until(|| stream.write_all(&[bytes.next().expect("the server has closed by now")]).is_err());
}

#[test]
fn guard_14_http_at_the_client_port_is_closed_and_logged() {
    let (log, server) = (Log::start(), serve(options()));
    for text in ["GET / HTTP/1.1\r\n\r\nruok", "POST / HTTP/1.1\r\n\r\nruok", "Host: a\r\nruok"] {
        let mut stream = dial(server.address());
        let address = stream.local_addr().unwrap().to_string();
        stream.write_all(text.as_bytes()).unwrap();
        assert_eq!(rest(stream), "");
        assert!(log.count(&["an HTTP request", &address]) > 0);
    }
    assert_eq!(metric(&server, "packets_received"), Some(0));
}

#[test]
fn guard_20_clients_leave_file_descriptors_for_the_node() {
    quorate_kit::in_own_process(|| {
        setrlimit(Resource::RLIMIT_NOFILE, 128, 128).unwrap();
        let server = serve(ServerOptions { max_connections_per_address: 0, ..options() });
        let mut clients: Vec<_> =
            iter::from_fn(|| Client::open(dial(server.address())).ok()).collect();
        let _files = [(); 24].map(|()| tempfile::tempfile().unwrap());
        clients[0].call(&Request::Ping).unwrap();
    });
}
