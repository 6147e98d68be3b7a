//! New versions of records. The version of a large record is slim (see `write_set::kept`), and its
//! whole image is put together only if the transaction reads it.

use std::borrow::Borrow;
use std::sync::{Arc, OnceLock};

use quorate_planted::plant;
use quorate_schema::{ClassDef, FieldId, MAX_VARIABLE_BYTES, Value};
use quorate_store::Stored;

use super::Transaction;
use super::changes::Written;
use super::overlay::{Kept, Overlay, Own};
use super::record::Image;
use crate::write_set::{kept, plain_at};
use crate::{Error, Handle};

impl Transaction<'_> {
    /// The version of a record that the transaction sees, possibly slim, and the fields that its
    /// next version may keep.
    #[inline]
    pub(super) fn version(
        &self,
        class: &ClassDef,
        handle: Handle,
    ) -> Option<(Image<'_>, Vec<FieldId>)> {
        debug_assert_eq!(class.id, handle.class, "{handle} is of another class");
        let overlay = &self.state.borrow().overlay;
        if handle.is_provisional() {
            return Some((Image::Own(overlay.new_image(class.id, handle.id)?), Vec::new()));
        }
        match overlay.changed.get(&(class.id, handle.id)) {
            Some(Written::Changed(changed)) => {
                let own = changed.new.as_ref().filter(|_| changed.creation == handle.creation)?;
                return Some((Image::Own(Arc::clone(&own.image)), own.kept_fields().to_vec()));
            }
            Some(written) => return Some((self.own_image(class, handle, written)?, Vec::new())),
            None => {}
        }
        let stored = self.table(class).place_to_change(handle.id);
        let image = stored.filter(|stored| stored.creation == handle.creation)?.image;
        Some((Image::Snapshot(image), kept::long_fields(self.dictionary(), class, image)))
    }

    /// Makes a plain update of a short record that has no other writes: it goes straight into the
    /// bytes of the write set. False for any other and for any error, and nothing is written.
    ///
    /// None of the changed fields may hold references.
    #[inline(always)]
    pub(super) fn update_plainly<V: Borrow<Value>>(
        &self,
        class: &ClassDef,
        handle: Handle,
        changes: &[(FieldId, V)],
    ) -> bool {
        let overlay = &mut *self.state.borrow_mut().overlay;
        if handle.is_provisional() || changes.iter().any(|(_, value)| is_long(value.borrow())) {
            return false;
        }
        if overlay.changed.contains_key(&(class.id, handle.id)) {
            return overlay
                .update_again(handle, |old, to| self.put_update(class, old, changes, to));
        }
        let is_same = |old: &Stored<'_>| old.creation == handle.creation;
        let table = self.table(class);
        let Some(old) = table.place_to_change(handle.id).filter(is_same) else { return false };
        self.update_unwritten(overlay, class, (handle, old.image), changes)
    }

    /// The same for a record without other writes, whose committed image is known.
    #[inline(always)]
    pub(super) fn update_unwritten<V: Borrow<Value>>(
        &self,
        overlay: &mut Overlay,
        class: &ClassDef,
        (handle, old): (Handle, &[u8]),
        changes: &[(FieldId, V)],
    ) -> bool {
        old.len() < kept::RECORD_MIN_BYTES
            && overlay.update_plainly(
                class,
                handle,
                old.len(),
                #[inline(always)]
                |to| self.put_update(class, old, changes, to),
            )
    }

    /// Appends the changed image, and says whether that update is plain.
    #[inline(always)]
    fn put_update<V: Borrow<Value>>(
        &self,
        class: &ClassDef,
        old: &[u8],
        changes: &[(FieldId, V)],
        to: &mut Vec<u8>,
    ) -> bool {
        let start = to.len();
        self.dictionary.layout(class.id).update_to(self.dictionary, old, changes, to).is_ok()
            && to.len() - start < kept::RECORD_MIN_BYTES
            && !self.changes_keys(class, changes, (old, &to[start..]))
    }

    /// True if a changed field is part of an index, and differs between the two images.
    #[inline(always)]
    pub(super) fn changes_keys<V>(
        &self,
        class: &ClassDef,
        changes: &[(FieldId, V)],
        (old, new): (&[u8], &[u8]),
    ) -> bool {
        let is_indexed = &self.known.classes[class.id.0 as usize].is_indexed;
        for &(field, _) in changes {
            if is_indexed[field.0 as usize]
                && !self.dictionary.layout(class.id).has_same(field, old, new)
            {
                return true;
            }
        }
        false
    }

    /// Applies `changes` to a result of [`Transaction::version`]. The new version has no keys.
    #[inline]
    pub(super) fn updated<V: Borrow<Value>>(
        &self,
        class: &ClassDef,
        handle: Handle,
        (image, kept): (&[u8], Vec<FieldId>),
        changes: &[(FieldId, V)],
    ) -> Result<Own, Error> {
        if !kept.is_empty() {
            return self.slim_version(class, handle, (image, kept), changes);
        }
        self.encoded(class, handle, image, changes)
    }

    #[inline]
    fn encoded<V: Borrow<Value>>(
        &self,
        class: &ClassDef,
        handle: Handle,
        image: &[u8],
        changes: &[(FieldId, V)],
    ) -> Result<Own, Error> {
        let (dictionary, overlay) = (self.dictionary(), &mut *self.state.borrow_mut().overlay);
        overlay.buffer.clear();
        dictionary.layout(class.id).update_to(dictionary, image, changes, &mut overlay.buffer)?;
        let (image, creation) = (Arc::from(&overlay.buffer[..]), handle.creation);
        Ok(Own { class: class.id, creation, image, kept: None, keys: None, serial: 0 })
    }

    fn slim_version<V: Borrow<Value>>(
        &self,
        class: &ClassDef,
        handle: Handle,
        (image, mut fields): (&[u8], Vec<FieldId>),
        changes: &[(FieldId, V)],
    ) -> Result<Own, Error> {
        debug_assert!(!handle.is_provisional(), "{handle} has no committed values to keep");
        let (dictionary, old) = (self.dictionary(), self.committed_image(class, handle.id));
        let written = changes;
        plant!(self.shared.params, WrittenValueKept, written = &written[1..]);
        fields.retain(|field| kept::stays((dictionary, class), *field, old, written));
        let given = changes.iter().map(|(field, value)| (*field, value.borrow()));
        let empty = fields.iter().map(|field| (*field, kept::empty(class, *field)));
        let slim = self.encoded(class, handle, image, &given.chain(empty).collect::<Vec<_>>())?;
        let bytes = slim.image.len() + kept::bytes(dictionary, class, &fields, old);
        if bytes > dictionary.layout(class.id).header_bytes() + MAX_VARIABLE_BYTES {
            // Encoding the whole record gives the error.
            let whole = self.image(class, handle).ok_or(Error::Gone(handle))?;
            return self.encoded(class, handle, &whole, changes);
        }
        let kept = (!fields.is_empty()).then(|| Box::new(Kept { fields, whole: OnceLock::new() }));
        Ok(Own { kept, ..slim })
    }

    /// The whole image of a written record; none if it is deleted, or the handle is another's.
    #[inline(never)]
    pub(super) fn own_image(
        &self,
        class: &ClassDef,
        handle: Handle,
        written: Written<'_>,
    ) -> Option<Image<'_>> {
        let image = match written {
            Written::Plain { encoded, .. } => {
                let (record, image) = plain_at(encoded);
                (record == handle).then(|| Arc::from(image))?
            }
            Written::Deleted => return None,
            Written::Changed(changed) => {
                let own = changed.new.as_ref().filter(|_| changed.creation == handle.creation)?;
                self.whole_image(class, handle.id, own)
            }
        };
        Some(Image::Own(image))
    }

    fn whole_image(&self, class: &ClassDef, id: u64, own: &Own) -> Arc<[u8]> {
        let Some(Kept { fields, whole }) = own.kept.as_deref() else {
            return Arc::clone(&own.image);
        };
        debug_assert_eq!(own.class, class.id, "a version of another class");
        debug_assert!(!fields.is_empty(), "the slim record {id} keeps no field");
        let old = self.committed_image(class, id);
        let fill = || kept::whole((self.dictionary(), class), &own.image, fields, old).into();
        Arc::clone(whole.get_or_init(fill))
    }

    #[inline]
    pub(super) fn committed_image(&self, class: &ClassDef, id: u64) -> &[u8] {
        self.table(class).place_again(id).expect("a changed record is in the snapshot").image
    }
}

/// True if a record with this value would be encoded in vain as a plain update.
#[inline]
pub(super) fn is_long(value: &Value) -> bool {
    let length = match value {
        Value::Text(text) => text.len(),
        Value::Bytes(bytes) => bytes.len(),
        Value::List(items) => items.len(),
        _ => 0,
    };
    length >= kept::RECORD_MIN_BYTES
}
