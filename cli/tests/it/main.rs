//! The command's tests, in one program because each further program would link the whole product
//! again.

#![allow(clippy::unwrap_used)]

mod cert;
mod data;
mod demo;
mod disk;
#[cfg(target_os = "linux")]
mod lock;
mod operator;
mod schema;
mod support;
