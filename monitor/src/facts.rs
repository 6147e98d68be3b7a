//! The facts of one moment, from which every reply is made. File names are removed here, before
//! any sentence is built, so no reply can hold one.

use std::io;
use std::time::Duration;

use quorate::{
    ClusterStatus, Database, NodeHealth, Phase, Problem, Statistics, StorageState, printable,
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
        for member in cluster.iter_mut().flat_map(|cluster| &mut cluster.members) {
            clean_address(&mut member.info.addr);
            member.health.iter_mut().for_each(clean_health);
        }
        if let Some(cluster) = &mut cluster {
            cluster.waiting_for.clear(); // free text, which can quote a disk's error
            if cluster.phase == Phase::Ended {
                // Its last view of the other nodes says nothing about their present.
                let own = cluster.node_id;
                cluster.members.retain(|member| member.info.node_id == own);
            }
        }
        let problems = match &cluster {
            Some(cluster) if cluster.phase != Phase::Ended => cluster.problems(),
            _ => health.problems(),
        };
        Self { taken, health, cluster, statistics: database.statistics(), problems }
    }

    /// Why the node cannot commit: a name for labels, and words for people.
    pub(crate) fn obstacle(&self) -> Option<(&'static str, &'static str)> {
        let (health, cluster) = (&self.health, self.cluster.as_ref());
        let lacks_quorum = cluster.is_some_and(|it| it.can_lose().is_none());
        let lacks_leader = cluster.is_some_and(|it| it.leader.is_none());
        Some(match health.phase {
            Phase::Ended => ("ended", "it has left its cluster, and its log says why"),
            Phase::Stopping => ("stopping", "it is stopping"),
            _ if health.ready && !lacks_quorum => return None,
            // A node with a stuck disk denies its quorum too, and the disk is the cause.
            _ if matches!(health.storage, StorageState::Stuck { .. }) => {
                ("storage", "its disk takes nothing")
            }
            _ if lacks_quorum => ("no_quorum", "too few nodes work to make a quorum"),
            _ if lacks_leader && !health.unreachable.is_empty() => {
                ("no_leader", "an election is under way, or its link to the leader is down")
            }
            _ if lacks_leader => ("no_leader", "an election is under way"),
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

fn clean_health(health: &mut NodeHealth) {
    health.name = printable(&health.name).to_string();
    health.version = printable(&health.version).to_string();
    health.misplaced_at.iter_mut().for_each(clean_address);
    if let StorageState::Stuck { reason, .. } = &mut health.storage {
        *reason = system_words(reason);
    }
}

fn clean_address(address: &mut String) {
    let is_path = address.starts_with("unix:") || address.contains('/');
    *address = if is_path { "unix:(hidden)".into() } else { printable(address).to_string() };
}

/// Only the number of a storage error is kept, since its words can name a file.
fn system_words(reason: &str) -> String {
    let number = reason.rsplit_once("(os error ").and_then(|(_, rest)| rest.split_once(')'));
    match number.and_then(|(number, _)| number.parse().ok()) {
        Some(number) => io::Error::from_raw_os_error(number).to_string(),
        None => "the node's log has the reason".to_owned(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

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
