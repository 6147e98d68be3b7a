//! Limits that parameters, the roster and the wire format share.

/// The most nodes a cluster can list.
pub const NODES_MAX: usize = 32;

/// Ids that can be given out in the life of a cluster.
pub const NODE_IDS_MAX: usize = 1024;

/// The greatest sum of ranks.
pub const RANK_TOTAL_MAX: u64 = u32::MAX as u64;

/// The greatest window: with the greatest transaction on top it still fits a frame.
pub(crate) const WINDOW_BYTES_MAX: u64 = 16 << 20;
