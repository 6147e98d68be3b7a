//! Does a frame belong to the connection it arrived on?
//!
//! Bytes of an earlier connection can turn up on a later one between the same nodes (a proxy, a
//! reused port), and so can those of another cluster. Their checksums are right; only the stamp in
//! each frame's header gives them away.

use thiserror::Error;

use super::frame::Stamp;

/// Why a whole frame is refused. The connection cannot be trusted any further and is closed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Error)]
#[non_exhaustive]
pub enum Misplaced {
    /// The frame's connection epoch is not the one agreed in the handshake.
    #[error("received a frame of another connection")]
    OtherConnection,
    /// Both sides belong to a cluster by now, but the clusters or their epochs differ.
    #[error("received a frame of another cluster")]
    OtherCluster,
}

impl Stamp {
    /// Checks the stamp of a received frame. `ours` is this side's stamp for the same connection.
    /// Clusters are compared only once the connection is `open`: the handshake compares them
    /// itself, and answers with a reason.
    ///
    /// # Errors
    ///
    /// [`Misplaced`]: the frame must not be processed.
    pub fn check(self, ours: Stamp, open: bool) -> Result<(), Misplaced> {
        if self.connection_epoch != ours.connection_epoch {
            return Err(Misplaced::OtherConnection);
        }
        let both = self.cluster_id != 0 && ours.cluster_id != 0;
        let same = self.cluster_id == ours.cluster_id && self.epoch == ours.epoch;
        if open && both && !same { Err(Misplaced::OtherCluster) } else { Ok(()) }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::epoch::Epoch;

    #[test]
    fn a_frame_must_match_the_connection_and_the_cluster() {
        let epoch = Epoch { counter: 1, bits: 2 };
        let ours = Stamp { cluster_id: 3, epoch, connection_epoch: 4 };
        assert_eq!(ours.check(ours, true), Ok(()));
        let old = Stamp { connection_epoch: 5, ..ours };
        assert_eq!(old.check(ours, true), Err(Misplaced::OtherConnection));
        assert_eq!(old.check(ours, false), Err(Misplaced::OtherConnection));
        let others = [
            Stamp { cluster_id: 9, ..ours },
            Stamp { epoch: Epoch { counter: 2, bits: 2 }, ..ours },
            Stamp { epoch: Epoch { counter: 1, bits: 3 }, ..ours },
        ];
        for other in others {
            assert_eq!(other.check(ours, true), Err(Misplaced::OtherCluster));
            assert_eq!(other.check(ours, false), Ok(()));
        }
        // A node without a cluster matches any cluster.
        let none = Stamp { cluster_id: 0, epoch: Epoch::default(), connection_epoch: 4 };
        assert_eq!(none.check(ours, true), Ok(()));
        assert_eq!(ours.check(none, true), Ok(()));
    }
}
