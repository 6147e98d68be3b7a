//! Sets the hidden field of `TTL_clock_time` in new records, when they are committed.
//!
//! Guests and workers do not know the time of their cluster, so their node stamps their records
//! again. Keys are derived from images, so only the field's bytes change.

use std::borrow::Cow;

use quorate_schema::{Dictionary, Value};

use super::Expiry;
use crate::CommitError;
use crate::keys::{record_bytes, total_bytes};
use crate::write_set::{Draft, Insert, Kind, WriteSet};

impl Expiry {
    pub(crate) fn stamp(
        &self,
        dictionary: &Dictionary,
        draft: &mut Draft<'_>,
    ) -> Result<(), CommitError> {
        let Some(now) = self.time_for(dictionary, draft.kind, &draft.inserts)? else {
            return Ok(());
        };
        let WriteSet { inserts, byte_delta, .. } = &mut **draft;
        for insert in inserts.iter_mut() {
            let Some(image) = stamped(dictionary, insert, &now) else { continue };
            let class = &dictionary.classes()[insert.class.0 as usize];
            if dictionary.has_element_index(class.id) {
                *byte_delta += record_bytes(&image) - record_bytes(&insert.image);
            } else {
                *byte_delta += total_bytes(dictionary, class, &image)
                    - total_bytes(dictionary, class, &insert.image);
            }
            *insert = Insert::new(dictionary, class.id, image.into(), None);
        }
        if let Some(listed) = &draft.listed {
            draft.list(dictionary, listed.changes.clone());
        }
        Ok(())
    }

    /// The bytes with this process's time, unless they need none. `write_set` borrows from them.
    pub(crate) fn stamp_again(
        &self,
        dictionary: &Dictionary,
        kind: Kind,
        (bytes, write_set): (&[u8], &WriteSet<'_>),
    ) -> Result<Option<Vec<u8>>, CommitError> {
        let Some(now) = self.time_for(dictionary, kind, &write_set.inserts)? else {
            return Ok(None);
        };
        let mut new = bytes.to_vec();
        for insert in write_set.inserts.iter() {
            if let Cow::Borrowed(old) = insert.image
                && let Some(image) = stamped(dictionary, insert, &now)
                && image.len() == old.len()
            {
                let start = old.as_ptr().addr() - bytes.as_ptr().addr();
                new[start..][..old.len()].copy_from_slice(&image);
            }
        }
        Ok(Some(new))
    }

    fn time_for(
        &self,
        dictionary: &Dictionary,
        kind: Kind,
        inserts: &[Insert<'_>],
    ) -> Result<Option<Value>, CommitError> {
        if !inserts.iter().filter_map(|it| dictionary.expires(it.class)).any(|it| it.is_stamped) {
            return Ok(None);
        }
        let now_ns = self.timekeeper.get().map(|time| time.stamp_ns(kind == Kind::Local));
        Ok(Some(Value::DateTime(now_ns.unwrap_or(Ok(i64::MAX))?)))
    }
}

fn stamped(dictionary: &Dictionary, insert: &Insert<'_>, now: &Value) -> Option<Vec<u8>> {
    let field = dictionary.expires(insert.class).filter(|rule| rule.is_stamped)?.field;
    let new = dictionary.layout(insert.class).update(dictionary, &insert.image, &[(field, now)]);
    Some(new.expect("a datetime takes any time, and no more room").image)
}
