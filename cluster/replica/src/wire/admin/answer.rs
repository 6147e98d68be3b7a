//! The answers of nodes: a status, the outcome of a change, or why there is none.

use quorate_schema::bytes::{Malformed, Reader, Writer};

use super::status::{decode_checked, decode_status, encode_checked, encode_status};
use super::text;
use crate::admin::{AdminAnswer, AdminError, Recovery};
use crate::capabilities::{READS, READS_HEALTH, READS_ROLES, READS_SECRETS};
use crate::codec::{Wire, wire_enum, wire_struct};
use crate::error::RejectReason;
use crate::position::NodePosition;
use crate::wire::READS_QUORUM_CHECKS;
use crate::wire::handshake::reject_for;

/// The longest answer, bytes.
pub const ADMIN_ANSWER_BYTES_MAX: usize = 1 << 20;

// The tags of answers. A status has three forms, chosen by the capabilities of its reader.
const STATUS: u8 = 1;
const CHANGED: u8 = 2;
const TRANSFERRED: u8 = 3;
const RECOVERED: u8 = 4;
const REFUSED: u8 = 5;
const STATUS_WITH_SECURITY: u8 = 6;
const STATUS_WITH_HEALTH: u8 = 7;
const RIGHTS_CHANGED: u8 = 8;
const POSITION: u8 = 16;

/// Appends an answer.
pub fn encode_admin_answer(answer: &AdminAnswer, writer: &mut Writer) {
    encode_admin_answer_for(READS, answer, writer);
}

/// As [`encode_admin_answer`], for an application that announced the capabilities `reads` in its
/// hello.
pub fn encode_admin_answer_for(reads: u64, answer: &AdminAnswer, writer: &mut Writer) {
    let older = (reads & READS_ROLES == 0).then(|| without_roles(answer));
    match older.as_ref().unwrap_or(answer) {
        AdminAnswer::Status(status) if reads & READS_SECRETS == 0 => {
            let mut status = status.clone();
            for refusal in status.members.iter_mut().map(|member| &mut member.refusal) {
                let is_unknown = *refusal == Some(RejectReason::NoSecret);
                *refusal = refusal.filter(|_| !is_unknown);
            }
            writer.u8(STATUS);
            encode_status(&status, writer);
        }
        AdminAnswer::Status(status) => {
            let has_health = reads & READS_HEALTH != 0;
            writer.u8(if has_health { STATUS_WITH_HEALTH } else { STATUS_WITH_SECURITY });
            encode_status(status, writer);
            status.insecure.encode(writer);
            for member in status.members.iter().filter(|_| has_health) {
                encode_checked(member, writer);
            }
            if has_health {
                writer.u32(status.guests);
            }
        }
        AdminAnswer::Changed { index, node } => {
            writer.u8(CHANGED);
            (*index, *node).encode(writer);
        }
        AdminAnswer::RightsChanged { index, missing } => {
            writer.u8(RIGHTS_CHANGED);
            index.encode(writer);
            missing.encode(writer);
        }
        AdminAnswer::Position(position) => {
            writer.u8(POSITION);
            position.encode(writer);
        }
        AdminAnswer::Transferred => writer.u8(TRANSFERRED),
        AdminAnswer::Recovered(recovery) => {
            writer.u8(RECOVERED);
            recovery.encode(writer);
        }
        AdminAnswer::Refused(AdminError::WouldLoseQuorum(shortfall))
            if reads & READS_QUORUM_CHECKS == 0 =>
        {
            writer.u8(REFUSED);
            AdminError::Invalid { what: shortfall.to_string() }.encode(writer);
        }
        AdminAnswer::Refused(error) => {
            writer.u8(REFUSED);
            error.encode(writer);
        }
    }
}

/// An answer in the terms of an application that knows no roles.
fn without_roles(answer: &AdminAnswer) -> AdminAnswer {
    let mut answer = answer.clone();
    match &mut answer {
        AdminAnswer::Refused(error) => {
            if let AdminError::Denied(denied) = error {
                *error = AdminError::Invalid { what: denied.to_string() };
            }
        }
        AdminAnswer::Status(status) => {
            for refusal in status.members.iter_mut().filter_map(|member| member.refusal.as_mut()) {
                *refusal = reject_for(READS_SECRETS, *refusal);
            }
        }
        _ => {}
    }
    answer
}

/// Reads an answer that fills `bytes`.
///
/// # Errors
///
/// [`Malformed`]: no correct node sends this.
pub fn decode_admin_answer(bytes: &[u8]) -> Result<AdminAnswer, Malformed> {
    let mut reader = Reader::new(bytes);
    let answer = match reader.u8()? {
        STATUS => AdminAnswer::Status(Box::new(decode_status(&mut reader)?)),
        form @ (STATUS_WITH_SECURITY | STATUS_WITH_HEALTH) => {
            let mut status = decode_status(&mut reader)?;
            status.insecure = bool::decode(&mut reader)?;
            if form == STATUS_WITH_HEALTH {
                for member in &mut status.members {
                    decode_checked(member, &mut reader)?;
                }
                status.guests = reader.u32()?;
            }
            AdminAnswer::Status(Box::new(status))
        }
        CHANGED => {
            let (index, node) = Wire::decode(&mut reader)?;
            AdminAnswer::Changed { index, node }
        }
        RIGHTS_CHANGED => {
            let (index, missing) = Wire::decode(&mut reader)?;
            AdminAnswer::RightsChanged { index, missing }
        }
        POSITION => AdminAnswer::Position(Box::new(NodePosition::decode(&mut reader)?)),
        TRANSFERRED => AdminAnswer::Transferred,
        RECOVERED => AdminAnswer::Recovered(Recovery::decode(&mut reader)?),
        REFUSED => AdminAnswer::Refused(AdminError::decode(&mut reader)?),
        _ => return Err(reader.malformed("no such admin answer")),
    };
    reader.finish()?;
    Ok(answer)
}

wire_struct!(NodePosition {
    cluster_id,
    epoch,
    node,
    has_quorum,
    listed,
    committed,
    newest,
    log_end
});
wire_struct!(Recovery { epoch, index, survivor_index, may_be_lost: text });

wire_enum!(AdminError, "no such refusal", {
    1 => NoQuorum { reason: text },
    2 => NotLeader { leader },
    3 => NotMember,
    4 => UnknownNode { node },
    5 => LastVoter { node },
    6 => TooManyNodes { limit: (encode_limit, decode_limit) },
    7 => AddressTaken { addr: text, node },
    8 => Busy,
    9 => CannotLead { node, reason: text },
    10 => StillQuorum,
    11 => Invalid { what: text },
    12 => Unsupported { what: text },
    13 => TimedOut { limit_ms },
    14 => Stopped,
    15 => NotListening,
    16 => Denied(denied),
    20 => WouldLoseQuorum(shortfall),
});

fn encode_limit(limit: &usize, writer: &mut Writer) {
    writer.u32(u32::try_from(*limit).unwrap_or(u32::MAX));
}

fn decode_limit(reader: &mut Reader<'_>) -> Result<usize, Malformed> {
    Ok(reader.u32()? as usize)
}
