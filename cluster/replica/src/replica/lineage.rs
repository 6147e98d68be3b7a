//! The cluster's schema: replicated like the data, and changed by an item of the log.
//!
//! Each application is opened with its own dictionary. The cluster's dictionary must serve all of
//! them: an application must find everything that it declares, under the names it knows. If
//! something is missing, the application's node requests a schema change (`schema_change`). The new
//! dictionary adds the application's declarations and keeps those that the application leaves out:
//! an older application may still search an index that a newer one no longer needs, and rely on it
//! for unique keys.
//!
//! * An application is *newer* if the cluster's records can be converted to its dictionary.
//! * It is *older* if the cluster's dictionary serves it, or if its dictionary was adopted before.
//!   In the second case, everything that it declares and that was dropped since is restored.
//! * If each dictionary has something that the other lacks, the application gets a dictionary that
//!   combines both, if there is one ([`Dictionary::with_branch`]).
//! * Any other application is refused.
//! * The file of a served node counts as an application, but for what was dropped since.
//!
//! The cluster's dictionary keeps the first name of each item, even if newer applications rename
//! it, and each node shows its application the names that the application knows. So a rename
//! changes nothing here. A field or class that an application drops also stays while another
//! application declares it.
//!
//! Classes and fields keep their numbers, because running applications remember them. Nodes of the
//! first release take part too: the log holds a complete dictionary, which every node applies by
//! the same rule ([`Lineage::next`]). A dictionary that drops something, or has newer features,
//! enters the log only when all members can read it (`schema_change`, `schema_features`).

use std::sync::Arc;

use quorate_engine::dictionary_digest;
use quorate_schema::bytes::{Malformed, Reader, Writer};
use quorate_schema::{Dictionary, SchemaDiff};

/// How many adopted dictionaries are remembered. An application with a forgotten dictionary is
/// judged by its declarations alone.
const BROUGHT_MAX: usize = 256;

/// The cluster's dictionary as of one entry, and its history.
#[derive(Clone, Debug, PartialEq)]
pub struct Lineage {
    /// The schema of the data.
    pub dictionary: Arc<Dictionary>,
    /// Digests of the dictionaries adopted so far, the newest last.
    pub brought: Vec<u128>,
}

/// How an application's dictionary relates to the cluster's.
#[derive(Clone, Debug, PartialEq)]
pub enum Verdict {
    /// The application can work with the cluster's dictionary.
    Fits,
    /// The application needs more than the cluster's dictionary has. This dictionary serves it, and
    /// the cluster's records can be converted to it.
    Wants(Box<Dictionary>),
    /// No dictionary serves both this application and the others. Holds the application's
    /// differences.
    Refused(SchemaDiff),
}

impl Lineage {
    /// The history of a cluster in which all applications have this dictionary.
    pub fn new(dictionary: Arc<Dictionary>) -> Self {
        let brought = vec![dictionary_digest(&dictionary)];
        let stored = (!dictionary.is_as_stored()).then(|| dictionary.as_stored().into_owned());
        Self { dictionary: stored.map_or(dictionary, Arc::new), brought }
    }

    /// The state after a schema change to `wanted`, if that is newer and was not adopted before.
    /// Also returns the dictionary for converting records, which marks the dropped items. All nodes
    /// must decide this alike, including those of the first release.
    pub fn next(&self, wanted: &Dictionary) -> Option<(Self, Dictionary)> {
        let diff = self.dictionary.diff(wanted);
        if self.was_taken(wanted) || diff.is_empty() || !diff.is_applicable() {
            return None;
        }
        let dropping = wanted.numbered_like(&self.dictionary)?;
        let dictionary = Arc::new(dropping.as_stored().into_owned());
        let mut all = self.brought.clone();
        all.push(dictionary_digest(wanted));
        all.drain(..all.len().saturating_sub(BROUGHT_MAX));
        debug_assert!(dictionary.is_as_stored(), "the stored schema marks dropped items");
        Some((Self { dictionary, brought: all }, dropping))
    }

    /// The digest of the dictionary that was adopted last. It names this state among the nodes.
    pub(super) fn newest(&self) -> u128 {
        self.brought.last().copied().unwrap_or_default()
    }

    /// Compares an application's dictionary, or a served node's file, with the cluster's.
    pub fn judge(&self, application: &Dictionary) -> Verdict {
        let data = &*self.dictionary;
        let application = &*application.asked_of(data);
        match self.judge_declarations(application) {
            Verdict::Refused(diff) if application.is_file() => {
                self.judge_partial_file(application).unwrap_or(Verdict::Refused(diff))
            }
            Verdict::Fits => {
                let loosened = data.loosened_for(application);
                let wanted = loosened.and_then(|it| self.not_taken(&it.clone(), it));
                wanted.map_or(Verdict::Fits, |wanted| Verdict::Wants(Box::new(wanted)))
            }
            verdict => verdict,
        }
    }

    /// A served node inserts no records by its file, so that may leave out any field.
    fn judge_partial_file(&self, file: &Dictionary) -> Option<Verdict> {
        let (data, file) = (&*self.dictionary, &*file.in_words_of(&self.dictionary));
        if data.serves(file) {
            return Some(Verdict::Fits);
        }
        let wanted = data.with_newer(file).filter(|wanted| {
            !data.may_be_renamed_in(file)
                && wanted.serves(file)
                && data.diff(wanted).is_applicable()
        });
        Some(Verdict::Wants(Box::new(self.not_taken(file, wanted?)?)))
    }

    fn judge_declarations(&self, application: &Dictionary) -> Verdict {
        let data = &*self.dictionary;
        if let Some(refusal) = data.confusion_with(application) {
            return Verdict::Refused(refusal);
        }
        let resolved = application.resolved_in(data);
        let diff = data.diff(&resolved);
        let application = &*resolved.by_first_names(data);
        let is_known = self.was_taken(application);
        // An older application inserts records too, so fields that it does not know need a default.
        // So do fields that it drops, as long as they exist.
        if data.serves(application) && (is_known || application.diff(data).is_applicable()) {
            return Verdict::Fits;
        }
        let wanted = match (is_known, diff.is_applicable()) {
            (true, _) => data.with_older(application),
            (false, true) => {
                // The application's own dictionary would take the rules of the others away.
                let own = || (!data.has_expiry()).then(|| application.as_stored().into_owned());
                data.with_newer(application).or_else(own)
            }
            (false, false) => self.with_branch(application),
        };
        let wanted = wanted.filter(|wanted| data.diff(wanted).is_applicable());
        match wanted {
            Some(wanted) if data.diff(&wanted).is_empty() => Verdict::Fits,
            Some(wanted) => self
                .not_taken(application, wanted)
                .map_or(Verdict::Refused(diff), |new| Verdict::Wants(Box::new(new))),
            None => Verdict::Refused(diff),
        }
    }

    /// The combined dictionary for an application that is neither newer nor older. `None` if the
    /// application may have renamed something without declaring it. That is ruled out if the
    /// application descends from a dictionary that was adopted before.
    fn with_branch(&self, application: &Dictionary) -> Option<Dictionary> {
        let data = &*self.dictionary;
        let joined = data.with_branch(application)?;
        let is_branch =
            || application.common_with(data).iter().any(|common| self.was_taken(common));
        (!data.may_be_renamed_in(application) || is_branch()).then_some(joined)
    }

    /// The dictionary without the items that no application needs any more, if there are any: see
    /// [`Dictionary::reduced_to`]. `applications` holds the dictionaries of all applications, the
    /// leader's first.
    pub(super) fn without_unused(&self, applications: &[&Dictionary]) -> Option<Dictionary> {
        let words: Vec<_> =
            applications.iter().map(|one| one.in_words_of(&self.dictionary)).collect();
        let applications: Vec<&Dictionary> = words.iter().map(|words| &**words).collect();
        self.not_taken(applications.first()?, self.dictionary.reduced_to(&applications)?)
    }

    /// As [`Lineage::without_unused`] for served nodes, which remove only what a `drop` names.
    pub(super) fn without_dropped(&self, files: &[&Dictionary]) -> Option<Dictionary> {
        let wanted = self.dictionary.without_drops_of(files)?;
        let mut all = std::iter::successors(Some(wanted), Dictionary::with_another_event);
        all.find(|one| !self.was_taken(one))
    }

    fn was_taken(&self, dictionary: &Dictionary) -> bool {
        self.brought.contains(&dictionary_digest(dictionary))
    }

    /// A form of `wanted` that the log accepts, since no text is adopted twice. The application's
    /// own text is preferred, because the application is then recognized from there on.
    fn not_taken(&self, application: &Dictionary, wanted: Dictionary) -> Option<Dictionary> {
        let own = application.as_stored();
        let is_same = wanted.is_as_stored() && own.diff(&wanted).is_empty();
        if is_same && !self.was_taken(&own) {
            return Some(own.into_owned());
        }
        let mut all = std::iter::successors(Some(wanted), Dictionary::with_another_event);
        all.find(|one| !self.was_taken(one))
    }

    /// Appends its bytes.
    pub fn encode(&self, writer: &mut Writer) {
        writer.str(&self.dictionary.to_ddl());
        writer.u32(self.brought.len() as u32);
        self.brought.iter().for_each(|digest| writer.u128(*digest));
    }

    /// Reads it back.
    ///
    /// # Errors
    /// [`Malformed`] for bytes that `encode` does not write.
    pub fn decode(reader: &mut Reader<'_>) -> Result<Self, Malformed> {
        let dictionary = parse(reader.str()?);
        let dictionary = dictionary.ok_or(reader.malformed("an invalid schema"))?;
        let count = reader.count(size_of::<u128>())?;
        if count > BROUGHT_MAX {
            return Err(reader.malformed("too many schemas in the history"));
        }
        let brought = (0..count).map(|_| reader.u128()).collect::<Result<_, _>>()?;
        Ok(Self { dictionary: Arc::new(dictionary), brought })
    }
}

/// Parses a dictionary that a node sent. Only the canonical text is accepted: another text could be
/// so much shorter that the canonical one would exceed the length limit.
pub(super) fn parse(text: &str) -> Option<Dictionary> {
    Dictionary::parse(text).ok().filter(|dictionary| dictionary.to_ddl() == text)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parse(members: &str) -> Dictionary {
        let text = format!("declare database d; class A {{ date a; {members} list; }};");
        Dictionary::parse(&text).expect("the test's own schema")
    }

    fn wanted(lineage: &Lineage, application: &Dictionary) -> Lineage {
        let Verdict::Wants(wanted) = lineage.judge(application) else { panic!("it has all") };
        let (next, _) = lineage.next(&wanted).expect("the log takes it");
        assert_eq!(next.judge(application), Verdict::Fits);
        next
    }

    #[test]
    fn an_older_application_keeps_the_indexes_that_a_newer_one_leaves_out() {
        let (first, newer) = (parse("unique hash<a> by_a;"), parse("nullable date b;"));
        let next = wanted(&Lineage::new(Arc::new(first.clone())), &newer);
        assert_eq!(next.judge(&first), Verdict::Fits);
        let class = &next.dictionary.classes()[0];
        assert!(class.indexes[0].unique && class.fields.len() == 2);
    }

    #[test]
    fn two_applications_never_take_turns() {
        let (first, indexed) = (parse(""), parse("tree<a> by_a;"));
        let next = wanted(&Lineage::new(Arc::new(first.clone())), &indexed);
        assert_eq!((next.judge(&first), next.next(&first)), (Verdict::Fits, None));
    }

    #[test]
    fn an_application_of_before_gets_a_dropped_index_back() {
        let (first, without) = (parse("tree<a> by_a;"), parse(""));
        let mut lineage = Lineage::new(Arc::new(first.clone()));
        for _ in 0..5 {
            let dropped = lineage.not_taken(&without, without.clone()).expect("another text");
            lineage = lineage.next(&dropped).expect("the log takes it").0;
            assert_eq!(lineage.dictionary.index_count(), 0);
            lineage = wanted(&lineage, &first);
        }
    }

    #[test]
    fn an_application_that_lacks_something_can_bring_something() {
        let lineage = Lineage::new(Arc::new(parse("date b = 1;")));
        assert_eq!(lineage.judge(&parse("")), Verdict::Fits);
        for own in ["tree<a> by_a;", "nullable string c;", "unique hash<a> by_a; double c = 0;"] {
            let next = wanted(&lineage, &parse(own));
            assert_eq!(next.judge(&parse("date b = 1;")), Verdict::Fits);
            assert_eq!(next.judge(&parse("")), Verdict::Fits);
        }
    }

    #[test]
    fn a_field_of_the_same_type_may_be_a_renamed_one() {
        let (first, newer, other) = (parse(""), parse("date b = 1;"), parse("date c = 1;"));
        let Verdict::Refused(diff) = Lineage::new(Arc::new(newer.clone())).judge(&other) else {
            panic!("it may be renamed")
        };
        let text = diff.to_string();
        assert!(text.contains("keep the field") && text.contains("+     date c = 1;"), "{text}");
        // Here the field is known to be newer than the common ancestor of both dictionaries.
        let next = wanted(&wanted(&Lineage::new(Arc::new(first.clone())), &newer), &other);
        assert_eq!(next.judge(&newer), Verdict::Fits);
        // The same holds if both also added the same index.
        let (newer, other) =
            (parse("date b = 1; tree<a> by_a;"), parse("date c = 1; tree<a> by_a;"));
        let next = wanted(&wanted(&Lineage::new(Arc::new(first)), &newer), &other);
        assert_eq!(next.judge(&newer), Verdict::Fits);
    }

    #[test]
    fn fields_keep_their_numbers_and_all_comes_back_from_bytes() {
        let lineage = Lineage::new(Arc::new(parse("date b = 1;")));
        let brought = "declare database d; class New { date a; list; }; class A { date z = 0; \
                       date b = 1; date a; list; };";
        let next = lineage.next(&Dictionary::parse(brought).expect("sound")).expect("newer").0;
        let classes = next.dictionary.classes();
        let names: Vec<&str> = classes[0].fields.iter().map(|field| &*field.name).collect();
        assert_eq!((&*classes[0].name, names), ("A", vec!["a", "b", "z"]));
        let mut writer = Writer::new();
        next.encode(&mut writer);
        assert_eq!(Lineage::decode(&mut Reader::new(writer.as_slice())), Ok(next));
    }
}
