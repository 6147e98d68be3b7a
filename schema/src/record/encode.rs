//! Values to record images: inserting and updating. The layout itself is described in `layout`.

use std::borrow::Borrow;
use std::ops::Range;

use smallvec::{SmallVec, smallvec};

use super::item;
use super::layout::{Layout, MAX_VARIABLE_BYTES, Patch, Place, Slot};
use super::plain::{AUTOID_UNASSIGNED, Plain};
use crate::error::{Site, ValueError};
use crate::{ClassDef, Dictionary, FieldDef, FieldId, Type, Value};

/// A record image, and the patches that the applier has still to put into it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct EncodedRecord {
    /// The canonical image; provisional ids stand where patches go.
    pub image: Vec<u8>,
    /// The patches, by offset: exactly [`Layout::patches`] of the image.
    pub patches: Vec<Patch>,
}

impl Layout {
    /// The image of a new record with one value for each field of the class, in order.
    ///
    /// The value of an `autoid` field must be null or 0: the applier fills it. A reference with a
    /// provisional number is patched, too. Errors name the field; nothing is kept of a record
    /// that has one.
    ///
    /// # Panics
    ///
    /// If `dictionary` is not the one this layout was made with.
    pub fn encode<V: Borrow<Value>>(
        &self,
        dictionary: &Dictionary,
        values: &[V],
    ) -> Result<EncodedRecord, ValueError> {
        self.encode_in(dictionary, values, Vec::new())
    }

    /// As [`Layout::encode`], in the memory of `buffer`, whose content is discarded.
    ///
    /// # Panics
    ///
    /// As [`Layout::encode`].
    pub fn encode_in<V: Borrow<Value>>(
        &self,
        dictionary: &Dictionary,
        values: &[V],
        mut buffer: Vec<u8>,
    ) -> Result<EncodedRecord, ValueError> {
        buffer.clear();
        buffer.reserve(self.header_bytes() + 128);
        self.encode_to(dictionary, values.iter().map(Borrow::borrow), &mut buffer)?;
        Ok(self.with_patches(dictionary, buffer))
    }

    /// Appends the image of [`Layout::encode`] to `to`; after an error nothing is appended.
    ///
    /// # Panics
    ///
    /// As [`Layout::encode`].
    pub fn encode_to<'v>(
        &self,
        dictionary: &Dictionary,
        values: impl ExactSizeIterator<Item = &'v Value>,
        to: &mut Vec<u8>,
    ) -> Result<(), ValueError> {
        let class = self.class_def(dictionary);
        let site = Site::root(&class.name);
        if values.len() != class.fields.len() {
            item::expect_length(class.fields.len(), values.len(), &site)?;
        }
        let mut encoder = Encoder::new(dictionary, self, to);
        for ((slot, field), value) in self.slots.iter().zip(&class.fields).zip(values) {
            if !encoder.simple_field(slot, value) {
                encoder.field(slot, field, value, &site.child(&field.name))?;
            }
        }
        encoder.finish(&site)
    }

    /// The image of a record after some of its fields were changed; of several changes of one
    /// field the last counts.
    ///
    /// `old_image` may itself await patches: they are found again in the fields that stay. An
    /// `autoid` field may be among the changes only with the value it has.
    ///
    /// # Panics
    ///
    /// If `old_image` has not passed [`Layout::check`], or `dictionary` is not the layout's own.
    pub fn update<V: Borrow<Value>>(
        &self,
        dictionary: &Dictionary,
        old_image: &[u8],
        changes: &[(FieldId, V)],
    ) -> Result<EncodedRecord, ValueError> {
        let mut image = Vec::with_capacity(old_image.len() + 16);
        self.update_to(dictionary, old_image, changes, &mut image)?;
        Ok(self.with_patches(dictionary, image))
    }

    /// Appends the image of [`Layout::update`] to `to`; after an error nothing is appended.
    ///
    /// # Panics
    ///
    /// As [`Layout::update`].
    #[inline(never)]
    pub fn update_to<V: Borrow<Value>>(
        &self,
        dictionary: &Dictionary,
        old_image: &[u8],
        changes: &[(FieldId, V)],
        to: &mut Vec<u8>,
    ) -> Result<(), ValueError> {
        // Nothing moves as long as no value changes its length.
        let start = to.len();
        to.extend_from_slice(old_image);
        let image = &mut to[start..];
        let mut overwrite = |(field, value): &(FieldId, V)| {
            let slot = self.slots.get(field.0 as usize).filter(|slot| !slot.is_null(old_image))?;
            let place = &mut image[self.bytes_of(slot, old_image)?];
            let put =
                |bytes: &[u8]| (bytes.len() == place.len()).then(|| place.copy_from_slice(bytes));
            simple(slot, value.borrow(), put)?
        };
        if changes.iter().all(|change| overwrite(change).is_some()) {
            return Ok(());
        }
        to.truncate(start);
        self.rebuild(dictionary, old_image, changes, to)
    }

    /// Where the bytes of a field stand in an image; a struct has no single place.
    #[inline]
    fn bytes_of(&self, slot: &Slot, image: &[u8]) -> Option<Range<usize>> {
        match slot.place {
            Place::Fixed(start) => Some(start as usize..slot.extent.fixed.end as usize),
            Place::Variable(number) => Some(self.variable(image, number)),
            Place::Struct(_) => None,
        }
    }

    /// [`Layout::update_to`] field by field.
    #[inline(never)]
    fn rebuild<V: Borrow<Value>>(
        &self,
        dictionary: &Dictionary,
        old_image: &[u8],
        changes: &[(FieldId, V)],
        to: &mut Vec<u8>,
    ) -> Result<(), ValueError> {
        let class = self.class_def(dictionary);
        let site = Site::root(&class.name);
        let mut changed: SmallVec<[Option<&Value>; 16]> = smallvec![None; class.fields.len()];
        for (field, value) in changes {
            let unknown = || ValueError::UnknownField {
                class: class.name.clone(),
                field: format!("#{}", field.0),
            };
            *changed.get_mut(field.0 as usize).ok_or_else(unknown)? = Some(value.borrow());
        }
        let mut encoder = Encoder::new(dictionary, self, to);
        for ((slot, field), value) in self.slots.iter().zip(&class.fields).zip(changed) {
            match value {
                Some(value) if slot.ty == Type::Autoid => {
                    let old = Plain::read(&slot.ty, slot.fixed(old_image)).to_value();
                    if *value != old {
                        let place = site.child(&field.name).path();
                        return Err(ValueError::AutoidGiven { place, got: value.describe() });
                    }
                    encoder.copy(slot, old_image);
                }
                Some(value) if encoder.simple_field(slot, value) => {}
                Some(value) => encoder.field(slot, field, value, &site.child(&field.name))?,
                None => encoder.copy(slot, old_image),
            }
        }
        encoder.finish(&site)
    }

    fn with_patches(&self, dictionary: &Dictionary, image: Vec<u8>) -> EncodedRecord {
        EncodedRecord { patches: self.patches(dictionary, &image), image }
    }

    #[inline]
    fn class_def<'d>(&self, dictionary: &'d Dictionary) -> &'d ClassDef {
        let class = &dictionary.classes[self.class.0 as usize];
        assert_eq!(class.fields.len(), self.slots.len(), "a layout of another dictionary");
        class
    }
}

/// Shows the bytes of a common value that its type accepts as it is. All other values, wrong ones
/// included, take the way through [`Plain`].
#[inline(always)]
fn simple<R>(slot: &Slot, value: &Value, show: impl FnOnce(&[u8]) -> R) -> Option<R> {
    let ty = &slot.ty;
    let (number, bytes) = match (ty, value) {
        (Type::Unsigned(bytes), Value::Unsigned(number)) => {
            (number.leading_zeros() >= 64 - 8 * u32::from(*bytes)).then_some((*number, *bytes))?
        }
        (Type::Signed(bytes), Value::Signed(number)) => {
            let sign = number >> (8 * bytes - 1);
            matches!(sign, -1 | 0).then_some((*number as u64, *bytes))?
        }
        (Type::Boolean, Value::Boolean(value)) => (u64::from(*value), 1),
        (Type::Double, Value::Double(value)) if !value.is_nan() => (value.to_bits(), 8),
        (Type::DateTime, Value::DateTime(time_ns)) => (*time_ns as u64, 8),
        _ => {
            let (bytes, limit) = match (ty, value) {
                (Type::String, Value::Text(text)) if slot.text_type.is_none() => {
                    (text.as_bytes(), None)
                }
                (Type::Char(limit), Value::Text(text)) => (text.as_bytes(), Some(*limit)),
                (Type::Blob, Value::Bytes(bytes)) => (&bytes[..], None),
                (Type::Binary(limit), Value::Bytes(bytes)) => (&bytes[..], *limit),
                _ => return None,
            };
            let limit = limit.map_or(MAX_VARIABLE_BYTES, |limit| limit as usize);
            return (bytes.len() <= limit).then(|| show(bytes));
        }
    };
    Some(show(&number.to_le_bytes()[..bytes.into()]))
}

/// An image under construction at the end of a buffer: slots come in order, so the variable part
/// only grows. An unfinished image is removed again.
struct Encoder<'a> {
    dictionary: &'a Dictionary,
    layout: &'a Layout,
    image: &'a mut Vec<u8>,
    /// The length of the buffer without the image.
    start: usize,
}

impl Drop for Encoder<'_> {
    #[inline]
    fn drop(&mut self) {
        self.image.truncate(self.start);
    }
}

impl<'a> Encoder<'a> {
    #[inline]
    fn new(dictionary: &'a Dictionary, layout: &'a Layout, image: &'a mut Vec<u8>) -> Self {
        let start = image.len();
        if layout.header_bytes() <= 32 {
            image.extend_from_slice(&[0; 32]); // a constant length needs no call
        }
        image.resize(start + layout.header_bytes(), 0);
        Encoder { dictionary, layout, image, start }
    }

    /// [`Encoder::field`] of a value that is [`simple`]; false for any other.
    #[inline(always)]
    fn simple_field(&mut self, slot: &Slot, value: &Value) -> bool {
        simple(
            slot,
            value,
            #[inline(always)]
            |bytes| match slot.place {
                Place::Variable(number) => {
                    self.image.extend_from_slice(bytes);
                    self.end_variable(number);
                }
                _ => self.put_fixed(slot, bytes),
            },
        )
        .is_some()
    }

    fn field(
        &mut self,
        slot: &Slot,
        field: &FieldDef,
        value: &Value,
        site: &Site<'_>,
    ) -> Result<(), ValueError> {
        if slot.ty == Type::Autoid {
            return self.new_autoid(slot, value, site);
        }
        if value.is_null() {
            let Some(bit) = slot.null_bit else {
                let expected = slot.ty.display(self.dictionary);
                return Err(ValueError::NotNullable { place: site.path(), expected });
            };
            self.set_null(bit);
            slot.extent.variables.clone().for_each(|number| self.end_variable(number));
            return Ok(());
        }
        match &slot.place {
            Place::Fixed(_) => {
                let plain = Plain::from_value(self.dictionary, &field.ty, value, site)?;
                self.put_fixed(slot, plain.fixed_image(&field.ty).as_slice());
                Ok(())
            }
            Place::Variable(number) => match (slot.text_type, value) {
                (Some(text_type), Value::Text(text)) => {
                    let wrong = || site.wrong_type(text_type.word().to_owned(), value);
                    let stored = text_type.stored_or_zero(text).ok_or_else(wrong)?;
                    self.variable(*number, field, &Value::Text(stored), site)
                }
                _ => self.variable(*number, field, value, site),
            },
            Place::Struct(slots) => {
                let (Type::Struct(id), Value::Struct(values)) = (&slot.ty, value) else {
                    return Err(site.wrong_type(slot.ty.display(self.dictionary), value));
                };
                let fields = &self.dictionary.structs[id.0 as usize].fields;
                item::expect_length(fields.len(), values.len(), site)?;
                for ((slot, field), value) in slots.iter().zip(fields).zip(values) {
                    self.field(slot, field, value, &site.child(&field.name))?;
                }
                Ok(())
            }
        }
    }

    fn variable(
        &mut self,
        number: u32,
        field: &FieldDef,
        value: &Value,
        site: &Site<'_>,
    ) -> Result<(), ValueError> {
        if matches!(field.ty, Type::Vector(_) | Type::Array(..)) {
            item::encode(self.dictionary, &field.ty, value, site, self.image)?;
        } else {
            let plain = Plain::from_value(self.dictionary, &field.ty, value, site)?;
            let bytes = plain.variable_image();
            item::check_limit(self.dictionary, &field.ty, bytes.len(), site)?;
            self.image.extend_from_slice(bytes);
        }
        self.end_variable(number);
        Ok(())
    }

    fn new_autoid(
        &mut self,
        slot: &Slot,
        value: &Value,
        site: &Site<'_>,
    ) -> Result<(), ValueError> {
        match value {
            Value::Null | Value::Unsigned(0) => {
                self.put_fixed(slot, &AUTOID_UNASSIGNED.to_be_bytes());
                Ok(())
            }
            Value::Unsigned(_) => {
                Err(ValueError::AutoidGiven { place: site.path(), got: value.describe() })
            }
            _ => Err(site.wrong_type(slot.ty.display(self.dictionary), value)),
        }
    }

    /// Takes a field as it stands in another image.
    fn copy(&mut self, slot: &Slot, from: &[u8]) {
        let fixed = slot.extent.fixed.start as usize..slot.extent.fixed.end as usize;
        self.image[self.start..][fixed.clone()].copy_from_slice(&from[fixed]);
        for bit in slot.extent.null_bits.clone() {
            if from[bit as usize / 8] >> (bit % 8) & 1 == 1 {
                self.set_null(bit);
            }
        }
        for number in slot.extent.variables.clone() {
            self.image.extend_from_slice(&from[self.layout.variable(from, number)]);
            self.end_variable(number);
        }
    }

    #[inline(always)]
    fn put_fixed(&mut self, slot: &Slot, bytes: &[u8]) {
        let fixed = slot.extent.fixed.start as usize..slot.extent.fixed.end as usize;
        let place = &mut self.image[self.start..][fixed];
        match <&[u8; 8]>::try_from(bytes) {
            Ok(bytes) => place.copy_from_slice(bytes), // a constant length needs no call
            Err(_) => place.copy_from_slice(bytes),
        }
    }

    fn set_null(&mut self, bit: u32) {
        self.image[self.start + bit as usize / 8] |= 1 << (bit % 8);
    }

    /// Notes that a variable field ends where the image ends now. An end over the limit of a
    /// record may be cut short: `finish` refuses the record by its length.
    #[inline]
    fn end_variable(&mut self, number: u32) {
        let end = self.variable_bytes() as u32;
        let at = self.start + self.layout.ends_offset() + 4 * number as usize;
        self.image[at..at + 4].copy_from_slice(&end.to_le_bytes());
    }

    #[inline]
    fn variable_bytes(&self) -> usize {
        self.image.len() - self.start - self.layout.header_bytes()
    }

    #[inline]
    fn finish(mut self, site: &Site<'_>) -> Result<(), ValueError> {
        let got_bytes = self.variable_bytes();
        if got_bytes > MAX_VARIABLE_BYTES {
            let expected = format!("a record of {MAX_VARIABLE_BYTES} bytes");
            return Err(ValueError::TooLong { place: site.path(), expected, got_bytes });
        }
        self.start = self.image.len();
        Ok(())
    }
}
