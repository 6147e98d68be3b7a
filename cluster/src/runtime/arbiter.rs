//! The thread that asks the arbiter, so that the listener never waits for it.
//!
//! It lives as long as the arbiter is the same. Nothing waits for its end, as a program's
//! tie-breaker may hang.

use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::mpsc::{self, Receiver, Sender};
use std::sync::{Arc, Weak};

use quorate_forks::Thread;
use quorate_forks::locks::Mutex;

use super::Runtime;
use super::command::Command;
use super::shared::Shared;
use crate::arbiter::{ArbiterClient, Trust};
use crate::error::ReloadError;
use crate::expiry::Expiry;
use crate::health::Warning;
use crate::params::Checked;
use crate::problem_kind::ProblemKind;
use crate::replica::{ArbiterAnswer, ArbiterRequest, Input, Probe};
use crate::tie_breaker::{Arbiter, TieBreaker};
use crate::wall_clock::unix_ms;

/// The node's arbiter, and the way to its thread.
pub(super) struct Asker {
    /// The node's newest credentials, and its rules for addresses.
    checked: Checked,
    arbiter: Option<Arbiter>,
    requests: Option<Sender<ArbiterRequest>>,
    pub(super) trust: Arc<Mutex<Trust>>,
}

enum Way {
    Server(Box<ArbiterClient>),
    Program(Arc<dyn TieBreaker>),
}

impl Asker {
    pub(super) fn new(checked: &Checked) -> Self {
        Self {
            checked: checked.clone(),
            arbiter: checked.params().arbiter.clone(),
            requests: None,
            trust: Arc::default(),
        }
    }

    pub(super) fn credentials(&self) -> &Checked {
        &self.checked
    }

    pub(super) fn address(&self) -> Option<&str> {
        self.arbiter.as_ref()?.address()
    }

    /// A warning if the arbiter's certificate is due, and the days that are left.
    pub(super) fn certificate_warning(&self) -> Option<(Warning, i64)> {
        let expiry = self.trust.lock().expiry.filter(Expiry::is_due)?;
        let effect = if expiry.has_expired() { "so" } else { "after which" };
        let text = format!(
            "uses an arbiter whose certificate {expiry}, {effect} new connections to it fail. \
             Replace it, for example with `quorate cert renew DIR arbiter`"
        );
        Some((Warning::new(ProblemKind::Certificate, text), expiry.days_left()))
    }

    fn start(&mut self, shared: &Arc<Shared>) -> std::io::Result<&Sender<ArbiterRequest>> {
        if let Some(requests) = self.requests.take() {
            return Ok(self.requests.insert(requests));
        }
        // A request of this iteration may be from before the arbiter was dropped.
        let way = match self.arbiter.as_ref().ok_or(std::io::ErrorKind::NotFound)? {
            Arbiter::Address(at) => {
                let mut client = ArbiterClient::new(at, &self.checked);
                client.trust = Arc::clone(&self.trust);
                Way::Server(Box::new(client))
            }
            Arbiter::TieBreaker(register) => Way::Program(Arc::clone(register)),
        };
        let ((sender, requests), shared) = (mpsc::channel(), Arc::downgrade(shared));
        Thread::named("quorate-arbiter").spawn(move || serve(way, &requests, &shared))?;
        Ok(self.requests.insert(sender))
    }
}

impl Runtime {
    pub(super) fn ask_arbiter(&mut self, request: ArbiterRequest) {
        let token = request.token;
        match self.asker.start(&self.shared) {
            Ok(requests) => drop(requests.send(request)), // the thread lives as long as the sender
            Err(error) => {
                let content = Err(format!("cannot start a thread: {error}"));
                self.shared.tell(Command::Arbiter(token, content, None));
            }
        }
    }

    pub(super) fn arbiter_answer(
        &mut self,
        token: u64,
        content: Result<Vec<u8>, String>,
        probe: Option<Probe>,
    ) -> Input {
        let (unix_ms, random) = (unix_ms(), self.next_random());
        Input::Arbiter(ArbiterAnswer { token, content, probe, unix_ms, random })
    }

    pub(super) fn set_arbiter(&mut self, arbiter: Option<Arbiter>) -> Result<(), ReloadError> {
        self.asker.checked.params().check_arbiter(arbiter.as_ref())?;
        self.asker.arbiter = arbiter;
        self.restart_asker();
        Ok(())
    }

    /// The next connection to the arbiter uses these certificates and secrets.
    pub(super) fn give_arbiter_credentials(&mut self, checked: &Checked) {
        self.asker.checked = checked.clone();
        if self.asker.address().is_some() {
            self.restart_asker();
        }
    }

    fn restart_asker(&mut self) {
        self.asker.requests = None;
        // The old thread may still report on the old arbiter.
        let revoked = self.asker.trust.lock().revoked.clone();
        self.asker.trust = Arc::new(Mutex::new(Trust { revoked, expiry: None }));
        self.replica.set_arbiter(self.asker.arbiter.is_some());
    }
}

fn serve(mut way: Way, requests: &Receiver<ArbiterRequest>, shared: &Weak<Shared>) {
    for ArbiterRequest { token, cluster_id, swap, is_probe } in requests {
        let probe = is_probe.then(|| match &mut way {
            Way::Server(client) => client.probe(),
            Way::Program(_) => Probe::Unsupported,
        });
        let swap = swap.as_ref().map(|(expected, new)| (&expected[..], &new[..]));
        let content = match &mut way {
            Way::Server(client) => client.exchange(cluster_id, swap),
            Way::Program(register) => catch_unwind(AssertUnwindSafe(|| call(&**register, swap)))
                .unwrap_or_else(|_| Err("the tie-breaker panicked".to_owned())),
        };
        let Some(shared) = shared.upgrade() else { return };
        shared.tell(Command::Arbiter(token, content, probe));
    }
}

/// The register's content after the request.
fn call(register: &dyn TieBreaker, swap: Option<(&[u8], &[u8])>) -> Result<Vec<u8>, String> {
    let failed = |error| format!("the tie-breaker failed: {error}");
    if let Some((expected, new)) = swap
        && register.compare_and_swap(expected, new).map_err(failed)?
    {
        return Ok(new.to_vec());
    }
    let content = register.read().map_err(failed)?;
    if swap.is_some_and(|(expected, _)| content == expected) {
        return Err("the tie-breaker refused a swap although it holds the expected bytes".into());
    }
    Ok(content)
}
