//! Marks: the bookkeeping of schema changes, and its spelling in the stored text.
//!
//! Released nodes parse, keep and compare that text, so each mark is written as an ordinary
//! declaration. Only this module knows how; all other code asks it.
//!
//! | mark | says | is written as |
//! | --- | --- | --- |
//! | kept | no program need declare this class, field or index | `event <new> kept__NAME;` |
//! | kept | nor this rule of expiry | the same, with `expires__rule` or `keep__rule` |
//! | hidden | `TTL_clock_time` added this field | `nullable datetime ttl__inserted;` |
//! | hidden | `TTL_count` added this field | `autoid ttl__number;` |
//! | numeric | this `double` is SQL's `NUMERIC` | `event <new> numeric__NAME;` |
//! | exact | no index makes SQL's `MATCH` ignore case in this list | `event <new> exact__NAME;` |
//! | stamp | the schema was changed while it was open | `enum Changed__ { at_HEX };` |
//! | stamp | the same, last by `schema apply` | `enum Changed__ { at_apply_HEX };` |
//! | labels | these things are shown under other names | `struct Names__ { string names__ ..` |
//! | tombstone | no schema file brings this back | an empty label for `-CLASS.NAME` |
//! | tombstone | nor this field's null, or this index's `unique` | the same, with `?` at its end |
//! | given name | `schema apply` gave this name, at time N | a label for `+CLASS.NAME.N` |
//! | loosened | a worker that drops this field has started | an empty label for `^CLASS.NAME` |
//! | duration | this integer is Python's `timedelta` | an empty label for `~CLASS.NAME` |
//! | placeholder | a dropped field had this position | `nullable boolean NAME__gone;` |
//! | placeholder | a dropped class had this number | `local class NAME { uint1 gone; };` |
//!
//! Marks name things by their first names (`change::past`). A declaration is a mark only if it has
//! the whole form, so `int4 stock__gone` is a user's field. A user's field that does have the form
//! of a placeholder is a *lookalike*. It has its own name as its former name, which no stored text
//! shows.

use std::collections::{BTreeMap, BTreeSet};

use super::names::free_name;
use crate::change::past::{Kind, Place, Scope};
use crate::expiry::RuleKind;
use crate::{
    ClassDef, Dictionary, EnumDef, EnumId, EventDef, EventKind, FieldDef, FieldId, StructDef,
    StructId, Type, Value,
};

const KEPT: &str = "kept__";
const NUMERIC: &str = "numeric__";
const EXACT: &str = "exact__";
const STAMP: &str = "Changed__";
const APPLIED: &str = "at_apply_";
const LABELS: &str = "Names__";
const LABELS_FIELD: &str = "names__";
const GONE_SUFFIX: &str = "__gone";
const GONE_FIELD: &str = "gone";

/// How many given names of one thing are remembered.
const GIVEN_NAMES_MAX: usize = 16;

/// A mark among the events of a class.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Mark<'n> {
    /// For a field or index. The empty name stands for the class.
    Kept(&'n str),
    Numeric(&'n str),
    Exact(&'n str),
}

/// The names that an editor gave, by the first names of a class and of its field or index. The
/// empty member stands for the class.
pub(crate) type Labels = BTreeMap<(String, String), String>;

impl<'n> Mark<'n> {
    pub(crate) fn event(self) -> EventDef {
        let name = match self {
            Mark::Kept(name) => format!("{KEPT}{name}"),
            Mark::Numeric(name) => format!("{NUMERIC}{name}"),
            Mark::Exact(name) => format!("{EXACT}{name}"),
        };
        EventDef { name, kind: EventKind::New }
    }

    pub(crate) fn of(event: &'n EventDef) -> Option<Mark<'n>> {
        let kept = event.name.strip_prefix(KEPT).map(Mark::Kept);
        let mark = kept.or_else(|| event.name.strip_prefix(NUMERIC).map(Mark::Numeric));
        let mark = mark.or_else(|| event.name.strip_prefix(EXACT).map(Mark::Exact));
        mark.filter(|_| event.kind == EventKind::New)
    }
}

impl Dictionary {
    /// The classes, without the placeholders of dropped ones.
    pub fn live_classes(&self) -> impl Iterator<Item = &ClassDef> + Clone {
        self.classes.iter().filter(|class| !self.is_dropped_class(class))
    }

    /// The fields of one of its classes, without the placeholders of dropped ones.
    pub fn live_fields<'d>(
        &'d self,
        class: &'d ClassDef,
    ) -> impl Iterator<Item = (FieldId, &'d FieldDef)> + Clone {
        let scope = Scope::Class(class.id.0 as usize);
        let fields = (0..).map(FieldId).zip(&class.fields);
        fields.filter(move |(id, field)| !self.is_dropped_field(scope, id.0 as usize, field))
    }

    /// The events of one of its classes, without those that only record schema changes.
    pub fn declared_events<'d>(
        &'d self,
        class: &'d ClassDef,
    ) -> impl Iterator<Item = &'d EventDef> {
        let scope = Scope::Class(class.id.0 as usize);
        let has = move |kind: Kind, count: usize, name: &str| {
            (0..count).any(|at| self.first_name((scope, kind, at)) == name)
        };
        let is_field = move |name: &str| has(Kind::Field, class.fields.len(), name);
        let is_index = move |name: &str| has(Kind::Index, class.indexes.len(), name);
        class.events.iter().filter(move |event| match Mark::of(event) {
            Some(Mark::Kept(name)) => {
                !(self.is_changed()
                    && (name.is_empty() || is_field(name) || is_index(name) || is_rule_name(name)))
            }
            Some(Mark::Numeric(name)) => !(self.is_changed() || is_field(name)),
            // The language has no other way to say it, and a copy of the class needs it.
            Some(Mark::Exact(_)) | None => true,
        })
    }

    /// True if a field of one of its classes is a `double<numeric>`, which SQL calls `NUMERIC`.
    pub fn is_numeric(&self, class: &ClassDef, FieldId(at): FieldId) -> bool {
        let name = self.first_name((Scope::Class(class.id.0 as usize), Kind::Field, at as usize));
        class.fields[at as usize].ty == Type::Double && class.has_mark(Mark::Numeric(name))
    }

    /// True if a `nocase` index was added to this list later, and so has no say in SQL's `MATCH`.
    #[doc(hidden)]
    pub fn is_matched_exactly(&self, class: &ClassDef, FieldId(at): FieldId) -> bool {
        let name = self.first_name((Scope::Class(class.id.0 as usize), Kind::Field, at as usize));
        class.has_mark(Mark::Exact(name))
    }

    /// The [`Dictionary::live_fields`] that are not [hidden](Dictionary::is_hidden).
    pub fn shown_fields<'d>(
        &'d self,
        class: &'d ClassDef,
    ) -> impl Iterator<Item = (FieldId, &'d FieldDef)> + Clone {
        self.live_fields(class).filter(|(id, _)| !self.is_hidden(class, *id))
    }

    /// True if `TTL_clock_time` or `TTL_count` added this field of one of its classes. The database
    /// fills it, and applications need not show it. It is among the [`Dictionary::live_fields`].
    pub fn is_hidden(&self, class: &ClassDef, FieldId(at): FieldId) -> bool {
        let kind = match class.fields.get(at as usize) {
            Some(FieldDef { ty: Type::DateTime, nullable: true, .. }) => RuleKind::Expires,
            Some(FieldDef { ty: Type::Autoid, .. }) => RuleKind::Keep,
            _ => return false,
        };
        let place = (Scope::Class(class.id.0 as usize), Kind::Field, at as usize);
        self.first_name(place) == hidden_name(kind)
    }

    /// True if it was changed while the database was open, or is a copy of such a dictionary.
    pub(crate) fn is_changed(&self) -> bool {
        self.enums.iter().any(EnumDef::is_mark)
    }

    /// True if its last change while the database was open came from `schema apply`.
    #[doc(hidden)]
    pub fn is_applied(&self) -> bool {
        self.enums.iter().any(|it| it.is_mark() && it.members[0].0.starts_with(APPLIED))
    }

    /// The number in the stamp of a change that did not come from `schema apply`.
    pub(crate) fn stamp_number(&self) -> Option<u64> {
        let stamp = self.enums.iter().find(|declared| declared.is_mark())?;
        u64::from_str_radix(stamp.members[0].0.strip_prefix("at_")?, 16).ok()
    }

    pub(crate) fn is_dropped_class(&self, class: &ClassDef) -> bool {
        let field = (Scope::Class(class.id.0 as usize), Kind::Field, 0);
        class.is_placeholder() && self.past.was(field).is_empty()
    }

    pub(crate) fn is_dropped_field(&self, scope: Scope, at: usize, field: &FieldDef) -> bool {
        let is_renamed_one = |first: &String| *first != field.name && has_gone_suffix(first);
        field.is_placeholder()
            && self.past.was((scope, Kind::Field, at)).last().is_none_or(is_renamed_one)
    }

    pub(crate) fn is_lookalike(&self, place: Place) -> bool {
        matches!(self.past.was(place), [only] if only == self.name_of(place))
    }

    /// Takes all placeholders for lookalikes, if `is_users` says that a user wrote them. A user's
    /// copy of a changed dictionary has real ones.
    pub(crate) fn with_lookalikes(mut self, is_users: impl FnOnce(&Dictionary) -> bool) -> Self {
        let is_like_one = |&(scope, kind, at): &Place| match (scope, kind) {
            (Scope::Class(class), Kind::Field) => {
                let class = &self.classes[class];
                self.is_dropped_class(class) || self.is_dropped_field(scope, at, &class.fields[at])
            }
            (Scope::Struct(one), _) => {
                self.is_dropped_field(scope, at, &self.structs[one].fields[at])
            }
            _ => false,
        };
        let found: Vec<Place> = self.places().map(|(place, _)| place).filter(is_like_one).collect();
        if !found.is_empty() && !self.is_changed() && is_users(&self) {
            for place in found {
                let name = self.name_of(place).clone();
                self.past.was.entry(place).or_insert(vec![name]);
            }
        }
        self
    }

    pub(crate) fn labels(&self) -> Labels {
        let text = self.structs.iter().find_map(StructDef::labels_text).unwrap_or_default();
        let entry = |entry: &str| {
            let (key, label) = entry.split_once('=')?;
            let (class, member) = key.split_once('.').unwrap_or((key, ""));
            Some(((class.to_owned(), member.to_owned()), label.to_owned()))
        };
        text.split('\0').filter_map(entry).collect()
    }

    /// The key of a class, field or index in [`Labels`].
    pub(crate) fn label_key(&self, place: Place) -> Option<(String, String)> {
        let class = |at: usize| self.first_name((Scope::Top, Kind::Class, at)).to_owned();
        match place {
            (Scope::Top, Kind::Class, at) => Some((class(at), String::new())),
            (Scope::Class(at), ..) => Some((class(at), self.first_name(place).to_owned())),
            _ => None,
        }
    }

    pub(crate) fn labels_by_place(&self) -> BTreeMap<Place, String> {
        let mut labels = self.labels();
        if labels.is_empty() {
            return BTreeMap::new();
        }
        let labelled = |(place, _)| Some((place, labels.remove(&self.label_key(place)?)?));
        self.places().filter_map(labelled).collect()
    }
}

impl ClassDef {
    /// True if it has the form of the class that holds the number of a dropped one.
    /// [`Dictionary::live_classes`] also knows whether a user declared it.
    pub fn is_placeholder(&self) -> bool {
        let is_gone =
            |field: &FieldDef| field.name == GONE_FIELD && *field == placeholder_class_field();
        self.local && self.indexes.is_empty() && matches!(&*self.fields, [only] if is_gone(only))
    }

    /// True if the index or field with this first name stays although no program declares it. The
    /// empty name stands for the class.
    #[doc(hidden)]
    pub fn keeps(&self, name: &str) -> bool {
        self.has_mark(Mark::Kept(name))
    }

    /// The events that keep it, its indexes and fields, and their meaning.
    pub(crate) fn kept_marks(&self) -> impl Iterator<Item = &EventDef> {
        self.events
            .iter()
            .filter(|event| matches!(Mark::of(event), Some(Mark::Kept(_) | Mark::Exact(_))))
    }

    fn has_mark(&self, mark: Mark<'_>) -> bool {
        self.events.iter().any(|event| Mark::of(event) == Some(mark))
    }
}

impl FieldDef {
    /// True if it has the form of the field that holds the position of a dropped one.
    /// [`Dictionary::live_fields`] also knows whether a user declared it.
    pub fn is_placeholder(&self) -> bool {
        (&self.ty, self.nullable, &self.default) == (&Type::Boolean, true, &None)
            && has_gone_suffix(&self.name)
    }
}

impl EnumDef {
    /// True for the stamp. A program may have copied it, and needs none of its members.
    pub(crate) fn is_mark(&self) -> bool {
        self.name.starts_with(STAMP)
            && matches!(&*self.members, [(member, 0)] if member.starts_with("at_"))
    }
}

impl StructDef {
    /// True for the labels. A program may have copied them, and the data's count.
    pub(crate) fn is_mark(&self) -> bool {
        self.labels_text().is_some()
    }

    fn labels_text(&self) -> Option<&str> {
        match &*self.fields {
            [FieldDef { name, default: Some(Value::Text(text)), .. }] if name == LABELS_FIELD => {
                self.name.starts_with(LABELS).then_some(text)
            }
            _ => None,
        }
    }
}

/// The name of the field that `TTL_clock_time` or `TTL_count` adds.
pub(crate) fn hidden_name(kind: RuleKind) -> &'static str {
    match kind {
        RuleKind::Expires => "ttl__inserted",
        RuleKind::Keep => "ttl__number",
    }
}

pub(crate) fn is_hidden_name(name: &str) -> bool {
    RuleKind::ALL.map(hidden_name).contains(&name)
}

/// The name under which a rule is kept.
pub(crate) fn rule_name(kind: RuleKind) -> &'static str {
    match kind {
        RuleKind::Expires => "expires__rule",
        RuleKind::Keep => "keep__rule",
    }
}

pub(crate) fn is_rule_name(name: &str) -> bool {
    RuleKind::ALL.map(rule_name).contains(&name)
}

/// The stamp of a change. Its member is new each time, because a cluster never takes a text twice.
pub(crate) fn stamp(number: u64, is_applied: bool, is_taken: impl Fn(&str) -> bool) -> EnumDef {
    let members = vec![(format!("{}{number:x}", if is_applied { APPLIED } else { "at_" }), 0)];
    EnumDef { id: EnumId(0), name: free_name(STAMP, is_taken), members }
}

/// The key in [`Labels`] that says that something was dropped. No first name has a hyphen.
pub(crate) fn tombstone((owner, member): &(String, String)) -> (String, String) {
    (format!("-{owner}"), member.clone())
}

/// The key in [`Labels`] that says that a field became required, or an index ceased to be unique.
pub(crate) fn withdrawal(class: &str, member: &str) -> (String, String) {
    tombstone(&(class.to_owned(), format!("{member}?")))
}

pub(crate) fn is_withdrawal((class, member): &(String, String)) -> bool {
    class.starts_with('-') && member.ends_with('?')
}

/// The key in [`Labels`] that says that a field holds durations.
pub(crate) fn duration((class, field): &(String, String)) -> (String, String) {
    (format!("~{class}"), field.clone())
}

/// The key in [`Labels`] that says that a field is nullable for a version that drops it.
pub(crate) fn loosening((class, field): &(String, String)) -> (String, String) {
    (format!("^{class}"), field.clone())
}

/// The names that `schema apply` gave to each thing, with their numbers, the earliest first.
pub(crate) fn given_names(labels: &Labels) -> BTreeMap<(String, String), Vec<(u64, String)>> {
    let mut all: BTreeMap<_, Vec<_>> = BTreeMap::new();
    for (key, name) in labels {
        let Some((thing, number)) = read_given(key) else { continue };
        all.entry(thing).or_default().push((number, name.clone()));
    }
    all.values_mut().for_each(|names| names.sort());
    all
}

/// Notes that things have these names from now on. All get the same number.
pub(crate) fn give_names(labels: &mut Labels, names: Vec<((String, String), String)>) {
    let key = |(owner, member): &(String, String), number| {
        (format!("+{owner}"), format!("{member}.{number}"))
    };
    let mut given = given_names(labels);
    let newest = given.values().flatten().map(|(number, _)| *number).max().unwrap_or(0);
    let newest = newest.saturating_add(1);
    for (thing, name) in names {
        let own = given.entry(thing.clone()).or_default();
        if own.last().is_some_and(|(_, last)| *last == name) {
            continue;
        }
        labels.insert(key(&thing, newest), name.clone());
        own.push((newest, name));
        if own.len() > GIVEN_NAMES_MAX {
            labels.remove(&key(&thing, own.remove(0).0));
        }
    }
}

/// Removes the given names and the notes on fields of all but the `live` things. A later thing may
/// get the first name of a dropped one.
pub(crate) fn forget_dropped(labels: &mut Labels, live: impl Fn() -> BTreeSet<(String, String)>) {
    let live = std::cell::LazyCell::new(live);
    labels.retain(|key, _| {
        let of_field =
            key.0.strip_prefix(['~', '^']).map(|class| (class.to_owned(), key.1.clone()));
        let thing = read_given(key).map(|(thing, _)| thing).or(of_field);
        thing.is_none_or(|thing| live.contains(&thing))
    });
}

fn read_given((owner, member): &(String, String)) -> Option<((String, String), u64)> {
    let (member, number) = member.rsplit_once('.')?;
    Some(((owner.strip_prefix('+')?.to_owned(), member.to_owned()), number.parse().ok()?))
}

/// The labels as a struct. They stand in a text, because names have limits and text has none.
pub(crate) fn labels_struct(labels: &Labels, is_taken: impl Fn(&str) -> bool) -> StructDef {
    let entry = |((class, member), label): (&(String, String), &String)| {
        format!("{class}{}{member}={label}\0", if member.is_empty() { "" } else { "." })
    };
    let default = Some(Value::Text(labels.iter().map(entry).collect()));
    let field = FieldDef { name: LABELS_FIELD.into(), ty: Type::String, nullable: false, default };
    StructDef { id: StructId(0), name: free_name(LABELS, is_taken), fields: vec![field] }
}

/// The field that takes the position of a dropped one.
pub(crate) fn placeholder_field(dropped: &str, is_taken: impl Fn(&str) -> bool) -> FieldDef {
    let name = free_name(&format!("{dropped}{GONE_SUFFIX}"), is_taken);
    FieldDef { name, ty: Type::Boolean, nullable: true, default: None }
}

/// As [`free_name`], but the name of a placeholder stays one: it gets no second number.
pub(crate) fn free_field_name(name: &str, mut is_taken: impl FnMut(&str) -> bool) -> String {
    if !is_taken(name) {
        return name.to_owned();
    }
    free_name(if has_gone_suffix(name) { without_number(name) } else { name }, is_taken)
}

/// The only field of the local class that takes the number of a dropped one.
pub(crate) fn placeholder_class_field() -> FieldDef {
    FieldDef { name: GONE_FIELD.into(), ty: Type::Unsigned(1), nullable: false, default: None }
}

/// True if a field of this name could be taken for a placeholder.
pub(super) fn may_be_placeholder(name: &str) -> bool {
    name == GONE_FIELD || has_gone_suffix(name)
}

/// True if a released node could take a declaration of this name for a mark.
pub(super) fn is_name_of_mark(name: &str) -> bool {
    name == STAMP || name == LABELS || has_gone_suffix(name)
}

fn has_gone_suffix(name: &str) -> bool {
    without_number(name).ends_with(GONE_SUFFIX)
}

fn without_number(name: &str) -> &str {
    name.trim_end_matches(|c: char| c.is_ascii_digit()).trim_end_matches('_')
}
