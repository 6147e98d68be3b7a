//! The stamp of a file's last commit. A *joint* commit is one that wrote another file too, or read
//! one without its write lock.
//!
//! | bits | |
//! | --- | --- |
//! | 48 to 63 | how many joint commits there were; it wraps around |
//! | 40 to 47 | written as 0, because other values can make release 0.2.0-2 refuse a commit |
//! | 0 to 39 | random |

pub(crate) fn joint_commits(stamp: u64) -> u64 {
    stamp >> 48
}

/// The stamp after a commit. It is never zero.
pub(crate) fn next(before: u64, random: u64, is_joint: bool) -> u64 {
    let count = joint_commits(before) + u64::from(is_joint);
    count << 48 | (random >> 24).max(1)
}
