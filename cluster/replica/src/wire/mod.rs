//! The bytes between nodes: frames, handshake, messages.
//!
//! This module is pure: bytes in, values out. It uses no socket and no clock, makes no decisions,
//! and never trusts its input.

mod admin;
mod belongs;
mod compression;
mod core;
mod frame;
#[cfg(test)]
mod golden;
#[doc(hidden)]
pub mod guest;
mod handshake;
mod health;
mod message;
mod refusal;
mod secret;

pub use crate::capabilities::*;
pub use admin::{
    ADMIN_ANSWER_BYTES_MAX, ADMIN_REQUEST_BYTES_MAX, ADMIN_TEXT_BYTES_MAX, AdminHello,
    AdminWelcome, decode_admin_answer, decode_admin_request, encode_admin_answer,
    encode_admin_answer_for, encode_admin_request,
};
pub use belongs::Misplaced;
pub use frame::LONG_PAYLOAD_BYTES;
pub use frame::{
    FrameError, FrameWriter, HANDSHAKE_BYTES_MAX, HEADER_BYTES, Header, Incoming, Kind, Outgoing,
    PAYLOAD_BYTES_MAX, Part, Stamp, VERSION, VERSION_MIN,
};
pub use handshake::{
    Card, Hello, VERSION_KEY_SUFFIXES, VERSION_SCHEMA_FEATURES, Welcome, decode_reject,
    encode_reject,
};
pub use message::{decode, encode, encode_for, is_sent_to};
pub use refusal::seen_from_here;
pub use secret::{Offer, PROOFS_MAX, Proof, decode_proofs, encode_proofs};

pub(crate) use core::{decode_config, encode_config};
pub use handshake::reject_for;
pub use health::Checkup;
pub(crate) use message::{decode_head, encode_head};
