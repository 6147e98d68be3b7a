//! Accessors and viewers: fields that are looked up by name once and then read many times.
//!
//! Each stores the address of its class, and holds the dictionary so that no other class can get
//! that address. One comparison then proves that a record has the layout in which the fields were
//! found. For a record of any other dictionary the fields are looked up by name again.

use std::fmt;
use std::marker::PhantomData;
use std::sync::Arc;

use quorate_schema::typed::{FieldPlace, FieldView, kind, place_of, read_at};
use quorate_schema::{ClassDef, Dictionary, View};

use crate::names::nearest;
use crate::{Database, Error, Record};

/// One field of a class, read as a `T`: see
/// [`Database::accessor`](struct.Database.html#method.accessor).
///
/// `T` is `&str`, `&[u8]`, an `Option` of them, or any type that a field of a
/// [`Class`](quorate_schema::Class) can have. `K` is needed for dates and times only, as in
/// `Accessor<i32, kind::Date>`.
pub struct Accessor<T, K = kind::Natural> {
    class: FoundClass,
    field: Box<str>,
    place: FieldPlace,
    read_as: PhantomData<fn() -> (T, K)>,
}

/// Reads records as a struct that derives [`View`]: see
/// [`Database::viewer`](struct.Database.html#method.viewer).
pub struct Viewer<V: View> {
    class: FoundClass,
    places: V::Places,
}

#[derive(Clone)]
struct FoundClass {
    address: usize,
    name: Box<str>,
    /// Keeps the class at its address.
    _dictionary: Arc<Dictionary>,
}

impl Database {
    /// Documented as `quorate::Database::accessor`.
    pub fn accessor<T: FieldView<K>, K>(
        &self,
        class: &str,
        field: &str,
    ) -> Result<Accessor<T, K>, Error> {
        let dictionary = &self.shared.visible_dictionary().dictionary;
        let class = self.shared.class_named(dictionary, class)?;
        let place = Accessor::<T, K>::find(dictionary, class, field)?;
        let class = FoundClass::new(dictionary, class);
        Ok(Accessor { class, field: field.into(), place, read_as: PhantomData })
    }

    /// Documented as `quorate::Database::viewer`.
    pub fn viewer<V: View>(&self) -> Result<Viewer<V>, Error> {
        let dictionary = &self.shared.visible_dictionary().dictionary;
        let class = self.shared.class_named(dictionary, V::CLASS)?;
        let places = V::places(dictionary, class)?;
        Ok(Viewer { class: FoundClass::new(dictionary, class), places })
    }
}

impl<T: FieldView<K>, K> Accessor<T, K> {
    /// The value of the field. Text and bytes are borrowed from `record`.
    ///
    /// Errors: [`Error::WrongClass`]; [`Error::AutoidPending`] and [`Error::Value`] for a value
    /// that `T` cannot hold, such as null outside of an `Option`; under another dictionary those of
    /// [`Database::accessor`](struct.Database.html#method.accessor).
    #[inline]
    pub fn read<'r>(&self, record: &'r Record<'_>) -> Result<T::Of<'r>, Error> {
        if self.class.is_that_of(record)
            && let Some(value) = T::read_directly(&self.place, record.image())
        {
            return Ok(value);
        }
        // The error is boxed so that the usual path keeps its value in registers.
        self.read_otherwise(record).map_err(|error| *error)
    }

    #[cold]
    #[inline(never)]
    fn read_otherwise<'r>(&self, record: &'r Record<'_>) -> Result<T::Of<'r>, Box<Error>> {
        let (mut place, view) = (self.place, record.view());
        if !self.class.is_that_of(record) {
            record.expect_class(&self.class.name)?;
            place = Self::find(view.dictionary(), view.class(), &self.field)?;
        }
        Ok(read_at::<T, K>(&place, &view).map_err(|error| record.error_of(error))?)
    }

    fn find(dictionary: &Dictionary, class: &ClassDef, field: &str) -> Result<FieldPlace, Error> {
        class.field(field).ok_or_else(|| unknown_field(class, field))?;
        Ok(place_of::<T, K>(dictionary, class, field)?)
    }
}

impl<V: View> Viewer<V> {
    /// The fields of the view. Text and bytes are borrowed from `record`.
    ///
    /// Errors as [`Accessor::read`]; under another dictionary those of
    /// [`Database::viewer`](struct.Database.html#method.viewer).
    #[inline]
    pub fn read<'r>(&self, record: &'r Record<'_>) -> Result<V::Of<'r>, Error> {
        let again;
        let mut places = &self.places;
        if !self.class.is_that_of(record) {
            again = Self::find_again(record)?;
            places = &again;
        }
        V::read(places, &record.view()).map_err(|error| record.error_of(error))
    }

    #[cold]
    fn find_again(record: &Record<'_>) -> Result<V::Places, Error> {
        record.expect_class(V::CLASS)?;
        Ok(V::places(record.view().dictionary(), record.class())?)
    }
}

impl FoundClass {
    fn new(dictionary: &Arc<Dictionary>, class: &ClassDef) -> FoundClass {
        let (address, name) = (std::ptr::from_ref(class).addr(), class.name.as_str().into());
        FoundClass { address, name, _dictionary: Arc::clone(dictionary) }
    }

    #[inline]
    fn is_that_of(&self, record: &Record<'_>) -> bool {
        std::ptr::from_ref(record.class()).addr() == self.address
    }
}

pub(crate) fn unknown_field(class: &ClassDef, name: &str) -> Error {
    let known = class
        .fields
        .iter()
        .filter(|field| !field.is_placeholder())
        .map(|field| field.name.as_str());
    let hint = nearest(name, known).map(str::to_owned);
    Error::UnknownField { class: class.name.clone(), name: name.to_owned(), hint }
}

impl<T, K> Clone for Accessor<T, K> {
    fn clone(&self) -> Self {
        Accessor { class: self.class.clone(), field: self.field.clone(), ..*self }
    }
}

impl<V: View> Clone for Viewer<V> {
    fn clone(&self) -> Self {
        Viewer { class: self.class.clone(), places: self.places }
    }
}

impl<T, K> fmt::Debug for Accessor<T, K> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut fields = f.debug_struct("Accessor");
        fields.field("class", &self.class.name).field("field", &self.field).finish_non_exhaustive()
    }
}

impl<V: View> fmt::Debug for Viewer<V> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Viewer").field("class", &self.class.name).finish_non_exhaustive()
    }
}
