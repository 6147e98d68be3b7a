//! Applying a stored log without a cluster. Each item has the effect on the data that it has in
//! `member/log.rs`; its effects on members and callers are left out.

use std::sync::Arc;

use quorate_consensus::Body;
use quorate_engine::{Applier, EvolveError, Index};
use quorate_schema::Dictionary;
use quorate_schema::bytes::Malformed;

use super::calls::Line;
use super::lineage::{Lineage, parse};
use super::stored::Stored;
use super::window::{Item, items};

impl Stored {
    /// True if the log after the image holds nothing but news of members.
    pub(crate) fn has_image_only(&self) -> bool {
        let is_news = |item: &Item<'_>| {
            matches!(item, Item::Stopped(_) | Item::Departed(_) | Item::Returned(_))
        };
        self.log.entries.iter().all(|entry| match &entry.body {
            Body::Window { payload, .. } => items(payload).is_ok_and(|all| all.iter().all(is_news)),
            Body::Noop | Body::Config(_) => true,
        })
    }

    /// Applies all entries, committed or not, to the image that the applier has installed.
    pub(crate) fn apply_log(&self, applier: &Applier, own: &Dictionary) -> Result<(), Malformed> {
        let mut lineage = self.head.lineage.clone();
        for entry in &self.log.entries {
            let Body::Window { first_index, count, payload } = &entry.body else { continue };
            let items = items(payload)?;
            if items.len() != *count as usize || *first_index != applier.applied().0 + 1 {
                return Err(malformed("indexes of a window"));
            }
            for item in items {
                apply_item(applier, item, &mut lineage, own)?;
            }
            applier.publish();
        }
        applier.publish();
        Ok(())
    }
}

fn apply_item(
    applier: &Applier,
    item: Item<'_>,
    lineage: &mut Lineage,
    own: &Dictionary,
) -> Result<(), Malformed> {
    let index = Index(applier.applied().0 + 1);
    match item {
        Item::Transaction(bytes) => applier.apply(index, bytes)?,
        Item::Calls { lines, write_set, .. } => {
            let settled: Vec<_> = lines.iter().map(Line::settled).collect();
            applier.apply_batch(index, write_set, &settled)?;
        }
        Item::Stopped(_) | Item::Departed(_) | Item::Returned(_) => applier.skip(index),
        Item::Change { id, low_water, .. } => applier.note(index, id, low_water),
        Item::Fence { fenced, .. } => applier.fence(index, fenced),
        Item::Dictionary(text) => {
            let wanted = parse(text).ok_or(malformed("a schema that is none"))?;
            let renewed = lineage.next(&wanted).map(|(next, dictionary)| {
                applier.renew(index, &Arc::new(dictionary.seen_by(own))).map(|()| next)
            });
            match renewed {
                Some(Ok(next)) => *lineage = next,
                Some(Err(EvolveError::Memory)) => {
                    return Err(malformed("a newer schema, and no memory for all records twice"));
                }
                _ => applier.skip(index),
            }
        }
    }
    Ok(())
}

fn malformed(what: &'static str) -> Malformed {
    Malformed { what, offset: 0 }
}
