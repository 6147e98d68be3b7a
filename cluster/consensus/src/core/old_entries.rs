//! Sending entries that the leader has forgotten, and that its driver reads again from a disk.
//!
//! Only committed entries are forgotten, so they never change, and an answer may come at any time.
//! To the follower they are ordinary appends. One read is under way for each follower, and the next
//! begins when all of its entries are sent.

use quorate_planted::plant;

use super::replication::batch;
use super::{Core, State};
use crate::output::Output;
use crate::progress::Pace;
use crate::types::{Entry, EntryIndex, Identity, Term};

impl Core {
    /// From now on a leader emits [`Output::NeedEntries`] before it resorts to an image.
    pub fn ask_for_old_entries(&mut self) {
        self.has_old_entries = true;
    }

    /// The term of an entry that is kept, or that was read again for this follower.
    pub(super) fn term_for(&self, to: Identity, index: EntryIndex) -> Option<Term> {
        self.log.term_at(index).or_else(|| {
            let State::Leader(leading) = &self.state else { return None };
            let term = leading.progress.get(&to)?.old.get(index)?.term;
            plant!(self.settings, OldEntryHasNewestTerm, term = self.log.term_at(self.log.base())?);
            Some(term)
        })
    }

    /// The entries for a follower whose next one is forgotten, once they are here. Otherwise asks
    /// for them, or for an image. A probe needs only the term of the entry before.
    #[cold]
    pub(super) fn old_batch(&mut self, to: Identity, out: &mut Vec<Output>) -> Option<Vec<Entry>> {
        let State::Leader(leading) = &mut self.state else { return None };
        let progress = leading.progress.get_mut(&to)?;
        if !self.has_old_entries {
            progress.await_image();
            out.push(Output::NeedImage { to });
            return None;
        }
        let previous = EntryIndex(progress.next.0 - 1);
        let is_probe = matches!(progress.pace, Pace::Probe { .. });
        let old = &mut progress.old;
        old.begin_at(previous);
        if old.entries.len() > usize::from(!is_probe) {
            return Some(batch(old.entries.range(1..), self.settings.max_append_bytes));
        }
        if !std::mem::replace(&mut old.is_asked, true) {
            let is_first = old.entries.is_empty();
            let from = if is_first { previous } else { previous.next() };
            out.push(Output::NeedEntries { to, from, is_first });
        }
        None
    }

    pub(super) fn take_old_entries(
        &mut self,
        to: Identity,
        entries: Vec<Entry>,
        out: &mut Vec<Output>,
    ) {
        let base = self.log.base();
        let is_gapless = entries.is_sorted_by(|a, b| a.index.next() == b.index);
        assert!(is_gapless, "the old entries for {to:?} have a gap");
        let State::Leader(leading) = &mut self.state else { return };
        let Some(progress) = leading.progress.get_mut(&to) else { return };
        let is_asked = std::mem::take(&mut progress.old.is_asked);
        if !is_asked || progress.next > base || progress.pace == Pace::Image {
            return;
        }
        if entries.is_empty() {
            progress.await_image();
            out.push(Output::NeedImage { to });
            return;
        }
        assert!(entries[entries.len() - 1].index <= base, "an old entry is beyond {base:?}");
        progress.old.add(entries);
        self.replicate_to(to, out);
    }
}
