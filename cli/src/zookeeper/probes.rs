//! All that supervisors and monitoring ask, from the start of the process to its end: the status
//! port, the AdminServer, the port for Prometheus, and systemd's readiness.
//!
//! A port that cannot be opened is only a warning: servers on one machine often share the admin
//! port, and ZooKeeper starts all the same.

use std::cell::RefCell;
use std::thread;
use std::time::{Duration, Instant};

use quorate::{Database, Progress, printable};
use quorate_coordination::{ReportPort, Server};
use quorate_monitor::Monitor;
use tracing::{info, warn};

use super::failure::Failure;
use super::settings::Settings;
use super::stop::{POLL, Stop};
use crate::daemon::notify;

/// The time between two warnings about a missing address.
const WARNING_INTERVAL: Duration = Duration::from_secs(10);

#[derive(Default)]
pub(super) struct Probes {
    pub(super) progress: Progress,
    status: Option<Monitor>,
    admin: Option<ReportPort>,
    metrics: Option<ReportPort>,
    /// The last reason to wait.
    reason: RefCell<String>,
}

impl Probes {
    /// Opens the ports, and waits until the machine has the addresses of the client ports. A port
    /// that has failed is then tried again, since it often has the same address.
    pub(super) fn open(
        settings: &Settings,
        client_ports: &[String],
        stop: &Stop,
    ) -> Result<Self, Failure> {
        let mut probes = Self::default();
        let failures = probes.open_missing(settings);
        let has_waited = client_ports.iter().try_fold(false, |has_waited, address| {
            Ok::<_, Failure>(probes.await_address(address, "", stop)? || has_waited)
        })?;
        let failures = if has_waited { probes.open_missing(settings) } else { failures };
        failures.iter().for_each(|failure| warn!("{}", printable(failure)));
        Ok(probes)
    }

    /// Opens the ports that are still closed, and returns the reasons for those that stay so.
    pub(super) fn open_missing(&mut self, settings: &Settings) -> Vec<String> {
        let (mut failures, mut options) = (Vec::new(), settings.server.clone());
        if let Some(port) = settings.status_port.as_ref().filter(|_| self.status.is_none()) {
            match quorate_monitor::open(&port.address, port.options.clone()) {
                Ok(monitor) => {
                    info!("the status page is at http://{}/", monitor.address());
                    monitor.follow(&self.progress);
                    self.status = Some(monitor);
                }
                Err(error) => failures.push(format!("the status page is disabled: {error}")),
            }
        }
        if let Some(at) = settings.ports.admin.as_ref().filter(|_| self.admin.is_none()) {
            let failed = |error| failures.push(format!("the AdminServer is disabled: {error}"));
            self.admin = ReportPort::admin(at, &options).map_err(failed).ok();
        }
        if let Some(port) = settings.metrics_port.as_ref().filter(|_| self.metrics.is_none()) {
            options.insecure = port.is_insecure;
            let failed = |error| failures.push(format!("the metrics port is disabled: {error}"));
            self.metrics = ReportPort::metrics(&port.at, &options).map_err(failed).ok();
            let address = self.metrics.as_ref().map(ReportPort::address);
            address.inspect(|address| info!("the metrics are at http://{address}/metrics"));
        }
        failures
    }

    /// Tells why the server waits for something outside of it. systemd takes it as started then,
    /// or the start of the first machine would not return.
    pub(super) fn wait(&self, reason: &str) {
        if self.reason.replace(reason.to_owned()) != reason {
            self.status.iter().for_each(|monitor| monitor.set_reason(reason));
            notify::ready(reason);
        }
    }

    /// Waits until the name resolves to an address of this machine, as a container's may only some
    /// time after its start. Returns whether it had to wait.
    pub(super) fn await_address(
        &self,
        address: &str,
        advice: &str,
        stop: &Stop,
    ) -> Result<bool, Failure> {
        let mut warned: Option<Instant> = None;
        while let Some(why) = quorate_server::lacks_address(address) {
            let reason = format!("waiting for its own address {}: {why}", printable(address));
            self.wait(&reason);
            if warned.is_none_or(|at| at.elapsed() > WARNING_INTERVAL) {
                warned = Some(Instant::now());
                warn!("the server cannot listen yet, and is {reason}{advice}");
            }
            thread::sleep(4 * POLL);
            stop.pause()?;
        }
        Ok(warned.is_some())
    }

    pub(super) fn attach(&self, database: &Database) {
        if let Some(Err(error)) = self.status.as_ref().map(|monitor| monitor.attach(database)) {
            warn!(%error, "the status page cannot show the node");
        }
    }

    /// Lets go of the database, so that it can close.
    pub(super) fn detach(&self) {
        self.status.iter().for_each(|monitor| monitor.detach("it is stopping"));
    }

    pub(super) fn serve(&self, server: &Server) {
        self.admin.iter().chain(&self.metrics).for_each(|port| port.attach(server));
        notify::ready("it serves ZooKeeper's clients");
    }
}
