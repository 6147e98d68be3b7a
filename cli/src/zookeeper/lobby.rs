//! The client ports while the server loads its data or waits for its ensemble.
//!
//! Supervisors start the next server only once `ruok` is answered, so without an answer no
//! ensemble would form under them. The secure port only accepts connections and closes them.

use std::io::{self, Read as _, Write as _};
use std::net::{TcpListener, TcpStream};
use std::thread::{self, JoinHandle};
use std::time::{Duration, Instant};

use quorate_coordination::Port;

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
        let (mut listeners, mut secure) = (Vec::new(), Vec::new());
        for Port { address, tls, .. } in ports.for_clients() {
            let bound =
                TcpListener::bind(&address).and_then(|it| it.set_nonblocking(true).map(|()| it));
            if tls.is_some() { &mut secure } else { &mut listeners }.push(
                bound.map_err(Failure::io(format!("cannot listen for clients at {address}")))?,
            );
        }
        let answers_ruok = words.iter().any(|word| word == "ruok" || word == "*");
        let stop = Stop::default();
        let told = stop.clone();
        let thread = thread::spawn(move || {
            let mut guests = Vec::new();
            while !told.is_set() {
                let refused = secure.iter().flat_map(|it| it.incoming().map_while(Result::ok));
                refused.take(GUESTS_MAX).for_each(drop);
                let arrived = listeners.iter().flat_map(|it| it.incoming().map_while(Result::ok));
                let arrived = arrived.take(GUESTS_MAX - guests.len());
                guests.extend(arrived.map(|stream| (stream, Instant::now())));
                guests.retain_mut(|(stream, since)| {
                    let failure = answer(stream, answers_ruok).err().map(|error| error.kind());
                    failure == Some(io::ErrorKind::WouldBlock) && since.elapsed() < WORD_LIMIT
                });
                thread::park_timeout(POLL);
            }
        });
        Ok(Self { stop, thread: Some(thread) })
    }
}

fn answer(stream: &mut TcpStream, answers_ruok: bool) -> io::Result<()> {
    stream.set_nonblocking(true)?;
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
