//! Gathers the problems that only this node can see, for its health report.

use quorate_consensus::Identity;
use tracing::warn;

use super::Runtime;
use crate::epoch::Epoch;
use crate::health::{NodeHealth, Warning};
use crate::problem_kind::ProblemKind;

/// The warnings about past events.
#[derive(Debug, Default)]
pub(super) struct Noted {
    while_forming: Option<Warning>,
    dropped_commits: Option<Warning>,
    /// The days that the arbiter's certificate had left when the log last warned of it.
    arbiter_days_left: Option<i64>,
}

impl Runtime {
    /// Shows a warning until the node has a cluster.
    pub(crate) fn warn_until_ready(&mut self, warning: Option<Warning>) {
        self.checkups.noted.while_forming = warning;
    }

    /// Keeps the commits that this node would drop for a newer epoch, or reports their loss.
    pub(super) fn set_aside_before(&mut self, epoch: Epoch) {
        if !self.replica.may_have_more_than(epoch) {
            return;
        }
        if let Some(log_writer) = &self.log_writer {
            return log_writer.set_aside(epoch.counter);
        }
        let text = format!(
            "has no data directory, and discarded its commits up to log index {}, some of which \
             `recover` may have lost. Check the data, then restart the node to clear this warning",
            self.replica.applied()
        );
        warn!("this node {text}");
        self.checkups.noted.dropped_commits = Some(Warning::new(ProblemKind::SetAside, text));
    }

    /// Warns once a day while the arbiter's certificate is due.
    pub(super) fn note_arbiters_certificate(&mut self) {
        if let Some((warning, days_left)) = self.asker.certificate_warning()
            && self.checkups.noted.arbiter_days_left.replace(days_left) != Some(days_left)
        {
            warn!("this node {}", warning.text);
        }
    }

    /// A damaged log is a problem until this node has a leader to get the lost entries from.
    fn damage_warning(&self) -> Option<Warning> {
        let path = self.log_writer.as_ref()?.inspector.damaged_log.as_ref()?;
        let core = self.replica.core()?;
        let is_former = |who: &Identity| who.node == self.own && *who != core.identity();
        if core.leader().is_some() || !core.config().identities().iter().any(is_former) {
            return None;
        }
        let text = format!(
            "has moved its damaged log to {}. It has kept the transactions up to log index {}, and \
             may have lost later ones",
            path.display(),
            self.replica.position().newest?
        );
        Some(Warning::new(ProblemKind::SetAside, text))
    }

    pub(super) fn with_warnings(&self, mut health: NodeHealth) -> NodeHealth {
        let (noted, found) = (&self.checkups.noted, &mut health.warnings);
        found.extend(noted.while_forming.clone().filter(|_| self.stamp.0 == 0));
        found.extend(noted.dropped_commits.clone());
        found.extend(self.damage_warning());
        found.extend(self.replica.memory_warning());
        found.extend(self.clock_warnings());
        found.extend(self.asker.certificate_warning().map(|(warning, _)| warning));
        found.extend(self.runner.overrun().filter(|_| health.hindrance.is_none()));
        let transport = self.transport.as_ref();
        if let Some(why) = transport.and_then(|it| it.tls_failure()) {
            let text = format!("would fail to restart with its current TLS files: {why}");
            found.push(Warning::new(ProblemKind::Restart, text));
        }
        if let Some(node) = transport.and_then(|it| it.foreign_caller()) {
            let text = format!(
                "is listed by node {node} of another cluster, and may have started a second \
                 cluster after losing its data. Compare `quorate status` on both nodes before \
                 changing either"
            );
            found.push(Warning::new(ProblemKind::WrongAddress, text));
        }
        if let Some(log_writer) = &self.log_writer {
            log_writer.inspector.describe(&mut health);
        }
        health
    }
}
