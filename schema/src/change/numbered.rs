//! A new dictionary with the numbers of an older one.
//!
//! A running program remembers numbers: a class in a handle, the position of a field. They keep
//! their meaning across a schema change, and placeholders hold those of dropped things.

use std::collections::BTreeSet;

use super::past::{Kind, Scope};
use crate::ddl::marks::{placeholder_class_field, placeholder_field};
use crate::ddl::syntax::{ClassSyntax, FieldSyntax, Name};
use crate::dictionary::{position_by, starts_with};
use crate::{ClassDef, Dictionary, FieldDef, MAX_DDL_BYTES};

impl Dictionary {
    /// The same declarations with the numbers of an older dictionary: its classes, enums and
    /// structs come first, in its order, and so do the fields of each. None if a name is used for
    /// something else, or the text is too long.
    #[doc(hidden)]
    pub fn numbered_like(&self, older: &Dictionary) -> Option<Dictionary> {
        if self.past.is_empty() && self.only_appends_to(older) {
            return (self.to_ddl().len() <= MAX_DDL_BYTES).then(|| self.clone());
        }
        let stored = self.as_stored();
        let mut editor = stored.edit();
        let schema = &mut editor.schema;
        for (at, declared) in schema.structs.iter_mut().enumerate() {
            let before = older.structs.iter().find(|before| before.name == declared.name.text);
            let before = before.map_or(&[][..], |before| &before.fields);
            self.order_fields(Scope::Struct(at), &mut declared.fields, before);
        }
        for (at, class) in schema.classes.iter_mut().enumerate() {
            let before = older.namesake(&stored.classes[at]);
            let before = before.map_or(&[][..], |before| &before.fields);
            self.order_fields(Scope::Class(at), &mut class.fields, before);
        }
        for gone in older.classes.iter().filter(|old| self.namesake(old).is_none()) {
            let fields = vec![self.field_syntax(&placeholder_class_field())];
            let placeholder = ClassSyntax::new(Name::new(&gone.name), true);
            schema.classes.push(ClassSyntax { fields, ..placeholder });
        }
        order(&mut schema.enums, &older.enums, |own, old| own.name.text == old.name);
        order(&mut schema.structs, &older.structs, |own, old| own.name.text == old.name);
        order(&mut schema.classes, &older.classes, |own, old| own.name.text == old.name);
        let mut numbered = editor.finish().ok()?;
        numbered.past.is_strict = self.past.is_strict;
        // The checks would refuse the drop of a class beside its placeholder.
        for (scope, dropped) in &self.past.dropped {
            let scope = numbered.same_scope(self, *scope)?;
            numbered.past.dropped.insert(scope, dropped.clone());
        }
        Some(numbered)
    }

    /// The stored form of this dictionary, with a `drop` for all that `older` has and it lacks. A
    /// copy that follows a schema change needs these, and the stored text no longer names them.
    #[doc(hidden)]
    #[must_use]
    pub fn dropping_the_rest_of(&self, older: &Dictionary) -> Dictionary {
        let new = self.as_stored();
        let older = older.as_stored();
        let kept: BTreeSet<_> = new.places().map(|(at, name)| (at.0, at.1, name)).collect();
        let is_live = |at: usize| !new.classes[at].is_placeholder();
        let mut dropping = Dictionary::clone(&new);
        for ((old_scope, kind, at), name) in older.places() {
            let Some(scope) = new.same_scope(&older, old_scope) else { continue };
            let is_dropped = match (scope, kind) {
                (_, Kind::Class) => {
                    let class = &older.classes[at];
                    !class.local && new.namesake(class).is_none_or(ClassDef::is_placeholder)
                }
                (Scope::Class(class), _) if !is_live(class) => false,
                (_, Kind::Field | Kind::Member) => !kept.contains(&(scope, kind, name)),
                _ => false,
            };
            if is_dropped {
                dropping.past.dropped.entry(scope).or_default().push(vec![name.to_owned()]);
            }
        }
        dropping
    }

    /// True if each class and field of `older` has its number here, or a placeholder.
    #[doc(hidden)]
    pub fn keeps_numbers_of(&self, older: &Dictionary) -> bool {
        starts_with(&self.as_stored().classes, &older.as_stored().classes, |own, old| {
            let is_same =
                |own: &FieldDef, old: &FieldDef| own.name == old.name || own.is_placeholder();
            own.name == old.name
                && (own.is_placeholder()
                    || old.is_placeholder()
                    || starts_with(&own.fields, &old.fields, is_same))
        })
    }

    /// True if each class, enum, struct and field of `older` has the same name and number here.
    pub(crate) fn only_appends_to(&self, older: &Dictionary) -> bool {
        let fields = |own: &[FieldDef], old: &[FieldDef]| {
            starts_with(own, old, |own, old| own.name == old.name)
        };
        starts_with(&self.enums, &older.enums, |own, old| own.name == old.name)
            && starts_with(&self.structs, &older.structs, |own, old| {
                own.name == old.name && fields(&own.fields, &old.fields)
            })
            && starts_with(&self.classes, &older.classes, |own, old| {
                own.name == old.name && fields(&own.fields, &old.fields)
            })
    }

    /// Puts fields into the order of those `before`, with a placeholder for each dropped one.
    fn order_fields(&self, scope: Scope, fields: &mut Vec<FieldSyntax>, before: &[FieldDef]) {
        let is_here = |name: &str| fields.iter().any(|field| field.name.text == name);
        let is_named = |name: &str| is_here(name) || before.iter().any(|old| old.name == name);
        let dropped = before.iter().enumerate();
        let dropped =
            dropped.filter(|(_, old)| self.past.drops(scope, &old.name) && !is_here(&old.name));
        let mut placed: Vec<(usize, FieldSyntax)> = dropped
            .map(|(at, old)| (at, self.field_syntax(&placeholder_field(&old.name, is_named))))
            .collect();
        for (at, field) in fields.drain(..).enumerate() {
            let place = position_by(before, at, |old| old.name == field.name.text);
            placed.push((place.unwrap_or(usize::MAX), field));
        }
        placed.sort_by_key(|(place, _)| *place);
        fields.extend(placed.into_iter().map(|(_, field)| field));
    }
}

/// Puts declarations into the order of the older ones; then come those that are new.
fn order<T, O>(declared: &mut Vec<T>, older: &[O], is_same: impl Fn(&T, &O) -> bool) {
    let mut all: Vec<(usize, T)> = declared.drain(..).enumerate().collect();
    let place = |(at, one): &(usize, T)| position_by(older, *at, |old| is_same(one, old));
    all.sort_by_cached_key(|one| place(one).unwrap_or(usize::MAX));
    declared.extend(all.into_iter().map(|(_, one)| one));
}
