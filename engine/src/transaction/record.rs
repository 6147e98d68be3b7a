//! Records as programs read them by name.

use std::ops::Deref;
use std::sync::Arc;

use quorate_schema::{ClassDef, Dictionary, FieldId, RecordRef, Value};

use crate::Error;
use crate::accessor::unknown_field;

/// One record as it was when it was read. Later writes do not change it.
///
/// A record of the snapshot is read in place, without a copy. So a record borrows the transaction:
/// it cannot be returned from `transact`, and the transaction can keep writing but cannot commit
/// until the record is dropped. To keep data for longer, copy it with [`Record::value`] or
/// [`Record::to`].
#[derive(Clone)]
pub struct Record<'t> {
    dictionary: &'t Dictionary,
    class: &'t ClassDef,
    image: Image<'t>,
}

/// The bytes of a record.
#[derive(Clone)]
pub(super) enum Image<'t> {
    /// In the snapshot.
    Snapshot(&'t [u8]),
    /// Written by the transaction itself, which may write it again.
    Own(Arc<[u8]>),
}

impl Deref for Image<'_> {
    type Target = [u8];

    #[inline]
    fn deref(&self) -> &[u8] {
        match self {
            Image::Snapshot(image) => image,
            Image::Own(image) => image,
        }
    }
}

impl<'t> Record<'t> {
    #[inline]
    pub(super) fn new(
        dictionary: &'t Dictionary,
        class: &'t ClassDef,
        image: Image<'t>,
    ) -> Record<'t> {
        Record { dictionary, class, image }
    }

    /// A record in these bytes, which passed the layout's check.
    pub(crate) fn of_image(
        dictionary: &'t Dictionary,
        class: &'t ClassDef,
        image: &'t [u8],
    ) -> Record<'t> {
        Record::new(dictionary, class, Image::Snapshot(image))
    }

    /// Its class.
    #[inline]
    pub fn class(&self) -> &'t ClassDef {
        self.class
    }

    #[inline]
    pub(crate) fn image(&self) -> &[u8] {
        &self.image
    }

    /// Its image, if that is in the snapshot and so outlives this value.
    #[doc(hidden)]
    #[inline]
    pub fn in_snapshot(&self) -> Option<&'t [u8]> {
        match self.image {
            Image::Snapshot(image) => Some(image),
            Image::Own(_) => None,
        }
    }

    /// The value of the field with this name.
    ///
    /// Errors: [`Error::UnknownField`]; [`Error::AutoidPending`] for the autoid of a record that
    /// the transaction itself inserted, unless [`Transaction::autoid`](super::Transaction::autoid)
    /// had asked for it.
    pub fn value(&self, field: &str) -> Result<Value, Error> {
        let (id, _) = self.class.field(field).ok_or_else(|| unknown_field(self.class, field))?;
        self.field(id)
    }

    /// The value of the field at this position; errors as [`Record::value`].
    ///
    /// # Panics
    ///
    /// If the class has no such field.
    pub fn field(&self, field: FieldId) -> Result<Value, Error> {
        let view = self.view();
        if self.class.autoid == Some(field) && view.is_null(field) {
            let field = self.class.fields[field.0 as usize].name.clone();
            return Err(Error::AutoidPending { class: self.class.name.clone(), field });
        }
        Ok(view.value(field))
    }

    /// The record for reading in place, by position, without copies. A pending autoid is null.
    #[inline]
    pub fn view(&self) -> RecordRef<'_> {
        RecordRef::new(self.dictionary, self.class, &self.image)
    }
}

impl PartialEq for Record<'_> {
    /// Equal if of one class with equal values.
    fn eq(&self, other: &Record<'_>) -> bool {
        self.class.id == other.class.id && *self.image == *other.image
    }
}

impl std::fmt::Debug for Record<'_> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let mut fields = f.debug_struct(&self.class.name);
        for (field, value) in self.class.fields.iter().zip(self.view().values()) {
            fields.field(&field.name, &value);
        }
        fields.finish()
    }
}
