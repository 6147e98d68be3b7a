//! The ways to read a table, as plain data. `plan` chooses one, its table keeps it, and `walk`
//! follows it.

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Operator {
    Equal,
    /// `IN`, with all its values at once.
    In,
    /// `IS`, which finds NULL too.
    Is,
    /// Its argument is NULL.
    IsNull,
    /// Its argument is NULL. It moves the start of a range behind the NULLs.
    NotNull,
    Above {
        is_strict: bool,
    },
    Below {
        is_strict: bool,
    },
    Like,
    Glob,
    Match,
}

/// A way to read a table. Its arguments are those of `access`, then one for each of `matched`, then
/// those of `filters`, and those that only `timed` or `wide` needs.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct Plan {
    pub(crate) access: Access,
    /// Columns with an equality that `access` does not use. SQLite builds no index of its own on a
    /// virtual table, so a join would take quadratic time: the cursor builds a hash table instead.
    pub(crate) matched: Vec<usize>,
    /// In place of those, a TEXT column that is joined to a date or time, and so is hashed by its
    /// meaning: the position of the argument, and the column.
    pub(crate) timed: Option<(usize, usize)>,
    /// It has such a column, or an equality with a literal, whose rows are worth keeping too.
    pub(crate) may_hash: bool,
    pub(crate) filters: Vec<Filter>,
    /// An equality may be with `random()`, so a single search leaves `matched` to SQLite.
    pub(crate) is_volatile: bool,
    /// The rows are gathered by hash into the groups of `order`. That beats SQLite's sorter.
    pub(crate) is_grouped: bool,
    /// Rows that repeat the part of the index behind its equalities may be left out.
    pub(crate) is_distinct: bool,
    /// The equalities on `uint8` columns: the position of each argument, and its column.
    pub(crate) wide: Vec<(usize, usize)>,
    /// The order that the plan promises.
    pub(crate) order: Vec<(usize, bool)>,
}

/// A condition that the cursor tests.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct Filter {
    pub(crate) column: usize,
    pub(crate) operator: Operator,
    pub(crate) argument: usize,
    pub(crate) is_literal: bool,
}

#[derive(Clone, Debug, PartialEq)]
pub(crate) enum Access {
    Scan,
    /// One row, with the number of all rows in its last hidden column.
    Count,
    /// The row with a given `_ref`.
    Reference,
    /// The rows for `RETURNING`.
    Written,
    Index(IndexAccess),
    Ordered(Ordered),
    Derived(Derived),
    Rowids(Rowids),
    /// Takes the arguments of the function, and perhaps the greatest distance.
    Nearest {
        arguments: usize,
        has_limit: bool,
    },
}

#[derive(Clone, Debug, PartialEq)]
pub(crate) struct IndexAccess {
    pub(crate) index: usize,
    /// The conditions on the first parts of the key.
    pub(crate) equal: Vec<Operator>,
    /// The conditions on the next part.
    pub(crate) limits: Vec<Operator>,
    pub(crate) is_backward: bool,
}

/// An index that gives the order of the plan, or its first terms.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct Ordered {
    /// It takes the first arguments.
    pub(crate) index: IndexAccess,
    /// How many terms of the order it gives.
    pub(crate) terms: usize,
    pub(crate) rival: Option<Rival>,
    /// How many arguments both indexes take together.
    pub(crate) arguments: usize,
    /// The warning for a slow run, with the index that it is about.
    pub(crate) remedy: Option<(usize, String)>,
}

/// The index for the conditions.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct Rival {
    pub(crate) index: IndexAccess,
    /// The positions of its arguments among those of the plan.
    pub(crate) arguments: Vec<usize>,
}

#[derive(Clone, Debug, PartialEq)]
pub(crate) struct Derived {
    /// None for a scan that sorts the prefixes.
    pub(crate) index: Option<usize>,
    /// The column and the operator of each argument: bounds of coordinates, or the first parts.
    pub(crate) terms: Vec<(usize, Operator)>,
    /// The index serves only the terms before the `MATCH`. Its rows are tested and sorted.
    pub(crate) sorts: bool,
}

#[derive(Clone, Debug, PartialEq)]
pub(crate) struct Rowids {
    /// The operator of each argument: one equality or list, or the limits of a range.
    pub(crate) terms: Vec<Operator>,
    pub(crate) is_backward: bool,
}

impl Access {
    /// How many of the plan's arguments it takes.
    pub(crate) fn arguments(&self) -> usize {
        match self {
            Access::Scan => 0,
            Access::Derived(access) => access.terms.len(),
            Access::Rowids(access) => access.terms.len(),
            Access::Nearest { arguments, has_limit } => arguments + usize::from(*has_limit),
            Access::Count | Access::Reference | Access::Written => 1,
            Access::Index(access) => access.equal.len() + access.limits.len(),
            Access::Ordered(access) => access.arguments,
        }
    }
}
