//! eXtremeDB's matches in a prefix index, for `exdb` and `mco.h` alone. Unlike a search for
//! prefixes, they also find keys that merely begin as the wanted one does.

use quorate_schema::{Value, prefix_end};

use super::{Cursor, Record, Transaction};
use crate::{Error, Handle, Lookup};

/// eXtremeDB's opcodes. The third is that of the prefix match.
const EXACT: u8 = 8;
const BEST: u8 = 9;

impl Transaction<'_> {
    /// A cursor at the match, and the *stem* that the keys of further matches begin with.
    ///
    /// - Exact: the first key that begins with all of `key`.
    /// - Best: the last of the keys that share the longest beginning with it.
    /// - Prefix: the first record of its longest prefix, or else of the best match's key.
    ///
    /// An address matches only networks that hold it.
    #[doc(hidden)]
    pub fn patricia_match(
        &self,
        lookup: &Lookup,
        key: &[Value],
        opcode: u8,
    ) -> Result<Option<(Cursor<'_>, Vec<u8>)>, Error> {
        let (index, all) = (self.place_of(&self.current(lookup)?).index, self.cursor_of(lookup)?);
        let (dictionary, mut room) = (self.dictionary(), Vec::new());
        let Some(wanted) = dictionary.wanted(index, &key, &mut room)? else { return Ok(None) };
        // A step back from here finds the last key below these bytes.
        let least = Handle { class: index.class, id: 0, creation: 1 };
        let before = |bytes: &[u8]| all.clone().at_entry(bytes, least, false);
        let first = |stem: &[u8]| {
            let mut cursor = before(stem);
            cursor.prev();
            cursor.step_within(stem, true).map(|_| (cursor, stem.to_vec()))
        };
        let last = |stem: &[u8]| {
            let mut cursor = all.clone();
            match prefix_end(stem) {
                Some(end) => {
                    cursor = before(&end);
                    cursor.prev()
                }
                None => cursor.last(),
            }?;
            Some((cursor, stem.to_vec()))
        };
        let is_address = dictionary.is_masked(index);
        // Text ends with two zeros.
        let whole = &wanted.key()[..wanted.key().len() - if is_address { 0 } else { 2 }];
        if opcode == EXACT {
            return Ok(first(whole));
        }
        let longest = self.search_of(lookup)?.longest_prefix(key)?;
        let declared = |key: &[u8]| dictionary.split_key(index, key).0.to_vec();
        let longest = longest.map(|(_, it)| declared(&dictionary.key(index, it.view()).bytes));
        let likest = || {
            let shared = [Cursor::prev, Cursor::next].into_iter().filter_map(|step| {
                let mut cursor = before(whole);
                step(&mut cursor).filter(|_| !is_address)?;
                Some(wanted.shared_with(&cursor.key_bytes()?)?.length)
            });
            let shared = shared.max().filter(|length| *length > 0)?;
            last(&whole[..whole.len() - wanted.length() + shared])
        };
        Ok(match opcode {
            BEST => likest().or_else(|| last(&longest?)),
            _ => longest.or_else(|| likest()?.0.key_bytes()).and_then(|key| first(&declared(&key))),
        })
    }
}

impl<'t> Cursor<'t> {
    /// Takes a step, unless that leaves the keys which begin with `stem`.
    #[doc(hidden)]
    pub fn step_within(&mut self, stem: &[u8], is_forward: bool) -> Option<(Handle, Record<'t>)> {
        let mut moved = self.clone();
        let found = if is_forward { moved.next() } else { moved.prev() };
        moved.key_bytes().filter(|key| key.starts_with(stem))?;
        *self = moved;
        found
    }
}
