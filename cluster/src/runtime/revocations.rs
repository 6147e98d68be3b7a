//! The cluster's list of revoked certificates: records of an ordinary class, so that logs, images
//! and backups carry them.
//!
//! Records are only ever added, with rising numbers, and the newest about a subject counts. So the
//! listener tells by one lookup whether the list has changed. It looks before the frames of an
//! iteration leave: a node that reports a revocation as applied enforces it already. Closing
//! connections is the transport's job.
//!
//! Records of the kind `issuer` limit the `serial` record that follows them to those CAs. Released
//! nodes skip them, and so refuse that serial number from every CA: too much, but never too little.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::{Duration, Instant};

use quorate_consensus::NodeId;
use quorate_engine::{
    Access, Acknowledge, CommitError, CommitOptions, Connection, Database, Error, Index, Isolation,
    Remedy, SchemaChangeError, Transaction,
};
use quorate_forks::Thread;
use quorate_schema::Value;
use tracing::{error, info};

use super::command::Command;
use super::{Runtime, Shared};
use crate::admin::{AdminAnswer, AdminError};
use crate::epoch::Epoch;
use crate::fresh::{FreshError, Freshness};
use crate::rights::{AUDIT, Caller, REVOKED_CLASS, Revoked};
use crate::status::ClusterStatus;
use crate::transport::NodeCertificate;
use crate::wall_clock::unix_ms;
use crate::wire::READS_ROLES;

/// The members of the class: a stored format.
const MEMBERS: &str = "unsigned<8> number; string kind; string subject; boolean revoked; \
                       string caller; datetime at; unique tree<number> by_number;";
const BY_NUMBER: &str = "by_number";
const ISSUER: &str = "issuer";
const SERIAL: &str = "serial";
const USER: &str = "user";

/// The most records. The listener reads all of them after each change.
const RECORDS_MAX: u64 = 100_000;

/// How often a revocation is tried while other ones, or schema changes, come first.
const ATTEMPTS: usize = 32;

/// How often the request to take a node's vote is repeated.
const DEMOTE_EVERY: Duration = Duration::from_millis(20);

/// How far the listener has read the list. Another epoch may have other records of equal numbers.
#[derive(Default)]
pub(super) struct Revocations {
    connection: Option<Connection>,
    looked_at: (Epoch, Index),
    /// With the number of the newest record.
    enforced: (Epoch, u64),
    is_unreadable: bool,
    /// The requests at this node that may revoke its own certificate, by token. Its peer closes the
    /// link at that commit, so this node may never learn of it.
    pending: BTreeMap<u64, Revoked>,
}

impl Revocations {
    /// A request that was refused has revoked nothing.
    pub(super) fn note_answer(&mut self, token: u64, answer: &AdminAnswer) {
        let AdminAnswer::Refused(why) = answer else { return };
        if !matches!(why, AdminError::TimedOut { .. }) {
            self.pending.remove(&token);
        }
    }

    /// Lets revocations use the reserve: the writer that has filled a database must be revocable.
    pub(super) fn of(database: &Database) -> Self {
        database.add_remedies(REVOKED_CLASS, |writes| {
            writes.iter().all(|it| it.class == REVOKED_CLASS).then_some(Remedy::Operator)
        });
        Self::default()
    }

    /// The list, if it differs from the one that was returned last.
    fn changed(&mut self, database: &Database) -> Result<Option<BTreeSet<Revoked>>, Error> {
        if database.dictionary().class_by_name(REVOKED_CLASS).is_none() {
            return Ok((std::mem::take(&mut self.enforced.1) > 0).then(BTreeSet::new));
        }
        let connection = match &mut self.connection {
            Some(connection) => connection,
            none => none.insert(database.connect_internal()?),
        };
        let tx = connection.begin(Access::ReadOnly, Isolation::Snapshot)?;
        let newest = (self.looked_at.0, newest_number(&tx)?);
        let list = (newest != self.enforced).then(|| read(&tx)).transpose()?;
        self.enforced = newest;
        Ok(list)
    }
}

impl Runtime {
    /// Gives the transport the list, if the visible state has another one.
    pub(super) fn enforce_revocations(&mut self) {
        let verifying = self.transport.as_mut().filter(|it| it.verifies_certificates());
        let Some(transport) = verifying else { return };
        let (database, revocations) = (self.applier.database(), &mut self.revocations);
        let now = (self.stamp.1, database.visible_index());
        if std::mem::replace(&mut revocations.looked_at, now) == now {
            return;
        }
        match revocations.changed(database) {
            Ok(Some(list)) => {
                info!(target: AUDIT, revoked = list.len(), "enforcing a new list of revocations");
                self.asker.trust.lock().revoked.clone_from(&list);
                transport.set_revoked(list);
                self.look_at_own_certificate();
            }
            // The program has closed the database, and the node ends.
            Ok(None) | Err(Error::Connect(_) | Error::Begin(_)) => {}
            Err(why) => {
                if !std::mem::replace(&mut revocations.is_unreadable, true) {
                    error!("new revocations are not enforced: cannot read {REVOKED_CLASS}: {why}");
                }
            }
        }
    }

    /// Keeps a node of a pair from going on by itself with a revoked certificate.
    pub(super) fn look_at_own_certificate(&mut self) {
        let Some(transport) = &self.transport else { return };
        let pending = &mut self.revocations.pending;
        // A node that has a leader and is ready would have learned of the commit.
        if !pending.is_empty() && self.replica.status().ready {
            pending.retain(|token, _| self.admin_requests.is_waiting(*token));
        }
        self.replica.set_revoked(transport.is_own_revoked(&pending.values().cloned().collect()));
    }

    /// Starts a thread that commits a revocation or its end, and answers the request `token`.
    pub(super) fn begin_revocation(
        &mut self,
        token: u64,
        caller: &Caller,
        subject: &Revoked,
        is_revoked: bool,
        is_forced: bool,
    ) -> Result<(), AdminError> {
        let subject = subject.normal().map_err(invalid)?;
        let transport = self.transport.as_ref().ok_or(AdminError::Stopped)?;
        if !transport.verifies_certificates() {
            return Err(invalid(
                "this cluster does not verify certificates. Change the secret instead",
            ));
        }
        if caller.is_meant_by(&subject) && is_revoked {
            return Err(invalid(format!(
                "cannot revoke {subject}, which this request itself uses. Retry with another \
                 operator's certificate"
            )));
        }
        let is_older = |reads| reads != 0 && reads & READS_ROLES == 0;
        if let Some(node) = self.connected.iter().find(|node| is_older(transport.reads(**node))) {
            let what = format!(
                "node {node} runs an older release that does not support revocations. Upgrade it"
            );
            return Err(AdminError::Unsupported { what });
        }
        let (shared, database) = (Arc::clone(&self.shared), self.applier.database().clone());
        let issuers = match &subject {
            Revoked::Issued { issuer, .. } => vec![issuer.clone()],
            Revoked::Serial(_) if is_revoked => transport.present_issuers(),
            _ => Vec::new(),
        };
        let nodes = if is_revoked { transport.node_certificates() } else { vec![] };
        if is_revoked && transport.is_own_revoked(&BTreeSet::from([subject.clone()])) {
            self.revocations.pending.insert(token, subject.clone());
            self.look_at_own_certificate();
        }
        let caller = caller.name.clone();
        let entry = Entry { subject, issuers, nodes, is_revoked, is_forced, caller };
        let commit = move || {
            let answer = entry.commit(&shared, &database).unwrap_or_else(AdminAnswer::Refused);
            shared.tell(Command::AdminDone(token, answer));
        };
        let started = Thread::named("quorate-revoke").spawn(commit);
        started.map(drop).map_err(|why| AdminError::Unsupported {
            what: format!("cannot start a thread: {why}"),
        })
    }
}

/// A record that is to be added.
struct Entry {
    subject: Revoked,
    /// The CAs that a serial number refers to; empty for all.
    issuers: Vec<String>,
    /// The certificates that the quorum may rest on.
    nodes: Vec<(NodeId, NodeCertificate)>,
    is_revoked: bool,
    is_forced: bool,
    caller: String,
}

impl Entry {
    /// A repeated revocation is committed again, which tells anew which nodes have it.
    fn commit(&self, shared: &Shared, database: &Database) -> Result<AdminAnswer, AdminError> {
        let mut connection = database.connect_internal().map_err(|_| AdminError::Stopped)?;
        for _ in 0..ATTEMPTS {
            let fresh = shared.fresh(Freshness::Linearizable, None);
            fresh.map_err(|error| match error {
                FreshError::NoQuorum { reason } => {
                    AdminError::NoQuorum { reason: reason.to_string() }
                }
                other => AdminError::NoQuorum { reason: other.to_string() },
            })?;
            if database.dictionary().class_by_name(REVOKED_CLASS).is_none() {
                self.expect_sense(&BTreeSet::new())?;
                self.keep_quorum(shared, &BTreeSet::new())?;
                create_class(shared, database)?;
                continue;
            }
            let tx = connection.begin(Access::ReadWrite, Isolation::Snapshot).map_err(invalid)?;
            // Concurrent revocations conflict, so each check counts those before it.
            self.keep_quorum(shared, &read(&tx).map_err(invalid)?)?;
            self.insert(&tx)?;
            let options = CommitOptions::default().acknowledge(Acknowledge::AllLive);
            let (index, confirmed) = match tx.commit_with(options) {
                Ok(committed) => (committed.index, committed.applied_by.unwrap_or_default()),
                Err(CommitError::NotEverywhere { index, missing }) => {
                    let members = shared.status().map(|status| status.members).unwrap_or_default();
                    let live = members.iter().filter(|it| it.connected).map(|it| it.info.node_id.0);
                    (index, live.filter(|node| !missing.contains(node)).collect())
                }
                Err(error) if error.is_retryable() => continue,
                Err(CommitError::NoQuorum { reason }) => {
                    return Err(AdminError::NoQuorum { reason });
                }
                Err(CommitError::InDoubt(_)) => {
                    let limit_ms = shared.limits.wait.as_millis() as u64;
                    return Err(AdminError::TimedOut { limit_ms });
                }
                Err(error) => return Err(invalid(error)),
            };
            let done = if self.is_revoked { "revoked" } else { "reinstated" };
            info!(target: AUDIT, caller = %self.caller, "{} is {done}", self.subject);
            let nodes = shared.nodes().into_iter().map(|node| node.node_id);
            let missing = nodes.filter(|NodeId(node)| !confirmed.contains(node)).collect();
            return Ok(AdminAnswer::rights_changed(index, missing));
        }
        Err(AdminError::Busy)
    }

    fn expect_sense(&self, list: &BTreeSet<Revoked>) -> Result<(), AdminError> {
        if self.is_revoked || list.iter().any(|stored| self.subject.takes_back(stored)) {
            return Ok(());
        }
        Err(invalid(format!("{} is not revoked", self.subject)))
    }

    /// Refuses to cut off a node that the quorum needs. A node of a pair first loses its vote.
    fn keep_quorum(&self, shared: &Shared, list: &BTreeSet<Revoked>) -> Result<(), AdminError> {
        let own = BTreeSet::from([self.subject.clone()]);
        if !self.nodes.iter().any(|(_, shown)| shown.is_in(&own)) {
            return Ok(());
        }
        let status = shared.status().ok_or(AdminError::Stopped)?;
        // A link keeps the certificate that it began with. A peer that reports other dates has a
        // new one, and connects again at once.
        let is_renewed = |node: NodeId, shown: &NodeCertificate| {
            let member = status.members.iter().find(|member| member.info.node_id == node);
            let present = member.and_then(|member| member.health.as_ref()?.certificates.first());
            let dates = (shown.info.begins_unix_s, shown.info.ends_unix_s);
            present.is_some_and(|it| (it.begins_unix_s, it.ends_unix_s) != dates)
        };
        let lost = self.nodes.iter().filter(|(node, shown)| {
            (shown.is_in(&own) || shown.is_in(list)) && !is_renewed(*node, shown)
        });
        let lost: Vec<NodeId> = lost.map(|(node, _)| *node).collect();
        let shortfall = status.shortfall_without(&lost).filter(|_| !lost.is_empty());
        if let Some(shortfall) = shortfall.filter(|_| !self.is_forced) {
            return Err(AdminError::WouldLoseQuorum(shortfall));
        }
        let Some(node) = other_of_pair(&status, &lost) else { return Ok(()) };
        demote(shared, node).or_else(|error| if self.is_forced { Ok(()) } else { Err(error) })
    }

    fn insert(&self, tx: &Transaction<'_>) -> Result<(), AdminError> {
        self.expect_sense(&read(tx).map_err(invalid)?)?;
        let newest = newest_number(tx).map_err(invalid)?;
        if newest >= RECORDS_MAX {
            return Err(invalid(format!(
                "the revocation list is full ({RECORDS_MAX} entries). Replace the CA"
            )));
        }
        let kind = if matches!(self.subject, Revoked::User(_)) { USER } else { SERIAL };
        let subject = self.subject.subject();
        let issuers = self.issuers.iter().map(|issuer| (ISSUER, issuer));
        let mut records = (newest + 1..).zip(issuers.chain([(kind, subject)]));
        records.try_for_each(|(number, (kind, subject))| self.add(tx, number, kind, subject))
    }

    fn add(
        &self,
        tx: &Transaction<'_>,
        number: u64,
        kind: &str,
        subject: &str,
    ) -> Result<(), AdminError> {
        let values = [
            ("number", Value::Unsigned(number)),
            ("kind", kind.into()),
            ("subject", subject.into()),
            ("revoked", Value::Boolean(self.is_revoked)),
            ("caller", self.caller.as_str().into()),
            ("at", Value::DateTime((unix_ms() as i64).saturating_mul(1_000_000))),
        ];
        tx.insert_values(REVOKED_CLASS, &values).map(drop).map_err(invalid)
    }
}

/// The one voter of a pair that is `lost`, unless that is this node: without its vote it would
/// never learn the outcome of the commit. It is kept from claiming instead.
fn other_of_pair(status: &ClusterStatus, lost: &[NodeId]) -> Option<NodeId> {
    status.arbiter()?;
    let voters = status.members.iter().filter(|it| it.info.qrank > 0).map(|it| it.info.node_id);
    let (lost, kept): (Vec<_>, Vec<_>) = voters.partition(|node| lost.contains(node));
    (lost.len() == 1 && kept.len() == 1).then(|| lost[0]).filter(|node| *node != status.node_id)
}

/// Waits until the node has no vote. Beside an older release it keeps the vote.
fn demote(shared: &Shared, node: NodeId) -> Result<(), AdminError> {
    let deadline = Instant::now() + shared.limits.wait / 2;
    while shared.demote(node) {
        let members = shared.status().ok_or(AdminError::Stopped)?.members;
        if members.iter().all(|member| member.info.node_id != node || member.rank == 0) {
            break;
        }
        if Instant::now() >= deadline {
            let reason = format!(
                "node {node} has not given up its vote. Check the connection between the two \
                 nodes, and retry"
            );
            return Err(AdminError::NoQuorum { reason });
        }
        shared.pause(DEMOTE_EVERY);
    }
    Ok(())
}

/// Tries once to add the class. The caller looks whether it is there.
fn create_class(shared: &Shared, database: &Database) -> Result<(), AdminError> {
    let from = database.dictionary();
    let to = from.including(&format!("class {REVOKED_CLASS} {{ {MEMBERS} }};")).map_err(invalid)?;
    let wanted = from.changed_to(&to, getrandom::u64().map_err(invalid)?);
    let wanted = wanted
        .ok_or_else(|| invalid("the schema cannot hold another class for the revocation list"))?;
    match shared.change_schema(from, wanted, None) {
        Ok(_) | Err(SchemaChangeError::Stale) => Ok(()),
        Err(error) => Err(invalid(format!("cannot create the revocation list: {error}"))),
    }
}

fn newest_number(tx: &Transaction<'_>) -> Result<u64, Error> {
    let newest = tx.cursor(REVOKED_CLASS, BY_NUMBER)?.last();
    let number = newest.map(|(_, record)| record.value("number")).transpose()?;
    Ok(if let Some(Value::Unsigned(number)) = number { number } else { 0 })
}

fn read(tx: &Transaction<'_>) -> Result<BTreeSet<Revoked>, Error> {
    let (mut list, mut issuers) = (BTreeSet::<Revoked>::new(), Vec::new());
    for (_, record) in tx.cursor(REVOKED_CLASS, BY_NUMBER)?.rows() {
        let (Value::Text(kind), Value::Text(subject)) =
            (record.value("kind")?, record.value("subject")?)
        else {
            continue;
        };
        if kind == ISSUER {
            issuers.push(subject);
            continue;
        }
        let issuers = std::mem::take(&mut issuers);
        let issued = |issuer| Revoked::Issued { issuer, serial: subject.clone() };
        let subjects = match kind.as_str() {
            SERIAL if issuers.is_empty() => vec![Revoked::Serial(subject)],
            SERIAL => issuers.into_iter().map(issued).collect(),
            USER => vec![Revoked::User(subject)],
            _ => continue,
        };
        if record.value("revoked")? == Value::Boolean(false) {
            subjects.iter().for_each(|subject| take_back(&mut list, subject));
        } else {
            list.extend(subjects);
        }
    }
    Ok(list)
}

fn take_back(list: &mut BTreeSet<Revoked>, subject: &Revoked) {
    list.remove(subject);
    list.remove(&subject.of_any_issuer());
    if let Revoked::Serial(serial) = subject {
        list.retain(|it| !matches!(it, Revoked::Issued { serial: other, .. } if other == serial));
    }
}

fn invalid(what: impl ToString) -> AdminError {
    AdminError::Invalid { what: what.to_string() }
}
