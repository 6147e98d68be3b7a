//! The protocol log: one trace event for each message between nodes, if it was asked for.
//!
//! Events have the level TRACE and the target [`TARGET`], and give the peer, the type of message
//! and, when sending, its size. They never hold data of the database.

use quorate_consensus::{Identity, MessageBody};
use tracing::trace;

use crate::replica::PeerMessage;

/// The target by which subscribers select this log.
pub(super) const TARGET: &str = "quorate::protocol";

/// Traces an outgoing message, with its size before and after compression.
pub(super) fn sent(to: Identity, message: &PeerMessage, plain_bytes: usize, bytes: usize) {
    let (node, what, channel) = (to.node.0, name(message), message.channel());
    trace!(target: TARGET, to = node, what, ?channel, plain_bytes, bytes, "sent");
}

/// Traces a received message.
pub(super) fn received(from: Identity, message: &PeerMessage) {
    let (node, what, channel) = (from.node.0, name(message), message.channel());
    trace!(target: TARGET, from = node, what, ?channel, "received");
}

fn name(message: &PeerMessage) -> &'static str {
    match message {
        PeerMessage::Core(message) => match message.body {
            MessageBody::PreVote { .. } => "PreVote",
            MessageBody::PreVoteAnswer { .. } => "PreVoteAnswer",
            MessageBody::Vote { .. } => "Vote",
            MessageBody::VoteAnswer { .. } => "VoteAnswer",
            MessageBody::QualifiedAnswer { .. } => "QualifiedAnswer",
            MessageBody::Append { .. } => "Append",
            MessageBody::AppendAnswer { .. } => "AppendAnswer",
            MessageBody::TimeoutNow => "TimeoutNow",
        },
        PeerMessage::Standing(_) => "Standing",
        PeerMessage::Form(_) => "Form",
        PeerMessage::Promised { .. } => "Promised",
        PeerMessage::Declined { .. } => "Declined",
        PeerMessage::Join { .. } => "Join",
        PeerMessage::Leave => "Leave",
        PeerMessage::Stay(_) => "Stay",
        PeerMessage::Left { .. } => "Left",
        PeerMessage::Removed => "Removed",
        PeerMessage::Transfer { .. } => "Transfer",
        PeerMessage::Submit { .. } => "Submit",
        PeerMessage::Refused { .. } => "Refused",
        PeerMessage::Image(_) => "Image",
        PeerMessage::Installed { .. } => "Installed",
        PeerMessage::Goodbye => "Goodbye",
        PeerMessage::Received { .. } => "Received",
        PeerMessage::AskImage { .. } => "AskImage",
        PeerMessage::AskRead { .. } => "AskRead",
        PeerMessage::ReadIndex { .. } => "ReadIndex",
        PeerMessage::AskApplied { .. } => "AskApplied",
        PeerMessage::Applied { .. } => "Applied",
        PeerMessage::Digest { .. } => "Digest",
        PeerMessage::Ranks { .. } => "Ranks",
        PeerMessage::Fitness(_) => "Fitness",
        PeerMessage::AskClock { .. } => "AskClock",
        PeerMessage::Clock { .. } => "Clock",
        PeerMessage::AskDisk => "AskDisk",
        PeerMessage::Disk(_) => "Disk",
        PeerMessage::Holds { .. } => "Holds",
        PeerMessage::Diskless => "Diskless",
        PeerMessage::Lease(_) => "Lease",
        PeerMessage::Pair(_) => "Pair",
        PeerMessage::Demote { .. } => "Demote",
        PeerMessage::Working => "Working",
        PeerMessage::AskReceipt => "AskReceipt",
        PeerMessage::Encoding => "Encoding",
        PeerMessage::Receipt => "Receipt",
        PeerMessage::Slowness(_) => "Slowness",
        PeerMessage::DiskTrouble(_) => "DiskTrouble",
    }
}
