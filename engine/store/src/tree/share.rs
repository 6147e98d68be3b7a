//! A full leaf passes entries to a neighbour with room, instead of dividing.
//!
//! Leaves that only ever divide are 69 % full if keys come in random order; with this step they are
//! more than 80 % full. It is for keys of up to eight bytes only: longer keys would have to be
//! unpacked and packed again, which costs more time than the memory is worth.

use zerocopy::{FromBytes, IntoBytes};

use super::node::{NewKey, Node};
use super::{ENTRIES_MAX, Path, edit, node, own};
use crate::segment::Address;
use crate::space::Space;

/// Makes room in the leaf of an owned path, if that leaf is full and a neighbour has room. After
/// true the path is out of date.
#[inline]
pub(super) fn share(space: &mut Space, path: &Path, entries_max: usize) -> bool {
    let [.., above, (leaf, _)] = path.steps[..path.length] else { return false };
    let (leaf, most) = (node(space.segment(), leaf), entries_max.min(ENTRIES_MAX));
    leaf.count() >= most && leaf.has_heads_only() && share_full(space, above, most)
}

fn share_full(space: &mut Space, (above, child): (Address, usize), most: usize) -> bool {
    let segment = space.segment();
    let parent = node(segment, above);
    let leaf = |child: usize| node(segment, parent.child(child));
    // With less room the next few entries would move entries again.
    let spare = (most / 16).max(2);
    let neighbours = [child.wrapping_sub(1), child + 1].into_iter();
    let has_room = |other: &usize| {
        *other < parent.count()
            && leaf(*other).has_heads_only()
            && leaf(*other).count() + spare <= most
    };
    let Some(other) = neighbours.filter(has_room).min_by_key(|other| leaf(*other).count()) else {
        return false;
    };
    let first = child.min(other);
    let (left, right) = (leaf(first), leaf(first + 1));
    let count = (left.count() + right.count()) / 2;
    let (key, length) = match count.checked_sub(left.count()) {
        Some(at) => right.head_key(at),
        None => left.head_key(count),
    };
    let (left, right) = (parent.child(first), parent.child(first + 1));
    // The new divider goes in before the old one leaves, so that a refusal changes nothing.
    let divider = NewKey { bytes: &key[..length], outer: Address::NONE };
    if !parent.outer_at(first + 1).is_none()
        || !edit(space, above).insert(first + 1, divider, 0, ENTRIES_MAX)
    {
        return false;
    }
    let (left, right) = (own(space, left), own(space, right));
    let parent = edit(space, above);
    parent.remove(first + 2);
    parent.set_child(first, left);
    parent.set_child(first + 1, right);
    // The space lends one node at a time.
    let copy = Node::read_from_bytes(node(space.segment(), right).as_bytes());
    let mut copy = copy.expect("a node is as long as a node");
    edit(space, left).even_out(&mut copy, count);
    *edit(space, right) = copy;
    true
}
