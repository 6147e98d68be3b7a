//! Access by derived Rust types: thin forms of the dynamic operations.

use quorate_schema::{Class, ClassDef, FieldDef, FieldId, Ref, Value, ValueError};

use super::{Record, Transaction};
use crate::{Error, Handle};

impl<'c> Transaction<'c> {
    /// Inserts a record and returns a provisional handle. Errors as [`Transaction::insert_values`].
    ///
    /// An `autoid` field must be 0 or `None`. The class may have more fields than the type, if each
    /// of them has a default or may be null: the dictionary of a cluster can be newer than the
    /// application.
    ///
    /// ```
    #[doc = include_str!("../example.txt")]
    /// use quorate::Isolation;
    ///
    /// let graz = Airport { icao: "LOWG".into(), elevation: 1115 };
    /// let (handle, commit) = con.transact_committed(Isolation::Snapshot, |tx| tx.insert(&graz))?;
    /// let permanent = commit.resolve(handle); // for later transactions
    /// assert!(permanent.is_some_and(|handle| !handle.is_provisional()));
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    pub fn insert<T: Class>(&self, record: &T) -> Result<Handle, Error> {
        let class = self.class(T::NAME)?;
        let values = record.to_values_for(class, self.dictionary());
        let Err(differs) = T::check(class) else { return self.insert_all(class, &values) };
        let places = T::places(class)?;
        let is_missing = |(at, field): (u32, &FieldDef)| {
            !places.contains(&FieldId(at)) && !self.dictionary().has_initial_value(field)
        };
        if (0..).zip(&class.fields).any(is_missing) {
            return Err(differs.into());
        }
        let mut all = self.dictionary().initial_values(class);
        for (field, value) in places.into_iter().zip(values) {
            all[field.0 as usize] = value;
        }
        self.insert_all(class, &all)
    }

    /// Writes all fields of `record` to an existing record; fields that the type lacks stay. Errors
    /// as [`Transaction::update_fields`], and [`Error::WrongClass`].
    ///
    /// An `autoid` field must be as it was, or 0 or `None`.
    ///
    /// ```
    #[doc = include_str!("../example.txt")]
    /// use quorate::Isolation;
    ///
    /// db.transact(Isolation::Snapshot, |tx| {
    ///     if let Some((handle, mut vienna)) = tx.find::<Airport>("by_icao", &["LOWW".into()])? {
    ///         vienna.elevation += 1;
    ///         tx.update(handle, &vienna)?;
    ///     }
    ///     Ok(())
    /// })?;
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    pub fn update<T: Class>(&self, handle: Handle, record: &T) -> Result<(), Error> {
        let class = self.class_of_type::<T>()?;
        self.expect_class(class, handle)?;
        let fields =
            T::places(class)?.into_iter().zip(record.to_values_for(class, self.dictionary()));
        let kept = |(field, value): &(FieldId, Value)| {
            class.autoid != Some(*field) || !matches!(value, Value::Null | Value::Unsigned(0))
        };
        let changes: Vec<(FieldId, Value)> = fields.filter(kept).collect();
        self.update_changes(class, handle, &changes)
    }

    /// The record of a handle, if it exists in the transaction's view.
    ///
    /// Errors: [`Error::WrongClass`]; [`Error::AutoidPending`] if the type holds an autoid that is
    /// given out only at commit, unless in an `Option`; values the type cannot hold.
    pub fn get<T: Class>(&self, handle: Handle) -> Result<Option<T>, Error> {
        let class = self.class_of_type::<T>()?;
        self.expect_class(class, handle)?;
        self.record(handle)?.map(|record| record.to()).transpose()
    }

    /// The first record with exactly this key in an index of the class: see
    /// [`Transaction::find_record`].
    ///
    /// ```
    #[doc = include_str!("../example.txt")]
    /// use quorate::{Access, Isolation};
    ///
    /// let tx = con.begin(Access::ReadOnly, Isolation::Snapshot)?;
    /// let found = tx.find::<Airport>("by_icao", &["LOWW".into()])?;
    /// assert_eq!(found.map(|(_handle, vienna)| vienna.elevation), Some(600));
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    pub fn find<T: Class>(
        &self,
        index: &str,
        values: &[Value],
    ) -> Result<Option<(Handle, T)>, Error> {
        let class = self.class_of_type::<T>()?;
        let index = self.index(class, index)?;
        match self.find_in(class, index, values)? {
            Some((handle, record)) => Ok(Some((handle, record.to()?))),
            None => Ok(None),
        }
    }

    /// The record a reference leads to, with its handle; nothing if it refers to nothing, or its
    /// target is gone.
    pub fn follow<T: Class>(&self, reference: Ref<T>) -> Result<Option<(Handle, T)>, Error> {
        let Some(reference) = reference.get() else { return Ok(None) };
        let class = self.class_of_type::<T>()?;
        let handle = Handle::from_reference(class.id, reference);
        Ok(self.get(handle)?.map(|record| (handle, record)))
    }

    fn class_of_type<T: Class>(&self) -> Result<&'c ClassDef, Error> {
        let class = self.class(T::NAME)?;
        if T::check(class).is_err() {
            T::places(class)?;
        }
        Ok(class)
    }

    fn expect_class(&self, class: &ClassDef, handle: Handle) -> Result<(), Error> {
        if handle.class == class.id {
            return Ok(());
        }
        let found = self.class_of(handle)?.name.clone();
        Err(Error::WrongClass { expected: class.name.clone(), found })
    }
}

impl Record<'_> {
    /// The record as a derived type. Errors as [`Transaction::get`].
    pub fn to<T: Class>(&self) -> Result<T, Error> {
        self.expect_class(T::NAME)?;
        T::from_record(&self.view()).map_err(|error| self.error_of(error))
    }

    #[inline(always)]
    pub(crate) fn expect_class(&self, name: &str) -> Result<(), Error> {
        if self.class().name == name {
            return Ok(());
        }
        Err(Error::WrongClass { expected: name.to_owned(), found: self.class().name.clone() })
    }

    /// The engine's error for a field that a Rust type could not read.
    #[cold]
    pub(crate) fn error_of(&self, error: ValueError) -> Error {
        let class = self.class();
        match (error, class.autoid) {
            (ValueError::AutoidUnassigned { .. }, Some(field)) => Error::AutoidPending {
                class: class.name.clone(),
                field: class.fields[field.0 as usize].name.clone(),
            },
            (error, _) => error.into(),
        }
    }
}
