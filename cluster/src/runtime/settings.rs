//! Translates the cluster's parameters into settings for the transport, the clients and the
//! replica.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use quorate_consensus::{Identity, Incarnation, NodeId, Ticks};
use tracing::warn;

use super::Birth;
use super::shared::{Limits, Shared};
use crate::epoch::Epoch;
use crate::params::{Checked, ClusterNodeParams, ClusterParams};
use crate::replica::{ReplicaSettings, origin_of};
use crate::storage::Past;
use crate::transport::{
    SocketOptions, Told, Transport, TransportSettings, Waker, possible_keep_alive,
};
use crate::wire::Card;

/// The largest payload of an entry, bytes: the greatest window and the greatest write set.
const ENTRY_BYTES_MAX: usize = 96 << 20;

/// Appends per follower that may be under way.
const APPENDS_IN_FLIGHT: usize = 64;

/// Binds the node's address.
pub(crate) fn bind(checked: &Checked, birth: Birth) -> std::io::Result<(Transport, Arc<Waker>)> {
    Transport::bind(transport_settings(checked, birth))
}

/// Creates the commit path. The engine's database needs it, and the [`Runtime`](super::Runtime)
/// needs that database.
pub(crate) fn commit_path(
    checked: &Checked,
    max_connections: u32,
    birth: Birth,
    waker: Arc<Waker>,
) -> Arc<Shared> {
    let params = checked.params();
    let origin = origin_of(identity(params, birth), birth.run);
    if let Some(danger) = checked.danger() {
        warn!(node = params.node_id, "opened with `insecure`: {danger}");
    }
    let share = u64::from(max_connections) * u64::from(params.conn_pool_factor);
    let limits = Limits {
        in_flight: u32::try_from(share.div_ceil(100)).unwrap_or(u32::MAX).max(1),
        wait: Duration::from_millis(params.commit_limit_ms),
    };
    let shared = Shared::new(origin, waker, limits, checked.nodes());
    shared.is_served.store(!params.has_program, Ordering::Relaxed);
    shared
}

fn identity(params: &ClusterParams, birth: Birth) -> Identity {
    Identity { node: NodeId(params.node_id), incarnation: Incarnation(birth.incarnation) }
}

fn transport_settings(checked: &Checked, birth: Birth) -> TransportSettings {
    let params = checked.params();
    let card = Card {
        identity: identity(params, birth),
        nonce: birth.nonce,
        cluster_id: 0,
        epoch: Epoch::default(),
        node_count: params.nodes.len() as u32,
    };
    let silence_ms = silence_ms(params);
    let size = |bytes: u64| usize::try_from(bytes).unwrap_or(usize::MAX);
    let options = SocketOptions {
        send_buffer_bytes: params.socket_send_buf_bytes.map(size),
        recv_buffer_bytes: params.socket_recv_buf_bytes.map(size),
        keep_alive: possible_keep_alive(params.keep_alive_time_s),
        keep_alive_probes: params.keep_alive_probes,
        user_timeout: Duration::from_millis(silence_ms),
        told: Told::default(),
    };
    TransportSettings {
        card,
        addresses: checked.addresses().to_vec(),
        other_addresses: checked.other_addresses(),
        listen: checked.listen().cloned(),
        options,
        takes_all_users: params.insecure
            || checked.tls().is_some()
            || checked.secrets().are_demanded(),
        tls: checked.tls().cloned(),
        secrets: checked.secrets().clone(),
        connect_interval_ms: params.connect_interval_ms,
        silence_ms,
        ping_ms: 4 * params.heartbeat_ms.min(silence_ms / 16),
        alive_ms: params.election_timeout_ms,
        send_limit_bytes: size(params.cluster_send_buf_bytes),
        send_burst_bytes: size(params.send_burst_bytes()),
        iteration_bytes: size(params.cluster_recv_buf_bytes),
        compress_from_bytes: params.compression_from_bytes.map(size),
        traces_messages: params.debug_output,
        random: birth.random,
    }
}

/// The silence after which a link counts as broken. It is long enough that a busy node is not taken
/// for dead: the replica's own timers detect a lost leader, and this only finds half-open
/// connections.
fn silence_ms(params: &ClusterParams) -> Ticks {
    (10 * params.election_timeout_ms).max(3_000).max(params.link_silence_ms)
}

/// The replica's settings.
pub(super) fn replica_settings(
    checked: &Checked,
    identity: Identity,
    run: u32,
    past: Option<Past>,
) -> ReplicaSettings {
    let params = checked.params();
    let known = |node: &ClusterNodeParams| {
        if node.is_removed() { String::new() } else { node.addr.clone() }
    };
    let size = |bytes: u64| usize::try_from(bytes).unwrap_or(usize::MAX);
    let append_bytes = size(params.window_bytes).max(1 << 20);
    let send_buf = size(params.cluster_send_buf_bytes);
    let core = quorate_consensus::Settings {
        election_timeout: params.election_timeout_ms,
        heartbeat_interval: params.heartbeat_ms,
        max_append_bytes: append_bytes,
        max_in_flight: (send_buf / 2 / append_bytes).clamp(1, APPENDS_IN_FLIGHT),
        max_entry_bytes: ENTRY_BYTES_MAX,
        max_unstored_bytes: size(params.log_keep_bytes),
        ..quorate_consensus::Settings::default()
    };
    ReplicaSettings {
        identity,
        run,
        is_durable: past.is_some(),
        may_form: past != Some(Past::Lost),
        has_program: params.has_program,
        takes_leases: params.read_leases,
        ranks: params.nodes.iter().map(|node| node.qrank).collect(),
        addresses: params.nodes.iter().map(known).collect(),
        core,
        window_bytes: size(params.window_bytes),
        window_transactions: params.window_transactions,
        window_timeout_ms: params.window_timeout_ms,
        commit_limit_ms: params.commit_limit_ms,
        silence_ms: silence_ms(params),
        stop_limit_ms: params.stop_limit_ms,
        departed_after_ms: params.departed_after_ms,
        accept_loss_after_ms: params.accept_loss_after_ms,
        image_piece_bytes: size(params.sync_msg_size_bytes),
        image_piece_objects: params.sync_msg_objects as usize,
        image_rate_bytes_per_s: params.sync_rate_bytes_per_s,
        log_keep_bytes: size(params.log_keep_bytes),
        #[cfg(feature = "planted-bugs")]
        bug: None,
    }
}

/// The replica's own tests show the effect of each setting.
#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use super::*;

    fn settings(params: &ClusterParams) -> ReplicaSettings {
        let identity = Identity::new(params.node_id, 7);
        replica_settings(&params.validate().unwrap(), identity, 0, None)
    }

    #[test]
    fn each_parameter_arrives_at_the_replica_under_its_own_name() {
        let nodes = vec![ClusterNodeParams::new("localhost:1").with_qrank(5)];
        let mut params = ClusterParams::new(0, nodes)
            .with_window(2_000, 3, 4)
            .with_election(500, 60)
            .with_commit_limit(7_000)
            .with_stop(8_000, 9_000)
            .with_sync_msg_size(10_000)
            .with_sync_msg_objects(11)
            .with_sync_rate(12)
            .with_log_keep(13);
        let first = settings(&params);
        assert_eq!(
            (first.window_bytes, first.window_transactions, first.window_timeout_ms),
            (2_000, 3, 4)
        );
        assert_eq!((first.core.election_timeout, first.core.heartbeat_interval), (500, 60));
        assert_eq!(first.silence_ms, 5_000, "ten election timeouts");
        assert_eq!((first.commit_limit_ms, first.stop_limit_ms), (7_000, 8_000));
        assert_eq!(first.departed_after_ms, 9_000);
        assert_eq!((first.image_piece_bytes, first.image_piece_objects), (10_000, 11));
        assert_eq!((first.image_rate_bytes_per_s, first.log_keep_bytes), (12, 13));
        assert_eq!((first.ranks, first.addresses), (vec![5], vec!["localhost:1".to_string()]));
        // A leader sends a follower at most half of the send buffer at once.
        for (send_buf_bytes, in_flight) in [(8 << 20, 4), (32 << 20, 16), (1 << 30, 64)] {
            params = params.with_cluster_buffers(send_buf_bytes, 1 << 20);
            assert_eq!(settings(&params).core.max_in_flight, in_flight);
        }
    }

    #[test]
    fn a_small_container_lowers_the_defaults_and_keeps_given_values() {
        let within = |mebibytes: u64| {
            let budget = quorate_engine::MemoryBudget::of(mebibytes << 20);
            ClusterParams::within(budget, 0, vec![ClusterNodeParams::new("localhost:1")])
        };
        let sizes = |params: &ClusterParams| {
            let settings = settings(params);
            let burst = params.send_burst_bytes() >> 20;
            (settings.log_keep_bytes >> 20, settings.core.max_in_flight, burst)
        };
        assert_eq!(sizes(&within(4096)), (64, 32, 64));
        assert_eq!(sizes(&within(256)), (16, 8, 64));
        let given = within(256).with_log_keep(64 << 20).with_cluster_buffers(32 << 20, 4096);
        assert_eq!(sizes(&given), (64, 16, 32));
        assert_eq!(sizes(&within(256).with_window(8 << 20, 100, 0)), (16, 1, 64));
    }

    #[test]
    fn a_removed_node_has_no_address() {
        let nodes = |first| vec![first, ClusterNodeParams::new("localhost:1")];
        let lacking = settings(&ClusterParams::new(1, nodes(ClusterNodeParams::removed())));
        assert_eq!(lacking.addresses, ["", "localhost:1"]);
    }
}
