//! Limits that several layers share: parameters, commits, the member list and the wire format.

use std::time::Duration;

/// The most nodes a cluster can list.
pub const NODES_MAX: usize = 32;

/// The most node ids that a cluster can assign in its lifetime.
pub const NODE_IDS_MAX: usize = 1024;

/// The greatest sum of ranks.
pub const RANK_TOTAL_MAX: u64 = u32::MAX as u64;

/// The largest window, bytes: it still fits a frame with the largest transaction added.
pub const WINDOW_BYTES_MAX: u64 = 16 << 20;

/// The longest write set, bytes: with the greatest window, or with the longest read set it may
/// travel with, it fits a frame.
pub const WRITE_SET_BYTES_MAX: usize = 64 << 20;

/// The longest time limit: practically unlimited, and deadlines do not overflow.
pub const LIMIT_MAX: Duration = Duration::from_secs(86_400 * 365);

/// The longest content that a node writes to its arbiter's register, bytes.
pub const REGISTER_BYTES_MAX: usize = 256;
