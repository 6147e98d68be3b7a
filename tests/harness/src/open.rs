//! Opens what a [`Setup`] describes. It starts no workload.

use std::thread;
use std::time::Duration;

use quorate::{ClusterNodeParams, ClusterParams, Database, DatabaseParams, Durability, Options};
use quorate_kit::{Result, Trouble};

use crate::node::{Workload, fail};
use crate::protocol::{Role, Setup};

/// The name under which a node shares its database with workers.
pub fn shared_name(node: usize) -> String {
    format!("node{node}")
}

/// Opens the database, and runs a node's event loop, whose end is a failure.
pub(crate) fn database<W: Workload>(setup: &Setup<W::Setup>) -> Result<Database> {
    let data = DatabaseParams::default().with_segment_size_bytes(setup.segment_bytes);
    let mut options = match setup.role {
        Role::Standalone => Options::default().database(data),
        Role::Node => Options::default().database(data).cluster(cluster(setup)),
        #[cfg(feature = "since-ba5ed12")]
        Role::Guest => {
            let options = quorate::GuestOptions::default().with_database(data);
            let guest = Database::visit(&setup.addresses[setup.host], options);
            return guest.map_err(Trouble::doing("visiting"));
        }
        #[cfg(feature = "since-7988771f")]
        Role::Worker => return attach(setup),
        role => return Err(Trouble::new(format!("this build has no role {role:?}"))),
    };
    if let Some(disk) = durability(setup) {
        options = options.durable(W::adjust(&setup.workload, disk));
    }
    #[cfg(feature = "since-7988771f")]
    if setup.share_folder.is_some() {
        options = options.shared(&shared_name(setup.number));
    }
    let database = Database::open(W::NAME, W::dictionary(setup)?, options);
    let database = database.map_err(Trouble::doing("opening"))?;
    if setup.role == Role::Node {
        let listener = database.spawn_listener().map_err(Trouble::doing("listening"))?;
        let node = setup.number;
        thread::spawn(move || fail(format!("node {node} ended: {:?}", listener.join())));
    }
    Ok(database)
}

/// Starts an arbiter, which runs until it is dropped.
#[cfg(feature = "since-05df981c")]
pub(crate) fn arbiter<W>(setup: &Setup<W>) -> Result<quorate::arbiter::Arbiter> {
    let address = setup.arbiter.clone().ok_or_else(|| Trouble::new("it has no address"))?;
    let folder = setup.folder.clone().ok_or_else(|| Trouble::new("it has no data directory"))?;
    let mut params = quorate::arbiter::ArbiterParams::new(address, folder);
    params.insecure = setup.is_insecure;
    quorate::arbiter::Arbiter::start(&params).map_err(Trouble::doing("starting"))
}

#[cfg(feature = "since-7988771f")]
fn attach<W>(setup: &Setup<W>) -> Result<Database> {
    let mut options = quorate::AttachOptions::default();
    if let Some(wait_ms) = setup.connect_timeout_ms {
        options = options.with_wait(Duration::from_millis(wait_ms));
    }
    Database::attach(&shared_name(setup.host), options).map_err(Trouble::doing("attaching"))
}

fn cluster<W>(setup: &Setup<W>) -> ClusterParams {
    let nodes = setup.addresses.iter().map(ClusterNodeParams::new).collect();
    let mut params = ClusterParams::new(setup.number as u32, nodes);
    params.insecure = setup.is_insecure;
    params.connect_timeout_ms = setup.connect_timeout_ms.unwrap_or(params.connect_timeout_ms);
    params.connect_interval_ms = setup.connect_interval_ms.unwrap_or(params.connect_interval_ms);
    params.commit_limit_ms = setup.commit_limit_ms.unwrap_or(params.commit_limit_ms);
    if let Some((timeout_ms, heartbeat_ms)) = setup.election_ms {
        params = params.with_election(timeout_ms, heartbeat_ms);
    }
    #[cfg(feature = "since-ba5ed12")]
    if let Some(listen) = &setup.listen {
        params = params.with_listen(listen);
    }
    #[cfg(feature = "since-05df981c")]
    if let Some(address) = &setup.arbiter {
        params = params.with_arbiter(address.as_str());
    }
    params
}

fn durability<W>(setup: &Setup<W>) -> Option<Durability> {
    let folder = setup.folder.as_ref()?;
    let mut disk = match setup.sync_every_ms {
        None => Durability::sync(folder),
        Some(every_ms) => Durability::every(folder, Duration::from_millis(every_ms)),
    };
    if let Some(bytes) = setup.checkpoint_bytes {
        disk = disk.checkpoint_bytes(bytes);
    }
    #[cfg(feature = "since-7988771f")]
    if let Some(byte) = setup.key {
        disk = disk.with_key(quorate::Key::from_bytes([byte; 32]));
    }
    #[cfg(feature = "since-7988771f")]
    if let Some(byte) = setup.former_key {
        disk = disk.with_former_key(quorate::Key::from_bytes([byte; 32]));
    }
    Some(disk)
}
