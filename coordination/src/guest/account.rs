//! A guest's account of its signs of life and its requests for promises: which of them a ledger has
//! received, and which it has confirmed. It has no thread and reads no clock.
//!
//! Questions are numbered from 1, and are settled in their order.

use std::collections::{HashMap, VecDeque};
use std::time::Instant;

use super::messages::Question;
use crate::liveness::Receipt;

/// The most questions that wait for a confirmation. The newest stands in for those left out.
const RECEIVED_MAX: usize = 64;

/// See the module.
#[derive(Default)]
pub(crate) struct Account {
    /// The number of the newest question.
    asked: u64,
    /// The sessions in doubt, each with the first question after its newest sign of life.
    signs: HashMap<i64, u64>,
    doubt_since: Option<Instant>,
    /// The ledger that answered last, and the question up to which it has all signs in doubt.
    run: Option<i64>,
    delivered: u64,
    /// The questions that wait for a confirmation, with that ledger's time of their receipt.
    received: VecDeque<(Sent, u64)>,
    /// The sessions that ask for promises in the next question.
    wishes: Vec<i64>,
    /// The questions that wait for promises, as in `received`.
    promising: VecDeque<(u64, u64)>,
    /// The questions up to which promises were given, and given up.
    promised: u64,
    withdrawn: u64,
    pub(crate) hears_everyone: bool,
}

/// A question under way.
#[derive(Clone, Copy)]
pub(super) struct Sent {
    number: u64,
    at: Instant,
    /// It leaves out the signs of life up to this question.
    after: u64,
    has_wishes: bool,
}

impl Account {
    pub(super) fn hear(&mut self, session: i64, now: Instant) {
        self.signs.insert(session, self.asked + 1);
        self.doubt_since.get_or_insert(now);
    }

    /// All signs of life before this moment are confirmed; `None` if all are.
    pub(super) fn doubt_since(&self) -> Option<Instant> {
        self.doubt_since
    }

    /// Returns the number for [`Account::is_promised`], if promises can be expected.
    pub(crate) fn ask_promises(&mut self, session: i64) -> Option<u64> {
        self.hears_everyone.then(|| {
            self.wishes.push(session);
            self.asked + 1
        })
    }

    /// `None` while that is open.
    pub(crate) fn is_promised(&self, number: u64) -> Option<bool> {
        if number <= self.withdrawn {
            Some(false)
        } else {
            (number <= self.promised).then_some(true)
        }
    }

    pub(super) fn next_question(&mut self, at: Instant) -> (Sent, Question) {
        self.asked += 1;
        let (after, wishes) = (self.delivered, std::mem::take(&mut self.wishes));
        let news = self.signs.iter().filter(|(_, number)| **number > after);
        let heard = news.map(|(session, _)| *session).collect();
        let sent = Sent { number: self.asked, at, after, has_wishes: !wishes.is_empty() };
        (sent, Question { heard, wishes, claims: Vec::new() })
    }

    /// Takes the answer to the oldest question under way, or the lack of one.
    pub(super) fn settle(&mut self, sent: Sent, receipt: Option<Receipt>) {
        self.hears_everyone = receipt.is_some_and(|receipt| receipt.has_asked);
        let is_new = receipt.is_some_and(|it| self.run.replace(it.run) != Some(it.run));
        if is_new {
            self.received.clear();
            self.delivered = 0;
        }
        if is_new || !self.hears_everyone {
            self.promising.clear();
            self.withdrawn = sent.number;
        }
        if let Some(receipt) = receipt {
            self.settle_signs(sent, &receipt);
            self.settle_promises(sent, &receipt);
        }
    }

    fn settle_signs(&mut self, sent: Sent, receipt: &Receipt) {
        if sent.after <= self.delivered {
            self.delivered = sent.number;
            self.received.truncate(RECEIVED_MAX - 1);
            self.received.push_back((sent, receipt.at_ms));
        }
        let count = self.received.partition_point(|(_, at_ms)| *at_ms < receipt.confirmed_ms);
        if let Some((newest, _)) = self.received.drain(..count).next_back() {
            self.signs.retain(|_, number| *number > newest.number);
            let since = self.doubt_since.filter(|_| !self.signs.is_empty());
            self.doubt_since = since.map(|since| since.max(newest.at));
        }
    }

    fn settle_promises(&mut self, sent: Sent, receipt: &Receipt) {
        if sent.has_wishes && sent.number > self.withdrawn {
            self.promising.push_back((sent.number, receipt.at_ms));
        }
        while let Some(&(number, at_ms)) = self.promising.front() {
            if at_ms < receipt.withdrawn_ms {
                self.withdrawn = number;
            } else if at_ms < receipt.promised_ms {
                self.promised = number;
            } else {
                break;
            }
            self.promising.pop_front();
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// One question to the ledger `run`, which has confirmed and promised all before `done_ms`.
    fn ask(account: &mut Account, run: i64, at_ms: u64, done_ms: u64) -> Vec<i64> {
        let (sent, question) = account.next_question(Instant::now());
        let (confirmed_ms, promised_ms) = (done_ms, done_ms);
        let receipt =
            Receipt { run, at_ms, confirmed_ms, promised_ms, withdrawn_ms: 0, has_asked: true };
        account.settle(sent, Some(receipt));
        question.heard
    }

    #[test]
    fn only_a_ledger_that_has_a_sign_can_confirm_it() {
        let (mut account, start) = (Account::default(), Instant::now());
        account.hear(7, start);
        assert_eq!(ask(&mut account, 1, 10, 10), [7]);
        assert_eq!(ask(&mut account, 2, 500, 501), [0; 0]);
        assert_eq!(ask(&mut account, 2, 600, 550), [7]);
        assert_eq!(account.doubt_since(), Some(start));
        ask(&mut account, 2, 700, 650);
        assert_eq!(account.doubt_since(), None);
    }

    #[test]
    fn a_promise_counts_only_from_the_ledger_that_was_asked() {
        for (run, is_lost, is_promised) in [(1, false, true), (2, false, false), (1, true, false)] {
            let mut account = Account::default();
            ask(&mut account, 1, 10, 0);
            let number = account.ask_promises(7).unwrap();
            if is_lost {
                let (sent, _) = account.next_question(Instant::now());
                account.settle(sent, None);
            }
            ask(&mut account, 1, 20, 20);
            assert_ne!(account.is_promised(number), Some(true));
            account.ask_promises(8).unwrap();
            ask(&mut account, run, 30, 31);
            assert_eq!(account.is_promised(number), Some(is_promised));
        }
    }
}
