//! Expiry in an upgrade: a leader of one version sweeps the records of both, by the clocks of both.
//! Every process must lose exactly the records that are due.

use quorate_kit::Result;

use crate::cluster::Cluster;
use crate::protocol::{NODES, PROCESSES_MAX};

/// Makes a table with a rule by time, and one with a rule by count. The class `Brief`, which
/// expires by the time of the commit, is in the nodes' own schema.
pub(super) fn prepare(cluster: &mut Cluster) -> Result<()> {
    for table in [
        "ticket (id INTEGER PRIMARY KEY, until DATETIME, lasts INTEGER) EXPIRES (until)",
        "sample (id INTEGER PRIMARY KEY) KEEP 1 BY (id)",
    ] {
        cluster.sql(0, format!("CREATE TABLE {table}"))?;
    }
    Ok(())
}

/// `stage` is the number of earlier calls.
pub(super) fn check(cluster: &mut Cluster, stage: u64, leader: usize) -> Result<()> {
    cluster.lead(leader)?;
    // In a mixed cluster, a node of the other version changes the rule.
    let (other, kept) = (NODES - 1 - leader, 2 + stage % 2);
    cluster.sql(other, format!("ALTER TABLE sample SET KEEP {kept} BY (id)"))?;
    let mut last = stage * PROCESSES_MAX as u64;
    for number in cluster.everyone() {
        last += 1;
        let (due, lasting) = (2 * last, 2 * last + 1);
        for rows in [
            format!("ticket VALUES ({due}, '2001-01-01', 0), ({lasting}, '2200-01-01', 1)"),
            format!("sample VALUES ({last})"),
            format!("Brief VALUES ({last})"),
        ] {
            cluster.sql(number, format!("INSERT INTO {rows}"))?;
        }
    }
    for condition in [
        format!("count(*) = {last} AND sum(lasts) = {last} FROM ticket"),
        format!("count(*) = {kept} AND min(id) = {} FROM sample", last - kept + 1),
        "count(*) = 0 FROM Brief".to_owned(),
    ] {
        for number in cluster.everyone() {
            cluster.until(&format!("process {number} denies `{condition}`"), |cluster| {
                Ok((cluster.sql(number, format!("SELECT {condition}"))? == Some(1)).then_some(()))
            })?;
        }
    }
    Ok(())
}
