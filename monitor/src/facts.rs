//! The facts of one moment, from which every reply is made. File names are removed here, before
//! any sentence is built, so no reply can hold one.

use std::io;
use std::time::Duration;

use quorate::released_texts::{end_of_detail, os_errors};
use quorate::{
    ClusterStatus, Database, Expiry, NodeHealth, NodeId, Opening, Phase, Problem, ProblemKind,
    Statistics, StorageState, printable,
};

pub(crate) struct Facts {
    /// When they were taken, counted from the monitor's start.
    pub(crate) taken: Duration,
    pub(crate) health: NodeHealth,
    /// None for a database alone.
    pub(crate) cluster: Option<ClusterStatus>,
    pub(crate) statistics: Statistics,
    pub(crate) problems: Vec<Problem>,
}

/// The facts of a monitor that has no database.
pub(crate) struct Absence {
    pub(crate) reason: String,
    /// The database's name and the node, while an `open` is under way.
    pub(crate) identity: Option<(String, NodeId)>,
    /// The report of a node that waits for its cluster.
    pub(crate) health: Option<NodeHealth>,
    pub(crate) problems: Vec<Problem>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Verdict {
    Ok,
    /// The node can commit, and there is a problem.
    Degraded,
    /// The node cannot commit.
    Down,
}

impl Facts {
    /// Blocks until the node's listener has answered.
    pub(crate) fn of(database: &Database, taken: Duration) -> Self {
        let mut cluster = database.cluster_status();
        let own = cluster.as_ref().and_then(ClusterStatus::health).cloned();
        let mut health = own.unwrap_or_else(|| database.health());
        clean_health(&mut health);
        if let Some(cluster) = &mut cluster {
            clean_status(cluster);
            if cluster.phase == Phase::Ended {
                // Its last view of the other nodes says nothing about their present.
                let own = cluster.node_id;
                cluster.members.retain(|member| member.info.node_id == own);
            }
        }
        let problems = match &cluster {
            Some(cluster) if cluster.phase != Phase::Ended => cluster.problems(),
            // That the node has stopped is reported as its obstacle.
            _ => health
                .problems()
                .into_iter()
                .filter(|it| it.kind != ProblemKind::NotReady)
                .collect(),
        };
        Self { taken, health, cluster, statistics: database.statistics(), problems }
    }

    /// Why the node cannot commit: a name for labels, and words for people.
    pub(crate) fn obstacle(&self) -> Option<(&'static str, &'static str)> {
        let (health, cluster) = (&self.health, self.cluster.as_ref());
        let lacks_quorum = cluster.is_some_and(|it| it.can_lose().is_none());
        let lacks_leader = cluster.is_some_and(|it| it.leader.is_none());
        Some(match health.phase {
            Phase::Ended => ("ended", "it has left its cluster (see its log for the reason)"),
            Phase::Stopping => ("stopping", "it is stopping"),
            _ if health.ready && !lacks_quorum => return None,
            // A node with a stuck disk denies its quorum too, and the disk is the cause.
            _ if matches!(health.storage, StorageState::Stuck { .. }) => {
                ("storage", "it cannot write to its disk")
            }
            _ if health.is_stalled => ("stalled", "its commits make no progress"),
            _ if lacks_quorum && health.certificates.iter().any(Expiry::has_expired) => {
                ("no_quorum", "its certificate has expired, and too few nodes are reachable")
            }
            _ if lacks_quorum => ("no_quorum", "too few nodes are working to form a quorum"),
            _ if lacks_leader && !health.unreachable.is_empty() => {
                ("no_leader", "an election is in progress, or the leader is unreachable")
            }
            _ if lacks_leader => ("no_leader", "an election is in progress"),
            _ => ("catching_up", "it is catching up with the other nodes"),
        })
    }

    pub(crate) fn verdict(&self) -> Verdict {
        match self.obstacle() {
            Some(_) => Verdict::Down,
            None if self.problems.is_empty() => Verdict::Ok,
            None => Verdict::Degraded,
        }
    }

    /// None for a database alone, and while the cluster commits nothing.
    pub(crate) fn can_lose(&self) -> Option<u32> {
        self.cluster.as_ref().filter(|it| it.phase != Phase::Ended)?.can_lose()
    }
}

impl Absence {
    /// `reason` counts unless an `open` is under way.
    pub(crate) fn new(opening: Option<Opening>, reason: &str) -> Self {
        let Some(mut opening) = opening else {
            return Self { reason: reason.into(), identity: None, health: None, problems: vec![] };
        };
        for waiting in &mut opening.waiting_for {
            clean_address(&mut waiting.addr);
            clean_reason(&mut waiting.why);
            waiting.signs.must_connect_to.iter_mut().for_each(clean_address);
        }
        opening.status.iter_mut().for_each(clean_status);
        let mut problems = opening.status.as_ref().map_or(Vec::new(), ClusterStatus::problems);
        // The other problems are those of any start, and their advice would be too early.
        problems.retain(|it| {
            matches!(
                it.kind,
                ProblemKind::Storage | ProblemKind::Certificate | ProblemKind::Restart
            )
        });
        Self {
            reason: opening.to_string(),
            identity: Some((printable(&opening.name).into_owned(), opening.node)),
            health: opening.status.as_ref().and_then(ClusterStatus::health).cloned(),
            problems,
        }
    }
}

fn clean_status(status: &mut ClusterStatus) {
    for member in &mut status.members {
        clean_address(&mut member.info.addr);
        member.health.iter_mut().for_each(clean_health);
    }
    status.waiting_for.iter_mut().for_each(|(_, why)| clean_reason(why));
}

/// A reason to wait may hold a socket's address, or the error of a disk or a socket, which can name
/// a file. Sentences that follow the brackets around it are kept.
fn clean_reason(reason: &mut String) {
    if let (Some(first), Some(last)) = (reason.find('/'), reason.rfind('/')) {
        let (cause, advice) = reason.split_at(end_of_detail(reason, last));
        *reason = without_path(cause, first) + advice;
    }
    *reason = printable(reason.trim_start()).into_owned();
}

/// A path may have spaces and punctuation, so all text is dropped from where it may begin.
fn without_path(cause: &str, slash: usize) -> String {
    let before = &cause[..slash];
    let start = before[..before.find([':', '(']).unwrap_or(0)].trim_end();
    if os_errors(cause).next().is_some() {
        return format!("{start}: {}", system_words(cause));
    }
    let Some((start, _)) = before.split_once("unix:") else {
        return format!("{start} (the node's log has the details)");
    };
    let quote = if start.matches('`').count() % 2 == 1 { "`" } else { "" };
    let bracket = if start.matches('(').count() > start.matches(')').count() { ")" } else { "" };
    format!("{start}unix:(hidden){quote}{bracket}")
}

fn clean_health(health: &mut NodeHealth) {
    for guest in &mut health.guest_list {
        clean_address(&mut guest.address);
        guest.name = printable(&guest.name).to_string();
    }
    health.statement_list.iter_mut().for_each(|statement| clean_address(&mut statement.client));
    health.name = printable(&health.name).to_string();
    health.version = printable(&health.version).to_string();
    health.misplaced_at.iter_mut().for_each(clean_address);
    health.warnings.iter_mut().for_each(|warning| hide_paths(&mut warning.text));
    if let Some(arbiter) = &mut health.arbiter {
        arbiter.address.iter_mut().for_each(clean_address);
        arbiter.trouble.iter_mut().for_each(hide_paths);
    }
    if !health.storage.has_lost_files()
        && let StorageState::Stuck { reason, .. } = &mut health.storage
    {
        *reason = system_words(reason);
    }
}

fn hide_paths(text: &mut String) {
    if let Some(slash) = text.find('/') {
        text.truncate(text[..slash].rfind(' ').unwrap_or(0));
        text.push_str(" ... (`quorate status` has the path and the next step)");
    }
}

fn clean_address(address: &mut String) {
    let is_path = address.starts_with("unix:") || address.contains('/');
    *address = if is_path { "unix:(hidden)".into() } else { printable(address).to_string() };
}

/// Only the number of a storage error is kept, since its words can name a file.
fn system_words(reason: &str) -> String {
    match os_errors(reason).last() {
        Some(number) => io::Error::from_raw_os_error(number).to_string(),
        None => "the node's log has the reason".to_owned(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_reason_to_wait_loses_the_part_that_names_a_file() {
        let cleaned = |reason: &str| {
            let mut reason = reason.to_owned();
            clean_reason(&mut reason);
            reason
        };
        assert_eq!(cleaned("not connected (refused)"), "not connected (refused)");
        for reason in ["not connected (no my file/0)", "not connected: /srv/a (b)"] {
            assert_eq!(cleaned(reason), "not connected (the node's log has the details)");
        }
        assert_eq!(cleaned("secret/file"), "(the node's log has the details)");
        let full = io::Error::from_raw_os_error(28);
        assert_eq!(cleaned(&format!("its disk: my dir/log: {full}")), format!("its disk: {full}"));
        assert_eq!(
            cleaned("a decision: commits may be missing. Run `recover --from unix:/my dir/0`"),
            "a decision: commits may be missing. Run `recover --from unix:(hidden)`"
        );
        assert_eq!(
            cleaned("not connected (it must connect to unix:/a). b/c d). Start it"),
            "not connected (it must connect to unix:(hidden)). Start it"
        );
    }

    #[test]
    fn a_storage_error_keeps_only_the_words_of_the_system() {
        let full = io::Error::from_raw_os_error(28).to_string();
        assert_eq!(system_words(&format!("writing /srv/<script>/log/1: {full}")), full);
        assert_eq!(system_words(&format!("/srv/(os error 5)/log: {full}; retrying")), full);
        for reason in ["/srv/secret is short", "(os error /srv/secret)", "(os error 99999999999)"] {
            assert_eq!(system_words(reason), "the node's log has the reason");
        }
    }
}
