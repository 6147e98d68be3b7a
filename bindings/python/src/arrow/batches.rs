//! Copies fields from the images of records into columns.
//!
//! The headers of some hundred images are gathered first. They have one size, so each column of
//! numbers is then filled by a tight loop, with no decision for each value.

use std::sync::Arc;

use arrow_array::{ArrayRef, RecordBatch, RecordBatchOptions};
use arrow_buffer::MutableBuffer;
use arrow_schema::{Field, Schema};
use pyo3::prelude::*;
use quorate::schema::{
    ClassDef, Dictionary, FieldDef, FieldId, Offsets, RecordRef, TextType, Type,
};

use super::{BATCH_RECORDS, Column, Columns, FITS, decimals, fields};
use crate::errors::error;

/// So many bytes of headers stay in the processor's nearest cache.
const GATHERED_BYTES: usize = 8 << 10;

/// Records of one class on their way into columns.
pub(crate) struct Batches {
    fields: Vec<Field>,
    /// The positions of the decimals. They are text until all their values are known.
    decimals: Vec<usize>,
    /// The numbers, which are read from `headers`.
    fixed: Vec<Source>,
    others: Vec<Source>,
    headers: Vec<u8>,
    header_bytes: usize,
    /// How many records the open batch has.
    records: usize,
    /// The number of records in each closed batch.
    counts: Vec<usize>,
    /// For each column, its array of each closed batch.
    pieces: Vec<Vec<ArrayRef>>,
}

/// A column, and where its values are.
struct Source {
    column: Column,
    position: usize,
    field: FieldId,
    offsets: Offsets,
}

impl Batches {
    /// Columns for the named fields; without names, for all.
    pub(crate) fn new(
        py: Python<'_>,
        dictionary: &Dictionary,
        class: &ClassDef,
        names: &[String],
    ) -> PyResult<Batches> {
        let chosen = chosen(py, dictionary, class, names)?;
        let declared: Vec<FieldDef> = chosen.iter().map(|(_, field)| (*field).clone()).collect();
        let (mut fixed, mut others, mut decimals) = (Vec::new(), Vec::new(), Vec::new());
        for (position, (field, FieldDef { ty, .. })) in chosen.into_iter().enumerate() {
            if dictionary.text_type(class.id, field) == Some(TextType::Decimal) {
                decimals.push(position);
            }
            let column = Column::new(dictionary, ty);
            // An autoid has another order of bytes, and may not be given out yet.
            let is_fixed = matches!(column, Column::Fixed { .. }) && *ty != Type::Autoid;
            let offsets = Offsets::of(dictionary, class, &[field]);
            let sources = if is_fixed { &mut fixed } else { &mut others };
            sources.push(Source { column, position, field, offsets });
        }
        Ok(Batches {
            fields: fields(dictionary, &declared).iter().map(|it| Field::clone(it)).collect(),
            decimals,
            fixed,
            others,
            headers: Vec::new(),
            header_bytes: dictionary.layout(class.id).header_bytes(),
            records: 0,
            counts: Vec::new(),
            pieces: vec![Vec::new(); declared.len()],
        })
    }

    #[inline]
    pub(crate) fn push(&mut self, record: &RecordRef<'_>) {
        let (header, variable) = record.image().split_at(self.header_bytes);
        self.headers.extend_from_slice(header);
        for Source { column, field, offsets, .. } in &mut self.others {
            match column {
                Column::Text(all) | Column::Bytes(all) if !is_null(offsets, header) => {
                    let read = |at| u32::from_le_bytes(bytes_at(header, at)) as usize;
                    let span = offsets.start.map_or(0, read)..offsets.end.map_or(0, read);
                    all.append_value(&variable[span]);
                }
                column => column.push(record.value(*field)),
            }
        }
        self.records += 1;
        if self.records == BATCH_RECORDS {
            self.close_batch();
        } else if self.headers.len() >= GATHERED_BYTES {
            self.spread_headers();
        }
    }

    fn spread_headers(&mut self) {
        for Source { column, offsets, .. } in &mut self.fixed {
            let (Column::Fixed { ty, bytes, nulls }, Some(at)) = (column, offsets.fixed) else {
                unreachable!("{FITS}")
            };
            let headers = self.headers.chunks_exact(self.header_bytes);
            if !offsets.null_bits.is_empty() && headers.clone().any(|it| is_null(offsets, it)) {
                headers.clone().for_each(|header| nulls.append(!is_null(offsets, header)));
            } else {
                nulls.append_n_non_nulls(headers.len());
            }
            match ty.primitive_width().expect(FITS) {
                1 => spread::<1>(headers, at, bytes),
                2 => spread::<2>(headers, at, bytes),
                4 => spread::<4>(headers, at, bytes),
                _ => spread::<8>(headers, at, bytes),
            }
        }
        self.headers.clear();
    }

    fn close_batch(&mut self) {
        self.spread_headers();
        for source in self.fixed.iter_mut().chain(&mut self.others) {
            self.pieces[source.position].push(source.column.finish());
        }
        self.counts.push(std::mem::take(&mut self.records));
    }

    pub(crate) fn finish(mut self, py: Python<'_>) -> PyResult<Columns> {
        if self.records > 0 {
            self.close_batch();
        }
        for at in self.decimals {
            // Polars reads a table through this stream, so a wider type would stop it.
            let (field, digits_max) = (&mut self.fields[at], decimals::NARROW_DIGITS);
            let ty = decimals::convert(py, field.name(), &mut self.pieces[at], digits_max)?;
            field.set_data_type(ty);
        }
        let schema = Arc::new(Schema::new(self.fields));
        let batch = |(at, count): (usize, usize)| {
            let columns = self.pieces.iter().map(|pieces| Arc::clone(&pieces[at])).collect();
            let options = RecordBatchOptions::new().with_row_count(Some(count));
            RecordBatch::try_new_with_options(Arc::clone(&schema), columns, &options).expect(FITS)
        };
        let batches = self.counts.into_iter().enumerate().map(batch).collect();
        Ok(Columns { schema, batches })
    }
}

fn chosen<'d>(
    py: Python<'_>,
    dictionary: &'d Dictionary,
    class: &'d ClassDef,
    names: &[String],
) -> PyResult<Vec<(FieldId, &'d FieldDef)>> {
    let live = dictionary.shown_fields(class);
    if names.is_empty() {
        return Ok(live.collect());
    }
    let find = |(at, name): (usize, &String)| {
        if names[..at].contains(name) {
            let message = format!("the field {name:?} is listed twice");
            return Err(error(py, "UsageError", message));
        }
        live.clone().find(|(_, field)| field.name == *name).ok_or_else(|| {
            let known: Vec<&str> = live.clone().map(|(_, field)| field.name.as_str()).collect();
            let message = format!(
                "class {} has no field {name:?}. Its fields are {}",
                class.name,
                known.join(", ")
            );
            error(py, "UnknownNameError", message)
        })
    };
    names.iter().enumerate().map(find).collect()
}

#[inline]
fn is_null(offsets: &Offsets, header: &[u8]) -> bool {
    offsets.null_bits.first().is_some_and(|bit| header[*bit as usize / 8] & (1 << (bit % 8)) != 0)
}

#[inline]
fn bytes_at<const N: usize>(header: &[u8], at: u32) -> [u8; N] {
    *header[at as usize..].first_chunk().expect("images are checked before they are read")
}

/// Appends the number of `N` bytes that each header has at this offset.
fn spread<const N: usize>(
    headers: std::slice::ChunksExact<'_, u8>,
    at: u32,
    to: &mut MutableBuffer,
) {
    let start = to.len();
    to.extend_zeros(headers.len() * N);
    for (number, header) in
        to.as_slice_mut()[start..].as_chunks_mut::<N>().0.iter_mut().zip(headers)
    {
        *number = bytes_at(header, at);
        if cfg!(target_endian = "big") {
            number.reverse();
        }
    }
}
