//! The limits that the program's process has on its memory. Each function asks the system.

use std::fs;

use nix::sys::resource::{RLIM_INFINITY, Resource, getrlimit};
use nix::unistd::{SysconfVar, sysconf};

/// Each limit, and the line of the process's status that counts against it.
const ADDRESSES: (Resource, &str) = (Resource::RLIMIT_AS, "VmSize:");
const DATA: (Resource, &str) = (Resource::RLIMIT_DATA, "VmData:");

/// The lower of `ulimit -v` and `ulimit -d`; none if neither is set. It never allocates.
pub fn limit_bytes() -> Option<u64> {
    [ADDRESSES.0, DATA.0].into_iter().filter_map(limit_of).min()
}

/// True under `ulimit -v`.
pub fn limits_addresses() -> bool {
    limit_of(ADDRESSES.0).is_some()
}

/// What the smallest allocation may count against the limits. Under `ulimit -v` a thread may have
/// no arena, and then takes a whole page for each.
pub fn least_allocation_bytes() -> usize {
    let page_bytes = || sysconf(SysconfVar::PAGE_SIZE).ok()??.try_into().ok();
    limits_addresses().then(page_bytes).flatten().unwrap_or(0)
}

/// True if the program has locked memory, as with `mlockall`.
pub fn locks_memory() -> bool {
    /// Some libraries lock a few pages for their keys.
    const FEW_BYTES: u64 = 1 << 20;
    cfg!(not(miri)) && status_bytes("VmLck:").is_some_and(|bytes| bytes > FEW_BYTES)
}

/// How much more both limits allow.
pub fn free_bytes() -> Option<u64> {
    [ADDRESSES, DATA].into_iter().filter_map(left_of).min()
}

/// How much more `ulimit -d` allows.
pub fn free_data_bytes() -> Option<u64> {
    left_of(DATA)
}

/// How much more `ulimit -v` allows.
pub fn free_address_bytes() -> Option<u64> {
    left_of(ADDRESSES)
}

fn left_of((resource, label): (Resource, &str)) -> Option<u64> {
    Some(limit_of(resource)?.saturating_sub(status_bytes(label)?))
}

fn limit_of(resource: Resource) -> Option<u64> {
    if cfg!(any(miri, not(target_os = "linux"))) {
        return None;
    }
    getrlimit(resource).ok().map(|(soft, _)| soft).filter(|limit| *limit != RLIM_INFINITY)
}

fn status_bytes(label: &str) -> Option<u64> {
    let status = fs::read_to_string("/proc/self/status").ok()?;
    let line = status.lines().find_map(|line| line.strip_prefix(label))?;
    line.trim().strip_suffix(" kB")?.parse::<u64>().ok()?.checked_mul(1024)
}
