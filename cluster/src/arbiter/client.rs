//! A node's connection to its arbiter. One request is under way at a time, and each call blocks
//! for a bounded time. After a failure the connection is dropped, so that no late answer can be
//! taken for that of the next request. A swap is never sent twice.
//!
//! The arbiter's certificate falls under the rules for a node's: a connection ends when it is
//! revoked or its CA is no longer trusted, and outlives its expiry.

use std::collections::BTreeSet;
use std::io::{self, ErrorKind};
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::mpsc::{self, Receiver, RecvTimeoutError};
use std::time::{Duration, Instant};

use quorate_forks::Thread;
use quorate_forks::locks::Mutex;
use quorate_schema::bytes::{Reader, Writer};
use rustls::pki_types::UnixTime;

use super::wire::{self, Answer, PAYLOAD_BYTES_MAX, RECORD_BYTES_MAX, Request, Verdict};
use crate::address::{Address, NetworkType};
use crate::expiry::Expiry;
use crate::params::Checked;
use crate::replica::Probe;
use crate::rights::Revoked;
use crate::secret::{Calling, Secrets};
use crate::tls::{Tls, TlsError, Who};
use crate::transport::{NodeCertificate, Stream, is_arbiter_greeting, socket_addrs};
use crate::wire::{Incoming, Kind, encode_proofs};

/// The longest duration of each step of a call: dialling, the handshakes, and the request. The
/// handshakes take three round trips, so the arbiter may be 600 ms away.
const CALL_LIMIT: Duration = Duration::from_secs(2);

/// How long a lookup may take before the addresses of the last one are used.
const LOOKUP_PATIENCE: Duration = Duration::from_millis(100);

/// Reads and swaps records at one arbiter.
#[derive(Debug)]
pub(crate) struct ArbiterClient {
    /// The error says why the address cannot be used.
    address: Result<Address, String>,
    tls: Option<Tls>,
    secrets: Secrets,
    /// Whether another user may listen at a unix socket.
    takes_all_users: bool,
    lookup: Lookup,
    link: Option<Link>,
    pub(crate) trust: Arc<Mutex<Trust>>,
}

/// What a node's event loop and its client tell each other about the arbiter's certificate.
#[derive(Debug, Default)]
pub(crate) struct Trust {
    pub(crate) revoked: BTreeSet<Revoked>,
    /// Of the certificate on the present connection, if that was verified.
    pub(crate) expiry: Option<Expiry>,
}

/// A connection, which the arbiter has welcomed unless [`ArbiterClient::connect`] still runs.
#[derive(Debug)]
pub(super) struct Link {
    stream: Stream,
    incoming: Incoming,
    certificate: Option<NodeCertificate>,
    /// The [`Tls::generation`] that the certificate was judged by.
    generation: u64,
}

/// The addresses of a name. A lookup cannot be ended, so it runs in a thread; one at a time.
#[derive(Debug, Default)]
struct Lookup {
    running: Option<Receiver<io::Result<Vec<SocketAddr>>>>,
    found: Vec<SocketAddr>,
}

impl ArbiterClient {
    /// Opens nothing. `checked` gives the node's secrets and TLS.
    pub(crate) fn new(address: &str, checked: &Checked) -> Self {
        let (tls, secrets) = (checked.tls().cloned(), checked.secrets().clone());
        let may_be_remote = tls.is_some() || checked.params().insecure;
        Self {
            address: parse(address, may_be_remote),
            takes_all_users: may_be_remote || secrets.are_demanded(),
            tls,
            secrets,
            lookup: Lookup::default(),
            link: None,
            trust: Arc::default(),
        }
    }

    /// Reads the pair's record. With `Some((expected, new))` it first swaps the record if that
    /// equals `expected`. Returns the record after the operation. Blocks for 8 s at most.
    ///
    /// # Errors
    ///
    /// The cause and one next step. A swap may take effect all the same, also later.
    pub(crate) fn exchange(
        &mut self,
        pair: u128,
        swap: Option<(&[u8], &[u8])>,
    ) -> Result<Vec<u8>, String> {
        if swap.is_some_and(|(expected, new)| !wire::is_record(expected) || !wire::is_record(new)) {
            return Err(format!(
                "a record has at most {RECORD_BYTES_MAX} bytes of printable ASCII"
            ));
        }
        let answer = self.ask(&Request { pair, swap }.encode(), swap.is_some());
        let shown = self.link.as_ref().and_then(|link| link.certificate.as_ref());
        self.trust.lock().expiry =
            shown.map(|it| Expiry::new(false, it.info.begins_unix_s, it.info.ends_unix_s));
        answer
    }

    /// Sends large packets to the arbiter and back. Blocks for 8 s at most.
    pub(crate) fn probe(&mut self) -> Probe {
        // An old connection may be dead without a sign, which would look like lost packets.
        self.link = None;
        let Ok(mut link) = self.connect() else { return Probe::Failed };
        let ping = wire::frame(Kind::Ping, &[0; wire::PROBE_BYTES]);
        match link.call(ping, step_deadline()) {
            Ok((Kind::Ping, _)) => {
                self.link = Some(link);
                Probe::Passed
            }
            Err(error) if error.kind() == ErrorKind::TimedOut => Probe::Failed,
            Ok(_) | Err(_) => Probe::Unsupported,
        }
    }

    fn ask(&mut self, request: &[u8], is_swap: bool) -> Answer {
        if let Some(mut link) = self.link.take()
            && link.is_open()
            && self.still_trusts(&mut link)
        {
            match link.ask(request, step_deadline()) {
                Ok(answer) => {
                    self.link = Some(link);
                    return answer;
                }
                // A machine that has restarted resets a connection only when it is used.
                Err(error) if !is_swap && error.kind() != ErrorKind::TimedOut => {}
                Err(error) => return Err(explain(&error)),
            }
        }
        let mut link = self.connect()?;
        let answer = link.ask(request, step_deadline()).map_err(|error| explain(&error))?;
        self.link = Some(link);
        answer
    }

    fn still_trusts(&mut self, link: &mut Link) -> bool {
        let Some(tls) = &mut self.tls else { return true };
        tls.refresh(UnixTime::now());
        let has_changed = link.generation != tls.generation();
        link.generation = tls.generation();
        !(has_changed && tls.lacks_ca_of(link.stream.chain()) || self.is_revoked(link))
    }

    fn is_revoked(&self, link: &Link) -> bool {
        link.certificate.as_ref().is_some_and(|it| it.is_in(&self.trust.lock().revoked))
    }

    pub(super) fn connect(&mut self) -> Result<Link, String> {
        let mut stream = self.dial(step_deadline())?;
        if !self.takes_all_users {
            stream.check_user().map_err(|error| error.to_string())?;
        }
        if let Some(tls) = &mut self.tls {
            stream = stream.secured(tls.dial(Who::Arbiter).map_err(|error| explain(&error))?);
        }
        let generation = self.tls.as_ref().map_or(0, Tls::generation);
        let mut link = Link { stream, incoming: Incoming::new(), certificate: None, generation };
        let hello = wire::encode_hello(self.secrets.offer());
        let mut calling = Calling::new(&self.secrets, &hello);
        let greeted = link.greet(&hello, &mut calling, step_deadline());
        let (kind, payload) = greeted.map_err(|error| explain(&error))?;
        let (plain, is_believed) = calling.open(&payload);
        if !is_arbiter_greeting(kind, plain) {
            let why = "a node listens at the arbiter's address. Use the address of `quorate \
                       arbiter`";
            return Err(why.to_owned());
        }
        if self.tls.as_ref().is_some_and(Tls::verifies) {
            link.certificate = NodeCertificate::of(link.stream.chain());
        }
        if self.is_revoked(&link) {
            let why = "the arbiter's certificate is revoked. Give it a new one with `quorate cert \
                       renew DIR arbiter`";
            return Err(why.to_owned());
        }
        match Verdict::decode(plain) {
            Verdict::Welcome if is_believed => Ok(link),
            verdict => Err(verdict.advice().to_owned()),
        }
    }

    fn dial(&mut self, deadline: Instant) -> Result<Stream, String> {
        let unreachable = |error: io::Error| {
            format!("cannot connect to the arbiter: {error}. Check that it is running")
        };
        let address = self.address.as_ref().map_err(Clone::clone)?;
        let targets = match address {
            Address::Unix(path) => return Stream::dial_unix(path, deadline).map_err(unreachable),
            Address::Name(..) => self.lookup.resolve(address, deadline),
            _ => socket_addrs(address),
        };
        let targets = targets.map_err(|error| {
            format!(
                "cannot resolve the arbiter's host name: {error}. Check the name, or use its IP \
                 address"
            )
        })?;
        let mut failure = io::Error::from(ErrorKind::NotFound);
        for (tried, target) in targets.iter().enumerate() {
            // An address that does not answer must leave time for the others.
            let now = Instant::now();
            let share = deadline.saturating_duration_since(now) / (targets.len() - tried) as u32;
            match Stream::dial_tcp(*target, now + share) {
                Ok(stream) => return Ok(stream),
                Err(error) => failure = error,
            }
        }
        Err(unreachable(failure))
    }
}

impl Link {
    /// An arbiter sends nothing unasked, so anything that has arrived means the end.
    fn is_open(&mut self) -> bool {
        matches!(self.stream.read(&mut [0]), Ok(None))
    }

    /// Sends the hello, proves the secret if that is asked for, and returns the last answer.
    fn greet(
        &mut self,
        hello: &[u8],
        calling: &mut Calling,
        deadline: Instant,
    ) -> io::Result<(Kind, Vec<u8>)> {
        let (kind, payload) = self.call(wire::frame(Kind::AdminHello, hello), deadline)?;
        if kind != Kind::Challenge {
            return Ok((kind, payload));
        }
        let challenge = Reader::new(&payload).u128().map_err(|_| ErrorKind::InvalidData)?;
        let mut proofs = Writer::new();
        encode_proofs(&calling.prove(challenge).unwrap_or_default(), &mut proofs);
        self.call(wire::frame(Kind::Proof, proofs.as_slice()), deadline)
    }

    fn ask(&mut self, request: &[u8], deadline: Instant) -> io::Result<Answer> {
        let (kind, payload) = self.call(wire::frame(Kind::AdminRequest, request), deadline)?;
        let answer = wire::decode_answer(&payload).ok().filter(|_| kind == Kind::AdminAnswer);
        answer.ok_or_else(|| ErrorKind::InvalidData.into())
    }

    /// Sends these bytes, and returns the next frame.
    pub(super) fn call(
        &mut self,
        mut unsent: Vec<u8>,
        deadline: Instant,
    ) -> io::Result<(Kind, Vec<u8>)> {
        let mut scratch = [0; PAYLOAD_BYTES_MAX];
        loop {
            self.stream.write(&mut unsent)?;
            let frame = self.incoming.next_frame(wire::PROBE_BYTES);
            if let Some((header, payload)) = frame.map_err(|_| ErrorKind::InvalidData)? {
                return Ok((header.kind, payload.to_vec()));
            }
            match self.stream.read(&mut scratch)? {
                Some(count) => self.incoming.feed(&scratch[..count]),
                None => self.stream.wait(!unsent.is_empty(), deadline)?,
            }
        }
    }
}

impl Lookup {
    /// Falls back on the last result, so that a name server's failure does not stop a takeover.
    fn resolve(&mut self, name: &Address, deadline: Instant) -> io::Result<Vec<SocketAddr>> {
        let mut limit = deadline.saturating_duration_since(Instant::now());
        if !self.found.is_empty() {
            limit = limit.min(LOOKUP_PATIENCE);
        }
        match self.ask(name, limit) {
            Ok(found) => self.found = found,
            Err(error) if self.found.is_empty() => return Err(error),
            Err(_) => {}
        }
        Ok(self.found.clone())
    }

    fn ask(&mut self, name: &Address, limit: Duration) -> io::Result<Vec<SocketAddr>> {
        let running = match self.running.take() {
            Some(running) => running,
            None => {
                let (name, (sender, receiver)) = (name.clone(), mpsc::channel());
                let look = move || drop(sender.send(socket_addrs(&name)));
                Thread::named("quorate-resolve").spawn(look)?;
                receiver
            }
        };
        match running.recv_timeout(limit) {
            Ok(found) => found,
            Err(error) => {
                self.running = (error == RecvTimeoutError::Timeout).then_some(running);
                Err(ErrorKind::TimedOut.into())
            }
        }
    }
}

fn step_deadline() -> Instant {
    Instant::now() + CALL_LIMIT
}

fn parse(address: &str, may_be_remote: bool) -> Result<Address, String> {
    let wrong =
        |why| format!("the arbiter's address is invalid: {why}. Use host:port or unix:/path");
    let address = Address::given(address).map_err(wrong)?;
    if address.network() != NetworkType::Tcp {
        Err(wrong("an arbiter cannot be reached over MPI"))
    } else if !may_be_remote && !address.is_local() {
        Err("the arbiter is beyond loopback, where plain TCP is open to anyone. Set tls, or \
             insecure if the network is trusted"
            .to_owned())
    } else {
        Ok(address)
    }
}

fn explain(error: &io::Error) -> String {
    match error.kind() {
        _ if TlsError::is(error) => {
            format!(
                "the TLS connection to the arbiter failed ({error}). Compare the TLS settings of \
                 the node and the arbiter"
            )
        }
        ErrorKind::TimedOut => format!(
            "the arbiter did not answer within {} s; check its machine and the network",
            CALL_LIMIT.as_secs()
        ),
        ErrorKind::InvalidData => "the reply did not come from an arbiter. Check the address, and \
                                   that both sides use TLS or neither does"
            .to_owned(),
        _ => "the arbiter closed the connection; see its log".to_owned(),
    }
}
