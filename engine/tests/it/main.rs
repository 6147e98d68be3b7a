//! The engine's tests: one program, because each more would be compiled with all of the engine.

#![allow(clippy::unwrap_used)]

mod accessors;
mod adders;
mod any_change;
mod any_schema;
mod autoids;
mod basics;
mod batches;
mod bindings;
mod clearing;
mod decoded;
mod duplicates;
mod effort;
mod elements;
mod emptying;
mod events;
mod evolution;
mod exactly_once;
mod expiry;
mod fairness;
mod finding;
mod forged;
mod history;
mod hostile;
mod images;
mod indexes;
mod large_records;
mod learned;
mod limits;
mod loads;
mod local;
mod memory;
mod model;
mod old_readers;
mod older_guests;
mod oversize;
mod pipelined;
#[cfg(feature = "planted-bugs")]
mod planted;
mod preparation;
mod real_memory;
mod replay;
mod savepoints;
mod schema_change;
mod scripts;
mod searches;
#[cfg(target_os = "linux")]
mod shortage;
#[cfg(target_os = "linux")]
mod small_machines;
mod suffixes;
mod support;
mod threads;
mod typed;
mod unrelated;
mod views;
mod walking;
