//! A Quorate cluster as the bench's main process sees it: child processes that take commands.

use std::ops::Range;
use std::path::Path;

use super::load::{Load, Meter, RECORDS};
use super::node::{BLOCKING, COMMAND, PIPELINED};
use super::orders::{Told, drive_told};
use super::place::{free_ports, nodes_at};
use super::{AnyError, Cluster, Job, Workload, certificates};

/// Like [`BLOCKING`] clients, at nodes that speak TLS.
const SEALED: &str = "sealed";

/// See the module.
pub struct Nodes {
    nodes: Vec<Told>,
    kind: &'static str,
}

impl Nodes {
    /// Starts a cluster of `count` nodes. `disk` is the folder and the bytes of log between
    /// checkpoints, or `None` for memory only. Blocks until the records of all clients are loaded.
    pub fn start(count: usize, disk: Option<(&Path, u64)>) -> Result<Nodes, AnyError> {
        let (mut nodes, _) = Nodes::begin(count, disk, 0..count)?;
        nodes.ask(0, &format!("load {RECORDS}"))?;
        Ok(nodes)
    }

    /// Starts some of a cluster's nodes, and returns the addresses of all. The cluster forms when
    /// the others have started.
    pub fn begin(
        all: usize,
        disk: Option<(&Path, u64)>,
        nodes: Range<usize>,
    ) -> Result<(Nodes, Vec<String>), AnyError> {
        let addresses = addresses(all)?;
        let start = |node: usize| {
            let mut args = vec![COMMAND.to_owned(), node.to_string(), addresses.join(",")];
            if let Some((folder, checkpoint_bytes)) = disk {
                args.push(folder.join(node.to_string()).to_string_lossy().into_owned());
                args.push(checkpoint_bytes.to_string());
            }
            Told::start(&args)
        };
        let nodes = nodes.map(start).collect::<Result<_, AnyError>>()?;
        Ok((Nodes { nodes, kind: BLOCKING }, addresses))
    }

    /// Sends a command to one node and waits for the answer.
    pub fn ask(&mut self, node: usize, command: &str) -> Result<String, AnyError> {
        self.nodes[node].ask(command)
    }

    /// As [`Nodes::start`] in memory, with nodes that speak TLS with certificates in this folder.
    pub fn start_sealed(count: usize, folder: &Path) -> Result<Nodes, AnyError> {
        certificates::make(folder, count)?;
        let addresses = addresses(count)?;
        let start = |node: usize| {
            let folder = folder.to_string_lossy().into_owned();
            Told::start(&[COMMAND.to_owned(), node.to_string(), addresses.join(","), folder])
        };
        let nodes = (0..count).map(start).collect::<Result<_, AnyError>>()?;
        let mut nodes = Nodes { nodes, kind: SEALED };
        nodes.ask(0, &format!("load {RECORDS}"))?;
        Ok(nodes)
    }

    /// With clients that have many commits under way.
    pub fn pipelined(self) -> Nodes {
        Nodes { kind: PIPELINED, ..self }
    }
}

impl Cluster for Nodes {
    fn name(&self) -> &'static str {
        match self.kind {
            PIPELINED => "quorate-async",
            SEALED => "quorate-tls",
            _ => "quorate",
        }
    }

    fn can(&self, workload: Workload) -> bool {
        let is_read = matches!(workload, Workload::ReadLinearizable | Workload::ReadLocal);
        self.kind != PIPELINED || !is_read
    }

    fn leader(&mut self) -> Result<usize, AnyError> {
        Ok(self.ask(0, "leader")?.parse()?)
    }

    fn processes(&self) -> Vec<u32> {
        self.nodes.iter().map(Told::id).collect()
    }

    fn drive(&mut self, job: &Job, meter: &mut dyn Meter) -> Result<Load, AnyError> {
        drive_told(&mut self.nodes, self.kind, job, meter)
    }
}

fn addresses(count: usize) -> Result<Vec<String>, AnyError> {
    Ok(free_ports(count)?.iter().map(|port| format!("{}:{port}", nodes_at())).collect())
}
