//! Finds the classes, indexes and fields of generated code in the database's current schema.

use std::ffi::c_char;
use std::ptr;

use quorate::schema::{ClassDef, FieldDef, IndexDef, Offsets, Type};
use quorate::{Dictionary, Lookup};

use super::codes::{E_UNSUPPORTED, refused};
use crate::connection::Tx;
use crate::pointers::string;
use crate::results::{Answer, Failure};

#[repr(C)]
pub(super) struct ClassName {
    name: *const c_char,
    layout: u64,
    number: u32,
}

#[repr(C)]
pub(super) struct IndexName {
    pub(super) of: &'static ClassName,
    name: *const c_char,
    number: u32,
}

#[repr(C)]
pub(super) struct FieldName {
    name: *const c_char,
    position: u32,
    pub(super) form: u8,
    pub(super) width: u8,
    pub(super) is_member: bool,
}

#[derive(Clone, Copy)]
pub(super) struct Class {
    name: &'static ClassName,
    pub(super) def: &'static ClassDef,
    /// The compiled positions and offsets are right.
    pub(super) has_layout: bool,
}

#[derive(Clone, Copy)]
pub(super) struct Index {
    name: &'static IndexName,
    pub(super) def: &'static IndexDef,
    pub(super) class: Class,
    pub(super) lookup: Lookup,
    /// Its first part is an integer.
    pub(super) is_plain: bool,
    pub(super) is_by_element: bool,
}

/// By the numbers of generated code.
#[derive(Default)]
pub(super) struct Catalog {
    dictionary: Option<&'static Dictionary>,
    classes: Vec<Option<Class>>,
    indexes: Vec<Option<Index>>,
}

impl Catalog {
    #[inline(always)]
    pub(super) fn follow(&mut self, dictionary: &'static Dictionary) {
        if !self.dictionary.is_some_and(|known| ptr::eq(known, dictionary)) {
            *self = Catalog { dictionary: Some(dictionary), ..Catalog::default() };
        }
    }

    pub(super) fn class(&mut self, tx: Tx, name: &'static ClassName) -> Answer<Class> {
        if let Some(Some(known)) = self.classes.get(name.number as usize)
            && ptr::eq(known.name, name)
        {
            return Ok(*known);
        }
        // SAFETY: it is a constant of generated code.
        let text = unsafe { string(name.name, "class") }?;
        let def = tx.dictionary().class_by_name(text).ok_or_else(|| missing(text))?;
        let has_layout = Offsets::digest(tx.dictionary(), def) == name.layout;
        Ok(*slot(&mut self.classes, name.number).insert(Class { name, def, has_layout }))
    }

    #[inline(always)]
    pub(super) fn index(&mut self, tx: Tx, name: &'static IndexName) -> Answer<&Index> {
        let at = name.number as usize;
        if matches!(self.indexes.get(at), Some(Some(known)) if ptr::eq(known.name, name)) {
            return Ok(self.indexes[at].as_ref().expect("it has matched"));
        }
        self.learn(tx, name)
    }

    #[cold]
    fn learn(&mut self, tx: Tx, name: &'static IndexName) -> Answer<&Index> {
        // SAFETY: it is a constant of generated code.
        let (class, text) = (self.class(tx, name.of)?, unsafe { string(name.name, "index") }?);
        let def = class.def.index(text).ok_or_else(|| missing(text))?;
        let (first, _) = tx.dictionary().part_type(def, &def.parts[0]);
        let is_plain = matches!(first, Type::Signed(_) | Type::Unsigned(_) | Type::Autoid);
        let is_by_element = tx.dictionary().is_by_element(def);
        let lookup = tx.lookup(&class.def.name, text)?;
        let index = Index { name, def, class, lookup, is_plain, is_by_element };
        Ok(slot(&mut self.indexes, name.number).insert(index))
    }
}

impl FieldName {
    #[inline]
    pub(super) fn among(&self, fields: &[FieldDef], has_layout: bool) -> Answer<usize> {
        if has_layout && (self.position as usize) < fields.len() {
            return Ok(self.position as usize);
        }
        // SAFETY: it is a constant of generated code.
        let name = unsafe { string(self.name, "field") }?;
        fields.iter().position(|field| field.name == name).ok_or_else(|| missing(name))
    }
}

fn slot<T>(all: &mut Vec<Option<T>>, number: u32) -> &mut Option<T> {
    all.resize_with(all.len().max(number as usize + 1), || None);
    &mut all[number as usize]
}

fn missing(name: &str) -> Failure {
    refused(E_UNSUPPORTED, format_args!("the database has no `{name}`"))
        .advise("Rebuild the application with the database's schema")
}
