//! Finds where the declared parts of a key end, and its suffix begins.

use super::NULL;
use crate::{Dictionary, IndexDef, Type};

impl Dictionary {
    /// Splits a key of `index`, or a bound of a range, before its [suffix](Dictionary::key_suffix).
    /// The second half is empty if the index has none, or the bytes do not reach it.
    #[doc(hidden)]
    pub fn split_key<'k>(&self, index: &IndexDef, key: &'k [u8]) -> (&'k [u8], &'k [u8]) {
        self.split_before(index, 1, key).unwrap_or((key, &[]))
    }

    /// Splits such bytes before the last declared part. None if the index has no suffix, or the
    /// bytes end earlier.
    #[doc(hidden)]
    pub fn split_leading<'k>(
        &self,
        index: &IndexDef,
        key: &'k [u8],
    ) -> Option<(&'k [u8], &'k [u8])> {
        self.split_before(index, 2, key)
    }

    fn split_before<'k>(
        &self,
        index: &IndexDef,
        last_parts: usize,
        key: &'k [u8],
    ) -> Option<(&'k [u8], &'k [u8])> {
        let (stored, mut rest) = (self.suffixed(index)?, key);
        for part in &stored.parts[..stored.parts.len() - last_parts] {
            let (ty, nullable) = self.path_type(self.own_fields(stored), &part.path);
            let zero = if part.descending { 0xFF } else { 0 };
            if nullable && *rest.split_off_first()? ^ zero == NULL {
                continue;
            }
            let length = match ty {
                Type::Boolean => 1,
                Type::Signed(bytes) | Type::Unsigned(bytes) => usize::from(*bytes),
                Type::Float | Type::Date | Type::Enum(_) => 4,
                Type::Double | Type::Time | Type::DateTime | Type::Autoid => 8,
                Type::Ref(_) => 16,
                // A zero within the text is followed by 0xFF.
                Type::Char(_) | Type::String | Type::Binary(_) => {
                    rest.windows(2).position(|pair| pair == [zero; 2])? + 2
                }
                Type::Blob | Type::Struct(_) | Type::Vector(_) | Type::Array(..) => return None,
            };
            rest = rest.get(length..)?;
        }
        Some(key.split_at(key.len() - rest.len()))
    }
}
