//! The checks of one index: the paths of its parts, and what its form asks of their types.

use std::ops::Range;

use super::check::{MAX_PARTS, Structs};
use super::error::{Errors, did_you_mean};
use super::syntax::*;
use super::types::is_broken;
use crate::derived::Derivation;
use crate::{
    ClassDef, Dictionary, FieldId, IndexDef, IndexForm, IndexId, IndexKind, IndexPart,
    MAX_INDEXED_ELEMENTS, Type,
};

/// A part whose path was followed.
struct Found<'a> {
    written: &'a PartSyntax,
    path: Vec<FieldId>,
    /// The type of its last field.
    ty: &'a Type,
    /// The vector or array on the way, and the length of the path up to and with it.
    list: Option<(&'a Type, usize)>,
}

/// A place, a message and a hint.
type Fault = (Range<usize>, String, &'static str);

/// Makes a tree of eXtremeDB's `patricia` of an integer: no such key is the prefix of another.
pub(super) fn resolve_tries(class: &mut ClassSyntax, structs: &[StructSyntax]) {
    for at in std::mem::take(&mut class.tries) {
        let [part] = &class.indexes[at].parts[..] else { continue };
        let Some(field) = part.fields(&class.fields, structs).last() else { continue };
        let word = field.ty.name.text.trim_end_matches(['1', '2', '4', '8']);
        if matches!(word, "signed" | "unsigned" | "int" | "uint") && !field.is_list() {
            class.indexes[at].form = IndexForm::Values;
        }
    }
}

/// An index; none if a part of it could not be made out, which was reported where it had to be.
pub(super) fn index(
    syntax: &IndexSyntax,
    class: (&ClassSyntax, &ClassDef),
    structs: &Structs<'_>,
    errors: &mut Errors<'_>,
) -> Option<(IndexDef, Derivation)> {
    if let Some(part) = syntax.parts.get(MAX_PARTS) {
        errors.add(&part.span(), format!("more than {MAX_PARTS} parts"));
        return None;
    }
    let mut parts: Vec<Found<'_>> = Vec::with_capacity(syntax.parts.len());
    for written in &syntax.parts {
        if let (Some(span), false) = (&written.descending, syntax.tree) {
            errors.add(span, "a hash index has no order, so it cannot use `desc`");
        }
        let Some(found) = follow(written, class, structs, errors) else { continue };
        // `tree<name nocase, name>` orders the texts that differ only in case.
        let is_alike = |part: &Found<'_>| part.written.nocase.is_some() == written.nocase.is_some();
        if parts.iter().any(|part| part.path == found.path && is_alike(part)) {
            errors.add(&written.span(), format!("`{}` is in the key twice", written.text()));
        }
        parts.push(found);
    }
    if parts.len() < syntax.parts.len() {
        return None;
    }
    let report =
        |(span, message, hint): Fault| errors.add_with_hint(&span, message, Some(hint.into()));
    let derivation = derivation(syntax, &parts).map_err(report).ok()?;
    let part =
        |it: Found<'_>| IndexPart { path: it.path, descending: it.written.descending.is_some() };
    let index = IndexDef {
        // The dictionary numbers indexes when it is put together.
        id: IndexId(0),
        class: class.1.id,
        name: syntax.name.text.clone(),
        kind: if syntax.tree { IndexKind::Tree } else { IndexKind::Hash },
        unique: syntax.unique,
        parts: parts.into_iter().map(part).collect(),
    };
    Some((index, derivation))
}

/// Gives the indexes their suffixes. A suffix that comes from no text goes silently once it no
/// longer fits: it is hidden, so it must not hinder a change of its field or index.
pub(super) fn add_suffixes(classes: &[ClassSyntax], to: &mut Dictionary, errors: &mut Errors<'_>) {
    let indexes = classes.iter().flat_map(|class| class.indexes.iter().map(move |it| (class, it)));
    for (id, (class, index)) in (0..).map(IndexId).zip(indexes) {
        let Some(Name { text, span, .. }) = &index.suffix else { continue };
        let names = || class.fields.iter().map(|field| field.name.text.as_str());
        let field = names().position(|name| name == text);
        let (message, hint) = match field.map(|at| to.set_suffix(id, FieldId(at as u32))) {
            Some(Ok(())) => continue,
            _ if *span == NOWHERE => continue,
            Some(Err(why)) => (why.to_owned(), Some(format!("remove `then {text}`"))),
            None => {
                let message = format!("class `{}` has no field `{text}`", class.name.text);
                (message, did_you_mean(text, names()))
            }
        };
        errors.add_with_hint(span, message, hint);
    }
}

fn follow<'a>(
    part: &'a PartSyntax,
    (class_syntax, class): (&ClassSyntax, &'a ClassDef),
    structs: &Structs<'a>,
    errors: &mut Errors<'_>,
) -> Option<Found<'a>> {
    let (mut kind, mut owner, mut fields) = ("class", &class.name, &class.fields);
    let mut complete = class_syntax.complete;
    let (mut path, mut list) = (Vec::with_capacity(part.path.len()), None);
    for name in &part.path {
        let Some(position) = fields.iter().position(|field| field.name == name.text) else {
            if complete {
                let hint = did_you_mean(&name.text, fields.iter().map(|field| field.name.as_str()));
                let message = format!("{kind} `{owner}` has no field `{}`", name.text);
                errors.add_with_hint(&name.span, message, hint);
            }
            return None;
        };
        path.push(FieldId(position as u32));
        let ty = &fields[position].ty;
        if is_broken(ty) {
            return None;
        }
        if let Some(item) = ty.item()
            && (list.replace((ty, path.len())).is_some() || item.item().is_some())
        {
            let message = "a key cannot use a vector or array that is nested in another";
            let hint = "keep the inner elements in one vector, or in a class of their own";
            errors.add_with_hint(&name.span, message, Some(hint.to_owned()));
            return None;
        }
        match (ty.item().unwrap_or(ty), path.len() == part.path.len()) {
            (Type::Struct(id), false) => {
                let inner = &structs.checked[id.0 as usize];
                (kind, owner, fields) = ("struct", &inner.name, &inner.fields);
                complete = structs.written[id.0 as usize].complete;
                continue;
            }
            (Type::Struct(id), true) => {
                let hint = structs.checked[id.0 as usize].fields.first().map(|field| {
                    format!("name a field of it, such as `{}.{}`", part.text(), field.name)
                });
                errors.add_with_hint(&name.span, "a struct cannot be part of a key", hint);
            }
            (Type::Blob, _) => errors.add(&name.span, "a blob cannot be part of a key"),
            (_, true) => return Some(Found { written: part, path, ty, list }),
            (_, false) => {
                errors.add(
                    &name.span,
                    format!("`{}` is not a struct, so it has no fields", name.text),
                );
            }
        }
        break;
    }
    None
}

impl Found<'_> {
    fn fault<T>(&self, what: &str, hint: &'static str) -> Result<T, Fault> {
        Err((self.written.span(), format!("`{}` {what}", self.written.text()), hint))
    }

    /// The type of its field, unless that stands inside a vector or array.
    fn single(&self) -> Option<&Type> {
        self.list.is_none_or(|(_, depth)| depth == self.path.len()).then_some(self.ty)
    }
}

fn derivation(syntax: &IndexSyntax, parts: &[Found<'_>]) -> Result<Derivation, Fault> {
    let mut derivation = Derivation { form: syntax.form, ..Derivation::default() };
    for (at, part) in parts.iter().enumerate().filter(|(_, part)| part.written.nocase.is_some()) {
        if !matches!(part.ty.item().unwrap_or(part.ty), Type::Char(_) | Type::String) {
            return part.fault("is not text, so it cannot be `nocase`", "remove `nocase`");
        }
        derivation.nocase |= 1 << at;
    }
    match syntax.form {
        IndexForm::Values => elements(syntax, parts, &mut derivation)?,
        IndexForm::Prefix => prefix(parts)?,
        IndexForm::Spatial => spatial(syntax, parts)?,
    }
    Ok(derivation)
}

fn elements(syntax: &IndexSyntax, parts: &[Found<'_>], to: &mut Derivation) -> Result<(), Fault> {
    let mut first = None;
    for (at, part) in parts.iter().enumerate() {
        let Some((ty, depth)) = part.list else { continue };
        if *first.get_or_insert(&part.path[..depth]) != &part.path[..depth] {
            let hint = "index each one separately, or combine them into one vector of structs";
            return part.fault("is a second vector or array in this key", hint);
        }
        if matches!(ty, Type::Array(_, count) if *count as usize > MAX_INDEXED_ELEMENTS) {
            let what =
                format!("has more than the {MAX_INDEXED_ELEMENTS} elements that an index accepts");
            return part.fault(&what, "keep the elements in a class of their own");
        }
        if let Some(span) = &syntax.clustered {
            let message = "an index on the elements of a vector or array cannot be `clustered`";
            return Err((span.clone(), message.to_owned(), "remove `clustered`"));
        }
        to.elements |= 1 << at;
        to.depth = depth;
    }
    Ok(())
}

fn prefix(parts: &[Found<'_>]) -> Result<(), Fault> {
    const HINT: &str = "a prefix index ends with text, `binary` or `vector<boolean>`, or with an \
                        address and its number of bits, as in `prefix<addr, bits>`";
    let (last, before) = parts.split_last().expect("an index has a part");
    let are_booleans = last.single().and_then(Type::item) == Some(&Type::Boolean);
    if let Some(part) =
        if are_booleans { before } else { parts }.iter().find(|it| it.list.is_some())
    {
        let hint = "use a `tree`, which has a key for each element";
        return part.fault("has many values, but a prefix index has only one key per record", hint);
    }
    let searched = match (last.ty, before.last()) {
        (Type::Char(_) | Type::String | Type::Binary(_) | Type::Vector(_) | Type::Array(..), _) => {
            1
        }
        (Type::Signed(_) | Type::Unsigned(_), Some(address)) => match address.ty {
            Type::Unsigned(_) | Type::Binary(_) => 2,
            _ => {
                return address
                    .fault("is not an address, which must be `unsigned` or `binary`", HINT);
            }
        },
        _ => return last.fault("cannot be searched by prefix", HINT),
    };
    ascending(&parts[parts.len() - searched..], "is searched by prefix, so it cannot be `desc`")
}

fn spatial(syntax: &IndexSyntax, parts: &[Found<'_>]) -> Result<(), Fault> {
    const HINT: &str = "write `spatial<x, y>` or `spatial<x0, y0, x1, y1>`, or name an array of \
                        such numbers. Compare further dimensions in the application";
    let mut count = parts.len();
    for part in parts {
        let ty = match part.single() {
            Some(Type::Array(item, length)) if parts.len() == 1 => {
                count = *length as usize;
                Some(&**item)
            }
            ty => ty,
        };
        if !matches!(ty, Some(Type::Signed(_) | Type::Unsigned(_) | Type::Float | Type::Double)) {
            return part.fault(
                "is not a coordinate, which must be a single integer, `float` or `double`",
                HINT,
            );
        }
    }
    if count != 2 && count != 4 {
        let message = format!("a spatial index must have 2 or 4 coordinates, not {count}");
        return Err((parts[0].written.span(), message, HINT));
    }
    if syntax.unique {
        let hint = "remove `unique`, and add a `unique hash` of the coordinates";
        return Err((
            syntax.name.span.clone(),
            "a spatial index cannot be unique".to_owned(),
            hint,
        ));
    }
    ascending(parts, "is a coordinate, so it cannot be `desc`")
}

fn ascending(parts: &[Found<'_>], what: &str) -> Result<(), Fault> {
    let descending = parts.iter().find(|part| part.written.descending.is_some());
    descending.map_or(Ok(()), |part| part.fault(what, "remove `desc`"))
}
