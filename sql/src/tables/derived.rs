//! The indexes of a table, with the hidden columns that stand for keys which are no plain values.

use quorate::schema::{ClassDef, FieldId, IndexDef, IndexForm, IndexKind, Type};
use quorate::{Database, Dictionary};

use super::matcher::Matcher;
use super::{Names, TableColumn, TableIndex};
use crate::casefold::SUFFIX;

/// What an index makes of its columns.
pub(crate) struct Keys {
    pub(crate) form: IndexForm,
    /// Each row has one key, which compares as the columns of its parts do.
    pub(crate) are_values: bool,
    /// The parts that ignore case.
    pub(crate) folded: Vec<usize>,
    /// The parts that take each element of their column in turn.
    pub(crate) elements: Vec<usize>,
    /// The part at which it serves `MATCH`, and in which sense.
    pub(crate) matched: Option<(usize, Matcher)>,
    /// The columns with the least x and y, and those with the greatest.
    pub(crate) corners: Option<[[usize; 2]; 2]>,
}

/// The columns of a table while its indexes add to them.
pub(super) struct Columns<'c> {
    pub(super) dictionary: &'c Dictionary,
    pub(super) class: &'c ClassDef,
    pub(super) all: &'c mut Vec<TableColumn>,
    pub(super) names: &'c mut Names,
}

impl Columns<'_> {
    pub(super) fn index(
        &mut self,
        database: &Database,
        index: &IndexDef,
        name: String,
    ) -> TableIndex {
        let columns: Vec<usize> = index.parts.iter().map(|part| self.at(&part.path)).collect();
        let keys = self.keys(index, &columns);
        let part = |(at, column): (usize, usize)| {
            let has_twin = keys.folded.contains(&at) && !keys.elements.contains(&at);
            (if has_twin { self.twin(column) } else { column }, index.parts[at].descending)
        };
        let parts: Vec<_> = columns.into_iter().enumerate().map(part).collect();
        let suffix = self.dictionary.key_suffix(index).map(|field| (self.at(&[field]), false));
        let key = parts.iter().copied().chain(suffix).collect();
        let lookup = database.lookup(&self.class.name, &index.name).map_err(|why| why.to_string());
        let (is_tree, is_unique) = (index.kind == IndexKind::Tree, index.unique);
        TableIndex { name, lookup, is_tree, is_unique, parts, key, keys, is_reported: false.into() }
    }

    /// Lets `MATCH` work on the vectors that no index has.
    pub(super) fn finish(self) {
        let is_single = |ty: &Type| !matches!(ty, Type::Struct(_)) && item_type(ty).is_none();
        for column in self.all.iter_mut().filter(|it| item_type(&it.ty).is_some_and(is_single)) {
            column.matcher.get_or_insert(Matcher::Element { is_folded: false });
        }
    }

    fn keys(&mut self, index: &IndexDef, columns: &[usize]) -> Keys {
        let (dictionary, last) = (self.dictionary, columns.len() - 1);
        let folded: Vec<_> = (0..=last).filter(|at| dictionary.is_nocase(index, *at)).collect();
        let elements: Vec<_> =
            (0..=last).filter(|at| dictionary.is_element_part(index, *at)).collect();
        let (form, is_masked) = (dictionary.index_form(index), dictionary.is_masked(index));
        let element = |at: &usize| (*at, Matcher::Element { is_folded: folded.contains(at) });
        let matchers = match form {
            _ if is_masked => vec![(last - 1, Matcher::Address { bits: columns[last] })],
            IndexForm::Prefix => vec![(last, Matcher::Start { is_folded: folded.contains(&last) })],
            _ => elements.iter().map(element).collect(),
        };
        for (at, matcher) in &matchers {
            // The first index decides, so a later one changes no result.
            let column = &mut self.all[columns[*at]];
            let is_exact = dictionary.is_matched_exactly(self.class, column.path[0]);
            column.matcher.get_or_insert(if is_exact { matcher.folding(false) } else { *matcher });
            column.given_spot = None;
        }
        let are_values = matches!(form, IndexForm::Values | IndexForm::Prefix)
            && !is_masked
            && columns.iter().all(|column| !self.all[*column].is_json());
        let corners = (form == IndexForm::Spatial).then(|| self.corners(columns));
        Keys { form, are_values, folded, elements, matched: matchers.first().copied(), corners }
    }

    fn corners(&mut self, columns: &[usize]) -> [[usize; 2]; 2] {
        let mut all = columns.to_vec();
        let TableColumn { name, path, ty, .. } = self.all[columns[0]].clone();
        if let Type::Array(ty, length) = ty {
            let words: &[&str] = if length == 2 { &["x", "y"] } else { &["x0", "y0", "x1", "y1"] };
            let item = |(at, word)| {
                let path = [&path[..], &[FieldId(at)]].concat();
                self.all.iter().position(|column| column.path == path).unwrap_or_else(|| {
                    let (name, ty) = (self.names.take(&format!("{name}.{word}")), (*ty).clone());
                    self.add(TableColumn { name, path, ty, ..self.like(columns[0]) })
                })
            };
            all = (0..).zip(words).map(item).collect();
        }
        [[all[0], all[1]], [all[all.len() - 2], all[all.len() - 1]]]
    }

    fn at(&mut self, path: &[FieldId]) -> usize {
        self.all.iter().position(|column| column.path == path).unwrap_or_else(|| {
            let column = TableColumn::new(self.dictionary, self.class, path, self.names);
            self.add(column)
        })
    }

    fn twin(&mut self, of: usize) -> usize {
        self.all.iter().position(|column| column.twin_of == Some(of)).unwrap_or_else(|| {
            let name = self.names.take(&format!("{}{SUFFIX}", self.all[of].name));
            self.add(TableColumn { name, twin_of: Some(of), ..self.like(of) })
        })
    }

    /// A copy that the cursor never compares in place.
    fn like(&self, column: usize) -> TableColumn {
        TableColumn { has_keys: false, matcher: None, ..self.all[column].clone() }
    }

    fn add(&mut self, column: TableColumn) -> usize {
        self.all.push(column);
        self.all.len() - 1
    }
}

/// The type of the elements of a vector or array.
pub(crate) fn item_type(ty: &Type) -> Option<&Type> {
    match ty {
        Type::Vector(item) | Type::Array(item, _) => Some(item),
        _ => None,
    }
}
