//! The way of a schema change before it is logged: the nodes prepare it while commits go on.
//!
//! ```text
//!   request --> leader prepares --- brief ---------------------------------> logs the change
//!                      | long                                           ^
//!                      +-- Ask --> followers prepare -- Working, Ready -+
//! ```
//!
//! The leader waits only for followers that answer, and only for a multiple of its own time. A
//! node that is not ready does the work when it applies the change, which delays only its own
//! callers. So no message here is needed for safety, with one exception: a refusal for lack of
//! memory is final. The leader sends one only if it has applied an entry of its term, so that no
//! earlier leader's copy of the change can still commit. It remembers the refusal against repeated
//! requests.
//!
//! The leader prepares one change at a time. Other requests are ignored meanwhile, and repeated. If
//! they replaced the preparation, a long one might never end.

use std::collections::BTreeMap;
use std::sync::Arc;

use quorate_consensus::{Identity, Term, Ticks};
use quorate_engine::dictionary_digest;
use quorate_schema::Dictionary;

use super::super::lineage::parse;
use super::super::message::Standing;
use super::super::node::Node;
use super::super::preparation::WANTED_MS;
use super::super::view::View;
use super::notice::{News, Notice};
use super::{Effect, SchemaChanges};

/// The followers are not asked for work that takes the leader less than this, ms.
const BRIEF_MS: Ticks = 20;

/// How often the leader asks the followers, ms.
const ASK_MS: Ticks = 500;

/// The leader does not wait for a follower that has not answered for this long, ms.
const SILENT_MS: Ticks = 4 * ASK_MS;

/// Once it is ready, the leader waits for the followers this long, ms, and twice its own time.
const GRACE_MS: Ticks = 5_000;

/// The change that a leader means to log.
#[derive(Debug)]
pub(super) struct Plan {
    /// The plan ends with this term of leadership.
    term: Term,
    digest: u128,
    /// The dictionary as it will be logged.
    text: String,
    /// The request that the leader repeats to itself once all are ready, so that it is judged
    /// again. Without one the change waits for the next request.
    request: Option<Arc<str>>,
    wanted_at: Ticks,
    /// When the followers were asked first, and last.
    asked_at: Option<(Ticks, Ticks)>,
    /// When each follower answered last, and whether it is ready.
    answers: BTreeMap<Identity, (Ticks, bool)>,
    is_any_full: bool,
    is_ready: bool,
}

/// The leader's next step with its plan.
enum Step {
    Wait,
    Log,
    Refuse,
}

/// The linked nodes that hold the cluster's state.
fn followers(node: &Node) -> impl Iterator<Item = Identity> {
    let links = node.links.values();
    links.filter(|link| matches!(link.standing, Some(Standing::Member(..)))).map(|it| it.identity)
}

impl Plan {
    /// The leader's own preparation ran from `began_at` to `done_at`.
    fn step(&self, node: &Node, (began_at, done_at): (Ticks, Ticks), has_room: bool) -> Step {
        if self.is_any_full || !has_room {
            return Step::Refuse;
        }
        let took_ms = done_at - began_at;
        if took_ms < BRIEF_MS {
            return Step::Log;
        }
        let Some((first_asked_at, _)) = self.asked_at else { return Step::Wait };
        let is_awaited = |peer: Identity| {
            let (at, is_ready) =
                self.answers.get(&peer).copied().unwrap_or((first_asked_at, false));
            !is_ready && node.now < at + SILENT_MS
        };
        let is_in_time = node.now < done_at.max(first_asked_at) + GRACE_MS + 2 * took_ms;
        if is_in_time && followers(node).any(is_awaited) { Step::Wait } else { Step::Log }
    }
}

impl SchemaChanges {
    /// True if the leader may log the change to `text` now. Otherwise the change is prepared, or
    /// waits for another one. `dictionary` is the one for converting records.
    pub(super) fn is_prepared(
        &mut self,
        view: &View<'_>,
        (digest, text): (u128, &str),
        dictionary: Dictionary,
        request: Option<&str>,
        out: &mut Vec<Effect>,
    ) -> bool {
        let View { node, core, .. } = *view;
        if let Some(plan) = self.plan(view) {
            if plan.digest == digest {
                plan.wanted_at = node.now;
                out.push(Effect::KeepPreparation { digest });
            }
            return self.plan.take_if(|it| it.digest == digest && it.is_ready).is_some();
        }
        self.plan = Some(Plan {
            term: core.term(),
            digest,
            text: text.to_owned(),
            request: request.map(Arc::from),
            wanted_at: node.now,
            asked_at: None,
            answers: BTreeMap::new(),
            is_any_full: false,
            is_ready: false,
        });
        // Records may have been deleted since an earlier attempt failed.
        let own = node.preparations.of(digest);
        let has_failed = own.is_some_and(|own| matches!(own.done, Some((_, false))));
        if has_failed || !node.is_preparing(digest) {
            out.push(Effect::Prepare { digest, dictionary: Box::new(dictionary) });
        } else {
            out.push(Effect::KeepPreparation { digest });
        }
        false
    }

    pub(crate) fn has_plan(&self) -> bool {
        self.plan.is_some()
    }

    /// Takes the leader's next step with its plan. It does not use the engine.
    pub(crate) fn advance_plan(&mut self, view: &View<'_>) -> Vec<Effect> {
        let (node, mut out) = (view.node, Vec::new());
        let Some(plan) = self.plan(view) else { return out };
        let digest = plan.digest;
        let own = node.preparations.of(digest).map(|own| (own.began_at, own.done));
        let Some((began_at, done)) = own.filter(|_| node.now < plan.wanted_at + WANTED_MS) else {
            self.give_up_plan(node, digest, &mut out);
            return out;
        };
        let is_long = done.map_or(node.now, |(at, _)| at) >= began_at + BRIEF_MS;
        if is_long && plan.asked_at.is_none_or(|(_, last)| node.now >= last + ASK_MS) {
            plan.asked_at = Some((plan.asked_at.map_or(node.now, |(first, _)| first), node.now));
            let news = News::Ask { base: node.lineage.newest(), text: &plan.text };
            tell_followers(node, &Notice { digest, news }, &mut out);
        }
        let Some((done_at, has_room)) = done else { return out };
        match plan.step(node, (began_at, done_at), has_room) {
            Step::Log => {
                plan.is_ready = true;
                out.extend(plan.request.take().map(Effect::Ask));
            }
            Step::Refuse if view.is_current() => {
                self.plan = None;
                tell_refusal(view, digest, &mut out);
                self.change_refused(view, digest, &mut out);
            }
            Step::Refuse | Step::Wait => {}
        }
        out
    }

    /// Ends the leader's plan for `digest` on all nodes, if it has one.
    pub(super) fn give_up_plan(&mut self, node: &Node, digest: u128, out: &mut Vec<Effect>) {
        let Some(plan) = self.plan.take_if(|plan| plan.digest == digest) else { return };
        out.push(Effect::EndPreparation { digest });
        if plan.asked_at.is_some() {
            tell_followers(node, &Notice { digest, news: News::End }, out);
        }
    }

    /// Handles a notice of this node's leader, or of one of its followers.
    pub(crate) fn take_notice(
        &mut self,
        view: &View<'_>,
        from: Identity,
        term: Term,
        text: &str,
    ) -> Vec<Effect> {
        let View { node, core, .. } = *view;
        let mut out = Vec::new();
        let notice = Notice::parse(text).filter(|_| term == core.term());
        let Some(Notice { digest, news }) = notice else { return out };
        let is_from_leader = core.leader() == Some(from);
        match news {
            News::Working | News::Ready | News::Full => {
                if let Some(plan) = self.plan(view).filter(|plan| plan.digest == digest) {
                    plan.answers.insert(from, (node.now, news != News::Working));
                    plan.is_any_full |= news == News::Full;
                }
            }
            _ if !is_from_leader => {}
            News::Ask { base, text } => out = prepare(node, from, (digest, base), text),
            News::End => out.push(Effect::EndPreparation { digest }),
            News::Refused => self.change_refused(view, digest, &mut out),
        }
        out
    }

    fn plan(&mut self, view: &View<'_>) -> Option<&mut Plan> {
        let term = view.leading.map(|(term, _)| term);
        self.plan.take_if(|plan| Some(plan.term) != term);
        self.plan.as_mut()
    }
}

/// A follower's answer once its preparation is done.
pub(crate) fn result_for_leader(leader: Identity, digest: u128, has_room: bool) -> Effect {
    let news = if has_room { News::Ready } else { News::Full };
    Effect::Notify(leader, Notice { digest, news }.to_text().into())
}

/// The leader tells all followers that a change lacks memory: any of them may have asked.
pub(super) fn tell_refusal(view: &View<'_>, digest: u128, out: &mut Vec<Effect>) {
    if view.is_current() {
        tell_followers(view.node, &Notice { digest, news: News::Refused }, out);
    }
}

fn tell_followers(node: &Node, notice: &Notice<'_>, out: &mut Vec<Effect>) {
    let text = Arc::<str>::from(notice.to_text());
    out.extend(followers(node).map(|peer| Effect::Notify(peer, Arc::clone(&text))));
}

/// The leader asks this follower to prepare the change from the schema `base` to `text`.
fn prepare(node: &Node, leader: Identity, (digest, base): (u128, u128), text: &str) -> Vec<Effect> {
    let owe = Effect::OweResult { digest, leader };
    let working = Effect::Notify(leader, Notice { digest, news: News::Working }.to_text().into());
    // A node that has not applied the change before this one begins when it is asked again.
    let has_base = base == node.lineage.newest();
    if has_base && !node.is_preparing(digest) {
        let wanted = parse(text).filter(|wanted| dictionary_digest(wanted) == digest);
        let Some((_, dictionary)) = wanted.and_then(|it| node.lineage.next(&it)) else {
            return vec![owe];
        };
        return vec![Effect::Prepare { digest, dictionary: Box::new(dictionary) }, owe, working];
    }
    let mut out = vec![owe];
    out.extend(has_base.then_some(Effect::KeepPreparation { digest }));
    let is_done = node.preparations.of(digest).is_some_and(|own| own.done.is_some());
    out.extend((!is_done).then_some(working));
    out
}
