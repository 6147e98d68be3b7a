//! Slim images: the image of a record in which some long texts or byte strings are left empty,
//! because they stay as an older image has them.
//!
//! A slim image is a canonical image itself, so it is checked and read like any other.

use std::ops::Range;

use super::layout::{Layout, MAX_VARIABLE_BYTES, Place};
use crate::{FieldId, Type};

/// Bytes of an older image that belong into a newer one: the offset of the newer image's byte
/// before which they go, and their place in the older image.
pub type Splice = (usize, Range<usize>);

impl Layout {
    /// The bytes of a field of text or bytes; none for null and for other types.
    ///
    /// # Panics
    ///
    /// If the class has no such field, or `image` has not passed [`Layout::check`].
    pub fn plain_bytes<'i>(&self, field: FieldId, image: &'i [u8]) -> Option<&'i [u8]> {
        self.plain_variable(field, image).map(|number| &image[self.variable(image, number)])
    }

    fn plain_variable(&self, field: FieldId, image: &[u8]) -> Option<u32> {
        let slot = &self.slots[field.0 as usize];
        let is_plain =
            matches!(slot.ty, Type::Char(_) | Type::String | Type::Binary(_) | Type::Blob);
        match slot.place {
            Place::Variable(number) if is_plain && !slot.is_null(image) => Some(number),
            _ => None,
        }
    }

    /// Prepares `slim` to take the `kept` fields, in ascending order, from `old`: with the splices
    /// in it, it is the whole image. None, and `slim` is unchanged, unless each such field is empty
    /// in `slim` and not null in `old`, and the whole image is within its limit.
    ///
    /// # Panics
    ///
    /// As [`Layout::plain_bytes`], for both images.
    pub fn fill(&self, slim: &mut [u8], kept: &[FieldId], old: &[u8]) -> Option<Vec<Splice>> {
        let splice = |field: &FieldId| {
            let number = self.plain_variable(*field, slim)?;
            let gap = Some(self.variable(slim, number)).filter(Range::is_empty)?;
            Some((number, (gap.start, self.variable(old, self.plain_variable(*field, old)?))))
        };
        let splices: Vec<(u32, Splice)> = kept.iter().map(splice).collect::<Option<_>>()?;
        let kept_bytes: usize = splices.iter().map(|(_, (_, place))| place.len()).sum();
        if !kept.is_sorted_by(|a, b| a < b)
            || slim.len() - self.header_bytes() + kept_bytes > MAX_VARIABLE_BYTES
        {
            return None;
        }
        let (mut moved, mut next) = (0, splices.iter().peekable());
        for number in 0..self.variables {
            moved += next.next_if(|splice| splice.0 == number).map_or(0, |(_, (_, at))| at.len());
            let (end, at) =
                (self.end(slim, number) + moved, self.ends_offset() + 4 * number as usize);
            slim[at..at + 4].copy_from_slice(&(end as u32).to_le_bytes());
        }
        Some(splices.into_iter().map(|(_, splice)| splice).collect())
    }
}
