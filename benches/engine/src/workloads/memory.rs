//! How much memory this process and its files on tmpfs take.

use std::fs;
use std::os::unix::fs::MetadataExt as _;
use std::path::Path;

/// Resident memory of the process. With `files`, the size of those files replaces the shared
/// mappings, so that each page counts once, mapped or not.
pub(super) fn bytes(files: Option<&Path>) -> u64 {
    let status = fs::read_to_string("/proc/self/status").expect("Linux reports the memory in use");
    let field = |name: &str| -> u64 {
        let line = status.lines().find_map(|line| line.strip_prefix(name));
        let kib = line.and_then(|line| line.split_whitespace().next()).map(str::parse::<u64>);
        kib.expect("the kernel names it").expect("it is a number") * 1024
    };
    let shared = match files {
        Some(folder) => on_disk(folder),
        None => field("RssShmem:"),
    };
    field("RssAnon:") + shared
}

/// Blocks taken by all files of a folder; one that was deleted meanwhile takes none.
fn on_disk(folder: &Path) -> u64 {
    let Ok(entries) = fs::read_dir(folder) else { return 0 };
    let size = |entry: fs::DirEntry| match entry.metadata() {
        Ok(metadata) if metadata.is_dir() => on_disk(&entry.path()),
        Ok(metadata) => metadata.blocks() * 512,
        Err(_) => 0,
    };
    entries.flatten().map(size).sum()
}
