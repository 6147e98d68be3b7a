//! The stamp of a file's last commit. Its low 40 bits are random. The others describe the *joint*
//! commits, which wrote another file too, or read one without its turn:
//!
//! | bits | |
//! | --- | --- |
//! | 48 to 63 | how many there were; it wraps around |
//! | 40 to 47 | a hash of the name of the file that the last one read in that way, or 0 |
//!
//! A commit fails if the last joint commit to a file that it read has itself read a file that it
//! writes. Any other change of a file that was only read gives a warning, since released programs
//! do not expect to fail then.

use std::collections::BTreeSet;

/// The hash for several files.
const SEVERAL: u8 = 255;

pub(crate) fn joint_commits(stamp: u64) -> u64 {
    stamp >> 48
}

/// The stamp after a commit that has `read` these files without their turn. It is never zero.
pub(crate) fn next(before: u64, random: u64, is_joint: bool, read: &BTreeSet<String>) -> u64 {
    let hash = match read.first() {
        None if is_joint => 0,
        None => last_read(before),
        Some(name) if read.len() == 1 => hash(name),
        Some(_) => SEVERAL,
    };
    let count = joint_commits(before) + u64::from(is_joint);
    count << 48 | u64::from(hash) << 40 | (random >> 24).max(1)
}

/// True if a commit between the two stamps seems to have read the file `name`.
pub(crate) fn has_read(seen: u64, newest: u64, name: &str) -> bool {
    joint_commits(seen) != joint_commits(newest)
        && [SEVERAL, hash(name)].contains(&last_read(newest))
}

fn last_read(stamp: u64) -> u8 {
    (stamp >> 40) as u8
}

/// From 1 to 251. It is stored, so it must never change.
fn hash(name: &str) -> u8 {
    name.bytes().fold(0, |sum, byte| (sum * 31 + u32::from(byte)) % 251) as u8 + 1
}
