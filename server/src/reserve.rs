//! The disk space that timed backups leave to the log and the checkpoints.
//!
//! All nodes hold the same data, so their disks fill together and commits stop everywhere. Under
//! steady writes each checkpoint grows to the size of the records, and the log to three times that.
//! The reserve is the growth that is still to come on the backups' file system, and a margin.
//!
//! This module only measures. It deletes nothing.

use std::os::unix::fs::MetadataExt as _;
use std::path::Path;
use std::{fs, io};

use quorate::PARTS;

/// The size of each of [`PARTS`] under steady writes, as a multiple of the records' size.
const MULTIPLES: [u64; 3] = [3, 1, 1];

/// The longest file of the log, which gets all its space at once. It also holds the largest commit.
const MARGIN_BYTES: u64 = 64 << 20;

/// Fails with [`io::ErrorKind::StorageFull`] if `more_bytes` in `backups` would take space from the
/// data directory, whose records take `record_bytes`.
pub(crate) fn check(
    backups: &Path,
    data: &Path,
    record_bytes: u64,
    more_bytes: u64,
) -> io::Result<()> {
    let Some((device, free_bytes)) = file_system(backups) else { return Ok(()) };
    // Subvolumes of btrfs and datasets of ZFS are different devices with the same free space.
    let is_shared = |part: &Path| {
        file_system(part).is_some_and(|other| other.0 == device || other.1 == free_bytes)
    };
    let parts = PARTS.map(|part| data.join(part)).into_iter().zip(MULTIPLES);
    let growth = parts.filter(|(part, _)| is_shared(part)).map(|(part, multiple)| {
        record_bytes.saturating_mul(multiple).saturating_sub(bytes_in(&part))
    });
    let Some(growth_bytes) = growth.reduce(u64::saturating_add) else { return Ok(()) };
    let needed_bytes = growth_bytes.saturating_add(MARGIN_BYTES).saturating_add(more_bytes);
    if free_bytes >= needed_bytes {
        return Ok(());
    }
    let why = format!(
        "the disk has {} MiB free, and the backup, the log and the checkpoints need {} MiB",
        free_bytes >> 20,
        needed_bytes.div_ceil(1 << 20)
    );
    Err(io::Error::new(io::ErrorKind::StorageFull, why))
}

/// The device and its free bytes; none if the system does not tell.
#[allow(clippy::useless_conversion, reason = "the types differ between systems")]
fn file_system(path: &Path) -> Option<(u64, u64)> {
    let about = nix::sys::statvfs::statvfs(path).ok().filter(|about| about.blocks() > 0)?;
    let blocks = u64::from(about.blocks_available());
    Some((fs::metadata(path).ok()?.dev(), blocks.saturating_mul(about.fragment_size().into())))
}

fn bytes_in(folder: &Path) -> u64 {
    let entries = fs::read_dir(folder).into_iter().flatten().flatten();
    entries.filter_map(|entry| Some(entry.metadata().ok()?.len())).sum()
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use super::*;

    #[test]
    fn the_reserve_is_the_growth_that_is_still_to_come_on_the_same_disk() {
        let folder = tempfile::tempdir().unwrap();
        let (backups, data) = (folder.path(), &folder.path().join("data"));
        let quarter = file_system(backups).unwrap().1 / 4;
        check(backups, data, quarter, 0).expect("no part is on this disk");
        PARTS.iter().for_each(|part| fs::create_dir_all(data.join(part)).unwrap());
        let refusal = check(backups, data, quarter, 0).unwrap_err();
        assert_eq!(refusal.kind(), io::ErrorKind::StorageFull);
        // A sparse file stands for a log that has reached its full length.
        fs::File::create(data.join("log/1")).unwrap().set_len(3 * quarter).unwrap();
        check(backups, data, quarter, quarter).unwrap();
        check(backups, data, quarter, 3 * quarter).unwrap_err();
    }
}
