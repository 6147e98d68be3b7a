//! A server of an ensemble whose node is open: it serves clients, and keeps its folder, its files
//! and its ports in line with the ensemble's list of servers.

use std::sync::Arc;
use std::thread;
use std::time::{Duration, Instant};

use quorate::{ListenerHandle, printable};
use quorate_coordination::ensemble::{EnsembleError, Identity, Reconciler};
use quorate_coordination::{Coordination, Server, ServerOptions};
use tracing::{info, warn};

use super::failure::Failure;
use super::lobby::Lobby;
use super::ports::Ports;
use super::probes::Probes;
use super::settings::Settings;
use super::stop::{POLL, Stop};
use super::{dynamic, folder};

/// The time between two attempts to write the operator's files.
const FILES_RETRY: Duration = Duration::from_secs(10);

pub(super) struct Member<'s> {
    settings: &'s Settings,
    reconciler: Arc<Reconciler>,
    ports: Ports,
    saved: Option<Identity>,
    complaint: String,
    /// The version of the list in the operator's files.
    written: Option<i64>,
    /// The version that could not be written there, and the time of that attempt.
    unwritten: Option<(i64, Instant)>,
}

pub(super) fn serve(
    tree: &Coordination,
    ports: &Ports,
    options: &ServerOptions,
    probes: &Probes,
) -> Result<Server, Failure> {
    let server = tree.serve(&ports.for_clients(), options.clone())?;
    probes.serve(&server);
    let addresses: Vec<_> = server.addresses().iter().map(ToString::to_string).collect();
    info!("serving ZooKeeper's clients at {}", addresses.join(", "));
    Ok(server)
}

impl<'s> Member<'s> {
    pub(super) fn new(
        settings: &'s Settings,
        reconciler: Arc<Reconciler>,
        ports: Ports,
        saved: Option<Identity>,
    ) -> Self {
        let (written, complaint) = (reconciler.options.version, String::new());
        Self { settings, reconciler, ports, saved, complaint, written, unwritten: None }
    }

    /// Returns `Ok` when the listener has ended, which then has the reason.
    pub(super) fn run(
        mut self,
        identity: &Identity,
        lobby: Lobby,
        probes: &Probes,
        listener: &ListenerHandle,
        stop: &Stop,
    ) -> Result<(), Failure> {
        while !listener.is_finished() {
            match self.reconciler.register(identity) {
                Ok(true) => break,
                Err(error @ EnsembleError::Data(_)) => return Err(error.into()),
                other => self.complain(other.map(drop).map_err(Failure::from)),
            }
            stop.pause()?;
        }
        self.save()?;
        self.follow_ports();
        let mut options = self.settings.server.clone();
        if self.reconciler.options.allows_reconfig {
            options.membership = Some(self.reconciler.clone());
        }
        drop(lobby);
        let mut server = serve(&self.reconciler.tree, &self.ports, &options, probes)?;
        while !listener.is_finished() {
            if !server.is_running() {
                return Err(Failure::Broken);
            }
            let stepped = self.save().and(self.reconciler.step().map_err(Failure::from));
            self.complain(stepped);
            let before = self.ports.clone();
            if self.follow_ports() {
                thread::sleep(10 * POLL); // lets the reply to `reconfig` leave by the old port
                drop(server);
                let tree = &self.reconciler.tree;
                server = serve(tree, &self.ports, &options, probes).or_else(|error| {
                    warn!(%error, "the client port stays at its old address");
                    self.ports.go_back_to(before);
                    serve(tree, &self.ports, &options, probes)
                })?;
            }
            self.write_files();
            if stop.take_reload() {
                self.reload_certificates(identity);
            }
            stop.pause().and_then(|()| stop.pause())?;
        }
        Ok(())
    }

    fn reload_certificates(&self, identity: &Identity) {
        let Reconciler { cluster, options, .. } = &*self.reconciler;
        let Ok(params) = identity.params(options) else { return }; // the node was opened with them
        if let Err(error) = cluster.reload_credentials(&params) {
            warn!(%error, "reload failed, so the previous certificates stay in use between the \
                           servers");
        }
    }

    fn follow_ports(&mut self) -> bool {
        let own = self
            .saved
            .as_ref()
            .and_then(|identity| identity.reconfigured(&self.reconciler.options));
        own.is_some_and(|own| self.ports.follow(own))
    }

    /// Stores a changed identity, so that outdated files do not mislead the next start.
    fn save(&mut self) -> Result<(), Failure> {
        let (mut identity, options) = (self.reconciler.identity()?, &self.reconciler.options);
        identity.listed_at.extend(self.saved.iter().flat_map(|saved| saved.listed_at.clone()));
        // A new address stays new until the ensemble has it, in case of another restart.
        if !identity.is_moved(options) {
            identity.listed_at.insert(options.own().peer.to_string());
        }
        if let Some(folder) =
            self.settings.folder().filter(|_| self.saved.as_ref() != Some(&identity))
        {
            folder::save_identity(folder, &identity)?;
            if self.reconciler.options.servers.0.len() == 1 && identity.config.servers.0.len() > 1 {
                self.settings.data_dir.as_deref().map(folder::note_growth).transpose()?;
            }
        }
        self.saved = Some(identity);
        Ok(())
    }

    /// Brings the result of a `reconfig` into the operator's files. A failure is only a warning,
    /// since the folder has the list too.
    fn write_files(&mut self) {
        let options = &self.reconciler.options;
        let Some(Identity { config, .. }) = &self.saved else { return };
        let (version, failed) =
            (config.version, self.unwritten.filter(|it| it.0 == config.version));
        let is_due = options.allows_reconfig && config.is_reconfigured;
        let is_paused = failed.is_some_and(|(_, at)| at.elapsed() < FILES_RETRY);
        if !is_due || is_paused || self.written == Some(version) {
            return;
        }
        let servers = options.for_files(config);
        let written =
            match (&self.settings.file, self.ports.lines_beside(&servers.0[&options.myid])) {
                (None, _) => Err("the servers or the client port are set by -D flags".to_owned()),
                (_, None) => Err("the server could not start with its new client port".to_owned()),
                (Some(file), Some(ports)) => dynamic::write(file, &servers, version, &ports)
                    .map_err(|error| format!("{}: {error}", file.display())),
            };
        match written {
            Ok(file) => {
                info!(?file, "wrote the new server list");
                self.written = Some(version);
            }
            Err(why) => {
                self.unwritten = Some((version, Instant::now()));
                if failed.is_none() {
                    warn!(
                        "cannot write the new server list to the configuration ({}). The list is \
                         in effect, but a server that loses its disk relies on the server.N lines. \
                         Update them manually",
                        printable(&why)
                    );
                }
            }
        }
    }

    /// Logs a failure that will be retried, unless it repeats the previous one.
    fn complain(&mut self, outcome: Result<(), Failure>) {
        let complaint = outcome.err().map(|failure| failure.to_string()).unwrap_or_default();
        if !complaint.is_empty() && complaint != self.complaint {
            warn!("cannot update the server list, will retry: {}", printable(&complaint));
        }
        self.complaint = complaint;
    }
}
