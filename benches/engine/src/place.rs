//! The folder for contenders that need files: in memory, and used by one run at a time.

use std::fs::{self, File};
use std::path::{Path, PathBuf};

use crate::Failure;

const TMPFS: &str = "/dev/shm";

/// A folder for this run alone. Its files go when this is dropped, or when the next run begins.
pub(crate) struct Place {
    folder: PathBuf,
    /// Held as long as the run lasts.
    _lock: File,
}

impl Place {
    /// Fails while another run is under way, because the runs would disturb each other.
    pub(crate) fn take() -> Result<Place, Failure> {
        let tmpfs = Path::new(TMPFS);
        let base = if tmpfs.is_dir() { tmpfs.to_owned() } else { std::env::temp_dir() };
        let lock = File::create(base.join("quorate-bench-engine.lock"))?;
        lock.try_lock().map_err(|error| format!("another run is under way: {error}"))?;
        let folder = base.join("quorate-bench-engine");
        if folder.exists() {
            fs::remove_dir_all(&folder)?;
        }
        fs::create_dir(&folder)?;
        Ok(Place { folder, _lock: lock })
    }

    pub(crate) fn folder(&self) -> &Path {
        &self.folder
    }
}

impl Drop for Place {
    fn drop(&mut self) {
        // The next run removes any leftovers.
        let _ = fs::remove_dir_all(&self.folder);
    }
}
