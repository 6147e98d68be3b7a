//! Writing above the mark: how an insert changes objects that frozen versions share.
//!
//! The root of a table's rows, and that of a trie, has a *mark*: the highest id that it ever held.
//! A version freezes the mark with the root. The writer adds a higher id to the shared objects in
//! place, and a reader ignores all ids above the mark of its own version. Neither waits, and
//! neither knows of the other, so a reader may as well be in another process.
//!
//! ```text
//!   page     | 4 | 5 | 6 | - |       version 8 has the mark 5: it never reads the row of 6
//!                    ^ written in place for version 9
//! ```
//!
//! | written in place | why an older reader does not mind |
//! | --- | --- |
//! | the bytes of a row | it compares the id with its mark before it looks for the page |
//! | the header of a page | only the bit of that row differs, and no other row moves |
//! | a slot of the page table | all ids under that slot are above its mark |
//! | an entry of a bucket, and the count | it skips the id, and no other entry moves |
//!
//! Readers may load the last three meanwhile, so they are the words of this module. Relaxed order
//! is enough: a reader needs only what was stored before its version was published, and its pin
//! orders that. It is also required: a worker's mapping is read-only, which allows no other loads.
//!
//! Invariants:
//! 1. a mark never falls, not even in a rollback, so a place that is used again is copied. An
//!    attempt restores its marks, and so writes nothing in place;
//! 2. a reader compares with its mark *before* it follows an address. What is above the mark may be
//!    half written, or freed already, since no pin of an older version keeps it.
//!
//! An object that was just written is therefore not always owned: see `Rows::tidy`.

use std::sync::atomic::{AtomicU32, AtomicU64, Ordering};

use zerocopy::{FromBytes, IntoBytes};

macro_rules! word {
    ($name:ident, $atomic:ty, $plain:ty) => {
        /// A part of an object that the writer may store to while readers load it.
        #[derive(FromBytes, IntoBytes)]
        #[repr(transparent)]
        pub(crate) struct $name($atomic);

        impl $name {
            #[inline(always)]
            pub(crate) fn load(&self) -> $plain {
                #[cfg(loom)]
                if let Some(stale) = crate::shadow::load(self) {
                    return stale as $plain;
                }
                self.0.load(Ordering::Relaxed)
            }

            /// For an object that no frozen version can see.
            #[inline(always)]
            pub(crate) fn set(&mut self, value: $plain) {
                *self.0.get_mut() = value;
            }

            /// For any object. Only the writer calls it, and changes nothing up to the mark.
            #[inline(always)]
            pub(crate) fn store(&self, value: $plain) {
                #[cfg(loom)]
                crate::shadow::store(self, self.0.load(Ordering::Relaxed).into());
                self.0.store(value, Ordering::Relaxed);
            }
        }
    };
}

word!(Word32, AtomicU32, u32);
word!(Word64, AtomicU64, u64);
