//! Applying a stored log without a cluster. Each item has the effect on the replicated state that
//! it has in `member/log.rs`; its effects on callers and links are left out.

use std::sync::Arc;

use quorate_consensus::{Body, Entry};
use quorate_engine::{Applier, EvolveError, Index};
use quorate_schema::Dictionary;
use quorate_schema::bytes::Malformed;

use super::calls::Line;
use super::lineage::{Lineage, parse};
use super::message::ImageHead;
use super::stored::Stored;
use super::window::{Item, items};

/// What one log index holds, as far as records are concerned.
#[derive(Clone, Copy, Debug)]
pub enum Logged<'a> {
    /// The write set of a transaction.
    Transaction(&'a [u8]),
    /// The write set of some calls of procedures.
    Calls(&'a [u8]),
    /// A schema change, which may have been refused.
    SchemaChange,
    /// News of members, leases or outcomes, or calls that wrote nothing.
    Other,
}

impl<'a> Logged<'a> {
    /// The log indexes of an entry, with their contents.
    pub fn all_of(entry: &'a Entry) -> Result<Vec<(Index, Self)>, Malformed> {
        let Body::Window { first_index, payload, .. } = &entry.body else { return Ok(Vec::new()) };
        Ok((*first_index..).map(Index).zip(items(payload)?.iter().map(Self::of)).collect())
    }

    fn of(item: &Item<'a>) -> Self {
        match *item {
            Item::Transaction(bytes) => Self::Transaction(bytes),
            Item::Calls { write_set: Some(bytes), .. } => Self::Calls(bytes),
            Item::Dictionary(_) => Self::SchemaChange,
            _ => Self::Other,
        }
    }
}

impl Stored {
    /// True if the log after the image holds nothing but news of members.
    pub fn has_image_only(&self) -> bool {
        let is_news = |item: &Item<'_>| {
            matches!(item, Item::Stopped(_) | Item::Departed(_) | Item::Returned(_))
                || matches!(item, Item::LeaseGranted(_) | Item::LeaseEnded(_))
        };
        self.log.entries.iter().all(|entry| match &entry.body {
            Body::Window { payload, .. } => items(payload).is_ok_and(|all| all.iter().all(is_news)),
            Body::Noop | Body::Config(_) => true,
        })
    }

    /// Applies all entries, committed or not, to the image that the applier has installed.
    pub fn apply_log(&mut self, applier: &Applier, own: &Dictionary) -> Result<(), Malformed> {
        let entries = std::mem::take(&mut self.log.entries);
        entries.iter().try_for_each(|entry| self.advance(entry, applier, own))
    }

    /// Applies the entry after `last`, which gives the state of a checkpoint of that entry.
    pub fn advance(
        &mut self,
        entry: &Entry,
        applier: &Applier,
        own: &Dictionary,
    ) -> Result<(), Malformed> {
        self.advance_until(entry, applier, own, |_, _| true)
    }

    /// As [`Stored::advance`], but `goes_on` sees each log index first. After a `false` the applier
    /// has the state before that index, and this value is of no further use.
    pub fn advance_until(
        &mut self,
        entry: &Entry,
        applier: &Applier,
        own: &Dictionary,
        mut goes_on: impl FnMut(Index, Logged<'_>) -> bool,
    ) -> Result<(), Malformed> {
        assert_eq!(entry.index, self.last.next(), "entries are applied in order");
        match &entry.body {
            Body::Noop => {}
            Body::Config(config) => self.head.config = config.clone(),
            Body::Window { first_index, count, payload } => {
                let items = items(payload)?;
                if items.len() != *count as usize || *first_index != applier.applied().0 + 1 {
                    return Err(malformed("indexes of a window"));
                }
                for item in items {
                    if !goes_on(applier.applied().next(), Logged::of(&item)) {
                        break;
                    }
                    apply_item(applier, item, &mut self.head, own)?;
                }
                applier.publish();
            }
        }
        (self.last, self.head.last_term) = (entry.index, entry.term);
        Ok(())
    }
}

impl Lineage {
    /// Follows the schema changes in an entry, as if the records allowed each.
    pub fn follow(&mut self, entry: &Entry) -> Result<(), Malformed> {
        let Body::Window { payload, .. } = &entry.body else { return Ok(()) };
        for item in items(payload)? {
            if let Item::Dictionary(text) = item
                && let Some((next, _)) =
                    self.next(&parse(text).ok_or(malformed("an invalid schema"))?)
            {
                *self = next;
            }
        }
        Ok(())
    }
}

fn apply_item(
    applier: &Applier,
    item: Item<'_>,
    head: &mut ImageHead,
    own: &Dictionary,
) -> Result<(), Malformed> {
    let index = Index(applier.applied().0 + 1);
    match item {
        Item::Transaction(bytes) => retrying(applier, || applier.apply(index, bytes))?,
        Item::Calls { time_ms, lines, write_set } => {
            let settled: Vec<_> = lines.iter().map(Line::settled).collect();
            retrying(applier, || applier.apply_batch(index, write_set, &settled))?;
            head.time_ms = time_ms;
        }
        Item::Stopped(identity) | Item::Departed(identity) => {
            applier.skip(index);
            if let Err(place) = head.stopped.binary_search(&identity) {
                head.stopped.insert(place, identity);
            }
        }
        Item::Returned(identity) => {
            applier.skip(index);
            head.stopped.retain(|other| *other != identity);
        }
        Item::LeaseGranted(holder) => {
            applier.skip(index);
            head.holders.grant(index, holder);
        }
        Item::LeaseEnded(grant) => {
            applier.skip(index);
            head.holders.end(grant);
        }
        Item::Change { id, low_water, change } => {
            applier.note(index, id, low_water);
            let _ = head.member_list.apply(&change); // an impossible change has no effect
        }
        Item::Fence { fenced, .. } => applier.fence(index, fenced),
        Item::Dictionary(text) => {
            let wanted = parse(text).ok_or(malformed("an invalid schema"))?;
            let switched = head.lineage.next(&wanted).map(|(next, dictionary)| {
                applier.switch_schema(index, &Arc::new(dictionary.seen_by(own))).map(|()| next)
            });
            match switched {
                Some(Ok(next)) => head.lineage = next,
                Some(Err(EvolveError::Memory)) => return Err(Malformed::NO_MEMORY),
                _ => applier.skip(index),
            }
        }
    }
    Ok(())
}

/// The published version may keep the memory that earlier items of the window have freed.
fn retrying(applier: &Applier, apply: impl Fn() -> Result<(), Malformed>) -> Result<(), Malformed> {
    match apply() {
        Err(error) if error.is_no_memory() => {
            applier.publish();
            apply()
        }
        applied => applied,
    }
}

fn malformed(what: &'static str) -> Malformed {
    Malformed { what, offset: 0 }
}
