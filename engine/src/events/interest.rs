//! The changes that a subscriber wants: given by name, looked up once, tested for every change.

use quorate_schema::{Class, ClassDef, ClassId, Dictionary, FieldId};

use super::event::{Change, EventKind};
use super::queue::Limits;
use crate::Error;
use crate::names::nearest;

/// Whether inserts, updates and deletes are wanted. In an [`Interest`], none means all.
pub(super) type Kinds = [bool; 3];

/// Selects the changes that [`Database::subscribe`](struct.Database.html#method.subscribe) and
/// [`Database::observe`](struct.Database.html#method.observe) deliver, and limits how many may
/// wait.
///
/// A class without a kind of change selects all its changes. Each method that names a kind of
/// change adds it to the class named last.
///
/// ```
/// # use quorate_engine as quorate;
/// use quorate::Interest;
///
/// let movers = Interest::class("Airport").inserts().updates_of(&["latitude", "longitude"]);
/// let both = movers.and(Interest::class("Runway")).max_events(1_000);
/// # drop(both);
/// ```
#[derive(Clone, Debug, PartialEq, Eq)]
#[must_use]
pub struct Interest {
    classes: Vec<ClassInterest>,
    max_events: Option<usize>,
    max_bytes: Option<usize>,
    is_snapshot_first: bool,
    pub(super) ignores_conversions: bool,
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
struct ClassInterest {
    /// None for all.
    class: Option<String>,
    inserts: bool,
    updates: bool,
    deletes: bool,
    fields: Vec<String>,
}

impl Interest {
    /// Changes of the class with this name.
    pub fn class(name: &str) -> Interest {
        Interest::new(Some(name.to_owned()))
    }

    /// Changes of the class of a derived type.
    pub fn of<T: Class>() -> Interest {
        Interest::class(T::NAME)
    }

    /// Changes of all classes, local ones too.
    pub fn all_classes() -> Interest {
        Interest::new(None)
    }

    fn new(class: Option<String>) -> Interest {
        let classes = vec![ClassInterest { class, ..ClassInterest::default() }];
        Interest {
            classes,
            max_events: None,
            max_bytes: None,
            is_snapshot_first: false,
            ignores_conversions: false,
        }
    }

    /// New records.
    pub fn inserts(mut self) -> Interest {
        self.last().inserts = true;
        self
    }

    /// Every update, even if it changes no value.
    pub fn updates(mut self) -> Interest {
        self.last().updates = true;
        self
    }

    /// Updates that change at least one of these fields.
    pub fn updates_of(mut self, fields: &[&str]) -> Interest {
        self.last().fields.extend(fields.iter().copied().map(str::to_owned));
        self
    }

    /// Deleted records.
    pub fn deletes(mut self) -> Interest {
        self.last().deletes = true;
        self
    }

    /// The changes of both interests, in one order. If both set a limit, the greater holds.
    pub fn and(mut self, other: Interest) -> Interest {
        self.classes.extend(other.classes);
        self.max_events = self.max_events.max(other.max_events);
        self.max_bytes = self.max_bytes.max(other.max_bytes);
        self.is_snapshot_first |= other.is_snapshot_first;
        self.ignores_conversions &= other.ignores_conversions;
        self
    }

    /// Spares the gap after a schema change that adds, drops or widens fields of its classes. A
    /// subscriber that keeps copies of records needs that gap, since they are converted.
    #[doc(hidden)]
    pub fn ignoring_conversions(mut self) -> Interest {
        self.ignores_conversions = true;
        self
    }

    /// How many events may wait before the subscriber gets [`Lagged`](crate::Lagged) in their
    /// place; default 65 536.
    pub fn max_events(mut self, events: usize) -> Interest {
        self.max_events = Some(events);
        self
    }

    /// How much memory waiting events may take, in bytes: the records before and after, and 160
    /// bytes for each event; default 16 MiB. Events that are applied but not yet published may take
    /// as much again.
    pub fn max_bytes(mut self, bytes: usize) -> Interest {
        self.max_bytes = Some(bytes);
        self
    }

    /// Delivers a [`Lagged`](crate::Lagged) from log index 0 first, so that the code that reads the
    /// state after a gap also reads the initial state.
    pub fn snapshot_first(mut self) -> Interest {
        self.is_snapshot_first = true;
        self
    }

    fn last(&mut self) -> &mut ClassInterest {
        self.classes.last_mut().expect("every interest names a class or all")
    }

    /// The classes that it names.
    pub(super) fn names(&self) -> impl Iterator<Item = &str> {
        self.classes.iter().filter_map(|interest| interest.class.as_deref())
    }

    /// Each class with the kinds of changes of which some are wanted. The empty name is all
    /// classes.
    pub(super) fn kinds(&self) -> impl Iterator<Item = (String, Kinds)> {
        self.classes.iter().map(|it| {
            let updates = it.updates || !it.fields.is_empty();
            (it.class.clone().unwrap_or_default(), [it.inserts, updates, it.deletes])
        })
    }

    /// All changes of an item of [`Interest::kinds`].
    pub(super) fn of_kinds((name, kinds): (String, Kinds)) -> Interest {
        let mut interest = Interest::new(Some(name).filter(|name| !name.is_empty()));
        let class = interest.last();
        [class.inserts, class.updates, class.deletes] = kinds;
        interest
    }

    pub(super) fn is_snapshot_first(&self) -> bool {
        self.is_snapshot_first
    }

    pub(super) fn limits(&self) -> Limits {
        let default = Limits::default();
        Limits {
            events: self.max_events.unwrap_or(default.events),
            bytes: self.max_bytes.unwrap_or(default.bytes),
        }
    }

    pub(super) fn look_up(&self, dictionary: &Dictionary) -> Result<Wanted, Error> {
        let mut wanted = Wanted::default();
        for interest in &self.classes {
            let Some(name) = &interest.class else {
                for class in dictionary.classes() {
                    wanted.add(class.id, &interest.look_up(class)?);
                }
                continue;
            };
            let class = dictionary.class_by_name(name).ok_or_else(|| {
                let known = dictionary.classes().iter().map(|class| class.name.as_str());
                let hint = nearest(name, known).map(str::to_owned);
                Error::UnknownClass { name: name.clone(), hint }
            })?;
            wanted.add(class.id, &interest.look_up(class)?);
        }
        Ok(wanted)
    }
}

impl Interest {
    /// Looks the interest up after a schema change, and skips classes and fields that are gone.
    pub(super) fn look_up_again(&self, dictionary: &Dictionary) -> Wanted {
        let mut wanted = Wanted::default();
        for class in dictionary.live_classes() {
            let is_it = |of: &&ClassInterest| of.class.as_ref().is_none_or(|it| *it == class.name);
            let interests = self.classes.iter().filter(is_it);
            let found = interests.filter_map(|interest| interest.look_up(class).ok());
            found.for_each(|found| wanted.add(class.id, &found));
        }
        wanted
    }
}

impl ClassInterest {
    fn look_up(&self, class: &ClassDef) -> Result<OfClass, Error> {
        let field = |name: &String| {
            let known = || class.fields.iter().map(|field| field.name.as_str());
            class.field(name).map(|(field, _)| field).ok_or_else(|| Error::UnknownField {
                class: class.name.clone(),
                name: name.clone(),
                hint: nearest(name, known()).map(str::to_owned),
            })
        };
        let fields = self.fields.iter().map(field).collect::<Result<Vec<FieldId>, Error>>()?;
        let says_no_kind = !(self.inserts || self.updates || self.deletes) && fields.is_empty();
        Ok(OfClass {
            inserts: self.inserts || says_no_kind,
            updates: self.updates || says_no_kind,
            deletes: self.deletes || says_no_kind,
            fields,
        })
    }
}

/// An interest, looked up. Classes beyond the end of the list are not wanted.
#[derive(Clone, Debug, Default)]
pub(super) struct Wanted {
    /// By class id.
    classes: Vec<OfClass>,
}

#[derive(Clone, Debug, Default)]
struct OfClass {
    inserts: bool,
    updates: bool,
    deletes: bool,
    /// Updates that change one of these.
    fields: Vec<FieldId>,
}

impl Wanted {
    fn add(&mut self, class: ClassId, more: &OfClass) {
        let class = class.0 as usize;
        if self.classes.len() <= class {
            self.classes.resize(class + 1, OfClass::default());
        }
        let wanted = &mut self.classes[class];
        wanted.inserts |= more.inserts;
        wanted.updates |= more.updates;
        wanted.deletes |= more.deletes;
        for field in &more.fields {
            if !wanted.fields.contains(field) {
                wanted.fields.push(*field);
            }
        }
    }

    /// True if `next` makes changes without events that this subscriber would have wanted: it drops
    /// a class or a field of the filter, or is among `replaced`, whose records get other values.
    pub(super) fn misses(&self, old: &Dictionary, next: &Dictionary, replaced: &[ClassId]) -> bool {
        old.live_classes().any(|class| {
            let Some(wanted) = self.classes.get(class.id.0 as usize) else { return false };
            let is_wanted =
                wanted.inserts || wanted.updates || wanted.deletes || !wanted.fields.is_empty();
            let is_live = |of: &Dictionary, class: &ClassDef, field: &FieldId| {
                class.fields.get(field.0 as usize).is_some_and(|it| !it.is_placeholder())
                    || of.live_fields(class).any(|(id, _)| id == *field)
            };
            let now =
                next.class(class.id).filter(|it| !it.is_placeholder() || class.is_placeholder());
            let loses_field = |now| {
                wanted.fields.iter().any(|it| is_live(old, class, it) && !is_live(next, now, it))
            };
            is_wanted && (replaced.contains(&class.id) || now.is_none_or(loses_field))
        })
    }

    /// Forgets the classes that `next` has dropped, since a new class may get such a number.
    pub(super) fn forget_dropped(&mut self, old: &Dictionary, next: &Dictionary) {
        for (wanted, class) in self.classes.iter_mut().zip(old.classes()) {
            if next.class(class.id).is_none_or(ClassDef::is_placeholder) && !class.is_placeholder()
            {
                *wanted = OfClass::default();
            }
        }
    }

    /// Adds another subscriber's interest.
    pub(super) fn unite(&mut self, other: &Wanted) {
        for (class, more) in (0..).map(ClassId).zip(&other.classes) {
            self.add(class, more);
        }
    }

    /// The classes of which changes may be wanted.
    pub(super) fn classes(&self) -> impl Iterator<Item = ClassId> + use<> {
        (0..self.classes.len() as u32).map(ClassId)
    }

    /// True if some changes of this kind may be wanted.
    pub(super) fn may_have(&self, class: ClassId, kind: EventKind) -> bool {
        let Some(wanted) = self.classes.get(class.0 as usize) else { return false };
        match kind {
            EventKind::Inserted => wanted.inserts,
            EventKind::Updated => wanted.updates || !wanted.fields.is_empty(),
            EventKind::Deleted => wanted.deletes,
        }
    }

    /// True if this change is wanted.
    pub(super) fn has(&self, change: &Change) -> bool {
        let class = change.handle.class;
        if !self.may_have(class, change.kind) {
            return false;
        }
        let wanted = &self.classes[class.0 as usize];
        let is_changed = |field: &FieldId| change.has_changed(*field);
        change.kind != EventKind::Updated || wanted.updates || wanted.fields.iter().any(is_changed)
    }
}
