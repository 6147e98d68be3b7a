//! The key whose prefixes a search wants, as it is cut shorter and shorter.
//!
//! A prefix sorts before all that it begins. So the last key up to the wanted one either is its
//! longest prefix, or shows how far the wanted key can be cut without losing one.

use super::{KeyPart, KeyValues};
use crate::{Dictionary, IndexDef, IndexForm, IndexKind, Type, ValueError};

/// See the module. Lengths count the bits of an address, and otherwise bytes of the key.
#[derive(Debug)]
pub struct Wanted<'k> {
    /// Ends with an address and the count of its bits, or with text and its two closing zeros.
    key: &'k mut Vec<u8>,
    /// Where the address or text begins.
    start: usize,
    is_address: bool,
    /// The index has no further parts.
    pub is_whole: bool,
}

/// How much a key has in common with the wanted one.
#[derive(Clone, Copy, Debug)]
pub struct Shared {
    /// The length of the common beginning.
    pub length: usize,
    /// The key ends there.
    pub is_prefix: bool,
}

/// The first so many values.
struct Leading<'v>(&'v dyn KeyValues, usize);

impl KeyValues for Leading<'_> {
    fn key_length(&self) -> usize {
        self.1
    }

    fn key_part_at(&self, position: usize) -> KeyPart<'_> {
        self.0.key_part_at(position)
    }
}

impl Dictionary {
    /// Makes the wanted key in the empty `key`. None for null, which has no prefixes.
    #[doc(hidden)]
    pub fn wanted<'k>(
        &self,
        index: &IndexDef,
        values: &dyn KeyValues,
        key: &'k mut Vec<u8>,
    ) -> Result<Option<Wanted<'k>>, ValueError> {
        let (given, is_address) = (values.key_length(), self.is_masked(index));
        let searched = self.searched_part(index, given)?;
        if (searched..given).any(|at| values.key_part_at(at).is_null()) {
            return Ok(None);
        }
        if searched > 0 {
            self.put_key_from(index, &Leading(values, searched), key)?;
        }
        let (ty, mut has_mark) = self.part_type(index, &index.parts[searched]);
        has_mark |= is_address && self.part_type(index, &index.parts[searched + 1]).1;
        let has_length = is_address && matches!(ty, Type::Binary(_));
        let start = key.len() + usize::from(has_mark) + usize::from(has_length);
        key.clear();
        self.put_key_from(index, values, key)?;
        if is_address && given < index.parts.len() {
            key.push(8 * (key.len() - start) as u8);
        }
        let is_whole = is_address || given == self.stored_index(index).parts.len();
        Ok(Some(Wanted { key, start, is_address, is_whole }))
    }

    /// The position of the part whose prefixes are meant by so many values.
    fn searched_part(&self, index: &IndexDef, got: usize) -> Result<usize, ValueError> {
        let place = || format!("{}.{}", self.classes[index.class.0 as usize].name, index.name);
        let (form, parts) = (self.index_form(index), index.parts.len());
        let least = match form {
            IndexForm::Prefix => parts - usize::from(self.is_masked(index)),
            _ => 1,
        };
        if !(least..=parts).contains(&got) {
            let expected = got.clamp(least, parts);
            return Err(ValueError::WrongLength { place: place(), expected, got });
        }
        if form == IndexForm::Prefix {
            return Ok(least - 1);
        }
        let part = &index.parts[got - 1];
        let ty = self.part_type(index, part).0;
        let is_text = matches!(ty, Type::Char(_) | Type::String | Type::Binary(_));
        if is_text && index.kind == IndexKind::Tree && !part.descending {
            return Ok(got - 1);
        }
        let problem = format!(
            "a prefix search needs a `prefix` index, or a `tree` whose last searched field is \
             ascending text or bytes, but the index is `{}`",
            self.index_ddl(index)
        );
        Err(ValueError::WrongSearch { place: place(), problem })
    }
}

impl Wanted<'_> {
    /// The bytes with which the keys begin that equal it.
    #[inline]
    pub fn key(&self) -> &[u8] {
        self.key
    }

    /// Shows the least bytes behind all those keys.
    #[inline]
    pub fn with_end<R>(&mut self, show: impl FnOnce(&[u8]) -> R) -> R {
        let last = self.key.len() - 1;
        self.key[last] += 1;
        let result = show(self.key);
        self.key[last] -= 1;
        result
    }

    /// Its present length.
    #[inline]
    pub fn length(&self) -> usize {
        let end = self.key.len();
        if self.is_address { self.key[end - 1].into() } else { end - 2 - self.start }
    }

    /// Cuts it to at most `length`, which is no more than it has.
    #[inline]
    pub fn cut(&mut self, length: usize) {
        debug_assert!(length <= self.length(), "a wanted key only gets shorter");
        if self.is_address {
            let (bits, address) = self.key[self.start..].split_last_mut().expect("it has a count");
            *bits = length as u8;
            for (at, byte) in address.iter_mut().enumerate() {
                *byte &= (0xFF00_u16 >> length.saturating_sub(8 * at).min(8)) as u8;
            }
        } else {
            self.key.truncate(self.start + self.outside_escape(length));
            self.key.extend_from_slice(&[0, 0]);
        }
    }

    /// Compares it with a key of its index; none if that has other leading values.
    #[inline]
    pub fn shared_with(&self, key: &[u8]) -> Option<Shared> {
        let equal = self.key.iter().zip(key).take_while(|(own, other)| own == other).count();
        let bytes = equal.checked_sub(self.start)?;
        if !self.is_address {
            let length = self.outside_escape(bytes.min(self.length()));
            let is_prefix = key[self.start + length..].starts_with(&[0, 0]);
            return Some(Shared { length, is_prefix });
        }
        let differing = self.key.get(equal).map_or(0, |own| own ^ key[equal]);
        let common = (8 * bytes + differing.leading_zeros() as usize).min(self.length());
        let bits = usize::from(*key.last()?);
        Some(Shared { length: common.min(bits), is_prefix: bits <= common })
    }

    /// A zero byte of the text is written as two bytes, between which no prefix ends.
    fn outside_escape(&self, length: usize) -> usize {
        length - usize::from(self.key[self.start..][..length].last() == Some(&0))
    }
}
