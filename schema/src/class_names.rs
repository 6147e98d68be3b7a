//! Finds a class by its name, without comparing it with the names of all other classes.
//!
//! The table is only a hint, so code that renames a class need not know of it: a name that it
//! lacks is searched for.

use xxhash_rust::xxh3::xxh3_64;

use crate::ClassDef;

/// So few names are compared sooner than one is hashed.
const SEARCHED_MAX: usize = 4;

/// The hash of each name with the position of its class, in order.
#[derive(Clone)]
pub(crate) struct ClassNames(Vec<(u64, usize)>);

impl ClassNames {
    pub(crate) fn of(classes: &[ClassDef]) -> ClassNames {
        let hashes = classes.iter().map(|class| xxh3_64(class.name.as_bytes()));
        let mut hashes: Vec<_> = hashes.zip(0..).collect();
        hashes.sort_unstable();
        ClassNames(hashes)
    }

    #[inline]
    pub(crate) fn find<'c>(&self, classes: &'c [ClassDef], name: &str) -> Option<&'c ClassDef> {
        let hinted = if classes.len() > SEARCHED_MAX { self.hinted(classes, name) } else { None };
        hinted.or_else(|| classes.iter().find(|class| class.name == name))
    }

    #[inline(never)]
    fn hinted<'c>(&self, classes: &'c [ClassDef], name: &str) -> Option<&'c ClassDef> {
        let hash = xxh3_64(name.as_bytes());
        let (_, position) = self.0.get(self.0.partition_point(|(other, _)| *other < hash))?;
        classes.get(*position).filter(|class| class.name == name)
    }
}

/// A hint is no part of a dictionary's value.
impl PartialEq for ClassNames {
    fn eq(&self, _: &ClassNames) -> bool {
        true
    }
}

impl std::fmt::Debug for ClassNames {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("ClassNames").finish_non_exhaustive()
    }
}

#[cfg(test)]
mod tests {
    use crate::Dictionary;

    #[test]
    fn a_class_is_found_by_its_present_name_only() {
        let classes: String = (0..30).map(|at| format!("class C{at} {{ int4 a; }};")).collect();
        let mut all = Dictionary::parse(&format!("declare database d; {classes}")).expect("valid");
        all.classes[7].name = "New".to_owned();
        all.classes[8].name = "C7".to_owned();
        for class in all.classes() {
            assert_eq!(all.class_by_name(&class.name), Some(class));
        }
        assert_eq!(all.class_by_name("C8"), None);
    }
}
