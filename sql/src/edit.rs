//! The change of the schema that one statement makes, in the names of classes, fields and indexes.

use quorate::Dictionary;
use quorate::schema::{FieldDef, NewIndex};

use crate::numeric::Marked;
use crate::syntax::expiry::Rule;
use crate::{Error, ErrorKind};

type Rules = Vec<Rule>;

#[derive(Clone, Debug)]
pub(crate) struct Edit {
    pub(crate) class: String,
    pub(crate) step: Step,
}

/// What happens to the class. `marked` has the fields whose type needs a mark.
/// `suffix` names the field that the keys of an index end with, if that index can have a suffix.
#[derive(Clone, Debug)]
pub(crate) enum Step {
    Create { fields: Vec<FieldDef>, indexes: Vec<NewIndex>, marked: Marked, rules: Rules },
    Drop,
    Rename { new: String },
    AddField { field: FieldDef, marked: Marked },
    DropField { name: String },
    RenameField { name: String, new: String },
    AddIndex { index: NewIndex, suffix: Option<String> },
    RebuildIndex { name: String, suffix: String },
    DropIndex { name: String },
    SetRules(Rules),
}

impl Edit {
    pub(crate) fn apply(&self, from: &Dictionary) -> Result<Dictionary, Error> {
        let (editor, class) = (from.edit(), &self.class);
        let mut editor = match &self.step {
            Step::Create { fields, indexes, .. } => {
                let editor = editor.add_class(class, fields);
                indexes.iter().fold(editor, |editor, index| editor.add_index(class, index))
            }
            Step::Drop => editor.drop_class(class),
            Step::Rename { new } => editor.rename_class(class, new),
            Step::AddField { field, .. } => editor.add_field(class, field),
            Step::DropField { name } => editor.drop_field(class, name),
            Step::RenameField { name, new } => editor.rename_field(class, name, new),
            Step::AddIndex { index, suffix: None } => editor.add_index(class, index),
            Step::AddIndex { index, suffix: Some(suffix) } => {
                editor.add_index(class, index).set_key_suffix(class, &index.name, suffix)
            }
            Step::RebuildIndex { name, suffix } => editor.set_key_suffix(class, name, suffix),
            Step::DropIndex { name } => editor.drop_index(class, name),
            Step::SetRules(_) => editor,
        };
        if let Step::Create { rules, .. } | Step::SetRules(rules) = &self.step {
            editor = rules.iter().fold(editor, |editor, rule| match rule {
                Rule::Expires(to) => {
                    editor.set_expires(class, to.as_ref().map(|it| (&*it.0, it.1)))
                }
                Rule::Keep(to) => editor.set_keep(class, to.as_ref().map(|it| (&*it.0, it.1))),
            });
        }
        if let Step::Create { marked, .. } | Step::AddField { marked, .. } = &self.step {
            editor = marked.iter().fold(editor, |editor, (field, text_type)| match text_type {
                Some(text_type) => editor.set_text_type(class, field, *text_type),
                None => editor.make_numeric(class, field),
            });
        }
        editor.finish().map_err(|error| {
            let message =
                format!("the schema was not changed, because the result would be invalid: {error}");
            Error::new(ErrorKind::Schema, message).caused_by(error)
        })
    }
}
