//! Which rule of expiry holds for data that several programs use.
//!
//! A rule comes with the first program that declares it, and goes with the last, as an index does.
//! Among rules by the same field the one holds that deletes least, since a delete cannot be undone.
//! A rule by another field waits until no program declares the data's. A rule from a change of the
//! open database counts as declared until such a change removes it.
//!
//! All dictionaries here are in the words of the data.

use crate::ddl::marks::{is_hidden_name, rule_name};
use crate::expiry::{Rule, RuleKind};
use crate::{ClassDef, Dictionary};

/// A class and its dictionary.
pub(super) type Of<'d> = (&'d Dictionary, &'d ClassDef);

/// The rule that a program asks for. Its copy of a kept rule asks for nothing: that would bring
/// back a rule that was removed since.
fn declared((program, class): Of<'_>, kind: RuleKind) -> Option<Rule<'_>> {
    program.rule(class.id, kind).filter(|_| !class.keeps(rule_name(kind)))
}

/// The rule of the data once this program uses it too, or alone.
pub(super) fn joined<'d>(
    (data, class): Of<'d>,
    program: Of<'d>,
    kind: RuleKind,
    is_alone: bool,
) -> Option<Rule<'d>> {
    match (data.rule(class.id, kind), declared(program, kind)) {
        (Some(found), Some(wanted)) => {
            let is_milder = wanted.field == found.field && wanted.limit > found.limit;
            let decides = is_alone && !class.keeps(rule_name(kind));
            Some(if is_milder || decides { wanted } else { found })
        }
        (found, wanted) => found.or(wanted),
    }
}

/// True if the program changes no rule of the data by its coming.
pub(super) fn serve(data: Of<'_>, program: Of<'_>, is_alone: bool) -> bool {
    let stays = |kind| joined(data, program, kind, is_alone) == data.0.rule(data.1.id, kind);
    RuleKind::ALL.into_iter().all(stays)
}

/// The rules of the data once only these programs use it.
pub(super) fn reduced<'d>((data, class): Of<'d>, programs: &[&'d Dictionary]) -> Vec<Rule<'d>> {
    let reduce = |found: Rule<'d>| {
        let users = programs.iter().filter_map(|one| Some((*one, one.namesake(class)?)));
        if class.keeps(rule_name(found.kind)) || users.clone().next().is_none() {
            return Some(found);
        }
        let wanted = users.filter_map(|program| declared(program, found.kind));
        wanted.max_by_key(|rule| (rule.field == found.field, rule.limit, rule.field))
    };
    data.rules_of(class.id).filter_map(reduce).collect()
}

/// Why a rule of `new` would delete the records of `old` by a value that nobody gave them.
pub(super) fn trap(old: &ClassDef, new: &ClassDef, rule: Rule<'_>) -> Option<&'static str> {
    let (_, field) = new.field(rule.field).filter(|_| old.field(rule.field).is_none())?;
    match rule.kind {
        RuleKind::Expires if field.nullable && field.default.is_none() => None,
        RuleKind::Expires => Some(
            "all records that exist would expire at once, by the new field's default; make it \
             nullable without a default",
        ),
        RuleKind::Keep if is_hidden_name(rule.field) => {
            Some("records that exist have no order of insertion; use `keep N by<field>`")
        }
        RuleKind::Keep => Some(
            "records that exist are equal in the new field, so any of them would be deleted; add \
             and fill the field first",
        ),
    }
}

/// The records that are lost if the class `old`, with the rule `before`, gets the rule `now`.
pub(super) fn loss(
    old: &ClassDef,
    before: Option<Rule<'_>>,
    now: Rule<'_>,
) -> Option<&'static str> {
    if before.is_some_and(|before| before.field == now.field && before.limit <= now.limit) {
        return None;
    }
    Some(match now.kind {
        RuleKind::Keep => "records beyond this count will be deleted, also those that exist",
        RuleKind::Expires if old.field(now.field).is_none() => {
            "records will be deleted when their time is over; those that exist have none, and stay"
        }
        RuleKind::Expires => {
            "records will be deleted when their time is over, also those that exist"
        }
    })
}

impl Dictionary {
    /// A sentence for the log on each rule of expiry that `newer` adds, changes or removes.
    #[doc(hidden)]
    pub fn changed_rules(&self, newer: &Dictionary) -> Vec<String> {
        if !self.has_expiry() && !newer.has_expiry() {
            return Vec::new();
        }
        let (old, mut lines) = (self.as_stored(), Vec::new());
        let new = newer.by_first_names(&old);
        let text = |rule: Option<Rule<'_>>| {
            rule.map_or("no rule".to_owned(), |rule| format!("`{}`", rule.text()))
        };
        for (class, named) in new.classes.iter().zip(&newer.classes) {
            let Some(same) = old.namesake(class) else { continue };
            for kind in RuleKind::ALL {
                if old.rule(same.id, kind) != new.rule(class.id, kind) {
                    let (had, has) = (self.rule(same.id, kind), newer.rule(class.id, kind));
                    let (name, had, has) = (&named.name, text(had), text(has));
                    lines.push(format!("expiry of class {name} changed from {had} to {has}"));
                }
            }
        }
        lines
    }
}
