//! What operators see of a pair: who goes on alone, why a failure would not be survived, and why
//! this node does not go on. Must never change the pair.

use quorate_consensus::{NodeId, Ticks};
use quorate_engine::message::Message;

use super::super::node::Node;
use super::super::register::Found;
use super::super::view::{View, log_end};
use super::hold::{Hold, meets_peer};
use super::{
    Pairing, awaits_peer, could_go_alone, has_silent_peer, is_paired, peer, report_of,
    winner_elsewhere,
};
use crate::health::ArbiterStatus;
use crate::logging::{info, warn};
use crate::rights::AUDIT;

/// A state that passes by itself is shown only once it has lasted this long, ms.
const LASTING_MS: Ticks = 3_000;

/// Why the arbiter would not let this node go on.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Trouble {
    Unreachable,
    NotSet,
    NotSetAt(NodeId),
    OtherAt(NodeId),
    NoPair,
    Older(NodeId),
    Revoked,
    NotRegistered,
}

/// The state that the status shows, and that the log has told of.
#[derive(Debug, Default)]
pub(super) struct Shown {
    /// The node that goes on alone, and since when this process knows that.
    alone: Option<(NodeId, Ticks)>,
    /// The present trouble, and since when.
    trouble: Option<(Trouble, Ticks)>,
    logged: Option<Trouble>,
    was_ready: bool,
}

impl Shown {
    fn lasting_trouble(&self, now: Ticks) -> Option<Trouble> {
        let (trouble, since) = self.trouble?;
        (trouble == Trouble::Unreachable || now >= since + LASTING_MS).then_some(trouble)
    }
}

impl Pairing {
    /// This node's part of the status; none if neither it nor its cluster has an arbiter.
    pub(crate) fn status(&self, view: &View<'_>) -> Option<ArbiterStatus> {
        let View { node, core, .. } = *view;
        let shown = &self.shown;
        let since_unix_ms = |(alone, noticed_at): (NodeId, Ticks)| {
            let record = node.register.own();
            let won = record.filter(|it| it.round.winner.is_some_and(|who| who.node == alone));
            let stored = won.and_then(|it| it.since_unix_s).map(|s| 1000 * u64::from(s));
            stored.or_else(|| node.register.unix_ms(noticed_at))
        };
        is_paired(node, core).then(|| ArbiterStatus {
            address: None,
            is_ready: is_covered(view),
            alone: shown.alone.map(|(alone, _)| alone),
            alone_since_unix_ms: shown.alone.and_then(since_unix_ms),
            trouble: shown
                .lasting_trouble(node.now)
                .map(|trouble| describe(node, trouble, shown.alone.is_some())),
        })
    }

    /// The reason for a node of a pair that has no quorum, if it concerns the arbiter.
    pub(crate) fn why_not_alone(&self, view: &View<'_>) -> Option<Message> {
        let View { node, core, .. } = *view;
        let register = &node.register;
        let is_involved = core.config().arbiter.is_some() || self.is_held();
        if !is_involved || core.connected_quorum() && !register.is_set {
            return None;
        }
        let failure = register.failure.as_deref().unwrap_or("no answer yet");
        let hold = self.hold;
        let recover = "Only if it is permanently lost, use `recover`, which loses those commits";
        let why = if matches!(register.found, Found::Later(_)) || hold == Some(Hold::Recovered) {
            Message::new("`recover` has run on the other node, so this node's data is outdated")
                .advise("Start that node or repair the network, so that this node can rejoin")
        } else if has_missed_end(view) {
            Message::new(
                "the arbiter shows that the pair was ended by commits that this node lacks",
            )
            .advise("Start the other node or repair the network")
            .advise(recover)
        } else if hold == Some(Hold::Outdated) {
            Message::new(
                "the arbiter shows that the pair has newer commits than this node, whose data \
                 directory may be an old copy",
            )
            .advise("Start the other node")
            .advise(recover)
        } else if hold.is_some() && meets_peer(view) {
            Message::new(format!(
                "the other node may have newer commits than this node restarted with, and the \
                 arbiter is unavailable ({failure})"
            ))
            .advise("Start the arbiter")
        } else if hold.is_some() {
            Message::new(format!(
                "this node ran without the other node before it restarted, and has reached neither \
                 that node nor the arbiter since ({failure})"
            ))
            .advise("Start either of them")
        } else if let Some((winner, _)) = self.shown.alone {
            Message::new(format!("node {winner} continued by itself and may have newer commits"))
                .advise("Start it or repair the network")
                .advise(recover)
        } else {
            let peer =
                peer(view).filter(|_| !core.connected_quorum() || has_silent_peer(view))?.node;
            let logged = core.config().arbitration()?.register;
            let (cause, step) = match register.own().filter(|_| register.failure.is_none()) {
                _ if !register.is_set => {
                    ("this node has no `arbiter` setting".into(), " or set `arbiter`")
                }
                None => (format!("the arbiter is unavailable ({failure})"), " or the arbiter"),
                Some(record) if record.round.register == logged => return None,
                Some(_) => (
                    "the arbiter is new or has lost its record of this pair".into(),
                    ". Only if it is permanently lost, use `recover`, which loses any commits that \
                     this node lacks",
                ),
            };
            Message::new(format!("node {peer} is not connected, and {cause}"))
                .advise(format!("Start node {peer}{step}"))
        };
        Some(why)
    }

    /// Notes the present state, and logs what has changed.
    pub(super) fn show(&mut self, view: &View<'_>) {
        let View { node, core, .. } = *view;
        let config = core.config();
        let alone = config.sole_voter().filter(|_| config.arbiter.is_some() && awaits_peer(view));
        let alone = winner_elsewhere(view).or(alone).map(|who| who.node);
        let is_ready = is_covered(view);
        let trouble = trouble(view, alone.is_some() || is_ready);
        let (now, own, shown) = (node.now, node.identity().node.0, &mut self.shown);
        if shown.alone.map(|(alone, _)| alone) != alone {
            shown.alone = alone.map(|alone| (alone, now));
            if let Some(alone) = alone {
                let text = "The pair cannot survive another failure until the other node is back";
                warn!(node = own, "node {alone} continues by itself. {text}");
            }
        }
        if shown.trouble.map(|(trouble, _)| trouble) != trouble {
            shown.trouble = trouble.map(|trouble| (trouble, now));
        }
        let lasting = shown.lasting_trouble(now);
        if let Some(trouble) = lasting.filter(|_| shown.logged != lasting) {
            warn!(node = own, "this node {}", describe(node, trouble, shown.alone.is_some()));
            shown.logged = lasting;
        }
        if is_ready && !shown.was_ready {
            let text = "the arbiter is ready: this node will continue if the other node fails";
            info!(target: AUDIT, node = own, "{text}");
            shown.logged = None;
        }
        shown.was_ready = is_ready;
    }
}

/// True while nothing but a few messages stands between the pair and its arbiter.
pub(crate) fn is_registering(view: &View<'_>) -> bool {
    let View { node, core, .. } = *view;
    node.register.is_set
        && node.register.failure.is_none()
        && core.config().pair().is_some()
        && !is_covered(view)
}

/// Whether the record was closed at an entry beyond this node's log.
fn has_missed_end(view: &View<'_>) -> bool {
    let record = view.node.register.own();
    record.is_some_and(|it| it.is_closed && it.round.generation > log_end(view.core))
}

/// Whether this node would go on if its peer failed now.
fn is_covered(view: &View<'_>) -> bool {
    view.core.config().pair().is_some() && could_go_alone(view)
}

fn trouble(view: &View<'_>, is_registered: bool) -> Option<Trouble> {
    let View { node, core, .. } = *view;
    let register = &node.register;
    if !register.is_set {
        return Some(Trouble::NotSet);
    }
    if register.failure.is_some() {
        return Some(Trouble::Unreachable);
    }
    if node.is_revoked {
        return Some(Trouble::Revoked);
    }
    let mut ranks = node.member_list.iter().map(|(_, listed)| listed.rank).filter(|rank| *rank > 0);
    let is_pair = ranks.next() == ranks.next() && ranks.next().is_none();
    if !is_pair && !is_registered {
        return Some(Trouble::NoPair);
    }
    let config = core.config();
    config.pair().filter(|pair| pair.contains(&node.identity()))?;
    let peer = peer(view).filter(|peer| node.is_linked(*peer))?;
    let own = register.own().map(|record| record.round.register);
    match (report_of(node, peer), view.node_without_leases()) {
        (_, Some(older)) if config.arbiter.is_none() => Some(Trouble::Older(older)),
        _ if is_registered => None, // the peer reports its own trouble
        (Some(report), _) if report.register.is_some_and(|it| Some(it) != own) => {
            Some(Trouble::OtherAt(peer.node))
        }
        (Some(report), _) if report.is_set => Some(Trouble::NotRegistered),
        _ => Some(Trouble::NotSetAt(peer.node)),
    }
}

/// The rest of a sentence whose subject is this node.
fn describe(node: &Node, trouble: Trouble, is_alone: bool) -> String {
    const STOPS: &str = "would stop committing if the other node failed";
    match trouble {
        Trouble::Unreachable => {
            let why = node.register.failure.as_deref().unwrap_or("no answer yet");
            let result = if is_alone { "could not restart by itself" } else { STOPS };
            format!("cannot use its arbiter, and {result}: {why}")
        }
        Trouble::NotSet => format!(
            "has no `arbiter` setting although its pair has an arbiter, and {STOPS}. Set the same \
             `arbiter` on both nodes"
        ),
        Trouble::NotSetAt(peer) => {
            format!(
                "{STOPS}, because node {peer} has no arbiter. Set the same `arbiter` on both nodes"
            )
        }
        Trouble::OtherAt(peer) => format!(
            "{STOPS}, because node {peer} uses another arbiter. Set the same `arbiter` on both \
             nodes"
        ),
        Trouble::NoPair => "does not use its arbiter, because an arbiter works only with exactly \
                            two voters of equal rank. Give two voters equal ranks; with more, \
                            remove the `arbiter` setting"
            .to_owned(),
        Trouble::Older(older) => format!(
            "does not use its arbiter yet, because node {older} runs an older release or has not \
             connected yet. Start or upgrade that node"
        ),
        Trouble::Revoked => "does not continue without the other node, because its certificate is \
                             revoked. Install a new certificate"
            .to_owned(),
        Trouble::NotRegistered => format!(
            "{STOPS}, because the pair has not registered with its arbiter. Check that both nodes \
             are ready and can reach the arbiter"
        ),
    }
}
