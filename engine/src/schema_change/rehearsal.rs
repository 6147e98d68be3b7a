//! What a schema change would find in the records, learned by reading them.
//!
//! It changes nothing and needs no draft, so a read-only guest or worker can do it. Commits that
//! come later are not seen: only the change itself decides.

use std::collections::HashSet;

use quorate_schema::{ClassDef, ClassEvolution, Dictionary, Gap, IndexDef, RecordRef};

use crate::elements::{self, keys_of};
use crate::keys::readable;
use crate::{Access, Database, Error, EvolveError, Isolation, Transaction};

/// The records of a class that have a [`Gap`].
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct GapCount {
    /// The first names of the class and the field.
    pub stored_as: (String, String),
    /// `Class.field`, as the reader knows them.
    pub name: String,
    /// What they lack.
    pub gap: Gap,
    /// How many they are; at least one.
    pub records: u64,
}

impl GapCount {
    /// What becomes of these records if the change is made without them.
    pub fn warning(&self) -> String {
        let GapCount { name, records, .. } = self;
        let have =
            if *records == 1 { "1 record has".into() } else { format!("{records} records have") };
        match self.gap {
            Gap::Null(_) => format!(
                "{name} stays nullable, because {have} null there. Give them a value, and apply \
                 the schema again"
            ),
            _ => format!(
                "{have} an empty text in {name}, which becomes zero. In a nullable field it would \
                 become null"
            ),
        }
    }
}

/// The names of the classes of `from` whose records [`Transaction::count_gaps`] reads, and with
/// `for_rehearsal` also those that [`Transaction::rehearse`] reads.
#[doc(hidden)]
pub fn classes_to_read(from: &Dictionary, to: &Dictionary, for_rehearsal: bool) -> Vec<String> {
    let all = evolutions(from, to).filter(|(class, evolution)| {
        !evolution.gaps().is_empty() || for_rehearsal && can_refuse(to, class, evolution)
    });
    all.map(|(_, evolution)| evolution.old_class().name.clone()).collect()
}

impl Transaction<'_> {
    /// Counts the records that lack a value which a change to `to` needs.
    #[doc(hidden)]
    pub fn count_gaps(&self, to: &Dictionary) -> Result<Vec<GapCount>, Error> {
        let (from, mut all) = (self.dictionary(), Vec::new());
        let stored = from.as_stored();
        for (_, evolution) in evolutions(from, to) {
            let class = evolution.old_class();
            for gap in evolution.gaps() {
                let (Gap::Null(field) | Gap::EmptyText(field)) = gap else { continue };
                let lacks = |record: RecordRef<'_>| match gap {
                    Gap::Null(_) => record.is_null(field),
                    _ => record.text(field) == Some(""),
                };
                let scan = self.scan(&class.name)?;
                let records = scan.filter(|(_, it)| lacks(RecordRef::new(from, class, it.image())));
                let (first, at) = (&stored.classes()[class.id.0 as usize], field.0 as usize);
                all.push(GapCount {
                    stored_as: (first.name.clone(), first.fields[at].name.clone()),
                    name: format!("{}.{}", class.name, class.fields[at].name),
                    gap,
                    records: records.count() as u64,
                });
            }
        }
        all.retain(|count| count.records > 0);
        Ok(all)
    }

    /// The first record or key for which a change to `to` would be refused.
    #[doc(hidden)]
    pub fn rehearse(&self, to: &Dictionary) -> Result<Option<EvolveError>, Error> {
        let all = evolutions(self.dictionary(), to);
        for (class, evolution) in all.filter(|(class, it)| can_refuse(to, class, it)) {
            let name = &evolution.old_class().name;
            let unique = new_indexes(class, &evolution).filter(|index| index.unique);
            let mut unique: Vec<_> = unique.map(|index| (index, HashSet::new())).collect();
            for (handle, record) in self.scan(name)? {
                let image = evolution.image(record.image());
                let image = image.and_then(|it| elements::check(to, class, &it).map(|()| it));
                let image = match image {
                    Ok(image) => image,
                    Err(error) => {
                        let class = name.clone();
                        return Ok(Some(EvolveError::Record { class, id: handle.id, error }));
                    }
                };
                for (index, seen) in &mut unique {
                    let mut keys = keys_of(to, index, &image).into_iter().filter(|it| !it.has_null);
                    if let Some(twice) = keys.find(|key| !seen.insert(key.bytes.to_vec())) {
                        let (class, key) = (name.clone(), readable(to, index, &twice.bytes));
                        let index = index.name.clone();
                        return Ok(Some(EvolveError::NotUnique { class, index, key }));
                    }
                }
            }
        }
        Ok(None)
    }
}

impl Database {
    /// A warning for each field in which a change to `to` turns empty texts into zero. It reads
    /// those classes, and gives no warning if it cannot.
    #[doc(hidden)]
    pub fn warnings_of_conversion(&self, to: &Dictionary) -> Vec<String> {
        let count = || {
            let mut connection = self.connect_internal().ok()?;
            let reader = connection.begin(Access::ReadOnly, Isolation::Snapshot).ok()?;
            reader.count_gaps(to).ok()
        };
        let counts = to.has_text_types().then(count).flatten().unwrap_or_default();
        let empty = counts.iter().filter(|count| matches!(count.gap, Gap::EmptyText(_)));
        empty.map(GapCount::warning).collect()
    }
}

/// The replicated classes of `to` that take over records.
fn evolutions<'d>(
    from: &'d Dictionary,
    to: &'d Dictionary,
) -> impl Iterator<Item = (&'d ClassDef, ClassEvolution<'d>)> {
    let all = to.classes().iter().zip(ClassEvolution::all(from, to));
    all.filter(|(class, _)| !class.local).filter_map(|(class, it)| Some((class, it?)))
}

fn new_indexes<'d>(
    class: &'d ClassDef,
    evolution: &ClassEvolution<'d>,
) -> impl Iterator<Item = &'d IndexDef> {
    let old = &evolution.old_class().indexes;
    class.indexes.iter().filter(|new| !old.iter().any(|old| evolution.keeps_entries(old, new)))
}

fn can_refuse(to: &Dictionary, class: &ClassDef, evolution: &ClassEvolution<'_>) -> bool {
    let is_checked = |index: &IndexDef| index.unique || to.checks_keys(class.id);
    evolution.checks_values() || new_indexes(class, evolution).any(is_checked)
}
