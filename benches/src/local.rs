//! Three nodes in this process, connected over loopback TCP. Each has its listener thread, as
//! separate processes would.

use quorate::{ClusterNodeParams, ClusterParams, Database, DatabaseParams, Dictionary, Options};

use crate::AnyError;
use crate::clusters::{NODES, place};
use crate::rounds::in_threads;

/// Opens the nodes, and gives the leader first.
pub(crate) fn open_cluster(schema: &str, data: &DatabaseParams) -> Result<Vec<Database>, AnyError> {
    open_cluster_with(schema, data, |_, options| options)
}

/// As [`open_cluster`], with further options for the node of each id.
pub(crate) fn open_cluster_with(
    schema: &str,
    data: &DatabaseParams,
    more: impl Fn(u32, Options) -> Options + Sync,
) -> Result<Vec<Database>, AnyError> {
    let list: Vec<_> = place::node_addresses(NODES).iter().map(ClusterNodeParams::new).collect();
    let mut nodes = in_threads(0..NODES as u32, |id| {
        let cluster = ClusterParams::new(id, list.clone());
        let options = more(id, Options::default().database(data.clone()).cluster(cluster));
        let database = Database::open("bench", Dictionary::parse(schema)?, options)?;
        database.spawn_listener()?;
        Ok(database)
    })?;
    let leader = nodes[0].cluster_status().and_then(|status| status.leader).ok_or("no leader")?;
    nodes.swap(0, leader.0 as usize);
    Ok(nodes)
}
