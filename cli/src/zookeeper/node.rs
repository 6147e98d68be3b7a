//! The life of a server: it opens the database, serves clients, and ends without leaving the
//! ensemble.

use std::sync::Arc;
use std::thread;
use std::time::{Duration, Instant};

use quorate::{
    Canceller, ClusterError, ClusterParams, Database, ListenerHandle, OpenError, RejectReason,
    printable,
};
use quorate_coordination::ensemble::{
    Discovery, EnsembleError, EnsembleOptions, Identity, Reconciler,
};
use quorate_coordination::{Coordination, Server, ServerOptions};
use tracing::{info, warn};

use super::failure::Failure;
use super::lobby::Lobby;
use super::ports::Ports;
use super::settings::Settings;
use super::stop::{POLL, Stop};
use super::{folder, migrate};

/// How often a server without a stored identity checks its guess while it waits.
const DISCOVERY_INTERVAL: Duration = Duration::from_secs(3);

pub(super) fn run(settings: &Settings, stop: &Stop) -> Result<(), Failure> {
    folder::expect_no_data_left_behind(settings)?;
    match settings.folder() {
        Some(folder) => info!(?folder, "the data is kept on disk"),
        None => info!("the data is kept in memory only"),
    }
    if let Some(ensemble) = &settings.ensemble {
        return run_member(settings, ensemble, stop).map_err(explain_removal);
    }
    if settings.folder().map(folder::load_identity).transpose()?.flatten().is_some() {
        return Err(Failure::Data(
            "the folder belongs to a server of an ensemble; nothing was changed. List its \
             server.N lines, with standaloneEnabled=false if there is only one"
                .to_owned(),
        ));
    }
    let database = open(settings, None)?;
    let _monitor = settings.status_port.as_ref().and_then(|port| port.serve(&database));
    let tree = Coordination::attach(&database, settings.tree.clone())?;
    let server = serve(&tree, &settings.ports, &settings.server)?;
    while server.is_running() {
        stop.pause()?;
    }
    Err(Failure::Broken)
}

fn open(settings: &Settings, cluster: Option<ClusterParams>) -> Result<Database, Failure> {
    let mut options = settings.database.clone();
    options.cluster = cluster;
    let database = migrate::open(settings, options)?;
    folder::use_up_initialize(settings)?;
    folder::note_place(settings).map(|()| database)
}

fn serve(tree: &Coordination, ports: &Ports, options: &ServerOptions) -> Result<Server, Failure> {
    let mut with_admin = options.clone();
    with_admin.admin = ports.admin.clone();
    let server = match tree.serve(&ports.for_clients(), with_admin) {
        // Servers on one machine often share the admin port, and ZooKeeper starts all the same.
        Err(error @ quorate_coordination::Error::Io { .. }) if ports.admin.is_some() => {
            let server = tree.serve(&ports.for_clients(), options.clone())?;
            warn!(%error, "the AdminServer stays off");
            server
        }
        served => served?,
    };
    let addresses: Vec<_> = server.addresses().iter().map(ToString::to_string).collect();
    info!("serving ZooKeeper's clients at {}", addresses.join(", "));
    Ok(server)
}

fn run_member(settings: &Settings, ensemble: &EnsembleOptions, stop: &Stop) -> Result<(), Failure> {
    let saved = settings.folder().map(folder::load_identity).transpose()?.flatten();
    if let Some(Identity { myid: owner, .. }) = saved.as_ref().filter(|it| it.myid != ensemble.myid)
    {
        return Err(Failure::Data(format!(
            "myid is {}, but the folder holds the data of server.{owner}; nothing was changed. \
             Correct myid, or start with an empty folder",
            ensemble.myid
        )));
    }
    let has_import = settings.data_dir.iter().any(|dir| dir.join(folder::IMPORT_FILE).exists());
    if has_import && !ensemble.founders.contains(&ensemble.myid) {
        return Err(Failure::Data(format!(
            "this server is no founder, so the ensemble would begin without its import; nothing \
             was changed. Move {} to a founder before the founders start",
            folder::IMPORT_FILE
        )));
    }
    let mut ports = settings.ports.clone();
    if let Some(own) = saved.as_ref().and_then(|identity| identity.reconfigured(ensemble)) {
        ports.follow(own);
    }
    let lobby = Lobby::open(&ports.plain_addresses(), &settings.server.words)?;
    let (database, identity) = loop {
        let identity =
            saved.clone().map_or_else(|| Identity::find(ensemble, || stop.pause()), Ok)?;
        match join(settings, ensemble, &identity, saved.is_none(), stop) {
            Err(Failure::Open(OpenError::Cancelled | OpenError::Timeout { .. })) => stop.pause()?,
            joined => break (joined?, identity),
        }
    };
    let listener = database.spawn_listener()?;
    let monitor = settings.status_port.as_ref().and_then(|port| port.serve(&database));
    let tree = Coordination::attach(&database, settings.tree.clone())?;
    let cluster = database.cluster().ok_or(ClusterError::Alone)?;
    let told = stop.clone();
    let pause = Box::new(move || told.pause().is_ok());
    let reconciler = Arc::new(Reconciler { tree, cluster, options: ensemble.clone(), pause });
    let member = Member { settings, reconciler, ports, saved, complaint: String::new() };
    let served = member.run(&identity, lobby, &listener, stop);
    // Without `detach` the node keeps its rank, as a stopped ZooKeeper stays a member.
    drop((monitor, database));
    let ended = listener.join();
    served.and(ended.map_err(Failure::from))
}

/// Opens the node. Cancels that on a signal, or when a running cluster contradicts a guess.
fn join(
    settings: &Settings,
    ensemble: &EnsembleOptions,
    identity: &Identity,
    is_guess: bool,
    stop: &Stop,
) -> Result<Database, Failure> {
    let (canceller, done) = (Canceller::default(), Stop::default());
    let params = identity.params(ensemble)?.with_canceller(&canceller);
    let names =
        identity.config.nodes.iter().map(|(id, node)| format!("server.{id} is node {node}"));
    let names = names.collect::<Vec<_>>().join(", ");
    info!("server.{} starts as node {} ({names})", identity.myid, identity.node);
    let (ensemble, identity, stop, told) =
        (ensemble.clone(), identity.clone(), stop.clone(), done.clone());
    // The thread is not joined: an open node answers no other node until it gets its listener.
    thread::spawn(move || {
        let mut asked = Instant::now();
        while stop.pause().is_ok() && !told.is_set() {
            if is_guess && ensemble.can_ask() && asked.elapsed() > DISCOVERY_INTERVAL {
                if Discovery::take(&ensemble).contradicts(&identity) {
                    break;
                }
                asked = Instant::now();
            }
        }
        canceller.cancel();
    });
    let opened = open(settings, Some(params));
    done.set();
    opened
}

fn explain_removal(failure: Failure) -> Failure {
    match failure {
        Failure::Cluster(ClusterError::Removed)
        | Failure::Open(
            OpenError::Cluster(ClusterError::Removed)
            | OpenError::Rejected { reason: RejectReason::Removed, .. },
        ) => Failure::Data(
            "the ensemble has removed this server's node; to join again, move its folder \
             `quorate` away and start it anew"
                .to_owned(),
        ),
        other => other,
    }
}

/// A server whose node is open.
struct Member<'s> {
    settings: &'s Settings,
    reconciler: Arc<Reconciler>,
    ports: Ports,
    saved: Option<Identity>,
    complaint: String,
}

impl Member<'_> {
    /// Returns `Ok` when the listener has ended, which then has the reason.
    fn run(
        mut self,
        identity: &Identity,
        lobby: Lobby,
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
        let mut server = serve(&self.reconciler.tree, &self.ports, &options)?;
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
                server = serve(&self.reconciler.tree, &self.ports, &options).or_else(|error| {
                    warn!(%error, "the client port stays at its old address");
                    serve(&self.reconciler.tree, &before, &options)
                })?;
            }
            stop.pause().and_then(|()| stop.pause())?;
        }
        Ok(())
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
        let identity = self.reconciler.identity()?;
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

    /// Logs a failure that will be retried, unless it repeats the previous one.
    fn complain(&mut self, outcome: Result<(), Failure>) {
        let complaint = outcome.err().map(|failure| failure.to_string()).unwrap_or_default();
        if !complaint.is_empty() && complaint != self.complaint {
            warn!("updating the list of servers will be tried again: {}", printable(&complaint));
        }
        self.complaint = complaint;
    }
}
