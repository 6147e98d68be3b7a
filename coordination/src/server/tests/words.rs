//! The formats and the values of four-letter words.

use serde_json::json;

use super::admin::command;
use super::{ask, options, serve, session};
use crate::wire::request::Request;
use crate::{Acl, Server, ServerOptions};

/// The text with `N` for each decimal number and `H` for each hexadecimal one.
fn shape(text: &str) -> String {
    let is_separator = |char: char| !char.is_ascii_alphanumeric();
    let pieces = text.split_inclusive(is_separator).flat_map(|piece| {
        let (word, separator) = piece.split_at(piece.trim_end_matches(is_separator).len());
        match word.strip_prefix("0x") {
            Some(digits) if u64::from_str_radix(digits, 16).is_ok() => ["H", separator],
            _ if word.parse::<u64>().is_ok() => ["N", separator],
            _ => [word, separator],
        }
    });
    pieces.collect()
}

pub(super) fn metric(server: &Server, key: &str) -> Option<u64> {
    let text = ask(server.address(), "mntr");
    text.lines().find_map(|line| line.strip_prefix(&format!("zk_{key}\t"))?.parse().ok())
}

#[test]
fn words_have_the_form_that_old_clients_parse() {
    let shown_settings = vec![("dataDir".into(), "a\nb\x1b".into())];
    let server = serve(ServerOptions { shown_settings, ..options() });
    let (mut client, word) = (session(&server), |word| ask(server.address(), word));
    client.get("/zookeeper").unwrap();
    let version = "Zookeeper version: N.N.N-quorate, built on N/N/N N:N GMT\n";
    let figures = "Latency min/avg/max: N/N/N\nReceived: N\nSent: N\nConnections: N\n\
                   Outstanding: N\nZxid: H\nMode: standalone\nNode count: N\n";
    let peer = " /N.N.N.N:N[N](queued=N,recved=N,sent=N";
    let more =
        "sid=H,lop=GETD,est=N,to=N,lcxid=H,lzxid=H,lresp=N,llat=N,minlat=N,avglat=N,maxlat=N";
    assert_eq!(shape(&word("srvr\n")), format!("{version}{figures}"));
    assert_eq!(shape(&word("stat")), format!("{version}Clients:\n{peer})\n{peer})\n\n{figures}"));
    assert_eq!(shape(&word("cons")), format!("{peer},{more})\n\n"));
    assert!(word("cons").contains(&format!("recved=2,sent=2,sid={:#x},", client.session)));
    let conf = word("conf");
    assert!(conf.starts_with(&format!("clientPort={}\n", server.address().port())), "{conf}");
    assert!(conf.ends_with("serverId=1\ndataDir=a\\nb\\u{1b}\n"), "{conf}");
}

#[test]
fn figures_follow_the_clients_and_resets_touch_counters_only() {
    let server = serve(options());
    let (mut client, word) = (session(&server), |word| ask(server.address(), word));
    let bytes = metric(&server, "approximate_data_size").unwrap();
    client.create("/a", b"tea", Acl::OPEN);
    client.call(&Request::GetData { path: "/a", watch: true }).unwrap();
    assert_eq!(metric(&server, "packets_received"), Some(3));
    assert_eq!(word("srst") + &word("crst"), "Server stats reset.\nConnection stats reset.\n");
    assert!(word("cons").contains("recved=0,sent=0"));
    assert_eq!(word("wchs"), "1 connections watching 1 paths\nTotal watches:1\n");
    for (key, value) in [
        ("packets_received", 0),
        ("znode_count", 5),
        ("ephemerals_count", 1),
        ("watch_count", 1),
        ("global_sessions", 1),
        ("num_alive_connections", 2),
        ("approximate_data_size", bytes + 5),
    ] {
        assert_eq!(metric(&server, key), Some(value), "{key}");
    }
    assert!(metric(&server, "open_file_descriptor_count") > Some(4));
    assert_eq!(metric(&server, "synced_followers"), None);
}

#[test]
fn guard_13_few_words_by_default() {
    let server = serve(ServerOptions { words: ServerOptions::default().words, ..options() });
    let word = |word| ask(server.address(), word);
    assert_eq!([word("ruok"), word("isro")], ["imok", "rw"]);
    assert!(word("srvr").contains("Mode: standalone"));
    let version = "Environment:\nzookeeper.version=N.N.N-quorate, built on N/N/N N:N GMT\n";
    assert_eq!(shape(&word("envi")), version);
    for name in ["stat", "mntr", "conf", "cons", "wchs", "crst", "srst", "dump", "wchc", "wchp"] {
        assert!(word(name).contains("not in the whitelist"), "{name}");
    }
    let server = serve(options());
    for name in ["stmk", "kill"] {
        assert!(ask(server.address(), name).contains("not a word that Quorate answers"), "{name}");
    }
}

#[test]
fn listings_show_paths_as_text_and_count_what_they_leave_out() {
    let server = serve(options());
    let (mut client, word) = (session(&server), |word| ask(server.address(), word));
    let (id, key) = (client.session, client.session.to_string());
    client.create("/a", b"", Acl::OPEN);
    let paths: Vec<_> = (0..50_100).map(|number| format!("/{number}")).collect();
    let none = Vec::new;
    let watch = |paths| Request::SetWatches {
        since: 0,
        lists: Box::new([none(), none(), none(), paths, none()]),
    };
    client.call(&watch(vec!["/a", "/b\n\x1b"])).unwrap();
    assert_eq!(word("wchc"), format!("{id:#x}\n\t/a\n\t/b\\n\\u{{1b}}\n\n"));
    assert!(word("wchp").starts_with(&format!("/a\n\t{id:#x}\n")));
    assert!(word("dump").ends_with(&format!("Ephemerals (1):\n{id:#x}:\n\t/a\n")));
    assert_eq!(command(&server, "dump")["session_id_to_ephemeral_paths"][&key], json!(["/a"]));
    assert_eq!(command(&server, "wchp")["path_to_session_ids"]["/a"], json!([id]));

    client.call(&watch(paths.iter().map(String::as_str).collect())).unwrap();
    assert!(word("wchc").ends_with("\n102 more are left out\n\n"));
    assert_eq!(command(&server, "watches")["left_out"], 102);

    let long = "x".repeat(60_000);
    (0..40).for_each(|number| client.create(&format!("/{long}{number}"), b"", Acl::OPEN));
    assert!(word("dump").ends_with("\n6 more are left out\n"));
}
