//! The second half of compiling: a statement that SQLite has accepted gets its types, its edits and
//! its direct form.

use std::cell::RefCell;
use std::rc::Rc;

use quorate::schema::TextType;

use crate::convert::text_type_name;
use crate::decimal::Mode;
use crate::direct::Recogniser;
use crate::plan::{Planning, Survey};
use crate::rewrite::Rewriter;
use crate::session::compile::prepare::{Action, Prepared};
use crate::syntax::{Edits, Tree};
use crate::tables::Table;
use crate::typing::{Other, Slot, Surroundings, Ty, Typed, type_statement};
use crate::{Error, ErrorKind, Session};

impl Session {
    /// The arguments are those of [`Session::compile_and_plan`].
    pub(crate) fn with_types(
        &mut self,
        tree: &Tree<'_>,
        mut prepared: Prepared,
        decimals: &[usize],
        is_running: bool,
    ) -> Result<Prepared, Error> {
        let other = |schema: Option<&str>, name: &str| self.temporary(schema, name);
        let interrupt = &self.context.interrupt;
        let around =
            Surroundings { tables: &self.tables, other: &other, interrupt, mode: Mode::Strict };
        let mut typed = type_statement(tree, around, decimals)?;
        if let Some(refusal) = typed.refusal.take() {
            return Err(refusal);
        }
        if matches!(prepared.action, Action::Temporary { .. }) {
            check_temporary_table(tree, &mut typed)?;
        }
        let needed = typed.edits.len();
        let planning = RefCell::<Planning>::default();
        let mut direct = None;
        if matches!(prepared.action, Action::Read(_) | Action::Change(_)) {
            let open = self.context.open.borrow();
            let transaction = open.as_ref().filter(|_| is_running).map(|open| open.transaction());
            let rows =
                |table: &Rc<Table>| Survey { table, transaction, planning: &planning }.rows();
            let Typed { bindings, edits, .. } = &mut typed;
            let width = prepared.description.columns.len();
            Rewriter { tree, bindings, edits, rows: &rows, width }.rewrite();
            let assumed = planning.borrow().assumptions.clone();
            // The direct path knows nothing of slots.
            let recogniser = Recogniser { tree, bindings, transaction, planning: &planning };
            direct = decimals.is_empty().then(|| recogniser.direct()).flatten();
            if direct.is_none() {
                planning.borrow_mut().assumptions = assumed;
            }
        }
        if !typed.edits.is_empty() && !matches!(prepared.action, Action::Define) {
            match self.compile_edited(&mut typed.edits, needed)? {
                Some(again) => prepared = Prepared { description: prepared.description, ..again },
                None if needed > 0 || !decimals.is_empty() => self.warn(typed.if_unedited()),
                None => {}
            }
        }
        prepared.kept.direct = direct;
        prepared.assumptions.extend(planning.take().assumptions);
        prepared.decimals = decimals.to_vec();
        // A running statement has given them when it was compiled first.
        typed.warnings.iter().filter(|_| !is_running).for_each(|warning| self.warn(warning));
        describe(&mut prepared, typed);
        Ok(prepared)
    }

    /// The edits behind the first `needed` only save time. None if SQLite refuses the others too.
    fn compile_edited(
        &mut self,
        edits: &mut Edits<'_>,
        needed: usize,
    ) -> Result<Option<Prepared>, Error> {
        loop {
            let text = edits.apply();
            let error = match Tree::parse(&text).and_then(|tree| self.compile_verbatim(&tree)) {
                Ok(prepared) => return Ok(Some(prepared)),
                Err(error) => error,
            };
            // Without its edits the statement would stay in the cache, with other rows.
            if matches!(error.kind(), ErrorKind::Interrupted | ErrorKind::Memory) {
                return Err(error);
            }
            tracing::debug!("SQLite refused the edited form of a statement: {error}");
            if edits.len() == needed || needed == 0 {
                return Ok(None);
            }
            edits.truncate(needed);
        }
    }

    /// The temporary table or view of this name.
    fn temporary(&self, schema: Option<&str>, name: &str) -> Option<Other> {
        const FIND: &str =
            "SELECT sql FROM temp.sqlite_master WHERE name = ? COLLATE NOCASE AND type <> 'index'";
        if !self.has_temporary || schema.is_some_and(|it| it.eq_ignore_ascii_case("main")) {
            return None;
        }
        let sql: String =
            self.main.trusted(|it| it.query_row(FIND, [name], |row| row.get(0))).ok()?;
        if sql.starts_with("CREATE VIEW") {
            return Some(Other::View(sql));
        }
        let all = format!("SELECT * FROM temp.{}", crate::quote_name(name));
        let names = self.main.trusted(|it| {
            Ok(it.prepare(&all)?.column_names().into_iter().map(str::to_owned).collect())
        });
        Some(Other::Table(names.ok()))
    }
}

/// A temporary table is SQLite's own, and has no decimals.
fn check_temporary_table(tree: &Tree<'_>, typed: &mut Typed<'_>) -> Result<(), Error> {
    const LOST: &str = "the new table would not keep its decimals exact. Create a table that is \
        not temporary with a DECIMAL_TEXT column, and then INSERT";
    let makes_table =
        tree.starts_with("CREATE") && tree.tokens.iter().take(3).any(|it| it.is("TABLE"));
    let has_decimal = typed.types.iter().flatten().any(Ty::is_decimal)
        || tree.has_word(text_type_name(TextType::Decimal));
    match makes_table && has_decimal {
        // A released program may do this.
        true if typed.has_mixed_decimals => typed.warnings.push(LOST.to_owned()),
        true => return Err(Error::refused(LOST)),
        false => {}
    }
    Ok(())
}

/// Adds what the types tell to what SQLite has reported.
fn describe(prepared: &mut Prepared, typed: Typed<'_>) {
    let Typed { types, has_union, parameters, .. } = typed;
    let description = &mut prepared.description;
    prepared.types = types.filter(|all| all.len() == description.columns.len()).unwrap_or_default();
    for (at, column) in description.columns.iter_mut().enumerate() {
        let ty = prepared.types.get(at).unwrap_or(&Ty::Unknown);
        // SQLite reports the column of one arm.
        if has_union && ty.column().is_none() {
            column.field_type = None;
            column.declared_type = None;
        }
        let own = ty.column().and_then(|it| it.text_type);
        if let Some(text_type) = own.or(ty.is_decimal().then_some(TextType::Decimal)) {
            column.declared_type = Some(text_type_name(text_type).to_owned());
        }
    }
    if let Action::Change(change) = &mut prepared.action {
        let slots = parameters.slots.iter().zip(description.parameters.len()..);
        let spellings = slots.filter(|(slot, _)| slot.1 == Slot::OldSpelling);
        change.spellings = spellings.map(|(slot, position)| (slot.0, position)).collect();
    }
    description.compared = parameters.compared;
    description.as_text = parameters.as_text;
    description.mixed = parameters.mixed;
    prepared.doubted = parameters.doubted;
    prepared.texts = parameters.texts;
    prepared.slots = parameters.slots;
}
