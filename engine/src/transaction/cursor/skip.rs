//! Moving a cursor over records without reading them, for SQL's `OFFSET` and `count`.

use super::{At, Cursor};

impl Cursor<'_> {
    /// Moves as `most` calls of [`Cursor::next`] would, and returns how many records they would
    /// have returned.
    #[doc(hidden)]
    pub fn skip(&mut self, most: u64) -> u64 {
        for skipped in 0..most {
            if let At::Snapshot(entries) = &mut self.at
                && self.transaction.is_untouched()
            {
                let skipped = skipped + entries.skip(self.high.as_deref(), most - skipped);
                if skipped < most {
                    self.at = At::End;
                }
                return skipped;
            }
            if self.step_forward().is_none() {
                return skipped;
            }
        }
        most
    }

    /// The same for [`Cursor::prev`].
    #[doc(hidden)]
    pub fn skip_back(&mut self, most: u64) -> u64 {
        for skipped in 0..most {
            let is_inside = match &mut self.at {
                At::SnapshotBack(entries) if self.transaction.is_untouched() => {
                    entries.prev() && (self.low.is_empty() || entries.is_from(&self.low))
                }
                _ => self.prev().is_some(),
            };
            if !is_inside {
                self.at = At::Start;
                return skipped;
            }
        }
        most
    }
}
