//! The cluster's tests, in one program because each further program would link the whole product
//! again. The tests over MPI are in `mpi.rs`.

#![allow(clippy::unwrap_used)]

mod admin;
mod autoids;
mod awaiting;
mod backups;
mod bulk;
mod callbacks;
mod calls;
mod catching_up;
mod changed_schemas;
mod cut_off;
mod departures;
mod digests;
mod disks;
mod events;
mod fairness;
mod folders;
mod fresh_reads;
mod freshness;
mod guests;
mod health;
mod hostile;
mod impostors;
mod keeping;
mod knobs;
mod local_classes;
mod long_work;
mod losers;
mod members;
mod membership;
mod opening;
mod outcomes;
mod params;
mod pipelined;
mod preparing;
mod procedures;
mod put_back;
mod queues;
mod renames;
mod renewals;
mod restored;
mod returning;
mod rolling_kills;
mod schemas;
mod settled;
mod sockets;
mod support;
mod survivors;
mod three_nodes;
mod tls;
mod transfer;
mod turns;
mod wire;
