//! The ports beside the cluster's own: the status port, and that for ZooKeeper's clients.

use quorate_coordination::{ClientTls, KeyStore, Port, ServerOptions, TlsOptions};
use quorate_monitor::{Monitor, MonitorOptions};
use tracing::info;

use crate::error::Error;
use crate::machine::{self, Machine, host_and_port, is_loopback};
use crate::settings::Settings;
use crate::settings::keys::{INSECURE, STATUS, STATUS_HOSTS, ZOOKEEPER, ZOOKEEPER_TLS};
use crate::startup::Startup;

/// Opens the status port, and waits for its address if need be.
pub(crate) fn open_status(
    settings: &Settings,
    startup: &Startup,
) -> Result<Option<Monitor>, Error> {
    let Some(address) = settings.port(STATUS) else { return Ok(None) };
    while let Some(why) = machine::lacks(&address) {
        startup.wait(&format!("waiting for the status port's address {address}: {why}"), None)?;
    }
    // The port shows no record and changes nothing, so the key is consent enough.
    let mut options = MonitorOptions::default().with_insecure(true);
    let own = settings.nodes().into_iter().chain(settings.own_address().map(str::to_owned));
    let own = own.filter_map(|address| Some(host_and_port(&address)?.0.to_owned()));
    options.host_names = own.chain([Machine::this().name]).collect();
    options.host_names.extend_from_slice(settings.list(STATUS_HOSTS));
    let monitor = quorate_monitor::open(&address, options).map_err(Error::io(STATUS.name))?;
    monitor.follow(&startup.progress);
    info!("the status page is at http://{}/", monitor.address());
    Ok(Some(monitor))
}

/// ZooKeeper's port, not yet open. Reads its certificates.
///
/// Its clients have a CA of their own: the port knows no roles, so a monitor's certificate of the
/// cluster's CA could write there.
pub(crate) fn zookeeper(settings: &Settings) -> Result<Option<(Port, ServerOptions)>, Error> {
    let Some(address) = settings.port(ZOOKEEPER) else { return Ok(None) };
    let mut options = ServerOptions::default();
    options.insecure = settings.is_on(INSECURE);
    let Some(folder) = settings.path(ZOOKEEPER_TLS) else {
        if !options.insecure && !is_loopback(&address) {
            let why = format!(
                "{address} is beyond loopback, where anyone could change the znodes. Set \
                 zookeeper_tls, or set insecure if the network is trusted"
            );
            return Err(settings.refuse(ZOOKEEPER.name, why));
        }
        return Ok(Some((Port::new(address), options)));
    };
    let keys = KeyStore::new(folder.join("server.pem")).key_file(folder.join("server.key"));
    let mut tls = TlsOptions::new(keys);
    tls.trust = Some(KeyStore::new(folder.join("ca.pem")));
    let tls = ClientTls::load(&tls).map_err(|error| settings.refuse(ZOOKEEPER_TLS.name, error))?;
    Ok(Some((Port::new(address).tls(tls), options)))
}
