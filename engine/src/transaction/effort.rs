//! Tells an event loop whether it can submit a commit itself, or should leave that to a thread.
//! These are estimates: they decide no outcome.

use super::Transaction;

/// Either takes about a millisecond to encode, certify and apply.
const SMALL_RECORDS_MAX: usize = 1000;
const SMALL_BYTES_MAX: usize = 256 << 10;

#[doc(hidden)]
impl Transaction<'_> {
    /// True if [`Transaction::commit_async`] has little to do, and will not wait for expiry to
    /// catch up. The transaction must not be paused.
    pub fn is_commit_small(&self) -> bool {
        if self.writes() > SMALL_RECORDS_MAX {
            return false;
        }
        let state = self.state.borrow();
        let overlay = &state.overlay;
        if overlay.is_empty() {
            return true;
        }
        let mut bytes = overlay.load.records.images.len();
        bytes += overlay.unpacked().map(|own| own.image.len()).sum::<usize>();
        overlay.changed.in_order(&[], |(class, id), written| {
            // A small change of a long record copies all of it.
            let class = &self.dictionary().classes()[class.0 as usize];
            bytes += self.committed_image(class, id).len();
            bytes += written.image().map_or(0, <[u8]>::len);
        });
        let read_bytes = state.reads_bytes();
        let may_await_sweeps = |kind| {
            self.dictionary().has_expiry()
                && self.shared.may_await_sweeps(kind, overlay.inserted_count(), bytes)
        };
        bytes + read_bytes <= SMALL_BYTES_MAX && !overlay.kind.is_some_and(may_await_sweeps)
    }

    /// True if a commit would wait now for another thread, which may be applying a large one.
    pub fn is_writer_busy(&self) -> bool {
        self.shared.attached.is_none()
            && !self.state.borrow().overlay.is_empty()
            && self.shared.writer.try_lock().is_none()
    }
}
