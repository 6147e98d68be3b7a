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
use super::super::message::{PeerMessage, Request, Standing};
use super::super::node::Node;
use super::super::preparation::WANTED_MS;
use super::Member;
use super::leading::Leading;
use super::notice::{News, Notice};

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

impl Member {
    /// True if the leader may log the change to `text` now. Otherwise the change is prepared, or
    /// waits for another one. `dictionary` is the one for converting records.
    pub(super) fn is_prepared(
        &mut self,
        node: &mut Node,
        (digest, text): (u128, &str),
        dictionary: &Dictionary,
        request: Option<&str>,
    ) -> bool {
        if let Some(plan) = self.plan() {
            if plan.digest == digest {
                plan.wanted_at = node.now;
                node.keep_preparation(digest);
            }
            return self.renewal.plan.take_if(|it| it.digest == digest && it.is_ready).is_some();
        }
        self.renewal.plan = Some(Plan {
            term: self.core.term(),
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
        if has_failed || !node.keep_preparation(digest) {
            node.begin_preparation(digest, dictionary);
        }
        false
    }

    /// Runs after every input: ends, answers and decides as far as possible. It does not use the
    /// engine.
    pub(super) fn settle_preparation(&mut self, node: &mut Node) {
        if let Some(digest) = self.renewal.just_refused.take() {
            node.end_preparation(digest);
        }
        node.expire_preparation(self.applied_entry, self.core.last().0);
        self.answer_leader(node);
        let is_current = self.is_current();
        let Some(plan) = self.plan() else { return };
        let digest = plan.digest;
        let own = node.preparations.of(digest).map(|own| (own.began_at, own.done));
        let Some((began_at, done)) = own.filter(|_| node.now < plan.wanted_at + WANTED_MS) else {
            return self.give_up_plan(node, digest);
        };
        let is_long = done.map_or(node.now, |(at, _)| at) >= began_at + BRIEF_MS;
        if is_long && plan.asked_at.is_none_or(|(_, last)| node.now >= last + ASK_MS) {
            plan.asked_at = Some((plan.asked_at.map_or(node.now, |(first, _)| first), node.now));
            let news = News::Ask { base: node.lineage.newest(), text: &plan.text };
            let text = Notice { digest, news }.to_text();
            self.send_notice(node, followers(node).collect(), &text);
        }
        let (Some(plan), Some((done_at, has_room))) = (self.plan(), done) else { return };
        match plan.step(node, (began_at, done_at), has_room) {
            Step::Log => {
                plan.is_ready = true;
                if let Some(request) = plan.request.take() {
                    self.ask_without_id(node, Request::Renew(request));
                }
            }
            Step::Refuse if is_current => {
                self.renewal.plan = None;
                self.tell_refusal(node, digest);
                self.change_refused(node, digest);
            }
            Step::Refuse | Step::Wait => {}
        }
    }

    /// Ends the leader's plan for `digest` on all nodes, if it has one.
    pub(super) fn give_up_plan(&mut self, node: &mut Node, digest: u128) {
        let Some(plan) = self.renewal.plan.take_if(|plan| plan.digest == digest) else { return };
        node.end_preparation(digest);
        if plan.asked_at.is_some() {
            let text = Notice { digest, news: News::End }.to_text();
            self.send_notice(node, followers(node).collect(), &text);
        }
    }

    /// The leader tells all followers that a change lacks memory: any of them may have asked.
    pub(super) fn tell_refusal(&self, node: &mut Node, digest: u128) {
        if self.is_current() {
            let text = Notice { digest, news: News::Refused }.to_text();
            self.send_notice(node, followers(node).collect(), &text);
        }
    }

    /// Handles a notice of this node's leader, or of one of its followers.
    pub(super) fn take_notice(&mut self, node: &mut Node, from: Identity, term: Term, text: &str) {
        let notice = Notice::parse(text).filter(|_| term == self.core.term());
        let Some(Notice { digest, news }) = notice else { return };
        let is_from_leader = self.core.leader() == Some(from);
        match news {
            News::Working | News::Ready | News::Full => {
                if let Some(plan) = self.plan().filter(|plan| plan.digest == digest) {
                    plan.answers.insert(from, (node.now, news != News::Working));
                    plan.is_any_full |= news == News::Full;
                }
            }
            _ if !is_from_leader => {}
            News::Ask { base, text } => self.asked_to_prepare(node, from, (digest, base), text),
            News::End => node.end_preparation(digest),
            News::Refused => self.change_refused(node, digest),
        }
    }

    fn asked_to_prepare(
        &mut self,
        node: &mut Node,
        leader: Identity,
        (digest, base): (u128, u128),
        text: &str,
    ) {
        node.preparations.active_at = Some(node.now);
        // A node that has not applied the change before this one begins when it is asked again.
        if base == node.lineage.newest() && !node.keep_preparation(digest) {
            let wanted = parse(text).filter(|wanted| dictionary_digest(wanted) == digest);
            let Some((_, dictionary)) = wanted.and_then(|it| node.lineage.next(&it)) else {
                return;
            };
            node.begin_preparation(digest, &dictionary);
        }
        if let Some(own) = node.preparations.of(digest) {
            own.owed_to = Some(leader);
            if own.done.is_some() {
                return; // `answer_leader` follows
            }
        }
        self.send_notice(node, vec![leader], &Notice { digest, news: News::Working }.to_text());
    }

    fn answer_leader(&self, node: &mut Node) {
        let Some(own) = &mut node.preparations.current else { return };
        let Some((_, has_room)) = own.done else { return };
        let news = if has_room { News::Ready } else { News::Full };
        if let Some(leader) = own.owed_to.take() {
            let text = Notice { digest: own.digest, news }.to_text();
            self.send_notice(node, vec![leader], &text);
        }
    }

    fn send_notice(&self, node: &mut Node, peers: Vec<Identity>, text: &str) {
        let (term, id, text) = (self.core.term(), node.transaction_id(0), Arc::<str>::from(text));
        for peer in peers {
            let request = Request::Renew(Arc::clone(&text));
            node.send(peer, PeerMessage::Submit { term, id, copy: 1, request });
        }
    }

    fn plan(&mut self) -> Option<&mut Plan> {
        let term = self.leading.as_ref().map(Leading::term);
        self.renewal.plan.take_if(|plan| Some(plan.term) != term);
        self.renewal.plan.as_mut()
    }
}
