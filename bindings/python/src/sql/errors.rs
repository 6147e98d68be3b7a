//! Maps SQL errors to exceptions. An error of the engine raises its usual exception.

use std::error::Error as _;

use pyo3::prelude::*;
use quorate_sql::{Error, ErrorKind};

use crate::errors::{Raise, detailed};
use crate::schema_change;

/// An error with the statement that its offset counts in.
impl Raise for (Error, &str) {
    fn raise(self, py: Python<'_>) -> PyErr {
        let (failure, statement) = self;
        let (kind, message) = (failure.kind(), failure.to_string());
        let offset = failure.offset().and_then(|at| Some(statement.get(..at)?.chars().count()));
        let of_schema = failure.source().and_then(|source| source.downcast_ref());
        if let Some(raised) = of_schema.and_then(|it| schema_change::of_cluster(py, it, &message)) {
            return raised;
        }
        let class = match (failure.into_engine(), kind) {
            (Ok(quorate::Error::Exhausted { last, .. }), _) => return last.raise(py),
            (Ok(quorate::Error::Value(_)) | Err(_), ErrorKind::Constraint) => "ConstraintError",
            (Ok(engine), _) => return engine.raise(py),
            (_, ErrorKind::Value) => "FieldError",
            (_, ErrorKind::Refused) => "SqlRefusedError",
            (_, ErrorKind::Memory) => "SqlMemoryError",
            (_, ErrorKind::Conflict) => "ConflictError",
            (_, ErrorKind::NoQuorum) => "NoQuorumError",
            (_, ErrorKind::Interrupted | ErrorKind::Internal | ErrorKind::Engine) => "Error",
            _ => "SqlError",
        };
        detailed(py, class, message, |made| match offset {
            Some(offset) => made.setattr("offset", offset),
            None => Ok(()),
        })
    }
}
