//! The guards of the port: its callers, its limits, and the text that may leave by it.

use std::io::{Read as _, Write as _};
use std::net::{Shutdown, TcpStream};
use std::sync::{Arc, mpsc};
use std::thread;
use std::time::{Duration, Instant};

use super::support::*;
use crate::http::{Hosts, OK, Reply, Route, Server, Site};
use crate::source::Source;
use crate::{Error, MonitorOptions, listen, serve, server};

const PATHS: [&str; 6] = ["/", "/metrics", "/health", "/health/cluster", "/ready", "/status.json"];

#[test]
fn an_address_beyond_loopback_is_refused_without_insecure() {
    let (database, _monitor) = alone("shop");
    for address in ["0.0.0.0:0", "[::]:0"] {
        let refused = serve(&database, address, MonitorOptions::default());
        assert!(matches!(refused, Err(Error::NotLoopback { .. })), "{refused:?}");
    }
}

#[test]
fn only_get_and_head_are_answered() {
    let (database, monitor) = alone("shop");
    for path in PATHS {
        for method in ["POST", "PUT", "DELETE", "PATCH", "OPTIONS", "TRACE", "CONNECT", "get"] {
            let refused = send(monitor.address(), &request(path).replacen("GET", method, 1));
            assert_eq!(refused.status, 405, "{method} {path}");
        }
        let head = send(monitor.address(), &request(path).replacen("GET", "HEAD", 1));
        assert!(head.body.is_empty() && !head.head.contains("Content-Length: 0"), "{head:?}");
        assert_eq!(get(&monitor, path).status, 200);
    }
    assert_eq!(database.visible_index().0, 0);
}

#[test]
fn a_foreign_host_name_is_misdirected_and_no_origin_is_allowed() {
    let (database, _monitor) = alone("shop");
    let options = MonitorOptions::default().with_host_name("db1.example");
    let monitor = serve(&database, "127.0.0.1:0", options).expect("it serves");
    let ask = |version: &str, headers: &str| {
        let text = format!("GET / HTTP/{version}\r\n{headers}Origin: http://a.example\r\n\r\n");
        let response = send(monitor.address(), &text);
        assert!(!response.head.to_lowercase().contains("access-control"), "{response:?}");
        response.status
    };
    for host in ["127.0.0.1:80", "[::1]:80", "[::1]", "LocalHost", "DB1.example:9464"] {
        assert_eq!(ask("1.1", &format!("Host: {host}\r\n")), 200, "{host}");
    }
    let foreign = ["a.example", "localhost.a.example", "127.0.0.1.a.example:80", "localhost:x", ""];
    for host in foreign {
        for version in ["1.0", "1.1"] {
            assert_eq!(ask(version, &format!("Host: {host}\r\n")), 421, "{host}");
        }
    }
    assert_eq!((ask("1.1", ""), ask("1.0", "")), (400, 200));
    assert_eq!(ask("1.1", "Host: localhost\r\nHost: a.example\r\n"), 400);
}

#[test]
fn a_target_may_be_a_whole_url_whose_host_then_counts() {
    let (_database, monitor) = alone("shop");
    for (target, host, status) in [
        ("http://localhost/metrics", "localhost", 200),
        ("HTTP://[::1]:80/metrics?a=/b", "a.example", 200),
        ("http://localhost?a", "localhost", 200),
        ("/?http://a.example/", "localhost", 200),
        ("http://localhost/other", "localhost", 404),
        ("http://a.example/", "localhost", 421),
        ("http://localhost:1@a.example/", "localhost", 421),
        ("http:///", "localhost", 421),
    ] {
        let text = format!("GET {target} HTTP/1.1\r\nHost: {host}\r\n\r\n");
        assert_eq!(send(monitor.address(), &text).status, status, "{target}");
    }
}

#[test]
fn long_heads_bodies_and_nonsense_are_refused() {
    let (_database, monitor) = alone("shop");
    let status = |headers: &str| {
        send(monitor.address(), &format!("GET / HTTP/1.1\r\nHost: localhost\r\n{headers}")).status
    };
    let padded = |bytes: usize| format!("A: {}\r\n\r\n", "a".repeat(bytes - 40));
    assert_eq!((status(&padded(8192)), status(&padded(8193))), (200, 431));
    assert_eq!(status(&"A: b\r\n".repeat(101)), 431);
    assert_eq!(status("Content-Length: 99999999999\r\n\r\nabc"), 413);
    assert_eq!(status("Transfer-Encoding: chunked\r\n\r\n"), 413);
    assert_eq!(send(monitor.address(), "\u{16}\u{3}\u{1}").status, 400);
    let whole = request("/metrics");
    for length in 0..=whole.len() {
        let mut stream = connect(monitor.address());
        stream.write_all(&whole.as_bytes()[..length]).expect("it reads");
        stream.shutdown(Shutdown::Write).expect("it is open");
        let replied = stream.read_to_end(&mut Vec::new()).expect("it ends");
        assert_eq!(replied > 0, length == whole.len(), "{length}");
    }
}

/// A server whose turns the test takes, so that no result depends on time.
fn by_hand(time_limit: Duration) -> Server<()> {
    let port = listen("127.0.0.1:0", &MonitorOptions::default()).expect("a port");
    let (hosts, refusal) = (Hosts::new("", Vec::new()), Reply::json);
    let site = Site { hosts, time_limit, route: Box::new(|_| Route::Ask(())), refusal };
    Server::new(port, site).expect("a server")
}

fn caller(server: &Server<()>, sent: &str) -> TcpStream {
    let mut stream = connect(server.address().expect("it listens"));
    stream.write_all(sent.as_bytes()).expect("it has a buffer");
    stream
}

/// Enough turns for 300 connections at the least capacity; none of them waits.
fn take_turns(server: &mut Server<()>) {
    (0..50).for_each(|_| server.turn(Some(Duration::ZERO)).expect("it polls"));
}

fn received(mut stream: TcpStream) -> usize {
    stream.read_to_end(&mut Vec::new()).expect("it ends")
}

#[test]
fn idle_connections_give_way_without_a_wait_and_questions_do_not() {
    let mut server = by_hand(Duration::MAX);
    let first = caller(&server, &request("/"));
    let mut idle: Vec<_> = (0..300).map(|n| caller(&server, ["", "GET /hea"][n % 2])).collect();
    let last = caller(&server, &request("/"));
    take_turns(&mut server);
    server.answer(|()| Reply::json(OK, "1"));
    assert_eq!([first, idle.remove(0), last].map(|it| received(it) > 0), [true, false, true]);
}

#[test]
fn more_questions_than_fit_are_all_answered() {
    let mut server = by_hand(Duration::MAX);
    let callers: Vec<_> = (0..300).map(|_| caller(&server, &request("/"))).collect();
    for _ in 0..50 {
        take_turns(&mut server);
        server.answer(|()| Reply::json(OK, "1"));
    }
    assert!(callers.into_iter().all(|caller| received(caller) > 0));
}

#[test]
fn an_idle_connection_ends_at_the_time_limit() {
    let mut server = by_hand(Duration::ZERO);
    let idle = caller(&server, "");
    take_turns(&mut server);
    assert_eq!(received(idle), 0);
}

#[test]
fn replies_that_nobody_takes_have_a_limit() {
    let (mut server, bytes) = (by_hand(Duration::MAX), 20 << 20);
    let [oldest, _newest] = [(); 2].map(|()| caller(&server, &request("/")));
    take_turns(&mut server);
    server.answer(|()| Reply { body: "a".repeat(bytes), ..Reply::json(OK, "") });
    assert!(received(oldest) < bytes);
}

#[test]
fn a_reader_that_takes_nothing_holds_up_neither_commits_nor_other_readers() {
    // The name makes the metrics longer than the buffers of both sockets.
    let (database, monitor) = alone(&"n".repeat(6 << 20));
    let mut slow = connect(monitor.address());
    socket2::SockRef::from(&slow).set_recv_buffer_size(64 << 10).expect("a small buffer");
    slow.write_all(request("/metrics").as_bytes()).expect("it reads");
    slow.read_exact(&mut [0]).expect("the reply begins");
    insert(&database, "tea").expect("it commits");
    assert_eq!(send(monitor.address(), &request("/")).status, 200);
}

#[test]
fn a_database_that_hangs_is_reported_and_is_asked_only_once() {
    let port = listen("127.0.0.1:0", &MonitorOptions::default()).expect("a port");
    let source = Arc::new(Source::new());
    source.set_database(Some(alone("shop").0));
    let site = server::site(Hosts::new("", Vec::new()), Arc::clone(&source));
    let http = Server::new(port, site).expect("a server");
    let (address, signal) = (http.address().expect("it listens"), Arc::clone(&http.signal));
    let ((sampler, unanswered), (_silent, samples)) = (mpsc::channel(), mpsc::channel());
    let server =
        thread::spawn(move || server::run(http, &source, &sampler, &samples).expect("it polls"));
    for path in ["/health", "/health/cluster", "/status.json"] {
        let response = send(address, &request(path));
        assert_eq!((response.status, &response.json()["status"]), (503, &"unresponsive".into()));
    }
    assert_eq!(send(address, &request("/metrics")).metric("quorate_responsive"), Some(0.0));
    assert_eq!(unanswered.try_iter().count(), 1);
    signal.stop();
    server.join().expect("it ends");
}

#[test]
fn many_requests_share_one_sample() {
    let (_database, monitor) = alone("shop");
    let start = Instant::now();
    let taken = |_| get(&monitor, "/status.json").json()["taken_seconds"].to_string();
    let mut samples: Vec<_> = (0..50).map(taken).collect();
    samples.dedup();
    assert!(Duration::from_millis(100) * (samples.len() as u32 - 1) <= start.elapsed());
}

#[test]
fn names_stay_text_in_every_reply() {
    let name = "</script><script>alert(1)</script>\"} 1\n\\&\u{1b}";
    let (_database, monitor) = alone(name);
    for path in PATHS.into_iter().chain(["/<script>alert(1)"]) {
        let Response { head, body, .. } = get(&monitor, path);
        assert!(head.contains("Content-Security-Policy: default-src 'none';"), "{head}");
        assert!(head.contains("X-Content-Type-Options: nosniff") && !head.contains("unsafe"));
        assert!(path == "/metrics" || !body.contains("<script>alert"), "{path}: {body}");
    }
    assert_eq!(get(&monitor, "/health").json()["database"], *quorate::printable(name));
    let label = r#"database="</script><script>alert(1)</script>\"} 1\\n\\&\\u{1b}",node=""} 1"#;
    let metrics = get(&monitor, "/metrics");
    assert!(metrics.body.contains(label) && metrics.head.contains("text/plain"), "{metrics:?}");
}

#[test]
fn no_reply_has_a_record_or_a_file_name() {
    let folder = tempfile::Builder::new().prefix("private").tempdir().expect("a folder");
    let address = |id| format!("unix:{}/<script>{id}", folder.path().display());
    let mut nodes = cluster("shop", &[0, 1, 2].map(address));
    eventually("it commits", || insert(&nodes[0].db, "private record").is_ok());
    let monitor = watch(&nodes[0].db);
    nodes.remove(2).kill();
    eventually("a problem names the address", || {
        get(&monitor, "/health").body.contains("node 2 at unix:(hidden)")
    });
    for path in &PATHS[1..] {
        let body = get(&monitor, path).body;
        assert!(!body.contains("private") && !body.contains("script>"), "{path}: {body}");
    }
    for path in ["/debug/pprof/", "/../Cargo.toml", "/metrics/"] {
        assert_eq!(get(&monitor, path).status, 404);
    }
}
