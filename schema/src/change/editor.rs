//! The editor: the one way in which a dictionary becomes another.
//!
//! It holds declarations that refer to each other by name, so they can be added, removed and moved
//! freely. `finish` checks and numbers them as the parser does for a text. The public methods serve
//! changes of an open database; the other modules of `change` work on the declarations directly.
//!
//! A new thing may have any name. If the stored text cannot say that name, or the data has used it
//! before, the thing gets another first name, and its own as a label (`past`).

use std::mem::take;
use std::slice::from_ref;
use std::time::Duration;

use super::drops::Things;
use super::past::{Kind, Scope};
use crate::ddl::marks::{self, Labels, Mark};
use crate::ddl::names::first_name;
use crate::ddl::syntax::*;
use crate::ddl::{Errors, check, rules};
use crate::expiry::{RuleKind, nanos, nanos_of};
use crate::{Dictionary, FieldDef, IndexForm, MAX_DDL_BYTES, TextType};

/// Changes of a dictionary that are not checked yet. Made by [`Dictionary::edit`].
///
/// Names are exact, also in case. A mistake, such as a class that does not exist, is reported by
/// [`Editor::finish`].
#[derive(Clone, Debug)]
#[must_use = "`finish` returns the changed dictionary"]
pub struct Editor<'d> {
    from: &'d Dictionary,
    pub(super) schema: Declarations,
    /// None while they are those of `from`.
    labels: Option<Labels>,
    mistakes: Vec<String>,
}

/// A tree, prefix or spatial index for [`Editor::add_index`]. A tree of a vector is by element.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct NewIndex {
    /// Its name.
    pub name: String,
    /// The fields of its key, each with true if greater values come first.
    pub parts: Vec<(String, bool)>,
    /// True if no two records may have equal keys.
    pub unique: bool,
    /// What it is searched by.
    pub form: IndexForm,
    /// The positions of the parts that are `nocase`.
    pub nocase: Vec<usize>,
}

impl NewIndex {
    /// The index with these values of its fields.
    pub fn new(name: impl Into<String>, parts: Vec<(String, bool)>, unique: bool) -> NewIndex {
        NewIndex { name: name.into(), parts, unique, form: IndexForm::Values, nocase: Vec::new() }
    }

    /// The same as a `prefix` or `spatial` index.
    #[must_use]
    pub fn with_form(self, form: IndexForm) -> NewIndex {
        NewIndex { form, ..self }
    }

    /// The same with `nocase` on the part at this position.
    #[must_use]
    pub fn with_nocase(mut self, part: usize) -> NewIndex {
        self.nocase.push(part);
        self
    }
}

/// The mistakes of an [`Editor`]. No dictionary was made.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{}", mistakes.join("; "))]
#[non_exhaustive]
pub struct EditError {
    /// A sentence for each; at least one.
    pub mistakes: Vec<String>,
}

impl Dictionary {
    /// Begins a changed copy of this dictionary, as `Database::change_schema` takes one.
    ///
    /// ```
    /// # mod quorate { pub use quorate_schema::{self as schema, *}; }
    /// use quorate::Dictionary;
    /// use quorate::schema::{FieldDef, Type};
    ///
    /// let current = Dictionary::parse("declare database shop; class Item { string name; };")?;
    /// let name = "Unit Price".to_owned();
    /// let price = FieldDef { name, ty: Type::Double, nullable: true, default: None };
    /// let next = current.edit().add_field("Item", &price).rename_class("Item", "Ware").finish()?;
    /// assert!(next.class_by_name("Ware").is_some_and(|ware| ware.field("Unit Price").is_some()));
    /// assert!(current.diff(&next).is_applicable());
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    pub fn edit(&self) -> Editor<'_> {
        let mut editor = Editor::new(self, self.syntax());
        let schema = &mut editor.schema;
        schema.is_strict = self.past.is_strict;
        for (&(scope, kind, at), was) in &self.past.was {
            let name = match (scope, kind) {
                (Scope::Class(class), Kind::Index) => &mut schema.classes[class].indexes[at].name,
                (Scope::Class(class), _) => &mut schema.classes[class].fields[at].name,
                (Scope::Struct(declared), _) => &mut schema.structs[declared].fields[at].name,
                (Scope::Enum(declared), _) => &mut schema.enums[declared].members[at].0,
                (Scope::Top, Kind::Enum) => &mut schema.enums[at].name,
                (Scope::Top, Kind::Struct) => &mut schema.structs[at].name,
                (Scope::Top, _) => &mut schema.classes[at].name,
            };
            *name = Name::that_was(&name.text, was);
        }
        for (scope, all) in &self.past.dropped {
            let dropped = match *scope {
                Scope::Top => &mut schema.dropped,
                Scope::Class(at) => &mut schema.classes[at].dropped,
                Scope::Struct(at) => &mut schema.structs[at].dropped,
                Scope::Enum(at) => &mut schema.enums[at].dropped,
            };
            dropped.extend(all.iter().map(|names| Name::that_was(&names[0], &names[1..])));
        }
        for (class, clustered) in schema.classes.iter_mut().zip(&self.clustering.0) {
            if let Some(at) = *clustered {
                class.indexes[at].clustered = Some(NOWHERE);
            }
        }
        editor
    }
}

impl<'d> Editor<'d> {
    /// An editor of these declarations. New fields have the types of `from`.
    pub(super) fn new(from: &'d Dictionary, schema: Declarations) -> Editor<'d> {
        Editor { from, schema, labels: None, mistakes: Vec::new() }
    }

    /// Adds a replicated class without indexes. The types of the fields are those of the dictionary
    /// that is edited.
    pub fn add_class(mut self, name: &str, fields: &[FieldDef]) -> Self {
        let fields = fields.iter().map(|field| self.from.field_syntax(field)).collect();
        self.push_class(ClassSyntax { fields, ..ClassSyntax::new(Name::new(name), false) });
        self
    }

    /// Drops a class with all its records.
    pub fn drop_class(self, class: &str) -> Self {
        self.in_class(class, |editor, at| {
            let class = editor.schema.classes.remove(at).name;
            editor.labels().retain(|(owner, _), _| owner != class.first());
            editor.schema.dropped.push(Name::new(class.first()));
            Ok(())
        })
    }

    /// Renames a class. Its records and the references to them stay.
    pub fn rename_class(self, class: &str, new: &str) -> Self {
        self.in_class(class, |editor, at| {
            let name = &mut editor.schema.classes[at].name;
            let first = rename(name, new);
            editor.label((first, String::new()), new);
            editor.remove_placeholder(|name| name.text == new);
            let Declarations { classes, structs, .. } = &mut editor.schema;
            let of_classes = classes.iter_mut().flat_map(|class| &mut class.fields);
            let of_structs = structs.iter_mut().flat_map(|declared| &mut declared.fields);
            of_classes.chain(of_structs).for_each(|field| redirect(&mut field.ty, class, new));
            Ok(())
        })
    }

    /// Adds a field at the end of a class.
    pub fn add_field(self, class: &str, field: &FieldDef) -> Self {
        self.in_class(class, |editor, at| {
            editor.move_placeholder(at, &field.name);
            let name = editor.member_name(at, &field.name, Kind::Field);
            // A released node drops a field and leaves its mark.
            unmark(&mut editor.schema.classes[at], name.first());
            let field = FieldSyntax { name, ..editor.from.field_syntax(field) };
            editor.schema.classes[at].fields.push(field);
            Ok(())
        })
    }

    /// Makes a `double` a `double<numeric>`: see [`Dictionary::is_numeric`].
    pub fn make_numeric(self, class: &str, field: &str) -> Self {
        self.in_class(class, |editor, at| {
            let class = &mut editor.schema.classes[at];
            let at = field_position(class, field)?;
            if class.fields[at].ty.name.text != "double" {
                return Err(format!("`{field}` is not a `double`"));
            }
            class.fields[at].ty = TypeSyntax::of("double", TypeSyntax::named("numeric"));
            Ok(())
        })
    }

    /// Makes a `string` a `uuid` or `decimal`: see [`Dictionary::text_type`].
    pub fn set_text_type(self, class: &str, field: &str, text_type: TextType) -> Self {
        self.in_class(class, |editor, at| {
            let class = &mut editor.schema.classes[at];
            let at = field_position(class, field)?;
            if class.fields[at].ty.name.text != "string" {
                return Err(format!("`{field}` is not a `string`"));
            }
            class.fields[at].ty = TypeSyntax::named(text_type.word());
            Ok(())
        })
    }

    /// Drops a field with its values. No index, event or rule may use it.
    pub fn drop_field(self, class: &str, field: &str) -> Self {
        self.in_class(class, |editor, at| {
            let class = &mut editor.schema.classes[at];
            let field = class.fields.remove(field_position(class, field)?).name;
            unmark(class, field.first());
            class.dropped.push(Name::new(field.first()));
            editor.unlabel(at, &field);
            Ok(())
        })
    }

    /// Renames a field. Its values, indexes, events and rules stay.
    pub fn rename_field(self, class: &str, field: &str, new: &str) -> Self {
        self.in_class(class, |editor, at| {
            editor.move_placeholder(at, new);
            let class = &mut editor.schema.classes[at];
            let position = field_position(class, field)?;
            let first = rename(&mut class.fields[position].name, new);
            let parts = class.indexes.iter_mut().flat_map(|index| {
                index.parts.iter_mut().map(|part| &mut part.path[0]).chain(&mut index.suffix)
            });
            let events = class.events.iter_mut().filter_map(|event| match &mut event.kind {
                EventKindSyntax::Field(name) => Some(name),
                _ => None,
            });
            let uses = parts.chain(events);
            let uses = uses.chain(class.rules.iter_mut().map(|rule| &mut rule.field));
            uses.filter(|name| name.text == field).for_each(|name| *name = Name::new(new));
            let key = (class.name.first().to_owned(), first);
            editor.label(key, new);
            Ok(())
        })
    }

    /// Adds an index to a class.
    pub fn add_index(self, class: &str, index: &NewIndex) -> Self {
        self.in_class(class, |editor, at| {
            if index.parts.is_empty() {
                return Err(format!("index `{}` has no field", index.name));
            }
            if let Some(part) = index.nocase.iter().find(|part| **part >= index.parts.len()) {
                return Err(format!("index `{}` has no part {part} for `nocase`", index.name));
            }
            let part = |(at, (field, is_descending)): (usize, &(String, bool))| PartSyntax {
                descending: is_descending.then_some(NOWHERE),
                nocase: index.nocase.contains(&at).then_some(NOWHERE),
                ..PartSyntax::of(vec![Name::new(field)])
            };
            for part in &index.nocase {
                keep_matching_exact(&mut editor.schema.classes[at], &index.parts[*part].0);
            }
            let name = editor.member_name(at, &index.name, Kind::Index);
            let parts = index.parts.iter().enumerate().map(part).collect();
            let NewIndex { form, unique, .. } = *index;
            let index = IndexSyntax {
                name,
                tree: true,
                form,
                unique,
                clustered: None,
                parts,
                suffix: None,
            };
            editor.schema.classes[at].indexes.push(index);
            Ok(())
        })
    }

    /// Lets the keys of an index end with a field, unless that has a
    /// [refusal](Dictionary::suffix_refusal).
    #[doc(hidden)]
    pub fn set_key_suffix(self, class: &str, index: &str, field: &str) -> Self {
        self.in_class(class, |editor, at| {
            let class = &mut editor.schema.classes[at];
            let at = index_position(class, index)?;
            class.indexes[at].suffix = Some(Name::new(field));
            Ok(())
        })
    }

    /// Removes an index from a class. It must not be the only tree that a rule of expiry can use.
    pub fn drop_index(self, class: &str, index: &str) -> Self {
        self.in_class(class, |editor, at| {
            let class = &mut editor.schema.classes[at];
            let index = class.indexes.remove(index_position(class, index)?).name;
            editor.unlabel(at, &index);
            Ok(())
        })
    }

    /// Sets or removes `expires<field> after time`. The tree that a rule implies comes and goes
    /// with it.
    pub fn set_expires(self, class: &str, rule: Option<(&str, Duration)>) -> Self {
        self.set_rule(class, RuleKind::Expires, rule.map(|(field, after)| (field, nanos(after))))
    }

    /// Sets or removes `keep count by<field>`, as [`Editor::set_expires`] does.
    pub fn set_keep(self, class: &str, rule: Option<(&str, u64)>) -> Self {
        self.set_rule(class, RuleKind::Keep, rule)
    }

    fn set_rule(self, class: &str, kind: RuleKind, rule: Option<(&str, u64)>) -> Self {
        self.in_class(class, |editor, at| {
            let class = &mut editor.schema.classes[at];
            let before = class.rules.extract_if(.., |rule| rule.kind == kind).next();
            if let Some((field, limit)) = rule {
                if kind == RuleKind::Expires {
                    nanos_of(limit, "ns").map_err(|error| error.to_string())?;
                }
                class.rules.push(RuleSyntax { kind, field: Name::new(field), limit });
            }
            let is_unused = |field: &String| class.rules.iter().all(|it| it.field.text != *field);
            if let Some(field) = before.map(|rule| rule.field.text).filter(is_unused) {
                class.indexes.retain(|it| !(rules::is_implied(it) && it.ascends_by(&field)));
                class.fields.retain(|it| !(it.name.text == field && marks::is_hidden_name(&field)));
            }
            rules::note_lists(class, &editor.schema.structs);
            rules::imply(class);
            Ok(())
        })
    }

    /// Adds the classes, structs and enums of another dictionary, as new ones under their present
    /// names. Those that are here already, and equal, are passed over.
    pub fn add_all(mut self, other: &Dictionary) -> Self {
        let from = self.from;
        let is_new = |kind: Kind, at: usize| !from.has_declaration_of(other, kind, at);
        let added = other.syntax();
        for (at, declared) in added.enums.into_iter().enumerate() {
            if !other.enums[at].is_mark() && is_new(Kind::Enum, at) {
                self.schema.enums.push(declared);
            }
        }
        for (at, declared) in added.structs.into_iter().enumerate() {
            if !other.structs[at].is_mark() && is_new(Kind::Struct, at) {
                self.schema.structs.push(declared);
            }
        }
        for (class, mut written) in other.classes.iter().zip(added.classes) {
            if other.is_dropped_class(class) || !is_new(Kind::Class, class.id.0 as usize) {
                continue;
            }
            let events = other.declared_events(class);
            written.events = events.map(|event| event.syntax(&class.fields)).collect();
            written.fields = other.live_fields(class).map(|(_, f)| other.field_syntax(f)).collect();
            other.spell_text_types(class, &mut written.fields);
            self.push_class(written);
            for (_, field) in other.live_fields(class).filter(|f| other.is_numeric(class, f.0)) {
                self = self.make_numeric(&class.name, &field.name);
            }
        }
        self
    }

    /// The changed dictionary.
    ///
    /// # Errors
    ///
    /// The mistakes of the calls so far, or what [`Dictionary::parse`] would find wrong with the
    /// result.
    pub fn finish(self) -> Result<Dictionary, EditError> {
        if !self.mistakes.is_empty() {
            return Err(EditError { mistakes: self.mistakes });
        }
        let mut errors = Errors::new("");
        let checked = self.checked(&mut errors);
        errors.finish().map_err(|found| EditError {
            mistakes: found.errors().iter().map(|error| error.message.clone()).collect(),
        })?;
        Ok(checked.expect("without errors there is a dictionary"))
    }

    /// The dictionary, unless there are errors. Declarations that come from a text need its errors.
    pub(super) fn checked(mut self, errors: &mut Errors<'_>) -> Option<Dictionary> {
        self.store_labels();
        for class in &mut self.schema.classes {
            rules::note_lists(class, &self.schema.structs);
        }
        let checked = check(&self.schema, errors)?;
        if checked.to_ddl().len() > MAX_DDL_BYTES {
            errors.add(&NOWHERE, format!("the schema is longer than {MAX_DDL_BYTES} bytes"));
        }
        Some(checked)
    }

    /// Runs a change of the class with this name, which gets its position, and notes a mistake.
    fn in_class(
        mut self,
        name: &str,
        change: impl FnOnce(&mut Self, usize) -> Result<(), String>,
    ) -> Self {
        let found = self.schema.classes.iter().position(|class| class.name.text == name);
        let found = found.ok_or_else(|| format!("there is no class `{name}`"));
        if let Err(mistake) = found.and_then(|at| change(&mut self, at)) {
            self.mistakes.push(mistake);
        }
        self
    }

    /// Adds a class whose members have no first names yet.
    fn push_class(&mut self, mut class: ClassSyntax) {
        let text = class.name.text.clone();
        // A dropped class leaves its first name, and with it its number, to a new one.
        let unhindered = first_name(&text, Kind::Class, |_| false);
        self.remove_placeholder(|name| name.text == text || name.first() == unhindered);
        let first = first_name(&text, Kind::Class, |name| self.schema.uses(name));
        self.labels().retain(|(owner, _), _| *owner != first);
        class.name = self.named((first.clone(), String::new()), &text, first);
        let (fields, indexes) = (take(&mut class.fields), take(&mut class.indexes));
        let at = self.schema.classes.len();
        self.schema.classes.push(class);
        for mut field in fields {
            field.name = self.member_name(at, &field.name.text, Kind::Field);
            self.schema.classes[at].fields.push(field);
        }
        for mut index in indexes {
            index.name = self.member_name(at, &index.name.text, Kind::Index);
            self.schema.classes[at].indexes.push(index);
        }
    }

    /// Removes placeholders of classes whose names are in the way. `numbered` puts them back.
    fn remove_placeholder(&mut self, is_in_way: impl Fn(&Name) -> bool) {
        let from = self.from;
        let is_placeholder = |class: &ClassSyntax| {
            let found = from.class_by_name(&class.name.text);
            class.local && found.is_some_and(|found| from.is_dropped_class(found))
        };
        self.schema.classes.retain(|class| !(is_in_way(&class.name) && is_placeholder(class)));
    }

    /// Gives another name to the placeholder of a field, if it has this one.
    fn move_placeholder(&mut self, class: usize, name: &str) {
        let (from, class) = (self.from, &mut self.schema.classes[class]);
        let is_placeholder = from.class_by_name(&class.name.text).is_some_and(|found| {
            found.field(name).is_some() && from.live_fields(found).all(|(_, f)| f.name != name)
        });
        if let (true, Ok(at)) = (is_placeholder, field_position(class, name)) {
            let free = marks::free_field_name(name, |name| class.uses(name));
            rename(&mut class.fields[at].name, &free);
        }
    }

    fn member_name(&mut self, class: usize, text: &str, kind: Kind) -> Name {
        let class = &self.schema.classes[class];
        let first = first_name(text, kind, |name| class.uses(name));
        self.named((class.name.first().to_owned(), first.clone()), text, first)
    }

    /// The name of a new thing, which gets a label unless that is its first name.
    fn named(&mut self, key: (String, String), text: &str, first: String) -> Name {
        if first == text {
            self.labels().remove(&key);
            return Name::new(text);
        }
        self.label(key, text);
        Name::that_was(text, &[first])
    }

    fn label(&mut self, key: (String, String), label: &str) {
        if label.contains('\0') {
            self.mistakes.push(format!("the name {label:?} contains a NUL character"));
        }
        self.labels().insert(key, label.to_owned());
    }

    fn unlabel(&mut self, class: usize, member: &Name) {
        let key = (self.schema.classes[class].name.first().to_owned(), member.first().to_owned());
        self.labels().remove(&key);
    }

    pub(super) fn labels(&mut self) -> &mut Labels {
        self.labels.get_or_insert_with(|| self.from.labels())
    }

    /// A schema that never had a label gets no mark, and so has the text that releases give it.
    fn store_labels(&mut self) {
        let Some(mut labels) = self.labels.take() else { return };
        marks::forget_dropped(&mut labels, || first_names(&self.schema));
        let mark = marks::labels_struct(&labels, |name| self.schema.uses(name));
        let mark = self.from.struct_syntax(&mark);
        match self.from.structs.iter().position(|declared| declared.is_mark()) {
            Some(at) => self.schema.structs[at].fields = mark.fields,
            None if labels.is_empty() => {}
            None => self.schema.structs.push(mark),
        }
    }
}

/// The first name of each thing, with that of its owner.
fn first_names(schema: &Declarations) -> Things {
    let mut all = Things::new();
    let mut add = |owner: &Name, members: Vec<&Name>| {
        let members = members.into_iter().map(Name::first).chain([""]);
        all.extend(members.map(|member| (owner.first().to_owned(), member.to_owned())));
    };
    for class in &schema.classes {
        add(&class.name, class.fields.iter().map(|field| &field.name).collect());
    }
    for declared in &schema.structs {
        add(&declared.name, declared.fields.iter().map(|field| &field.name).collect());
    }
    for declared in &schema.enums {
        add(&declared.name, declared.members.iter().map(|(name, _)| name).collect());
    }
    all
}

fn field_position(class: &ClassSyntax, name: &str) -> Result<usize, String> {
    let found = class.fields.iter().position(|field| field.name.text == name);
    found.ok_or_else(|| format!("class `{}` has no field `{name}`", class.name.text))
}

fn index_position(class: &ClassSyntax, name: &str) -> Result<usize, String> {
    let found = class.indexes.iter().position(|index| index.name.text == name);
    found.ok_or_else(|| format!("class `{}` has no index `{name}`", class.name.text))
}

/// Gives a thing a new name, and returns its first one.
fn rename(name: &mut Name, new: &str) -> String {
    let first = name.first().to_owned();
    *name = if first == new { Name::new(new) } else { Name::that_was(new, from_ref(&first)) };
    first
}

/// Makes a reference to the class `old` one to `new`.
fn redirect(ty: &mut TypeSyntax, old: &str, new: &str) {
    match &mut ty.argument {
        Some(ArgumentSyntax::Type(class)) if ty.name.text == "ref" && class.name.text == old => {
            class.name = Name::new(new);
        }
        Some(ArgumentSyntax::Type(item)) => redirect(item, old, new),
        _ => {}
    }
}

/// Marks a list before it gets its first `nocase` index, so that the index changes no answer.
fn keep_matching_exact(class: &mut ClassSyntax, name: &str) {
    let Some(field) = class.fields.iter().find(|it| it.name.text == name && it.is_list()) else {
        return;
    };
    let mark = Mark::Exact(field.name.first()).event();
    let mut parts = class.indexes.iter().flat_map(|index| &index.parts);
    let is_folded = parts.any(|part| part.nocase.is_some() && part.path[0].text == name);
    if !is_folded && class.events.iter().all(|event| event.name.text != mark.name) {
        class.events.push(mark.syntax(&[]));
    }
}

/// Removes the mark that makes the field with this first name numeric.
fn unmark(class: &mut ClassSyntax, field: &str) {
    let mark = Mark::Numeric(field).event();
    class.events.retain(|event| event.name.text != mark.name);
}
