//! The monitor from outside, over sockets on loopback.

mod browser;
mod cluster;
mod guards;
mod life;
mod support;
mod waiting;
