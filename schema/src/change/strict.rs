//! Strict changes: those that releases before 0.4 would refuse, or carry out differently.
//!
//! * A field becomes required, if no record has null there.
//! * An index ceases to be unique.
//! * Nullable text becomes a `uuid` or `decimal`, and an empty text becomes null instead of zero.
//! * A field gets its first name back, and a new field takes the name that it had until then.
//!
//! Only `schema apply` makes the first two, because an older schema would ask for the same. Each
//! leaves a tombstone, so that older files do not undo it and older workers still start.
//!
//! The logged text of a strict change has `declare strict_conversion`, which older releases cannot
//! parse. So they never convert it their way, and the changes that they logged keep their meaning.

use std::borrow::Cow;

use super::applied::PlanOptions;
use super::editor::Editor;
use super::indexes::IndexPairs;
use super::past::{Kind, Scope};
use super::rules::Of;
use crate::ddl::marks;
use crate::{ClassDef, Dictionary, FieldId};

impl Dictionary {
    /// True if a change to this dictionary may make fields required, and turns an empty text into
    /// null where a nullable field becomes a `uuid` or `decimal`. It is no part of the stored form.
    #[doc(hidden)]
    pub fn is_strict(&self) -> bool {
        self.past.is_strict
    }

    /// True if a change to this dictionary drops a class, a field or a member.
    #[doc(hidden)]
    pub fn has_drops(&self) -> bool {
        !self.past.dropped.is_empty()
    }

    /// This dictionary, marked as strict if that matters for a change of `data` to it.
    #[doc(hidden)]
    #[must_use]
    pub fn strict_for(mut self, data: &Dictionary) -> Dictionary {
        let data = data.as_stored();
        let words = self.by_first_names(&data);
        let converts = words.classes.iter().any(|class| {
            let Some(old) = data.namesake(class) else { return false };
            converted((&data, old), (&words, class)).any(|at| class.fields[at].nullable)
        });
        self.past.is_strict |= converts;
        self
    }

    /// This program's dictionary, in which each field may be null that may be so in `data`. Both
    /// are in the words of the data.
    pub(super) fn as_nullable_as(&self, data: &Dictionary) -> Cow<'_, Dictionary> {
        let (mut editor, mut is_changed) = (self.edit(), false);
        for (class, written) in self.classes.iter().zip(&mut editor.schema.classes) {
            for at in data.namesake(class).into_iter().flat_map(|old| required(old, class)) {
                written.fields[at].nullable = true;
                is_changed = true;
            }
        }
        let lenient = is_changed.then(|| editor.finish().ok()).flatten();
        lenient.map_or(Cow::Borrowed(self), Cow::Owned)
    }

    /// This dictionary of an older program, without the `nullable` and `unique` that `schema apply`
    /// has taken from `data`. `words` is this dictionary in the words of the data.
    pub(super) fn without_withdrawn(&self, words: &Self, data: &Self) -> Cow<'_, Dictionary> {
        let labels = data.labels();
        if !labels.keys().any(marks::is_withdrawal) {
            return Cow::Borrowed(self);
        }
        let (mut editor, mut is_changed) = (self.edit(), false);
        for (class, written) in words.classes.iter().zip(&mut editor.schema.classes) {
            let Some(found) = data.namesake(class) else { continue };
            let is_withdrawn = |name| labels.contains_key(&marks::withdrawal(&found.name, name));
            for at in required(class, found).filter(|at| is_withdrawn(&found.fields[*at].name)) {
                let own = class.field(&found.fields[at].name).expect("both have it").0;
                written.fields[own.0 as usize].nullable = false;
                is_changed = true;
            }
            for (own, at) in IndexPairs::new((data, found), (words, class)).all() {
                let index = &found.indexes[at];
                if class.indexes[own].unique && !index.unique && is_withdrawn(&index.name) {
                    written.indexes[own].unique = false;
                    is_changed = true;
                }
            }
        }
        let less = is_changed.then(|| editor.finish().ok()).flatten();
        let with_user = |less| Cow::Owned(Dictionary { user: self.user.clone(), ..less });
        less.map_or(Cow::Borrowed(self), with_user)
    }

    /// Takes from `joined`, in its editor, the `nullable` and `unique` that `schema` no longer has.
    /// Returns a warning for each, and for each field of this data that is converted.
    pub(super) fn tighten(
        &self,
        editor: &mut Editor<'_>,
        joined: &Dictionary,
        (schema, words): (&Dictionary, &Dictionary),
        options: &PlanOptions,
    ) -> Vec<String> {
        let mut warnings = Vec::new();
        for class in words.classes.iter().filter(|class| !class.local) {
            let (Some(old), Some(now)) = (self.namesake(class), joined.namesake(class)) else {
                continue;
            };
            let name = |kind, at| schema.full_name((Scope::Class(class.id.0 as usize), kind, at));
            for at in converted((self, old), (words, class)) {
                warnings.push(format!(
                    "older processes can then write only a {} to {}",
                    words.text_type(class.id, FieldId(at as u32)).map_or("", |it| it.word()),
                    name(Kind::Field, at)
                ));
            }
            for at in required(old, class) {
                let (first, name) = (&class.fields[at].name, name(Kind::Field, at));
                let own = now.field(first).expect("the joint class has all fields").0.0 as usize;
                let thing = (class.name.clone(), first.clone());
                if editor.labels().contains_key(&marks::loosening(&thing)) {
                    editor.schema.classes[now.id.0 as usize].fields[own].default = None;
                    warnings.push(format!("{name} stays nullable for a version that drops it"));
                    continue;
                } else if options.with_nulls.contains(&thing) {
                    continue;
                } else if options.is_lenient {
                    warnings.push(format!("{name} stays nullable"));
                    continue;
                }
                editor.schema.classes[now.id.0 as usize].fields[own].nullable = false;
                withdraw(editor, class, first);
                warnings.push(format!(
                    "{name} becomes required, so older processes can no longer store null there"
                ));
            }
            for (own, at) in IndexPairs::new((joined, now), (words, class)).all() {
                let name = name(Kind::Index, own);
                if class.indexes[own].unique || !now.indexes[at].unique {
                    continue;
                } else if options.is_lenient || joined.needs_unique(now, at) {
                    warnings.push(format!("{name} stays unique"));
                    continue;
                }
                editor.schema.classes[now.id.0 as usize].indexes[at].unique = false;
                withdraw(editor, class, &now.indexes[at].name);
                warnings.push(format!(
                    "{name} is no longer unique, also for older processes that rely on that"
                ));
            }
        }
        warnings
    }

    /// True if another index ends with the key of this one, which must then stay unique.
    fn needs_unique(&self, class: &ClassDef, index: usize) -> bool {
        let [part] = &class.indexes[index].parts[..] else { return false };
        class.indexes.iter().any(|other| self.key_suffix(other) == Some(part.path[0]))
    }
}

fn withdraw(editor: &mut Editor<'_>, class: &ClassDef, member: &str) {
    editor.labels().insert(marks::withdrawal(&class.name, member), String::new());
    editor.schema.is_strict = true;
}

/// The positions of the fields that are required in `new`, and nullable in `old`.
fn required<'c>(old: &'c ClassDef, new: &'c ClassDef) -> impl Iterator<Item = usize> + 'c {
    (0..new.fields.len()).filter(|at| {
        let field = &new.fields[*at];
        !field.accepts_null() && old.field(&field.name).is_some_and(|(_, old)| old.nullable)
    })
}

/// The positions of the fields that are a `uuid` or `decimal` in `new`, and plain text in `old`.
fn converted<'c>((data, old): Of<'c>, (of, new): Of<'c>) -> impl Iterator<Item = usize> + 'c {
    let typed = of.text_types(new.id).enumerate().filter(|(_, text_type)| text_type.is_some());
    typed.map(|(at, _)| at).filter(move |at| {
        let before = old.field(&new.fields[*at].name);
        before.is_some_and(|(id, _)| data.text_type(old.id, id).is_none())
    })
}
