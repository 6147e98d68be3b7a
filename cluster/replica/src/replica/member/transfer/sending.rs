//! The sender's side of one image: which piece goes next, and how much the receiver holds.
//!
//! Pieces are made from a pinned state only when there is room for them, and stay here until they
//! are confirmed, so a broken link costs only the time that it is broken. This module knows nothing
//! of links or other messages. A receiver's report is checked before it changes anything.

use std::collections::VecDeque;

use quorate_consensus::{Payload, Ticks};
use quorate_engine::ImageStream;

use super::super::super::api::NEVER;
use super::super::super::message::{ImageHead, ImageId, ImagePiece};
use super::pace::Made;
use super::receiving::EVENT_EVERY_MS;

/// How many pieces may be in flight at once, so that small ones cost little memory besides their
/// bytes. The limit is high, since throughput is the bytes in flight divided by the round trip.
pub(super) const PIECES_IN_FLIGHT: usize = 256;

/// This many pieces of full size may be in flight at once; one more begins while there is room.
pub(super) const FULL_PIECES_IN_FLIGHT: u64 = 8;

/// After this long without progress the receiver is asked, and unconfirmed pieces are sent again,
/// ms. Links lose nothing while they last, so this need not be fast. Doubles up to
/// `1 << ASK_SHIFT_MAX` times itself.
const ASK_AFTER_MS: Ticks = 1_000;

/// See [`ASK_AFTER_MS`].
const ASK_SHIFT_MAX: u32 = 3;

/// After this many queries without progress, the receiver gets a newer image.
pub(super) const ASKS_MAX: u32 = 10;

/// After this many queries, a receiver that reports fewer pieces than it confirmed is believed.
const ASKS_UNTIL_BELIEVED: u32 = 2;

/// A transfer whose link broke goes on if the link is back within this time, ms.
pub(crate) const KEEP_MS: Ticks = 10_000;

/// How large pieces may be.
#[derive(Clone, Copy, Debug)]
pub(super) struct PieceLimits {
    pub(super) objects: usize,
    pub(super) bytes: usize,
}

/// An image on its way to a peer.
///
/// Invariants: `confirmed <= next <= confirmed + window.len()`; `window_bytes` is the sum of
/// `window`.
pub(super) struct Sending {
    id: ImageId,
    head: ImageHead,
    /// None once the image is useless: see [`Sending::release_state`].
    stream: Option<ImageStream>,
    /// Pieces made and not confirmed; the first one's number is `confirmed`.
    window: VecDeque<Payload>,
    window_bytes: u64,
    confirmed: u64,
    confirmed_bytes: u64,
    /// The number of the next piece to give to the link.
    next: u64,
    /// Every piece is made.
    exhausted: bool,
    /// Since when the link is broken.
    cut_at: Option<Ticks>,
    /// The link is new: nothing is sent before the receiver reports how much it holds.
    awaits_word: bool,
    /// When the receiver last made progress, or was last asked.
    moved_at: Ticks,
    /// How often the receiver was asked since its last progress.
    asked: u32,
    /// The receiver has reported on this image at least once.
    is_answered: bool,
    /// When progress was last reported to the application.
    said_at: Option<Ticks>,
}

/// The effect of a receiver's report on the transfer.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Word {
    /// The receiver holds more than before, or is back: continue.
    GoOn {
        /// The transfer resumes after a broken link, not from the beginning.
        resumed: bool,
    },
    /// The receiver lost pieces that it had confirmed, and needs another image.
    Forgotten,
    /// Nothing new, or a report that no correct receiver sends.
    Nothing,
}

/// The action that a timer calls for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Due {
    Nothing,
    /// Ask the receiver how much it holds.
    Ask,
    /// The receiver was asked often enough: begin another image.
    Restart,
    /// The link was broken for too long.
    Forget,
}

impl Sending {
    pub(super) fn new(id: ImageId, head: ImageHead, stream: ImageStream, now: Ticks) -> Self {
        Self {
            id,
            head,
            stream: Some(stream),
            window: VecDeque::new(),
            window_bytes: 0,
            confirmed: 0,
            confirmed_bytes: 0,
            next: 0,
            exhausted: false,
            cut_at: None,
            awaits_word: false,
            moved_at: now,
            asked: 0,
            is_answered: false,
            said_at: None,
        }
    }

    pub(super) fn id(&self) -> ImageId {
        self.id
    }

    /// Bytes confirmed, and about how many there are in all; equal only at the end.
    pub(super) fn progress(&self) -> (u64, u64) {
        let done = self.confirmed_bytes;
        if self.is_confirmed() {
            return (done, done);
        }
        (done, self.total_bytes())
    }

    /// The approximate size of the image; more than the confirmed bytes, until all are confirmed.
    pub(super) fn total_bytes(&self) -> u64 {
        let made = self.confirmed_bytes + self.window_bytes;
        let expected = self.stream.as_ref().map_or(0, ImageStream::total_bytes);
        if self.exhausted { made } else { expected.max(made + 1) }
    }

    /// The log after the image is gone, so no further piece is made, and the old version is freed.
    /// The pieces in flight stay: the answer to them shows when the receiver is back.
    pub(super) fn release_state(&mut self) {
        if !self.window.is_empty() {
            self.stream = None;
        }
    }

    /// True if the receiver has reported at least once.
    pub(super) fn is_answered(&self) -> bool {
        self.is_answered
    }

    /// True if every piece is made and confirmed.
    pub(super) fn is_confirmed(&self) -> bool {
        self.exhausted && self.window.is_empty()
    }

    fn may_send(&self) -> bool {
        self.cut_at.is_none() && !self.awaits_word
    }

    /// True if a piece that is made waits to be given to the link.
    pub(super) fn has_unsent(&self) -> bool {
        self.may_send() && self.next < self.confirmed + self.window.len() as u64
    }

    /// True if another piece can be made and sent.
    pub(super) fn has_room(&self, limits: PieceLimits) -> bool {
        self.may_send()
            && !self.exhausted
            && self.stream.is_some()
            && self.window.len() < PIECES_IN_FLIGHT
            && self.window_bytes < FULL_PIECES_IN_FLIGHT * limits.bytes as u64
    }

    /// Makes the next piece. `None` at the end of the image.
    pub(super) fn make_piece(&mut self, limits: PieceLimits, now: Ticks) -> Option<Made> {
        debug_assert!(self.has_room(limits), "no room for another piece of {:?}", self.id);
        if self.window.is_empty() {
            self.moved_at = now; // nothing was in flight, so no progress was due
        }
        let stream = self.stream.as_mut()?;
        let before = stream.work();
        let Some(piece) = stream.next_piece(limits.objects, limits.bytes) else {
            self.exhausted = true;
            return None;
        };
        let bytes = piece.len() as u64;
        self.window_bytes += bytes;
        self.window.push_back(piece);
        Some(Made { work: stream.work() - before, bytes })
    }

    /// The next piece that is made and not sent.
    pub(super) fn take_unsent(&mut self) -> Option<ImagePiece> {
        if !self.has_unsent() {
            return None;
        }
        let number = self.next;
        let bytes = Payload::clone(self.window.get((number - self.confirmed) as usize)?);
        self.next += 1;
        let head = (number == 0).then(|| Box::new(self.head.clone()));
        Some(ImagePiece { id: self.id, number, total_bytes: self.total_bytes(), head, bytes })
    }

    /// The receiver holds the first `pieces` of the image.
    pub(super) fn receiver_holds(&mut self, pieces: u64, now: Ticks) -> Word {
        self.is_answered = true;
        if self.cut_at.is_some() || pieces > self.confirmed + self.window.len() as u64 {
            return Word::Nothing;
        }
        if pieces < self.confirmed {
            // A late duplicate looks the same, but a report of zero pieces is never a duplicate.
            let certain = pieces == 0 || self.asked >= ASKS_UNTIL_BELIEVED;
            return if certain { Word::Forgotten } else { Word::Nothing };
        }
        let resumed = self.awaits_word && pieces > 0;
        if pieces == self.confirmed && !self.awaits_word {
            return Word::Nothing;
        }
        while self.confirmed < pieces {
            let Some(piece) = self.window.pop_front() else { break };
            self.window_bytes -= piece.len() as u64;
            self.confirmed_bytes += piece.len() as u64;
            self.confirmed += 1;
        }
        debug_assert_eq!(self.confirmed, pieces, "confirmed pieces are missing from the window");
        self.next = if self.awaits_word { self.confirmed } else { self.next.max(self.confirmed) };
        self.awaits_word = false;
        self.moved_at = now;
        self.asked = 0;
        Word::GoOn { resumed }
    }

    /// Whether to report progress to the application now: always at the end, otherwise now and
    /// then.
    pub(super) fn is_news(&mut self, now: Ticks) -> bool {
        let due = self.said_at.is_none_or(|said_at| now >= said_at + EVENT_EVERY_MS);
        if due || self.is_confirmed() {
            self.said_at = Some(now);
            return true;
        }
        false
    }

    /// The link broke: unconfirmed pieces may be lost.
    pub(super) fn cut(&mut self, now: Ticks) {
        self.cut_at = Some(now);
    }

    /// The link is back. The receiver must be asked how much it holds.
    pub(super) fn linked_again(&mut self, now: Ticks) {
        self.cut_at = None;
        self.awaits_word = true;
        self.moved_at = now;
        self.asked = 0;
    }

    /// When [`Sending::due`] must be called next.
    pub(super) fn due_at(&self) -> Ticks {
        match self.cut_at {
            Some(cut_at) => cut_at + KEEP_MS,
            None if !self.awaits_word && !self.exhausted && self.window.is_empty() => NEVER,
            None => self.moved_at + (ASK_AFTER_MS << self.asked.min(ASK_SHIFT_MAX)),
        }
    }

    /// The action that is due by now. With `Ask`, the unconfirmed pieces are sent again.
    pub(super) fn due(&mut self, now: Ticks) -> Due {
        if now < self.due_at() {
            return Due::Nothing;
        }
        if self.cut_at.is_some() {
            return Due::Forget;
        }
        if self.asked >= ASKS_MAX {
            return Due::Restart;
        }
        self.asked += 1;
        self.moved_at = now;
        self.next = self.confirmed;
        Due::Ask
    }

    pub(super) fn assert_invariants(&self, is_linked: bool) {
        let (confirmed, next, in_flight) = (self.confirmed, self.next, self.window.len());
        debug_assert!(confirmed <= next, "piece {next} is next, but {confirmed} are confirmed");
        debug_assert!(next <= confirmed + in_flight as u64, "piece {next} is next, but not made");
        debug_assert!(in_flight <= PIECES_IN_FLIGHT, "{in_flight} pieces are in flight");
        debug_assert_eq!(
            self.window.iter().map(|piece| piece.len() as u64).sum::<u64>(),
            self.window_bytes,
            "the bytes in flight"
        );
        debug_assert!(self.asked <= ASKS_MAX, "the receiver was asked {} times", self.asked);
        debug_assert_eq!(
            self.cut_at.is_none(),
            is_linked,
            "{:?} missed a change of its link",
            self.id
        );
    }
}
