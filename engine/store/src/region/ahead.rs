//! Getting memory from the system ahead of a writer that fills a region.
//!
//! The system clears each page at its first use, which is a sixth of the work of loading. Another
//! thread can have that done before the writer comes. It must never read or change a byte.

use std::sync::Arc;

use super::Region;

/// How far ahead of the writer the memory is prepared, and at most a sixteenth of what it has.
const AHEAD_BYTES: u64 = 16 << 20;

/// A smaller region takes no memory that it may never use.
const FROM_BYTES: u64 = 64 << 20;

impl Region {
    /// A function for any thread. Given the region's `touched_bytes`, it blocks until the system
    /// has provided the memory that the writer will use next.
    pub fn prepare_memory(&self) -> impl FnMut(u64) + Send + use<> {
        // It must not keep a segment that the region has left.
        let (segment, mut prepared_bytes) = (Arc::downgrade(self.space.segment()), 0);
        move |touched_bytes| {
            let Some(segment) = segment.upgrade() else { return };
            let start = touched_bytes.max(prepared_bytes);
            let ahead_bytes = AHEAD_BYTES.min(touched_bytes / 16);
            let end = (touched_bytes + ahead_bytes).min(segment.opened_bytes());
            if touched_bytes >= FROM_BYTES && start < end {
                segment.populate(start as usize..end as usize);
                prepared_bytes = end;
            }
        }
    }
}
