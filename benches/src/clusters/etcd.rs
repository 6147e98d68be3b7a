//! Three etcd servers, and a minimal client for their protocol: gRPC, which is HTTP/2 with a length
//! before each message.

use std::io::{BufReader, Read as _, Write as _};
use std::net::{Ipv4Addr, SocketAddr, TcpStream};
use std::path::Path;

use quorate_kit::{PATIENCE, free_ports, retry};

use super::load::{Client, Load, Meter, drive_nodes};
use super::place::{connect, is_there, nodes_at};
use super::records::{VALUE_BYTES, key, successor, value};
use super::servers::{PAUSE, Servers, batches};
use super::{Cluster, Job, NODES, Workload};
use crate::AnyError;

const PUT: &str = "/etcdserverpb.KV/Put";
const RANGE: &str = "/etcdserverpb.KV/Range";
const TXN: &str = "/etcdserverpb.KV/Txn";
const STATUS: &str = "/etcdserverpb.Maintenance/Status";

/// How many records one transaction loads; the server allows 128.
const LOAD_BATCH: u64 = 100;

/// See the module.
pub(crate) struct Etcd {
    servers: Servers,
}

impl Etcd {
    /// Starts them with their data in `folder`; none if there is no etcd. Blocks until they have
    /// the records of all clients.
    pub(crate) fn start(folder: &Path) -> Result<Option<Etcd>, AnyError> {
        if !is_there("etcd", "--version") {
            return Ok(None);
        }
        std::fs::create_dir_all(folder)?;
        let ports = free_ports(2 * NODES);
        let url = |host, port: usize| format!("http://{host}:{}", ports[port]);
        let peers = (0..NODES).map(|node| format!("node{node}={}", url(nodes_at(), NODES + node)));
        let peers = peers.collect::<Vec<_>>().join(",");
        let prepare = |node: usize| -> Result<Vec<String>, AnyError> {
            let client = url(Ipv4Addr::LOCALHOST, node);
            let peer = url(nodes_at(), NODES + node);
            let data = folder.join(node.to_string());
            let args = [
                ["--name", &format!("node{node}")],
                ["--data-dir", &data.to_string_lossy()],
                ["--listen-client-urls", &client],
                ["--advertise-client-urls", &client],
                ["--listen-peer-urls", &peer],
                ["--initial-advertise-peer-urls", &peer],
                ["--initial-cluster", &peers],
                ["--log-level", "error"],
            ];
            Ok(args.concat().into_iter().map(str::to_owned).collect())
        };
        let servers = Servers::start("etcd", folder, &ports, prepare)?;
        let mut etcd = Etcd { servers };
        etcd.load()?;
        Ok(Some(etcd))
    }

    fn load(&mut self) -> Result<(), AnyError> {
        let leader = retry(PATIENCE, PAUSE, || self.leader())?;
        let mut client = Connection::open(self.servers.addresses[leader])?;
        for batch in batches(LOAD_BATCH) {
            client.write_all(&batch, &value(0), None)?;
        }
        Ok(())
    }
}

impl Cluster for Etcd {
    fn name(&self) -> &'static str {
        "etcd"
    }

    fn leader(&mut self) -> Result<usize, AnyError> {
        for (node, &address) in self.servers.addresses.iter().enumerate() {
            let status = Connection::open(address)?.call(STATUS, &[])?;
            let (header, leader) = (field(&status, 1)?, field(&status, 4)?);
            let own = field(header.bytes, 2)?;
            if own.number == leader.number && own.number != 0 {
                return Ok(node);
            }
        }
        Err("etcd has no leader".into())
    }

    fn processes(&self) -> Vec<u32> {
        self.servers.ids()
    }

    fn drive(&mut self, job: &Job, meter: &mut dyn Meter) -> Result<Load, AnyError> {
        drive_nodes(job, meter, |node| {
            Ok(Box::new(Connection::open(self.servers.addresses[node])?))
        })
    }
}

const DATA: u8 = 0;
const HEADERS: u8 = 1;
const RESET: u8 = 3;
const SETTINGS: u8 = 4;
const PING: u8 = 6;
const GO_AWAY: u8 = 7;
const WINDOW_UPDATE: u8 = 8;

const END_OF_STREAM: u8 = 1;
const END_OF_HEADERS: u8 = 4;
const IS_ANSWER: u8 = 1;

/// One connection with one call at a time, so HTTP/2's flow control never blocks: the server
/// reopens its window before it is used up, and ours is opened once to the maximum.
struct Connection {
    input: BufReader<TcpStream>,
    output: TcpStream,
    stream: u32,
    /// The revision of the newest write: the next one has a greater one.
    revision: u64,
}

impl Connection {
    fn open(server: SocketAddr) -> Result<Connection, AnyError> {
        let mut output = connect(server)?;
        let mut hello = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n".to_vec();
        put_frame(&mut hello, SETTINGS, 0, 0, &[]);
        put_frame(&mut hello, WINDOW_UPDATE, 0, 0, &0x7FFF_0000_u32.to_be_bytes());
        output.write_all(&hello)?;
        let input = BufReader::new(output.try_clone()?);
        Ok(Connection { input, output, stream: 1, revision: 0 })
    }

    /// Calls a method; gives the message of its answer.
    fn call(&mut self, method: &str, message: &[u8]) -> Result<Vec<u8>, AnyError> {
        let mut request = Vec::with_capacity(message.len() + 160);
        put_frame(&mut request, HEADERS, END_OF_HEADERS, self.stream, &headers(method));
        let mut body = vec![0]; // not compressed
        body.extend_from_slice(&(message.len() as u32).to_be_bytes());
        body.extend_from_slice(message);
        put_frame(&mut request, DATA, END_OF_STREAM, self.stream, &body);
        self.output.write_all(&request)?;
        let answer = self.answer();
        self.stream += 2;
        answer
    }

    fn answer(&mut self) -> Result<Vec<u8>, AnyError> {
        let mut answer = Vec::new();
        loop {
            let mut head = [0; 9];
            self.input.read_exact(&mut head)?;
            let [a, b, c, kind, flags, ..] = head;
            let mut body = vec![0; u32::from_be_bytes([0, a, b, c]) as usize];
            self.input.read_exact(&mut body)?;
            match kind {
                DATA => answer.extend_from_slice(&body),
                // The server refuses a call by answering with headers alone.
                HEADERS if flags & END_OF_STREAM != 0 => {
                    let message = answer.get(5..).ok_or("etcd refused a call")?;
                    return Ok(message.to_vec());
                }
                SETTINGS | PING if flags & IS_ANSWER == 0 => {
                    let echo = if kind == PING { &body[..] } else { &[] };
                    let mut frame = Vec::new();
                    put_frame(&mut frame, kind, IS_ANSWER, 0, echo);
                    self.output.write_all(&frame)?;
                }
                RESET | GO_AWAY => return Err("etcd broke off".into()),
                _ => {}
            }
        }
    }
}

impl Connection {
    fn write(&mut self, record: u64, value: &[u8; VALUE_BYTES]) -> Result<(), AnyError> {
        let answer = self.call(PUT, &put_message(record, value))?;
        self.expect_newer(&answer)
    }

    /// Writes all records or none. With a revision, only if the first record is still at it.
    fn write_all(
        &mut self,
        records: &[u64],
        value: &[u8; VALUE_BYTES],
        revision: Option<u64>,
    ) -> Result<(), AnyError> {
        let mut message = Vec::new();
        if let Some(revision) = revision {
            // The result is EQUAL (0, so it is left out); the target is the last change (2).
            let mut compare = vec![2 << 3, 2];
            put_field(&mut compare, 3, &key(records[0]).to_be_bytes());
            compare.push(6 << 3);
            put_number(&mut compare, revision);
            put_field(&mut message, 1, &compare);
        }
        for record in records {
            let mut operation = Vec::new();
            put_field(&mut operation, 2, &put_message(*record, value));
            put_field(&mut message, 2, &operation);
        }
        let answer = self.call(TXN, &message)?;
        if field(&answer, 2)?.number != 1 {
            return Err("another client changed the record".into());
        }
        self.expect_newer(&answer)
    }

    fn expect_newer(&mut self, answer: &[u8]) -> Result<(), AnyError> {
        let revision = field(field(answer, 1)?.bytes, 3)?.number;
        if revision <= self.revision {
            return Err("etcd did not write".into());
        }
        self.revision = revision;
        Ok(())
    }

    /// Reads a record; gives the revision of its last change too.
    fn read(&mut self, record: u64, is_local: bool) -> Result<([u8; VALUE_BYTES], u64), AnyError> {
        let mut message = Vec::new();
        put_field(&mut message, 1, &key(record).to_be_bytes());
        if is_local {
            message.extend_from_slice(&[7 << 3, 1]);
        }
        let answer = self.call(RANGE, &message)?;
        let found = field(&answer, 2)?.bytes;
        Ok((field(found, 5)?.bytes.try_into()?, field(found, 3)?.number))
    }
}

impl Client for Connection {
    fn perform(
        &mut self,
        workload: Workload,
        records: &[u64],
        value: &[u8; VALUE_BYTES],
    ) -> Result<(), AnyError> {
        match workload {
            Workload::Write => self.write(records[0], value),
            Workload::Txn10 => self.write_all(records, value, None),
            Workload::Rmw => {
                let (found, revision) = self.read(records[0], false)?;
                self.write_all(&records[..1], &successor(&found), Some(revision))
            }
            Workload::ReadLinearizable | Workload::Mixed => self.read(records[0], false).map(drop),
            Workload::ReadLocal => self.read(records[0], true).map(drop),
        }
    }
}

fn put_message(record: u64, value: &[u8; VALUE_BYTES]) -> Vec<u8> {
    let mut message = Vec::with_capacity(VALUE_BYTES + 12);
    put_field(&mut message, 1, &key(record).to_be_bytes());
    put_field(&mut message, 2, value);
    message
}

/// Adds a field of bytes.
fn put_field(to: &mut Vec<u8>, tag: u8, bytes: &[u8]) {
    to.push(tag << 3 | 2);
    put_number(to, bytes.len() as u64);
    to.extend_from_slice(bytes);
}

/// Adds a varint: seven bits a byte, the lowest first.
fn put_number(to: &mut Vec<u8>, mut number: u64) {
    while number >= 0x80 {
        to.push(number as u8 | 0x80);
        number >>= 7;
    }
    to.push(number as u8);
}

fn put_frame(to: &mut Vec<u8>, kind: u8, flags: u8, stream: u32, body: &[u8]) {
    to.extend_from_slice(&(body.len() as u32).to_be_bytes()[1..]);
    to.extend_from_slice(&[kind, flags]);
    to.extend_from_slice(&stream.to_be_bytes());
    to.extend_from_slice(body);
}

/// The headers of a call, in the plainest of the forms that HPACK has.
fn headers(method: &str) -> Vec<u8> {
    let mut bytes = vec![0x83, 0x86]; // POST, http
    // Names by their number in the protocol's table, or none; values as they are.
    for (name, value) in [
        (&[4][..], method),
        (&[1], "127.0.0.1"),
        (&[0x0F, 0x10], "application/grpc"),
        (b"\0\x02te", "trailers"),
    ] {
        bytes.extend_from_slice(name);
        bytes.push(value.len() as u8);
        bytes.extend_from_slice(value.as_bytes());
    }
    bytes
}

/// A field of a message: a number or bytes.
#[derive(Clone, Copy, Debug, Default)]
struct Field<'m> {
    number: u64,
    bytes: &'m [u8],
}

/// The field with this tag; zero and empty if the message has none, as the protocol wants it.
fn field(mut message: &[u8], wanted: u64) -> Result<Field<'_>, AnyError> {
    while !message.is_empty() {
        let tag = number(&mut message)?;
        let mut field = Field { number: number(&mut message)?, bytes: &[] };
        if tag & 7 == 2 {
            let length = usize::try_from(field.number)?;
            (field.bytes, message) = message.split_at_checked(length).ok_or("a short answer")?;
        }
        if tag >> 3 == wanted {
            return Ok(field);
        }
    }
    Ok(Field::default())
}

/// Takes a varint off the front.
fn number(message: &mut &[u8]) -> Result<u64, AnyError> {
    let mut number = 0;
    for shift in (0..64).step_by(7) {
        let (byte, rest) = message.split_first().ok_or("a short answer")?;
        *message = rest;
        number |= u64::from(byte & 0x7F) << shift;
        if byte & 0x80 == 0 {
            return Ok(number);
        }
    }
    Err("an endless number".into())
}
