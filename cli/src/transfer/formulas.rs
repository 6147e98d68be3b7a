//! Text that a spreadsheet would run as a formula, and the apostrophe in front that prevents it.
//!
//! Text that looks guarded already gets one more apostrophe, so the guard can be removed exactly.

/// Whether a spreadsheet may run the text, once its apostrophes in front are gone.
fn needs_guard(text: &str) -> bool {
    // Some spreadsheets trim spaces, and those for East Asia also take the wide forms of the signs.
    const SIGNS: &str = "=+-@\t\r\n\u{ff1d}\u{ff0b}\u{ff0d}\u{ff20}";
    text.trim_start_matches(['\'', ' ']).starts_with(|char| SIGNS.contains(char))
}

/// The text with a guard, if it needs one.
pub(super) fn guarded(text: &str) -> Option<String> {
    needs_guard(text).then(|| format!("'{text}"))
}

/// The text without its guard, if it has one.
pub(super) fn unguarded(text: &str) -> Option<&str> {
    text.strip_prefix('\'').filter(|text| needs_guard(text))
}
