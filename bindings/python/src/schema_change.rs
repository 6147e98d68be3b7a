//! `Database.apply_schema`, and the exceptions of all changes of a schema.

use pyo3::prelude::*;
use quorate::schema::SchemaPlan;
use quorate::{Freshness, SchemaChangeError};

use crate::database::Database;
use crate::errors::{OrRaise, Raise, detailed, error, no_quorum, with_cause};
use crate::freshness;
use crate::schema::Dictionary;
use crate::waiting::patiently;

/// How often the plan is made again because another change came first.
const PLANS_MAX: usize = 5;

/// Returns the difference, which is empty if there is none, and the warnings.
#[pyfunction]
pub(crate) fn apply_schema(
    py: Python<'_>,
    database: &Database,
    schema: &Dictionary,
    dry_run: bool,
) -> PyResult<(String, Vec<String>)> {
    for _ in 0..PLANS_MAX {
        freshness::wait(py, database.confirm(py, Some(Freshness::Linearizable))?)?;
        let (inner, schema) = (database.get(py)?, schema.schema.clone());
        let (plan, warnings, applied) = patiently(py, move || {
            let from = inner.dictionary();
            let (plan, warnings) = quorate_sql::plan_schema(from, &schema);
            let applied = if dry_run { Ok(()) } else { inner.apply_schema(from, &plan).map(drop) };
            (plan, warnings, applied)
        })?;
        refuse_misfit(py, &plan)?;
        match applied {
            Ok(()) if plan.has_changes() => return Ok((plan.diff.to_string(), warnings)),
            Ok(()) => return Ok((String::new(), warnings)),
            Err(SchemaChangeError::Stale) => {}
            Err(failure) => return Err(failure.raise(py)),
        }
    }
    Err(SchemaChangeError::Stale.raise(py))
}

/// Raises as `apply_schema` would for a database with the schema text `data`.
#[pyfunction]
pub(crate) fn expect_applicable(py: Python<'_>, data: &str, schema: &Dictionary) -> PyResult<()> {
    let data = quorate::Dictionary::parse_kept(data).or_raise(py)?;
    refuse_misfit(py, &quorate_sql::plan_schema(&data, &schema.schema).0)
}

fn refuse_misfit(py: Python<'_>, plan: &SchemaPlan) -> PyResult<()> {
    if plan.diff.is_applicable() {
        return Ok(());
    }
    let message = format!(
        "the schema was not changed: the database cannot take it. {}:\n{}",
        plan.advice_for_python().unwrap_or("Fix the lines marked `!`"),
        plan.diff
    );
    Err(with_cause(py, error(py, "UsageError", message), "schema"))
}

impl Raise for SchemaChangeError {
    fn raise(self, py: Python<'_>) -> PyErr {
        let class = if self == SchemaChangeError::Stale { "ConflictError" } else { "UsageError" };
        of_cluster(py, &self, &self.to_string()).unwrap_or_else(|| error(py, class, self))
    }
}

/// The exception for a change that failed through no fault of its own.
pub(crate) fn of_cluster(py: Python<'_>, why: &SchemaChangeError, message: &str) -> Option<PyErr> {
    Some(match why {
        SchemaChangeError::Unavailable { reason } => no_quorum(py, reason, message.to_owned()),
        SchemaChangeError::Denied { .. } => error(py, "DeniedError", message),
        // A change of the schema has no id: the schema itself tells how it ended.
        SchemaChangeError::InDoubt { .. } => {
            detailed(py, "InDoubtError", message, |it| it.setattr("transaction_id", ""))
        }
        _ => return None,
    })
}
