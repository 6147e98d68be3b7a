//! How much memory this process may take: the machine's memory, or less in a container.
//!
//! Linux limits groups of processes ("cgroups"). A group can be in another one, and each of them
//! can have a limit; the least counts. There are two versions, and a machine may have both mounted.

use std::{
    fs,
    path::{Component, Path},
    sync::LazyLock,
};

use quorate_forks::limits;

use crate::pages::physical_bytes;

/// The memory that this process may take, in bytes; none if the system does not tell.
pub fn memory_bytes() -> Option<u64> {
    least_limit(&read_setting)
}

/// The memory that this process has taken, in bytes; none if the system does not tell. Shared
/// memory counts, as in a cgroup. Mapped files do not, as the system can take their pages back.
pub fn resident_bytes() -> Option<u64> {
    resident_in(&fs::read_to_string("/proc/self/status").ok()?)
}

/// How much more the hard limits of this process allow, in bytes. A limit that is not set is none.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Left {
    /// The lowest of the limits.
    pub(crate) limit_bytes: u64,
    /// Under `ulimit -d`.
    pub(crate) data_bytes: Option<u64>,
    /// Under `ulimit -v`.
    pub(crate) address_bytes: Option<u64>,
    /// Until the kernel kills the process, if it is alone in its cgroup.
    pub(crate) group_bytes: Option<u64>,
}

/// None without a hard limit. It never asks what other processes have left of the machine.
pub(crate) fn left_bytes() -> Option<Left> {
    static OF_GROUP: LazyLock<Option<u64>> = LazyLock::new(|| hard_limit_of_group(&read_setting));
    let limit_bytes = limits::limit_bytes().into_iter().chain(*OF_GROUP).min()?;
    let group_bytes = OF_GROUP.and_then(|limit| {
        let status = read_setting(Path::new("/proc/self/status"))?;
        let taken = resident_in(&status)? + bytes_in(&status, "VmSwap:").unwrap_or(0);
        Some(limit.saturating_sub(taken))
    });
    let data_bytes = limits::free_data_bytes();
    Some(Left { limit_bytes, data_bytes, address_bytes: limits::free_address_bytes(), group_bytes })
}

/// No data: a setting of the system, which tells it in no other way.
fn read_setting(path: &Path) -> Option<String> {
    fs::read_to_string(path).ok()
}

/// The memory and swap at which the kernel kills the group, if that is less than the machine has.
fn hard_limit_of_group(read: &impl Fn(&Path) -> Option<String>) -> Option<u64> {
    let machine = read(Path::new("/proc/meminfo"))?;
    let least = |first, second| limits_of_groups(read, &[first], &[second]).into_iter().min();
    let memory = least("memory.limit_in_bytes", "memory.max")?;
    let swap = bytes_in(&machine, "SwapTotal:").unwrap_or(0);
    // The first version limits the sum, and the second the swap alone.
    let sums = limits_of_groups(read, &["memory.memsw.limit_in_bytes"], &[]);
    let swap = limits_of_groups(read, &[], &["memory.swap.max"]).into_iter().fold(swap, u64::min);
    let limit = sums.into_iter().fold(memory.saturating_add(swap), u64::min);
    (memory < bytes_in(&machine, "MemTotal:")?).then_some(limit)
}

fn resident_in(status: &str) -> Option<u64> {
    Some(bytes_in(status, "RssAnon:")? + bytes_in(status, "RssShmem:").unwrap_or(0))
}

/// The size in a line such as `MemTotal:   16777216 kB`.
fn bytes_in(text: &str, label: &str) -> Option<u64> {
    let line = text.lines().find_map(|line| line.strip_prefix(label))?;
    let kib: u64 = line.trim().strip_suffix("kB")?.trim().parse().ok()?;
    kib.checked_mul(1024)
}

fn least_limit(read: &impl Fn(&Path) -> Option<String>) -> Option<u64> {
    // The file comes first, as some containers show their limit in it. macOS has no such file.
    let of_machine = read(Path::new("/proc/meminfo")).and_then(|text| bytes_in(&text, "MemTotal:"));
    // At `memory.high` the kernel reclaims memory or throttles the process, so it counts too.
    let groups = limits_of_groups(read, &["memory.limit_in_bytes"], &["memory.max", "memory.high"]);
    of_machine.or_else(physical_bytes).into_iter().chain(groups).min()
}

/// The limits in these files of the groups that this process is in, for each version of cgroups.
fn limits_of_groups(
    read: &impl Fn(&Path) -> Option<String>,
    first: &[&str],
    second: &[&str],
) -> Vec<u64> {
    let read_own = |name| read(Path::new(name)).unwrap_or_default();
    let (mounts, groups) = (read_own("/proc/self/mountinfo"), read_own("/proc/self/cgroup"));
    let mut limits = Vec::new();
    for Mount { root, folder, is_second } in mounts.lines().filter_map(Mount::parse) {
        let Some(group) = groups.lines().find_map(|line| group_in(line, is_second)) else {
            continue;
        };
        let files = if is_second { second } else { first };
        // A container may see its own group only, and under another name.
        let below = Path::new(group).strip_prefix(&root).unwrap_or(Path::new(""));
        let is_inside = below.components().all(|part| part != Component::ParentDir);
        let own = Path::new(&folder).join(if is_inside { below } else { Path::new("") });
        for level in own.ancestors().take_while(|level| level.starts_with(&folder)) {
            let limit = |file: &&str| read(&level.join(file))?.trim().parse::<u64>().ok();
            limits.extend(files.iter().filter_map(limit));
        }
    }
    limits
}

/// A mount that shows the cgroups that can limit memory as folders.
struct Mount {
    /// The group that is shown at `folder`.
    root: String,
    folder: String,
    /// True for cgroups of version 2.
    is_second: bool,
}

impl Mount {
    /// From a line such as `36 32 0:33 /group /sys/fs/cgroup/memory rw - cgroup cgroup rw,memory`.
    fn parse(line: &str) -> Option<Mount> {
        let (place, system) = line.split_once(" - ")?;
        let mut system = system.split(' ');
        let is_second = match system.next()? {
            "cgroup2" => true,
            "cgroup" if system.nth(1)?.split(',').any(|word| word == "memory") => false,
            _ => return None,
        };
        let mut place = place.split(' ').skip(3).map(unescaped);
        Some(Mount { root: place.next()?, folder: place.next()?, is_second })
    }
}

/// The group that a line such as `4:memory:/group` or `0::/group` names.
fn group_in(line: &str, is_second: bool) -> Option<&str> {
    let (_, line) = line.split_once(':')?;
    let (what, group) = line.split_once(':')?;
    let is_it = if is_second { what.is_empty() } else { what.split(',').any(|w| w == "memory") };
    is_it.then_some(group)
}

/// Decodes a path of `mountinfo`, where white space and backslashes are octal escapes.
fn unescaped(path: &str) -> String {
    [("\\040", " "), ("\\011", "\t"), ("\\012", "\n"), ("\\134", "\\")]
        .iter()
        .fold(path.to_owned(), |path, (written, meant)| path.replace(written, meant))
}

/// True if memory that is promised to this process counts against a limit, or is locked, before it
/// is used. A program may change that at any time.
pub(crate) fn counts_promises() -> bool {
    limits::limit_bytes().is_some() || limits::locks_memory() || !cfg!(miri) && never_overcommits()
}

/// [`never_overcommits`] as it was at the first call.
pub(crate) fn is_strict() -> bool {
    static IS_STRICT: LazyLock<bool> = LazyLock::new(never_overcommits);
    *IS_STRICT
}

/// True if the system promises no more memory than it has.
fn never_overcommits() -> bool {
    fs::read_to_string("/proc/sys/vm/overcommit_memory").is_ok_and(|mode| mode.trim() == "2")
}

#[cfg(test)]
mod tests {
    use super::*;

    const MACHINE: (&str, &str) =
        ("/proc/meminfo", "MemTotal:       16777216 kB\nMemFree:         1000000 kB\n");
    const GIB: u64 = 1 << 30;

    fn of(files: &[(&str, &str)]) -> Option<u64> {
        least_limit(&|path: &Path| {
            let (_, text) = files.iter().find(|(name, _)| Path::new(name) == path)?;
            Some((*text).to_owned())
        })
    }

    #[test]
    fn shared_memory_is_resident_and_mapped_files_are_not() {
        let status = "VmRSS:\t 7 kB\nRssAnon:\t 1 kB\nRssFile:\t 2 kB\nRssShmem:\t 4 kB\n";
        assert_eq!(resident_in(status), Some(5 << 10));
    }

    #[test]
    fn a_machine_without_groups_is_limited_by_its_memory() {
        assert_eq!(of(&[MACHINE]), Some(16 * GIB));
    }

    #[test]
    #[cfg(all(any(target_os = "linux", target_os = "macos"), not(miri)))]
    fn a_system_without_the_files_is_asked_for_its_memory() {
        let asked = of(&[]).expect("the system tells");
        let allowed = memory_bytes().expect("the system tells");
        assert!((1..=asked).contains(&allowed), "{allowed} of {asked} bytes");
    }

    #[test]
    fn the_least_limit_of_all_levels_counts() {
        let mounts = "30 23 0:26 / /sys/fs/cgroup rw shared:4 - cgroup2 cgroup2 rw,nsdelegate\n";
        let mut files = vec![
            MACHINE,
            ("/proc/self/mountinfo", mounts),
            ("/proc/self/cgroup", "0::/shop/api/worker\n"),
            ("/sys/fs/cgroup/shop/api/worker/memory.max", "max\n"),
            ("/sys/fs/cgroup/shop/api/memory.max", "8589934592\n"),
            ("/sys/fs/cgroup/shop/memory.max", "4294967296\n"),
            ("/sys/fs/cgroup/other/memory.max", "1\n"),
        ];
        assert_eq!(of(&files), Some(4 * GIB));
        files.push(("/sys/fs/cgroup/shop/api/worker/memory.high", "2147483648\n"));
        assert_eq!(of(&files), Some(2 * GIB));
    }

    #[test]
    fn only_a_limit_that_kills_is_hard() {
        let hard = |swap: &str, settings: &[(&str, &str)]| {
            hard_limit_of_group(&|path: &Path| match path.to_str()? {
                "/proc/meminfo" => Some(format!("{}SwapTotal: {swap} kB\n", MACHINE.1)),
                "/proc/self/mountinfo" => Some("30 23 0:26 / /g rw - cgroup2 cgroup2 rw".into()),
                "/proc/self/cgroup" => Some("0::/".into()),
                path => settings.iter().find(|it| it.0 == path).map(|it| it.1.to_owned()),
            })
        };
        let limit = ("/g/memory.max", "4096");
        assert_eq!(hard("0", &[("/g/memory.high", "4096")]), None);
        assert_eq!(hard("0", &[("/g/memory.max", "99999999999")]), None);
        assert_eq!(hard("0", &[limit]), Some(4096));
        assert_eq!(hard("8", &[limit]), Some(12 << 10));
        assert_eq!(hard("8", &[limit, ("/g/memory.swap.max", "0")]), Some(4096));
    }

    #[test]
    fn the_first_version_counts_too() {
        let mounts = "
32 23 0:29 / /sys/fs/cgroup rw - tmpfs tmpfs rw,mode=755
35 32 0:32 / /sys/fs/cgroup/cpu rw - cgroup cgroup rw,cpu
36 32 0:33 / /sys/fs/cgroup/my\\040memory rw - cgroup cgroup rw,hugetlb,memory
42 32 0:39 / /sys/fs/cgroup/unified rw - cgroup2 cgroup2 rw
";
        let groups = "5:cpu:/busy\n4:hugetlb,memory:/a/b\n0::/\n";
        let none = "9223372036854771712\n";
        let files = [
            MACHINE,
            ("/proc/self/mountinfo", mounts),
            ("/proc/self/cgroup", groups),
            ("/sys/fs/cgroup/my memory/a/b/memory.limit_in_bytes", none),
            ("/sys/fs/cgroup/my memory/a/memory.limit_in_bytes", "3221225472\n"),
            ("/sys/fs/cgroup/my memory/memory.limit_in_bytes", none),
        ];
        assert_eq!(of(&files), Some(3 * GIB));
    }

    /// A container sees either the machine's group names, with its own group as the root, or names
    /// of its own.
    #[test]
    fn a_container_finds_its_own_limit() {
        for (root, group) in
            [("/docker/12ab", "/docker/12ab"), ("/", "/../../elsewhere"), ("/docker/12ab", "/")]
        {
            let mounts = format!("30 23 0:26 {root} /sys/fs/cgroup ro - cgroup2 cgroup rw\n");
            let groups = format!("0::{group}\n");
            let files = [
                MACHINE,
                ("/proc/self/mountinfo", &mounts),
                ("/proc/self/cgroup", &groups),
                ("/sys/fs/cgroup/memory.max", "536870912\n"),
            ];
            assert_eq!(of(&files), Some(GIB / 2), "{root} {group}");
        }
    }
}
