//! The sending side: builds frames, and queues them until the socket takes them.
//!
//! Large payloads are shared between frames, never copied into each of them.

use std::io::IoSlice;
use std::sync::Arc;

use quorate_schema::bytes::Writer;
use smallvec::SmallVec;

use super::{
    CHECKSUM_AT, COMPRESSED, FrameError, HEADER_BYTES, Kind, LONG_PAYLOAD_BYTES, PAYLOAD_BYTES_MAX,
    Stamp, VERSION,
};
use crate::codec::Sink;
use crate::wire::compression;

/// Shared bytes of at least this size are referenced, not copied into the frame.
const SHARE_FROM_BYTES: usize = 16 << 10;

/// A run of bytes to send: owned, or shared with other frames.
#[derive(Clone, Debug)]
pub enum Part {
    /// Belongs to this frame alone.
    Own(Vec<u8>),
    /// Shared: a window is encoded once for all its receivers.
    Shared(Arc<[u8]>),
}

impl Part {
    /// The bytes.
    pub fn as_slice(&self) -> &[u8] {
        match self {
            Part::Own(bytes) => bytes,
            Part::Shared(bytes) => bytes,
        }
    }
}

/// Builds one frame; big shared byte strings are referred to, not copied.
#[derive(Debug)]
pub struct FrameWriter {
    done: Vec<Part>,
    done_bytes: usize,
    open: Writer,
    flags: u8,
}

impl Default for FrameWriter {
    fn default() -> Self {
        Self::new()
    }
}

impl FrameWriter {
    /// A frame with nothing in it yet.
    pub fn new() -> Self {
        Self::with_capacity(128)
    }

    /// The same, with room for a payload of this size.
    pub fn with_capacity(payload_bytes: usize) -> Self {
        let mut open = Writer::with_capacity(HEADER_BYTES + payload_bytes);
        open.raw(&[0; HEADER_BYTES]);
        Self { done: Vec::new(), done_bytes: 0, open, flags: 0 }
    }

    /// The writer for small values.
    pub fn writer(&mut self) -> &mut Writer {
        &mut self.open
    }

    /// Appends a length of four bytes and the bytes, which are shared instead of copied if they are
    /// long.
    pub fn shared(&mut self, bytes: &Arc<[u8]>) {
        if bytes.len() < SHARE_FROM_BYTES {
            self.open.bytes(bytes);
            return;
        }
        let length = u32::try_from(bytes.len()).expect("byte strings are limited below 4 GiB");
        self.open.u32(length);
        let own = std::mem::take(&mut self.open).finish();
        self.done_bytes += own.len() + bytes.len();
        self.done.push(Part::Own(own));
        self.done.push(Part::Shared(Arc::clone(bytes)));
    }

    /// The payload so far. The frame must have no shared part.
    pub fn short_payload(&self) -> &[u8] {
        debug_assert!(self.done.is_empty(), "a part of it is elsewhere");
        &self.open.as_slice()[HEADER_BYTES..]
    }

    /// Length of the payload so far, bytes.
    pub fn payload_bytes(&self) -> usize {
        self.done_bytes + self.open.len() - HEADER_BYTES
    }

    /// Compresses the payload if that makes it shorter. The payload must be complete, and the
    /// receiver must have announced that it reads compressed messages.
    pub fn compress(&mut self) {
        let mut plain = Vec::with_capacity(HEADER_BYTES + self.payload_bytes());
        self.done.iter().for_each(|part| plain.extend_from_slice(part.as_slice()));
        plain.extend_from_slice(self.open.as_slice());
        if let Some(short) = compression::compress(&plain[HEADER_BYTES..], HEADER_BYTES) {
            (self.done_bytes, self.open, self.flags) = (short.len(), Writer::new(), COMPRESSED);
            self.done = vec![Part::Own(short)];
        }
    }

    /// Writes header and checksum: the frame, in pieces to be sent one after another.
    ///
    /// # Errors
    ///
    /// [`FrameError::TooLong`] if the payload exceeds [`PAYLOAD_BYTES_MAX`].
    pub fn finish(self, kind: Kind, stamp: Stamp) -> Result<Vec<Part>, FrameError> {
        let mut parts = Vec::new();
        self.finish_into(kind, stamp, |part| parts.push(part))?;
        Ok(parts)
    }

    fn finish_into(
        self,
        kind: Kind,
        stamp: Stamp,
        mut take: impl FnMut(Part),
    ) -> Result<(), FrameError> {
        let length = self.payload_bytes();
        if length > PAYLOAD_BYTES_MAX {
            return Err(FrameError::TooLong { length, limit: PAYLOAD_BYTES_MAX });
        }
        let (mut done, mut open) = (self.done, self.open.finish());
        let (first, middle, last): (_, &[Part], &[u8]) = match &mut done[..] {
            [] => (&mut open, &[], &[]),
            [Part::Own(first), middle @ ..] => (first, middle, &open),
            other => unreachable!("a frame starts with its own header, not {other:?}"),
        };
        let (header, payload) = first.split_at_mut(HEADER_BYTES);
        header[..4].copy_from_slice(&(length as u32).to_le_bytes());
        (header[4], header[5]) = (kind as u8, self.flags);
        header[6..8].copy_from_slice(&VERSION.to_le_bytes());
        header[8..24].copy_from_slice(&stamp.cluster_id.to_le_bytes());
        header[24..32].copy_from_slice(&stamp.epoch.counter.to_le_bytes());
        header[32..40].copy_from_slice(&stamp.epoch.bits.to_le_bytes());
        header[40..CHECKSUM_AT].copy_from_slice(&stamp.connection_epoch.to_le_bytes());
        let own_checksum = crc32c::crc32c(&header[..CHECKSUM_AT]);
        let rest = middle.iter().map(Part::as_slice).chain((!last.is_empty()).then_some(last));
        let checksum =
            rest.fold(crc32c::crc32c_append(own_checksum, payload), crc32c::crc32c_append);
        header[CHECKSUM_AT..][..4].copy_from_slice(&own_checksum.to_le_bytes());
        header[CHECKSUM_AT + 4..].copy_from_slice(&checksum.to_le_bytes());
        done.into_iter().for_each(&mut take);
        if !open.is_empty() {
            take(Part::Own(open));
        }
        Ok(())
    }
}

impl Sink for FrameWriter {
    fn writer(&mut self) -> &mut Writer {
        &mut self.open
    }

    fn shared(&mut self, bytes: &Arc<[u8]>) {
        FrameWriter::shared(self, bytes);
    }
}

/// Frames that wait to be sent.
///
/// Invariants: `sent` is less than the length of the first part; `bytes` is the length of all
/// parts less `sent`.
#[derive(Debug, Default)]
pub struct Outgoing {
    parts: std::collections::VecDeque<Part>,
    sent: usize,
    bytes: usize,
    /// The largest frame since the queue was last empty.
    largest: usize,
}

/// Small frames are coalesced up to this size, so that one system call carries many.
const COALESCE_BYTES: usize = 64 << 10;

impl Outgoing {
    /// An empty queue.
    pub fn new() -> Self {
        Self::default()
    }

    /// How many bytes wait.
    pub fn bytes(&self) -> usize {
        self.bytes
    }

    /// How many bytes wait besides the largest frame: one frame of any size may always be sent, and
    /// the bytes queued besides it show whether the other side keeps up.
    pub fn backlog_bytes(&self) -> usize {
        self.bytes.saturating_sub(self.largest)
    }

    /// True if nothing waits.
    pub fn is_empty(&self) -> bool {
        self.parts.is_empty()
    }

    /// Adds a frame at the end.
    pub fn push(&mut self, frame: Vec<Part>) {
        self.note_frame(frame.iter().map(|part| part.as_slice().len()).sum());
        frame.into_iter().for_each(|part| self.push_part(part));
    }

    /// [`FrameWriter::finish`] and [`Outgoing::push`], without a list of parts in between.
    ///
    /// # Errors
    ///
    /// As [`FrameWriter::finish`]; nothing is queued then.
    pub fn finish_and_push(
        &mut self,
        frame: FrameWriter,
        kind: Kind,
        stamp: Stamp,
    ) -> Result<(), FrameError> {
        self.note_frame(HEADER_BYTES + frame.payload_bytes());
        frame.finish_into(kind, stamp, |part| self.push_part(part))
    }

    fn note_frame(&mut self, length: usize) {
        self.largest = if self.parts.is_empty() { length } else { self.largest.max(length) };
    }

    fn push_part(&mut self, part: Part) {
        self.bytes += part.as_slice().len();
        match (self.parts.back_mut(), part) {
            (Some(Part::Own(last)), Part::Own(own)) if last.len() + own.len() <= COALESCE_BYTES => {
                last.extend_from_slice(&own);
            }
            (_, part) => self.parts.push_back(part),
        }
    }

    /// The first bytes that wait, for one vectored write.
    pub fn slices(&self) -> Vec<IoSlice<'_>> {
        self.inline_slices().into_vec()
    }

    /// As [`Outgoing::slices`], and usually without an allocation.
    #[doc(hidden)]
    pub fn inline_slices(&self) -> SmallVec<[IoSlice<'_>; 2]> {
        const SLICES_MAX: usize = 64;
        let mut slices = SmallVec::new();
        // A fast reader could keep one system call going for a whole long payload.
        let (mut skip, mut left) = (self.sent, LONG_PAYLOAD_BYTES);
        for part in self.parts.iter().take(SLICES_MAX) {
            let bytes = &part.as_slice()[skip..];
            slices.push(IoSlice::new(&bytes[..bytes.len().min(left)]));
            (skip, left) = (0, left.saturating_sub(bytes.len()));
            if left == 0 {
                break;
            }
        }
        slices
    }

    /// Forgets the first `count` bytes: they were sent.
    ///
    /// # Panics
    ///
    /// If fewer were waiting.
    pub fn advance(&mut self, count: usize) {
        assert!(count <= self.bytes, "sent {count} bytes of {}", self.bytes);
        self.bytes -= count;
        self.sent += count;
        while let Some(first) = self.parts.front() {
            let length = first.as_slice().len();
            if self.sent < length {
                break;
            }
            self.sent -= length;
            self.parts.pop_front();
        }
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use super::super::tests::{STAMP, frame, joined};
    use super::*;

    #[test]
    fn shared_bytes_are_sent_in_place_and_small_frames_are_coalesced() {
        let big: Arc<[u8]> = (0..100_000u32).map(|i| i as u8).collect();
        let mut outgoing = Outgoing::new();
        let mut expected = Vec::new();
        for _ in 0..3 {
            let mut frame = FrameWriter::new();
            frame.writer().u8(1);
            frame.shared(&big);
            frame.writer().u8(2);
            frame.shared(&big);
            let parts = frame.finish(Kind::Message, STAMP).unwrap();
            expected.extend(joined(&parts));
            outgoing.push(parts);
        }
        // Each frame has four parts: head, shared, middle, shared.
        assert_eq!(outgoing.slices().len(), 12);
        for step in [1, HEADER_BYTES - 1, HEADER_BYTES, HEADER_BYTES + 1, 99_999] {
            let mut rest = Outgoing { parts: outgoing.parts.clone(), ..Outgoing::new() };
            rest.bytes = outgoing.bytes;
            let mut sent = Vec::new();
            while !rest.is_empty() {
                let all: Vec<u8> = rest.slices().iter().flat_map(|slice| slice.to_vec()).collect();
                let count = step.max(rest.bytes() / 7).min(all.len());
                sent.extend_from_slice(&all[..count]);
                rest.advance(count);
            }
            assert!(sent == expected, "step {step}");
            assert_eq!(rest.bytes(), 0);
        }
        for _ in 0..10 {
            outgoing.push(vec![Part::Own(frame(b"small"))]);
        }
        assert_eq!(outgoing.slices().len(), 13);
    }
}
