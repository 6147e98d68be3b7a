//! The schema file of a served node, which runs no application.
//!
//! Such a file adds what it declares, as an application does. But no code depends on it, so it
//! neither holds back nor undoes `schema apply`, and only its `drop` removes anything.

use std::borrow::Cow;
use std::collections::BTreeSet;

use super::drops::{self, Things};
use super::users::User;
use crate::Dictionary;
use crate::ddl::marks::tombstone;

impl Dictionary {
    /// This schema as the file of a served node. The drops named in `idle_drops`, as
    /// [`Dictionary::drops`] names them, are not carried out.
    #[doc(hidden)]
    #[must_use]
    pub fn into_file(self, idle_drops: BTreeSet<String>) -> Dictionary {
        Dictionary { user: User::File { idle_drops }, ..self }
    }

    /// True after [`Dictionary::into_file`].
    #[doc(hidden)]
    pub fn is_file(&self) -> bool {
        matches!(self.user, User::File { .. })
    }

    /// A name for each `drop` of this schema, such as `User.card`. It survives renames.
    #[doc(hidden)]
    pub fn drops(&self) -> Vec<String> {
        let all = self.past.dropped.iter().flat_map(|(scope, all)| {
            all.iter().filter_map(|names| Some(drops::shown(&self.thing(*scope, names.last()?))))
        });
        all.collect()
    }

    /// A file's `drop` stays there after it was carried out, and must spare what was made anew.
    fn dropped_by_file(&self, file: &Dictionary) -> Things {
        let (mut gone, labels) = (self.dropped_by(file), self.labels());
        for (place, thing) in self.things().filter(|(_, it)| labels.contains_key(&tombstone(it))) {
            if self.is_kept(place) {
                gone.remove(&thing);
            }
        }
        gone
    }

    /// Those of [`Dictionary::drops`] that would remove something from `data`.
    #[doc(hidden)]
    pub fn drops_pending_in(&self, data: &Dictionary) -> Vec<String> {
        let data = data.as_stored();
        if data.dropped_by_file(self).is_empty() {
            return Vec::new();
        }
        let is_pending =
            |name: &String| !data.dropped_by_file(&self.with_drops(|it| it == name)).is_empty();
        self.drops().into_iter().filter(is_pending).collect()
    }

    fn with_drops(&self, is_kept: impl Fn(&str) -> bool) -> Dictionary {
        let mut less = self.clone();
        for (scope, all) in &mut less.past.dropped {
            let name = |first: &String| drops::shown(&self.thing(*scope, first));
            all.retain(|names| names.last().is_some_and(|first| is_kept(&name(first))));
        }
        less.past.dropped.retain(|_, all| !all.is_empty());
        less
    }

    /// What this schema still asks of `data`. An application asks for all that it declares.
    #[doc(hidden)]
    pub fn asked_of(&self, data: &Dictionary) -> Cow<'_, Dictionary> {
        if !self.is_file() {
            return Cow::Borrowed(self);
        }
        match self.without_withdrawn(&self.in_words_of(data), data) {
            Cow::Borrowed(_) => self.without_outdated(data),
            Cow::Owned(less) => Cow::Owned(less.without_outdated(data).into_owned()),
        }
    }

    fn without_outdated(&self, data: &Dictionary) -> Cow<'_, Dictionary> {
        let gone = self.outdated_in(data);
        if gone.is_empty() {
            return Cow::Borrowed(self);
        }
        let (words, mut editor) = (self.in_words_of(data), self.edit());
        for (class, written) in words.classes.iter().zip(&mut editor.schema.classes) {
            let replaced =
                words.rules_of(class.id).filter(|it| gone.contains(&drops::of_rule(class, *it)));
            replaced.for_each(|rule| written.rules.retain(|it| it.kind != rule.kind));
        }
        words.remove_from(&mut editor.schema, &gone, false);
        let with_user = |less| Cow::Owned(Dictionary { user: self.user.clone(), ..less });
        editor.finish().map_or(Cow::Borrowed(self), with_user)
    }

    /// The names of what this file declares in vain, because it was dropped from `data`.
    #[doc(hidden)]
    pub fn declared_in_vain(&self, data: &Dictionary) -> Vec<String> {
        let (data, gone) = (data.as_stored(), self.outdated_in(&data.as_stored()));
        let words = self.in_words_of(&data);
        words
            .things()
            .filter(|(_, it)| gone.contains(it))
            .map(|(_, it)| drops::shown(&it))
            .collect()
    }

    /// The things and rules of a file that `data` lacks, and has a tombstone for.
    fn outdated_in(&self, data: &Dictionary) -> Things {
        let labels = if self.is_file() { data.labels() } else { return Things::new() };
        if labels.is_empty() {
            return Things::new();
        }
        let all = |of: &Dictionary| -> Things {
            let rules = of
                .classes
                .iter()
                .flat_map(|class| of.rules_of(class.id).map(|rule| drops::of_rule(class, rule)));
            of.things().map(|(_, thing)| thing).chain(rules).collect()
        };
        let (declared, live) = (all(&self.in_words_of(data)), all(data));
        declared
            .difference(&live)
            .filter(|it| labels.contains_key(&tombstone(it)))
            .cloned()
            .collect()
    }

    /// What a node tells its leader of this schema: see [`Dictionary::reduced_to`].
    #[doc(hidden)]
    pub fn as_reported(&self, data: &Dictionary) -> Cow<'_, Dictionary> {
        match (&self.user, self.asked_of(data)) {
            (User::File { idle_drops }, asked) if !idle_drops.is_empty() => {
                Cow::Owned(asked.with_drops(|name| !idle_drops.contains(name)))
            }
            (_, asked) => asked,
        }
    }

    /// This dictionary of the data without what one of these files drops, and none declares. None
    /// if nothing goes.
    #[doc(hidden)]
    pub fn without_drops_of(&self, files: &[&Dictionary]) -> Option<Dictionary> {
        let mut gone: Things = files.iter().flat_map(|file| self.dropped_by_file(file)).collect();
        for file in files.iter().filter(|_| !gone.is_empty()).collect::<Vec<_>>() {
            file.in_words_of(self).things().for_each(|(_, thing)| _ = gone.remove(&thing));
        }
        gone.first()?;
        let mut editor = self.edit();
        self.drop_in(&mut editor, &gone, files);
        editor.finish().ok()
    }
}
