//! The messages of an admin connection: a hello, an operator's requests, a node's answers.
//!
//! Such a connection belongs to no node and to no link. It begins with an [`AdminHello`], answered
//! with an [`AdminWelcome`] or a [`RejectReason`](crate::error::RejectReason); then requests and
//! answers alternate.

mod answer;
mod hello;
mod request;
mod rights;
mod status;
#[cfg(test)]
mod tests;

use quorate_schema::bytes::{Malformed, Reader};

use crate::text::printable;

pub use answer::{
    ADMIN_ANSWER_BYTES_MAX, decode_admin_answer, encode_admin_answer, encode_admin_answer_for,
};
pub use hello::{AdminHello, AdminWelcome};
pub use request::{
    ADMIN_REQUEST_BYTES_MAX, ADMIN_TEXT_BYTES_MAX, decode_admin_request, encode_admin_request,
};

/// Reads a text of an answer and makes it printable, because applications print and log it.
pub(super) fn text(reader: &mut Reader<'_>) -> Result<String, Malformed> {
    reader.str().map(|text| printable(text).into_owned())
}
