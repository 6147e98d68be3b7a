//! `expires`, `keep` and eXtremeDB's `TTL_clock_time` and `TTL_count`: the fields and trees that
//! they imply, their checks, and their text.
//!
//! An implied field or tree is an ordinary declaration from here on, and the stored text has it.

use std::time::Duration;

use super::error::{Errors, did_you_mean};
use super::marks::{hidden_name, is_hidden_name};
use super::names::free_name;
use super::spelled;
use super::syntax::*;
use super::types::is_broken;
use crate::expiry::{Rule, RuleKind, Rules, time_text};
use crate::{ClassDef, Dictionary, Expires, Keep, Type};

/// Notes the parts of keys that lead through a vector or array: their trees can serve no rule.
pub(crate) fn note_lists(class: &mut ClassSyntax, structs: &[StructSyntax]) {
    if class.rules.is_empty() {
        return;
    }
    for part in class.indexes.iter_mut().flat_map(|index| &mut index.parts) {
        let has_list = part.fields(&class.fields, structs).any(FieldSyntax::is_list);
        part.has_list = has_list;
    }
}

/// Adds the hidden fields and the trees that the rules of a class need.
pub(crate) fn imply(class: &mut ClassSyntax) {
    for mut rule in std::mem::take(&mut class.rules) {
        if rule.field.text == hidden_name(rule.kind) && !has_field(class, &rule.field) {
            hide_field(class, &mut rule);
        }
        if has_field(class, &rule.field) && class.tree_of(&rule.field.text).is_none() {
            let name = free_name(&tree_name(rule.kind), |name| class.uses(name));
            let name = Name::at(&name, rule.field.span.clone());
            class.indexes.push(IndexSyntax::of(name, true, false, rule.field.clone()));
        }
        class.rules.push(rule);
    }
}

/// True if the index has the name and the form of one that a rule implied.
pub(crate) fn is_implied(index: &IndexSyntax) -> bool {
    let name = index.name.text.trim_end_matches(|char: char| char.is_ascii_digit() || char == '_');
    !index.unique && index.parts.len() == 1 && RuleKind::ALL.iter().any(|it| tree_name(*it) == name)
}

fn tree_name(kind: RuleKind) -> String {
    format!("{}_order", kind.word())
}

fn has_field(class: &ClassSyntax, name: &Name) -> bool {
    class.fields.iter().any(|field| field.name.text == name.text)
}

fn hide_field(class: &mut ClassSyntax, rule: &mut RuleSyntax) {
    let autoid = class.fields.iter().find(|field| field.ty.name.text == "autoid");
    let (ty, nullable) = match (rule.kind, autoid) {
        (RuleKind::Keep, Some(autoid)) => return rule.field.text.clone_from(&autoid.name.text),
        (RuleKind::Keep, None) => ("autoid", false),
        // Records from before the rule get null, and stay.
        (RuleKind::Expires, _) => ("datetime", true),
    };
    let (name, ty) = (rule.field.clone(), TypeSyntax::named(ty));
    class.fields.push(FieldSyntax { name, nullable, ty, count: None, default: None });
}

/// Reports what is wrong with the rules of a class.
pub(super) fn check(syntax: &ClassSyntax, class: &ClassDef, errors: &mut Errors<'_>) {
    for RuleSyntax { kind, field: Name { text, span, .. }, limit } in &syntax.rules {
        let word = kind.word();
        let (message, hint) = match class.field(text).map(|(_, field)| &field.ty) {
            None if !syntax.complete => continue,
            Some(ty) if is_broken(ty) => continue,
            None => (
                format!("class `{}` has no field `{text}`, which its `{word}` needs", class.name),
                did_you_mean(text, class.fields.iter().map(|field| &*field.name)),
            ),
            Some(ty) if *kind == RuleKind::Expires && *ty != Type::DateTime => (
                format!("`expires` needs a `datetime` field, but `{text}` has another type"),
                Some("`keep 1000 by<field>` works with other types".to_owned()),
            ),
            Some(Type::Vector(_) | Type::Array(..)) => {
                (format!("`keep` needs one value per record, but `{text}` has many"), None)
            }
            _ if *kind == RuleKind::Keep && *limit == 0 => (
                "a count of 0 would delete every record".to_owned(),
                Some("remove the rule to keep all records".to_owned()),
            ),
            _ if *limit == 0 && is_hidden_name(text) => (
                "a time of 0 would delete every record".to_owned(),
                Some("remove the rule to keep all records".to_owned()),
            ),
            _ if syntax.tree_of(text).is_none() => {
                (format!("`{word}` needs a tree index on `{text}`. Remove the rule first"), None)
            }
            _ => continue,
        };
        errors.add_with_hint(span, message, hint);
    }
}

/// The checked rules by class; empty if there is none.
pub(super) fn numbered(written: &[ClassSyntax], dictionary: &Dictionary) -> Vec<Rules> {
    if written.iter().all(|class| class.rules.is_empty()) {
        return Vec::new();
    }
    let of_class = |(syntax, class): (&ClassSyntax, &ClassDef)| {
        let mut rules = Rules::default();
        for rule in &syntax.rules {
            let tree = &class.indexes[syntax.tree_of(&rule.field.text).expect("it is checked")];
            let (field, index) = (tree.parts[0].path[0], tree.id);
            match rule.kind {
                RuleKind::Keep => rules.keep = Some(Keep { field, index, count: rule.limit }),
                RuleKind::Expires => {
                    let after = Duration::from_nanos(rule.limit);
                    let is_stamped = dictionary.is_hidden(class, field);
                    rules.expires = Some(Expires { field, index, after, is_stamped });
                }
            }
        }
        rules
    };
    written.iter().zip(&dictionary.classes).map(of_class).collect()
}

impl Rule<'_> {
    pub(crate) fn syntax(self) -> RuleSyntax {
        RuleSyntax { kind: self.kind, field: Name::new(self.field), limit: self.limit }
    }

    /// The rule as DDL declares it.
    pub(crate) fn text(self) -> String {
        let (field, limit) = (spelled(self.field), self.limit);
        match (self.kind, self.field == hidden_name(self.kind)) {
            (RuleKind::Expires, true) => format!("TTL_clock_time {};", time_text(limit)),
            (RuleKind::Expires, _) if limit == 0 => format!("expires<{field}>;"),
            (RuleKind::Expires, _) => format!("expires<{field}> after {};", time_text(limit)),
            (RuleKind::Keep, true) => format!("TTL_count {limit};"),
            (RuleKind::Keep, _) => format!("keep {limit} by<{field}>;"),
        }
    }
}
