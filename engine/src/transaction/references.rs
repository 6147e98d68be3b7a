//! References in the values that a transaction writes: finding them, and checking their targets.

use std::borrow::Borrow;
use std::collections::BTreeSet;

use quorate_schema::{ClassDef, ClassId, FieldDef, Patch, PatchWhat, Reference, Type, Value};

use super::Transaction;
use crate::certify::Ages;
use crate::digest::{membership_point, record_point};
use crate::{Error, Handle};

/// Something that a transaction relies on at any isolation.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Dependency {
    /// This committed record is neither updated nor deleted.
    Record(Handle),
    /// This class neither gains nor loses a record.
    Members(ClassId),
}

impl Dependency {
    /// Its point. A record is also noted in `ages`.
    pub(super) fn point(self, ages: &mut Ages) -> u64 {
        match self {
            Dependency::Record(Handle { class, id, creation }) => {
                ages.note(class, creation);
                record_point(class, id)
            }
            Dependency::Members(class) => membership_point(class),
        }
    }
}

impl Transaction<'_> {
    /// True if a value of this type can hold references.
    pub(super) fn may_refer(&self, ty: &Type) -> bool {
        match ty {
            Type::Ref(_) => true,
            Type::Vector(item) | Type::Array(item, _) => self.may_refer(item),
            Type::Struct(id) => {
                let fields = &self.dictionary().structs()[id.0 as usize].fields;
                fields.iter().any(|field| self.may_refer(&field.ty))
            }
            _ => false,
        }
    }

    /// The values that have a null reference in a list, by position, with [`Handle::NOTHING`] in
    /// place of the null. Programs, and the defaults of arrays, may write null there.
    pub(super) fn without_nulls_in_lists<'v, V: Borrow<Value> + 'v>(
        &self,
        values: impl Iterator<Item = (&'v Type, &'v V)>,
    ) -> Vec<(usize, Value)> {
        let changed = values.enumerate().filter_map(|(position, (ty, value))| {
            let value = self.without_nulls(ty, value.borrow())?;
            Some((position, value))
        });
        changed.collect()
    }

    /// None if the value can stay.
    fn without_nulls(&self, ty: &Type, value: &Value) -> Option<Value> {
        let changed: Vec<(usize, Value)> = match (ty, value) {
            (Type::Vector(item) | Type::Array(item, _), Value::List(values)) => {
                if !self.may_refer(item) {
                    return None;
                }
                let is_reference = matches!(**item, Type::Ref(_));
                let without = |value: &Value| match value {
                    Value::Null if is_reference => Some(Value::Ref(Handle::NOTHING)),
                    value => self.without_nulls(item, value),
                };
                let items = values.iter().enumerate();
                items.filter_map(|(at, value)| Some((at, without(value)?))).collect()
            }
            (Type::Struct(id), Value::Struct(values)) => {
                let fields = &self.dictionary().structs()[id.0 as usize].fields;
                self.without_nulls_in_lists(fields.iter().map(|field| &field.ty).zip(values))
            }
            _ => return None,
        };
        if changed.is_empty() {
            return None;
        }
        let mut value = value.clone();
        if let Value::List(values) | Value::Struct(values) = &mut value {
            changed.into_iter().for_each(|(at, changed)| values[at] = changed);
        }
        Some(value)
    }

    pub(super) fn new_targets<V: Borrow<Value>>(
        &self,
        class: &ClassDef,
        values: &[V],
    ) -> Result<Vec<Dependency>, Error> {
        let mut records = Vec::new();
        let refer = |(field, _): &(&FieldDef, &V)| self.may_refer(&field.ty);
        for (field, value) in class.fields.iter().zip(values).filter(refer) {
            records.extend(self.new_targets_of(&field.ty, value.borrow(), &[])?);
        }
        Ok(records)
    }

    /// The committed records that `value` refers to and `known` does not. A new reference to a
    /// missing record is refused.
    pub(super) fn new_targets_of(
        &self,
        ty: &Type,
        value: &Value,
        known: &[Value],
    ) -> Result<Vec<Dependency>, Error> {
        let mut targets = BTreeSet::new();
        self.references(ty, value, false, &mut targets);
        let mut old = BTreeSet::new();
        known.iter().for_each(|value| self.references(ty, value, false, &mut old));
        let mut records = Vec::new();
        for (class, reference) in targets.difference(&old) {
            let target = Handle::from_reference(*class, *reference);
            let class = self.class_of(target)?;
            if self.image(class, target).is_none() {
                self.note_sought(target, false);
                return Err(Error::Gone(target));
            }
            if !target.is_provisional() {
                records.push(Dependency::Record(target));
                if class.local && self.is_certified() {
                    self.state.borrow_mut().reads.local_targets.push(Dependency::Record(target));
                }
            }
        }
        Ok(records)
    }

    /// The records that `value` refers to. A list item may be [`Handle::NOTHING`]; a field uses
    /// null instead.
    fn references(
        &self,
        ty: &Type,
        value: &Value,
        in_list: bool,
        into: &mut BTreeSet<(ClassId, Reference)>,
    ) {
        match (ty, value) {
            (Type::Ref(_), Value::Ref(reference)) if in_list && *reference == Handle::NOTHING => {}
            (Type::Ref(class), Value::Ref(reference)) => {
                into.insert((*class, *reference));
            }
            (Type::Vector(item) | Type::Array(item, _), Value::List(values)) => {
                values.iter().for_each(|value| self.references(item, value, true, into));
            }
            (Type::Struct(id), Value::Struct(values)) => {
                let fields = &self.dictionary().structs()[id.0 as usize].fields;
                for (field, value) in fields.iter().zip(values) {
                    self.references(&field.ty, value, false, into);
                }
            }
            _ => {}
        }
    }
}

/// The numbers of the new records that a record with these patches refers to.
pub(super) fn new_targets(patches: &[Patch]) -> Vec<u64> {
    let target = |patch: &Patch| match patch.what {
        PatchWhat::RecordId(number) => Some(number),
        _ => None,
    };
    patches.iter().filter_map(target).collect()
}

/// `value` without references to `target`.
pub(super) fn without(value: Value, target: Reference, in_list: bool) -> Value {
    match value {
        Value::Ref(reference) if reference == target && in_list => Value::Ref(Handle::NOTHING),
        Value::Ref(reference) if reference == target => Value::Null,
        Value::Struct(values) => {
            Value::Struct(values.into_iter().map(|value| without(value, target, false)).collect())
        }
        Value::List(values) => {
            Value::List(values.into_iter().map(|value| without(value, target, true)).collect())
        }
        other => other,
    }
}
