//! A guest's question to the tree of its node, and the answer. Later releases may append fields.

use crate::leader::{decode_rules, encode_rules};
use crate::liveness::Receipt;
use crate::tree::Rules;
use crate::wire::jute::{Malformed, Reader, Writer};

/// The name ends with the version of the format.
pub(super) const SERVICE: &str = "quorate.tree.guest.1";

#[derive(Default)]
pub(super) struct Question {
    /// The sessions that have given a sign of life.
    pub(super) heard: Vec<i64>,
    /// The sessions that ask for promises.
    pub(super) wishes: Vec<i64>,
    /// All sessions that end with the guest. Earlier releases neither send nor read this.
    pub(super) claims: Vec<Claim>,
}

/// A session of a guest.
#[derive(Clone, Copy)]
pub(super) struct Claim {
    pub(super) session: i64,
    /// Its owner number when the guest last opened or resumed it.
    pub(super) owner: i64,
}

#[derive(Clone, Copy)]
pub(super) struct Answer {
    pub(super) rules: Rules,
    pub(super) heartbeat_ms: u64,
    pub(super) receipt: Receipt,
}

impl Question {
    pub(super) fn encode(&self) -> Vec<u8> {
        let mut out = Vec::new();
        out.list(&self.heard, |out, id| out.long(*id)).list(&self.wishes, |out, id| out.long(*id));
        out.list(&self.claims, |out, claim| out.long(claim.session).long(claim.owner));
        out
    }

    pub(super) fn decode(bytes: &[u8]) -> Result<Self, Malformed> {
        let mut reader = Reader(bytes);
        let heard = reader.list(Reader::long)?;
        let wishes = reader.list(Reader::long)?;
        let claim =
            |from: &mut Reader<'_>| Ok(Claim { session: from.long()?, owner: from.long()? });
        let claims = if reader.is_empty() { Vec::new() } else { reader.list(claim)? };
        Ok(Self { heard, wishes, claims })
    }
}

impl Answer {
    pub(super) fn encode(&self) -> Vec<u8> {
        let Receipt { run, has_asked, at_ms, confirmed_ms, promised_ms, withdrawn_ms } =
            self.receipt;
        let mut out = Vec::new();
        encode_rules(&self.rules, &mut out);
        out.long(run).bool(has_asked);
        for time_ms in [at_ms, confirmed_ms, promised_ms, withdrawn_ms, self.heartbeat_ms] {
            out.long(time_ms as i64);
        }
        out
    }

    pub(super) fn decode(bytes: &[u8]) -> Result<Self, Malformed> {
        let mut reader = Reader(bytes);
        let (rules, run, has_asked) = (decode_rules(&mut reader)?, reader.long()?, reader.bool()?);
        let mut time = || u64::try_from(reader.long()?).map_err(|_| Malformed);
        let (at_ms, confirmed_ms, promised_ms, withdrawn_ms) = (time()?, time()?, time()?, time()?);
        let receipt = Receipt { run, has_asked, at_ms, confirmed_ms, promised_ms, withdrawn_ms };
        Ok(Self { rules, receipt, heartbeat_ms: time()?.clamp(10, 1_000) })
    }
}
