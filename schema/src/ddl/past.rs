//! Former names and dropped declarations: `was` and `drop`. The rules are in `change::past`.

use std::collections::{BTreeMap, BTreeSet};

use super::check::MAX_NAME_BYTES;
use super::error::Errors;
use super::marks::may_be_placeholder;
use super::names::{first_name, is_word};
use super::syntax::{Declarations, Name};
use crate::change::past::{Kind, Past, Place, Scope, later_name};

/// The most former names of one thing.
const MAX_FORMER_NAMES: usize = 16;

/// Former names and drops of all declarations. Mistakes are reported.
pub(crate) fn past(declarations: &Declarations, has_labels: bool, errors: &mut Errors<'_>) -> Past {
    let mut past = Past { is_strict: declarations.is_strict, ..Past::default() };
    let mut take = |scope: Scope, things: Vec<(Place, &Name)>, dropped: &[Name]| {
        note(&mut past, errors, scope, (&things, dropped));
        // Labels are stored with the data, so no program can leave them out.
        if !has_labels {
            check_circles(errors, &things);
        }
    };
    let classes = declarations.classes.iter().map(|class| &class.name);
    let enums = declarations.enums.iter().map(|declared| &declared.name);
    let structs = declarations.structs.iter().map(|declared| &declared.name);
    let all = numbered(Scope::Top, Kind::Class, classes);
    let all = all.chain(numbered(Scope::Top, Kind::Enum, enums));
    let all = all.chain(numbered(Scope::Top, Kind::Struct, structs)).collect();
    take(Scope::Top, all, &declarations.dropped);
    for (at, class) in declarations.classes.iter().enumerate() {
        let scope = Scope::Class(at);
        let fields = class.fields.iter().map(|field| &field.name);
        let indexes = class.indexes.iter().map(|index| &index.name);
        let all = numbered(scope, Kind::Field, fields);
        let all = all.chain(numbered(scope, Kind::Index, indexes)).collect();
        take(scope, all, &class.dropped);
    }
    for (at, declared) in declarations.structs.iter().enumerate() {
        let scope = Scope::Struct(at);
        let fields = declared.fields.iter().map(|field| &field.name);
        let all = numbered(scope, Kind::Field, fields).collect();
        take(scope, all, &declared.dropped);
    }
    for (at, declared) in declarations.enums.iter().enumerate() {
        let scope = Scope::Enum(at);
        let members = declared.members.iter().map(|(name, _)| name);
        let all = numbered(scope, Kind::Member, members).collect();
        take(scope, all, &declared.dropped);
    }
    past
}

fn numbered<'n>(
    scope: Scope,
    kind: Kind,
    names: impl Iterator<Item = &'n Name>,
) -> impl Iterator<Item = (Place, &'n Name)> {
    names.enumerate().map(move |(at, name)| ((scope, kind, at), name))
}

/// Takes the former names of one scope.
fn note(
    past: &mut Past,
    errors: &mut Errors<'_>,
    scope: Scope,
    (things, dropped): (&[(Place, &Name)], &[Name]),
) {
    let taken = former_names(errors, things, dropped);
    if taken.is_empty() && things.iter().all(|(_, name)| !name.is_quoted) {
        return;
    }
    let texts = |names: &[Name]| names.iter().map(|name| name.text.clone()).collect::<Vec<_>>();
    let now: BTreeSet<&str> = things.iter().map(|(_, name)| &*name.text).collect();
    let mut given: BTreeSet<String> = BTreeSet::new();
    for (place, name) in things {
        if !name.was.is_empty() {
            past.was.insert(*place, texts(&name.was));
        } else if name.is_quoted {
            let is_others = |text: &str| match text == name.text {
                true => things.iter().any(|(other, name)| other != place && name.text == text),
                false => now.contains(text) || given.contains(text),
            };
            let is_taken = |text: &str| taken.contains_key(text) || is_others(text);
            let is_plain = name.text.is_ascii() && is_word(&name.text) && !is_taken(&name.text);
            let is_lookalike = place.1 == Kind::Field && is_plain && may_be_placeholder(&name.text);
            let first = match is_lookalike {
                true => name.text.clone(),
                false => first_name(&name.text, place.1, is_taken),
            };
            check_length(errors, name, &first);
            if is_lookalike || first != name.text {
                given.insert(first.clone());
                past.was.insert(*place, vec![first]);
            }
        } else if taken.contains_key(&*name.text) {
            let is_taken = |name: &str| taken.contains_key(name) || now.contains(name);
            let stored = later_name(&name.text, is_taken);
            check_length(errors, name, &stored);
            past.was.insert(*place, vec![stored]);
        }
    }
    if !dropped.is_empty() {
        let all_names = |name: &Name| [vec![name.text.clone()], texts(&name.was)].concat();
        past.dropped.insert(scope, dropped.iter().map(all_names).collect());
    }
}

/// The former names in a scope, and all names of its dropped declarations, each with its
/// declaration. Reports those without a meaning.
fn former_names<'n>(
    errors: &mut Errors<'_>,
    things: &[(Place, &'n Name)],
    dropped: &'n [Name],
) -> BTreeMap<&'n str, &'n Name> {
    let dropped_names = dropped
        .iter()
        .flat_map(|name| std::iter::once(name).chain(&name.was).map(move |former| (former, name)));
    let was = things.iter().flat_map(|(_, name)| name.was.iter().map(|was| (was, *name)));
    let all: Vec<(&Name, &Name)> = dropped_names.chain(was).collect();
    let mut taken: BTreeMap<&str, &Name> = BTreeMap::new();
    for (former, owner) in &all {
        check_length(errors, former, &former.text);
        let Some(before) = taken.insert(&former.text, owner) else { continue };
        let hint = if std::ptr::eq(before, *owner) {
            let is_dropped = dropped.iter().any(|dropped| std::ptr::eq(dropped, *owner));
            format!("list each name once: `{}`", each_once(owner, is_dropped))
        } else {
            // As the schema named it in which both things were there, the later one by this name.
            let is_former = |name: &str| all.iter().any(|(former, _)| former.text == name);
            let is_name = |name: &str| things.iter().any(|(_, thing)| thing.text == name);
            let later = later_name(&former.text, |name| is_former(name) || is_name(name));
            format!("the later of the two is stored as `{later}`, so use that name for it")
        };
        let message = format!("`{}` is named twice", former.text);
        errors.add_with_hint(&former.span, message, Some(hint));
    }
    for (_, name) in things {
        if let Some(former) = name.was.get(MAX_FORMER_NAMES) {
            errors.add(&former.span, format!("more than {MAX_FORMER_NAMES} former names"));
        }
        // A declaration that has its first name again lists that name last.
        let last = if name.was.len() == 1 { 1 } else { name.was.len().saturating_sub(1) };
        let same = name.was[..last].iter().find(|former| former.text == name.text);
        if let Some(same) = same.filter(|_| !name.is_quoted || name.was.len() > 1) {
            errors.add(
                &same.span,
                format!("`{}` is the current name, so it cannot be a former name", name.text),
            );
        }
    }
    taken
}

/// A name and those before it, without those that stand there twice. The first name of all stays at
/// the end, also if a thing has it again.
fn each_once(name: &Name, is_dropped: bool) -> String {
    let mut names: Vec<&str> = Vec::new();
    for former in name.was.iter().rev().map(|former| former.text.as_str()) {
        let is_own = former == name.text && (is_dropped || !names.is_empty());
        if !is_own && !names.contains(&former) {
            names.push(former);
        }
    }
    names.push(&name.text);
    names.reverse();
    names.join(" was ")
}

fn check_length(errors: &mut Errors<'_>, name: &Name, text: &str) {
    if text.len() > MAX_NAME_BYTES {
        errors.add(&name.span, format!("the name is longer than {MAX_NAME_BYTES} bytes: `{text}`"));
    }
}

/// Reports things that have each other's first names. Indexes may, as they are known by their
/// fields: a program can give the name of a tree that a rule keeps to another index.
fn check_circles(errors: &mut Errors<'_>, things: &[(Place, &Name)]) {
    let renamed = things.iter().filter(|(at, name)| at.1 != Kind::Index && !name.was.is_empty());
    let mut left: BTreeMap<&str, &Name> = renamed.map(|(_, name)| (&*name.text, *name)).collect();
    while let Some((first, mut name)) = left.pop_first() {
        while let Some(next) = name.was.last().and_then(|was| left.remove(&*was.text)) {
            name = next;
        }
        let is_back = name.was.last().is_some_and(|was| was.text == first) && name.text != first;
        if is_back {
            let message = format!("`{first}` and `{}` cannot swap names", name.text);
            let hint = "choose a new name for one of them. If `was` were removed later, each name \
                        would refer to the other's data";
            errors.add_with_hint(&name.span, message, Some(hint.to_owned()));
        }
    }
}
