//! The client ports while the server loads its data or waits for its ensemble.
//!
//! Supervisors start the next server only once `ruok` is answered, so without an answer no
//! ensemble would form under them.

use std::io::{self, Read, Write};
use std::net::{TcpListener, TcpStream};
use std::thread::{self, JoinHandle};
use std::time::{Duration, Instant};

use quorate_coordination::{ClientTls, Port};

use super::failure::Failure;
use super::ports::Ports;
use super::stop::{POLL, Stop};

const GUESTS_MAX: usize = 64;
const WORD_LIMIT: Duration = Duration::from_secs(2);

/// Dropping it frees the port.
pub(super) struct Lobby {
    stop: Stop,
    thread: Option<JoinHandle<()>>,
}

impl Lobby {
    pub(super) fn open(ports: &Ports, words: &[String]) -> Result<Self, Failure> {
        let mut listeners = Vec::new();
        for Port { address, tls, .. } in ports.for_clients() {
            let bound =
                TcpListener::bind(&address).and_then(|it| it.set_nonblocking(true).map(|()| it));
            let failure = Failure::io(format!("cannot listen for clients at {address}"));
            listeners.push((bound.map_err(failure)?, tls));
        }
        let answers_ruok = words.iter().any(|word| word == "ruok" || word == "*");
        let stop = Stop::default();
        let told = stop.clone();
        let thread = thread::spawn(move || {
            let mut guests = Vec::new();
            while !told.is_set() {
                let arrived = listeners.iter().flat_map(|(listener, tls)| {
                    listener.incoming().map_while(|socket| accept(socket.ok()?, tls.as_ref()).ok())
                });
                let arrived = arrived.take(GUESTS_MAX - guests.len());
                guests.extend(arrived.map(|stream| (stream, Instant::now())));
                guests.retain_mut(|(stream, since)| {
                    let failure =
                        answer(&mut **stream, answers_ruok).err().map(|error| error.kind());
                    failure == Some(io::ErrorKind::WouldBlock) && since.elapsed() < WORD_LIMIT
                });
                thread::park_timeout(POLL);
            }
        });
        Ok(Self { stop, thread: Some(thread) })
    }
}

trait Stream: Read + Write {}

impl<T: Read + Write> Stream for T {}

fn accept(socket: TcpStream, tls: Option<&ClientTls>) -> io::Result<Box<dyn Stream>> {
    socket.set_nonblocking(true)?;
    Ok(match tls {
        Some(tls) => Box::new(tls.accept(socket)?),
        None => Box::new(socket),
    })
}

fn answer(stream: &mut dyn Stream, answers_ruok: bool) -> io::Result<()> {
    let mut bytes = [0; 64];
    let length = stream.read(&mut bytes)?;
    stream.write_all(match &bytes[..length.min(4)] {
        b"ruok" if answers_ruok => b"imok",
        b"isro" => b"null",
        b"srvr" | b"stat" | b"mntr" => {
            b"This ZooKeeper instance is not currently serving requests\n"
        }
        _ => b"",
    })
}

impl Drop for Lobby {
    fn drop(&mut self) {
        self.stop.set();
        if let Some(thread) = self.thread.take() {
            thread.thread().unpark();
            let _ = thread.join(); // a panic there was reported when it happened
        }
    }
}
