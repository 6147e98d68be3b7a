//! Unix sockets as addresses: their files, and other files at the same path.

mod addresses;
mod forks;
mod users;

use std::fs;
use std::os::unix::fs::{FileTypeExt, symlink};
use std::os::unix::net::{UnixDatagram, UnixListener, UnixStream};
use std::path::Path;
use std::process::Command;

use crate::support::{Node, open, params};
use quorate_cluster::{OpenError, ParamsError};

/// A cluster of one node that listens there.
fn open_at(path: &Path) -> Result<Node, OpenError> {
    open(params(&[format!("unix:{}", path.display())], &[1], 0))
}

fn refused(path: &Path) -> OpenError {
    match open_at(path) {
        Ok(_) => panic!("{} was taken for an address", path.display()),
        Err(error) => error,
    }
}

#[test]
fn a_file_that_is_no_socket_stays_and_is_named() {
    let folder = tempfile::tempdir().unwrap();
    let at = |name: &str| folder.path().join(name);
    fs::write(at("thesis.txt"), "years of work").unwrap();
    fs::create_dir(at("folder")).unwrap();
    assert!(Command::new("mkfifo").arg(at("fifo")).status().unwrap().success());
    symlink(at("thesis.txt"), at("link")).unwrap();
    symlink(at("nowhere"), at("dangling")).unwrap();
    // The stale socket of a killed program, under another name.
    drop(UnixListener::bind(at("left")).unwrap());
    symlink(at("left"), at("link to left")).unwrap();
    for (name, what) in [
        ("thesis.txt", "file"),
        ("folder", "is a directory"),
        ("fifo", "fifo"),
        ("link", "symbolic link"),
        ("dangling", "symbolic link"),
        ("link to left", "symbolic link"),
    ] {
        let before = fs::symlink_metadata(at(name)).unwrap().file_type();
        let error = refused(&at(name));
        assert!(matches!(error, OpenError::Bind { .. }), "{error}");
        let text = error.to_string();
        assert!(text.contains(&at(name).display().to_string()) && text.contains(what), "{text}");
        assert_eq!(fs::symlink_metadata(at(name)).unwrap().file_type(), before, "{name}");
    }
    assert_eq!(fs::read_to_string(at("thesis.txt")).unwrap(), "years of work");
}

#[test]
fn only_a_stale_socket_is_replaced() {
    let folder = tempfile::tempdir().unwrap();
    let at = |name: &str| folder.path().join(name);
    // The sockets of live programs keep working, both stream and datagram sockets.
    let listener = UnixListener::bind(at("alive")).unwrap();
    let error = refused(&at("alive"));
    assert!(matches!(error, OpenError::AddrInUse { .. }), "{error}");
    UnixStream::connect(at("alive")).unwrap();
    let letters = UnixDatagram::bind(at("letters")).unwrap();
    refused(&at("letters"));
    UnixDatagram::unbound().unwrap().send_to(b"x", at("letters")).unwrap();
    assert_eq!(letters.recv(&mut [0; 8]).unwrap(), 1);
    // Its program ended.
    drop(listener);
    let node = open_at(&at("alive")).unwrap();
    UnixStream::connect(at("alive")).unwrap();
    drop(node);
}

#[test]
fn a_node_that_closes_leaves_its_successor_the_address() {
    let folder = tempfile::tempdir().unwrap();
    let path = folder.path().join("node");
    let first = open_at(&path).unwrap();
    fs::remove_file(&path).unwrap(); // another program tidies up
    let second = open_at(&path).unwrap();
    let close = |node: Node| {
        node.kill();
    };
    close(first);
    assert!(fs::symlink_metadata(&path).unwrap().file_type().is_socket());
    UnixStream::connect(&path).unwrap();
    close(second);
    assert!(!path.exists(), "its own it takes along");
    // A closing node does not remove a file that another program put there since.
    let third = open_at(&path).unwrap();
    fs::remove_file(&path).unwrap();
    fs::write(&path, "a note").unwrap();
    close(third);
    assert_eq!(fs::read_to_string(&path).unwrap(), "a note");
}

#[test]
fn a_path_must_be_absolute_and_fit_into_an_address() {
    let folder = tempfile::tempdir().unwrap();
    let long = folder.path().join("x".repeat(100));
    for (path, why) in [(Path::new("node"), "absolute"), (&long, "100 bytes")] {
        let error = refused(path);
        let is_named = matches!(&error, OpenError::Params(ParamsError::MalformedAddress { .. }));
        assert!(is_named && error.to_string().contains(why), "{error}");
    }
    let error = refused(&folder.path().join("missing/node"));
    assert!(error.to_string().contains("missing"), "{error}");
}
