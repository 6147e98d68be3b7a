//! Declarations to a dictionary: everything that is wrong with them, or the dictionary.
//!
//! Every invariant that the dictionary's module lists is established here. After an error the check
//! goes on with the declarations that can still be judged; names that may belong to a declaration
//! lost to a syntax error are not complained about.

use std::collections::HashSet;

use super::error::{Errors, did_you_mean};
use super::marks::Mark;
use super::past::past;
use super::shape::check_shapes;
use super::syntax::*;
use super::types::{Names, Types};
use super::{indexes, rules};
use crate::change::past::{Kind, Past, Scope};
use crate::clustering::Clustering;
use crate::derived::Derivation;
use crate::{
    ClassDef, ClassId, Dictionary, EnumDef, EnumId, EventDef, EventKind, FieldDef, FieldId,
    IndexForm, StructDef, StructId, TextType, Type,
};

/// The most classes, and the most structs and enums, of a dictionary.
pub(crate) const MAX_DECLARATIONS: usize = 65_536;
/// The most fields of a class or struct, and the most members of an enum.
pub(crate) const MAX_FIELDS: usize = 4_096;
/// The most indexes of a class.
pub(crate) const MAX_INDEXES: usize = 256;
/// The most events of a class.
pub(crate) const MAX_EVENTS: usize = 256;
/// The most parts of an index key.
pub(crate) const MAX_PARTS: usize = 16;
/// The most bytes of a name.
pub(crate) const MAX_NAME_BYTES: usize = 255;

/// The structs, checked and as written.
pub(super) struct Structs<'a> {
    pub(super) checked: &'a [StructDef],
    pub(super) written: &'a [StructSyntax],
}

/// The dictionary of the declarations; none if there are errors.
pub(crate) fn dictionary(
    declarations: &Declarations,
    errors: &mut Errors<'_>,
) -> Option<Dictionary> {
    let name = database_name(declarations, errors);
    check_limits(declarations, errors);
    if errors.are_enough() {
        return None;
    }
    let names = Names::collect(declarations, errors);
    let enums: Vec<EnumDef> = declarations
        .enums
        .iter()
        .enumerate()
        .map(|(number, declared)| enumeration(EnumId(number as u32), declared, errors))
        .collect();
    let mut types = Types { names: &names, enums: &enums, errors };
    let structs: Vec<StructDef> = declarations
        .structs
        .iter()
        .enumerate()
        .map(|(number, declared)| structure(StructId(number as u32), declared, &mut types))
        .collect();
    let checked = Structs { checked: &structs, written: &declarations.structs };
    let mut classes: Vec<ClassDef> = Vec::with_capacity(declarations.classes.len());
    let mut derivations = Vec::new();
    for (number, declared) in declarations.classes.iter().enumerate() {
        let mut types = Types { names: &names, enums: &enums, errors };
        classes.push(class(
            ClassId(number as u32),
            declared,
            &checked,
            &mut types,
            &mut derivations,
        ));
    }
    check_shapes(declarations, &structs, &classes, errors);
    let past = past(declarations, structs.iter().any(StructDef::is_mark), errors);
    for (class, written) in classes.iter_mut().zip(&declarations.classes) {
        mark_numeric(class, written, &past, errors);
    }
    let clustered = declarations.classes.iter().map(|class| clustered_index(class, errors));
    let clustering = Clustering(clustered.collect());
    if !errors.is_empty() {
        return None;
    }
    let mut dictionary = Dictionary::assemble(name?, enums, structs, classes);
    mark_text_types(&mut dictionary, &declarations.classes, &names, errors);
    dictionary.derive(&derivations);
    dictionary.past = past;
    dictionary.clustering = clustering;
    dictionary.rules = rules::numbered(&declarations.classes, &dictionary);
    indexes::add_suffixes(&declarations.classes, &mut dictionary, errors);
    errors.is_empty().then_some(dictionary)
}

fn database_name(declarations: &Declarations, errors: &mut Errors<'_>) -> Option<String> {
    for again in declarations.databases.iter().skip(1) {
        errors.add(&again.span, "a schema can declare only one database");
    }
    let first = declarations.databases.first();
    if first.is_none() && !declarations.incomplete {
        let message = "the database has no name".to_owned();
        errors.push(&(0..0), message, vec!["`declare database <name>;`".to_owned()], None);
    }
    first.map(|name| name.text.clone())
}

fn check_limits(declarations: &Declarations, errors: &mut Errors<'_>) {
    let too_many = |what: &str| format!("more than {MAX_DECLARATIONS} {what}");
    if let Some(declared) = declarations.enums.get(MAX_DECLARATIONS) {
        errors.add(&declared.name.span, too_many("enums"));
    }
    if let Some(declared) = declarations.structs.get(MAX_DECLARATIONS) {
        errors.add(&declared.name.span, too_many("structs"));
    }
    if let Some(declared) = declarations.classes.get(MAX_DECLARATIONS) {
        errors.add(&declared.name.span, too_many("classes"));
    }
    let databases = declarations.databases.iter();
    let declared = databases
        .chain(declarations.enums.iter().map(|declared| &declared.name))
        .chain(declarations.structs.iter().map(|declared| &declared.name))
        .chain(declarations.classes.iter().map(|declared| &declared.name));
    for name in declared {
        check_name(name, errors);
    }
}

fn check_name(name: &Name, errors: &mut Errors<'_>) {
    if name.text.len() > MAX_NAME_BYTES && !name.is_quoted {
        errors.add(&name.span, format!("the name is longer than {MAX_NAME_BYTES} bytes"));
    }
}

fn enumeration(id: EnumId, syntax: &EnumSyntax, errors: &mut Errors<'_>) -> EnumDef {
    if syntax.members.is_empty() {
        errors.add(&syntax.name.span, format!("enum `{}` has no member", syntax.name.text));
    }
    if let Some((member, _)) = syntax.members.get(MAX_FIELDS) {
        errors.add(&member.span, format!("more than {MAX_FIELDS} members"));
    }
    let mut members = Vec::with_capacity(syntax.members.len().max(1));
    let mut names = HashSet::new();
    let mut numbers = HashSet::new();
    let mut next: i128 = 0;
    for (name, number) in &syntax.members {
        check_name(name, errors);
        let span = number.as_ref().map_or(&name.span, |number| &number.span);
        let value = number.as_ref().map_or(next, |number| number.value);
        if name.text == "null" {
            errors.add(&name.span, "`null` is a reserved word");
        }
        if !names.insert(name.text.as_str()) {
            errors.add(&name.span, format!("member `{}` is declared twice", name.text));
        }
        match i32::try_from(value) {
            Err(_) => errors.add(span, format!("{value} does not fit a signed 32-bit integer")),
            Ok(_) if !numbers.insert(value) => {
                errors.add(span, format!("two members have the number {value}"));
            }
            Ok(value) => members.push((name.text.clone(), value)),
        }
        next = value + 1;
    }
    EnumDef { id, name: syntax.name.text.clone(), members }
}

fn structure(id: StructId, syntax: &StructSyntax, types: &mut Types<'_, '_, '_>) -> StructDef {
    if syntax.fields.is_empty() && syntax.complete {
        let message = format!("struct `{}` has no field", syntax.name.text);
        types.errors.add(&syntax.name.span, message);
    }
    let fields = fields(&syntax.fields, false, types);
    StructDef { id, name: syntax.name.text.clone(), fields }
}

fn fields(syntax: &[FieldSyntax], in_class: bool, types: &mut Types<'_, '_, '_>) -> Vec<FieldDef> {
    if let Some(field) = syntax.get(MAX_FIELDS) {
        types.errors.add(&field.name.span, format!("more than {MAX_FIELDS} fields"));
    }
    let mut names = HashSet::new();
    let mut fields = Vec::with_capacity(syntax.len());
    for field in syntax.iter().take(MAX_FIELDS) {
        check_name(&field.name, types.errors);
        if !names.insert(field.name.text.as_str()) {
            let message = format!("field `{}` is declared twice", field.name.text);
            types.errors.add(&field.name.span, message);
        }
        fields.push(types.field(field, in_class));
    }
    fields
}

fn class(
    id: ClassId,
    syntax: &ClassSyntax,
    structs: &Structs<'_>,
    types: &mut Types<'_, '_, '_>,
    derivations: &mut Vec<Derivation>,
) -> ClassDef {
    if syntax.fields.is_empty() && syntax.complete {
        let message = format!("class `{}` has no field", syntax.name.text);
        types.errors.add(&syntax.name.span, message);
    }
    let mut class = ClassDef {
        id,
        name: syntax.name.text.clone(),
        local: syntax.local,
        fields: fields(&syntax.fields, true, types),
        indexes: Vec::with_capacity(syntax.indexes.len()),
        autoid: None,
        list: syntax.list,
        events: Vec::new(),
    };
    let errors = &mut *types.errors;
    for (number, (field, written)) in class.fields.iter().zip(&syntax.fields).enumerate() {
        if field.ty == Type::Autoid {
            if class.autoid.is_some() {
                errors.add(&written.name.span, "a class can have only one autoid");
            } else {
                class.autoid = Some(FieldId(number as u32));
            }
        }
    }
    check_index_names(syntax, errors);
    for index in syntax.indexes.iter().take(MAX_INDEXES) {
        if let Some((index, derivation)) = indexes::index(index, (syntax, &class), structs, errors)
        {
            derivations.push(derivation);
            class.indexes.push(index);
        }
    }
    events(syntax, &mut class, errors);
    rules::check(syntax, &class, errors);
    class
}

fn check_index_names(syntax: &ClassSyntax, errors: &mut Errors<'_>) {
    if let Some(index) = syntax.indexes.get(MAX_INDEXES) {
        errors.add(&index.name.span, format!("more than {MAX_INDEXES} indexes"));
    }
    let fields: HashSet<&str> = syntax
        .fields
        .iter()
        .filter(|field| !field.name.is_quoted)
        .map(|field| &*field.name.text)
        .collect();
    let mut names = HashSet::new();
    for index in &syntax.indexes {
        let name = index.name.text.as_str();
        check_name(&index.name, errors);
        if fields.contains(name) && !index.name.is_quoted {
            errors.add(&index.name.span, format!("`{name}` is already the name of a field"));
        } else if !names.insert(name) {
            errors.add(&index.name.span, format!("index `{name}` is declared twice"));
        }
    }
}

/// The position of the index by which the class is clustered. `inclusive` does not count: programs
/// of the first release have that word, and clustering needs more room for large transactions.
fn clustered_index(class: &ClassSyntax, errors: &mut Errors<'_>) -> Option<usize> {
    let mut first: Option<usize> = None;
    for (position, index) in class.indexes.iter().enumerate() {
        let Some(span) = &index.clustered else { continue };
        if !index.tree {
            let message = "a hash index has no order, so it cannot be `clustered`";
            let hint = "use `tree` instead of `hash`, or remove `clustered`";
            errors.add_with_hint(span, message, Some(hint.to_owned()));
        } else if let Some(first) = first {
            let (class, first) = (&class.name.text, &class.indexes[first].name.text);
            let message = format!("class `{class}` is already clustered by `{first}`");
            let hint = "keep `clustered` only on the index that is scanned most";
            errors.add_with_hint(span, message, Some(hint.to_owned()));
        } else {
            first = Some(position);
        }
    }
    first
}

fn events(syntax: &ClassSyntax, class: &mut ClassDef, errors: &mut Errors<'_>) {
    if let Some(event) = syntax.events.get(MAX_EVENTS) {
        errors.add(&event.name.span, format!("more than {MAX_EVENTS} events"));
    }
    let mut names = HashSet::new();
    for event in syntax.events.iter().take(MAX_EVENTS) {
        check_name(&event.name, errors);
        if !names.insert(event.name.text.as_str()) {
            errors.add(&event.name.span, format!("event `{}` is declared twice", event.name.text));
        }
        let kind = match &event.kind {
            EventKindSyntax::New => EventKind::New,
            EventKindSyntax::Update => EventKind::Update,
            EventKindSyntax::Delete => EventKind::Delete,
            EventKindSyntax::Field(field) => match class.field(&field.text) {
                Some((id, _)) => EventKind::Field(id),
                None => {
                    if syntax.complete {
                        let names = class.fields.iter().map(|field| field.name.as_str());
                        let hint = did_you_mean(&field.text, names);
                        let message =
                            format!("class `{}` has no field `{}`", class.name, field.text);
                        errors.add_with_hint(&field.span, message, hint);
                    }
                    continue;
                }
            },
        };
        class.events.push(EventDef { name: event.name.text.clone(), kind });
    }
}

/// Gives each `double<numeric>` its mark.
fn mark_numeric(class: &mut ClassDef, syntax: &ClassSyntax, past: &Past, errors: &mut Errors<'_>) {
    for (at, field) in syntax.fields.iter().enumerate().filter(|(_, field)| field.ty.is_numeric()) {
        let was = past.was((Scope::Class(class.id.0 as usize), Kind::Field, at));
        let mark = Mark::Numeric(was.last().unwrap_or(&field.name.text)).event();
        if class.events.len() >= MAX_EVENTS || mark.name.len() > MAX_NAME_BYTES {
            let message = "cannot use `double<numeric>`: the field's name is too long, or the \
                           class has too many events (each such field counts as one). Use `double`";
            errors.add(&field.name.span, message);
        } else if class.events.iter().all(|event| event.name != mark.name) {
            class.events.push(mark);
        }
    }
}

/// Gives each `uuid` and `decimal` its mark.
fn mark_text_types(
    dictionary: &mut Dictionary,
    classes: &[ClassSyntax],
    names: &Names<'_>,
    errors: &mut Errors<'_>,
) {
    for (layout, class) in dictionary.layouts.iter_mut().zip(classes) {
        for (slot, field) in layout.slots.iter_mut().zip(&class.fields) {
            slot.text_type = names.text_type(&field.ty);
            if slot.text_type != Some(TextType::Decimal) {
                continue;
            }
            let compares_text = |index: &&IndexSyntax| {
                let mut parts = index.parts.iter().filter(|it| it.path[0].text == field.name.text);
                parts.any(|part| part.nocase.is_some() || index.form != IndexForm::Values)
            };
            for index in class.indexes.iter().filter(compares_text) {
                let message =
                    format!("`{}` is a decimal, which has no text to search", field.name.text);
                let hint = "use a `tree` or `hash` without `nocase`".to_owned();
                errors.add_with_hint(&index.name.span, message, Some(hint));
            }
        }
    }
}
