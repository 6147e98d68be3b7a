//! The settings of the status port, and of ZooKeeper's port for Prometheus.

use std::fs;

use quorate_coordination::AdminOptions;
use quorate_coordination::ensemble::{Endpoint, ServerSpec, WILDCARD, wrong_value};
use quorate_monitor::MonitorOptions;
use tracing::warn;

use super::failure::{Failure, refuse};
use super::ports;
use super::properties::Properties;

#[derive(Clone, Debug)]
pub(super) struct StatusPort {
    pub(super) address: String,
    pub(super) options: MonitorOptions,
}

#[derive(Clone, Debug)]
pub(super) struct MetricsPort {
    pub(super) at: AdminOptions,
    pub(super) is_insecure: bool,
}

impl StatusPort {
    pub(super) fn new(from: &Properties) -> Result<Option<Self>, Failure> {
        let mut options = MonitorOptions::default();
        options.host_names = from.list("quorate.statusHosts");
        options.insecure = is_insecure(from)?;
        let Some(address) = from.text("quorate.statusAddress") else { return Ok(None) };
        let Some(endpoint) = Endpoint::parse(address) else {
            let wanted = "HOST:PORT, such as 127.0.0.1:9464";
            return wrong_value("quorate.statusAddress", address, wanted);
        };
        if !options.insecure && !ports::is_loopback("status port", &endpoint)? {
            return refuse(format!(
                "the status port {endpoint} has no TLS and would be reachable from other machines. \
                 Use a loopback address, or set quorate.statusInsecure=true if the network is \
                 trusted"
            ));
        }
        Ok(Some(Self { address: endpoint.to_string(), options }))
    }
}

impl MetricsPort {
    /// A port that cannot be given safely is only a warning, since earlier releases started with
    /// these settings.
    pub(super) fn new(
        from: &Properties,
        own: Option<&ServerSpec>,
    ) -> Result<Option<Self>, Failure> {
        let class = from.text("metricsProvider.className");
        let is_named = class.map(|class| class.ends_with(".PrometheusMetricsProvider"));
        if !is_named.unwrap_or_else(|| from.text("metricsProvider.httpPort").is_some()) {
            return Ok(None);
        }
        let stays_off = |why: &str| {
            warn!("the metrics port is disabled: {}", quorate::printable(why));
            Ok(None)
        };
        let port = match from.number("metricsProvider.httpPort", 0..=u16::MAX) {
            Ok(port) => port.unwrap_or(7000),
            Err(failure) => return stays_off(&failure.to_string()),
        };
        let endpoint =
            Endpoint::new(from.text("metricsProvider.httpHost").unwrap_or(WILDCARD), port);
        let is_insecure = is_insecure(from)?;
        let is_loopback = || ports::is_loopback("metrics port", &endpoint).unwrap_or(false);
        if !is_insecure && !is_loopback() {
            let remedy = "To open it to a trusted network, set quorate.statusInsecure=true";
            if !endpoint.is_wildcard() {
                return stays_off(&format!("{endpoint} is not a loopback address. {remedy}"));
            }
            warn!("the metrics port {port} has no TLS, so it listens on loopback only. {remedy}");
        }
        let mut at = AdminOptions::new(endpoint.listen_addresses(is_insecure).swap_remove(0));
        // Prometheus asks by the name of the server's line, or by that of its machine.
        let machine = fs::read_to_string("/proc/sys/kernel/hostname").ok();
        at.host_names =
            [from.list("quorate.statusHosts"), from.list("quorate.adminHosts")].concat();
        at.host_names.extend(own.map(|own| own.peer.host.clone()));
        at.host_names.extend(machine.map(|name| name.trim().to_owned()));
        Ok(Some(Self { at, is_insecure }))
    }
}

/// A server with TLS for its clients can open these ports without opening their plain one.
fn is_insecure(from: &Properties) -> Result<bool, Failure> {
    Ok(from.is_on("quorate.statusInsecure")? || from.is_on("quorate.insecure")?)
}
