//! The tests of databases on disk. They form one program, because each further program would be
//! compiled with the whole engine.

#![allow(clippy::unwrap_used)]

mod backups;
mod changes;
mod checkpoints;
mod doctor;
mod fixtures;
mod folders;
mod history;
mod keys;
mod positions;
mod power;
mod refused;
mod renames;
mod schema;
mod stand_ins;
mod support;
mod trouble;
