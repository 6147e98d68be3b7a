//! A leader's state besides its log: the uncommitted tail, against which it certifies, and the open
//! window.
//!
//! The state is built when the node becomes leader, from the entries of its log that are not
//! applied yet, and is dropped when it stops leading; nothing of it survives a term. A request is
//! certified and enters the tail and the open window in one step. So the applied history and the
//! tail together always cover exactly the log and the open window.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::mem::take;
use std::ops::Range;
use std::sync::Arc;

use quorate_consensus::{Body, Entry, Identity, Input as CoreInput, NodeId, Payload, Term, Ticks};
use quorate_engine::{
    Certified, DecodedWriteSet, Index, Outcome, Reservations, Submission, Tail, TransactionId,
    Turns, WriteSet, effort_us,
};
use quorate_planted::plant;
use quorate_schema::bytes::Malformed;

use super::super::api::{NEVER, is_of};
use super::super::job::Asked;
use super::super::member_list::{MemberList, MemberListChange};
use super::super::membership::check_change;
use super::super::message::{PeerMessage, RefusalReason, Request};
use super::super::node::Node;
use super::super::reserve;
use super::super::sample::sample;
use super::super::verdict::{self, Loss};
use super::super::window::{Item, OpenWindow, items};
use super::Member;
use super::calls::Calls;
use super::deferred::{Barrier, Certifying, Deferred};
use super::under_way::UnderWay;
use crate::health::least_remedy;

/// How many refusals are remembered per origin. This exceeds the requests that one origin can have
/// in flight, and only a request that was in flight together with a refused copy can be another
/// copy of it.
const REFUSED_MAX: usize = 16_384;

/// The state of one term of leadership.
pub(super) struct Leading {
    term: Term,
    pub(super) tail: Tail,
    /// The decoded write sets that this leader put into the tail.
    pub(super) certified: Certified,
    /// By identity: true if its last mark in the tail is a stop or departure, false for a return.
    marks: BTreeMap<Identity, bool>,
    /// The member list after all changes in the tail.
    pub(super) member_list: MemberList,
    pub(super) reservations: Reservations,
    /// The lines at hot records, with the requests that wait.
    pub(super) turns: Turns<(Identity, TransactionId)>,
    pub(super) calls: Calls,
    pub(super) barrier: Barrier,
    /// The requests that wait for the barrier or for the engine, oldest first.
    pub(super) deferred: VecDeque<Deferred>,
    /// The large request that a job certifies, with the estimate of its work.
    pub(super) certifying: Option<(Certifying, u64)>,
    /// See [`Leading::time_of_large_item`].
    pub(super) large_item: Option<Range<Ticks>>,
    pub(super) open: OpenWindow,
    open_since: Ticks,
    pub(super) under_way: UnderWay,
    /// The final refusals of this term, by origin, so that a second copy in flight gets the same
    /// answer. The reason may no longer hold by then, but the caller has already believed it.
    refused: BTreeMap<u128, BTreeMap<u64, RefusalReason>>,
    /// The requests in the open window, to be refused if it cannot be logged.
    pub(super) open_requests: Vec<(Identity, TransactionId)>,
}

impl Leading {
    /// Builds the tail of a new leader from the entries after its applied one. The barrier closes
    /// where reading on is impossible, or would take long.
    ///
    /// # Errors
    /// [`Malformed`] if the log holds a window that no leader writes.
    pub(super) fn rebuild<'a>(
        node: &Node,
        term: Term,
        entries: impl Iterator<Item = &'a Entry>,
    ) -> Result<Self, Malformed> {
        let mut leading = Self {
            term,
            tail: Tail::new(Index(node.applier.applied().0 + 1)),
            certified: Certified::default(),
            marks: BTreeMap::new(),
            member_list: node.member_list.clone(),
            reservations: Reservations::new(node.settings.commit_limit_ms),
            turns: Turns::default(),
            calls: Calls::new(node.logged_time_ms),
            barrier: Barrier::default(),
            deferred: VecDeque::new(),
            certifying: None,
            large_item: None,
            open: OpenWindow::default(),
            open_since: 0,
            under_way: UnderWay::default(),
            refused: BTreeMap::new(),
            open_requests: Vec::new(),
        };
        if node.applier.is_lent() {
            leading.barrier.index = Some(leading.tail.last());
            return Ok(leading);
        }
        let mut spent_us = 0;
        for entry in entries {
            let Body::Window { payload, .. } = &entry.body else { continue };
            for item in items(payload)? {
                spent_us += item.write_set().map_or(0, effort_us);
                if node.applier.is_long(spent_us) {
                    leading.close_off();
                    return Ok(leading);
                }
                match item {
                    Item::Transaction(bytes) => {
                        let write_set = WriteSet::decode(bytes, node.applier.dictionary())?;
                        let footprint = write_set.footprint(node.applier.dictionary());
                        leading.tail.observe(leading.tail.next(), &footprint);
                    }
                    Item::Stopped(identity) | Item::Departed(identity) => {
                        leading.mark(identity, true);
                    }
                    Item::Returned(identity) => leading.mark(identity, false),
                    Item::LeaseGranted(_) | Item::LeaseEnded(_) => {
                        leading.tail.skip(leading.tail.next());
                    }
                    Item::Change { id, low_water, change } => {
                        leading.change(id, low_water, &change);
                    }
                    Item::Fence { fenced, .. } => leading.fence(node, fenced),
                    item @ Item::Calls { .. } => leading.observe_calls(node, &item, None)?,
                    Item::Dictionary(_) => {
                        leading.close_off();
                        return Ok(leading);
                    }
                }
            }
        }
        Ok(leading)
    }

    /// Keeps all that this leader knew of its term before it was rebuilt.
    pub(super) fn take_over(&mut self, before: Self) {
        debug_assert_eq!(self.term, before.term, "refusals and calls belong to one term");
        (self.refused, self.deferred) = (before.refused, before.deferred);
        // After a schema change a reservation may name other keys. That costs a retry at most.
        (self.reservations, self.under_way) = (before.reservations, before.under_way);
        self.turns = before.turns;
        self.calls = before.calls.behind_those(&self.calls);
    }

    /// Why a request of this id was refused before.
    fn refusal(&self, id: TransactionId, term: Term) -> Option<RefusalReason> {
        let refused = self.refused.get(&id.origin).filter(|_| term == self.term)?;
        refused.get(&id.sequence).copied()
    }

    pub(super) fn note_refused(&mut self, id: TransactionId, term: Term, reason: RefusalReason) {
        // `WrongTerm` is retried at another leader, and `Malformed` recurs for every copy.
        if term != self.term
            || matches!(reason, RefusalReason::WrongTerm | RefusalReason::Malformed)
        {
            return;
        }
        let refused = self.refused.entry(id.origin).or_default();
        refused.insert(id.sequence, reason);
        if refused.len() > REFUSED_MAX {
            refused.pop_first();
        }
    }

    pub(super) fn term(&self) -> Term {
        self.term
    }

    /// The engine's own history covers everything up to `upto` now.
    pub(super) fn settle(&mut self, upto: Index) {
        self.tail.settle(upto);
    }

    /// When the open window closes at the latest.
    pub(super) fn window_deadline(&self, node: &Node) -> Ticks {
        if self.open.count() == 0 {
            return NEVER;
        }
        let too_old_at = match node.settings.window_timeout_ms {
            0 => NEVER,
            timeout_ms => self.open_since + timeout_ms,
        };
        let follows_at = self.under_way.next_at(node.settings.core.max_in_flight);
        follows_at.map_or(too_old_at, |at| at.max(self.open_since).min(too_old_at))
    }

    /// Gives the next log index to a certified write set.
    pub(super) fn observe(&mut self, decoded: DecodedWriteSet) {
        self.tail.observe(self.tail.next(), decoded.footprint());
        self.certified.keep(self.tail.last(), decoded);
    }

    fn mark(&mut self, identity: Identity, has_ended: bool) {
        self.tail.skip(self.tail.next());
        self.marks.insert(identity, has_ended);
    }

    fn change(&mut self, id: TransactionId, low_water: u64, change: &MemberListChange) {
        self.tail.note(self.tail.next(), id, low_water);
        // An impossible change has no effect, as when it is applied.
        let _ = self.member_list.apply(change);
    }

    /// Nothing with this id may be logged from here on.
    pub(super) fn fence(&mut self, _node: &Node, fenced: TransactionId) {
        let next = self.tail.next();
        plant!(_node.settings, FenceNotRemembered, return self.tail.skip(next));
        self.tail.fence(next, fenced);
    }

    pub(super) fn knows(&self, node: &Node, id: TransactionId) -> Outcome {
        node.applier.known(&self.tail, id)
    }

    pub(super) fn may_fence(&self, node: &Node, id: TransactionId) -> bool {
        node.applier.may_fence(&self.tail, id)
    }

    /// Adds an item that is in the tail already to the open window.
    pub(super) fn log(&mut self, now: Ticks, item: &Item<'_>, asked_by: (Identity, TransactionId)) {
        self.opened(now);
        self.open.push(item);
        self.open_requests.push(asked_by);
    }

    /// Logs an item that changes no record, and for which no request waits.
    pub(super) fn log_own(&mut self, now: Ticks, item: &Item<'_>) {
        self.opened(now);
        self.tail.skip(self.tail.next());
        self.open.push(item);
    }

    pub(super) fn opened(&mut self, now: Ticks) {
        if self.open.count() == 0 {
            self.open_since = now;
        }
    }

    pub(super) fn assert_invariants(&self, node: &Node) {
        self.calls.assert_invariants(node);
        let may_wait = self.barrier.index.is_some() || node.applier.is_lent();
        debug_assert!(may_wait || self.deferred.is_empty(), "requests wait for nothing");
        let (open, last) = (u64::from(self.open.count()), self.tail.last());
        debug_assert!(
            open > 0 || self.open_requests.is_empty(),
            "requests wait for an empty window"
        );
        debug_assert!(open == 0 || self.open_since <= node.now, "opened at {}", self.open_since);
        if self.barrier.is_closed(node) {
            debug_assert_eq!(open, 0, "items follow a schema change that is not applied");
            debug_assert_eq!(self.barrier.index, Some(last), "the tail passes a schema change");
        } else if self.barrier.index.is_none() {
            debug_assert!(
                node.applier.applied().0 + open <= last.0,
                "the tail ends early, at {last}"
            );
        }
        for (origin, refused) in sample(&self.refused) {
            debug_assert!(refused.len() <= REFUSED_MAX, "{} refusals of {origin:x}", refused.len());
        }
    }
}

impl Member {
    /// Handles a request from a peer or from this node itself.
    pub(super) fn request_from(
        &mut self,
        node: &mut Node,
        from: Identity,
        term: Term,
        id: TransactionId,
        request: Request,
    ) {
        // This node's log may hold a copy from when it led that term. Only the log can decide the
        // outcome then, and a refusal would promise too much.
        let leads_it = self.leading.as_ref().is_some_and(|leading| leading.term == term);
        let may_have_led = term <= self.last_led;
        plant!(node.settings, AnyTermAccepted, may_have_led = false);
        if !leads_it && may_have_led {
            return;
        }
        if leads_it {
            return self.take_in_order(node, Deferred::Request(from, id, request));
        }
        self.take_of_term(node, (from, id), term, request, None);
    }

    /// Handles a request of this leader's term in its turn. `large` is the estimate of its work, if
    /// that needs a job.
    pub(super) fn take(
        &mut self,
        node: &mut Node,
        from: Identity,
        id: TransactionId,
        request: Request,
        large: Option<u64>,
    ) {
        let Some(leading) = &self.leading else { return };
        let term = leading.term;
        if let Some(reason) = leading.refusal(id, term) {
            return self.refuse(node, from, id, term, reason);
        }
        let has_caller =
            !matches!(request, Request::Stop | Request::Return | Request::SchemaChange(_));
        if has_caller && self.handed_back.contains_key(&(term, id)) {
            return; // the refusal is on its way, or a new link brings a new copy
        }
        if has_caller && node.founds_alone {
            // No copy is in the log yet. Its node asks again, until the caller's time is over.
            return self.refuse(node, from, id, term, RefusalReason::WrongTerm);
        }
        if has_caller && self.may_not_log(node, id) {
            return self.refuse(node, from, id, term, RefusalReason::Disputed);
        }
        self.take_of_term(node, (from, id), term, request, large);
    }

    fn take_of_term(
        &mut self,
        node: &mut Node,
        (from, id): (Identity, TransactionId),
        term: Term,
        request: Request,
        large: Option<u64>,
    ) {
        let refusal = match request {
            Request::Transaction(bytes) => {
                self.take_transaction(node, (from, id), term, bytes, large)
            }
            Request::Stop => self.take_mark(node, term, &Item::Stopped(from)),
            Request::Return => self.take_mark(node, term, &Item::Returned(from)),
            Request::Change { low_water, change } => {
                self.take_change(node, from, term, (id, low_water), &change, false)
            }
            Request::CheckedChange { low_water, change } => {
                self.take_change(node, from, term, (id, low_water), &change, true)
            }
            Request::Fence(fenced) => self.take_fence(node, from, term, id, fenced),
            Request::Call(request) => self.take_call(node, from, term, id, request),
            Request::SchemaChange(text) => self.take_dictionary(node, term, &text),
        };
        if let Err(reason) = refusal {
            self.refuse(node, from, id, term, reason);
        }
    }

    /// Has the next request certified by the room that a quorum's disks have.
    pub(super) fn spare_disk_reserves(&mut self, node: &Node) {
        let Some(leading) = &mut self.leading else { return };
        if !node.has_disk_reports {
            return leading.reservations.admit_from(None);
        }
        let of_report = |(id, report): (_, &String)| Some((id, least_remedy(report)?));
        let reserves: Vec<_> = node.disk_reserves().filter_map(of_report).collect();
        if reserves.is_empty() {
            return leading.reservations.admit_from(None);
        }
        let is_quorum_without = |full: &[NodeId]| {
            self.core.config().is_quorum(|voter: Identity| {
                (voter == node.identity() || node.is_linked(voter))
                    && !full.contains(&voter.node)
                    && node.disk_troubles().all(|(ill, _)| ill != voter.node)
            })
        };
        leading.reservations.admit_from(reserve::least_of_quorum(&reserves, is_quorum_without));
    }

    /// While the state is disputed, nothing new is built on it. A request that is already in the
    /// log gets its outcome from there.
    fn may_not_log(&self, node: &Node, id: TransactionId) -> bool {
        let unknown = |leading: &Leading| leading.knows(node, id) == Outcome::Unknown;
        self.digests.is_disputed() && self.leading.as_ref().is_some_and(unknown)
    }

    fn take_transaction(
        &mut self,
        node: &mut Node,
        (from, id): (Identity, TransactionId),
        term: Term,
        bytes: Arc<[u8]>,
        large: Option<u64>,
    ) -> Result<(), RefusalReason> {
        self.check_term(node, term)?;
        if !is_of(id.origin, from) {
            return Err(RefusalReason::Malformed);
        }
        if let Some(effort_us) = large {
            let asked = (Certifying::Transaction(from, id), Asked::Transaction { id, bytes });
            self.certify_beside(node, asked, effort_us);
            return Ok(());
        }
        let leading = self.leading.as_mut().ok_or(RefusalReason::WrongTerm)?;
        let is_this = |(submission, decoded): &mut (Submission, DecodedWriteSet)| {
            submission.id == id && decoded.stands_for(&submission.write_set, &node.applier)
        };
        let read = match self.decoded.take_if(|own| is_this(own)) {
            Some(own) => Ok(*own),
            None => verdict::read(&node.applier, &leading.tail, id, &bytes),
        };
        let verdict = read.and_then(|read| {
            leading.certify_in_turn(node, from, (&read.0, &read.1)).map(|()| read)
        });
        let (submission, decoded) = match verdict {
            Ok(winner) => winner,
            Err(Loss::Duplicate) => {
                node.counters.duplicates += 1;
                return Ok(());
            }
            Err(Loss::Refused(reason)) => return Err(reason),
        };
        leading.opened(node.now);
        leading.observe(decoded);
        leading.open.push(&Item::Transaction(&submission.write_set));
        leading.open_requests.push((from, id));
        self.close_full_window(node);
        Ok(())
    }

    /// Logs a change of the member list, if it is valid after all changes in the log.
    fn take_change(
        &mut self,
        node: &mut Node,
        from: Identity,
        term: Term,
        (id, low_water): (TransactionId, u64),
        change: &MemberListChange,
        is_checked: bool,
    ) -> Result<(), RefusalReason> {
        self.check_term(node, term)?;
        if !is_of(id.origin, from) || low_water > id.sequence {
            return Err(RefusalReason::Malformed);
        }
        let leading = self.leading.as_ref().ok_or(RefusalReason::WrongTerm)?;
        if node.applier.known(&leading.tail, id) != Outcome::Unknown {
            node.counters.duplicates += 1;
            return Ok(()); // the log decides the outcome, as for the first copy
        }
        let mut after = leading.member_list.clone();
        after.apply(change).map_err(RefusalReason::MemberList)?;
        if is_checked {
            check_change(&self.view(node), change, (&leading.member_list, &after))?;
        }
        let leading = self.leading.as_mut().ok_or(RefusalReason::WrongTerm)?;
        leading.opened(node.now);
        leading.change(id, low_water, change);
        leading.open.push(&Item::Change { id, low_water, change: change.clone() });
        leading.open_requests.push((from, id));
        self.close_full_window(node);
        Ok(())
    }

    /// Logs a stop, a departure or a return, unless it is there already.
    pub(super) fn take_mark(
        &mut self,
        node: &mut Node,
        term: Term,
        item: &Item<'_>,
    ) -> Result<(), RefusalReason> {
        self.check_term(node, term)?;
        let (identity, has_ended) = match item {
            Item::Stopped(identity) | Item::Departed(identity) => (*identity, true),
            Item::Returned(identity) => (*identity, false),
            _ => unreachable!("only marks are passed here"),
        };
        let leading = self.leading.as_mut().ok_or(RefusalReason::WrongTerm)?;
        let marked = leading.marks.get(&identity).copied();
        let is_there = marked.unwrap_or(self.membership.farewell().has(identity)) == has_ended;
        if is_there || leading.barrier.index.is_some() {
            return Ok(());
        }
        leading.opened(node.now);
        leading.mark(identity, has_ended);
        leading.open.push(item);
        Ok(())
    }

    pub(super) fn check_term(&self, _node: &Node, term: Term) -> Result<(), RefusalReason> {
        let leading = self.leading.as_ref().ok_or(RefusalReason::WrongTerm)?;
        assert_eq!(leading.term, self.core.term(), "the tail belongs to another term");
        plant!(_node.settings, AnyTermAccepted, return Ok(()));
        if term == leading.term {
            return Ok(());
        }
        Err(RefusalReason::WrongTerm)
    }

    /// Closes the open window by the adaptive rule: at once if nothing is in flight; on slow and
    /// far links as `under_way` says; otherwise when it is full or old enough.
    pub(super) fn close_window_if_due(&mut self, node: &mut Node) {
        let Some(leading) = &self.leading else { return };
        let open = u64::from(leading.open.count());
        if open == 0 || node.keeps_window_open && self.has_short_window() {
            return;
        }
        let idle = self.core.commit() == self.core.last().0;
        let logged =
            leading.tail.next().0.checked_sub(1 + open).expect("the tail has the open window");
        let under_way = logged.checked_sub(node.applier.applied().0).expect("it was logged");
        let may_follow = leading.under_way.may_follow(open, under_way);
        if idle || may_follow || leading.window_deadline(node) <= node.now {
            self.close_window(node);
        }
    }

    pub(in super::super) fn has_short_window(&self) -> bool {
        let is_short = |leading: &Leading| leading.under_way.expects_more(leading.open.count());
        self.leading.as_ref().is_some_and(is_short) && self.core.commit() == self.core.last().0
    }

    pub(super) fn close_full_window(&mut self, node: &mut Node) {
        let Some(leading) = &self.leading else { return };
        let settings = &node.settings;
        if leading.open.bytes() >= settings.window_bytes
            || leading.open.count() >= settings.window_transactions
        {
            self.close_window(node);
        }
    }

    pub(super) fn close_window(&mut self, node: &mut Node) {
        let Some(leading) = &mut self.leading else { return };
        let (window, mut waiting) = (leading.open.close(), take(&mut leading.open_requests));
        self.propose(node, window, &waiting);
        if let Some(leading) = self.leading.as_mut().filter(|it| it.open_requests.is_empty()) {
            waiting.clear();
            leading.open_requests = waiting; // its memory is used again
        }
    }

    /// Logs the window of the last items of the tail, or else refuses their requests.
    pub(super) fn propose(
        &mut self,
        node: &mut Node,
        (payload, count): (Payload, u32),
        waiting: &[(Identity, TransactionId)],
    ) {
        let Some(leading) = &mut self.leading else { return };
        let first_index = leading.tail.next().0 - u64::from(count);
        let term = leading.term;
        let before = self.core.last().0;
        leading.under_way.proposed(before.next(), node.now);
        self.drive(node, CoreInput::Propose { first_index, count, payload });
        if self.core.last().0 > before {
            node.counters.windows += 1;
            return;
        }
        if let Some(leading) = &mut self.leading {
            // The refusal of a request also stands for its later copies, so none may be logged.
            let refused: BTreeSet<TransactionId> = waiting.iter().map(|(_, id)| *id).collect();
            let is_refused = |id: &TransactionId| refused.contains(id) || leading.calls.has(*id);
            leading
                .deferred
                .retain(|it| !matches!(it, Deferred::Request(_, id, _) if is_refused(id)));
        }
        for &(from, id) in waiting {
            self.refuse(node, from, id, term, RefusalReason::WrongTerm);
        }
        if self.is_leading() {
            // The tail includes a window that was never logged.
            self.abandoned_windows += 1;
            let mut kept = Default::default();
            if let Some(mut leading) = self.leading.take() {
                kept = (take(&mut leading.refused), take(&mut leading.deferred));
                self.abandon(node, leading);
            }
            self.role_changed(node);
            // The term goes on, and so do its refusals and the requests that wait.
            if let Some(leading) = self.leading.as_mut().filter(|leading| leading.term == term) {
                (leading.refused, leading.deferred) = kept;
            }
        }
    }

    /// Leadership is over. Refuses the open window's requests and the queued calls, so that their
    /// origins can ask the next leader at once.
    pub(super) fn abandon(&mut self, node: &mut Node, leading: Leading) {
        debug_assert!(self.leading.is_none(), "{:?} is abandoned and still led", leading.term);
        for (from, id) in leading.open_requests.into_iter().chain(leading.calls.into_requests()) {
            self.refuse(node, from, id, leading.term, RefusalReason::WrongTerm);
        }
    }

    pub(super) fn refuse(
        &mut self,
        node: &mut Node,
        to: Identity,
        id: TransactionId,
        term: Term,
        reason: RefusalReason,
    ) {
        if let Some(leading) = &mut self.leading {
            leading.note_refused(id, term, reason);
        }
        if reason.for_first_release() == RefusalReason::Conflict {
            node.counters.conflicts += 1;
        }
        let copy = self.repeated.remove(&id).unwrap_or(1);
        if reason == RefusalReason::WrongTerm {
            self.note_handed_back(term, id, copy);
        }
        if to == node.identity() {
            self.refused(node, id, copy, term, reason);
        } else {
            node.send(to, PeerMessage::Refused { id, copy, term, reason });
        }
    }
}
