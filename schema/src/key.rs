//! Index keys: bytes whose order, compared as bytes, is the order of the values.
//!
//! `memcmp` is the only comparator of the project, so everything an index must know about order
//! is in these bytes:
//!
//! * a part that may be null starts with 0 (null, nothing follows) or 1; nulls so come first;
//! * unsigned numbers, times, ids: big-endian; signed ones, dates, enum numbers: big-endian with
//!   the sign bit flipped;
//! * floats: big-endian bits, all flipped if negative, else only the sign; -0 is stored as +0 and
//!   every not-a-number as one, after +infinity;
//! * text and bytes: as they are, 0x00 written 0x00 0xFF, closed by 0x00 0x00; so "a" sorts before
//!   "ab", and later parts of a composite key are compared only between equal texts;
//! * references: id and creation, sixteen bytes; autoids eight;
//! * a descending part has all its bytes complemented, its null mark included.
//!
//! No part's bytes are a proper prefix of another value's bytes of the same part. That makes
//! composite keys order correctly and lets the bytes of leading parts serve as a prefix.
//!
//! `derived` has the keys of `nocase`, by-element, `prefix` and `spatial` indexes.

mod derived;
mod network;
mod plot;
mod short;
mod suffix;
mod values;
mod wanted;

use std::borrow::Cow;
use std::ops::DerefMut;

use smallvec::{Array, SmallVec};

pub use self::short::{KeyForm, ShortKey};
pub use self::values::{KeyPart, KeyValue, KeyValues};
pub use self::wanted::Wanted;
pub(crate) use self::{network::Network, plot::Plot};
use crate::bytes::{Malformed, Reader};
use crate::derived::Method;
use crate::error::{Site, ValueError};
use crate::record::layout::reference_patches;
use crate::record::plain::{AUTOID_UNASSIGNED, DAY_NS, Plain, integer, read_unsigned};
use crate::{
    Dictionary, FieldDef, FieldId, IndexDef, IndexForm, IndexPart, Patch, PatchWhat, RecordRef,
    Reference, Type, Value, fold_case,
};

const NULL: u8 = 0;
const NOT_NULL: u8 = 1;

/// The bytes of a key on its way into an index. Most are short, and take no allocation.
pub type KeyBuffer = SmallVec<[u8; 24]>;

/// The key of one record in one index.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Key {
    /// The encoded parts; provisional ids stand where patches go.
    pub bytes: KeyBuffer,
    /// The patches that the applier has still to put in, by offset in `bytes`.
    pub patches: Vec<Patch>,
    /// True if a part is null: such a key equals no other in a unique index.
    pub has_null: bool,
}

impl Key {
    #[inline]
    fn empty() -> Key {
        Key { bytes: KeyBuffer::new(), patches: Vec::new(), has_null: false }
    }
}

/// A buffer in which a key is put together.
trait Buffer: DerefMut<Target = [u8]> {
    fn push(&mut self, byte: u8);
    fn extend_from_slice(&mut self, bytes: &[u8]);
}

impl Buffer for Vec<u8> {
    fn push(&mut self, byte: u8) {
        Vec::push(self, byte);
    }

    fn extend_from_slice(&mut self, bytes: &[u8]) {
        Vec::extend_from_slice(self, bytes);
    }
}

impl<A: Array<Item = u8>> Buffer for SmallVec<A> {
    fn push(&mut self, byte: u8) {
        SmallVec::push(self, byte);
    }

    fn extend_from_slice(&mut self, bytes: &[u8]) {
        SmallVec::extend_from_slice(self, bytes);
    }
}

/// The smallest bytes greater than everything that starts with `prefix`; `None` if there is no
/// such bound (the prefix is empty or all 0xFF), and the range is open at its end.
pub fn prefix_end(prefix: &[u8]) -> Option<Vec<u8>> {
    let last = prefix.iter().rposition(|byte| *byte != 0xFF)?;
    let mut end = prefix[..=last].to_vec();
    end[last] += 1;
    Some(end)
}

impl Dictionary {
    /// The key of `record` in `index`, with the patches its provisional ids need. It ends with
    /// the field after `then`, if the index has one.
    ///
    /// # Panics
    ///
    /// If `record` is not of the index's class, or the index is
    /// [by element](Dictionary::is_by_element): [`Dictionary::push_keys`] serves all.
    #[inline]
    pub fn key(&self, index: &IndexDef, record: RecordRef<'_>) -> Key {
        let (index, recipe) = self.recipe_for(index, record);
        if let Some(recipe) = recipe {
            return self.derived_key(index, recipe, record);
        }
        let mut key = ShortKey::default();
        match short::put_image(record.layout(), index, record.image(), &mut key) {
            Some(()) => Key { bytes: key.to_buffer(), patches: Vec::new(), has_null: false },
            None => self.any_key(index, record),
        }
    }

    /// Appends [`Dictionary::key`] to `keys`. The key of one integer is made where it stays; no
    /// derived key is of one integer.
    ///
    /// # Panics
    ///
    /// As [`Dictionary::key`].
    #[doc(hidden)]
    #[inline]
    pub fn push_key(&self, index: &IndexDef, record: RecordRef<'_>, keys: &mut Vec<Key>) {
        let is_whole = record.layout().plain_class == index.class
            || record.class().id == index.class && self.suffixed(index).is_none();
        let integer = match &index.parts[..] {
            [part] if is_whole => integer_part(record, part),
            _ => None,
        };
        let Some((number, length)) = integer else { return keys.push(self.key(index, record)) };
        keys.extend(std::iter::once_with(|| {
            let mut bytes = [0; 24];
            bytes[..8].copy_from_slice(&(number << (64 - 8 * length)).to_be_bytes());
            let bytes = KeyBuffer::from_buf_and_len(bytes, length);
            Key { bytes, patches: Vec::new(), has_null: false }
        }));
    }

    #[inline(never)]
    fn any_key(&self, index: &IndexDef, record: RecordRef<'_>) -> Key {
        let mut key = Key::empty();
        for part in &index.parts {
            if put_integer(record, part, &mut key.bytes) {
                continue;
            }
            let (ty, plain) = record.part(part);
            let start = key.bytes.len();
            key.has_null |= plain.is_none();
            let at = put_part(
                self.path_type(&record.class().fields, &part.path).1,
                ty,
                plain,
                part,
                &mut key.bytes,
            );
            debug_assert!(key.bytes.len() > start, "every part takes at least one byte");
            note_patches(plain, at, part, &mut key.patches);
        }
        key
    }

    /// Appends the bytes of [`Dictionary::key`], for a caller that needs neither patches nor a
    /// buffer of its own.
    ///
    /// # Panics
    ///
    /// As [`Dictionary::key`].
    #[doc(hidden)]
    #[inline]
    pub fn put_key(&self, index: &IndexDef, record: RecordRef<'_>, to: &mut Vec<u8>) {
        let (index, recipe) = self.recipe_for(index, record);
        if let Some(recipe) = recipe {
            return self.put_derived_key(index, recipe, record, to);
        }
        let mut key = ShortKey::default();
        match short::put_image(record.layout(), index, record.image(), &mut key) {
            Some(()) => key.append_to(to),
            None => self.put_any_key(index, record, to),
        }
    }

    /// True if `key` is a key of `record` in `index`. Most keys are compared where their parts
    /// stand in the record.
    ///
    /// # Panics
    ///
    /// If `record` is not of the index's class.
    #[doc(hidden)]
    pub fn has_key(&self, index: &IndexDef, record: RecordRef<'_>, key: &[u8]) -> bool {
        let (index, recipe) = self.recipe_for(index, record);
        if let Some(recipe) = recipe {
            return self.has_derived_key(index, recipe, record, key);
        }
        let parts = short::forms(record.layout(), index);
        short::has_key(parts, record.image(), key).unwrap_or_else(|| {
            let mut bytes = SmallVec::<[u8; 512]>::new();
            self.put_any_key(index, record, &mut bytes);
            bytes[..] == *key
        })
    }

    #[inline(never)]
    fn put_any_key(&self, index: &IndexDef, record: RecordRef<'_>, to: &mut impl Buffer) {
        for part in &index.parts {
            if put_integer(record, part, to) {
                continue;
            }
            let (ty, plain) = record.part(part);
            put_part(self.path_type(&record.class().fields, &part.path).1, ty, plain, part, to);
        }
    }

    /// The key bytes for a value of each part of `index`; with fewer values, the prefix that
    /// exactly the keys with these leading values have (see [`prefix_end`]).
    ///
    /// Limits on the length of text and bytes do not apply: a bound of a range may be longer than
    /// any value stored.
    pub fn key_from_values(
        &self,
        index: &IndexDef,
        values: &[Value],
    ) -> Result<Vec<u8>, ValueError> {
        let mut bytes = Vec::with_capacity(32);
        self.put_key_from_values(index, values, &mut bytes)?;
        Ok(bytes)
    }

    /// Appends the bytes of [`Dictionary::key_from_values`]. After an error, the appended bytes
    /// mean nothing.
    #[doc(hidden)]
    pub fn put_key_from_values(
        &self,
        index: &IndexDef,
        values: &[Value],
        to: &mut Vec<u8>,
    ) -> Result<(), ValueError> {
        self.put_key_from(index, &values, to)
    }

    /// [`Dictionary::put_key_from_values`] of values that may be borrowed. They are copied only to
    /// word an error.
    #[doc(hidden)]
    pub fn put_key_from(
        &self,
        index: &IndexDef,
        values: &dyn KeyValues,
        to: &mut Vec<u8>,
    ) -> Result<(), ValueError> {
        if let Some(recipe) = self.recipe(index) {
            return self.put_derived_from((index, recipe), values, to);
        }
        let class = &self.classes[index.class.0 as usize];
        let site = Site::root(&class.name);
        let site = site.child(&index.name);
        let (expected, got) = (index.parts.len(), values.key_length());
        if got > expected {
            return Err(ValueError::WrongLength { place: site.path(), expected, got });
        }
        for (at, part) in index.parts[..got].iter().enumerate() {
            let (ty, nullable) = self.path_type(&class.fields, &part.path);
            let mut room = None;
            let plain = self.plain_of((ty, nullable), values.key_part_at(at), &mut room, &site)?;
            put_part(nullable, ty, plain, part, to);
        }
        Ok(())
    }

    /// A given part as a value of its type; none for null. `room` keeps what it borrows from.
    #[inline(always)]
    fn plain_of<'r, 'v: 'r>(
        &self,
        (ty, nullable): (&Type, bool),
        given: KeyPart<'v>,
        room: &'r mut Option<Cow<'v, Value>>,
        site: &Site<'_>,
    ) -> Result<Option<Plain<'r>>, ValueError> {
        let number = match given {
            KeyPart::Signed(number) => integer(ty, number.into()),
            KeyPart::Unsigned(number) => integer(ty, number.into()),
            _ => None,
        };
        match (ty, given) {
            _ if number.is_some() => Ok(number),
            (Type::Char(_) | Type::String, KeyPart::Text(text)) => Ok(Some(Plain::Text(text))),
            (Type::Binary(_), KeyPart::Bytes(bytes)) => Ok(Some(Plain::Bytes(bytes))),
            (_, null) if null.is_null() && nullable => Ok(None),
            (_, null) if null.is_null() => {
                Err(ValueError::NotNullable { place: site.path(), expected: ty.display(self) })
            }
            (_, other) => {
                Plain::from_value(self, ty, room.insert(other.to_value()), site).map(Some)
            }
        }
    }

    /// The keys of `index` with the given leading values whose next part is text that starts with
    /// `prefix`: from the first bytes on, up to but without the second if there are any.
    #[doc(hidden)]
    pub fn text_prefix(
        &self,
        index: &IndexDef,
        leading: &[Value],
        prefix: &str,
    ) -> Result<(Vec<u8>, Option<Vec<u8>>), ValueError> {
        let mut start = self.key_from_values(index, leading)?;
        let class = &self.classes[index.class.0 as usize];
        let site = Site::root(&class.name);
        let site = site.child(&index.name);
        if self.index_form(index) == IndexForm::Spatial {
            return Err(derived::no_key_in_plane(&site));
        }
        let Some(part) = index.parts.get(leading.len()) else {
            let (expected, got) = (index.parts.len(), leading.len() + 1);
            return Err(ValueError::WrongLength { place: site.path(), expected, got });
        };
        let (ty, nullable) = self.part_type(index, part);
        if self.recipe(index).is_some_and(|it| it.is_decimal(leading.len())) {
            let problem =
                "a decimal cannot be searched by its first digits. Use a range".to_owned();
            return Err(ValueError::WrongSearch { place: site.path(), problem });
        }
        if !matches!(ty, Type::Char(_) | Type::String) {
            let got = Value::Text(prefix.to_owned());
            return Err(site.wrong_type(ty.display(self), &got));
        }
        let part_start = start.len();
        if nullable {
            start.push(NOT_NULL);
        }
        let folded = self.is_nocase(index, leading.len()).then(|| fold_case(prefix));
        put_escaped(folded.as_deref().unwrap_or(prefix).as_bytes(), &mut start);
        complement_if(part.descending, &mut start[part_start..]);
        let end = prefix_end(&start);
        Ok((start, end))
    }

    /// The values of a key: the arguments of [`Dictionary::key_from_values`], with -0 as +0. An
    /// autoid not given out is null. `nocase` text is folded, an address is masked, and the key of
    /// a spatial index has no values. For tests and people.
    ///
    /// Total on any bytes; bytes that it accepts are the one key of the values it gives. The field
    /// after `then` is passed over.
    pub fn key_values(&self, index: &IndexDef, bytes: &[u8]) -> Result<Vec<Value>, Malformed> {
        let mut values = Vec::with_capacity(index.parts.len());
        let (bytes, mut offset) = (self.split_key(index, bytes).0, 0);
        let network = match self.recipe(index).map(|recipe| &recipe.method) {
            Some(Method::Spatial(_)) => return Err(Malformed { what: "a spatial key", offset }),
            Some(Method::Masked(network)) => Some(network),
            _ => None,
        };
        for part in &index.parts[..network.map_or(index.parts.len(), |it| it.leading)] {
            let (ty, nullable) = self.part_type(index, part);
            let mut rest = bytes[offset..].to_vec();
            complement_if(part.descending, &mut rest);
            let mut reader = Reader::new(&rest);
            let value = match self.recipe(index).is_some_and(|it| it.is_decimal(values.len())) {
                true => take_decimal(nullable, &mut reader),
                false => take_part(self, nullable, ty, &mut reader),
            };
            let value = value.map_err(|it| Malformed { offset: offset + it.offset, ..it })?;
            if self.is_nocase(index, values.len())
                && matches!(&value, Value::Text(text) if fold_case(text) != *text)
            {
                return Err(Malformed { what: "text that is not folded", offset });
            }
            values.push(value);
            offset += reader.offset();
        }
        if let Some(network) = network {
            let mut reader = Reader::new(bytes);
            reader.raw(offset)?;
            values.extend(network.take(&mut reader)?);
            offset = reader.offset();
        }
        if offset != bytes.len() {
            return Err(Malformed { what: "bytes after the key", offset });
        }
        Ok(values)
    }

    /// The type of a key part, and whether null may stand anywhere on the way to it. For a part
    /// [by element](Dictionary::is_element_part), that way begins at the element.
    #[doc(hidden)]
    #[inline]
    pub fn part_type(&self, index: &IndexDef, part: &IndexPart) -> (&Type, bool) {
        let (fields, depth) = (self.own_fields(index), self.derivation(index).depth);
        let list = part.path.get(..depth).map(|path| self.path_type(fields, path).0);
        match list.and_then(Type::item) {
            Some(Type::Struct(id)) => {
                self.path_type(&self.structs[id.0 as usize].fields, &part.path[depth..])
            }
            Some(item) => (item, false),
            None => self.path_type(fields, &part.path),
        }
    }

    #[inline]
    fn own_fields(&self, index: &IndexDef) -> &[FieldDef] {
        &self.classes[index.class.0 as usize].fields
    }

    /// [`Dictionary::part_type`] of a path through structs only.
    #[inline]
    fn path_type<'d>(&'d self, mut fields: &'d [FieldDef], path: &[FieldId]) -> (&'d Type, bool) {
        let mut nullable = false;
        let mut ty = &Type::Boolean;
        for field in path {
            let field = &fields[field.0 as usize];
            nullable |= field.accepts_null();
            ty = &field.ty;
            if let Type::Struct(id) = ty {
                fields = &self.structs[id.0 as usize].fields;
            }
        }
        (ty, nullable)
    }
}

/// Appends a part that is an integer and cannot be null, as most are, without a detour; false, and
/// nothing is done, if it is another one.
#[inline]
fn put_integer(record: RecordRef<'_>, part: &IndexPart, out: &mut impl Buffer) -> bool {
    let Some((number, length)) = integer_part(record, part) else { return false };
    out.extend_from_slice(&number.to_be_bytes()[8 - length..]);
    true
}

/// A part that is an integer and cannot be null: the number whose lowest bytes stand in a key, and
/// how many they are.
#[inline]
fn integer_part(record: RecordRef<'_>, part: &IndexPart) -> Option<(u64, usize)> {
    let (ty, image) = record.sure_integer(part)?;
    let mut number = read_unsigned(image);
    if let Type::Signed(_) = ty {
        number ^= 1 << (8 * image.len() - 1);
    }
    if part.descending {
        number = !number;
    }
    Some((number, image.len()))
}

/// Notes the patches of a part whose value starts at `at`.
#[inline(always)]
fn note_patches(plain: Option<Plain<'_>>, at: usize, part: &IndexPart, patches: &mut Vec<Patch>) {
    match plain {
        Some(Plain::Ref(reference)) if reference.is_provisional() => {
            patches.extend(reference_patches(at, reference.id, part.descending));
        }
        Some(Plain::Autoid(AUTOID_UNASSIGNED)) => {
            let offset = u32::try_from(at).expect("keys are limited below 4 GiB");
            let (what, inverted) = (PatchWhat::Autoid, part.descending);
            patches.push(Patch { offset, what, inverted });
        }
        _ => {}
    }
}

/// Appends one part; gives where its value starts.
fn put_part(
    nullable: bool,
    ty: &Type,
    plain: Option<Plain<'_>>,
    part: &IndexPart,
    out: &mut impl Buffer,
) -> usize {
    let start = out.len();
    if nullable {
        out.push(if plain.is_some() { NOT_NULL } else { NULL });
    }
    let value_start = out.len();
    if let Some(plain) = plain {
        put_plain(ty, plain, out);
    }
    complement_if(part.descending, &mut out[start..]);
    value_start
}

fn put_plain(ty: &Type, plain: Plain<'_>, out: &mut impl Buffer) {
    match plain {
        Plain::Boolean(value) => out.push(u8::from(value)),
        Plain::Signed(value) => put_signed(value, integer_bytes(ty), out),
        Plain::Unsigned(value) => put_unsigned(value, integer_bytes(ty), out),
        Plain::Float(value) => put_unsigned(u64::from(float_key(value)), 4, out),
        Plain::Double(value) => put_unsigned(double_key(value), 8, out),
        Plain::Text(text) => put_terminated(text.as_bytes(), out),
        Plain::Bytes(bytes) => put_terminated(bytes, out),
        Plain::Date(value) | Plain::Enum(value) => put_signed(i64::from(value), 4, out),
        Plain::Time(value) | Plain::Autoid(value) => put_unsigned(value, 8, out),
        Plain::DateTime(value) => put_signed(value, 8, out),
        Plain::Ref(reference) => {
            put_unsigned(reference.id, 8, out);
            put_unsigned(reference.creation, 8, out);
        }
    }
}

/// Takes a null mark; true for null.
fn take_null(reader: &mut Reader<'_>) -> Result<bool, Malformed> {
    match reader.u8()? {
        mark @ (NULL | NOT_NULL) => Ok(mark == NULL),
        _ => Err(reader.malformed("a null mark that is neither 0 nor 1")),
    }
}

fn take_decimal(nullable: bool, reader: &mut Reader<'_>) -> Result<Value, Malformed> {
    if nullable && take_null(reader)? {
        return Ok(Value::Null);
    }
    crate::decimal::take_key(reader.u8()?, reader).map(Value::Text)
}

fn take_part(
    dictionary: &Dictionary,
    nullable: bool,
    ty: &Type,
    reader: &mut Reader<'_>,
) -> Result<Value, Malformed> {
    if nullable && take_null(reader)? {
        return Ok(Value::Null);
    }
    let start = reader.offset();
    let wrong = |what| Err(Malformed { what, offset: start });
    Ok(match ty {
        Type::Boolean => match reader.u8()? {
            0 => Value::Boolean(false),
            1 => Value::Boolean(true),
            _ => return wrong("a boolean that is neither 0 nor 1"),
        },
        Type::Signed(bytes) => Value::Signed(take_signed(reader, *bytes)?),
        Type::Unsigned(bytes) => Value::Unsigned(take_unsigned(reader, *bytes)?),
        Type::Float => match float_value(take_unsigned(reader, 4)? as u32) {
            Some(value) => Value::Float(value),
            None => return wrong("a float that is not in canonical form"),
        },
        Type::Double => match double_value(take_unsigned(reader, 8)?) {
            Some(value) => Value::Double(value),
            None => return wrong("a double that is not in canonical form"),
        },
        Type::Char(_) | Type::String => match String::from_utf8(take_terminated(reader)?) {
            Ok(text) => Value::Text(text),
            Err(_) => return wrong("text that is not UTF-8"),
        },
        Type::Binary(_) => Value::Bytes(take_terminated(reader)?),
        Type::Date => Value::Date(take_signed(reader, 4)? as i32),
        Type::Time => match take_unsigned(reader, 8)? {
            time_ns if time_ns < DAY_NS => Value::Time(time_ns),
            _ => return wrong("a time of more than a day"),
        },
        Type::DateTime => Value::DateTime(take_signed(reader, 8)?),
        Type::Enum(id) => {
            let number = take_signed(reader, 4)? as i32;
            if dictionary.enums[id.0 as usize].member(number).is_none() {
                return wrong("an unknown enum member");
            }
            Value::Enum(number)
        }
        Type::Ref(_) => {
            let id = take_unsigned(reader, 8)?;
            Value::Ref(Reference { id, creation: take_unsigned(reader, 8)? })
        }
        Type::Autoid => Plain::Autoid(take_unsigned(reader, 8)?).to_value(),
        Type::Vector(_) | Type::Array(..) => {
            let boolean = |byte| matches!(byte, 1 | 2).then_some(Value::Boolean(byte == 2));
            match take_terminated(reader)?.into_iter().map(boolean).collect() {
                Some(booleans) => Value::List(booleans),
                None => return wrong("a bit that is neither 1 nor 2"),
            }
        }
        Type::Blob | Type::Struct(_) => {
            return wrong("a key part of an unsupported type");
        }
    })
}

fn integer_bytes(ty: &Type) -> u8 {
    match ty {
        Type::Signed(bytes) | Type::Unsigned(bytes) => *bytes,
        _ => unreachable!("{ty:?} is no integer type"),
    }
}

fn put_unsigned(value: u64, bytes: u8, out: &mut impl Buffer) {
    out.extend_from_slice(&value.to_be_bytes()[8 - usize::from(bytes)..]);
}

fn put_signed(value: i64, bytes: u8, out: &mut impl Buffer) {
    let sign_bit = 1_u64 << (u32::from(bytes) * 8 - 1);
    put_unsigned(value as u64 ^ sign_bit, bytes, out);
}

fn take_unsigned(reader: &mut Reader<'_>, bytes: u8) -> Result<u64, Malformed> {
    let taken = reader.raw(usize::from(bytes))?;
    Ok(taken.iter().fold(0, |number, byte| number << 8 | u64::from(*byte)))
}

fn take_signed(reader: &mut Reader<'_>, bytes: u8) -> Result<i64, Malformed> {
    let unused_bits = 64 - 8 * u32::from(bytes);
    let flipped = take_unsigned(reader, bytes)? ^ (1_u64 << (u32::from(bytes) * 8 - 1));
    Ok(((flipped << unused_bits) as i64) >> unused_bits)
}

/// Only integers are compared here: a thread may take tiny floats for zero.
pub(crate) fn float_key(value: f32) -> u32 {
    const SIGN: u32 = 1 << 31;
    match value.to_bits() {
        bits if bits & !SIGN > f32::INFINITY.to_bits() => 0xFFC0_0000, // any NaN
        bits if bits > SIGN => !bits,
        bits => bits | SIGN, // also -0.0
    }
}

/// As [`float_key`].
fn double_key(value: f64) -> u64 {
    const SIGN: u64 = 1 << 63;
    match value.to_bits() {
        bits if bits & !SIGN > f64::INFINITY.to_bits() => 0xFFF8_0000_0000_0000,
        bits if bits > SIGN => !bits,
        bits => bits | SIGN,
    }
}

/// The float with this key; none if no float has it.
fn float_value(key: u32) -> Option<f32> {
    let value = f32::from_bits(if key >> 31 == 1 { key & !(1 << 31) } else { !key });
    (float_key(value) == key).then_some(value)
}

/// The double with this key; none if no double has it.
fn double_value(key: u64) -> Option<f64> {
    let value = f64::from_bits(if key >> 63 == 1 { key & !(1 << 63) } else { !key });
    (double_key(value) == key).then_some(value)
}

fn put_escaped(bytes: &[u8], out: &mut impl Buffer) {
    if short::each_word(bytes, |_, _| {}).is_some() {
        return out.extend_from_slice(bytes); // no zero byte
    }
    for piece in bytes.split_inclusive(|byte| *byte == 0) {
        out.extend_from_slice(piece);
        if piece.last() == Some(&0) {
            out.push(0xFF);
        }
    }
}

fn put_terminated(bytes: &[u8], out: &mut impl Buffer) {
    put_escaped(bytes, out);
    out.extend_from_slice(&[0, 0]);
}

fn take_terminated(reader: &mut Reader<'_>) -> Result<Vec<u8>, Malformed> {
    let mut bytes = Vec::new();
    loop {
        match reader.u8()? {
            0 => match reader.u8()? {
                0 => return Ok(bytes),
                0xFF => bytes.push(0),
                _ => return Err(reader.malformed("an invalid escape sequence")),
            },
            byte => bytes.push(byte),
        }
    }
}

fn complement_if(descending: bool, bytes: &mut [u8]) {
    if descending {
        bytes.iter_mut().for_each(|byte| *byte = !*byte);
    }
}
