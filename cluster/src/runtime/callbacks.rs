//! The loop's side of the program's callbacks: it has events for the notify callback and questions
//! for the quorum callback. The thread in [`delivery`](super::delivery) calls both.

use std::sync::Arc;

use quorate_consensus::{NodeId, Ticks};
use tracing::{info, warn};

use super::command::Command;
use super::delivery::{Callbacks, Delivery};
use super::shared::Shared;
use super::{LOG, Runtime};
use crate::event::ClusterEvent;
use crate::event::NodeInfo;
use crate::params::Checked;

/// The newest question to the quorum callback, and the callback's last verdict.
#[derive(Debug)]
pub(super) struct Question {
    /// The number of the newest question.
    round: u64,
    /// When the answer is late; `None` once it is there, or its lateness was reported.
    pub(super) late_at: Option<Ticks>,
    limit_ms: Ticks,
    pub(super) vetoed: bool,
}

impl Question {
    pub(super) fn new(limit_ms: Ticks) -> Self {
        Self { round: 0, late_at: None, limit_ms, vetoed: false }
    }

    /// Takes the callback's answer to question `round`. True if it changes the verdict.
    pub(super) fn answered(&mut self, round: u64, allowed: bool) -> bool {
        if round != self.round {
            return false; // a newer question is on its way
        }
        self.late_at = None;
        if self.vetoed != allowed {
            return false; // nothing new
        }
        self.vetoed = !allowed;
        true
    }

    /// Reports an answer that is late, once.
    pub(super) fn tick(&mut self, now: Ticks) {
        if self.late_at.is_some_and(|late_at| now >= late_at) {
            self.late_at = None;
            warn!(
                target: LOG,
                limit_ms = self.limit_ms,
                vetoed = self.vetoed,
                "the quorum callback has not returned in time. Its last result applies until it \
                 does"
            );
        }
    }
}

/// Starts the thread that calls the callbacks, if the program gave any.
pub(super) fn start_delivery(
    checked: &Checked,
    shared: &Arc<Shared>,
) -> std::io::Result<Option<Delivery>> {
    let params = checked.params();
    if params.quorum_callback.is_none() && params.notify_callback.is_none() {
        return Ok(None);
    }
    let callbacks = Callbacks {
        own: checked.own(),
        notify: params.notify_callback.clone(),
        quorum: params.quorum_callback.clone(),
    };
    let inbox = Arc::clone(shared);
    let verdict = move |round, allowed| inbox.tell(Command::Verdict { round, allowed });
    Delivery::start(callbacks, verdict).map(Some)
}

impl Runtime {
    /// Logs an event and passes it on to the notify callback.
    pub(super) fn event(&mut self, event: ClusterEvent) {
        self.audit(&event);
        match &event {
            ClusterEvent::StateTransfer { done_bytes, total_bytes, .. } => {
                let is_under_way = done_bytes < total_bytes && self.replica.headway().is_some();
                self.arrived = is_under_way.then_some((*done_bytes, *total_bytes));
            }
            ClusterEvent::QuorumLost(reason) => {
                warn!(target: LOG, node = self.own.0, %reason, "commits are refused here");
            }
            ClusterEvent::QuorumGained(reason) => {
                info!(target: LOG, node = self.own.0, %reason, "this node can commit");
            }
            ClusterEvent::Diverged(node) => {
                let (node, diverged) = (self.own.0, node.0);
                warn!(
                    target: LOG,
                    node,
                    diverged,
                    "a node's data has diverged from that of a quorum"
                );
            }
            _ => info!(target: LOG, node = self.own.0, ?event, "cluster event"),
        }
        if let Some(delivery) = &self.delivery {
            let about = self.about(&event);
            delivery.notify(event, about);
        }
    }

    /// The node that an event is about, even if it was removed; this node if the event names none.
    fn about(&self, event: &ClusterEvent) -> NodeInfo {
        let node = event.node().unwrap_or(self.own);
        let former = || self.former.iter().find(|info| info.node_id == node);
        let unknown = || NodeInfo::new(node, String::new(), 0);
        self.node_info(node).or_else(former).cloned().unwrap_or_else(unknown)
    }

    /// Asks the quorum callback about the nodes that are connected now.
    pub(super) fn ask(&mut self, now: Ticks) {
        let Some(delivery) = self.delivery.as_ref().filter(|_| self.has_quorum_callback) else {
            return;
        };
        let info = |node: &NodeId| self.node_info(*node).cloned();
        let neighbours = self.connected.iter().filter_map(info).collect();
        self.question.round += 1;
        self.question.late_at = Some(now + self.question.limit_ms);
        delivery.ask(self.question.round, neighbours);
    }
}
