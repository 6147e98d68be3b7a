//! The locks of one leader in one term, with their queues. It reads no clock and sends nothing.
//!
//! `R` stands for the way back to a client. Each one that comes in goes out once, with its answer.

#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, VecDeque};

use super::{Answer, Asker, BEAT_MS, Grant, LockHolder, Name, Request, SILENCE_MS, Step, Wish};
use crate::client_id::ClientId;
use crate::logging::warn;
use crate::procedure::CALL_BYTES_MAX;

const LOCKS_MAX: usize = 16_384;

/// The most clients that hold or await one lock.
const SEATS_MAX: usize = 4_096;

/// A longer time without a request counts only as this, since the leader may have been paused.
const GAP_MS: u64 = 2 * BEAT_MS;

/// The locks, and the answers that wait to be sent.
pub struct Table<R> {
    locks: BTreeMap<Name, Lock<R>>,
    context: Context<R>,
}

/// What all locks share.
struct Context<R> {
    now_ms: u64,
    /// From then on a holder under the former leader has been silent for too long.
    claims_end_ms: u64,
    /// Of the newest grant or waiter.
    number: u64,
    answers: Vec<(R, Answer)>,
}

/// Invariant: while there is a `holding`, the first seat is the holder's.
struct Lock<R> {
    seats: VecDeque<Seat<R>>,
    holding: Option<Holding>,
    /// From the last holder, until the next grant.
    baton: Vec<u8>,
    /// Nothing is known yet of the holder under the former leader.
    may_be_claimed: bool,
    /// Measures silence. It runs only while requests come.
    clock_ms: u64,
    last_request_ms: u64,
}

struct Holding {
    grant: Grant,
    /// When the grant was made, and how long the lock had been held under former leaders by then.
    granted_ms: u64,
    earlier_ms: u64,
    /// As in [`Wish::Keep`].
    answered: u64,
}

struct Seat<R> {
    asker: Asker,
    round: u64,
    number: u64,
    awaits_claim_until_ms: u64,
    heard_clock_ms: u64,
    /// The client's newest request, unless that is answered.
    parked: Option<R>,
    told: Option<News>,
}

/// The part of an answer whose change a client hears of at once.
#[derive(Clone, Copy, PartialEq, Eq)]
enum News {
    Waiting,
    InUse { grant: u64 },
    Granted { last_waiter: u64 },
}

impl<R> Table<R> {
    /// `random` keeps the numbers of its grants apart from those of other tables.
    pub fn new(now_ms: u64, random: u64) -> Self {
        let claims_end_ms = now_ms + SILENCE_MS;
        let context = Context { now_ms, claims_end_ms, number: random >> 1, answers: Vec::new() };
        Self { locks: BTreeMap::new(), context }
    }

    /// Returns the answers that are due now, to this request or to earlier ones.
    pub fn ask(
        &mut self,
        now_ms: u64,
        asker: Asker,
        request: Request,
        reply: R,
    ) -> Vec<(R, Answer)> {
        self.context.now_ms = now_ms;
        match request {
            Request::Holders(class) => return vec![(reply, Answer::Holders(self.holders(class)))],
            Request::Step(step) if self.make_room(&step.name) => {
                let lock = self.locks.entry(step.name.clone()).or_insert_with(|| Lock::new(now_ms));
                lock.clock_ms += now_ms.saturating_sub(lock.last_request_ms).min(GAP_MS);
                lock.last_request_ms = now_ms;
                lock.hear(&mut self.context, asker, &step, reply);
                lock.settle(&mut self.context, &step.name);
            }
            Request::Step(_) => self.context.answers.push((reply, Answer::Full)),
        }
        std::mem::take(&mut self.context.answers)
    }

    /// Takes a client that has ended out of all queues.
    pub fn end(&mut self, now_ms: u64, client: ClientId) -> Vec<(R, Answer)> {
        self.context.now_ms = now_ms;
        for (name, lock) in &mut self.locks {
            if let Some(at) = lock.position(client) {
                lock.remove(&mut self.context, at);
                lock.settle(&mut self.context, name);
            }
        }
        std::mem::take(&mut self.context.answers)
    }

    /// The requests that have no answer yet.
    pub fn into_parked(self) -> impl Iterator<Item = R> {
        self.locks.into_values().flat_map(|lock| lock.seats).filter_map(|seat| seat.parked)
    }

    /// Forgetting a lock that is unused, or whose clients are all silent, costs only its baton.
    fn make_room(&mut self, name: &Name) -> bool {
        if self.locks.len() < LOCKS_MAX || self.locks.contains_key(name) {
            return true;
        }
        let context = &mut self.context;
        self.locks.retain(|_, lock| {
            while !lock.seats.is_empty() && context.now_ms > lock.last_request_ms + SILENCE_MS {
                lock.remove(context, 0);
            }
            !lock.seats.is_empty()
        });
        self.locks.len() < LOCKS_MAX
    }

    /// As many as fit into an answer.
    fn holders(&self, class: String) -> Vec<LockHolder> {
        let first = Name { class, key: String::new() };
        let locks = self.locks.range(&first..).take_while(|(name, _)| name.class == first.class);
        let holders = locks.filter_map(|(name, lock)| lock.holder(name, self.context.now_ms));
        let mut bytes = 0;
        let fits = |holder: &LockHolder| {
            bytes += size_of::<LockHolder>() + holder.key.len() + holder.name.len();
            bytes < CALL_BYTES_MAX
        };
        holders.take_while(fits).collect()
    }
}

impl<R> Context<R> {
    fn next_number(&mut self) -> u64 {
        self.number += 1;
        self.number
    }
}

impl<R> Lock<R> {
    fn new(now_ms: u64) -> Self {
        Self {
            seats: VecDeque::new(),
            holding: None,
            baton: Vec::new(),
            may_be_claimed: true,
            clock_ms: 0,
            last_request_ms: now_ms,
        }
    }

    fn position(&self, client: ClientId) -> Option<usize> {
        self.seats.iter().position(|seat| seat.asker.id == client)
    }

    fn hear(&mut self, context: &mut Context<R>, asker: Asker, step: &Step, reply: R) {
        if let Some(returned) = &step.returned {
            self.take_back(context, asker.id, returned);
        }
        let at = match self.seat(context, asker, step) {
            Ok(at) => at,
            Err(answer) => return context.answers.push((reply, answer)),
        };
        if let (Wish::Keep { grant, answered, .. }, Some(holding)) = (step.wish, &mut self.holding)
            && at == 0
            && grant == holding.grant.number
        {
            holding.answered = holding.answered.max(answered);
        }
        self.tell(context, &step.name, at);
        self.seats[at].parked = Some(reply);
        self.seats[at].heard_clock_ms = self.clock_ms;
    }

    fn take_back(&mut self, context: &mut Context<R>, client: ClientId, returned: &Grant) {
        let number = self.holding.as_ref().map(|holding| holding.grant.number);
        if number == Some(returned.number) && self.position(client) == Some(0) {
            self.remove(context, 0);
            self.baton.clone_from(&returned.baton);
        }
    }

    /// Finds or makes the client's seat. The error is the answer for a client without one.
    fn seat(
        &mut self,
        context: &mut Context<R>,
        asker: Asker,
        step: &Step,
    ) -> Result<usize, Answer> {
        match self.position(asker.id) {
            Some(at) if self.seats[at].round > step.round => return Err(Answer::Outside),
            Some(at) if self.seats[at].round == step.round && step.wish != Wish::Leave => {
                return Ok(at);
            }
            Some(at) => self.remove(context, at),
            None => {}
        }
        let mut seat = Seat {
            asker,
            round: step.round,
            number: context.next_number(),
            awaits_claim_until_ms: 0,
            heard_clock_ms: self.clock_ms,
            parked: None,
            told: None,
        };
        match step.wish {
            Wish::Wait { .. } if self.seats.len() >= SEATS_MAX => Err(Answer::Full),
            Wish::Wait { claim_wait_ms } => {
                let until_ms = context.now_ms.saturating_add(claim_wait_ms);
                seat.awaits_claim_until_ms = until_ms.min(context.claims_end_ms);
                self.seats.push_back(seat);
                Ok(self.seats.len() - 1)
            }
            Wish::Keep { held_ms, .. } if self.may_be_claimed => {
                self.seats.push_front(seat);
                self.grant(context, held_ms);
                Ok(0)
            }
            Wish::Keep { .. } | Wish::Leave => Err(Answer::Outside),
        }
    }

    fn remove(&mut self, context: &mut Context<R>, at: usize) {
        let parked = self.seats.remove(at).and_then(|seat| seat.parked);
        context.answers.extend(parked.map(|reply| (reply, Answer::Outside)));
        if at == 0 {
            self.holding = None;
        }
    }

    /// Makes the first seat the holder's.
    fn grant(&mut self, context: &mut Context<R>, earlier_ms: u64) {
        let grant = Grant { number: context.next_number(), baton: std::mem::take(&mut self.baton) };
        self.holding = Some(Holding { grant, granted_ms: context.now_ms, earlier_ms, answered: 0 });
        self.may_be_claimed = false;
    }

    /// Drops the silent clients, grants a free lock, and tells the news.
    fn settle(&mut self, context: &mut Context<R>, name: &Name) {
        for at in (0..self.seats.len()).rev() {
            if self.clock_ms < self.seats[at].heard_clock_ms + SILENCE_MS {
                continue;
            }
            if let Some(holder) = self.holder(name, context.now_ms).filter(|_| at == 0) {
                let Name { class, key } = name;
                warn!(
                    ?class,
                    ?key,
                    holder = ?holder.name,
                    "released the lock of a client that stopped responding"
                );
            }
            self.remove(context, at);
        }
        let is_due =
            |first: &Seat<R>| !self.may_be_claimed || context.now_ms >= first.awaits_claim_until_ms;
        if self.holding.is_none() && self.seats.front().is_some_and(is_due) {
            self.grant(context, 0);
        }
        for at in 0..self.seats.len() {
            if self.seats[at].told != Some(self.news(at)) {
                self.tell(context, name, at);
            }
        }
    }

    fn news(&self, at: usize) -> News {
        match &self.holding {
            Some(_) if at == 0 => {
                let last = self.seats.back().filter(|_| self.seats.len() > 1);
                News::Granted { last_waiter: last.map_or(0, |seat| seat.number) }
            }
            Some(holding) if holding.answered >= self.seats[at].number => {
                News::InUse { grant: holding.grant.number }
            }
            _ => News::Waiting,
        }
    }

    /// Answers a seat's parked request, if it has one.
    fn tell(&mut self, context: &mut Context<R>, name: &Name, at: usize) {
        let Some(reply) = self.seats[at].parked.take() else { return };
        let news = self.news(at);
        self.seats[at].told = Some(news);
        let answer = match (news, &self.holding) {
            (News::Granted { last_waiter }, Some(holding)) => {
                Answer::Granted { grant: holding.grant.clone(), last_waiter }
            }
            (News::InUse { .. }, _) => Answer::Waiting(self.holder(name, context.now_ms)),
            _ => Answer::Waiting(None),
        };
        context.answers.push((reply, answer));
    }

    fn holder(&self, name: &Name, now_ms: u64) -> Option<LockHolder> {
        let holding = self.holding.as_ref()?;
        Some(LockHolder {
            key: name.key.clone(),
            name: self.seats.front()?.asker.name.clone(),
            held_ms: holding.earlier_ms.saturating_add(now_ms.saturating_sub(holding.granted_ms)),
        })
    }
}
