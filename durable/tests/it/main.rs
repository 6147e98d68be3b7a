//! The tests of what is on disk: one program, because each more would be compiled with all of the
//! engine.

#![allow(clippy::unwrap_used)]

mod backups;
mod checkpoints;
mod doctor;
mod fixtures;
mod folders;
mod history;
mod positions;
mod power;
mod refused;
mod renames;
mod schema;
mod support;
mod trouble;
