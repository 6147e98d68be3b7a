//! The encoding of procedure calls: requests on the wire, and a batch's answers in the log.

use quorate_engine::{Settled, TransactionId};
use quorate_schema::bytes::{Malformed, Reader, Writer};

use super::window::is_transaction;
use crate::codec::Wire;
use crate::procedure::{CallAnswer, CallError, CallRequest, PARTS};

/// The log's record of one call.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Line {
    /// The call.
    pub(super) id: TransactionId,
    /// Sequences of its origin below this are settled.
    pub(super) low_water: u64,
    /// The procedure's answer.
    pub(super) answer: CallAnswer,
}

/// The smallest line: an id, a low-water mark, a kind and an empty text.
const LINE_BYTES_MIN: usize = 16 + 8 + 8 + 1 + 4;

impl Line {
    /// The outcome of the call's id. A call that failed never commits.
    pub(super) fn settled(&self) -> Settled {
        let Line { id, low_water, ref answer } = *self;
        Settled { id, low_water, committed: answer.is_done() }
    }
}

pub(super) fn write_lines(writer: &mut Writer, lines: &[Line]) {
    writer.u32(u32::try_from(lines.len()).expect("a batch is bounded"));
    for Line { id, low_water, answer } in lines {
        id.encode(writer);
        writer.u64(*low_water);
        write_answer(writer, answer);
    }
}

pub(super) fn read_lines(reader: &mut Reader<'_>) -> Result<Vec<Line>, Malformed> {
    let count = reader.count(LINE_BYTES_MIN)?;
    let mut lines = Vec::with_capacity(count);
    for _ in 0..count {
        let id = TransactionId::decode(reader)?;
        if !is_transaction(id) {
            return Err(reader.malformed("a call without an id"));
        }
        let low_water = reader.u64()?;
        lines.push(Line { id, low_water, answer: read_answer(reader)? });
    }
    Ok(lines)
}

fn write_answer(writer: &mut Writer, answer: &CallAnswer) {
    match answer {
        CallAnswer::Done(bytes) => {
            writer.u8(0);
            writer.bytes(bytes);
        }
        CallAnswer::Failed(CallError::Panicked { message }) => {
            writer.u8(2);
            writer.str(message);
        }
        CallAnswer::Failed(CallError::UnknownProcedure { name }) => {
            writer.u8(3);
            writer.str(name);
        }
        CallAnswer::Failed(CallError::TimedOut { limit_ms }) => {
            writer.u8(4);
            writer.u32(*limit_ms);
        }
        CallAnswer::Failed(CallError::TooLarge { what, bytes, limit_bytes }) => {
            writer.u8(5);
            let what = PARTS.iter().position(|part| part == what).unwrap_or(0);
            writer.u8(what as u8);
            writer.u64(*bytes);
            writer.u64(*limit_bytes);
        }
        CallAnswer::Failed(CallError::Failed { message }) => write_failed(writer, message),
        // No run ends with any other error, so its text is enough.
        CallAnswer::Failed(error) => write_failed(writer, &error.to_string()),
    }
}

fn write_failed(writer: &mut Writer, message: &str) {
    writer.u8(1);
    writer.str(message);
}

fn read_answer(reader: &mut Reader<'_>) -> Result<CallAnswer, Malformed> {
    Ok(CallAnswer::Failed(match reader.u8()? {
        0 => return Ok(CallAnswer::Done(reader.bytes()?.to_vec())),
        1 => CallError::Failed { message: reader.str()?.to_owned() },
        2 => CallError::Panicked { message: reader.str()?.to_owned() },
        3 => CallError::UnknownProcedure { name: reader.str()?.to_owned() },
        4 => CallError::TimedOut { limit_ms: reader.u32()? },
        5 => {
            let what = PARTS.get(usize::from(reader.u8()?)).copied();
            let what = what.ok_or(reader.malformed("unknown part of a call"))?;
            CallError::TooLarge { what, bytes: reader.u64()?, limit_bytes: reader.u64()? }
        }
        _ => return Err(reader.malformed("unknown kind of call result")),
    }))
}

impl CallRequest {
    /// Appends its wire form.
    #[doc(hidden)]
    pub fn encode(&self, writer: &mut Writer) {
        writer.u64(self.low_water);
        writer.u32(self.run_limit_ms);
        writer.str(&self.name);
        writer.bytes(&self.args);
    }

    /// Reads the output of [`CallRequest::encode`]. The bytes are untrusted.
    #[doc(hidden)]
    pub fn decode(reader: &mut Reader<'_>) -> Result<Self, Malformed> {
        let (low_water, run_limit_ms) = (reader.u64()?, reader.u32()?);
        let (name, args) = (reader.str()?.to_owned(), reader.bytes()?.to_vec());
        let request = Self { low_water, run_limit_ms, name, args };
        match request.check() {
            Ok(()) => Ok(request),
            Err(_) => Err(reader.malformed("a call that is too large")),
        }
    }
}
