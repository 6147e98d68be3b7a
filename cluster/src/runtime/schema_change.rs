//! A schema change in a cluster, as the thread that waits for it sees it: one of the node's
//! program, or one that works for a guest. The listener must never call these functions.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

use quorate_engine::{
    CommitPath as _, Database, Index, SchemaChangeError, Unwritten, dictionary_digest,
};
use quorate_schema::{ClassId, Dictionary};

use super::Shared;
use crate::fresh::Freshness;
use crate::replica::{ChangeRequest, Progress, expect_applications_kept};
use crate::status::ClusterMember;
use crate::wire::guest::Change;

/// How long a node waits for its change to be applied, without the time of its preparation.
const WAIT: Duration = Duration::from_secs(120);

/// The request has no id, so it is repeated at this interval in case a leader or a link lost it.
const REPEAT: Duration = Duration::from_secs(1);

/// While a change is prepared, its caller pauses for a twentieth of the time so far, and for no
/// longer than this: a look after every commit would slow the commits down.
const PAUSE_MAX: Duration = Duration::from_millis(20);

impl Shared {
    /// Changes `from` into `wanted`, which has the form in which it is stored. Blocks until the
    /// change is visible here.
    pub(crate) fn change_schema(
        &self,
        from: &Dictionary,
        wanted: Dictionary,
        condition: Option<Unwritten>,
    ) -> Result<Index, SchemaChangeError> {
        let has_older = !self.may_send_autoids();
        // An older leader ignores such a request.
        if has_older && condition.is_some() {
            return Err(unavailable("a node runs an older release; upgrade it".into()));
        }
        // A served node also asks whether any other has an application, which needs their reports.
        if !self.is_served.load(Ordering::Relaxed) {
            expect_applications_kept(from, &wanted)?;
        }
        // An older node knows the thing by its first name only. If it dropped the thing and made
        // another of that name, the new name would pass to that one.
        if has_older && from.has_renames_in(&wanted) {
            return Err(unavailable(
                "a node runs version 0.1.0, which does not support renaming. Upgrade it".into(),
            ));
        }
        in_cluster(self, &Arc::new(ChangeRequest::new(dictionary_digest(from), wanted, condition)))
    }

    /// Makes a guest's change. If the guest has asked another node before, and the change is made,
    /// this succeeds too.
    pub(super) fn change_schema_for_guest(
        &self,
        database: &Database,
        change: &Change,
    ) -> Result<Index, SchemaChangeError> {
        let unreadable = || SchemaChangeError::Unsupported {
            reason: "the node cannot read the new schema. Run the same version on the guest and \
                     the node"
                .to_owned(),
        };
        let wanted = Dictionary::parse(&change.ddl).map_err(|_| unreadable())?;
        let condition =
            change.unwritten.map(|(class, since)| Unwritten::new(ClassId(class), since));
        expect_quorum(self)?;
        let from = database.dictionary();
        if dictionary_digest(from) == change.from {
            return self.change_schema(from, wanted, condition);
        }
        match self.change(&Arc::new(ChangeRequest::new(change.from, wanted, condition)), false) {
            Some(Progress::Done(index)) => {
                self.await_leases(index);
                Ok(index)
            }
            Some(_) => Err(SchemaChangeError::Stale),
            None => Err(unavailable("the node has stopped".into())),
        }
    }
}

pub(crate) fn unavailable(reason: String) -> SchemaChangeError {
    SchemaChangeError::Unavailable { reason }
}

/// So a node in a minority is refused rather than left in doubt. It has the newest schema then.
fn expect_quorum(shared: &Shared) -> Result<Index, SchemaChangeError> {
    shared.fresh(Freshness::Linearizable, None).map_err(|error| unavailable(error.cause()))
}

fn in_cluster(shared: &Shared, request: &Arc<ChangeRequest>) -> Result<Index, SchemaChangeError> {
    expect_quorum(shared)?;
    if request.drops {
        all_can_drop(shared)?;
    }
    let in_doubt = |reason: &str| SchemaChangeError::InDoubt { reason: reason.to_owned() };
    let (start, mut asked_at) = (Instant::now(), None::<Instant>);
    let mut waits_since = start;
    while waits_since.elapsed() < WAIT {
        let asks = asked_at.is_none_or(|at| at.elapsed() >= REPEAT);
        match shared.change(request, asks) {
            Some(Progress::Done(index)) => {
                let visible = shared.fresh(Freshness::AtLeast(index), None);
                visible.map_err(|error| in_doubt(&error.cause()))?;
                shared.await_leases(index);
                return Ok(index);
            }
            Some(Progress::Refused(error)) => return Err(error),
            Some(Progress::Open(applied)) => {
                asked_at = if asks { Some(Instant::now()) } else { asked_at };
                // Only a new log index can change the answer. Without one, the request is repeated.
                let _ = shared.fresh(Freshness::AtLeast(applied.next()), Some(REPEAT));
            }
            Some(Progress::Preparing) => {
                asked_at = if asks { Some(Instant::now()) } else { asked_at };
                waits_since = Instant::now();
                std::thread::park_timeout(PAUSE_MAX.min(start.elapsed() / 20));
            }
            None if asked_at.is_none() => return Err(unavailable("the node has stopped".into())),
            None => return Err(in_doubt("the node stopped while the change was in progress")),
        }
    }
    Err(in_doubt("no leader applied it within two minutes; see the log of the leader"))
}

/// A node of the first release cannot read a schema that drops something, and would end. Nodes that
/// report their health run a later release.
fn all_can_drop(shared: &Shared) -> Result<(), SchemaChangeError> {
    let status = shared.status().ok_or_else(|| unavailable("the node has stopped".into()))?;
    // Health queries are sent only to nodes that understand them.
    let is_later = |member: &&ClusterMember| {
        member.connected && (member.health.is_some() || member.silent_for.is_some())
    };
    match status.members.iter().find(|member| !is_later(member)) {
        None => Ok(()),
        Some(member) => Err(unavailable(format!(
            "dropping needs every node, and node {} is unreachable or runs the first release. \
             Start or upgrade it",
            member.info.node_id
        ))),
    }
}
