//! Programs that are neither newer nor older than the data: each of the two declares something that
//! the other lacks.
//!
//! This happens when two releases come from the same older one, and when an older program brings an
//! index of its own. The data can have the declarations of both. But a missing field beside a new
//! one can also be the same field under another name, and a program that forgot to say so would
//! find its records without their values. So the caller that joins the two has to know more than
//! this module: that the data once had the schema of their common release
//! ([`Dictionary::common_with`]).
//!
//! All dictionaries here are in the words of the data.

use super::diff::holds;
use super::past::{Kind, Scope};
use crate::{ClassDef, Dictionary, FieldDef, FieldId};

impl Dictionary {
    /// This dictionary with all that a program declares which is neither newer nor older. None if
    /// one of the two could not work with that: a field that only the other one knows has no
    /// initial value, or the two contradict each other.
    ///
    /// ```
    /// # mod quorate { pub use quorate_schema::{self as schema, *}; }
    /// use quorate::Dictionary;
    ///
    /// let parse = |members: &str| {
    ///     Dictionary::parse(&format!("declare database d; class A {{ signed<4> x; {members} }};"))
    /// };
    /// let (data, program) = (parse("nullable date seen;")?, parse("tree<x> by_x;")?);
    /// let both = parse("nullable date seen; tree<x> by_x;")?;
    /// assert_eq!(data.with_branch(&program), Some(both));
    /// assert_eq!(parse("date seen;")?.with_branch(&program), None);
    /// # Ok::<(), quorate::SchemaErrors>(())
    /// ```
    #[doc(hidden)]
    pub fn with_branch(&self, program: &Dictionary) -> Option<Dictionary> {
        let can_lack = |of: &Dictionary, other: &Dictionary| {
            of.owners_in(other)
                .all(|owner| owner.left_out(other).all(|field| of.has_initial_value(field)))
        };
        let can_join = can_lack(self, program) && can_lack(program, self);
        let join = if self.has_only_changes_beside(program) {
            Dictionary::with_newer
        } else {
            Dictionary::with_older
        };
        let joined = can_join.then(|| join(self, program))??;
        joined.serves(program).then_some(joined)
    }

    /// True if the data was changed while it was open (`changed`), and the program lacks no other
    /// classes and fields than those changes made. Without them it would be a newer program.
    fn has_only_changes_beside(&self, program: &Dictionary) -> bool {
        let is_added = |owner: &Owner<'_>, field: &FieldDef| match owner.own {
            Scope::Class(at) => field.is_placeholder() || self.classes[at].keeps(&field.name),
            _ => field.is_placeholder(),
        };
        let has_only_added =
            |owner: Owner<'_>| owner.left_out(program).all(|field| is_added(&owner, field));
        self.is_changed()
            && self.classes_without(program).all(|class| class.keeps(""))
            && self.owners_in(program).all(has_only_added)
    }

    /// True if a declaration that only the program has may be a renamed form of one that only this
    /// dictionary has.
    #[doc(hidden)]
    pub fn may_be_renamed_in(&self, program: &Dictionary) -> bool {
        let is_field = program.owners_in(self).any(|owner| {
            let same = self.owners_in(program).find(|own| own.name == owner.name);
            let missing: Vec<&FieldDef> =
                same.iter().flat_map(|own| own.left_out(program)).collect();
            owner.left_out(self).any(|new| {
                missing.iter().any(|old| {
                    holds((program, new), (self, old)) || holds((self, old), (program, new))
                })
            })
        });
        let is_class = |new: &ClassDef| {
            self.classes_without(program).any(|old| {
                old.fields.iter().all(|old| {
                    let same = new.fields.iter().find(|new| new.name == old.name);
                    same.is_some_and(|new| holds((program, new), (self, old)))
                })
            })
        };
        is_field || program.classes_without(self).any(is_class)
    }

    /// The candidates for the release from which this program's dictionary and the data's both
    /// come: this dictionary without the declarations that the data got since. Data keeps its
    /// fields and indexes in the order in which they were added. So a field behind one that the
    /// program lacks is newer than that release; any number of the indexes can be.
    ///
    /// ```
    /// # mod quorate { pub use quorate_schema::{self as schema, *}; }
    /// use quorate::Dictionary;
    ///
    /// let parse = |members: &str| {
    ///     Dictionary::parse(&format!("declare database d; class A {{ signed<4> x; {members} }};"))
    /// };
    /// let data = parse("date seen = 0; hash<x> by_x;")?;
    /// let program = parse("date left = 0; hash<x> by_x;")?;
    /// assert!(program.common_with(&data).contains(&parse("")?));
    /// # Ok::<(), quorate::SchemaErrors>(())
    /// ```
    #[doc(hidden)]
    pub fn common_with(&self, data: &Dictionary) -> Vec<Dictionary> {
        let mut before = data.clone();
        let mut newer = Vec::new();
        newer.extend(self.classes_without(data).map(|class| (Scope::Top, &class.name)));
        for owner in self.owners_in(data) {
            newer.extend(owner.left_out(data).map(|field| (owner.there, &field.name)));
        }
        for (at, found) in data.enums.iter().enumerate() {
            let same = self.enums.iter().find(|declared| declared.name == found.name);
            let members = same.iter().flat_map(|declared| &declared.members);
            let new = members.filter(|(name, _)| found.number(name).is_none());
            newer.extend(new.map(|(name, _)| (Scope::Enum(at), name)));
        }
        let mut grown = Vec::new();
        for owner in data.owners_in(self) {
            let Some(first) = owner.left_out(self).next() else { continue };
            for (at, field) in owner.fields.iter().enumerate() {
                if at >= owner.fields.iter().position(|one| one.name == first.name).unwrap_or(0) {
                    newer.push((owner.own, &field.name));
                    // Nothing has that name.
                    before.name_mut((owner.own, Kind::Field, at)).clear();
                }
            }
            grown.extend(match owner.own {
                Scope::Class(at) => Some(at),
                _ => None,
            });
        }
        for (scope, name) in newer {
            before.past.dropped.entry(scope).or_default().push(vec![name.clone()]);
        }
        let most = grown.iter().map(|at| data.classes[*at].indexes.len()).max().unwrap_or(0);
        let with_indexes = |count: usize| {
            let mut before = before.clone();
            grown.iter().for_each(|at| before.classes[*at].indexes.truncate(count));
            // A rule is no older than its field and its tree.
            for (class, rules) in before.classes.iter().zip(&mut before.rules) {
                let had = |field: FieldId, index| {
                    !class.fields[field.0 as usize].name.is_empty()
                        && class.indexes.iter().any(|it| it.id == index)
                };
                rules.expires.take_if(|rule| !had(rule.field, rule.index));
                rules.keep.take_if(|rule| !had(rule.field, rule.index));
            }
            self.reduced_to(&[&before]).as_ref().unwrap_or(self).as_stored().into_owned()
        };
        (0..=most).map(with_indexes).collect()
    }

    /// The classes whose records are kept, and that `other` neither declares nor drops.
    fn classes_without<'d>(&'d self, other: &'d Dictionary) -> impl Iterator<Item = &'d ClassDef> {
        self.classes.iter().filter(|class| {
            !class.local
                && other.class_by_name(&class.name).is_none()
                && !other.past.drops(Scope::Top, &class.name)
        })
    }

    /// The classes and structs that `other` has, too.
    fn owners_in<'d>(&'d self, other: &'d Dictionary) -> impl Iterator<Item = Owner<'d>> {
        let classes = self.classes.iter().filter_map(|class| {
            let there = other.class_by_name(&class.name)?;
            Some(Owner {
                name: &class.name,
                fields: &class.fields,
                own: Scope::Class(class.id.0 as usize),
                there: Scope::Class(there.id.0 as usize),
                declared: &there.fields,
            })
        });
        let structs = self.structs.iter().enumerate().filter_map(|(own, one)| {
            let there = other.structs.iter().position(|there| there.name == one.name)?;
            Some(Owner {
                name: &one.name,
                fields: &one.fields,
                own: Scope::Struct(own),
                there: Scope::Struct(there),
                declared: &other.structs[there].fields,
            })
        });
        classes.chain(structs)
    }
}

/// A class or struct that two dictionaries have: the one to which it belongs, and another.
struct Owner<'d> {
    name: &'d str,
    fields: &'d [FieldDef],
    own: Scope,
    /// Its place in the other dictionary.
    there: Scope,
    /// Its fields in the other dictionary.
    declared: &'d [FieldDef],
}

impl<'d> Owner<'d> {
    /// The fields that the other dictionary neither declares nor drops.
    fn left_out(&self, other: &'d Dictionary) -> impl Iterator<Item = &'d FieldDef> {
        let (there, declared) = (self.there, self.declared);
        self.fields.iter().filter(move |field| {
            !declared.iter().any(|one| one.name == field.name)
                && !other.past.drops(there, &field.name)
        })
    }
}
