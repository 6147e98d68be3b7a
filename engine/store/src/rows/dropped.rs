//! The records of a dropped table, as `rubble`.

use super::{PLACES, ROW_MIN, Rows, bytes_of, head, outer_of};
use crate::rubble::{Piece, Values};
use crate::segment::Address;
use crate::space::Space;

impl Rows {
    /// Adds the roots of all its objects to `pieces`. No copy of it may be changed afterwards.
    pub(crate) fn give_up(self, space: &mut Space, pieces: &mut Vec<Piece>) {
        pieces.extend(self.pages.piece(Values::Pages));
        pieces.extend(self.runs.give_up(space));
        pieces.extend(self.bundles.pieces());
    }
}

/// Retires a page of a dropped table, with the objects of its long records.
pub(crate) fn take_page_apart(space: &mut Space, page: Address) {
    let head = head(space.segment(), page);
    for place in (0..PLACES).filter(|place| head.holds(*place)) {
        let row = bytes_of(space.segment(), page, head.start(place), ROW_MIN);
        if let Some((outer, units)) = outer_of(row) {
            space.retire(outer, units);
        }
    }
    space.retire(page, head.units());
}
