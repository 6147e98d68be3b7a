//! Whether an older program finds its fields at the positions that it declares.
//!
//! An older program gets the folder's schema. If a field has another position there, a read by
//! position returns the value of another field, without an error.

use quorate_schema::{Dictionary, FieldDef, FieldId};

use crate::DurableError;

/// Refuses `opened`, which has the names of `program`, if it moves one of the program's fields.
pub(crate) fn check_positions(
    program: &Dictionary,
    opened: &Dictionary,
) -> Result<(), DurableError> {
    for class in program.classes() {
        if let Some(found) = opened.class_by_name(&class.name) {
            // Hidden fields stand last, so a field that is added at the end moves them.
            let is_own = |at: &usize| !program.is_hidden(class, FieldId(*at as u32));
            let own = (0..class.fields.len()).rfind(is_own).map_or(0, |last| last + 1);
            check_fields(&class.name, &class.fields[..own], &found.fields)?;
        }
    }
    for declared in program.structs() {
        if let Some(found) = opened.structs().iter().find(|found| found.name == declared.name) {
            check_fields(&declared.name, &declared.fields, &found.fields)?;
        }
    }
    Ok(())
}

fn check_fields(
    within: &str,
    declared: &[FieldDef],
    found: &[FieldDef],
) -> Result<(), DurableError> {
    match declared.iter().zip(found).find(|(declared, found)| declared.name != found.name) {
        None => Ok(()),
        Some((declared, found)) => Err(DurableError::FieldMoved {
            within: within.to_owned(),
            field: declared.name.clone(),
            behind: found.name.clone(),
        }),
    }
}
