//! Where a column lies in the records of its class.
//!
//! A getter of a record looks up the layout and checks text for UTF-8 at each call, which takes
//! longer than a comparison. SQLite and the cursor's checks need neither.

use quorate::schema::{ClassDef, FieldId, Offsets, Type};
use quorate::{Dictionary, Record};

use super::keys::Key;
use crate::SqlValue;

/// The place of a column of one of the types that `CREATE TABLE` commonly makes.
#[derive(Clone, Copy)]
pub(crate) struct Spot {
    pub(crate) form: Form,
    /// The offset of the value; for text, that of its end.
    at: usize,
    null_at: usize,
    /// 0 if it cannot be null.
    null_mask: u8,
}

#[derive(Clone, Copy)]
pub(crate) enum Form {
    Integer,
    Real,
    Date,
    DateTime,
    Text { header_bytes: u32, start_at: Option<u32> },
}

impl Spot {
    pub(crate) fn of(dictionary: &Dictionary, class: &ClassDef, path: &[FieldId]) -> Option<Spot> {
        let [field] = path else { return None };
        let offsets = Offsets::of(dictionary, class, path);
        let (form, at) = match class.fields[field.0 as usize].ty {
            Type::Signed(8) => (Form::Integer, offsets.fixed?),
            Type::Double => (Form::Real, offsets.fixed?),
            Type::Date => (Form::Date, offsets.fixed?),
            Type::DateTime => (Form::DateTime, offsets.fixed?),
            Type::Char(_) | Type::String => {
                let header_bytes = dictionary.layout(class.id).header_bytes() as u32;
                (Form::Text { header_bytes, start_at: offsets.start }, offsets.end?)
            }
            _ => return None,
        };
        let (null_at, null_mask) =
            offsets.null_bits.first().map_or((0, 0), |bit| (*bit as usize / 8, 1 << (bit % 8)));
        Some(Spot { form, at: at as usize, null_at, null_mask })
    }

    /// The value, if SQL has it as a number.
    #[inline(always)]
    pub(crate) fn number(&self, record: &Record<'_>) -> Option<SqlValue<'static>> {
        match matches!(self.form, Form::Integer | Form::Real).then(|| self.read(record))? {
            Key::Whole(number) => Some(SqlValue::Integer(number as i64)),
            Key::Real(number) => Some(SqlValue::Real(number)),
            _ => None,
        }
    }

    #[inline(always)]
    pub(crate) fn read<'a>(&self, record: &'a Record<'_>) -> Key<'a> {
        self.read_image(record.in_snapshot().unwrap_or_else(|| record.view().image()))
    }

    #[inline(always)]
    pub(crate) fn read_image<'a>(&self, image: &'a [u8]) -> Key<'a> {
        if self.is_nullable() && image[self.null_at] & self.null_mask != 0 {
            return Key::Null;
        }
        match self.form {
            Form::Integer | Form::DateTime => {
                Key::Whole(i64::from_le_bytes(self.fixed(image)).into())
            }
            Form::Real => Key::real(f64::from_le_bytes(self.fixed(image))),
            Form::Date => Key::Whole(i32::from_le_bytes(self.fixed(image)).into()),
            Form::Text { header_bytes, start_at } => {
                Key::Bytes(self.text(image, header_bytes, start_at))
            }
        }
    }

    #[inline(always)]
    pub(crate) fn is_nullable(&self) -> bool {
        self.null_mask != 0
    }

    /// The bytes of a number, whether it is NULL or not.
    #[inline(always)]
    pub(crate) fn fixed<const N: usize>(&self, image: &[u8]) -> [u8; N] {
        bytes(image, self.at)
    }

    /// The bytes of a text. The numbers are those of [`Form::Text`].
    #[inline(always)]
    pub(crate) fn text<'a>(
        &self,
        image: &'a [u8],
        header_bytes: u32,
        start_at: Option<u32>,
    ) -> &'a [u8] {
        let offset = |at| u32::from_le_bytes(bytes(image, at)) as usize;
        let start = start_at.map_or(0, |at| offset(at as usize));
        &image[header_bytes as usize..][start..offset(self.at)]
    }
}

#[inline(always)]
fn bytes<const N: usize>(image: &[u8], at: usize) -> [u8; N] {
    *image[at..].first_chunk().expect("images are checked before they are read")
}
