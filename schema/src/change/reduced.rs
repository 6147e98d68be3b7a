//! Removes from the data's dictionary the declarations that no program needs any more.
//!
//! In a cluster older programs work on for a while beside newer ones, so a declaration that a newer
//! one leaves out or drops stays for them. It goes once no program declares it: an index goes
//! silently, and a declaration that holds values goes only if one program drops it. Declarations
//! that `changed` has marked stay.

use std::collections::BTreeSet;

use super::editor::Editor;
use super::indexes::IndexPairs;
use super::past::Scope;
use super::rules;
use crate::ddl::syntax::{ClassSyntax, EventKindSyntax, FieldSyntax, IndexSyntax, Name};
use crate::{ClassDef, Dictionary, EnumDef, FieldDef, IndexDef, IndexKind, Type, Value};

impl Dictionary {
    /// This dictionary without the declarations that none of these programs needs: indexes and
    /// lists that none declares; and classes, fields and members of enums that none declares and
    /// one drops. An index stays unique, and in order, only if one of them wants it so. None if
    /// nothing goes.
    ///
    /// All dictionaries use the names of this one, which is the data's. The result drops each
    /// removed declaration, so [`Dictionary::diff`] allows the schema change.
    #[doc(hidden)]
    pub fn reduced_to(&self, programs: &[&Dictionary]) -> Option<Dictionary> {
        Reduction::new(self, programs).dictionary().filter(|reduced| reduced != self)
    }

    /// True if there is something here that `program` does not declare, and that could go one day:
    /// [`Dictionary::reduced_to`] is worth a question then.
    #[doc(hidden)]
    pub fn exceeds(&self, program: &Dictionary) -> bool {
        let has_more = |fields: &[FieldDef], declared: &[FieldDef]| {
            let is_declared = |field: &&FieldDef| declared.iter().any(|one| one.name == field.name);
            let is_left = |field: &&FieldDef| !field.is_placeholder();
            fields.iter().filter(is_left).any(|field| !is_declared(&field))
        };
        let classes = self.classes.iter().any(|class| match program.class_by_name(&class.name) {
            None => !class.local,
            Some(declared) => {
                let pairs = IndexPairs::new((self, class), (program, declared));
                has_more(&class.fields, &declared.fields)
                    || self
                        .rules_of(class.id)
                        .any(|it| program.rule(declared.id, it.kind) != Some(it))
                    || class.list && !declared.list
                    || pairs.equal().count() < class.indexes.len()
            }
        });
        let structs = program.structs.iter().any(|declared| {
            let found = self.structs.iter().find(|found| found.name == declared.name);
            found.is_some_and(|found| has_more(&found.fields, &declared.fields))
        });
        let enums = program.enums.iter().any(|declared| {
            let found = self.enums.iter().find(|found| found.name == declared.name);
            let is_new = |(name, _): &(String, i32)| declared.number(name).is_none();
            found.is_some_and(|found| found.members.iter().any(is_new))
        });
        classes || structs || enums
    }
}

struct Reduction<'d> {
    data: &'d Dictionary,
    programs: &'d [&'d Dictionary],
    /// The names of the classes that are gone.
    gone: BTreeSet<&'d str>,
}

impl<'d> Reduction<'d> {
    fn new(data: &'d Dictionary, programs: &'d [&'d Dictionary]) -> Self {
        let is_gone = |class: &&ClassDef| {
            let is_declared = programs.iter().any(|one| one.class_by_name(&class.name).is_some());
            let drops = |program: &&Dictionary| program.past.drops(Scope::Top, &class.name);
            !class.local && !is_declared && !class.keeps("") && programs.iter().any(drops)
        };
        let gone = data.classes.iter().filter(is_gone).map(|class| &*class.name).collect();
        let mut reduction = Reduction { data, programs, gone };
        while let Some(needed) = reduction.needed() {
            reduction.gone.remove(needed);
        }
        reduction
    }

    /// A class that is gone, and to which something refers that stays.
    fn needed(&self) -> Option<&'d str> {
        let kept = self.data.classes.iter().filter(|class| !self.gone.contains(&*class.name));
        let in_classes = kept.flat_map(|class| class.fields.iter().map(move |f| (class, f)));
        let in_classes = in_classes.filter(|(class, f)| !self.is_dropped(true, &class.name, f));
        let in_structs = self.data.structs.iter();
        let in_structs = in_structs.flat_map(|one| one.fields.iter().map(move |f| (one, f)));
        let in_structs = in_structs.filter(|(one, f)| !self.is_dropped(false, &one.name, f));
        let mut types = in_classes.map(|(_, f)| &f.ty).chain(in_structs.map(|(_, f)| &f.ty));
        types.find_map(|ty| {
            let name = &*self.data.classes[referred(ty)?].name;
            self.gone.get(name).copied()
        })
    }

    fn dictionary(&self) -> Option<Dictionary> {
        let (data, mut schema) = (self.data, self.data.syntax());
        for (declared, written) in data.enums.iter().zip(&mut schema.enums) {
            let gone =
                written.members.extract_if(.., |(name, _)| !self.has_member(declared, &name.text));
            written.dropped = gone.map(|(name, _)| name).collect();
        }
        for (declared, written) in data.structs.iter().zip(&mut schema.structs) {
            (written.fields, written.dropped) =
                self.fields(false, &declared.name, &declared.fields);
        }
        for (class, written) in data.classes.iter().zip(&mut schema.classes) {
            self.reduce(class, written);
        }
        let gone = schema.classes.extract_if(.., |class| self.gone.contains(&*class.name.text));
        schema.dropped = gone.map(|class| class.name).collect();
        Editor::new(data, schema).finish().ok()
    }

    /// True if a member stays.
    fn has_member(&self, declared: &EnumDef, name: &str) -> bool {
        let found = |program: &&'d Dictionary| {
            let at = program.enums.iter().position(|found| found.name == declared.name)?;
            Some((*program, at))
        };
        let mut programs = self.programs.iter().filter_map(found);
        let is_declared =
            |(program, at): (&Dictionary, usize)| program.enums[at].number(name).is_some();
        let is_dropped =
            |(program, at): (&Dictionary, usize)| program.past.drops(Scope::Enum(at), name);
        programs.clone().any(is_declared) || !programs.any(is_dropped)
    }

    fn reduce(&self, class: &ClassDef, written: &mut ClassSyntax) {
        let programs = self.programs.iter();
        let declared: Vec<(&Dictionary, &ClassDef)> = programs
            .filter_map(|program| Some((*program, program.class_by_name(&class.name)?)))
            .collect();
        (written.fields, written.dropped) = self.fields(true, &class.name, &class.fields);
        self.data.spell_text_types(class, &mut written.fields);
        let rules = rules::reduced((self.data, class), self.programs);
        written.rules = rules.iter().map(|rule| rule.syntax()).collect();
        let mut indexes = self.indexes(class, &declared);
        // A rule keeps its tree, also one that no program wants as a tree any more.
        for rule in rules {
            let is_served = indexes.iter().flatten().any(|index| index.ascends_by(rule.field));
            if let Some(at) = written.tree_of(rule.field).filter(|_| !is_served) {
                let unique = indexes[at].as_ref().is_some_and(|index| index.unique);
                let mut tree = IndexSyntax { unique, ..written.indexes[at].clone() };
                if indexes[at].is_none() {
                    tree.parts.truncate(1); // its other fields may be dropped
                }
                indexes[at] = Some(tree);
            }
        }
        written.indexes = indexes.into_iter().flatten().collect();
        // A change at run time may have added the list, which has no mark and costs nothing.
        written.list &= self.data.is_changed() || declared.iter().any(|(_, class)| class.list);
        written.events.retain(|event| match &event.kind {
            EventKindSyntax::Field(field) => {
                written.dropped.iter().all(|gone| gone.text != field.text)
            }
            _ => true,
        });
    }

    /// The fields of the class or struct with this name: those that stay, and those that go.
    fn fields(
        &self,
        is_class: bool,
        owner: &str,
        fields: &[FieldDef],
    ) -> (Vec<FieldSyntax>, Vec<Name>) {
        let (gone, kept): (Vec<_>, Vec<_>) =
            fields.iter().partition(|field| self.is_dropped(is_class, owner, field));
        let kept = kept.iter().map(|field| self.data.field_syntax(&self.with_kept_default(field)));
        (kept.collect(), gone.iter().map(|field| Name::new(&field.name)).collect())
    }

    /// The field with another default, if its own is a member that goes.
    fn with_kept_default(&self, field: &FieldDef) -> FieldDef {
        let mut kept = field.clone();
        if let (Type::Enum(id), Some(Value::Enum(number))) = (&field.ty, &field.default) {
            let declared = &self.data.enums[id.0 as usize];
            let is_kept = |name: &str| self.has_member(declared, name);
            if !declared.member(*number).is_some_and(is_kept) {
                let first = declared.members.iter().find(|(name, _)| is_kept(name));
                kept.default = first.map(|(_, number)| Value::Enum(*number));
            }
        }
        kept
    }

    fn is_dropped(&self, is_class: bool, owner: &str, field: &FieldDef) -> bool {
        let (mut is_declared, mut is_dropped) = (false, false);
        for program in self.programs {
            let found = if is_class {
                let found = program.classes.iter().position(|class| class.name == owner);
                found.map(|at| (Scope::Class(at), &program.classes[at].fields))
            } else {
                let found = program.structs.iter().position(|declared| declared.name == owner);
                found.map(|at| (Scope::Struct(at), &program.structs[at].fields))
            };
            let Some((scope, fields)) = found else { continue };
            is_declared |= fields.iter().any(|declared| declared.name == field.name);
            is_dropped |= program.past.drops(scope, &field.name);
        }
        let class = self.data.class_by_name(owner).filter(|_| is_class);
        let is_needed = |class: &ClassDef| {
            let rules = rules::reduced((self.data, class), self.programs);
            class.keeps(&field.name) || rules.iter().any(|rule| rule.field == field.name)
        };
        is_dropped && !is_declared && !class.is_some_and(is_needed)
    }

    /// Each index of the class as it stays; none for one that goes.
    fn indexes(
        &self,
        class: &ClassDef,
        programs: &[(&Dictionary, &ClassDef)],
    ) -> Vec<Option<IndexSyntax>> {
        let mut wanted: Vec<Vec<&IndexDef>> = vec![Vec::new(); class.indexes.len()];
        let mut suffixes = vec![None; class.indexes.len()];
        for (program, declared) in programs {
            let pairs = IndexPairs::new((self.data, class), (program, declared));
            for (own, found) in pairs.all() {
                wanted[found].push(&declared.indexes[own]);
                suffixes[found] = suffixes[found].or(program.suffix_name(&declared.indexes[own]));
            }
        }
        let reduced = |((index, wanted), suffix): ((&IndexDef, Vec<&IndexDef>), Option<&str>)| {
            if class.keeps(&index.name) {
                return Some(self.data.index_syntax(index));
            }
            let unique = index.unique && wanted.iter().any(|wanted| wanted.unique);
            let is_tree = wanted.iter().any(|wanted| wanted.kind == IndexKind::Tree);
            let mut reduced = IndexDef { unique, ..index.clone() };
            if !is_tree {
                reduced.kind = IndexKind::Hash;
                reduced.parts.iter_mut().for_each(|part| part.descending = false);
            }
            let mut syntax = self.data.index_syntax(&reduced);
            // While it was unique, it could not have the suffix that a program declares.
            if index.unique && !unique {
                syntax.suffix = suffix.map(Name::new);
            }
            (!wanted.is_empty()).then_some(syntax)
        };
        class.indexes.iter().zip(wanted).zip(suffixes).map(reduced).collect()
    }
}

/// The position of the class to which values of a type refer.
fn referred(ty: &Type) -> Option<usize> {
    match ty {
        Type::Ref(class) => Some(class.0 as usize),
        Type::Vector(item) | Type::Array(item, _) => referred(item),
        _ => None,
    }
}
