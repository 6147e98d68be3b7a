//! The port of the status page and the metrics: its settings, and its start.

use quorate::Database;
use quorate_coordination::ensemble::{Endpoint, wrong_value};
use quorate_monitor::{Monitor, MonitorOptions};
use tracing::{info, warn};

use super::failure::{Failure, refuse};
use super::ports;
use super::properties::Properties;

#[derive(Clone, Debug)]
pub(super) struct StatusPort {
    pub(super) address: String,
    pub(super) options: MonitorOptions,
}

impl StatusPort {
    pub(super) fn new(from: &Properties) -> Result<Option<Self>, Failure> {
        let mut options = MonitorOptions::default();
        options.host_names = from.list("quorate.statusHosts");
        // A server with TLS for its clients can open this port without opening their plain one.
        options.insecure =
            from.is_on("quorate.statusInsecure")? || from.is_on("quorate.insecure")?;
        let Some(address) = from.text("quorate.statusAddress") else { return Ok(None) };
        let Some(endpoint) = Endpoint::parse(address) else {
            let wanted = "HOST:PORT, such as 127.0.0.1:9464";
            return wrong_value("quorate.statusAddress", address, wanted);
        };
        if !options.insecure && !ports::is_loopback("status port", &endpoint)? {
            return refuse(format!(
                "other machines could reach the status port {endpoint}, which has no TLS; use a \
                 loopback address, or quorate.statusInsecure=true if the network is trusted"
            ));
        }
        Ok(Some(Self { address: endpoint.to_string(), options }))
    }

    /// A port that cannot be opened must not keep the server from its clients.
    pub(super) fn serve(&self, database: &Database) -> Option<Monitor> {
        quorate_monitor::serve(database, &self.address, self.options.clone())
            .inspect(|monitor| info!("the status page is at http://{}/", monitor.address()))
            .inspect_err(|error| warn!(%error, "the status page stays off"))
            .ok()
    }
}
