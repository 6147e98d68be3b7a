//! Two nodes of Quorate in memory, and their arbiter, which runs in this process.

use std::path::Path;

use quorate::arbiter::{Arbiter, ArbiterParams};
use quorate_kit::{PATIENCE, free_ports, poll};

use super::load::{Load, Meter};
use super::node::margin;
use super::nodes::{Nodes, Setup};
use super::{Cluster, Job};
use crate::AnyError;

/// The name of a pair whose arbiter runs.
pub(crate) const WITH_ARBITER: &str = "quorate-pair";

/// The name of a pair whose arbiter has ended.
pub(crate) const ARBITER_DOWN: &str = "quorate-pair-no-arbiter";

/// The nodes end before their arbiter.
pub(crate) struct Pair {
    nodes: Nodes,
    arbiter: Option<Arbiter>,
}

impl Pair {
    /// Blocks until the pair would survive a failure. The arbiter's records are in `folder`.
    pub(crate) fn start(folder: &Path) -> Result<Pair, AnyError> {
        let address = format!("127.0.0.1:{}", free_ports(1)[0]);
        let arbiter = Some(Arbiter::start(&ArbiterParams::new(&address, folder))?);
        let mut pair = Pair { nodes: Nodes::start(2, Setup::Arbiter(&address))?, arbiter };
        poll(PATIENCE, || pair.check().ok()).ok_or("the pair does not register")?;
        Ok(pair)
    }

    /// Blocks until both nodes miss the arbiter.
    pub(crate) fn end_arbiter(mut self) -> Result<Pair, AnyError> {
        self.arbiter = None;
        poll(PATIENCE, || self.check().ok()).ok_or("the pair does not miss its arbiter")?;
        Ok(self)
    }

    /// A node that went on alone would commit faster than a pair does.
    fn check(&mut self) -> Result<(), AnyError> {
        let expected = margin(2, Some(self.arbiter.is_some().into()));
        match self.nodes.ask_all("margin")?.into_iter().find(|found| *found != expected) {
            Some(found) => Err(format!("a node says `{found}`, and not `{expected}`").into()),
            None => Ok(()),
        }
    }
}

impl Cluster for Pair {
    fn name(&self) -> &'static str {
        if self.arbiter.is_some() { WITH_ARBITER } else { ARBITER_DOWN }
    }

    fn leader(&mut self) -> Result<usize, AnyError> {
        self.nodes.leader()
    }

    fn processes(&self) -> Vec<u32> {
        self.nodes.processes()
    }

    fn drive(&mut self, job: &Job, meter: &mut dyn Meter) -> Result<Load, AnyError> {
        self.check()?;
        let load = self.nodes.drive(job, meter)?;
        self.check()?;
        Ok(load)
    }
}
