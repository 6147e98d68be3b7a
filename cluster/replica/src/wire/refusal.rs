//! A refused handshake, as the node that refused it records it.

use super::{Card, Hello};
use crate::error::RejectReason;

/// Converts a refusal for the caller, which describes this node, into the reason to record here,
/// which describes the caller.
pub fn seen_from_here(told: RejectReason, hello: &Hello) -> RejectReason {
    let Card { cluster_id, epoch, node_count, .. } = hello.card;
    match told {
        RejectReason::VersionUnsupported { .. } => {
            RejectReason::VersionUnsupported { min: hello.version_min, max: hello.version_max }
        }
        RejectReason::OtherCluster { .. } => RejectReason::OtherCluster { cluster_id },
        RejectReason::OtherEpoch { .. } => RejectReason::OtherEpoch { epoch },
        RejectReason::ForkedEpoch { .. } => RejectReason::ForkedEpoch { epoch },
        // The caller's own list includes the caller, so the two lists differ.
        RejectReason::UnknownNode { .. } | RejectReason::NodesDiffer { .. } => {
            RejectReason::NodesDiffer { nodes: node_count }
        }
        // These are the same from both sides.
        RejectReason::DuplicateNode
        | RejectReason::WrongNode { .. }
        | RejectReason::SelfConnection
        | RejectReason::WrongDirection
        | RejectReason::Removed
        | RejectReason::OtherDictionary { .. } // detected after the handshake
        | RejectReason::OtherCertificate
        | RejectReason::NoOperator
        | RejectReason::Denied(_)
        | RejectReason::Revoked
        | RejectReason::NoSecret
        | RejectReason::NoTls // detected before the handshake
        | RejectReason::ShuttingDown
        | RejectReason::Starting
        | RejectReason::TooManyConnections { .. } => told,
    }
}

#[cfg(test)]
mod tests {
    use quorate_consensus::{Identity, NodeId};

    use super::*;
    use crate::epoch::Epoch;
    use crate::replica::Channel;

    #[test]
    fn the_recorded_reason_of_a_refusal_describes_the_caller() {
        let epoch = |counter| Epoch { counter, bits: 0 };
        let card = Card {
            identity: Identity::new(1, 2),
            nonce: 3,
            cluster_id: 4,
            epoch: epoch(5),
            node_count: 7,
        };
        let mut hello = Hello::new(card, NodeId(0), Channel::Control);
        (hello.version_min, hello.version_max) = (8, 9);
        let differ = RejectReason::NodesDiffer { nodes: 7 };
        let wrong = RejectReason::WrongNode { node: NodeId(0) };
        let cases = [
            (
                RejectReason::VersionUnsupported { min: 100, max: 100 },
                RejectReason::VersionUnsupported { min: 8, max: 9 },
            ),
            (
                RejectReason::OtherCluster { cluster_id: 100 },
                RejectReason::OtherCluster { cluster_id: 4 },
            ),
            (
                RejectReason::OtherEpoch { epoch: epoch(100) },
                RejectReason::OtherEpoch { epoch: epoch(5) },
            ),
            (RejectReason::NodesDiffer { nodes: 100 }, differ),
            (RejectReason::UnknownNode { nodes: 100 }, differ),
            (wrong, wrong),
            (RejectReason::DuplicateNode, RejectReason::DuplicateNode),
        ];
        for (told, seen) in cases {
            assert_eq!(seen_from_here(told, &hello), seen);
        }
    }
}
