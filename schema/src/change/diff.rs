//! The differences between two dictionaries, and whether a schema change can convert the records of
//! the older one.
//!
//! Two declarations are the same if the data has them under the same name; `was` gives that name
//! for a renamed one. Without it a renamed field looks like a removed field and a new one, and the
//! removal is refused: opening a database loses only values that were given up with `drop`.
//!
//! This module compares declarations only; `evolution` looks at the records when it converts them.

use std::fmt;

use super::indexes::resized_address;
use super::past::{Kind, Place, Scope};
use super::rules;
use crate::ddl::marks::is_hidden_name;
use crate::dictionary::starts_with;
use crate::expiry::RuleKind;
use crate::{ClassDef, Dictionary, FieldDef, FieldId, IndexDef, Type};

/// How a newer dictionary differs from an older one. See [`Dictionary::diff`].
///
/// Its text has a line for each change, in the words of the DDL: `+` is new, `-` is gone, `!` says
/// why records cannot be converted, `?` names a condition, and `x` marks a loss.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SchemaDiff {
    changes: Vec<SchemaChange>,
    /// True if their bookkeeping differs, which `changes` leaves out.
    has_other_marks: bool,
    is_reordered: bool,
    lacks_value: bool,
}

/// One declaration that is not the same in both.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct SchemaChange {
    /// The declaration that contains it, such as `class Airport`; none for a class, enum or struct
    /// itself.
    pub within: Option<String>,
    /// As the older dictionary has it; none if it is new.
    pub old: Option<String>,
    /// As the newer dictionary has it; none if it is gone.
    pub new: Option<String>,
    /// Its effect on existing records.
    pub effect: Effect,
    /// The values that are lost by it, if the newer dictionary drops something or lets more
    /// records expire.
    pub lost: Option<&'static str>,
    /// True for a new index that existing records may not fit: see [`Dictionary::check_keys`].
    pub checks_keys: bool,
    /// True for text that becomes a `uuid` or `decimal`, which each of its values must be. Also
    /// true for a field that becomes required.
    pub checks_values: bool,
}

/// The effect of a change on existing records.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Effect {
    /// The records are converted.
    Applied,
    /// The records are converted if no two of them have the same key.
    AppliedIfUnique,
    /// The records cannot be converted, for this reason.
    Refused(String),
}

impl Dictionary {
    /// The changes that `newer` makes, and which of them can be applied to records of this
    /// dictionary.
    ///
    /// | change | records that exist |
    /// | --- | --- |
    /// | class, enum, enum member, index, `list` or event added | stay |
    /// | index, `list` or event dropped | stay |
    /// | field added that has a default or may be null | get that value |
    /// | field added that is a `vector`, or a struct of fields of all these kinds | likewise |
    /// | field made nullable, of a wider type, or with another default | stay |
    /// | text made a `uuid` or `decimal` | stay if all their values are such |
    /// | unique index added | stay if no two have the same key |
    /// | anything renamed, with `was` | stay |
    /// | field dropped, with `drop` | lose its values |
    /// | class dropped, with `drop` | are lost |
    /// | enum member dropped, with `drop` | get what a new record has, where they had it |
    /// | `expires` or `keep` added or changed | are deleted as it says |
    /// | anything in a `local` class | were kept nowhere |
    /// | all else | cannot be taken over: refused |
    ///
    /// A type is wider if it holds every value of the other: more bytes, a greater limit, `signed`
    /// with more bytes for `unsigned`, `double` for `float`, `string` for `char`.
    ///
    /// ```
    /// # mod quorate { pub use quorate_schema::{self as schema, *}; }
    /// use quorate::Dictionary;
    ///
    /// let old = "declare database air; class Airport { string name; };";
    /// let new = "declare database air; class Airport { char<9> name; nullable string city; };";
    /// let diff = Dictionary::parse(old)?.diff(&Dictionary::parse(new)?);
    /// assert!(!diff.is_applicable());
    /// let expected = "  class Airport
    /// -     string name;
    /// +     char<9> name;
    /// !         values of records may not fit; keep the type or take a wider one
    /// +     nullable string city;";
    /// assert_eq!(diff.to_string(), expected);
    /// # Ok::<(), quorate::SchemaErrors>(())
    /// ```
    pub fn diff(&self, newer: &Dictionary) -> SchemaDiff {
        let old = self.as_stored();
        let new = newer.by_first_names(&old);
        let mut comparison = Comparison::new((&old, &new), (self, newer));
        let stored = Stored::of(self);
        comparison.name();
        comparison.enums(&stored);
        comparison.structs(&stored);
        comparison.classes();
        let diff = comparison.finish();
        SchemaDiff { is_reordered: diff.is_empty() && self.to_ddl() != newer.to_ddl(), ..diff }
    }

    /// True if a field has a default or may be null, so that an older record or an older program
    /// needs no value for it.
    #[doc(hidden)]
    pub fn has_initial_value(&self, field: &FieldDef) -> bool {
        match &field.ty {
            _ if field.default.is_some() || field.accepts_null() => true,
            Type::Vector(_) => true,
            Type::Struct(id) => {
                let mut fields = self.structs[id.0 as usize].fields.iter();
                fields.all(|field| self.has_initial_value(field))
            }
            _ => false,
        }
    }

    /// True if `newer`, which has this class, can convert its records where it is local in both.
    /// `diff` does not check that, as it covers only data that outlives a process.
    #[doc(hidden)]
    pub fn keeps_local(&self, newer: &Dictionary, class: &str) -> bool {
        let old_words = self.as_stored();
        let new_words = newer.by_first_names(&old_words);
        let new = newer.class_by_name(class).map(|class| &new_words.classes[class.id.0 as usize]);
        let old = new.and_then(|new| old_words.class_by_name(&new.name));
        let Some((old, new)) = old.zip(new).filter(|(old, new)| old.local && new.local) else {
            return false;
        };
        let mut stored = Stored::nothing(&old_words);
        old.fields.iter().for_each(|field| stored.add(&old_words, &field.ty));
        let mut comparison = Comparison::new((&old_words, &new_words), (self, newer));
        comparison.enums(&stored);
        comparison.structs(&stored);
        let scopes = (Scope::Class(old.id.0 as usize), Scope::Class(new.id.0 as usize));
        comparison.fields(class, scopes, (&old.fields, &new.fields), true);
        comparison.addresses(class, (old, new));
        comparison.rules(class, (old, new), true);
        comparison.finish().is_applicable()
    }
}

impl SchemaDiff {
    /// The refusal of one declaration of the newer dictionary.
    pub(super) fn refusal(declared: &str, why: String) -> SchemaDiff {
        let (new, effect) = (Some(declared.to_owned()), Effect::Refused(why));
        let change = SchemaChange {
            within: None,
            old: None,
            new,
            effect,
            lost: None,
            checks_keys: false,
            checks_values: false,
        };
        let changes = vec![change];
        SchemaDiff { changes, has_other_marks: false, is_reordered: false, lacks_value: false }
    }

    /// Without the declarations that only the older dictionary has.
    pub(super) fn without_removals(mut self) -> SchemaDiff {
        self.changes.retain(|change| change.new.is_some());
        self
    }

    /// All changes: first those of the older dictionary's declarations, then the new declarations.
    pub fn changes(&self) -> &[SchemaChange] {
        &self.changes
    }

    /// True if there are no changes, not even in the bookkeeping of earlier schema changes.
    pub fn is_empty(&self) -> bool {
        self.changes.is_empty() && !self.has_other_marks
    }

    /// True if a new field is refused because existing records have no value for it.
    pub(super) fn lacks_value(&self) -> bool {
        self.lacks_value
    }

    /// True if the records decide whether it can be applied.
    #[doc(hidden)]
    pub fn depends_on_records(&self) -> bool {
        let depends = |it: &SchemaChange| {
            it.effect == Effect::AppliedIfUnique || it.checks_keys || it.checks_values
        };
        self.changes.iter().any(depends)
    }

    /// True if nothing is refused: records can be taken over, if those are unique that must be.
    pub fn is_applicable(&self) -> bool {
        !self.changes.iter().any(|change| matches!(change.effect, Effect::Refused(_)))
    }
}

impl fmt::Display for SchemaDiff {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut lines = Vec::new();
        let mut within = None;
        for change in &self.changes {
            if change.within != within {
                within.clone_from(&change.within);
                lines.extend(within.iter().map(|within| format!("  {within}")));
            }
            let indent = if within.is_some() { "    " } else { "" };
            lines.extend(change.old.iter().map(|old| format!("- {indent}{old}")));
            lines.extend(change.new.iter().map(|new| format!("+ {indent}{new}")));
            if change.checks_keys {
                lines.push(format!("? {indent}    if the values of all records fit the index"));
            }
            if change.checks_values {
                lines.push(format!("? {indent}    if all records have a value of that type"));
            }
            match &change.effect {
                Effect::Applied => {
                    lines.extend(change.lost.map(|lost| format!("x {indent}    {lost}")));
                }
                Effect::AppliedIfUnique => {
                    lines.push(format!("? {indent}    if no two records have the same key"));
                }
                Effect::Refused(why) => lines.push(format!("! {indent}    {why}")),
            }
        }
        if lines.is_empty() {
            let same = if self.is_reordered { "the same in another order" } else { "no change" };
            lines.push(same.to_owned());
        }
        f.write_str(&lines.join("\n"))
    }
}

/// Which enums and structs stand in records that are kept, by their ids.
struct Stored {
    enums: Vec<bool>,
    structs: Vec<bool>,
}

impl Stored {
    fn nothing(dictionary: &Dictionary) -> Stored {
        Stored {
            enums: vec![false; dictionary.enums.len()],
            structs: vec![false; dictionary.structs.len()],
        }
    }

    fn of(dictionary: &Dictionary) -> Stored {
        let mut stored = Stored::nothing(dictionary);
        let kept = dictionary.classes.iter().filter(|class| !class.local);
        kept.flat_map(|class| &class.fields).for_each(|field| stored.add(dictionary, &field.ty));
        stored
    }

    fn add(&mut self, dictionary: &Dictionary, ty: &Type) {
        match ty {
            Type::Enum(id) => self.enums[id.0 as usize] = true,
            Type::Vector(item) | Type::Array(item, _) => self.add(dictionary, item),
            Type::Struct(id) if !std::mem::replace(&mut self.structs[id.0 as usize], true) => {
                let fields = &dictionary.structs[id.0 as usize].fields;
                fields.iter().for_each(|field| self.add(dictionary, &field.ty));
            }
            _ => {}
        }
    }
}

/// The answers for a class, field or member that records have and a newer dictionary does not; `{}`
/// is its name.
struct Gone {
    refused: &'static str,
    lost: &'static str,
}

const GONE_CLASS: Gone = Gone {
    refused: "its records would be lost; keep the class, rename it (`class New was {}`), or lose \
              them (`drop class {};`)",
    lost: "all its records are lost: the schema drops the class",
};

const GONE_FIELD: Gone = Gone {
    refused: "its values would be lost; keep the field, rename it (`new was {}`), or lose them \
              (`drop field {};`)",
    lost: "its values are lost: the schema drops the field",
};

const GONE_MEMBER: Gone = Gone {
    refused: "records may hold it; keep the member and its number, rename it (`new was {}`), or \
              lose it (`drop member {}`)",
    lost: "records that hold it get what a new one has: the schema drops the member",
};

const NO_FIT: &str = "values of records may not fit; keep the type or take a wider one";
const NO_NUMBER: &str = "records that exist have no number; only a new class can";
const NO_TIME: &str =
    "records that exist have no time of insertion; add the field as nullable, without a default";
const NO_VALUE: &str = "records that exist have no value; give a default or make it nullable";

struct Comparison<'d> {
    /// Both in the words of the older data.
    old: &'d Dictionary,
    new: &'d Dictionary,
    /// Both as they are written.
    written: (&'d Dictionary, &'d Dictionary),
    /// A field may become required, which the records then decide.
    may_require: bool,
    lacks_value: bool,
    changes: Vec<SchemaChange>,
    /// The changes of marks, which no user wrote.
    of_marks: Vec<SchemaChange>,
}

impl<'d> Comparison<'d> {
    fn new(
        (old, new): (&'d Dictionary, &'d Dictionary),
        written: (&'d Dictionary, &'d Dictionary),
    ) -> Self {
        let may_require = new.past.is_strict;
        Comparison {
            old,
            new,
            written,
            may_require,
            lacks_value: false,
            changes: Vec::new(),
            of_marks: Vec::new(),
        }
    }

    /// The change of a mark is told only if it is the one reason for a refusal.
    fn finish(self) -> SchemaDiff {
        let has_other_marks = !self.of_marks.is_empty();
        let mut diff = SchemaDiff {
            changes: self.changes,
            has_other_marks,
            is_reordered: false,
            lacks_value: self.lacks_value,
        };
        if diff.is_applicable() {
            let is_refused = |change: &SchemaChange| matches!(change.effect, Effect::Refused(_));
            diff.changes.extend(self.of_marks.into_iter().filter(is_refused));
        }
        diff
    }

    /// Compares something, and sets its changes aside if it is a mark.
    fn aside_if(&mut self, is_mark: bool, compare: impl FnOnce(&mut Self)) {
        let start = self.changes.len();
        compare(self);
        if is_mark {
            self.of_marks.extend(self.changes.drain(start..));
        }
    }
}

impl Comparison<'_> {
    /// Notes a change; `refusal` counts only where records are kept.
    fn note(
        &mut self,
        within: Option<&str>,
        (old, new): (Option<String>, Option<String>),
        refusal: Option<&str>,
    ) {
        let effect = refusal.map_or(Effect::Applied, |why| Effect::Refused(why.to_owned()));
        let within = within.map(str::to_owned);
        self.changes.push(SchemaChange {
            within,
            old,
            new,
            effect,
            lost: None,
            checks_keys: false,
            checks_values: false,
        });
    }

    /// Notes that something is gone that records have: lost if the newer dictionary drops it, else
    /// refused.
    fn note_gone(&mut self, within: Option<&str>, old: (Place, String), new_scope: Scope) {
        let (place, text) = old;
        let gone = match place.1 {
            Kind::Class => &GONE_CLASS,
            Kind::Member => &GONE_MEMBER,
            _ => &GONE_FIELD,
        };
        let name = self.old.name_of(place);
        let is_dropped = self.new.past.drops(new_scope, name);
        let why = self.unsaid(place, new_scope).unwrap_or(gone.refused.replace("{}", name));
        self.note(within, (Some(text), None), (!is_dropped).then_some(&why));
        if let Some(change) = self.changes.last_mut().filter(|_| is_dropped) {
            change.lost = Some(gone.lost);
        }
    }

    /// How the declaration of a class, enum or struct begins.
    fn heads(&self, kind: Kind, old: Option<usize>, new: Option<usize>) -> [Option<String>; 2] {
        let head = |dictionary: &Dictionary, at: usize| {
            let place = (Scope::Top, kind, at);
            let word = match kind {
                Kind::Enum => "enum",
                Kind::Struct => "struct",
                _ if dictionary.classes[at].local => "local class",
                _ => "class",
            };
            format!("{word} {}", dictionary.name_text(place))
        };
        [old.map(|at| head(self.written.0, at)), new.map(|at| head(self.written.1, at))]
    }

    /// Notes a class, enum or struct that only one of the two has.
    fn note_alone(&mut self, kind: Kind, old: Option<usize>, new: Option<usize>) {
        let [old, new] = self.heads(kind, old, new);
        self.note(None, (old, new), None);
    }

    /// Notes a renamed declaration, and gives the name under which its parts are told.
    fn within(&mut self, kind: Kind, old: usize, new: usize) -> String {
        let [old, new] = self.heads(kind, Some(old), Some(new));
        let is_local =
            |head: &Option<String>| head.as_ref().is_some_and(|h| h.starts_with("local"));
        // Another place of the records is judged, and told, by itself.
        if old != new && is_local(&old) == is_local(&new) {
            self.note(None, (old, new.clone()), None);
        }
        let head = new.unwrap_or_default();
        head.split_once(" was ").map_or(head.clone(), |(head, _)| head.to_owned())
    }

    fn name(&mut self) {
        let [old, new] = [self.old, self.new].map(|one| format!("declare database {};", one.name));
        if old != new {
            let why = "this is another database; keep the name, or take a folder of its own for it";
            self.note(None, (Some(old), Some(new)), Some(why));
        }
    }

    fn enums(&mut self, stored: &Stored) {
        let (old_enums, new_enums) = (&self.old.enums, &self.new.enums);
        for (at, old) in old_enums.iter().enumerate() {
            let found = new_enums.iter().position(|new| new.name == old.name);
            self.aside_if(old.is_mark(), |this| match found {
                Some(new_at) => {
                    let within = this.within(Kind::Enum, at, new_at);
                    this.members(&within, (at, new_at), stored.enums[at]);
                }
                // Fields that had it are of another type now: that is judged there.
                None => this.note_alone(Kind::Enum, Some(at), None),
            });
        }
        for (at, new) in new_enums.iter().enumerate() {
            if !old_enums.iter().any(|old| old.name == new.name) {
                self.aside_if(new.is_mark(), |this| this.note_alone(Kind::Enum, None, Some(at)));
            }
        }
    }

    fn members(&mut self, within: &str, (old_at, new_at): (usize, usize), is_stored: bool) {
        let (old, new) = (&self.old.enums[old_at], &self.new.enums[new_at]);
        let text = |dictionary: &Dictionary, declared: usize, at: usize| {
            let name = dictionary.name_text((Scope::Enum(declared), Kind::Member, at));
            format!("{name} = {}", dictionary.enums[declared].members[at].1)
        };
        for (at, (name, number)) in old.members.iter().enumerate() {
            let now = new.members.iter().position(|(now, _)| now == name);
            let before = text(self.written.0, old_at, at);
            let Some(now_at) = now else {
                if is_stored {
                    let place = (Scope::Enum(old_at), Kind::Member, at);
                    self.note_gone(Some(within), (place, before), Scope::Enum(new_at));
                } else {
                    self.note(Some(within), (Some(before), None), None);
                }
                continue;
            };
            let now = text(self.written.1, new_at, now_at);
            let why = "records may hold it; keep the member and its number";
            let why = (is_stored && new.members[now_at].1 != *number).then_some(why);
            if before != now {
                self.note(Some(within), (Some(before), Some(now)), why);
            }
        }
        for (at, (name, _)) in new.members.iter().enumerate() {
            if old.number(name).is_none() {
                self.note(Some(within), (None, Some(text(self.written.1, new_at, at))), None);
            }
        }
    }

    fn structs(&mut self, stored: &Stored) {
        let (old_structs, new_structs) = (&self.old.structs, &self.new.structs);
        for (at, old) in old_structs.iter().enumerate() {
            let found = new_structs.iter().position(|new| new.name == old.name);
            self.aside_if(old.is_mark(), |this| match found {
                Some(new_at) => {
                    let within = this.within(Kind::Struct, at, new_at);
                    let scopes = (Scope::Struct(at), Scope::Struct(new_at));
                    let fields = (&*old.fields, &*new_structs[new_at].fields);
                    this.fields(&within, scopes, fields, stored.structs[at]);
                }
                None => this.note_alone(Kind::Struct, Some(at), None),
            });
        }
        for (at, new) in new_structs.iter().enumerate() {
            if !old_structs.iter().any(|old| old.name == new.name) {
                self.aside_if(new.is_mark(), |this| this.note_alone(Kind::Struct, None, Some(at)));
            }
        }
    }

    fn classes(&mut self) {
        let (old_classes, new_classes) = (&self.old.classes, &self.new.classes);
        for (at, old) in old_classes.iter().enumerate() {
            // A dropped class may have left a placeholder with its name.
            let is_dropped = !old.local && self.new.past.drops(Scope::Top, &old.name);
            let found = self.new.namesake(old).map(|new| new.id.0 as usize);
            let Some(new_at) = found.filter(|_| !is_dropped) else {
                let [head, _] = self.heads(Kind::Class, Some(at), None);
                if old.local {
                    let is_mark = self.written.0.is_dropped_class(&self.written.0.classes[at]);
                    self.aside_if(is_mark, |this| this.note(None, (head, None), None));
                } else {
                    let place = (Scope::Top, Kind::Class, at);
                    self.note_gone(None, (place, head.unwrap_or_default()), Scope::Top);
                }
                continue;
            };
            let new = &new_classes[new_at];
            if self.is_plainly_same(at, new_at) {
                continue;
            }
            if old.local != new.local {
                let why = "its records would be lost; keep it without `local`";
                let [old, now] = self.heads(Kind::Class, Some(at), Some(new_at));
                self.note(None, (old, now), new.local.then_some(why));
            }
            let within = self.within(Kind::Class, at, new_at);
            let is_stored = !old.local && !new.local;
            let scopes = (Scope::Class(at), Scope::Class(new_at));
            self.fields(&within, scopes, (&old.fields, &new.fields), is_stored);
            self.indexes(&within, (old, new), is_stored);
            self.rules(&within, (old, new), is_stored);
            self.rest(&within, (at, new_at));
        }
        for (at, new) in new_classes.iter().enumerate() {
            if self.old.namesake(new).is_none() {
                let is_mark = self.written.1.is_dropped_class(&self.written.1.classes[at]);
                self.aside_if(is_mark, |this| this.note_alone(Kind::Class, None, Some(at)));
            }
        }
    }

    /// True if two classes are the same, as far as that shows without their texts. Most classes
    /// take no part in a change.
    fn is_plainly_same(&self, old_at: usize, new_at: usize) -> bool {
        // Other types stand for declarations by their numbers, and -0.0 equals 0.0.
        let is_plain = |field: &FieldDef| match field.ty {
            Type::Enum(_) | Type::Struct(_) | Type::Ref(_) => false,
            Type::Vector(_) | Type::Array(..) => false,
            Type::Float | Type::Double => field.default.is_none(),
            _ => true,
        };
        let is_same = |(old, new): (&Dictionary, &Dictionary)| {
            let rules = old.rules_of(old.classes[old_at].id);
            let has_same_rules = rules.eq(new.rules_of(new.classes[new_at].id));
            let has_same_types =
                old.text_types(old.classes[old_at].id).eq(new.text_types(new.classes[new_at].id));
            let is_like = |own: &IndexDef, other: &IndexDef| old.declares_like(own, (new, other));
            let (old, new) = (&old.classes[old_at], &new.classes[new_at]);
            (old.local, old.list, &old.fields, &old.events)
                == (new.local, new.list, &new.fields, &new.events)
                && has_same_rules
                && has_same_types
                && old.indexes.len() == new.indexes.len()
                && starts_with(&old.indexes, &new.indexes, is_like)
        };
        self.written.0.past.was.is_empty()
            && self.written.1.past.was.is_empty()
            && self.old.classes[old_at].fields.iter().all(is_plain)
            && is_same((self.old, self.new))
            && is_same(self.written)
    }

    fn fields(
        &mut self,
        within: &str,
        (old_scope, new_scope): (Scope, Scope),
        (old, new): (&[FieldDef], &[FieldDef]),
        is_stored: bool,
    ) {
        for (at, before) in old.iter().enumerate() {
            let text = self.written.0.field_text(old_scope, at);
            let Some(now_at) = new.iter().position(|now| now.name == before.name) else {
                let place = (old_scope, Kind::Field, at);
                let is_mark = self.written.0.is_dropped_field(old_scope, at, before)
                    || is_hidden_name(&before.name);
                self.aside_if(is_mark, |this| match is_stored {
                    true => this.note_gone(Some(within), (place, text), new_scope),
                    false => this.note(Some(within), (Some(text), None), None),
                });
                continue;
            };
            let new_text = self.written.1.field_text(new_scope, now_at);
            let text_type = |of: &Dictionary, scope, at: usize| match scope {
                Scope::Class(class) => of.text_type(of.classes[class].id, FieldId(at as u32)),
                _ => None,
            };
            let types =
                (text_type(self.old, old_scope, at), text_type(self.new, new_scope, now_at));
            let is_other = matches!(types, (Some(before), Some(now)) if before != now);
            let why = self.misfit(before, &new[now_at]).or(is_other.then_some(NO_FIT));
            let why = why.filter(|_| is_stored);
            // An enum may have become a struct of the same name.
            if text != new_text || why.is_some() {
                self.note(Some(within), (Some(text), Some(new_text)), why);
                if let Some(change) = self.changes.last_mut().filter(|_| is_stored) {
                    let loses_null = before.accepts_null() && !new[now_at].accepts_null();
                    let is_checked = loses_null || matches!(types, (None, Some(_)));
                    change.checks_values = why.is_none() && is_checked;
                }
            }
        }
        for (at, now) in new.iter().enumerate() {
            if old.iter().any(|before| before.name == now.name) {
                continue;
            }
            let mistaken = self.mistaken((new_scope, Kind::Field, at), old_scope);
            let why = match (mistaken, &now.ty) {
                _ if !is_stored => None,
                (Some(why), _) => Some(why),
                _ if now.defaults_to_now() => Some(NO_TIME.to_owned()),
                _ if self.new.has_initial_value(now) => None,
                (None, Type::Autoid) => Some(NO_NUMBER.to_owned()),
                (None, _) => {
                    self.lacks_value = true;
                    Some(NO_VALUE.to_owned())
                }
            };
            let text = self.written.1.field_text(new_scope, at);
            let is_mark =
                self.written.1.is_dropped_field(new_scope, at, now) || is_hidden_name(&now.name);
            self.aside_if(is_mark, |this| {
                this.note(Some(within), (None, Some(text)), why.as_deref())
            });
        }
    }

    /// Why values of a field may not fit its newer declaration.
    fn misfit(&self, old: &FieldDef, new: &FieldDef) -> Option<&'static str> {
        if !self.fits(&old.ty, &new.ty) {
            return Some(NO_FIT);
        }
        let loses_null = old.accepts_null() && !new.accepts_null();
        (loses_null && !self.may_require).then_some("records may have null there; keep it nullable")
    }

    /// True if the newer type holds every value of the older one. The members of enums and the
    /// fields of structs are judged where they are declared.
    fn fits(&self, old: &Type, new: &Type) -> bool {
        match (old, new) {
            (Type::Signed(old), Type::Signed(new)) => old <= new,
            (Type::Unsigned(old), Type::Unsigned(new)) => old <= new,
            (Type::Unsigned(old), Type::Signed(new)) => old < new,
            (Type::Float, Type::Double) => true,
            (Type::Char(old), Type::Char(new)) => old <= new,
            (Type::Char(_), Type::String) => true,
            (Type::Binary(Some(old)), Type::Binary(Some(new))) => old <= new,
            (Type::Binary(_), Type::Binary(None) | Type::Blob) => true,
            (Type::Blob, Type::Binary(None)) => true,
            (Type::Vector(old), Type::Vector(new)) => self.fits(old, new),
            (Type::Array(old, count), Type::Array(new, now)) => count == now && self.fits(old, new),
            (Type::Enum(old), Type::Enum(new)) => {
                self.old.enums[old.0 as usize].name == self.new.enums[new.0 as usize].name
            }
            (Type::Struct(old), Type::Struct(new)) => {
                self.old.structs[old.0 as usize].name == self.new.structs[new.0 as usize].name
            }
            (Type::Ref(old), Type::Ref(new)) => {
                self.old.classes[old.0 as usize].name == self.new.classes[new.0 as usize].name
            }
            _ => old == new,
        }
    }

    fn indexes(&mut self, within: &str, (old, new): (&ClassDef, &ClassDef), is_stored: bool) {
        let texts = |dictionary: &Dictionary, class: &ClassDef| -> Vec<String> {
            (0..class.indexes.len()).map(|at| dictionary.index_text(class, at)).collect()
        };
        let (old_texts, new_texts) = (texts(self.old, old), texts(self.new, new));
        let (old_written, new_written) = (&self.written.0.classes, &self.written.1.classes);
        let old_written = texts(self.written.0, &old_written[old.id.0 as usize]);
        let new_written = texts(self.written.1, &new_written[new.id.0 as usize]);
        for (at, (text, written)) in old_texts.iter().zip(old_written).enumerate() {
            let same = new_texts.iter().position(|now| now == text);
            if let Some(now) = same {
                self.suffix(within, (old, at), (new, now));
            }
            match same {
                None => self.note(Some(within), (Some(written), None), None),
                Some(now) if new_written[now] != written => {
                    let change = (Some(written), Some(new_written[now].clone()));
                    self.note(Some(within), change, None);
                }
                Some(_) => {}
            }
        }
        for ((text, written), index) in new_texts.iter().zip(new_written).zip(&new.indexes) {
            if !old_texts.contains(text) {
                self.note(Some(within), (None, Some(written)), None);
                if let Some(change) = self.changes.last_mut().filter(|_| is_stored) {
                    change.effect =
                        if index.unique { Effect::AppliedIfUnique } else { Effect::Applied };
                    change.checks_keys = self.new.can_refuse(index);
                }
            }
        }
        if is_stored {
            self.addresses(within, (old, new));
        }
    }

    /// Another suffix is told only if a program's schema asks for it.
    fn suffix(&mut self, within: &str, old: (&ClassDef, usize), new: (&ClassDef, usize)) {
        let suffix = self.new.suffix_name(&new.0.indexes[new.1]);
        if suffix == self.old.suffix_name(&old.0.indexes[old.1]) {
            return;
        }
        let text = |of: &Dictionary, (class, at): (&ClassDef, usize)| {
            Some(of.suffixed_index_text(&of.classes[class.id.0 as usize], at))
        };
        let texts = (text(self.written.0, old), text(self.written.1, new));
        let is_hidden = suffix.is_none() || self.new.is_changed();
        self.aside_if(is_hidden, |this| this.note(Some(within), texts, None));
    }

    fn addresses(&mut self, within: &str, (old, new): (&ClassDef, &ClassDef)) {
        if let Some(at) = resized_address((self.old, old), (self.new, new)) {
            let text = self.written.1.index_text(&self.written.1.classes[new.id.0 as usize], at);
            let why = "an address of another width is in another network; keep its type, or copy \
                       it to a new field";
            self.note(Some(within), (None, Some(text)), Some(why));
        }
    }

    fn rules(&mut self, within: &str, (old, new): (&ClassDef, &ClassDef), is_stored: bool) {
        for kind in RuleKind::ALL {
            let (before, now) = (self.old.rule(old.id, kind), self.new.rule(new.id, kind));
            if before == now {
                continue;
            }
            let text = |of: &Dictionary, class| of.rule(class, kind).map(|rule| rule.text());
            let texts = (text(self.written.0, old.id), text(self.written.1, new.id));
            let now = now.filter(|_| is_stored);
            self.note(Some(within), texts, now.and_then(|now| rules::trap(old, new, now)));
            if let Some(change) = self.changes.last_mut() {
                change.lost = now.and_then(|now| rules::loss(old, before, now));
            }
        }
    }

    /// Compares the declarations that do not affect records.
    fn rest(&mut self, within: &str, (old, new): (usize, usize)) {
        // Each text, and whether it is that of a mark.
        let texts = |dictionary: &Dictionary, at: usize| -> Vec<(String, bool)> {
            let class = &dictionary.classes[at];
            let declared: Vec<_> = dictionary.declared_events(class).collect();
            let text = |event| (dictionary.event_text(class, event), !declared.contains(&event));
            let list = class.list.then(|| ("list;".to_owned(), false));
            list.into_iter().chain(class.events.iter().map(text)).collect()
        };
        let lacks = |all: &[(String, bool)], text: &String| all.iter().all(|own| own.0 != *text);
        // In the words of the data, an event of a renamed field is the same.
        let (old, new) = (texts(self.old, old), texts(self.new, new));
        for (text, is_mark) in old.iter().filter(|(text, _)| lacks(&new, text)) {
            self.aside_if(*is_mark, |this| {
                this.note(Some(within), (Some(text.clone()), None), None)
            });
        }
        for (text, is_mark) in new.iter().filter(|(text, _)| lacks(&old, text)) {
            self.aside_if(*is_mark, |this| {
                this.note(Some(within), (None, Some(text.clone())), None)
            });
        }
    }
}

/// Advice on a `was` that the newer dictionary leaves out.
impl Comparison<'_> {
    /// The advice for something that the data has, and the newer dictionary seems not to have.
    fn unsaid(&self, old: Place, new_scope: Scope) -> Option<String> {
        let (name, stored) = (self.written.0.name_of(old), self.old.name_of(old));
        let is_there = name != stored && self.is_declared((new_scope, old.1), name, None);
        is_there.then(|| advice(name, stored))
    }

    /// The advice for something that seems to be new: its values are taken for those of something
    /// else, which has its former name now.
    fn mistaken(&self, new: Place, old_scope: Scope) -> Option<String> {
        if self.written.0.past.was.is_empty() || self.new.past.is_strict {
            return None;
        }
        let name = self.written.1.name_of(new);
        let mut all = self.written.0.places();
        let (old, _) = all
            .find(|((scope, kind, _), now)| (*scope, *kind) == (old_scope, new.1) && now == name)?;
        let stored = self.old.name_of(old);
        let is_taken = self.is_declared((new.0, new.1), stored, Some(stored));
        is_taken.then(|| advice(name, stored))
    }

    /// True if the newer dictionary has something of this name that says nothing of former ones;
    /// where the data has it is asked, too, if that is given.
    fn is_declared(&self, (scope, kind): (Scope, Kind), name: &str, stored: Option<&str>) -> bool {
        let (new, written) = (self.new, self.written.1);
        new.places().zip(written.places()).any(|((place, in_data), (_, now))| {
            (place.0, place.1) == (scope, kind)
                && now == name
                && written.past.was(place).is_empty()
                && stored.is_none_or(|stored| in_data == stored)
        })
    }
}

fn advice(name: &str, stored: &str) -> String {
    format!("the data has it as `{stored}`: declare `{name} was {stored}`")
}

/// True if a field of `data` can hold every value that one of `program` can.
pub(crate) fn holds(
    (data, found): (&Dictionary, &FieldDef),
    (program, wanted): (&Dictionary, &FieldDef),
) -> bool {
    let comparison = Comparison::new((program, data), (program, data));
    Comparison { may_require: false, ..comparison }.misfit(wanted, found).is_none()
}
