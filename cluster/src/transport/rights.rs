//! The rights of open connections: given at the handshake, and taken away when they would no longer
//! be given.
//!
//! A user's connection ends when its certificate expires or is revoked, its CA is no longer
//! trusted, or its secret is withdrawn. A link between nodes ends for the same reasons except
//! expiry: the certificates of a cluster often expire together, and it must then go on working.
//!
//! Guests are served by other threads, so their rights end through a [`Pass`] that both threads
//! hold.

use std::collections::BTreeSet;
use std::sync::{Arc, OnceLock, Weak};

use mio::Token;
use quorate_consensus::{NodeId, Ticks};
use rustls::pki_types::{CertificateDer, UnixTime};
use tracing::{error, info};

use super::connection::{Connection, Ended};
use super::state::State;
use super::{NEVER, Transport};
use crate::error::{RejectReason, ReloadError};
use crate::rights::{AUDIT, Caller, Revoked, UserRole, Validity};
use crate::secret::{Proved, Secrets};
use crate::tls::{CertificateInfo, Tls, described, issuers};

/// How often the TLS files and the dates of callers' certificates are looked at, ms.
const LOOK_EVERY_MS: Ticks = 1_000;

const REVOKED: &str = "its certificate was revoked";
const WITHDRAWN: &str = "its secret was withdrawn";

/// The rights of a user's connection.
#[derive(Debug)]
pub(super) struct Pass {
    pub(super) caller: Caller,
    /// Why the rights have ended.
    pub(super) ended: OnceLock<String>,
}

/// A pass, and the evidence for which it was given.
#[derive(Debug)]
struct Issued {
    pass: Weak<Pass>,
    token: Token,
    /// The caller's certificates, if they were verified.
    chain: Vec<CertificateDer<'static>>,
    secret: Option<Proved>,
    /// The chain is judged again after this time.
    ends_unix_s: u64,
}

/// The certificate that a node or an arbiter shows.
#[derive(Debug)]
pub(crate) struct NodeCertificate {
    pub(crate) info: CertificateInfo,
    issuers: Vec<String>,
}

impl NodeCertificate {
    pub(crate) fn of(chain: &[CertificateDer<'_>]) -> Option<Self> {
        Some(Self { info: CertificateInfo::of(chain.first()?).ok()?, issuers: issuers(chain) })
    }

    /// Whether one of these revocations concerns it.
    pub(crate) fn is_in(&self, list: &BTreeSet<Revoked>) -> bool {
        Revoked::concerning(&self.info.serial, &self.issuers).any(|it| list.contains(&it))
    }
}

/// The passes of a node, and the certificates that get none.
#[derive(Debug, Default)]
pub(super) struct Rights {
    issued: Vec<Issued>,
    revoked: BTreeSet<Revoked>,
    look_at: Ticks,
    /// The [`Tls::generation`] that the open connections were judged by.
    generation: u64,
}

impl Rights {
    fn has_revoked(&self, caller: &Caller) -> bool {
        caller.revocations().any(|revoked| self.revoked.contains(&revoked))
    }

    fn has_revoked_node(&self, chain: &[CertificateDer<'_>]) -> bool {
        !self.revoked.is_empty()
            && NodeCertificate::of(chain).is_some_and(|shown| shown.is_in(&self.revoked))
    }
}

impl Transport {
    /// Until when this node's certificate and its CA are valid; `None` if none is verified.
    pub(crate) fn validity(&self) -> Option<Validity> {
        self.settings.tls.as_ref()?.validity()
    }

    /// See [`Tls::failure`].
    pub(crate) fn tls_failure(&self) -> Option<&str> {
        self.settings.tls.as_ref()?.failure()
    }

    /// Whether callers have to show certificates, so that revocations mean something.
    pub(crate) fn verifies_certificates(&self) -> bool {
        self.settings.tls.as_ref().is_some_and(Tls::verifies)
    }

    /// The user at an admin connection; `None` if the connection has ended.
    pub(crate) fn caller_at(&self, token: Token) -> Option<&Caller> {
        Some(&self.connections.get(&token)?.pass.as_ref()?.caller)
    }

    /// The certificate of that user, described for the log.
    pub(crate) fn certificate_at(&self, token: Token) -> Option<String> {
        self.connections.get(&token)?.socket.chain().first().map(described)
    }

    /// The certificates of this node and of the nodes that it is linked to.
    pub(crate) fn node_certificates(&self) -> Vec<(NodeId, NodeCertificate)> {
        let own =
            self.settings.tls.iter().map(|tls| (self.settings.card.identity.node, tls.chain()));
        let peers = self.connections.values().filter_map(|connection| match connection.state {
            State::Open(peer) => Some((peer.identity.node, connection.socket.chain())),
            _ => None,
        });
        own.chain(peers).filter_map(|(node, it)| Some((node, NodeCertificate::of(it)?))).collect()
    }

    /// Whether this node's present certificate is revoked, or will be by `pending`.
    pub(crate) fn is_own_revoked(&self, pending: &BTreeSet<Revoked>) -> bool {
        let mut lists = [&self.rights.revoked, pending].into_iter().filter(|list| !list.is_empty());
        let own = || NodeCertificate::of(self.settings.tls.as_ref()?.chain());
        lists.any(|list| own().is_some_and(|own| own.is_in(list)))
    }

    /// The CAs to which a serial number without an issuer refers now; empty for all issuers.
    ///
    /// If this node's own certificate comes from an intermediate CA, others may too. Such a CA is
    /// not among the trusted ones, and its revoked certificates must not count again under a new
    /// root.
    pub(crate) fn present_issuers(&self) -> Vec<String> {
        let Some(tls) = self.settings.tls.as_ref().filter(|tls| tls.is_mutual()) else {
            return Vec::new();
        };
        let trusted = tls.trusted_issuers();
        let is_direct = issuers(tls.chain()).first().is_some_and(|own| trusted.contains(own));
        if is_direct { trusted } else { Vec::new() }
    }

    /// Replaces the list of revocations, and closes the connections that it concerns.
    pub(crate) fn set_revoked(&mut self, revoked: BTreeSet<Revoked>) {
        self.rights.revoked = revoked;
        self.review();
    }

    /// Takes new certificates and secrets, and closes the connections that they would refuse.
    pub(crate) fn reload(&mut self, tls: Option<Tls>, secrets: Secrets) -> Result<(), ReloadError> {
        let mode = |tls: &Option<Tls>| tls.as_ref().map(Tls::verify_mode);
        if mode(&tls) != mode(&self.settings.tls) {
            return Err(ReloadError::NeedsRestart { what: "whether and how TLS is verified" });
        }
        if secrets.are_demanded() != self.settings.secrets.are_demanded() {
            return Err(ReloadError::NeedsRestart { what: "whether a secret is required" });
        }
        let roles = secrets.roles();
        info!(target: AUDIT, ?roles, "certificates and secrets were read again");
        (self.settings.tls, self.settings.secrets) = (tls, secrets);
        self.review();
        Ok(())
    }

    /// Gives a user its rights, by the certificate and the secret that it has shown.
    pub(super) fn issue_pass(&mut self, token: Token) -> Result<Arc<Pass>, RejectReason> {
        let connection = &self.connections[&token];
        let (secret, address) = (connection.secret, connection.socket.whence());
        let role = secret.and_then(|secret| secret.role).unwrap_or(UserRole::Operator);
        let mut caller = Caller::new(&named(secret), &address, role);
        let (mut chain, mut ends_unix_s) = (Vec::new(), u64::MAX);
        if let Some(tls) = self.settings.tls.as_ref().filter(|tls| tls.verifies()) {
            chain = connection.socket.chain().to_vec();
            // The files may have changed since the handshake of TLS began.
            let validity = tls.judge_user(&chain, UnixTime::now());
            ends_unix_s = validity.map_err(|_| RejectReason::NoTls)?.ends_unix_s();
            let info = CertificateInfo::of(&chain[0]).map_err(|_| RejectReason::NoOperator)?;
            // A node asks for the status to learn the list before it joins. A pinned certificate is
            // a node's and an operator's at once.
            let named = info.role.or(info.nodes.first().map(|_| UserRole::Monitor));
            let certified = if tls.is_mutual() { named } else { Some(UserRole::Operator) };
            caller.role = role.min(certified.ok_or(RejectReason::NoOperator)?);
            (caller.name, caller.classes) = (info.name, info.classes);
            (caller.serial, caller.issuers) = (Some(info.serial), issuers(&chain));
        }
        if secret.is_some_and(|secret| !self.settings.secrets.accepts(secret)) {
            return Err(RejectReason::NoSecret);
        }
        if self.rights.has_revoked(&caller) {
            if self.stranger_log.allows(self.now) {
                let (from, serial) = (&caller.address, &caller.serial);
                info!(target: AUDIT, %caller, from, serial, "refused a revoked certificate");
            }
            return Err(RejectReason::Revoked);
        }
        let pass = Arc::new(Pass { caller, ended: OnceLock::new() });
        let issued = &mut self.rights.issued;
        issued.retain(|issued| issued.pass.strong_count() > 0);
        issued.push(Issued { pass: Arc::downgrade(&pass), token, chain, secret, ends_unix_s });
        Ok(pass)
    }

    /// Whether the node at a connection has shown a revoked certificate.
    pub(super) fn is_revoked_node(&self, connection: &Connection) -> bool {
        self.rights.has_revoked_node(connection.socket.chain())
    }

    /// When [`Transport::watch_rights`] is due next.
    pub(super) fn next_look(&self) -> Ticks {
        if self.settings.tls.is_some() { self.rights.look_at } else { NEVER }
    }

    /// Notices changed files and expired certificates.
    pub(super) fn watch_rights(&mut self) {
        let Some(tls) = &mut self.settings.tls else { return };
        let mut is_due = false;
        if self.now >= self.rights.look_at {
            self.rights.look_at = self.now + LOOK_EVERY_MS;
            let now = UnixTime::now();
            tls.refresh(now);
            is_due = self.rights.issued.iter().any(|issued| now.as_secs() > issued.ends_unix_s);
        }
        if is_due || tls.generation() != self.rights.generation {
            self.review();
        }
    }

    /// Judges all open connections by the present files, secrets and revocations.
    fn review(&mut self) {
        self.rights.generation = self.settings.tls.as_ref().map_or(0, Tls::generation);
        if self.settings.tls.as_ref().is_some_and(|tls| self.rights.has_revoked_node(tls.chain())) {
            error!(
                "this node cannot make new connections to peers: its certificate is revoked. \
                 Install a new certificate"
            );
        }
        for mut issued in std::mem::take(&mut self.rights.issued) {
            let Some(pass) = issued.pass.upgrade() else { continue };
            let Err(why) = self.renew(&mut issued, &pass.caller) else {
                self.rights.issued.push(issued);
                continue;
            };
            let Caller { name, address: from, serial, .. } = &pass.caller;
            info!(target: AUDIT, caller = %name, from, serial, "closed a connection: {why}");
            pass.ended.get_or_init(|| why);
            self.close(issued.token);
        }
        let distrusted = |connection: &Connection| {
            let (State::Open(peer) | State::AwaitProof(peer)) = connection.state else {
                return None;
            };
            Some((connection.token, peer.identity.node, self.distrust(connection)?))
        };
        for (token, node, why) in
            self.connections.values().filter_map(distrusted).collect::<Vec<_>>()
        {
            // The other connections of a link end with the first.
            if self.connections.contains_key(&token) {
                info!(target: AUDIT, node = node.0, "closed the connection to a node: {why}");
                self.end(token, &Ended::Distrusted(why));
            }
        }
    }

    /// Judges the evidence for a pass again. The error says why it no longer counts.
    fn renew(&self, issued: &mut Issued, caller: &Caller) -> Result<(), String> {
        if self.rights.has_revoked(caller) {
            return Err(REVOKED.to_owned());
        }
        if issued.secret.is_some_and(|secret| !self.settings.secrets.accepts(secret)) {
            return Err(WITHDRAWN.to_owned());
        }
        if let Some(tls) = self.settings.tls.as_ref().filter(|tls| tls.verifies()) {
            issued.ends_unix_s = tls.judge_user(&issued.chain, UnixTime::now())?.ends_unix_s();
        }
        Ok(())
    }

    /// Why the node at a connection is no longer trusted.
    pub(super) fn distrust(&self, connection: &Connection) -> Option<&'static str> {
        let tls = self.settings.tls.as_ref();
        if self.is_revoked_node(connection) {
            Some(REVOKED)
        } else if connection.secret.is_some_and(|secret| !self.settings.secrets.accepts(secret)) {
            Some(WITHDRAWN)
        } else if tls.is_some_and(|tls| tls.lacks_ca_of(connection.socket.chain())) {
            Some("the CA of its certificate is no longer in ca_file_pem")
        } else {
            None
        }
    }
}

/// The name of a caller that has no certificate.
fn named(secret: Option<Proved>) -> String {
    match secret.map(|secret| secret.role) {
        None => "anonymous".to_owned(),
        Some(None) => "the cluster's secret".to_owned(),
        Some(Some(role)) => format!("the {role}'s secret"),
    }
}
