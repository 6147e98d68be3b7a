//! Planted bugs: mistakes made on purpose, which prove that the tests would find such mistakes.
//!
//! A crate with planted bugs has a feature `planted-bugs`, and a module `planted` that lists them.
//! A test chooses one through a field `bug`, usually of the settings. The choice must never be
//! global: nodes with different bugs share a process.

/// Breaks the rule beside it if `holder.bug` is the named bug. Expands to nothing unless the
/// calling crate has its feature `planted-bugs` on.
///
/// The mistake is a statement, or `name = value`, which shadows a variable for the rest of the
/// block. So the rule stands as it runs in production, without so much as a `mut`:
///
/// ```
/// # use quorate_planted::plant;
/// # let vote = Some(2);
/// let may_vote = vote.is_none();
/// plant!(settings, VoteTwiceInTerm, may_vote = true);
/// plant!(settings, VoteForAnyLog, return);
/// assert!(!may_vote);
/// ```
///
/// A parameter that serves only as the holder is unused without the feature: name it `_holder`.
#[macro_export]
#[expect(clippy::crate_in_macro_def, reason = "the bugs are those of the calling crate")]
macro_rules! plant {
    ($holder:expr, $bug:ident $(($inner:pat))?, $name:ident = $wrong:expr) => {
        #[cfg(feature = "planted-bugs")]
        let $name = match $holder.bug {
            Some(crate::planted::$bug $(($inner))?) => $wrong,
            _ => $name,
        };
    };
    ($holder:expr, $bug:ident, $mistake:expr) => {
        #[cfg(feature = "planted-bugs")]
        if $holder.bug == Some(crate::planted::$bug) {
            $mistake;
        }
    };
}
