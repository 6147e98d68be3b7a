//! Schema changes: how one dictionary becomes another, and how several programs share one.
//!
//! Data outlives programs, and in a cluster older and newer programs run at the same time. So the
//! data has a dictionary of its own, and each program sees it under the names that it knows.
//!
//! ```text
//!   a program's dictionary -- in_words_of --> the names of the data -- joint, branch --+
//!                                                                                      v
//!   the program's names <---- seen_by ------- the data's dictionary <-- numbered -- wanted
//!                                                       |                              ^
//!                                                       +-- reduced; editor, changed --+
//! ```
//!
//! * **Names.** The data keeps the first name of each thing for good (`past`), so a rename costs
//!   nothing. `names` is the one rule for what a program's name means, with its `choice` among the
//!   `holders` that the name has had. `words` then translates between both sets of names, `indexes`
//!   pairs indexes by their fields, and `kept` stores both sets in one text. `users` says who
//!   follows a rename, and `renames` guards those that only an application knows.
//! * **Fit.** `fit` is the one rule for whether a program can work on the data, and `omissions`
//!   keeps its inserts valid where it lacks a field.
//! * **New dictionaries.** `joint` and `branch` add what a program needs, and `reduced` removes
//!   what none needs. `changed` has the changes of an open database, such as SQL's. `numbered`
//!   keeps the positions that running programs remember, and `include` adds a library's classes.
//!   `rules` chooses among the rules of expiry. `applied` plans `schema apply`, `file` has the
//!   schema files of served nodes, and `drops` removes for both what a `drop` names. `strict`
//!   has the changes that releases before 0.4 cannot make.
//! * **Records.** `diff` decides whether they can be converted, and `evolution` converts them.
//!   `arranged` finds the fields of a program's structs in those of the data.
//!
//! Invariants:
//!
//! * Nothing here edits schema text. Every new dictionary comes from the `editor`, and passes the
//!   checks that a parsed one does.
//! * Nodes of different releases apply `diff` and `numbered` to the same item of the log, and
//!   compare digests of the results. The stored text of a result must never change.

pub(crate) mod applied;
pub(crate) mod arranged;
mod branch;
mod changed;
mod choice;
pub(crate) mod diff;
mod drops;
pub(crate) mod editor;
pub(crate) mod evolution;
mod file;
mod fit;
mod holders;
mod include;
mod indexes;
mod joint;
mod kept;
mod names;
mod numbered;
pub(crate) mod omissions;
pub(crate) mod past;
mod reduced;
pub(crate) mod renames;
mod rules;
mod strict;
pub(crate) mod users;
pub(crate) mod words;
