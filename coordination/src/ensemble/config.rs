//! The replicated configuration of an ensemble: its servers, and the cluster's node of each.
//!
//! `/zookeeper/config` is written with it and never read, so `setData` there changes no members.

use std::collections::BTreeMap;

use quorate::schema::FieldId;
use quorate::{
    Access, ClusterMember, ClusterStatus, Database, Dictionary, Isolation, Transaction, Value,
};
use serde::{Deserialize, Serialize};

use super::error::EnsembleError;
use super::servers::{Endpoint, ServerId, ServerList};
use crate::coordination::Coordination;
use crate::tree::with_tree;

pub(super) const CLASS: &str = "Ensemble";
const SCHEMA: &str = "declare database zookeeper;
    class Ensemble { int4 number; string json; unique hash<number> by_key; };";

/// The classes of the command's database.
pub fn dictionary() -> Dictionary {
    Dictionary::parse(SCHEMA).and_then(|own| with_tree(&own)).expect("a constant")
}

/// A stored format, as JSON: later versions may add fields that have defaults.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct DynamicConfig {
    pub servers: ServerList,
    /// The zxid of the last change of `servers`.
    pub version: i64,
    /// Whether `servers` comes from `reconfig`, and so overrides the files.
    pub is_reconfigured: bool,
    /// The node of each server that has run, whether it is listed or not.
    pub nodes: BTreeMap<ServerId, u32>,
    /// The address in each server's own line. Behind NAT the others use another one.
    #[serde(default)]
    pub own_addresses: BTreeMap<ServerId, Endpoint>,
    /// The server whose address in `servers` comes from its own line, and so may be a private one.
    #[serde(default)]
    pub unconfirmed: Option<ServerId>,
    /// The id of the cluster that has these nodes. A backup carries the record into another one.
    #[serde(default)]
    pub cluster: Option<String>,
}

impl DynamicConfig {
    /// This node's newest configuration; an empty one before the first write.
    pub(super) fn read(tree: &Coordination) -> Result<Self, EnsembleError> {
        Self::stored_in(tree.database())
    }

    pub(crate) fn stored_in(database: &Database) -> Result<Self, EnsembleError> {
        let read = || -> Result<_, quorate::Error> {
            let mut connection = database.connect_internal()?;
            stored(database, &connection.begin(Access::ReadOnly, Isolation::Snapshot)?)
        };
        let Some((_, json)) = read()? else { return Ok(Self::default()) };
        serde_json::from_str(&json).map_err(|error| {
            EnsembleError::Data(format!("this version cannot read the list of servers: {error}"))
        })
    }

    /// Stores `next` if the stored configuration still equals this one, and says whether it did.
    pub(super) fn replace(&self, tree: &Coordination, next: &Self) -> Result<bool, EnsembleError> {
        // The program's default freshness is not for this. The commit checks what was read.
        let mut connection = tree.database().connect_internal().map_err(quorate::Error::from)?;
        Ok(connection.transact(Isolation::Serializable, |tx| {
            let (handle, json) = stored(tree.database(), tx)?.unzip();
            let now = json.and_then(|json| serde_json::from_str::<Self>(&json).ok());
            if now.unwrap_or_default() != *self {
                return Ok(false);
            }
            let mut next = next.clone();
            if next.servers != self.servers || next.version != self.version {
                tree.write(tx, |writer| {
                    next.version = writer.zxid();
                    writer.set_config(&next.servers.config(next.version))
                })?;
            }
            let json = serde_json::to_string(&next).expect("texts and numbers are JSON");
            let values = [("number", 0_i32.into()), ("json", json.into())];
            match handle {
                Some(handle) => tx.update_fields(handle, &values)?,
                None => tx.insert_values(CLASS, &values).map(drop)?,
            }
            Ok(true)
        })?)
    }

    /// This configuration, or an empty one if it is that of the cluster that made a backup.
    pub(super) fn of_cluster(self, status: &ClusterStatus) -> Self {
        let is_foreign = self.cluster.as_ref().is_some_and(|it| *it != cluster_name(status));
        if is_foreign { Self::default() } else { self }
    }

    /// Whether `servers` has this server at the address of its own line.
    pub(super) fn lists_own_address(&self, id: ServerId) -> bool {
        self.servers.0.get(&id).is_some_and(|it| self.own_addresses.get(&id) == Some(&it.peer))
    }

    pub(super) fn member<'s>(
        &self,
        id: ServerId,
        status: &'s ClusterStatus,
    ) -> Option<&'s ClusterMember> {
        let node = self.nodes.get(&id)?;
        status.members.iter().find(|member| member.info.node_id.0 == *node)
    }

    /// Whether a majority of `servers` is connected and holds the data.
    pub(super) fn could_run(&self, servers: &ServerList, status: &ClusterStatus) -> bool {
        servers
            .is_majority(|id| self.member(id, status).is_some_and(|it| it.connected && it.joined))
    }
}

/// A text, since many readers of JSON round numbers of 128 bits.
pub(super) fn cluster_name(status: &ClusterStatus) -> String {
    format!("{:032x}", status.cluster_id)
}

fn stored(
    database: &Database,
    tx: &Transaction<'_>,
) -> Result<Option<(quorate::Handle, String)>, quorate::Error> {
    let found = tx.look_up(&database.lookup(CLASS, "by_key")?, &[Value::Signed(0)])?;
    let json = |record: quorate::Record<'_>| record.view().text(FieldId(1)).map(String::from);
    Ok(found.and_then(|(handle, record)| Some((handle, json(record)?))))
}
