//! The keys of indexes that are not plain. They stand in logs, so **none may ever change.**
//!
//! * A `nocase` part is its folded text.
//! * A part through a vector is that of one element. It has a null mark only if null can stand
//!   inside the element: a null vector has no keys.
//! * The booleans of a `prefix` index are as bytes, with 1 for false and 2 for true.
//! * `network` has the keys of addresses, `plane` those of places, and `decimal` those of decimals.
//!
//! Every well-formed image has keys, also one that [`Dictionary::check_keys`] refuses.

use super::{Buffer, Key, KeyPart, KeyValues, NOT_NULL, complement_if, note_patches, put_part};
use super::{ShortKey, put_integer, put_terminated, short};
use crate::decimal::{NO_NUMBER, Written};
use crate::derived::{Derivation, Method, REPEATED_MAX_BYTES, Recipe};
use crate::error::{Site, ValueError};
use crate::record::plain::Plain;
use crate::{
    Cell, Dictionary, FieldId, IndexDef, IndexPart, Layout, MAX_INDEXED_ELEMENTS, Part, Patch,
    RecordRef, Rect, Type, Value, fold_case,
};

/// The null bits on the way to some parts of a key.
#[derive(Clone, Debug, PartialEq)]
pub(super) struct NullBits(Box<[u32]>);

impl NullBits {
    pub(super) fn of(layout: &Layout, parts: &[IndexPart]) -> NullBits {
        let ways = parts.iter().flat_map(|part| (1..=part.path.len()).map(|end| &part.path[..end]));
        NullBits(ways.filter_map(|path| layout.slot_of(path).null_bit).collect())
    }

    #[inline]
    pub(super) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    #[inline]
    pub(super) fn any(&self, image: &[u8]) -> bool {
        self.0.iter().any(|bit| crate::record::layout::null_bit(image, *bit))
    }
}

/// Why an index does not take the value of the part at a position.
pub(super) struct Refusal {
    pub(super) part: usize,
    pub(super) problem: String,
}

impl Dictionary {
    /// Appends the distinct keys of `record` in any index, in the order of their bytes.
    ///
    /// # Panics
    ///
    /// If `record` is not of the index's class.
    pub fn push_keys(&self, index: &IndexDef, record: RecordRef<'_>, keys: &mut Vec<Key>) {
        let derivation = self.derivation(index);
        if derivation.elements == 0 {
            return self.push_key(index, record, keys);
        }
        let (maker, start) = (Maker::new(self, index, record), keys.len());
        let Some(list) = maker.list() else { return };
        keys.extend(list.items().map(|item| {
            let mut key = Key::empty();
            key.has_null =
                maker.put_parts(&index.parts, Some(item), &mut key.bytes, &mut key.patches);
            key
        }));
        keys[start..].sort_unstable_by(|one, other| one.bytes[..].cmp(&other.bytes[..]));
        let mut last = start;
        for at in start + 1..keys.len() {
            if keys[at].bytes != keys[last].bytes {
                last += 1;
                keys.swap(last, at);
            }
        }
        keys.truncate(last + 1);
    }

    /// Checks that every index of its class takes `record`.
    ///
    /// # Errors
    ///
    /// [`ValueError::NotIndexable`] for:
    ///
    /// * more than [`MAX_INDEXED_ELEMENTS`] elements, or keys that repeat more than 16 MiB;
    /// * an address of more than 16 bytes, or a number of bits that it does not have;
    /// * a coordinate that is not finite, an integer beyond 2^53, a low corner above the high one.
    pub fn check_keys(&self, record: RecordRef<'_>) -> Result<(), ValueError> {
        for index in &record.class().indexes {
            let checked = match self.recipe(index).map(|recipe| &recipe.method) {
                None | Some(Method::Parts) => continue,
                Some(Method::Elements) => Maker::new(self, index, record).check_elements(),
                Some(Method::Masked(network)) => network.check(record.image()),
                Some(Method::Spatial(plot)) => plot.check(record.image()),
            };
            checked.map_err(|refusal| self.not_indexable(index, refusal))?;
        }
        Ok(())
    }

    #[cold]
    fn not_indexable(&self, index: &IndexDef, Refusal { part, problem }: Refusal) -> ValueError {
        let (class, derivation) = (&self.classes[index.class.0 as usize], self.derivation(index));
        let depth = if derivation.is_element(part) { derivation.depth } else { usize::MAX };
        let names = self.path_names(class, &index.parts[part]).take(depth);
        let place = names.fold(class.name.clone(), |place, name| place + "." + name);
        ValueError::NotIndexable { place, index: index.name.clone(), problem }
    }

    /// An area as the fields of a spatial index would hold it, so that a `float` is found by the
    /// double that it was written with.
    #[doc(hidden)]
    #[inline]
    pub fn rounded(&self, index: &IndexDef, area: Rect) -> Rect {
        match self.recipe(index).map(|recipe| &recipe.method) {
            Some(Method::Spatial(plot)) => plot.rounded(area),
            _ => area,
        }
    }

    /// The point or box of `record`, which is of the index's class. None if a coordinate is null,
    /// or the index is not spatial.
    #[inline]
    pub fn area(&self, index: &IndexDef, record: RecordRef<'_>) -> Option<Rect> {
        match &self.recipe(index)?.method {
            Method::Spatial(plot) => plot.area(record.image()),
            _ => None,
        }
    }

    /// The stored form and the recipe of an index, which must be of the record's class. In a class
    /// without derived keys and suffixes this is one comparison.
    #[inline(always)]
    pub(super) fn recipe_for<'d>(
        &'d self,
        index: &'d IndexDef,
        record: RecordRef<'_>,
    ) -> (&'d IndexDef, Option<&'d Recipe>) {
        if record.layout().plain_class == index.class {
            return (index, None);
        }
        assert_eq!(record.class().id, index.class, "index {} of another class", index.name);
        (self.stored_index(index), self.recipe(index))
    }

    #[inline(never)]
    pub(super) fn derived_key(
        &self,
        index: &IndexDef,
        recipe: &Recipe,
        record: RecordRef<'_>,
    ) -> Key {
        let mut short = ShortKey::default();
        if put_short(index, recipe, record, &mut short).is_some() {
            return Key { bytes: short.to_buffer(), patches: Vec::new(), has_null: false };
        }
        let mut key = Key::empty();
        key.has_null =
            Maker::new(self, index, record).put(recipe, &mut key.bytes, &mut key.patches);
        key
    }

    #[inline(never)]
    pub(super) fn put_derived_key(
        &self,
        index: &IndexDef,
        recipe: &Recipe,
        record: RecordRef<'_>,
        to: &mut Vec<u8>,
    ) {
        let mut short = ShortKey::default();
        match put_short(index, recipe, record, &mut short) {
            Some(()) => short.append_to(to),
            None => _ = Maker::new(self, index, record).put(recipe, to, &mut Vec::new()),
        }
    }

    #[inline(never)]
    pub(super) fn has_derived_key(
        &self,
        index: &IndexDef,
        recipe: &Recipe,
        record: RecordRef<'_>,
        key: &[u8],
    ) -> bool {
        let mut short = ShortKey::default();
        if put_short(index, recipe, record, &mut short).is_some() {
            return *short == *key;
        }
        let maker = Maker::new(self, index, record);
        let mut bytes = smallvec::SmallVec::<[u8; 512]>::new();
        if !matches!(recipe.method, Method::Elements) {
            maker.put(recipe, &mut bytes, &mut Vec::new());
            return bytes[..] == *key;
        }
        maker.list().into_iter().flat_map(Part::items).any(|item| {
            bytes.clear();
            maker.put_parts(&index.parts, Some(item), &mut bytes, &mut Vec::new());
            bytes[..] == *key
        })
    }

    /// [`Dictionary::put_key_from`] for an index that is not plain.
    #[inline(never)]
    pub(super) fn put_derived_from(
        &self,
        (index, recipe): (&IndexDef, &Recipe),
        values: &dyn KeyValues,
        to: &mut Vec<u8>,
    ) -> Result<(), ValueError> {
        if matches!(&recipe.method, Method::Masked(network) if network.put_address(values, to)) {
            return Ok(());
        }
        let site = Site::root(&self.classes[index.class.0 as usize].name);
        let site = site.child(&index.name);
        let (expected, got) = (index.parts.len(), values.key_length());
        let leading = match &recipe.method {
            Method::Spatial(_) if got > 0 => return Err(no_key_in_plane(&site)),
            _ if got > expected => {
                return Err(ValueError::WrongLength { place: site.path(), expected, got });
            }
            Method::Masked(network) => network.leading.min(got),
            _ => got,
        };
        for (at, part) in index.parts[..leading].iter().enumerate() {
            let ((ty, nullable), given) = (self.part_type(index, part), values.key_part_at(at));
            if let (Some(_), KeyPart::Value(Value::List(items))) = (ty.item(), given) {
                let boolean = |item: &Value| match item {
                    Value::Boolean(value) => Ok(u8::from(*value)),
                    other => Err(site.wrong_type("boolean".to_owned(), other)),
                };
                put_booleans(
                    nullable,
                    &items.iter().map(boolean).collect::<Result<Vec<_>, _>>()?,
                    to,
                );
                continue;
            }
            match self.plain_of((ty, nullable), given, &mut None, &site)? {
                Some(Plain::Text(text)) if recipe.derivation.folds(at) => {
                    put_folded(nullable, text.as_bytes(), part, to);
                }
                Some(Plain::Text(text)) if recipe.is_decimal(at) => {
                    put_decimal(nullable, text.as_bytes(), part, to);
                }
                plain => _ = put_part(nullable, ty, plain, part, to),
            }
        }
        let (Method::Masked(network), true) = (&recipe.method, got > leading) else {
            return Ok(());
        };
        let (mut address, mut bits) = (None, None);
        let plain = |at: usize, room| {
            let ty = self.part_type(index, &index.parts[at]).0;
            self.plain_of((ty, network.is_nullable()), values.key_part_at(at), room, &site)
        };
        let address = plain(leading, &mut address)?;
        let bits = if got == expected { Some(plain(leading + 1, &mut bits)?) } else { None };
        network.put_values(address, bits, &site, to)
    }
}

/// Makes the usual keys on the stack. None for the others, which a [`Maker`] makes.
#[inline(always)]
fn put_short(
    index: &IndexDef,
    recipe: &Recipe,
    record: RecordRef<'_>,
    key: &mut ShortKey,
) -> Option<()> {
    match &recipe.method {
        _ if recipe.has_decimals() => None,
        Method::Parts => {
            short::put_folded(record.layout(), index, &recipe.derivation, record.image(), key)
        }
        Method::Masked(network) => network.put_short(record.image(), key),
        Method::Spatial(plot) => {
            let cell = plot.cell(record.image());
            (cell != Cell::NOWHERE).then(|| key.set(cell.to_bytes()))
        }
        Method::Elements => None,
    }
}

pub(super) fn no_key_in_plane(site: &Site<'_>) -> ValueError {
    let problem = "a spatial index cannot be searched by key, only with `overlapping`, `within`, \
                   `containing` or `nearest`";
    ValueError::WrongSearch { place: site.path(), problem: problem.to_owned() }
}

/// Makes the keys of one record in one index.
struct Maker<'a> {
    dictionary: &'a Dictionary,
    index: &'a IndexDef,
    derivation: Derivation,
    record: RecordRef<'a>,
}

impl<'a> Maker<'a> {
    #[inline(always)]
    fn new(dictionary: &'a Dictionary, index: &'a IndexDef, record: RecordRef<'a>) -> Self {
        assert_eq!(record.class().id, index.class, "index {} of another class", index.name);
        Maker { dictionary, index, derivation: dictionary.derivation(index), record }
    }

    /// Appends the only key; true if a part is null.
    #[inline(never)]
    fn put(&self, recipe: &Recipe, out: &mut impl Buffer, patches: &mut Vec<Patch>) -> bool {
        let (parts, image) = (&self.index.parts, self.record.image());
        match &recipe.method {
            Method::Parts => self.put_parts(parts, None, out, patches),
            Method::Masked(network) => {
                let leading = &parts[..network.leading];
                let has_null = !leading.is_empty() && self.put_parts(leading, None, out, patches);
                network.put_image(image, out) || has_null
            }
            Method::Spatial(plot) => {
                let cell = plot.cell(image);
                out.extend_from_slice(&cell.to_bytes());
                cell == Cell::NOWHERE
            }
            Method::Elements => panic!("index {} has a key for each element", self.index.name),
        }
    }

    /// Appends the first parts of the index, for an element if it has any; true if one is null.
    fn put_parts(
        &self,
        parts: &[IndexPart],
        element: Option<Part<'a>>,
        out: &mut impl Buffer,
        patches: &mut Vec<Patch>,
    ) -> bool {
        let (mut has_null, recipe) = (false, self.dictionary.recipe(self.index));
        for (at, part) in parts.iter().enumerate() {
            let found = match self.derivation.is_element(at) {
                true => descend(element, &part.path[self.derivation.depth..]),
                false if put_integer(self.record, part, out) => continue,
                false => self.field(&part.path),
            };
            let (ty, nullable) = self.dictionary.part_type(self.index, part);
            has_null |= found.is_none();
            match (found.map(|found| found.bytes()), ty) {
                (Some(text), _) if self.derivation.folds(at) => {
                    put_folded(nullable, text, part, out)
                }
                (Some(text), _) if recipe.is_some_and(|it| it.is_decimal(at)) => {
                    put_decimal(nullable, text, part, out)
                }
                (Some(list), Type::Vector(_)) => {
                    put_booleans(nullable, &list[size_of::<u32>()..], out)
                }
                (Some(list), Type::Array(..)) => put_booleans(nullable, list, out),
                // Text has the key of its bytes, which need no second look for UTF-8.
                (Some(text), Type::Char(_) | Type::String) => {
                    put_part(nullable, ty, Some(Plain::Bytes(text)), part, out);
                }
                (image, _) => {
                    let plain = image.map(|image| Plain::read(ty, image));
                    note_patches(plain, put_part(nullable, ty, plain, part, out), part, patches);
                }
            }
        }
        has_null
    }

    fn field(&self, path: &[FieldId]) -> Option<Part<'a>> {
        descend(Part::of(self.record, path[0]), &path[1..])
    }

    fn first_element_part(&self) -> usize {
        self.derivation.elements.trailing_zeros() as usize
    }

    /// The vector that the index leads through; none if it is null.
    fn list(&self) -> Option<Part<'a>> {
        self.field(&self.index.parts[self.first_element_part()].path[..self.derivation.depth])
    }

    fn check_elements(&self) -> Result<(), Refusal> {
        let count = self.list().and_then(|list| list.count()).unwrap_or(0);
        if count > MAX_INDEXED_ELEMENTS {
            let problem =
                format!("it accepts at most {MAX_INDEXED_ELEMENTS} elements, not {count}");
            return Err(Refusal { part: self.first_element_part(), problem });
        }
        // Each key repeats the other parts, so a small record could ask for gigabytes.
        let mut bytes = 0_usize;
        for (at, part) in self.index.parts.iter().enumerate() {
            if !self.derivation.is_element(at) {
                bytes += self.field(&part.path).map_or(0, |field| field.bytes().len());
            }
            if bytes.saturating_mul(count) > REPEATED_MAX_BYTES {
                let most = REPEATED_MAX_BYTES >> 20;
                let problem = format!("{bytes} bytes in each of {count} keys exceed {most} MiB");
                return Err(Refusal { part: at, problem });
            }
        }
        Ok(())
    }
}

#[inline]
fn descend<'a>(from: Option<Part<'a>>, path: &[FieldId]) -> Option<Part<'a>> {
    path.iter().try_fold(from?, |part, field| part.member(field.0 as usize))
}

fn put_folded(nullable: bool, text: &[u8], part: &IndexPart, out: &mut impl Buffer) {
    let start = out.len();
    if nullable {
        out.push(NOT_NULL);
    }
    if text.is_ascii() {
        put_terminated(text, out);
        out[start..].make_ascii_lowercase();
    } else {
        let text = std::str::from_utf8(text).expect("a checked image holds UTF-8");
        put_terminated(fold_case(text).as_bytes(), out);
    }
    complement_if(part.descending, &mut out[start..]);
}

fn put_decimal(nullable: bool, text: &[u8], part: &IndexPart, out: &mut impl Buffer) {
    let start = out.len();
    if nullable {
        out.push(NOT_NULL);
    }
    match Written::parse(text) {
        Some(number) => out.extend_from_slice(&number.key()),
        None => {
            out.push(NO_NUMBER);
            put_terminated(text, out);
        }
    }
    complement_if(part.descending, &mut out[start..]);
}

/// `booleans` are 0 and 1.
fn put_booleans(nullable: bool, booleans: &[u8], out: &mut impl Buffer) {
    if nullable {
        out.push(NOT_NULL);
    }
    let start = out.len();
    out.extend_from_slice(booleans);
    out[start..].iter_mut().for_each(|byte| *byte += 1);
    out.extend_from_slice(&[0, 0]);
}
