//! Splitting a leaf whose keys are whole in their entries: the entries are moved as they are.

use zerocopy::IntoBytes;

use super::{HEAD_BYTES, NODE_BYTES, NewKey, Node};

impl Node {
    /// True if this is a leaf without tails, and `key` would need none in it.
    pub(in crate::tree) fn is_plain_with(&self, key: NewKey<'_>) -> bool {
        let prefix = self.prefix();
        self.level == 0
            && usize::from(self.heap) == NODE_BYTES - prefix.len()
            && key.outer.is_none()
            && key.bytes.strip_prefix(prefix).is_some_and(|rest| rest.len() <= HEAD_BYTES)
    }

    /// Of a leaf that [`Node::is_plain_with`] the key: adds the key at `place`, keeps the first
    /// `half` entries, and gives a leaf with the others.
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
