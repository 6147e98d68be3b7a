//! The AdminServer's commands and its guards.

use std::io::Write;

use quorate_kit::Log;
use serde_json::{Value, json};

use super::{ANY_PORT, ask, dial, options, rest, serve, session};
use crate::wire::request::Request;
use crate::{Acl, AdminOptions, Id, Server, ServerOptions};

pub(super) struct Reply {
    /// 0 if the server has closed the connection without a reply.
    pub(super) status: u16,
    head: String,
    body: String,
}

pub(super) fn request(server: &Server, head: &str) -> Reply {
    let text = ask(server.admin_address().unwrap(), &format!("{head}\r\n\r\n"));
    let (head, body) = text.split_once("\r\n\r\n").unwrap_or_default();
    let status = head.split(' ').nth(1).map_or(0, |status| status.parse().unwrap());
    Reply { status, head: head.to_owned(), body: body.to_owned() }
}

pub(super) fn get(server: &Server, path: &str) -> Reply {
    request(server, &format!("GET {path} HTTP/1.1\r\nHost: localhost"))
}

pub(super) fn command(server: &Server, name: &str) -> Value {
    let reply = get(server, &format!("/commands/{name}"));
    assert!(reply.head.contains(&format!("Content-Length: {}\r\n", reply.body.len())));
    serde_json::from_str(&reply.body).unwrap()
}

fn all_commands(server: &Server) -> String {
    let names: Vec<String> =
        serde_json::from_value(command(server, "")["commands"].take()).unwrap();
    assert!(names.len() > 10);
    names.iter().map(|name| command(server, name).to_string()).collect()
}

#[test]
fn commands_answer_with_zookeepers_keys() {
    let server = serve(options());
    let mut client = session(&server);
    client.call(&Request::GetData { path: "/", watch: true }).unwrap();
    assert_eq!(command(&server, "ruok?a=b"), json!({"command": "ruok", "error": null}));
    for (name, pointer, value) in [
        ("mntr", "/command", json!("monitor")),
        ("monitor", "/znode_count", json!(4)),
        ("conf", "/client_port", json!(server.address().port())),
        ("conf", "/max_client_cnxns", json!(60)),
        ("cons", "/connections/0/session_id", json!(client.session)),
        ("stat", "/connections/0/packets_received", json!(2)),
        ("stat", "/secure_connections", json!([])),
        ("srvr", "/server_stats/server_state", json!("standalone")),
        ("isro", "/read_only", json!(false)),
        ("wchs", "/num_total_watches", json!(1)),
        ("voting_view", "/current_config", json!({})),
    ] {
        assert_eq!(command(&server, name).pointer(pointer), Some(&value), "{name}");
    }
    let admin = AdminOptions { command_url: "/zk/".into(), ..AdminOptions::new(ANY_PORT) };
    let server = serve(ServerOptions { admin: Some(admin), ..options() });
    let paths = ["/zk", "/zk/ruok", "/zkruok", "/commands/ruok"];
    assert_eq!(paths.map(|path| get(&server, path).status), [200, 200, 404, 404]);
}

#[test]
fn guard_15_only_get_and_head_and_nothing_changes() {
    let server = serve(options());
    let _client = session(&server);
    let send =
        |method| request(&server, &format!("{method} /commands/ruok HTTP/1.1\r\nHost: localhost"));
    assert_eq!(["POST", "PUT", "DELETE", "OPTIONS", "TRACE"].map(|it| send(it).status), [405; 5]);
    assert_eq!((send("HEAD").head, send("HEAD").body), (send("GET").head, String::new()));
    for name in ["stat_reset", "srst", "crst", "set_trace_mask"] {
        assert_eq!(get(&server, &format!("/commands/{name}")).status, 404);
    }
    all_commands(&server);
    assert_eq!(command(&server, "mntr")["packets_received"], 1);
}

#[test]
fn guard_16_a_foreign_host_is_misdirected() {
    let admin =
        AdminOptions { host_names: vec!["zk.example".into()], ..AdminOptions::new(ANY_PORT) };
    let server = serve(ServerOptions { admin: Some(admin), ..options() });
    let status = |host| {
        let head = format!("GET /commands HTTP/1.1\r\nOrigin: http://a.example\r\nhost: {host}");
        let reply = request(&server, &head);
        assert!(!reply.head.contains("Access-Control"));
        reply.status
    };
    assert_eq!(
        ["127.0.0.1:80", "[::1]", "[::1]:80", "LOCALHOST", "zk.example:1"].map(status),
        [200; 5]
    );
    let foreign = ["", "a.example", "localhost.example", "127.0.0.1.example", "localhost:1@a"];
    assert_eq!(foreign.map(status), [421; 5]);
    assert_eq!(status("localhost\r\nHost: a.example"), 400);
    assert_eq!(request(&server, "GET /commands HTTP/1.1").status, 400);
    assert_eq!(get(&server, "http://localhost/commands/ruok").status, 200);
}

#[test]
fn a_health_check_in_http_1_0_needs_no_host_but_may_name_no_foreign_one() {
    let server = serve(options());
    let status = |rest| request(&server, &format!("GET /commands/ruok HTTP/1.0{rest}")).status;
    assert_eq!(["", "\r\nHost: a.example"].map(status), [200, 421]);
}

#[test]
fn guard_17_the_oldest_idle_connection_gives_way_to_a_new_one() {
    let server = serve(options());
    let [oldest, _others @ ..] = [(); 256].map(|()| dial(server.admin_address().unwrap()));
    assert_eq!(get(&server, "/commands/ruok").status, 200);
    assert_eq!(rest(oldest), "");
}

#[test]
fn guard_17_heads_and_bodies_are_limited() {
    let server = serve(options());
    let status = |header: &str| {
        request(&server, &format!("GET /commands HTTP/1.1\r\nHost: localhost\r\n{header}")).status
    };
    assert_eq!([8000, 8200].map(|bytes| status(&format!("A: {}", "a".repeat(bytes)))), [200, 431]);
    assert_eq!(["Content-Length: 9999999999", "Transfer-Encoding: chunked"].map(status), [413; 2]);
    assert_eq!(status("\0"), 400);
}

#[test]
fn guard_17_slow_readers_end_in_time_and_delay_no_commit() {
    let server = serve(options());
    let mut slow = [(); 16].map(|()| dial(server.admin_address().unwrap()));
    for stream in &mut slow {
        stream.write_all(b"GET /commands/mntr HTTP/1.1\r\nHost: localhost\r\n\r\n").unwrap();
    }
    session(&server).create("/a", b"", Acl::OPEN);
    assert!(slow.into_iter().all(|stream| rest(stream).contains("znode_count")));
    assert_eq!(get(&server, "/commands").status, 200);

    let server = serve(ServerOptions { handshake_limit_ms: 50, ..options() });
    assert_eq!(ask(server.admin_address().unwrap(), "GET /comm"), "");
}

#[test]
fn guard_18_text_stays_text() {
    let name = "unix:/<script>\"\\\n\x1b\u{9b}\u{202e}\u{1f600}&";
    let server =
        serve(ServerOptions { shown_settings: vec![(name.into(), "1".into())], ..options() });
    assert_eq!(command(&server, "conf")[name], 1);
    for path in ["/commands/conf", "/commands/<script>"] {
        let Reply { head, body, .. } = get(&server, path);
        assert!(body.is_ascii() && !body.contains(['<', '>', '&', '\x1b']), "{body}");
        let headers =
            ["Content-Security-Policy: default-src 'none'", "nosniff", "application/json"];
        assert!(headers.iter().all(|header| head.contains(header)), "{head}");
    }
}

#[test]
fn guard_19_no_path_data_password_or_file_name_is_shown_or_logged() {
    let (log, mut options) = (Log::start(), options());
    options.words = ["stat", "cons", "mntr", "wchs"].map(String::from).to_vec();
    options.shown_settings.push(("dataDir".into(), "/hush/folder".into()));
    options.sasl_users.insert("ann", "hush");
    let server = serve(options);
    let (mut client, credentials) = (session(&server), b"ann:hush");
    client.call(&Request::Auth { scheme: "digest", credentials }).unwrap();
    client.create("/hush", b"hush", &[Acl::new(Acl::ALL, Id::digest(credentials))]);
    client.call(&Request::GetData { path: "/hush", watch: true }).unwrap();
    session(&server).call(&Request::Auth { scheme: "hush", credentials }).unwrap_err();

    let words = ["stat", "cons", "mntr", "wchs"].map(|word| ask(server.address(), word));
    let shown = all_commands(&server) + &words.concat();
    for secret in ["hush", &Id::digest(credentials).name] {
        assert!(!shown.contains(secret) && log.count(&[secret]) == 0, "{shown}");
    }
    assert!(log.count(&["credentials were not accepted"]) > 0);
    for name in ["dump", "dirs", "watches", "watches_by_path", "system_properties"] {
        assert_eq!(get(&server, &format!("/commands/{name}")).status, 404);
    }
}
