//! The planted bugs of the rule for names and fit, which the test of deployments must find.
//!
//! A dictionary has no settings, and that test drives the Python package. So, unlike in the other
//! crates, the variable `QUORATE_SCHEMA_BUG` chooses a bug for the whole process.

use std::sync::LazyLock;

pub(crate) use Bug::*;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Bug {
    /// A `drop` takes a field although the schema declares it under its present name.
    DropBeforeDeclarations,
    /// A `was` finds only first names.
    WasIgnoresLaterNames,
    /// A name that was reused always means the newest field.
    ReusedNameMeansNewest,
    /// The data forgets the names between the first and the present one.
    FormerNamesAreForgotten,
    /// A worker needs its own types, and not just types that hold its values.
    FitNeedsEqualTypes,
    /// A worker stores zero in a field that it drops, also under a unique index or a rule.
    DroppedFieldsStayRequired,
}

pub(crate) struct Choice {
    pub(crate) bug: Option<Bug>,
}

pub(crate) static CHOICE: LazyLock<Choice> = LazyLock::new(|| {
    let all = [
        DropBeforeDeclarations,
        WasIgnoresLaterNames,
        ReusedNameMeansNewest,
        FormerNamesAreForgotten,
        FitNeedsEqualTypes,
        DroppedFieldsStayRequired,
    ];
    let name = std::env::var("QUORATE_SCHEMA_BUG").unwrap_or_default();
    Choice { bug: all.into_iter().find(|bug| format!("{bug:?}") == name) }
});
