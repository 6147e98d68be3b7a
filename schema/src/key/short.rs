//! Short keys of integers, text and bytes, made on the stack a word at a time.
//!
//! Most indexes have such keys. Everything here either gives exactly the bytes of the general
//! encoding in the parent module, or declines: a part that may be null, descending text, a zero
//! byte that needs an escape, a key that is too long, a value that does not fit. The caller then
//! takes the general path, which also words the errors.

use std::ops::Deref;

use super::{KeyBuffer, KeyPart, KeyValues};
use crate::derived::Derivation;
use crate::record::layout::{Layout, Place};
use crate::record::place::Span;
use crate::record::plain::{AUTOID_UNASSIGNED, read_unsigned};
use crate::{Dictionary, IndexDef, IndexPart, Type, Value};

const WORD_BYTES: usize = 8;

/// Room for a key, and for the whole word that its last part writes.
const ROOM_BYTES: usize = 96;

/// The bytes of a short key, without an allocation. [`KeyForm`] fills it.
///
/// Invariant: all bytes behind `length` are zero, so text needs no terminator written.
#[derive(Clone, Debug)]
pub struct ShortKey {
    bytes: [u8; ROOM_BYTES],
    length: usize,
}

impl Default for ShortKey {
    #[inline]
    fn default() -> ShortKey {
        ShortKey { bytes: [0; ROOM_BYTES], length: 0 }
    }
}

impl Deref for ShortKey {
    type Target = [u8];

    #[inline]
    fn deref(&self) -> &[u8] {
        &self.bytes[..self.length]
    }
}

impl ShortKey {
    /// Makes an empty key these bytes.
    #[inline(always)]
    pub(super) fn set<const N: usize>(&mut self, bytes: [u8; N]) {
        self.bytes[..N].copy_from_slice(&bytes);
        self.length = N;
    }

    /// Makes an empty key the first `bytes` bytes of a word whose other bytes are zero.
    #[inline(always)]
    fn set_word(&mut self, word: u64, bytes: usize) {
        self.bytes[..WORD_BYTES].copy_from_slice(&word.to_be_bytes());
        self.length = bytes;
    }

    /// Appends the first `bytes` bytes of a word whose other bytes are zero.
    #[inline(always)]
    pub(super) fn push_word(&mut self, word: u64, bytes: usize) -> Option<()> {
        *self.bytes.get_mut(self.length..)?.first_chunk_mut()? = word.to_be_bytes();
        self.length += bytes;
        Some(())
    }

    /// Appends text or bytes with their terminator.
    #[inline(always)]
    fn push_terminated(&mut self, text: &[u8]) -> Option<()> {
        let to = self.bytes.get_mut(self.length..)?.get_mut(..text.len() + WORD_BYTES)?;
        each_word(text, |at, word| to[at..at + WORD_BYTES].copy_from_slice(&word.to_be_bytes()))?;
        self.length += text.len() + 2;
        Some(())
    }

    #[inline]
    pub(super) fn append_to(&self, to: &mut Vec<u8>) {
        // A copy of a constant length needs no call.
        match <[u8; WORD_BYTES]>::try_from(&**self) {
            Ok(word) => to.extend_from_slice(&word),
            Err(_) => to.extend_from_slice(self),
        }
    }

    #[inline]
    pub(super) fn to_buffer(&self) -> KeyBuffer {
        let inline = *self.bytes.first_chunk().expect("there is more room than a buffer has");
        if self.length <= size_of_val(&inline) {
            return KeyBuffer::from_buf_and_len(inline, self.length);
        }
        KeyBuffer::from_slice(self)
    }
}

/// How the keys of one index are made, worked out once: see [`Dictionary::key_form`].
#[derive(Clone, Debug)]
pub struct KeyForm {
    parts: Box<[PartForm]>,
    /// The only part, if that is a number: the commonest key needs no loop.
    number: Option<Number>,
}

impl Dictionary {
    /// The quick way to the keys of `index`. There is one if each part is an integer, an autoid, a
    /// date, a datetime, or ascending text or bytes, and none can be null, and the index is plain.
    ///
    /// # Panics
    ///
    /// If `index` is not of this dictionary.
    #[doc(hidden)]
    pub fn key_form(&self, index: &IndexDef) -> Option<KeyForm> {
        if !self.is_plain(index) || self.suffixed(index).is_some() {
            return None;
        }
        let parts: Box<[_]> = forms(self.layout(index.class), index).collect::<Option<_>>()?;
        let number = if let [PartForm::Number(number)] = *parts { Some(number) } else { None };
        Some(KeyForm { parts, number })
    }
}

impl KeyForm {
    /// Makes `key`, which is empty, the key of these values. After false it means nothing, and
    /// [`Dictionary::put_key_from`] gives the key or the error.
    #[inline(always)]
    pub fn put_values(&self, values: &(impl KeyValues + ?Sized), key: &mut ShortKey) -> bool {
        let length = values.key_length();
        if let (Some(number), 1) = (&self.number, length) {
            let word = number.word(values.key_part_at(0));
            return word.map(|word| key.set_word(word, number.bytes())).is_some();
        }
        if length != self.parts.len() {
            return false;
        }
        // Inlined with the length of a tuple, the loop unrolls and each part knows its type.
        for at in 0..length {
            if self.parts[at].put_value(values.key_part_at(at), key).is_none() {
                return false;
            }
        }
        true
    }

    /// Makes `key`, which is empty, the key of a checked image; such a key needs no patch. After
    /// false it means nothing, and [`Dictionary::key`] gives the key.
    #[inline]
    pub fn put_image(&self, image: &[u8], key: &mut ShortKey) -> bool {
        if let Some(number) = &self.number {
            return number.word_in(image).map(|word| key.set_word(word, number.bytes())).is_some();
        }
        self.parts.iter().all(|part| part.put_image(image, key).is_some())
    }

    /// True if a checked image has the key that this form made.
    #[inline(always)]
    pub fn is_key_of(&self, image: &[u8], key: &ShortKey) -> bool {
        match &self.number {
            Some(number) => number.word_in(image) == Some(first_word(&key.bytes)),
            None => self.has_parts(image, key),
        }
    }

    fn has_parts(&self, image: &[u8], key: &[u8]) -> bool {
        // A short key has no escapes and no patches, so an image that is declined has another key.
        has_key(self.parts.iter().copied().map(Some), image, key) == Some(true)
    }
}

/// [`KeyForm::put_image`] for an index whose form was not kept.
#[inline]
pub(super) fn put_image(
    layout: &Layout,
    index: &IndexDef,
    image: &[u8],
    key: &mut ShortKey,
) -> Option<()> {
    forms(layout, index).try_for_each(|part| part?.put_image(image, key))
}

/// [`put_image`] for an index with `nocase` parts, which it declines unless they are ASCII.
pub(super) fn put_folded(
    layout: &Layout,
    index: &IndexDef,
    derivation: &Derivation,
    image: &[u8],
    key: &mut ShortKey,
) -> Option<()> {
    for (at, part) in index.parts.iter().enumerate() {
        let start = key.length;
        PartForm::of(layout, part)?.put_image(image, key)?;
        if derivation.folds(at) {
            // Whole words are quicker, and the bytes behind the key are zero.
            for at in (start..key.length - 2).step_by(WORD_BYTES) {
                let word = key.bytes[at..].first_chunk_mut::<WORD_BYTES>()?;
                word.is_ascii().then(|| word.make_ascii_lowercase())?;
            }
        }
    }
    Some(())
}

#[inline]
pub(super) fn forms(layout: &Layout, index: &IndexDef) -> impl Iterator<Item = Option<PartForm>> {
    index.parts.iter().map(|part| PartForm::of(layout, part))
}

/// Compares the parts of an image with `key` where they stand; none if a part is declined.
#[inline]
pub(super) fn has_key(
    parts: impl Iterator<Item = Option<PartForm>>,
    image: &[u8],
    mut key: &[u8],
) -> Option<bool> {
    for part in parts {
        let rest = match part? {
            PartForm::Number(number) => {
                let word = number.word_in(image)?;
                let split = key.split_at_checked(number.bytes());
                split.filter(|(bytes, _)| first_word(bytes) == word).map(|(_, rest)| rest)
            }
            PartForm::Text(span) | PartForm::Bytes(span) => {
                let text = span.of(image);
                let (bytes, rest) = key.split_at_checked(text.len()).unwrap_or_default();
                let mut is_equal = bytes.len() == text.len();
                each_word(text, |at, word| {
                    is_equal &= bytes.get(at..).map(first_word) == Some(word);
                })?;
                rest.strip_prefix(&[0, 0]).filter(|_| is_equal)
            }
        };
        let Some(rest) = rest else { return Some(false) };
        key = rest;
    }
    Some(key.is_empty())
}

#[derive(Clone, Copy, Debug)]
pub(super) enum PartForm {
    Number(Number),
    Text(Span),
    Bytes(Span),
}

/// A part of fixed size. Its key is the start of a big-endian word.
#[derive(Clone, Copy, Debug)]
pub(super) struct Number {
    kind: Kind,
    /// The bits of the word behind the key.
    unused_bits: u8,
    /// Where it stands in an image.
    offset: u32,
    /// The sign bit of a signed part; complemented within the key's bytes if it descends.
    flipped: u64,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Kind {
    Unsigned,
    Signed,
    Autoid,
    Date,
    DateTime,
}

impl PartForm {
    #[inline(always)]
    fn of(layout: &Layout, part: &IndexPart) -> Option<PartForm> {
        let (first, inner) = part.path.split_first()?;
        let mut slot = &layout.slots[first.0 as usize];
        for field in inner {
            let (Place::Struct(slots), None) = (&slot.place, slot.null_bit) else { return None };
            slot = &slots[field.0 as usize];
        }
        if slot.null_bit.is_some() {
            return None;
        }
        let span = || Span::new(layout, slot.extent.variables.start);
        let (kind, bytes, sign) = match slot.ty {
            Type::Unsigned(bytes) => (Kind::Unsigned, bytes, 0),
            Type::Signed(bytes) => (Kind::Signed, bytes, 1 << 63),
            Type::Autoid => (Kind::Autoid, 8, 0),
            Type::Date => (Kind::Date, 4, 1 << 63),
            Type::DateTime => (Kind::DateTime, 8, 1 << 63),
            Type::Char(_) | Type::String if !part.descending => return Some(Self::Text(span())),
            Type::Binary(_) if !part.descending => return Some(Self::Bytes(span())),
            _ => return None,
        };
        let unused_bits = 64 - 8 * bytes;
        let flipped = if part.descending { sign ^ u64::MAX << unused_bits } else { sign };
        let offset = slot.extent.fixed.start;
        Some(PartForm::Number(Number { kind, unused_bits, offset, flipped }))
    }

    #[inline(always)]
    fn put_value(&self, value: KeyPart<'_>, key: &mut ShortKey) -> Option<()> {
        match (self, value) {
            (PartForm::Number(number), value) => key.push_word(number.word(value)?, number.bytes()),
            (PartForm::Text(_), KeyPart::Text(text)) => key.push_terminated(text.as_bytes()),
            (PartForm::Bytes(_), KeyPart::Bytes(bytes)) => key.push_terminated(bytes),
            _ => None,
        }
    }

    #[inline(always)]
    fn put_image(&self, image: &[u8], key: &mut ShortKey) -> Option<()> {
        match self {
            PartForm::Number(number) => key.push_word(number.word_in(image)?, number.bytes()),
            PartForm::Text(span) | PartForm::Bytes(span) => key.push_terminated(span.of(image)),
        }
    }
}

impl Number {
    #[inline(always)]
    fn bytes(&self) -> usize {
        WORD_BYTES - usize::from(self.unused_bits / 8)
    }

    /// The key of a value; none if the part cannot hold it.
    #[inline(always)]
    fn word(&self, value: KeyPart<'_>) -> Option<u64> {
        let bits = self.unused_bits;
        let unsigned = |number: u64| Some(number << bits).filter(|word| word >> bits == number);
        let signed = |number: i64| {
            Some(number << bits).filter(|word| word >> bits == number).map(|word| word as u64)
        };
        let word = match (value, self.kind) {
            (KeyPart::Unsigned(number), Kind::Unsigned) => unsigned(number),
            (KeyPart::Unsigned(number), Kind::Signed) => signed(number.try_into().ok()?),
            (KeyPart::Unsigned(number), Kind::Autoid) if number != AUTOID_UNASSIGNED => {
                Some(number)
            }
            (KeyPart::Signed(number), Kind::Signed) => signed(number),
            (KeyPart::Signed(number), Kind::Unsigned) => unsigned(number.try_into().ok()?),
            (KeyPart::Value(Value::Date(days)), Kind::Date) => signed((*days).into()),
            (KeyPart::Value(Value::DateTime(time_ns)), Kind::DateTime) => signed(*time_ns),
            _ => None,
        };
        Some(word? ^ self.flipped)
    }

    /// The key of the part in an image; none for an autoid that is not given out yet.
    #[inline(always)]
    fn word_in(&self, image: &[u8]) -> Option<u64> {
        let rest = &image[self.offset as usize..];
        // The shift drops the bytes of the fields behind it.
        let mut word = match rest.first_chunk() {
            Some(bytes) => u64::from_le_bytes(*bytes),
            None => read_unsigned(&rest[..self.bytes()]),
        } << self.unused_bits;
        if self.kind == Kind::Autoid {
            word = Some(word.swap_bytes()).filter(|number| *number != AUTOID_UNASSIGNED)?;
        }
        Some(word ^ self.flipped)
    }
}

/// The first eight bytes as a big-endian word, filled up with zeros. Two loads that overlap are
/// cheaper than a copy of unknown length.
#[inline(always)]
fn first_word(bytes: &[u8]) -> u64 {
    if let Some(word) = bytes.first_chunk() {
        return u64::from_be_bytes(*word);
    }
    let length = bytes.len();
    if let (Some(first), Some(last)) = (bytes.first_chunk(), bytes.last_chunk()) {
        let (first, last) = (u32::from_be_bytes(*first), u32::from_be_bytes(*last));
        return u64::from(first) << 32 | u64::from(last) << (64 - 8 * length);
    }
    let byte = |at: usize| u64::from(bytes[at]) << (56 - 8 * at);
    if length == 0 { 0 } else { byte(0) | byte(length / 2) | byte(length - 1) }
}

/// Shows words that cover `text`, with their offsets; the last may overlap the one before it. None
/// if the text has a zero byte.
#[inline(always)]
pub(super) fn each_word(text: &[u8], mut show: impl FnMut(usize, u64)) -> Option<()> {
    const ONES: u64 = u64::MAX / 0xFF;
    let has_zero = |word: u64| word.wrapping_sub(ONES) & !word & ONES << 7 != 0;
    let Some(last) = text.len().checked_sub(WORD_BYTES) else {
        let word = first_word(text);
        show(0, word);
        return (!has_zero(word | u64::MAX >> (8 * text.len()))).then_some(());
    };
    let mut at = 0;
    loop {
        let word = first_word(&text[at..at + WORD_BYTES]);
        if has_zero(word) {
            return None;
        }
        show(at, word);
        if at == last {
            return Some(());
        }
        at = last.min(at + WORD_BYTES);
    }
}
