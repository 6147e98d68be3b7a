//! The batches of an import whose table is at the node. Values are converted here, and inserted
//! there. The user is told the same as with a copy.

use std::collections::BTreeMap;

use quorate::schema::bytes::Writer;
use quorate::{Access, Connection, Database, Isolation, TransactionId};

use super::super::at_node::{AtNode, Trouble, unreadable};
use super::super::datum::Datum;
use super::super::file::Rows;
use super::super::{Row, has_autoid_index};
use super::{BATCH_BYTES, BATCH_ROWS, Load, State};
use crate::failure::Failure;
use crate::inserts::{BadRow, at_line, numbered};
use crate::statements::records::{Batch, Table, values};

/// The most cells and items of lists in a batch of a large file. Each takes about 64 bytes.
const BATCH_DATA: usize = 500_000;

/// By their positions in the batch.
type BadRows = BTreeMap<usize, BadRow>;

impl Load<'_> {
    /// Commits the rows of the file. Returns a copy if the rest must be written to that.
    pub(super) fn at_node<'n>(
        &self,
        node: &'n AtNode<'_>,
        own: &mut Connection,
        (rows, is_large): (&mut Rows<'_>, bool),
        state: &mut State,
    ) -> Result<Option<&'n Database>, String> {
        loop {
            let batch = read_batch(rows, if is_large { BATCH_DATA } else { usize::MAX })?;
            if batch.is_empty() {
                return Ok(None);
            }
            let sent = node.persist(self.table, || self.send(node, own, &batch, state));
            let bad_rows = match sent {
                Ok(Ok(bad_rows)) => bad_rows,
                Ok(Err(copy)) => {
                    state.open_lines = None;
                    rows.put_back(batch);
                    return Ok(Some(copy));
                }
                Err(failure) => {
                    state.is_in_doubt = failure.is_in_doubt;
                    return Err(failure.message);
                }
            };
            state.count_commit((batch.len() - bad_rows.len()) as u64);
            bad_rows.into_values().try_for_each(|why| self.skip(why, &rows.bar, state))?;
        }
    }

    /// Commits a batch, and returns the rows that were left out.
    fn send(
        &self,
        node: &AtNode<'_>,
        own: &mut Connection,
        batch: &[Row],
        state: &mut State,
    ) -> Result<BadRows, Trouble> {
        let begun = own.begin(Access::ReadOnly, Isolation::Snapshot);
        let transaction = begun.map_err(failed)?;
        let [plain, _] = self.fields(&transaction).map_err(failed)?;
        let class = self.class(&transaction).map_err(failed)?;
        if plain.is_empty() {
            return Err(Trouble::NeedsCopy("the rows have no values to send".to_owned()));
        }
        state.note_fields(&plain);
        // The node would use the numbers up, and refuse them if the batch had to begin again.
        if state.keeps_autoids && !has_autoid_index(class) {
            return Err(Trouble::NeedsCopy("its autoid has no unique index".to_owned()));
        }
        let key = numbered(class).map(|(_, field)| field);
        let skips_bad_rows = self.options.skip_bad_rows;
        let (mut bad_rows, mut sent, mut encoded) = (BadRows::new(), Vec::new(), Writer::new());
        for (at, row) in batch.iter().enumerate() {
            match self.whole_row(&transaction, &plain, row, key) {
                Ok(row) => {
                    row.iter().for_each(|(_, value)| values::write(&mut encoded, value));
                    sent.push(at);
                }
                Err(why) => drop(bad_rows.insert(at, why)),
            }
            // The rows before are still sent, since the user should hear of the first bad one.
            if !skips_bad_rows && !bad_rows.is_empty() {
                break;
            }
        }
        let table = Table::of(transaction.dictionary(), class);
        let fields = plain.iter().map(|bound| bound.id.0).collect();
        let inserted = node.insert(&Batch { table, fields, skips_bad_rows }, encoded.as_slice())?;
        let position = |at: usize| sent.get(at).copied().ok_or_else(|| unreadable("no such row"));
        if let Some(why) = inserted.denial {
            return Err(failed(format!("a commit failed: {why}")));
        }
        if let Some((at, why)) = inserted.failure {
            return Err(failed(at_line(batch[position(at)?].line, &why)));
        }
        for (at, why) in inserted.bad_rows {
            let at = position(at)?;
            bad_rows.insert(at, why.at_line(batch[at].line));
        }
        if !skips_bad_rows && let Some((_, first)) = bad_rows.pop_first() {
            return Err(failed(first.whole));
        }
        state.open_lines = None;
        let good = batch.iter().enumerate().filter(|(at, _)| !bad_rows.contains_key(at));
        good.for_each(|(_, row)| state.note_row(row.line));
        match inserted.id {
            Some((origin, sequence)) => node.commit(TransactionId { origin, sequence })?,
            None if bad_rows.len() < batch.len() => return Err(unreadable("nothing to commit")),
            None => {}
        }
        Ok(bad_rows)
    }
}

fn read_batch(rows: &mut Rows<'_>, data_max: usize) -> Result<Vec<Row>, String> {
    let (mut batch, mut bytes, mut data) = (Vec::new(), 0, 0);
    while batch.len() as u64 <= BATCH_ROWS
        && bytes < BATCH_BYTES
        && data < data_max
        && let Some(row) = rows.next()?
    {
        bytes += row.bytes();
        data += row.cells.iter().map(count).sum::<usize>();
        batch.push(row);
    }
    Ok(batch)
}

fn count(datum: &Datum) -> usize {
    1 + match datum {
        Datum::List(items) => items.iter().map(count).sum(),
        Datum::Object(members) => members.iter().map(|(_, member)| 1 + count(member)).sum(),
        _ => 0,
    }
}

fn failed(why: impl std::fmt::Display) -> Trouble {
    Trouble::Failed(Failure::new(why))
}
