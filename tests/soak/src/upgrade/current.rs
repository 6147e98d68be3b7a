//! Current reads in an upgrade. Each process that has them must see the commits of both versions
//! at once.
//!
//! A node from before 05df981c would halt at the grant of a lease, so no process may have one while
//! such a node is left. Otherwise every node and worker must get one, from a leader of any version.

use quorate_harness::this_program;
use quorate_kit::{Result, Trouble};

use crate::cluster::Cluster;
use crate::protocol::{GUESTS, Order};

/// How often each process writes. A lease that was asked for would come within a few commits.
const ROUNDS: usize = 3;

/// `rows` counts the acknowledged rows of the table `sale`.
pub(super) fn check(
    cluster: &mut Cluster,
    rows: &mut i64,
    release_has_leases: bool,
    all_upgraded: bool,
) -> Result<()> {
    let (this, mut readers) = (this_program()?, cluster.everyone());
    readers.retain(|number| release_has_leases || cluster.members[*number].program == this);
    let all_know_leases = release_has_leases || all_upgraded;
    if all_know_leases {
        for &reader in readers.iter().filter(|reader| !GUESTS.contains(reader)) {
            cluster.until(&format!("process {reader} gets no lease"), |cluster| {
                Ok(read(cluster, reader, *rows)?.then_some(()))
            })?;
        }
    }
    for writer in cluster.everyone().repeat(ROUNDS) {
        cluster.sql(writer, format!("INSERT INTO sale (what) VALUES ('sale {rows}')"))?;
        *rows += 1;
        for &reader in &readers {
            if read(cluster, reader, *rows)? && !all_know_leases {
                let why = format!("process {reader} has a lease beside a released node");
                return Err(Trouble::new(why));
            }
        }
    }
    // No node has halted.
    cluster.leader().map(drop)
}

/// Checks that a current read finds all rows. Returns whether the process had a lease.
fn read(cluster: &mut Cluster, reader: usize, rows: i64) -> Result<bool> {
    let order = Order::CurrentSql("SELECT count(*) FROM sale".into());
    let (found, has_lease): (Option<i64>, bool) = cluster.ask(reader, &order)?;
    if found != Some(rows) {
        let why = format!("a current read of process {reader} finds {found:?} of {rows} rows");
        return Err(Trouble::new(why));
    }
    Ok(has_lease)
}
