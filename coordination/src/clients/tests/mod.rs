//! Connections, the leader's procedures and the tree together, driven by hand: no sockets, no
//! threads, and a clock that the test sets.

mod access;
mod limits;
mod model;
mod rig;
mod schedules;
mod sessions;
mod stalls;
mod znodes;
