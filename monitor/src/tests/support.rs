//! Databases to watch, and a plain HTTP client.

use std::fs;
use std::io::{Read as _, Write as _};
use std::net::{SocketAddr, TcpStream};
use std::time::{Duration, SystemTime};

use quorate::{Database, Dictionary, Isolation, Options};
pub(super) use quorate_kit::certificates::Ca;
use quorate_kit::certificates::Certificate;
use quorate_kit::cluster::{Node, params};
use quorate_kit::side_by_side;
pub(super) use quorate_kit::{PATIENCE, eventually, free_addresses};
use serde_json::Value;

use crate::{Monitor, MonitorOptions, serve};

pub(super) fn dictionary() -> Dictionary {
    let text = "declare database shop;
        class Item { string name; tree<name> by_name; };
        class Order { unsigned<4> amount; list; };";
    Dictionary::parse(text).expect("a good schema")
}

pub(super) fn alone(name: &str) -> (Database, Monitor) {
    let database = Database::open(name, dictionary(), Options::default()).expect("it opens");
    let monitor = watch(&database);
    (database, monitor)
}

pub(super) fn watch(database: &Database) -> Monitor {
    serve(database, "127.0.0.1:0", MonitorOptions::default()).expect("it serves")
}

pub(super) fn insert(database: &Database, name: &str) -> Result<(), quorate::Error> {
    let values = [("name", name.into())];
    database.transact(Isolation::Snapshot, |tx| tx.insert_values("Item", &values).map(drop))
}

pub(super) fn cluster(name: &str, addresses: &[String]) -> Vec<Node> {
    side_by_side(0..addresses.len() as u32, |id| {
        let params = params(addresses, &vec![1; addresses.len()], id).with_connect(60_000, 50);
        Node::listen(Database::open(name, dictionary(), params).expect("it opens"))
    })
}

pub(super) const DAY: Duration = Duration::from_secs(86_400);

/// A cluster with TLS, in which so much time is left on the certificate of node 0.
pub(super) fn certified(ca: &Ca, addresses: &[String], left: Duration) -> Vec<Node> {
    let nodes = side_by_side(0..addresses.len() as u32, |id| {
        let params = params(addresses, &vec![1; addresses.len()], id).with_tls(ca.node(id));
        Node::listen(Database::open("shop", dictionary(), params).expect("it opens"))
    });
    shorten(ca, left);
    nodes
}

/// Replaces the files of node 0.
pub(super) fn shorten(ca: &Ca, left: Duration) {
    let issued = Certificate::new("node-0.quorate", Some(&ca.root), |params| {
        params.not_after = (SystemTime::now() + left).into();
    });
    for (file, text) in [("node-0.key", issued.key), ("node-0.pem", issued.pem)] {
        fs::write(ca.path(file), text).expect("the folder is writable");
    }
}

#[derive(Debug)]
pub(super) struct Response {
    pub(super) status: u16,
    pub(super) head: String,
    pub(super) body: String,
}

impl Response {
    pub(super) fn json(&self) -> Value {
        serde_json::from_str(&self.body).expect("the body is JSON")
    }

    /// The value of the metric with exactly this name and these labels.
    pub(super) fn metric(&self, series: &str) -> Option<f64> {
        let mut samples = self.body.lines().filter_map(|line| line.rsplit_once(' '));
        samples.find(|(name, _)| *name == series).map(|(_, it)| it.parse().expect("a number"))
    }
}

pub(super) fn connect(address: SocketAddr) -> TcpStream {
    let stream = TcpStream::connect(address).expect("it listens");
    stream.set_read_timeout(Some(PATIENCE)).expect("a time limit");
    stream
}

pub(super) fn send(address: SocketAddr, request: &str) -> Response {
    let (mut stream, mut text) = (connect(address), String::new());
    stream.write_all(request.as_bytes()).expect("it reads");
    stream.read_to_string(&mut text).expect("it replies");
    let (head, body) = text.split_once("\r\n\r\n").expect("a head");
    Response {
        status: head[9..12].parse().expect("a status"),
        head: head.into(),
        body: body.into(),
    }
}

pub(super) fn request(path: &str) -> String {
    format!("GET {path} HTTP/1.1\r\nHost: localhost\r\n\r\n")
}

/// Asks again while a loaded machine makes the node seem unresponsive.
pub(super) fn get(monitor: &Monitor, path: &str) -> Response {
    let mut response = None;
    eventually("the node answers", || {
        let body = &response.insert(send(monitor.address(), &request(path))).body;
        !body.contains(r#""status":"unresponsive""#) && !body.contains("quorate_responsive 0")
    });
    response.expect("it was asked")
}
