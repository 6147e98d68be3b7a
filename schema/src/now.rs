//! The default `now` of a `datetime`, which is SQL's `DEFAULT CURRENT_TIMESTAMP`.
//!
//! Released nodes parse the stored text of a schema, so there it is a constant: a certain moment in
//! the last second that a `datetime` can hold. A record that such a node inserts never expires.

use std::time::{SystemTime, UNIX_EPOCH};

use crate::{FieldDef, Value};

impl FieldDef {
    /// The [`FieldDef::default`] that stands for `now`.
    #[doc(hidden)]
    pub const NOW: Value = Value::DateTime(9_223_372_036_123_456_789);

    /// True if a new record gets the current time in this field.
    #[doc(hidden)]
    pub fn defaults_to_now(&self) -> bool {
        self.default == Some(FieldDef::NOW)
    }
}

/// In whole seconds, as `CURRENT_TIMESTAMP` is: a new row must not be later than that.
#[cold]
pub(crate) fn current() -> Value {
    let seconds = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default().as_secs();
    Value::DateTime(i64::try_from(seconds).unwrap_or(i64::MAX).saturating_mul(1_000_000_000))
}
