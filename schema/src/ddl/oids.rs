//! `oid;` in classes: the name that a program gives to each record.
//!
//! After `declare oid Key;` it stands for a field `Key oid` and an index of all that is in it,
//! `unique hash<oid.a, oid.b> by_oid`. After `declare auto_oid;` the database gives the names. An
//! autoid is that: so it stands for `autoid oid` and `unique hash<oid> by_oid`, and for nothing in
//! a class that has an autoid anyway.
//!
//! `ref name;` without a class is such a name of any record: a field of that struct, or `uint8`,
//! that may be null.

use std::ops::Range;

use super::check::MAX_PARTS;
use super::error::Errors;
use super::syntax::{
    ClassSyntax, Declarations, FieldSyntax, IndexSyntax, Name, PartSyntax, StructSyntax, TypeSyntax,
};

/// How deep structs in an oid may nest.
const MAX_DEPTH: usize = 8;

/// Puts fields and indexes in the place of each `oid;`.
pub(crate) fn resolve(declarations: &mut Declarations, errors: &mut Errors<'_>) {
    let Declarations { oids, structs, classes, has_auto_oid, incomplete, .. } = declarations;
    for again in oids.iter().skip(1) {
        errors.add(&again.span, "a schema can declare only one oid");
    }
    let named_by = match oids.first() {
        Some(declared) => Some(declared.text.as_str()),
        None => has_auto_oid.then_some("uint8"),
    };
    if let Some(ty) = named_by {
        let of_classes = classes.iter_mut().flat_map(|class| &mut class.fields);
        for field in of_classes.filter(|field| is_any_ref(&field.ty)) {
            field.ty.name.text = ty.to_owned();
            field.nullable = true;
        }
    }
    for class in classes {
        let Some(span) = class.oid.take() else { continue };
        if let Some(declared) = oids.first() {
            let mut parts = Vec::new();
            let path = vec![Name::at("oid", span.clone())];
            collect(&declared.text, &path, structs, &mut parts);
            if let Some(part) = parts.iter().find(|part| part.has_list) {
                errors.add(
                    &span,
                    format!("an oid must be a single key, but `{}` has many values", part.text()),
                );
            }
            add(class, &declared.text, parts, &span);
        } else if *has_auto_oid {
            if !class.fields.iter().any(|field| field.ty.name.text == "autoid") {
                let path = vec![Name::at("oid", span.clone())];
                add(class, "autoid", vec![PartSyntax::of(path)], &span);
            }
        } else if !*incomplete {
            let hint = "add that declaration, or use `autoid;` to number the records".to_owned();
            let message = "`oid` requires `declare oid <struct>;`";
            errors.add_with_hint(&span, message, Some(hint));
        }
    }
}

fn is_any_ref(ty: &TypeSyntax) -> bool {
    ty.name.text == "ref" && ty.argument.is_none()
}

fn add(class: &mut ClassSyntax, ty: &str, parts: Vec<PartSyntax>, span: &Range<usize>) {
    class.fields.push(FieldSyntax {
        name: Name::at("oid", span.clone()),
        nullable: false,
        ty: TypeSyntax { name: Name::at(ty, span.clone()), argument: None },
        count: None,
        default: None,
    });
    if !parts.is_empty() {
        let name = Name::at("by_oid", span.clone());
        let (tree, form, unique, clustered) = (false, crate::IndexForm::Values, true, None);
        class.indexes.push(IndexSyntax {
            name,
            tree,
            form,
            unique,
            clustered,
            parts,
            suffix: None,
        });
    }
}

/// The path to each field of a struct, nested structs included. Any fault of the struct is reported
/// where its field is checked.
fn collect(name: &str, path: &[Name], structs: &[StructSyntax], parts: &mut Vec<PartSyntax>) {
    let Some(found) = structs.iter().find(|declared| declared.name.text == name) else { return };
    for field in &found.fields {
        if parts.len() > MAX_PARTS || path.len() > MAX_DEPTH {
            return;
        }
        let mut way = path.to_vec();
        way.push(Name::at(&field.name.text, path[0].span.clone()));
        let inner = &field.ty.name.text;
        if !field.is_list() && structs.iter().any(|declared| declared.name.text == *inner) {
            collect(inner, &way, structs, parts);
        } else {
            parts.push(PartSyntax { has_list: field.is_list(), ..PartSyntax::of(way) });
        }
    }
}
