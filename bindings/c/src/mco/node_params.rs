//! Turns `mco_cluster_params_t` into the library's parameters, as Python's `exdb` does.

use std::ffi::{c_int, c_void};

use quorate::{ClusterNodeParams, ClusterParams};

use super::cluster::Notify;
use super::codes::{E_CLUSTER_INVALID_PARAMETER, refused};
use super::opening::text_in;
use crate::results::Answer;

const NODES_MAX: u16 = 32;
const EARLY_DATA_SEND: u32 = 1;
const DEBUG_OUTPUT: u32 = 2;
const DAY_MS: u32 = 86_400_000;

/// `mco_cluster_node_params_t`.
#[repr(C)]
struct Listed {
    addr: [u8; 256],
    qrank: u32,
}

#[repr(C)]
pub(super) struct NodeParams {
    nodes: *const Listed,
    n_nodes: u16,
    node_id: u16,
    conn_pool_factor: u16,
    sync_msg_objects: u32,
    sync_msg_size: u32,
    check_quorum_func: Option<extern "C" fn(*mut u16, u16, *mut c_void) -> c_int>,
    check_quorum_param: *mut c_void,
    notifying_callback: Option<Notify>,
    notifying_context: *mut c_void,
    bsize: u32,
    length: u32,
    timeout: u32,
    cl_sndbuf: u32,
    cl_rcvbuf: u32,
    mode_mask: u32,
    so_sndbuf: u32,
    so_rcvbuf: u32,
    connect_timeout: u32,
    connect_interval: u32,
    keepalive_time: u32,
    keepalive_probes: u32,
    socket_domain: c_int,
    compression_level: c_int,
    ssl_params: *const c_void,
}

#[derive(Clone)]
pub(super) struct Settings {
    pub(super) params: ClusterParams,
    /// With its context.
    pub(super) notify: Option<(Notify, usize)>,
}

/// The nearest value in the library's range. 0 leaves the choice to the library.
fn fitted<T: From<u32>>(name: &str, asked: u32, least: u32, most: u32) -> Option<T> {
    let used = (asked != 0).then(|| asked.clamp(least, most))?;
    if used != asked {
        tracing::warn!("{name} is {asked}, outside {least} to {most}; {used} is used");
    }
    Some(used.into())
}

impl NodeParams {
    pub(super) fn settings(&self) -> Answer<Settings> {
        let wrong = |text| Err(refused(E_CLUSTER_INVALID_PARAMETER, text));
        if self.nodes.is_null() || !(1..=NODES_MAX).contains(&self.n_nodes) {
            return wrong("`nodes` and `n_nodes` must list 1 to MCO_MAX_CLUSTER_SIZE nodes");
        }
        if self.mode_mask & !(EARLY_DATA_SEND | DEBUG_OUTPUT) != 0 {
            return wrong("mode_mask has a bit that mcocluster.h does not define");
        }
        if !self.ssl_params.is_null() {
            let failure = refused(E_CLUSTER_INVALID_PARAMETER, "ssl_params is not supported");
            return Err(failure.advise("Set the TLS files in QUORATE_OPTIONS"));
        }
        // SAFETY: only C makes this struct, under the rules.
        let node = |at: u16| unsafe {
            let node = self.nodes.add(at.into());
            Ok(ClusterNodeParams::new(text_in(&raw const (*node).addr, "addr")?)
                .with_qrank((*node).qrank))
        };
        let mut nodes = (0..self.n_nodes).map(node).collect::<Answer<Vec<_>>>()?;
        // For the vendor a callback replaces the ranks, so programs with one need not give any.
        if self.check_quorum_func.is_some() && nodes.iter().all(|node| node.qrank == 0) {
            nodes.iter_mut().for_each(|node| node.qrank = 1);
        }
        let mut params = ClusterParams::new(self.node_id.into(), nodes);
        self.set_numbers(&mut params);
        if let Some(check) = self.check_quorum_func {
            let (limit, context) =
                (params.quorum_callback_limit_ms, self.check_quorum_param as usize);
            params = params.with_quorum_callback(limit, move |nodes| {
                let mut ids: Vec<_> = nodes.iter().map(|node| node.node_id.0 as u16).collect();
                check(ids.as_mut_ptr(), ids.len() as u16, context as *mut c_void) != 0
            });
        }
        Ok(Settings {
            params,
            notify: self.notifying_callback.zip(Some(self.notifying_context as usize)),
        })
    }

    fn set_numbers(&self, to: &mut ClusterParams) {
        macro_rules! fit {
            ($($from:ident => $to:ident, $least:expr, $most:expr;)*) => {$(
                let used = fitted(stringify!($from), self.$from.into(), $least, $most);
                to.$to = used.unwrap_or(to.$to);
            )*};
        }
        let usual_send_bytes = to.cluster_send_buf_bytes;
        fit! {
            conn_pool_factor => conn_pool_factor, 1, 100;
            sync_msg_objects => sync_msg_objects, 1, 1 << 24;
            sync_msg_size => sync_msg_size_bytes, 1 << 10, 64 << 20;
            cl_sndbuf => cluster_send_buf_bytes, 1, u32::MAX;
            cl_rcvbuf => cluster_recv_buf_bytes, 4 << 10, 1 << 30;
            bsize => window_bytes, 1, 16 << 20;
            length => window_transactions, 1, 1 << 16;
            timeout => window_timeout_ms, 1, 10_000;
            connect_timeout => connect_timeout_ms, 1, DAY_MS;
            connect_interval => connect_interval_ms, 1, DAY_MS;
            keepalive_time => keep_alive_time_s, 1, DAY_MS / 1000;
            keepalive_probes => keep_alive_probes, 1, 127;
        }
        to.socket_send_buf_bytes = fitted("so_sndbuf", self.so_sndbuf, 1 << 10, 1 << 30);
        to.socket_recv_buf_bytes = fitted("so_rcvbuf", self.so_rcvbuf, 1 << 10, 1 << 30);
        to.compression_from_bytes = (self.compression_level > 0).then_some(4096);
        to.debug_output = self.mode_mask & DEBUG_OUTPUT != 0;
        // Here the size is a limit, and takes no memory until data waits.
        let least = (8 * to.window_bytes.max(to.sync_msg_size_bytes)).max(1 << 16);
        if to.cluster_send_buf_bytes < least {
            to.cluster_send_buf_bytes = least.max(usual_send_bytes);
        }
    }
}
