//! `quorate cert`: its certificates serve nodes and operators, and are never overwritten.

use std::fs;
use std::os::unix::fs::PermissionsExt as _;
use std::path::Path;

use quorate::TlsParams;
use quorate_kit::cluster::params;
use quorate_kit::command::finish;
use quorate_kit::{counters, free_addresses};

/// The exit status, and all that the command printed.
fn run(arguments: &[&str]) -> (Option<i32>, String) {
    let (status, stdout, stderr) = crate::support::run(arguments);
    (status, stdout + &stderr)
}

fn texts(folder: &Path) -> Vec<(String, Vec<u8>)> {
    let files = fs::read_dir(folder).expect("a folder").map(|file| file.expect("a file").path());
    let read = |path: &Path| fs::read(path).expect("a file");
    let mut texts: Vec<_> = files.map(|path| (path.display().to_string(), read(&path))).collect();
    texts.sort();
    texts
}

#[test]
fn certificates_serve_a_node_and_its_operator() {
    let folder = tempfile::tempdir().expect("a folder");
    let certs = folder.path().join("certs");
    let shown = certs.to_str().expect("text");
    let (status, text) = run(&["cert", "node", shown, "0"]);
    assert!(status == Some(1) && text.contains("quorate cert ca"), "{text}");
    for arguments in [&["ca", shown][..], &["node", shown, "0", "1", "0"], &["operator", shown]] {
        let (status, text) = run(&[&["cert"], arguments].concat());
        assert!(status == Some(0) && text.contains("Next"), "{text}");
    }
    let made = texts(&certs);
    assert_eq!(made.len(), 8);
    assert_eq!(fs::metadata(&certs).expect("a folder").permissions().mode() & 0o777, 0o700);
    for (path, _) in &made {
        let mode = fs::metadata(path).expect("a file").permissions().mode() & 0o777;
        assert!(!path.ends_with(".key") || mode == 0o600, "{path} has mode {mode:o}");
    }
    // Nothing is made if any of the files exists, even with several nodes.
    for arguments in [&["ca", shown][..], &["node", shown, "2", "1"], &["operator", shown]] {
        let (status, text) = run(&[&["cert"], arguments].concat());
        let is_refused = text.contains("nothing was created") && text.contains("already exists");
        assert!(status == Some(1) && is_refused, "{text}");
    }
    assert_eq!(texts(&certs), made);

    let file = |name: &str| certs.join(name).to_str().expect("text").to_owned();
    let addresses = free_addresses(1);
    let tls = TlsParams::new(file("node-0.pem"), file("node-0.key"), file("ca.pem"));
    let node = counters::open(params(&addresses, &[1], 0).with_tls(tls)).expect("it opens");
    let (ca, cert, key) = (file("ca.pem"), file("operator.pem"), file("operator.key"));
    let ask = ["status", "--node", &addresses[0], "--ca", &ca, "--cert", &cert, "--key", &key];
    let (status, text) = run(&ask);
    assert!(status == Some(0) && text.contains("ready to commit"), "{text}");
    assert_eq!(run(&ask[..3]).0, Some(1), "without a certificate");
    let (status, text) = run(&ask[..5]);
    assert!(status == Some(2) && text.contains("all of --ca, --cert and --key"), "{text}");
    // The variable may hold the key itself, which is used but never printed.
    let key = fs::read_to_string(&key).expect("a key");
    for (arguments, status) in [(&ask[..7], 0), (&["status", "--help"], 0), (&ask[..1], 2)] {
        let (code, stdout, stderr) =
            finish(crate::support::quorate(arguments).env("QUORATE_KEY", &key));
        let text = stdout + &stderr;
        assert_eq!(code, Some(status), "{text}");
        assert!(!key.lines().any(|line| text.contains(line)), "{text}");
    }
    node.kill();
}
