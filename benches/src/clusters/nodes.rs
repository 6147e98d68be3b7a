//! A Quorate cluster as the bench's main process sees it: child processes that take commands.

use std::ops::Range;
use std::path::Path;

use quorate_kit::certificates::Ca;
use quorate_kit::process::Process;

use super::load::{Load, Meter, RECORDS};
use super::node::{BLOCKING, CURRENT, PIPELINED};
use super::orders::{PATIENCE, drive_processes, internal};
use super::place::node_addresses;
use super::{Cluster, Job, Workload};
use crate::AnyError;

/// The ways in which a cluster of ours is run.
#[derive(Clone, Copy, PartialEq)]
pub(crate) enum Setup<'f> {
    Memory,
    /// In memory, with clients that have many commits under way.
    Pipelined,
    /// In memory, with read leases on all nodes.
    Current,
    /// In memory, with TLS between the nodes.
    Tls,
    /// In memory, with the arbiter at this address.
    Arbiter(&'f str),
    /// In this folder, with this many bytes of log between two checkpoints.
    Disk(&'f Path, u64),
}

/// See the module.
pub(crate) struct Nodes {
    nodes: Vec<Process>,
    name: &'static str,
    /// The kind of its clients.
    kind: &'static str,
    /// Its folder has the certificates of nodes that speak TLS.
    _ca: Option<Ca>,
}

impl Nodes {
    /// Starts a cluster of `count` nodes. Blocks until the records of all clients are loaded.
    pub(crate) fn start(count: usize, setup: Setup<'_>) -> Result<Nodes, AnyError> {
        let (mut cluster, _) = Nodes::begin(count, setup, 0..count)?;
        cluster.nodes[0].ask(format!("load {RECORDS}"), PATIENCE)?;
        Ok(cluster)
    }

    /// Starts some of a cluster's nodes, and returns the addresses of all. The cluster forms when
    /// the others have started.
    pub(crate) fn begin(
        all: usize,
        setup: Setup<'_>,
        nodes: Range<usize>,
    ) -> Result<(Nodes, Vec<String>), AnyError> {
        let (name, kind) = match setup {
            Setup::Memory | Setup::Arbiter(_) | Setup::Disk(..) => ("quorate", BLOCKING),
            Setup::Pipelined => ("quorate-async", PIPELINED),
            Setup::Current => ("quorate-current", CURRENT),
            Setup::Tls => ("quorate-tls", BLOCKING),
        };
        let ca = (setup == Setup::Tls).then(Ca::new);
        let addresses = node_addresses(all);
        let start = |node: usize| {
            let mut command = internal("internal-node")?;
            command.args([node.to_string(), addresses.join(",")]);
            command.args((setup == Setup::Current).then_some("--current"));
            if let Some(tls) = ca.as_ref().map(|ca| ca.node(node as u32)) {
                command.arg("--tls").args([tls.cert_file_pem, tls.pkey_file_pem, tls.ca_file_pem]);
            }
            if let Setup::Arbiter(address) = setup {
                command.args(["--arbiter", address]);
            }
            if let Setup::Disk(folder, bytes) = setup {
                command.arg("--folder").arg(folder.join(node.to_string()));
                command.args(["--checkpoint-bytes", &bytes.to_string()]);
            }
            Process::start(&mut command)
        };
        let nodes = nodes.map(start).collect::<Result<_, _>>()?;
        Ok((Nodes { nodes, name, kind, _ca: ca }, addresses))
    }

    /// The answers of all nodes to a command.
    pub(crate) fn ask_all(&mut self, command: &str) -> Result<Vec<String>, AnyError> {
        self.nodes.iter_mut().map(|node| Ok(node.ask(command, PATIENCE)?)).collect()
    }
}

impl Cluster for Nodes {
    fn name(&self) -> &'static str {
        self.name
    }

    fn can(&self, workload: Workload) -> bool {
        self.kind != PIPELINED
            || matches!(workload, Workload::Write | Workload::Txn10 | Workload::Rmw)
    }

    fn remark(&mut self) -> Result<Option<String>, AnyError> {
        if self.kind != CURRENT {
            return Ok(None);
        }
        let counts = self.ask_all("probes")?.join(", ");
        Ok(Some(format!("current reads that found no lease, by node: {counts}")))
    }

    fn leader(&mut self) -> Result<usize, AnyError> {
        Ok(self.nodes[0].ask("leader", PATIENCE)?.parse()?)
    }

    fn processes(&self) -> Vec<u32> {
        self.nodes.iter().map(Process::id).collect()
    }

    fn drive(&mut self, job: &Job, meter: &mut dyn Meter) -> Result<Load, AnyError> {
        drive_processes(&mut self.nodes, self.kind, job, meter)
    }
}
