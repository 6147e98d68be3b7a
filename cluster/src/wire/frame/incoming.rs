//! The receiving side: assembles frames from bytes as they arrive, and verifies their checksums.

use super::{CHECKSUM_AT, FrameError, HEADER_BYTES, Header};
use crate::wire::compression;

/// An idle connection keeps at most this much memory for what arrives next.
const KEEP_BYTES: usize = 1 << 20;

/// Puts frames together from bytes as they arrive.
///
/// Invariants: `taken <= bytes.len()`; what is kept is less than one frame beyond what was fed.
#[derive(Debug, Default)]
pub struct Incoming {
    bytes: Vec<u8>,
    taken: usize,
    /// The payload of the last compressed frame.
    plain: Vec<u8>,
}

impl Incoming {
    /// Nothing arrived yet.
    pub fn new() -> Self {
        Self::default()
    }

    /// Takes over bytes that arrived.
    pub fn feed(&mut self, bytes: &[u8]) {
        if self.taken == self.bytes.len() {
            self.bytes.clear();
            self.bytes.shrink_to(KEEP_BYTES);
        } else {
            self.bytes.drain(..self.taken);
        }
        self.taken = 0;
        self.bytes.extend_from_slice(bytes);
    }

    /// The next whole frame: header and plain payload; `None` until more bytes arrive.
    ///
    /// # Errors
    ///
    /// [`FrameError`]: what arrives on this connection makes no sense any more.
    pub fn next_frame(&mut self, limit: usize) -> Result<Option<(Header, &[u8])>, FrameError> {
        // Nobody has the last payload any more, and a connection may be idle from now on.
        self.plain.clear();
        self.plain.shrink_to(KEEP_BYTES);
        let Some(head) = self.bytes[self.taken..].first_chunk::<HEADER_BYTES>() else {
            return Ok(None);
        };
        let header = Header::decode(head, limit)?;
        let start = self.taken + HEADER_BYTES;
        let Some(payload) = self.bytes.get(start..start + header.length) else {
            return Ok(None);
        };
        let checksum = crc32c::crc32c_append(crc32c::crc32c(&head[..CHECKSUM_AT]), payload);
        if checksum != header.checksum {
            return Err(FrameError::Checksum);
        }
        self.taken = start + header.length;
        if !header.is_compressed {
            return Ok(Some((header, payload)));
        }
        compression::expand(payload, limit, &mut self.plain)?;
        Ok(Some((header, &self.plain)))
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use super::super::tests::{STAMP, joined};
    use super::*;
    use crate::wire::{FrameWriter, Kind, PAYLOAD_BYTES_MAX};

    #[test]
    fn the_room_for_a_long_payload_is_given_back_once_it_was_handled() {
        let mut long = FrameWriter::new();
        long.writer().raw(&vec![0; 2 * KEEP_BYTES]);
        long.compress();
        let mut incoming = Incoming::new();
        incoming.feed(&joined(&long.finish(Kind::Message, STAMP).unwrap()));
        let (_, payload) = incoming.next_frame(PAYLOAD_BYTES_MAX).unwrap().unwrap();
        assert_eq!(payload.len(), 2 * KEEP_BYTES);
        assert!(incoming.next_frame(PAYLOAD_BYTES_MAX).unwrap().is_none());
        assert!(incoming.plain.capacity() <= KEEP_BYTES);
    }
}
