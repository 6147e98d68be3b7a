//! `Database.apply_schema`, and the exceptions of all changes of a schema.

use pyo3::prelude::*;
use quorate::schema::SchemaPlan;
use quorate::{Dictionary as Schema, Freshness, SchemaChangeError};
use quorate_sql::{Planned, SchemaApply};

use crate::database::Database;
use crate::errors::{OrRaise, Raise, detailed, error, no_quorum, with_cause};
use crate::freshness;
use crate::schema::Dictionary;
use crate::waiting::patiently;

/// How often the plan is made again because another change came first.
const PLANS_MAX: usize = 5;

/// Returns the difference, which is empty if there is none. `warn` is called before the change.
#[pyfunction]
pub(crate) fn apply_schema(
    py: Python<'_>,
    database: &Database,
    schema: &Dictionary,
    dry_run: bool,
    warn: &Bound<'_, PyAny>,
) -> PyResult<String> {
    let mut run = SchemaApply::new(Schema::clone(&schema.schema), &schema.text, dry_run);
    for _ in 0..PLANS_MAX {
        freshness::wait(py, database.confirm(py, Some(Freshness::Linearizable))?)?;
        let inner = database.get(py)?;
        let (mut planned_run, from, planned) = patiently(py, move || {
            let from = inner.dictionary().clone();
            let planned = run.plan(&from, &|_| Ok(quorate::Database::clone(&inner)));
            (run, from, planned)
        })?;
        let Planned { plan, warnings, refusal, .. } = planned;
        refuse_misfit(py, &plan)?;
        for warning in warnings {
            warn.call1((warning,))?;
        }
        refusal.map_or(Ok(()), Err).or_raise(py)?;
        let difference = if plan.has_changes() { plan.diff.to_string() } else { String::new() };
        if dry_run {
            return Ok(difference);
        }
        let inner = database.get(py)?;
        let applied;
        (applied, run) =
            patiently(py, move || (planned_run.apply(&inner, &from, &plan), planned_run))?;
        match applied {
            Ok(true) => return Ok(difference),
            Ok(false) | Err(SchemaChangeError::Stale) => {}
            Err(failure) => return Err(failure.raise(py)),
        }
    }
    Err(SchemaChangeError::Stale.raise(py))
}

/// Raises as `apply_schema` would for a database with the schema text `data`.
#[pyfunction]
pub(crate) fn expect_applicable(py: Python<'_>, data: &str, schema: &Dictionary) -> PyResult<()> {
    let data = Schema::parse_kept(data).or_raise(py)?;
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
