//! The types of a statement's expressions, and the edits that make SQLite respect them.
//!
//! A write converts `'true'` for a BOOLEAN, but SQLite knows no such types, and compares values as
//! they come. So whatever is compared with such a column first goes through the conversion that a
//! write would use:
//!
//! ```text
//!   active = 'true'          active = 1
//!   mark < max(seen)         quorate_stored(mark, 'user', 'seen') < max(seen)
//! ```
//!
//! The same pass makes calculations with decimals exact, and finds the types of the result, what
//! each parameter is compared with, and the column behind each name.
//!
//! SQLite has compiled the text before, so nothing here judges syntax. An expression whose type is
//! not certain is [`Ty::Unknown`], and causes no conversion.

mod comparisons;
mod compounds;
mod decimals;
mod doubts;
mod expressions;
mod fractions;
mod functions;
mod members;
mod parameters;
mod queries;
mod scopes;
mod truths;
mod types;
mod writes;

use std::collections::HashMap;
use std::rc::Rc;

use crate::Error;
use crate::decimal::Mode;
use crate::interrupt::Interrupt;
use crate::memory::Meter;
use crate::syntax::{Body, Edits, ExprId, QueryId, SourceId, Tree};
use crate::tables::{Table, Tables};
pub(crate) use doubts::Doubt;
use fractions::Definition;
pub use parameters::Compared;
use parameters::Uses;
pub(crate) use parameters::{Parameters, Slot};
use scopes::{Relation, Scope};
use types::Origin;
pub(crate) use types::Ty;

/// Each tree has a limited depth, but views can read views without end.
const DEPTH_MAX: usize = 160;

const UNANALYSED: &str = "this statement could not be analysed, so its values are compared without \
    conversion. Simplify it, and report it as a bug";

const INEXACT: &str = "this statement could not be analysed, so it may round its decimals or \
    compare them as text. Simplify it, and report it as a bug";

/// A table that is no class.
pub(crate) enum Other {
    /// The names of its columns, if they can be read.
    Table(Option<Vec<String>>),
    /// Its `CREATE VIEW`, with the edits that it got when it was made.
    View(String),
}

/// What a statement can read.
#[derive(Clone, Copy)]
pub(crate) struct Surroundings<'a> {
    pub(crate) tables: &'a Tables,
    /// Finds what hides a class or stands beside them, by its schema and name.
    pub(crate) other: &'a dyn Fn(Option<&str>, &str) -> Option<Other>,
    pub(crate) interrupt: &'a Interrupt,
    pub(crate) mode: Mode,
}

/// A column of a class in a `FROM`.
#[derive(Clone, Copy, PartialEq)]
pub(crate) struct Bound {
    pub(crate) source: SourceId,
    pub(crate) column: usize,
}

/// The facts of one expression.
#[derive(Clone, Copy, Default)]
struct Note {
    bound: Option<Bound>,
    /// The position of the result that a term of `ORDER BY` names.
    result: Option<usize>,
    /// It is a number that SQLite would round, unless `fractions` makes it exact.
    is_open: bool,
    /// For an open column or subquery, its place in [`Typer::definitions`].
    definition: Option<usize>,
    /// It is a result that another expression reads by its alias.
    is_read_by_alias: bool,
    /// SQLite makes text of a number that is compared with it, as for a column of text.
    has_text_affinity: bool,
    /// It is an item of the list behind `IN`, where SQLite ignores its affinity.
    is_listed: bool,
    /// It is a term of a write's `WHERE`, with only `AND` and `OR` around it.
    selects_rows: bool,
}

/// What the names of a statement stand for.
pub(crate) struct Bindings {
    notes: Vec<Note>,
    classes: Vec<Option<Rc<Table>>>,
}

impl Bindings {
    /// None for any other table, and for a function of tables.
    pub(crate) fn class(&self, source: SourceId) -> Option<&Rc<Table>> {
        self.classes[source.0].as_ref().filter(|table| table.nearest.is_none())
    }

    /// The column of a class that a name stands for, also as an alias or a position in `ORDER BY`.
    pub(crate) fn column(&self, name: ExprId) -> Option<Bound> {
        self.notes[name.0].bound
    }

    pub(crate) fn table(&self, column: Bound) -> &Rc<Table> {
        self.classes[column.source.0].as_ref().expect("only the columns of classes are bound")
    }

    /// The position of the result that a term of `ORDER BY` names.
    pub(crate) fn result(&self, term: ExprId) -> Option<usize> {
        self.notes[term.0].result
    }
}

pub(crate) struct Typed<'t> {
    pub(crate) edits: Edits<'t>,
    pub(crate) bindings: Bindings,
    /// Those of the statement's result, or of the query that it stores. None if they are unknown.
    pub(crate) types: Option<Vec<Ty>>,
    /// A column of the result may come from several queries.
    pub(crate) has_union: bool,
    /// A column has decimals among plain numbers, in a way that release 0.3 took for no decimal.
    pub(crate) has_mixed_decimals: bool,
    pub(crate) parameters: Parameters,
    pub(crate) warnings: Vec<String>,
    /// The statement would give a wrong result.
    pub(crate) refusal: Option<Error>,
    /// Without the edits, the statement would calculate with doubles.
    pub(crate) has_decimals: bool,
}

impl Typed<'_> {
    /// The warning for a statement that has to run without its edits, or some of them.
    pub(crate) fn if_unedited(&self) -> &'static str {
        if self.has_decimals { INEXACT } else { UNANALYSED }
    }
}

struct Typer<'t, 'a> {
    tree: &'t Tree<'t>,
    around: Surroundings<'a>,
    /// The positions of the parameters that are decimals and need slots, ascending.
    decimals: &'a [usize],
    edits: Edits<'t>,
    bindings: Bindings,
    uses: Uses,
    /// The tables of the enclosing queries, the innermost last.
    scopes: Vec<Scope>,
    /// Those of `WITH`.
    named: Vec<(String, Relation)>,
    definitions: Vec<Definition>,
    /// The columns of recursive queries that a later row makes decimal, by the query's position.
    recursive_decimals: HashMap<usize, Vec<usize>>,
    /// The queries that read themselves.
    recursive: Vec<QueryId>,
    depth: usize,
    steps: usize,
    /// A part of the statement was skipped.
    is_partial: bool,
    has_mixed_decimals: bool,
    has_union: bool,
    has_decimals: bool,
    /// Whether the comparison that is being read is [risky](Doubt::is_risky).
    is_risky: bool,
    /// Likewise, whether it limits a range.
    is_bound: bool,
    /// Likewise, whether SQLite may compare a boolean in it as text: see `truths`.
    is_textual: bool,
    may_negate: bool,
    warnings: Vec<String>,
    refusal: Option<Error>,
    /// Counts the copies of columns, which `WITH` and `*` can double again and again.
    meter: Meter,
}

/// `decimals` are the positions of those [mixed](Parameters::mixed) parameters that get decimals.
/// Fails only for an interrupt, or for lack of memory.
pub(crate) fn type_statement<'t>(
    tree: &'t Tree<'t>,
    around: Surroundings<'_>,
    decimals: &[usize],
) -> Result<Typed<'t>, Error> {
    let mut typer = Typer::new(tree, around, decimals, 0);
    let result = typer.statement()?;
    typer.read_inexactly(&result);
    typer.settle_definitions();
    let parameters = typer.finish_parameters();
    let has_decimals = typer.has_decimals || typer.is_partial && typer.may_name_decimal();
    let Typer {
        edits, bindings, is_partial, has_mixed_decimals, has_union, warnings, refusal, ..
    } = typer;
    let types = result.types();
    let mut typed = Typed {
        edits,
        bindings,
        types,
        has_union,
        has_mixed_decimals,
        parameters,
        warnings,
        refusal,
        has_decimals,
    };
    if is_partial {
        typed.warnings.push(typed.if_unedited().to_owned());
    }
    Ok(typed)
}

/// The text of a query without tables, with its numbers exact.
pub(crate) fn exact_constant(tree: &Tree<'_>) -> Result<String, Error> {
    let (tables, interrupt) = (Tables::default(), Interrupt::default());
    let around = Surroundings {
        tables: &tables,
        other: &|_, _| None,
        interrupt: &interrupt,
        mode: Mode::Strict,
    };
    let mut typer = Typer::new(tree, around, &[], 0);
    typer.statement()?.fields.iter().for_each(|field| typer.read_exactly(field.definition));
    typer.settle_definitions();
    Ok(typer.edits.apply())
}

impl<'t, 'a> Typer<'t, 'a> {
    fn new(
        tree: &'t Tree<'t>,
        around: Surroundings<'a>,
        decimals: &'a [usize],
        depth: usize,
    ) -> Self {
        let is_risky = tree.write().is_some() && !tree.is_explain;
        Typer {
            tree,
            around,
            decimals,
            edits: Edits::new(tree),
            bindings: Bindings {
                notes: vec![Note::default(); tree.expressions.len()],
                classes: vec![None; tree.sources.len()],
            },
            uses: Uses::default(),
            scopes: Vec::new(),
            named: Vec::new(),
            definitions: Vec::new(),
            recursive_decimals: HashMap::new(),
            recursive: Vec::new(),
            depth,
            steps: 0,
            is_partial: tree.is_partial,
            has_union: false,
            has_mixed_decimals: false,
            is_bound: false,
            is_textual: false,
            has_decimals: false,
            is_risky,
            may_negate: is_risky && doubts::may_negate(&tree.tokens),
            warnings: Vec::new(),
            refusal: None,
            meter: Meter::default(),
        }
    }

    /// Returns the statement's result, or that of the query which it stores.
    fn statement(&mut self) -> Result<Relation, Error> {
        match &self.tree.body {
            Body::Query(query) => self.query(*query),
            Body::Write(write) => self.write(write),
            Body::Create { columns, query, .. } => {
                Ok(self.query(*query)?.renamed(self.tree, columns))
            }
            Body::Mistake(_) | Body::Other => Ok(Relation::unknown()),
        }
    }

    fn note(&mut self, id: ExprId) -> &mut Note {
        &mut self.bindings.notes[id.0]
    }

    fn warn(&mut self, warning: &str) {
        if !self.warnings.iter().any(|known| known == warning) {
            self.warnings.push(warning.to_owned());
        }
    }

    /// Gives `too_deep` instead of reading if the stack has grown too much.
    fn nested<T>(
        &mut self,
        too_deep: impl FnOnce() -> T,
        read: impl FnOnce(&mut Self) -> Result<T, Error>,
    ) -> Result<T, Error> {
        if self.depth >= DEPTH_MAX {
            self.is_partial = true;
            return Ok(too_deep());
        }
        self.steps += 1;
        self.around.interrupt.at_step(self.steps)?;
        self.depth += 1;
        read(self).inspect(|_| self.depth -= 1)
    }
}
