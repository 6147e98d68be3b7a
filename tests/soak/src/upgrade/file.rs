//! A SQLite file in an upgrade: all processes write it at once, so its turn passes between the
//! versions, and each then reads what the others wrote.

use quorate_kit::{Result, Trouble};

use crate::cluster::Cluster;
use crate::protocol::{Order, PROCESSES_MAX, RecentOrder};

/// The transactions of each process in each stage.
const ROWS_EACH: u64 = 5;

/// `stage` is the number of earlier calls.
pub(super) fn check(cluster: &mut Cluster, stage: u64) -> Result<()> {
    let rows_of_stage = PROCESSES_MAX as u64 * ROWS_EACH;
    cluster.members.ask_each::<(), _>(&cluster.everyone(), |number| {
        let first = stage * rows_of_stage + number as u64 * ROWS_EACH;
        Order::Recent(RecentOrder::WriteFile(first..first + ROWS_EACH))
    })?;
    let rows = (stage + 1) * rows_of_stage;
    for number in cluster.everyone() {
        let found: u64 = cluster.ask(number, &Order::Recent(RecentOrder::CheckFile))?;
        if found != rows {
            let why = format!("process {number} has {found} of the SQLite file's {rows} rows");
            return Err(Trouble::new(why));
        }
    }
    Ok(())
}
