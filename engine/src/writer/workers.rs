//! The writer's list of workers. The store keeps it, with their pins.

use std::io;

use quorate_forks::Descriptor;
use quorate_store::{Board, Life};

use super::Writer;
use crate::WorkerInfo;

impl Writer {
    pub(crate) fn admit(
        &mut self,
        process: u32,
        files: Vec<Descriptor>,
    ) -> io::Result<(Vec<Descriptor>, Life)> {
        self.store.admit(process, files)
    }

    pub(crate) fn board(&self) -> Option<Board> {
        self.store.board()
    }

    pub(crate) fn set_data_id(&mut self, lasting: Option<u32>) {
        self.root.data_id = lasting.unwrap_or(self.root.lineage as u32);
    }

    pub(crate) fn workers(&mut self) -> Vec<WorkerInfo> {
        let pins = self.store.workers().into_iter();
        pins.map(|it| WorkerInfo {
            process: it.process,
            oldest_snapshot: it.oldest.map(|root| root.index),
        })
        .collect()
    }

    /// As `OpenWriters::are_none`, and after its fence.
    #[inline]
    pub(crate) fn has_writing_workers(&self) -> bool {
        // In this order, since a commit is in transit before its transaction ends.
        self.store.has_writing_workers() || self.store.has_commits_in_transit()
    }
}
