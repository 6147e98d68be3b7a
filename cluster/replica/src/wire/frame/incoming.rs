//! The receiving side: assembles frames from bytes as they arrive, and verifies their checksums.

use super::{COMPRESSED, FrameError, HEADER_BYTES, Header, Kind, LONG_PAYLOAD_BYTES};
use crate::wire::compression;

/// An idle connection keeps at most this much buffer space.
const KEEP_BYTES: usize = 1 << 20;

/// Assembles frames from bytes as they arrive.
///
/// Invariants: `taken <= bytes.len()`; if the caller takes all whole frames before each `feed`, the
/// buffer holds less than one frame besides the newest bytes.
#[derive(Debug, Default)]
pub struct Incoming {
    bytes: Vec<u8>,
    taken: usize,
    /// The payload of the last compressed frame.
    plain: Vec<u8>,
}

impl Incoming {
    /// An empty buffer.
    pub fn new() -> Self {
        Self::default()
    }

    /// True if [`Incoming::next_frame`] has neither bytes to look at nor a payload to free.
    pub fn is_idle(&self) -> bool {
        self.taken == self.bytes.len() && self.plain.is_empty()
    }

    /// True if bytes have come that are not taken yet: as a rule, the start of a frame.
    pub fn has_part(&self) -> bool {
        self.taken < self.bytes.len()
    }

    /// Appends received bytes.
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

    /// Frees the buffer beyond this size, unless a frame is arriving.
    pub fn shrink_to(&mut self, bytes: usize) {
        if self.taken == self.bytes.len() {
            self.taken = 0;
            self.bytes.clear();
            self.bytes.shrink_to(bytes);
        }
    }

    /// Takes the next frame out, unchecked and without copying it, if it is a long message and has
    /// arrived whole. Another thread can then call [`Incoming::next_frame`] on the result.
    pub fn split_long(&mut self, limit: usize) -> Option<Incoming> {
        let (head, payload) = self.bytes[self.taken..].split_first_chunk::<HEADER_BYTES>()?;
        let [length @ .., _, flags] = *head.first_chunk::<6>()?;
        if (u32::from_le_bytes(length) as usize) < LONG_PAYLOAD_BYTES && flags != COMPRESSED {
            return None;
        }
        let header = Header::decode(head, limit).ok().filter(|it| it.kind == Kind::Message)?;
        let Some(payload) = payload.get(..header.length) else {
            if payload.len() >= KEEP_BYTES {
                // The sender means it. Growing step by step would copy the payload again.
                self.bytes.reserve_exact(header.length - payload.len() + KEEP_BYTES / 2);
            }
            return None;
        };
        if header.is_compressed && compression::claimed_bytes(payload) < LONG_PAYLOAD_BYTES {
            return None;
        }
        let rest = self.bytes[self.taken + HEADER_BYTES + header.length..].to_vec();
        Some(std::mem::replace(self, Self { bytes: rest, ..Self::default() }))
    }

    /// The next whole frame: header and plain payload; `None` until more bytes arrive.
    ///
    /// # Errors
    ///
    /// [`FrameError`]: the connection's byte stream is corrupt, and cannot be read further.
    pub fn next_frame(&mut self, limit: usize) -> Result<Option<(Header, &[u8])>, FrameError> {
        // The last payload is no longer borrowed, and the connection may be idle from now on.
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
        let checksum = crc32c::crc32c_append(header.own_checksum, payload);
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
    fn the_buffer_of_a_long_payload_is_freed_once_it_was_handled() {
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
