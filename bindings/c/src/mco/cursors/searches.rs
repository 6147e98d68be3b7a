//! The searches of `patricia` and `rtree` indexes.
//!
//! After a search by place the cursor walks its results. The caller's struct holds the question,
//! and the number and the area of a result. The results are cached, and searched anew once they are
//! forgotten.

use std::ffi::c_int;
use std::mem::MaybeUninit;
use std::ptr;

use quorate::forks::floats::with_standard_floats;
use quorate::{Handle, Record, Rect, Value};

use super::{CACHED_MAX, EQ, Found, Place, nowhere};
use crate::connection::Tx;
use crate::mco::catalog::{Index, IndexName};
use crate::mco::codes::{E_CURSOR_INVALID, refused};
use crate::mco::forms::{Key, other_type};
use crate::mco::sessions::Session;
use crate::results::{Answer, Failure};

const OVERLAP: c_int = 6;
const CONTAIN: c_int = 7;
pub(super) const EXACT: c_int = 8;
const BEST: c_int = 9;
pub(super) const PREFIX: c_int = 10;
pub(super) const NEXT_MATCH: c_int = 11;
const NEIGHBOURHOOD: c_int = 12;
/// The bytes of a rectangle in a cursor's key.
const SIDES: usize = 32;

/// The results of a search by place, as far as cursors have asked for them.
pub(super) struct Results {
    ticket: u64,
    /// The address of the cursor that took the last step.
    walker: usize,
    known: Vec<Handle>,
    rest: Box<dyn Iterator<Item = Handle>>,
}

impl Results {
    fn get(&mut self, number: usize) -> Option<Handle> {
        if number == self.known.len() {
            self.known.extend(self.rest.next());
        }
        self.known.get(number).copied()
    }

    /// The next result that still exists, and its number.
    fn step(&mut self, tx: Tx, mut at: Option<usize>, is_forward: bool) -> Answer<(usize, Found)> {
        loop {
            at = match (at, is_forward) {
                (_, true) => Some(at.map_or(0, |at| at + 1)),
                (Some(at), false) => at.checked_sub(1),
                (None, false) => {
                    self.known.extend(&mut self.rest);
                    self.known.len().checked_sub(1)
                }
            };
            let Some((at, handle)) = at.zip(at.and_then(|at| self.get(at))) else {
                return Ok((0, None));
            };
            if let Some(record) = tx.record(handle)? {
                return Ok((at, Some((handle, record))));
            }
        }
    }
}

impl Place {
    pub(super) fn first_match(
        &mut self,
        session: &mut Session,
        tx: Tx,
        index: &Index,
        key: &[Value],
        operation: c_int,
    ) -> Answer<bool> {
        self.is_behind_last = true;
        let matched = tx.patricia_match(&index.lookup, key, operation as u8)?;
        self.operation = operation as u8;
        let Some((cursor, stem)) = matched else { return Ok(false) };
        self.count = stem.len() as u32;
        self.arrive(session, tx, cursor.current(), None)
    }

    pub(super) fn next_match(
        &mut self,
        session: &mut Session,
        tx: Tx,
        name: &'static IndexName,
    ) -> Answer<bool> {
        self.expect_index(name)?;
        if !(EXACT..=PREFIX).contains(&self.operation.into()) {
            let text = "next_match must follow exact_match, prefix_match or longest_match";
            return Err(refused(E_CURSOR_INVALID, text));
        }
        let Some(from) = self.handle(session, tx)? else { return Ok(false) };
        let key = self.key(session, tx, name)?;
        let stem = key.get(..self.count as usize).ok_or_else(nowhere)?;
        let all = tx.cursor_of(&session.catalog.index(tx, name)?.lookup)?;
        let is_forward = c_int::from(self.operation) != BEST;
        let found = all.at_entry(&key, from, false).step_within(stem, is_forward);
        Ok(found.is_some() && self.arrive(session, tx, found, None)?)
    }

    pub(super) fn search_area(
        &mut self,
        session: &mut Session,
        tx: Tx,
        index: &Index,
        key: &[Key],
        operation: c_int,
    ) -> Answer<bool> {
        self.is_behind_last = true;
        if key.len() != 4 || key.iter().any(|side| side.form != b'r') {
            return Err(other_type(&index.def.name));
        }
        if !matches!(operation, EQ | OVERLAP | CONTAIN | NEIGHBOURHOOD) {
            let text =
                "an rtree supports only MCO_EQ, MCO_OVERLAP, MCO_CONTAIN and MCO_NEIGHBOURHOOD";
            return Err(Failure::value(text));
        }
        self.keep([0, 1, 2, 3].map(|at| key[at].bits.to_ne_bytes()).as_flattened());
        self.operation = operation as u8;
        self.step_in_area(session, tx, None, true)
    }

    pub(super) fn step_in_area(
        &mut self,
        session: &mut Session,
        tx: Tx,
        from: Option<Handle>,
        is_forward: bool,
    ) -> Answer<bool> {
        let (is_own, cached) = (self.is_of(session), &mut session.work().cursors.areas);
        let mut at = from.map(|_| self.count as usize);
        let mut results = match cached.iter().rposition(|it| is_own && it.ticket == self.ticket) {
            Some(known) => cached.remove(known),
            None => {
                from.map_or(Ok(()), |_| self.expect_unmoved(session, tx))?;
                let mut again = self.results(session, tx)?;
                let number = |from| (0..).map_while(|at| again.get(at)).position(|it| it == from);
                at = from.map(number).map(|at| at.ok_or_else(nowhere)).transpose()?;
                again
            }
        };
        let (at, found) = results.step(tx, at, is_forward)?;
        self.show(session, tx, &found)?;
        (self.ticket, self.count) = (results.ticket, at as u32);
        if let Some((_, record)) = &found {
            let sides = self.sides_of(session, tx, record)?.map(MaybeUninit::new);
            self.key[SIDES..2 * SIDES].copy_from_slice(&sides);
            self.key_length = 2 * SIDES;
        }
        results.walker = ptr::from_ref(self).addr();
        let cached = &mut session.work().cursors.areas;
        cached.push(results);
        if cached.len() > CACHED_MAX {
            // Once a cursor has searched again, only a copy of it can want its former results.
            let is_left =
                |at: &usize| cached[at + 1..].iter().any(|it| it.walker == cached[*at].walker);
            cached.remove((0..CACHED_MAX).find(is_left).unwrap_or(0));
        }
        Ok(found.is_some())
    }

    /// A moved object has another place among the results, so going on from it would skip some.
    fn expect_unmoved(&self, session: &mut Session, tx: Tx) -> Answer<()> {
        let (_, record) = self.current(session, tx)?;
        let kept = self.key(session, tx, self.index.ok_or_else(nowhere)?)?;
        if kept[SIDES..] == self.sides_of(session, tx, &record)? {
            return Ok(());
        }
        let text = "the cursor's object has moved in the rtree";
        Err(refused(E_CURSOR_INVALID, text).advise("Search again"))
    }

    fn sides_of(&self, session: &mut Session, tx: Tx, record: &Record<'_>) -> Answer<[u8; SIDES]> {
        let def = session.catalog.index(tx, self.index.ok_or_else(nowhere)?)?.def;
        let area = tx.dictionary().area(def, record.view());
        let sides = area
            .map_or([f64::NAN; 4], |it| [it.low[0], it.low[1], it.high[0], it.high[1]])
            .map(f64::to_ne_bytes);
        Ok(std::array::from_fn(|at| sides.as_flattened()[at]))
    }

    fn results(&self, session: &mut Session, tx: Tx) -> Answer<Results> {
        let name = self.index.ok_or_else(nowhere)?;
        let (index, sides) = (*session.catalog.index(tx, name)?, self.key(session, tx, name)?);
        let [x0, y0, x1, y1] = [0, 1, 2, 3].map(|at| f64::from_ne_bytes(sides.as_chunks().0[at]));
        let (search, area) = (tx.search_of(&index.lookup)?, Rect::new(x0, y0, x1, y1));
        let operation = c_int::from(self.operation);
        let matches = match operation {
            OVERLAP => search.overlapping(area),
            NEIGHBOURHOOD => search.nearest(x0, y0),
            _ => search.containing(area),
        }?;
        let rest = matches.filter(move |(_, record)| {
            let is_same = || tx.dictionary().area(index.def, record.view()) == Some(area);
            operation != EQ || with_standard_floats(is_same)
        });
        let tickets = &mut session.work().cursors.tickets;
        *tickets += 1;
        let rest = Box::new(rest.map(|it| it.0));
        Ok(Results { ticket: *tickets, walker: 0, known: Vec::new(), rest })
    }
}
