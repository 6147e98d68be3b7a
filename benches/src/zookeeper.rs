//! A minimal client of ZooKeeper's protocol: frames with their length first, numbers in network
//! order. It shares no code with the server that it measures.

use std::io::{self, BufReader, Read as _, Write as _};
use std::net::{TcpStream, ToSocketAddrs};

use crate::clusters::place::connect;

const SESSION_MS: i32 = 30_000;

pub(crate) const ANY_VERSION: i32 = -1;

/// The kind of a request, with its number in the protocol.
#[derive(Clone, Copy)]
pub(crate) enum Op {
    Close = -11,
    Create = 1,
    Delete = 2,
    Get = 4,
    Set = 5,
    Sync = 9,
    Multi = 14,
}

pub(crate) struct Request {
    op: Op,
    body: Vec<u8>,
}

pub(crate) struct Reply {
    /// The newest transaction that the server knows.
    pub(crate) zxid: i64,
    /// 0 for success.
    pub(crate) error: i32,
    pub(crate) body: Vec<u8>,
}

/// One session, which may have many requests in flight.
pub(crate) struct Session {
    socket: BufReader<TcpStream>,
    /// The numbers of the last request and of the last reply.
    sent: i32,
    answered: i32,
}

impl Request {
    pub(crate) fn create(path: &str, data: &[u8]) -> Request {
        /// One rule, by which anyone may do all, and the flags of a persistent znode.
        const OPEN_AND_PERSISTENT: &[u8] =
            b"\0\0\0\x01\0\0\0\x1f\0\0\0\x05world\0\0\0\x06anyone\0\0\0\0";
        Request::new(Op::Create, path, &[&length_of(data), data, OPEN_AND_PERSISTENT])
    }

    pub(crate) fn set(path: &str, data: &[u8], version: i32) -> Request {
        Request::new(Op::Set, path, &[&length_of(data), data, &version.to_be_bytes()])
    }

    pub(crate) fn delete(path: &str) -> Request {
        Request::new(Op::Delete, path, &[&ANY_VERSION.to_be_bytes()])
    }

    /// Reads without a watch.
    pub(crate) fn get(path: &str) -> Request {
        Request::new(Op::Get, path, &[&[0]])
    }

    pub(crate) fn sync(path: &str) -> Request {
        Request::new(Op::Sync, path, &[])
    }

    /// A transaction: all of the changes or none.
    pub(crate) fn multi(changes: impl Iterator<Item = Request>) -> Request {
        let mut body = Vec::new();
        for change in changes {
            body.extend_from_slice(&(change.op as i32).to_be_bytes());
            body.extend_from_slice(&[0, 0xFF, 0xFF, 0xFF, 0xFF]); // one more, and no error
            body.extend_from_slice(&change.body);
        }
        body.extend_from_slice(&(-1_i32).to_be_bytes());
        body.extend_from_slice(&[1, 0xFF, 0xFF, 0xFF, 0xFF]);
        Request { op: Op::Multi, body }
    }

    fn new(op: Op, path: &str, rest: &[&[u8]]) -> Request {
        let path = path.as_bytes();
        let mut body = Vec::with_capacity(256); // spares the usual request a second allocation
        for part in [&length_of(path), path].iter().chain(rest) {
            body.extend_from_slice(part);
        }
        Request { op, body }
    }
}

impl Session {
    pub(crate) fn begin(server: impl ToSocketAddrs) -> io::Result<Session> {
        let socket = BufReader::with_capacity(64 << 10, connect(server)?);
        let mut session = Session { socket, sent: 0, answered: 0 };
        // The version and the newest known transaction are 0. So are a new session's id and
        // password.
        let (id, password) = ([0; 8], [0; 16]);
        let timeout = SESSION_MS.to_be_bytes();
        let hello = [&[0; 12][..], &timeout, &id, &length_of(&password), &password].concat();
        session.socket.get_mut().write_all(&[&length_of(&hello), &hello[..]].concat())?;
        session.frame()?;
        Ok(session)
    }

    /// Sends a request, without waiting for its reply.
    pub(crate) fn send(&mut self, Request { op, body }: &Request) -> io::Result<()> {
        self.sent += 1;
        let head = [8 + body.len() as i32, self.sent, *op as i32].map(i32::to_be_bytes);
        self.socket.get_mut().write_all(&[head.as_flattened(), body].concat())
    }

    /// Waits for the reply to the oldest request in flight.
    pub(crate) fn receive(&mut self) -> io::Result<Reply> {
        let mut body = self.frame()?;
        let head = body.first_chunk::<16>().ok_or_else(|| io::Error::other("a reply is short"))?;
        let [a, b, c, d, zxid @ .., e, f, g, h] = *head;
        self.answered += 1;
        if i32::from_be_bytes([a, b, c, d]) != self.answered {
            return Err(io::Error::other("a reply is out of order"));
        }
        body.drain(..16);
        Ok(Reply { zxid: i64::from_be_bytes(zxid), error: i32::from_be_bytes([e, f, g, h]), body })
    }

    fn frame(&mut self) -> io::Result<Vec<u8>> {
        let mut length = [0; 4];
        self.socket.read_exact(&mut length)?;
        let mut frame = vec![0; u32::from_be_bytes(length) as usize];
        self.socket.read_exact(&mut frame).map(|()| frame)
    }
}

impl Drop for Session {
    /// Otherwise the session would expire during another contender's turn.
    fn drop(&mut self) {
        let close = Request { op: Op::Close, body: Vec::new() };
        let _ = self.send(&close).and_then(|()| self.receive());
    }
}

fn length_of(bytes: &[u8]) -> [u8; 4] {
    (bytes.len() as u32).to_be_bytes()
}
