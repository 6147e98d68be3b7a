//! Systems that promise no more memory than they have count the writable memory, in all programs.
//! So does the limit that is set here, which is the whole process's: this test has a program of its
//! own.
#![cfg(target_os = "linux")]
#![allow(clippy::unwrap_used)]

use std::fs;

use nix::sys::resource::{Resource, getrlimit, setrlimit};
use quorate_store::{Region, opened_bytes};

const MIB: u64 = 1 << 20;

/// The memory that the system counts, bytes.
fn promised() -> u64 {
    let status = fs::read_to_string("/proc/self/status").unwrap();
    let line = status.lines().find_map(|line| line.strip_prefix("VmData:")).unwrap();
    line.trim().trim_end_matches(" kB").parse::<u64>().unwrap() << 10
}

/// Puts records of a MiB in until there is no room; gives how many.
fn fill(region: &mut Region, from: u64, most: u64) -> u64 {
    let record = vec![7; MIB as usize];
    for id in from..from + most {
        if !region.ensure(&[(0, 1)], MIB) {
            return id - from;
        }
        region.put_record(0, id, 1, &record);
    }
    most
}

#[test]
fn only_used_memory_is_requested_from_the_system() {
    let before = promised();
    let mut region = Region::new(&[vec![]], 4096 * MIB, 7).unwrap();
    assert!(promised() < before + 16 * MIB, "reserved addresses count as memory");
    assert_eq!(fill(&mut region, 1, 128), 128);
    let used = promised() - before;
    assert!((128 * MIB..256 * MIB).contains(&used), "{used} bytes for 128 MiB");
    assert!((128 * MIB..256 * MIB).contains(&opened_bytes()));
    assert!(!region.ensure(&[(0, 1)], 1 << 40));
    assert_eq!(promised() - before, used, "nothing is taken for what is refused");

    let (soft, hard) = getrlimit(Resource::RLIMIT_DATA).unwrap();
    setrlimit(Resource::RLIMIT_DATA, promised() + 128 * MIB, hard).unwrap();
    let more = fill(&mut region, 129, 1000);
    assert!((32..160).contains(&more), "{more} MiB more");
    let rest = vec![1_u8; 3 * MIB as usize]; // the rest of the program goes on
    assert_eq!(region.reader().record(0, 128 + more).unwrap().image.len(), rest.len() / 3);
    setrlimit(Resource::RLIMIT_DATA, soft, hard).unwrap();
    assert_eq!(fill(&mut region, 129 + more, 128), 128, "the system has memory again");
    drop(region);
    assert_eq!(opened_bytes(), 0);
}
