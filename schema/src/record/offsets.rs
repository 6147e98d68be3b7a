//! A layout in plain numbers, for code that is generated for other languages.

use xxhash_rust::xxh3::xxh3_64;

use super::layout::{Place, Slot};
use crate::{ClassDef, Dictionary, FieldDef, FieldId, Type};

/// Where a field, or a member of a struct outside of any list, stands in the images of its class.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Offsets {
    /// It is null if any of these bits is set: its own, or that of a struct around it.
    pub null_bits: Vec<u32>,
    /// The offset of a value of fixed size.
    pub fixed: Option<u32>,
    /// For a variable field, the offset of the four bytes that say where it ends.
    pub end: Option<u32>,
    /// Likewise where it starts; `None` for the first, which starts at 0. Both count from
    /// [`Layout::header_bytes`](crate::Layout::header_bytes).
    pub start: Option<u32>,
}

impl Offsets {
    /// Those of a path of fields, outermost first. Panics if the class has no such path.
    pub fn of(dictionary: &Dictionary, class: &ClassDef, path: &[FieldId]) -> Offsets {
        let layout = dictionary.layout(class.id);
        let (mut slots, mut found): (&[Slot], _) = (&layout.slots, Offsets::default());
        for field in path {
            let slot = &std::mem::take(&mut slots)[field.0 as usize];
            found.null_bits.extend(slot.null_bit);
            match &slot.place {
                Place::Struct(inner) => slots = inner,
                Place::Fixed(offset) => found.fixed = Some(*offset),
                Place::Variable(number) => {
                    let end = layout.ends_offset() as u32 + 4 * number;
                    (found.start, found.end) = ((*number > 0).then(|| end - 4), Some(end));
                }
            }
        }
        found
    }

    /// Classes with equal digests have equal names, types and offsets. It is never 0.
    ///
    /// Programs have it compiled in, so another format of images needs other digests.
    pub fn digest(dictionary: &Dictionary, class: &ClassDef) -> u64 {
        xxh3_64(describe(dictionary, &class.name, &class.fields).as_bytes()) | 1
    }
}

fn describe(dictionary: &Dictionary, name: &str, fields: &[FieldDef]) -> String {
    let one = |field: &FieldDef| {
        let members = match field.ty {
            Type::Struct(id) => &dictionary.structs[id.0 as usize].fields[..],
            _ => &[],
        };
        let ty = describe(dictionary, &field.ty.display(dictionary), members);
        format!("{}\0{}\0{ty}", field.name, field.accepts_null())
    };
    format!("{name}\0{{{}}}", fields.iter().map(one).collect::<String>())
}
