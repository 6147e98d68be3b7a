//! Appending to and splitting a leaf whose keys are whole in their entries.

use zerocopy::IntoBytes;

use super::{ENTRIES_MAX, Entry, HEAD_BYTES, NODE_BYTES, NewKey, Node, head_of};

impl Node {
    /// Appends short keys to a leaf of heads only, while their heads ascend and it has fewer than
    /// `most` entries. Gives their number.
    pub(in crate::tree) fn append_heads(&mut self, keys: &[(&[u8], u32)], most: usize) -> usize {
        let count = self.count();
        let last = count.checked_sub(1).filter(|_| self.has_heads_only());
        let Some(mut last) = last.map(|last| self.entries[last].head) else { return 0 };
        let mut added = 0;
        for (entry, (key, value)) in
            self.entries[count..most.clamp(count, ENTRIES_MAX)].iter_mut().zip(keys)
        {
            let head = head_of(key);
            if key.len() > HEAD_BYTES || head <= last {
                break;
            }
            *entry = Entry { head, value: *value, tail: self.heap, length: key.len() as u16 };
            (last, added) = (head, added + 1);
        }
        self.count += added as u16;
        added
    }

    /// True if this is a leaf without tails, and `key` would need none in it.
    pub(in crate::tree) fn is_plain_with(&self, key: NewKey<'_>) -> bool {
        let prefix = self.prefix();
        self.level == 0
            && usize::from(self.heap) == NODE_BYTES - prefix.len()
            && key.outer.is_none()
            && key.bytes.strip_prefix(prefix).is_some_and(|rest| rest.len() <= HEAD_BYTES)
    }

    /// Adds the key at `place`, keeps the first `half` entries, and gives a leaf with the others.
    /// [`Node::is_plain_with`] must hold.
    pub(in crate::tree) fn split_plain(
        &mut self,
        half: usize,
        place: usize,
        key: NewKey<'_>,
        value: u32,
    ) -> Node {
        let (count, heap) = (self.count(), usize::from(self.heap));
        let kept = half - usize::from(place < half);
        let mut right = Node::new(0);
        right.entries[..count - kept].copy_from_slice(&self.entries[kept..count]);
        right.as_mut_bytes()[heap..].copy_from_slice(self.prefix());
        (right.count, right.prefix, right.heap) = ((count - kept) as u16, self.prefix, self.heap);
        self.count = kept as u16;
        let is_added = match place.checked_sub(half) {
            Some(place) => right.insert(place, key, value, usize::MAX),
            None => self.insert(place, key, value, usize::MAX),
        };
        assert!(is_added, "no room at {place} after {count} entries were divided at {half}");
        right
    }
}
