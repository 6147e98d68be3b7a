//! Notices that files were deleted under an open database. Writes to them still succeed, so no
//! error would show it before the next start.

use std::sync::{Arc, OnceLock, Weak};

use quorate_log::Disk;

use crate::recovery::{Disks, PARTS};

/// Further checks, for a database that has no other thread to make them.
pub trait Inspect: Send + Sync {
    /// Logs what it finds.
    fn look(&self);
}

/// Watches the files of a database. It does not keep them open or locked.
#[derive(Clone, Debug, Default)]
pub struct FileWatch {
    disks: Vec<Weak<dyn Disk>>,
    further: Arc<OnceLock<Weak<dyn Inspect>>>,
}

impl FileWatch {
    /// Watches these disks for as long as they are in use.
    pub fn of(Disks { log, checkpoints: [a, b] }: &Disks) -> FileWatch {
        FileWatch { disks: [log, a, b].map(Arc::downgrade).into(), further: Arc::default() }
    }

    /// The log writer makes these checks too: after commits, and at its end.
    pub fn add(&self, further: Weak<dyn Inspect>) {
        self.further.get_or_init(|| further);
    }

    pub(crate) fn inspect(&self) {
        self.further.get().and_then(Weak::upgrade).inspect(|it| it.look());
    }

    /// The path of a missing file, from the data directory.
    pub fn first_missing(&self) -> Option<String> {
        (0..PARTS.len())
            .find_map(|part| Some(format!("{}/{}", PARTS[part], self.missing(part).first()?)))
    }

    /// True if the next start could not find a commit that is stored now. One checkpoint is enough.
    pub fn is_data_lost(&self) -> bool {
        let holds_data = |name: &String| name.ends_with(".log") || name == "state";
        let has_lost = |part| self.missing(part).iter().any(holds_data);
        has_lost(0) || has_lost(1) && has_lost(2)
    }

    fn missing(&self, part: usize) -> Vec<String> {
        self.disks.get(part).and_then(Weak::upgrade).map_or_else(Vec::new, |disk| disk.missing())
    }
}
