//! The handshake messages that prove knowledge of the cluster's secret. The secret itself is never
//! sent.

use quorate_schema::bytes::{Malformed, Reader, Writer};

/// How many secrets a side may prove at once.
pub const PROOFS_MAX: usize = 8;

/// Proof that a side knows a secret: an HMAC-SHA256 of the connection's earlier messages.
pub type Proof = [u8; 32];

/// The part of a hello that announces that the caller has a secret.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Offer {
    /// Random bits of this connection, which the other side's answer must cover.
    pub random: u128,
    /// Whether the caller requires the other side to know the secret too.
    pub demands: bool,
}

/// Appends an optional offer.
pub(super) fn encode_offer(offer: Option<Offer>, writer: &mut Writer) {
    match offer {
        None => writer.u8(0),
        Some(Offer { random, demands }) => {
            writer.u8(1 + u8::from(demands));
            writer.u128(random);
        }
    }
}

/// Reads an optional offer. The first release's hello ends before this field.
pub(super) fn decode_offer(reader: &mut Reader<'_>) -> Result<Option<Offer>, Malformed> {
    match reader.u8().unwrap_or(0) {
        0 => Ok(None),
        said @ (1 | 2) => Ok(Some(Offer { random: reader.u128()?, demands: said == 2 })),
        _ => Err(reader.malformed("an invalid secret flag")),
    }
}

/// Appends a caller's proofs, one for each of its secrets.
pub fn encode_proofs(proofs: &[Proof], writer: &mut Writer) {
    writer.u32(proofs.len() as u32);
    proofs.iter().for_each(|proof| writer.raw(proof));
}

/// Reads a caller's proofs.
pub fn decode_proofs(reader: &mut Reader<'_>) -> Result<Vec<Proof>, Malformed> {
    let count = reader.count(size_of::<Proof>())?;
    if count > PROOFS_MAX {
        return Err(reader.malformed("more proofs than a caller may have"));
    }
    let proof = |_| Ok(reader.raw(size_of::<Proof>())?.try_into().expect("as long as asked for"));
    (0..count).map(proof).collect()
}
