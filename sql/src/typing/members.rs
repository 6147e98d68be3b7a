//! `IN` and `MATCH`, which compare a value with the members of a list, a query or a column.

use quorate::schema::Type;

use super::comparisons::{conversion, needs_conversion};
use super::expressions::{Expression, Form};
use super::parameters::compared_with;
use super::scopes::Relation;
use super::truths::{is_boolean, word_conversion};
use super::{Compared, Ty, Typer};
use crate::Error;
use crate::casefold::CASEFOLD;
use crate::convert::json;
use crate::matching::{EXACT_MARK, FOLDED_MARK};
use crate::syntax::{ExprId, Members, Node, QueryId, Span};
use crate::tables::item_type;
use crate::tables::matcher::Matcher;

impl Typer<'_, '_> {
    /// The expression `id` is `left IN`, and then the members with their span.
    pub(super) fn membership(
        &mut self,
        id: ExprId,
        left: &Expression,
        is_negated: bool,
        (members, right): (&Members, Span),
    ) -> Result<(), Error> {
        let parameter = if let Some(listed) = self.tree.listed(members) {
            let mut items = self.expressions(listed)?;
            for item in &mut items {
                if let Form::Row(row) = &mut item.form
                    && row.len() == 1
                {
                    *item = row.remove(0);
                }
                self.note(item.id).is_listed = matches!(members, Members::List(_));
            }
            self.compare_with_list(left, &items, is_negated, right);
            self.list_spellings(left, &items, matches!(members, Members::List(_)));
            if let [only] = &items[..] { only.parameter() } else { None }
        } else if let Members::Query(query) = members {
            let result = self.query(*query)?;
            self.compare_with_query(left, &result, *query);
            result.parameter
        } else if let Members::Table(table) = members {
            let result = self.named_table(*table)?;
            if let Some(columns) = self.convert_members(left, &result) {
                self.edits.wrap(right, "SELECT * FROM", "");
                self.select_from(right, &columns);
                self.edits.wrap(right, "(", ")");
            }
            result.parameter
        } else {
            None
        };
        // Beside text, a list that is the only item may be one JSON value. If it was meant as many,
        // it equals nothing, which is harmless only where it selects no row to write.
        let is_harmless = !self.is_risky || !self.may_negate && self.note(id).selects_rows;
        let compared = compared_with(&left.ty).map(|with| match with {
            Compared::Text if is_harmless => Compared::Text,
            _ => Compared::Item,
        });
        self.uses.compared.extend(parameter.zip(compared));
        Ok(())
    }

    fn compare_with_list(
        &mut self,
        left: &Expression,
        items: &[Expression],
        is_negated: bool,
        right: Span,
    ) {
        let edits = self.edits.len();
        self.compare(left, items);
        let needs_affinity = items.len() > 1 || items.iter().any(|it| is_boolean(&it.ty));
        if !(left.is_column() && matches!(left.ty, Ty::Unknown) && needs_affinity) {
            return;
        }
        let typed: Vec<_> = items.iter().filter(|it| needs_conversion(it, left)).collect();
        if !self.edits.has_changed(edits, left.span)
            || typed.is_empty()
            || !typed.iter().all(|it| it.is_column() && !it.ty.is_decimal())
        {
            return;
        }
        // Converted, a column of unknown type would lose its affinity for the other items. So the
        // list stays as it is, and each item that needs the conversion is also compared alone.
        self.edits.truncate(edits);
        let (not, join) = if is_negated { ("NOT", "AND") } else { ("", "OR") };
        let mut before = "(".to_owned();
        // The list itself finds the digits that SQLite takes for a boolean.
        let around =
            |ty| if is_boolean(ty) { Some(word_conversion(false)) } else { conversion(ty) };
        for (item, (open, close)) in typed.iter().filter_map(|it| Some((it, around(&it.ty)?))) {
            let [left, item] = [left, item].map(|it| self.tree.text(it.span));
            before += &format!("{open}{left}{close} {not} IN ({item}) {join} ");
        }
        self.edits.wrap(left.span.through(right), before, ")");
    }

    /// Lets a list match both spellings of a decimal. `is_plain` if it is no `VALUES`.
    fn list_spellings(&mut self, left: &Expression, items: &[Expression], is_plain: bool) {
        for item in items {
            if let Some(old) = self.old_spelling(&left.ty, item) {
                let between = if is_plain { "," } else { "), (" };
                self.edits.wrap(item.span, "", format!("{between} {old}"));
            } else {
                self.choose_spelling(left, item);
                self.choose_spelling(item, left);
            }
        }
    }

    pub(super) fn compare_with_query(
        &mut self,
        left: &Expression,
        result: &Relation,
        query: QueryId,
    ) {
        let Some(mut columns) = self.convert_members(left, result) else { return };
        // The collation of a result beats that of the left side, so the wrapper names it again.
        let tree = self.tree;
        let last = tree[query].parts.last().map(|part| &tree[*part]);
        for (at, column) in columns.iter_mut().enumerate() {
            let value = last.and_then(|it| it.results.get(at)?.value());
            let of_row = || Some(*tree.node(*last?.rows.last()?).operands().get(at)?);
            let mut parts = value.or_else(of_row).into_iter().flat_map(|it| tree.descendants(it));
            if let Some(name) = parts.find_map(|it| tree.collation(it)) {
                column.extend([" COLLATE ", tree.tokens[name].text]);
            }
        }
        self.select_from(tree[query].span, &columns);
    }

    /// Converts `left`, and returns the results for [`Typer::select_from`] if the members need it.
    fn convert_members(&mut self, left: &Expression, result: &Relation) -> Option<Vec<String>> {
        self.read_inexactly(result);
        let lefts =
            if let Form::Row(items) = &left.form { &items[..] } else { std::slice::from_ref(left) };
        result.types().filter(|all| all.len() == lefts.len())?;
        let mut columns = Vec::new();
        let mut is_converted = false;
        for (at, (left, field)) in lefts.iter().zip(result.all()).enumerate() {
            let is_text = field.has_text_affinity && matches!(field.ty.plain(), Ty::Text);
            // It stands behind the left side, whose collation therefore counts first.
            let right = Expression { span: Span::of(left.span.to), ..left.in_place(field.ty) };
            let around = if left.ty.is_decimal() || right.ty.is_decimal() {
                if !left.ty.is_decimal() {
                    self.enclose_leniently(left);
                }
                self.read_exactly(field.definition);
                (!right.ty.is_decimal()).then(|| self.enclosure())
            } else {
                let mixed = [left, &right].into_iter().find(|it| matches!(it.ty, Ty::Mixed(_)));
                let mixed = mixed.map(|it| it.in_place(it.ty.unmixed().clone()));
                self.is_textual =
                    self.has_text_affinity(left) || is_text && !self.is_boolean_column(left);
                match &mixed {
                    Some(typed) => self.convert_keeping_affinity(typed, left),
                    None => self.convert_for(&right, [left]),
                }
                let typed = mixed.as_ref().unwrap_or(left);
                self.doubt(&typed.ty, &right);
                let around = match std::mem::take(&mut self.is_textual) && is_boolean(&typed.ty) {
                    true => Some(word_conversion(is_text)),
                    false => conversion(&typed.ty),
                };
                around.filter(|_| needs_conversion(typed, &right))
            };
            is_converted |= around.is_some();
            let (before, after) = around.unwrap_or_default();
            columns.push(format!("{before}c{at}{after}"));
        }
        is_converted.then_some(columns)
    }

    /// `left MATCH sought`. SQLite does not pass a collation on, so it becomes a mark in the value.
    pub(super) fn matched(&mut self, left: &Expression, sought: &Expression) {
        let Some(column) = left.ty.column() else { return };
        if !(column.is_json() && matches!(column.matcher, Some(Matcher::Start { .. }))) {
            self.uses.compared.extend(sought.parameter().map(|at| (at, Compared::Item)));
        }
        let Some(name) = [left, sought].into_iter().find_map(|it| self.outer_collation(it.id))
        else {
            if column.matcher == Some(Matcher::Element { is_folded: true }) {
                self.warn(&format!(
                    "MATCH on {:?} ignores case only because its index does. Add COLLATE CASEFOLD \
                     or COLLATE BINARY after the value",
                    column.name
                ));
            }
            return;
        };
        if !matches!(item_type(&column.ty).unwrap_or(&column.ty), Type::Char(_) | Type::String) {
            return;
        }
        let mark = match self.tree.name(name).to_ascii_uppercase().as_str() {
            "BINARY" => EXACT_MARK,
            CASEFOLD | "NOCASE" => FOLDED_MARK,
            _ => {
                self.refusal =
                    Some(Error::refused("MATCH accepts only COLLATE BINARY or CASEFOLD"));
                return;
            }
        };
        self.edits.replace(Span::of(name - 1).through(Span::of(name)), "");
        self.edits.wrap(sought.span, format!("CAST(x'{}' || (", json::hex(mark)), ") AS BLOB)");
    }

    /// The name in the last `COLLATE` that no function is around.
    fn outer_collation(&self, id: ExprId) -> Option<usize> {
        let mut pending = vec![id];
        while let Some(next) = pending.pop() {
            match self.tree.node(next) {
                Node::Collate { name, .. } => return Some(*name),
                node @ (Node::Binary { .. } | Node::Unary { .. }) => {
                    pending.extend(node.operands())
                }
                _ => {}
            }
        }
        None
    }
}
