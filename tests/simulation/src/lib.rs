//! The deterministic cluster simulator: real replicas (consensus core, certification, engine,
//! apply, forming, joining) on a simulated network, clock and crashes, all from one seed.
//!
//! One thread, one event queue. [`run`] with the same seed and options gives the same trace to the
//! last line. The network breaks links at any moment, delays, repeats and loses messages, and
//! delivers an old link's last messages after a new link is up. Nodes crash and come back without
//! their memory, stand still, or are cut off. After every event the [`checker`] inspects the nodes;
//! at the end the faults stop and the cluster must recover (liveness).
//!
//! Nothing here may read a clock, a thread's scheduling or an unseeded hash.

pub mod bandwidth;
mod bugs;
mod calls;
pub mod checker;
mod clients;
mod clock;
mod digest;
mod disks;
mod expiry;
mod faults;
mod gray;
mod gray_trials;
mod health;
mod indexes;
mod judging;
mod leases;
mod lists;
mod losers;
mod network;
mod node;
mod old_log;
mod operators;
pub mod options;
mod outputs;
mod pair;
mod preparing;
mod ranks;
mod recovery;
pub mod report;
mod rng;
mod roll_back;
mod rolling;
mod slowness;
mod traffic;
mod transport;
mod two_faults;
mod upgrades;
mod waits;
mod wall_clocks;
mod work;
mod world;

pub use bugs::Planted;
pub use options::Options;
pub use report::{Failure, Report};
pub use world::run;
