//! The texts and bytes of rows that wait to be inserted, in one buffer.
//!
//! A generator's rows are all read before the first is inserted. The allocator would keep the
//! memory of that many small values after they are freed, but it gives one large buffer back.

use std::mem::take;

use quorate::Value;

/// Contents that were taken out of values, in their order.
#[derive(Default)]
pub(crate) struct Packed {
    bytes: Vec<u8>,
    /// Where each content ends.
    ends: Vec<usize>,
    /// How many contents were put back.
    done: usize,
}

impl Packed {
    /// Takes the contents of texts and bytes, and leaves them empty.
    pub(crate) fn pack(&mut self, values: &mut [Value]) {
        for value in values {
            match value {
                Value::Text(text) => self.bytes.extend_from_slice(take(text).as_bytes()),
                Value::Bytes(bytes) => self.bytes.extend_from_slice(&take(bytes)),
                _ => continue,
            }
            self.ends.push(self.bytes.len());
        }
    }

    /// Puts the contents back, in the order of `pack`. Values behind the packed ones stay.
    pub(crate) fn unpack(&mut self, values: &mut [Value]) {
        for value in values {
            let Some(&end) = self.ends.get(self.done) else { return };
            let start = self.done.checked_sub(1).map_or(0, |before| self.ends[before]);
            let content = &self.bytes[start..end];
            match value {
                Value::Text(text) => text.push_str(str::from_utf8(content).expect("it was a text")),
                Value::Bytes(bytes) => bytes.extend_from_slice(content),
                _ => continue,
            }
            self.done += 1;
        }
    }
}
