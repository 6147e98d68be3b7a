//! Signs of life and requests for promises that come from a [guest](crate::guest) of this node.

use super::{Ledger, Sign};

/// A ledger with so many unconfirmed sessions takes no more, since a guest may invent ids.
const UNCONFIRMED_MAX: usize = 1 << 20;

/// A ledger's answer to a guest. Its times compare only with those of the same `run`.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Receipt {
    pub(crate) run: i64,
    /// When the question was received.
    pub(crate) at_ms: u64,
    /// The signs of life that were received before this time are confirmed.
    pub(crate) confirmed_ms: u64,
    /// All nodes are heard, and are asked for the question's promises.
    pub(crate) has_asked: bool,
    /// The requests for promises before this time were given up.
    pub(crate) withdrawn_ms: u64,
    /// The other requests before this time were granted.
    pub(crate) promised_ms: u64,
}

impl Ledger {
    /// The next heartbeat stamps and reports the signs. `None` if there is no room for them.
    pub(crate) fn hear_guest(
        &mut self,
        heard: &[i64],
        wishes: &[i64],
        at_ms: u64,
    ) -> Option<Receipt> {
        if self.unconfirmed.len() >= UNCONFIRMED_MAX {
            return None;
        }
        self.unconfirmed.extend(heard.iter().map(|session| (*session, (Sign::Client, at_ms))));
        let has_asked = self.hears_everyone()
            && wishes.iter().all(|session| self.ask_promises(*session, at_ms));
        Some(Receipt {
            run: self.peers.run,
            at_ms,
            confirmed_ms: self.peers.confirmed_ms,
            has_asked,
            withdrawn_ms: self.withdrawn_ms.map_or(0, |up_to_ms| up_to_ms + 1),
            promised_ms: self.echoed_by_all_ms(),
        })
    }
}
