//! Where the coordinates of a spatial index stand in a record image, and which it refuses.

use quorate_forks::floats::with_standard_floats;

use super::derived::{NullBits, Refusal};
use crate::record::place::Span;
use crate::record::plain::{fixed_bytes, read_signed, read_unsigned};
use crate::{Cell, IndexDef, Layout, Rect, Type};

/// Doubles hold every integer up to this one.
const MAX_EXACT: u64 = 1 << 53;

#[derive(Clone, Debug, PartialEq)]
pub(crate) struct Plot {
    nulls: NullBits,
    /// The array that holds the coordinates; without one, offsets count from the image's start.
    array: Option<Span>,
    /// x0, y0, x1, y1. A point has its two twice.
    coordinates: [Coordinate; 4],
    /// True if all are doubles, as most are.
    are_doubles: bool,
}

#[derive(Clone, Copy, Debug, PartialEq)]
struct Coordinate {
    offset: u32,
    kind: Kind,
}

#[derive(Clone, Copy, Debug, PartialEq)]
enum Kind {
    Double,
    Float,
    Signed(u8),
    Unsigned(u8),
}

impl Plot {
    pub(crate) fn new(layout: &Layout, index: &IndexDef) -> Plot {
        let slot = |at: usize| layout.slot_of(&index.parts[at % index.parts.len()].path);
        let coordinates = std::array::from_fn(|at| match &slot(at).ty {
            Type::Array(item, count) => {
                let bytes = fixed_bytes(item).expect("coordinates are numbers");
                Coordinate::new(item, at as u32 % count * bytes)
            }
            ty => Coordinate::new(ty, slot(at).extent.fixed.start),
        });
        let array = Span::new(layout, slot(0).extent.variables.start);
        Plot {
            nulls: NullBits::of(layout, &index.parts),
            array: (index.parts.len() == 1).then_some(array),
            are_doubles: coordinates.iter().all(|it| it.kind == Kind::Double),
            coordinates,
        }
    }

    /// None if a coordinate is null.
    #[inline(always)]
    pub(super) fn area(&self, image: &[u8]) -> Option<Rect> {
        if self.nulls.any(image) {
            return None;
        }
        let (bytes, [x0, y0, x1, y1]) = (self.bytes(image), &self.coordinates);
        Some(match self.are_doubles {
            true => {
                Rect::new(x0.double(bytes), y0.double(bytes), x1.double(bytes), y1.double(bytes))
            }
            // Converting a number depends on the thread's mode, and copying one does not.
            false => with_standard_floats(|| {
                Rect::new(x0.read(bytes), y0.read(bytes), x1.read(bytes), y1.read(bytes))
            }),
        })
    }

    #[inline]
    pub(super) fn rounded(&self, mut area: Rect) -> Rect {
        let is_float = |at: usize| self.coordinates[at].kind == Kind::Float;
        for axis in (0..2).filter(|axis| is_float(*axis) && is_float(axis + 2)) {
            area.low[axis] = (area.low[axis] as f32).into();
            area.high[axis] = (area.high[axis] as f32).into();
        }
        area
    }

    #[inline]
    pub(super) fn cell(&self, image: &[u8]) -> Cell {
        with_standard_floats(|| self.area(image).map_or(Cell::NOWHERE, |area| Cell::of(&area)))
    }

    #[inline]
    pub(super) fn check(&self, image: &[u8]) -> Result<(), Refusal> {
        with_standard_floats(|| self.check_area(image))
    }

    #[inline]
    fn check_area(&self, image: &[u8]) -> Result<(), Refusal> {
        let Some(Rect { low, high }) = self.area(image) else { return Ok(()) };
        let most = MAX_EXACT as f64;
        let is_usual =
            |axis: usize| -most < low[axis] && low[axis] <= high[axis] && high[axis] < most;
        if is_usual(0) && is_usual(1) { Ok(()) } else { self.check_each(self.bytes(image)) }
    }

    #[cold]
    fn check_each(&self, bytes: &[u8]) -> Result<(), Refusal> {
        let refuse = |at: usize, problem: String| match self.array {
            Some(_) => Err(Refusal { part: 0, problem: format!("at position {at}, {problem}") }),
            None => Err(Refusal { part: at, problem }),
        };
        let numbers = self.coordinates.map(|it| it.read(bytes));
        for (at, (coordinate, number)) in self.coordinates.iter().zip(numbers).enumerate() {
            let whole: i128 = match coordinate.kind {
                Kind::Signed(width) => read_signed(coordinate.image(bytes, width)).into(),
                Kind::Unsigned(width) => read_unsigned(coordinate.image(bytes, width)).into(),
                _ if number.is_finite() => continue,
                _ => return refuse(at, format!("a coordinate must be finite, but is {number}")),
            };
            if whole.abs() > MAX_EXACT.into() {
                return refuse(
                    at,
                    format!("an integer coordinate must be within 2^53, but is {whole}"),
                );
            }
        }
        let Some(axis) = (0..2).find(|axis| numbers[*axis] > numbers[axis + 2]) else {
            return Ok(());
        };
        let (low, high) = (numbers[axis], numbers[axis + 2]);
        refuse(
            axis,
            format!("the low corner must come first, but {low:?} is greater than {high:?}"),
        )
    }

    #[inline(always)]
    fn bytes<'a>(&self, image: &'a [u8]) -> &'a [u8] {
        self.array.as_ref().map_or(image, |span| span.of(image))
    }
}

impl Coordinate {
    fn new(ty: &Type, offset: u32) -> Coordinate {
        let kind = match *ty {
            Type::Double => Kind::Double,
            Type::Float => Kind::Float,
            Type::Signed(width) => Kind::Signed(width),
            Type::Unsigned(width) => Kind::Unsigned(width),
            _ => unreachable!("coordinates are numbers, not {ty:?}"),
        };
        Coordinate { offset, kind }
    }

    #[inline(always)]
    fn image<'a>(&self, bytes: &'a [u8], width: u8) -> &'a [u8] {
        &bytes[self.offset as usize..self.offset as usize + usize::from(width)]
    }

    #[inline(always)]
    fn double(&self, bytes: &[u8]) -> f64 {
        f64::from_bits(read_unsigned(self.image(bytes, 8)))
    }

    #[inline]
    fn read(&self, bytes: &[u8]) -> f64 {
        match self.kind {
            Kind::Double => self.double(bytes),
            Kind::Float => f32::from_bits(read_unsigned(self.image(bytes, 4)) as u32).into(),
            Kind::Signed(width) => read_signed(self.image(bytes, width)) as f64,
            Kind::Unsigned(width) => read_unsigned(self.image(bytes, width)) as f64,
        }
    }
}
