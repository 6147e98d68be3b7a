//! The life of a server: it opens the database, serves clients, and ends without leaving the
//! ensemble.

use std::sync::Arc;
use std::thread;
use std::time::{Duration, Instant};

use quorate::{
    Canceller, Cluster, ClusterError, ClusterParams, Database, OpenError, OpeningStep, Progress,
    RejectReason, printable,
};
use quorate_coordination::Coordination;
use quorate_coordination::ensemble::{Discovery, EnsembleOptions, Identity, Reconciler};
use tracing::{info, warn};

use super::failure::Failure;
use super::lobby::Lobby;
use super::member::{Member, serve};
use super::probes::Probes;
use super::settings::Settings;
use super::stop::Stop;
use super::{folder, growth, migrate};
use crate::daemon::notify;

/// How often a server without a stored identity checks its guess while it waits.
const DISCOVERY_INTERVAL: Duration = Duration::from_secs(3);

/// A server that has waited so long for its ensemble names the way out.
const RECOVER_ADVICE_AFTER: Duration = Duration::from_secs(30);

/// The part of the time for an orderly end in which a leader hands over.
const HAND_OVER_LIMIT: Duration = Duration::from_millis(1500);

const LISTEN_ADVICE: &str = ". If the other servers reach this address through NAT or a \
                             container's published ports, set quorumListenOnAllIPs=true";

pub(super) fn run(settings: &Settings, stop: &Stop) -> Result<(), Failure> {
    match settings.folder() {
        Some(folder) => info!(?folder, "the data is kept on disk"),
        None => info!("the data is kept in memory only"),
    }
    let saved = settings.folder().map(folder::load_identity).transpose()?.flatten();
    match (&settings.ensemble, saved) {
        (Some(ensemble), saved) => {
            let mut ensemble = ensemble.clone();
            // A file with a version says itself whether it is outdated.
            if let Some(moved) =
                saved.as_ref().filter(|it| it.config.is_reconfigured && it.is_moved(&ensemble))
            {
                ensemble.version.get_or_insert(moved.config.version);
            }
            run_member(settings, &ensemble, saved, stop).map_err(explain_removal)
        }
        (None, None) => run_standalone(settings, stop),
        (None, Some(_)) => Err(Failure::Data(
            "cannot start standalone: the data directory belongs to an ensemble. List its server.N \
             lines, with standaloneEnabled=false if there is only one"
                .to_owned(),
        )),
    }
}

fn run_standalone(settings: &Settings, stop: &Stop) -> Result<(), Failure> {
    let probes = Probes::open(settings, &settings.ports.addresses(), stop)?;
    // Only stored data can take long to load.
    let lobby = settings.folder().map(|_| Lobby::open(&settings.ports, &settings.server.words));
    let lobby = lobby.transpose()?;
    growth::prepare(settings)?;
    folder::expect_no_data_left_behind(settings)?;
    let database = open(settings, None)?;
    probes.attach(&database);
    let tree = Coordination::attach(&database, settings.tree.clone())?;
    drop(lobby);
    let server = serve(&tree, &settings.ports, &settings.server, &probes)?;
    while server.is_running() && stop.pause().is_ok() {}
    probes.detach();
    Err(if stop.is_set() { Failure::Stopped } else { Failure::Broken })
}

fn open(settings: &Settings, cluster: Option<ClusterParams>) -> Result<Database, Failure> {
    let mut options = settings.database.clone();
    options.cluster = cluster;
    let database = migrate::open(settings, options)?;
    folder::use_up_initialize(settings)?;
    folder::note_place(settings).map(|()| database)
}

fn run_member(
    settings: &Settings,
    ensemble: &EnsembleOptions,
    saved: Option<Identity>,
    stop: &Stop,
) -> Result<(), Failure> {
    expect_fitting_data(settings, ensemble, saved.as_ref())?;
    let mut ports = settings.ports.clone();
    if let Some(own) = saved.as_ref().and_then(|identity| identity.reconfigured(ensemble)) {
        ports.follow(own);
    }
    let mut probes = Probes::open(settings, &ports.addresses(), stop)?;
    let lobby = Lobby::open(&ports, &settings.server.words)?;
    growth::prepare(settings)?;
    folder::expect_no_data_left_behind(settings)?;
    let (database, identity) = open_node(settings, ensemble, saved.as_ref(), &mut probes, stop)?;
    let listener = database.spawn_listener()?;
    probes.open_missing(settings); // their names may resolve by now
    probes.attach(&database);
    let tree = Coordination::attach(&database, settings.tree.clone())?;
    let cluster = database.cluster().ok_or(ClusterError::Alone)?;
    let told = stop.clone();
    let pause = Box::new(move || told.pause().is_ok());
    let reconciler = Arc::new(Reconciler { tree, cluster, options: ensemble.clone(), pause });
    let member = Member::new(settings, Arc::clone(&reconciler), ports, saved);
    let served = member.run(&identity, lobby, &probes, &listener, stop);
    if stop.is_set() {
        crate::daemon::warn_if_quorum_ends(&reconciler.cluster);
        hand_over(&reconciler.cluster);
    }
    // Without `detach` the node keeps its rank, as a stopped ZooKeeper stays a member.
    probes.detach();
    drop((reconciler, database));
    let ended = listener.join();
    served.and(ended.map_err(Failure::from))
}

/// Waits for an identity, for the server's own address, and for the ensemble.
fn open_node(
    settings: &Settings,
    ensemble: &EnsembleOptions,
    saved: Option<&Identity>,
    probes: &mut Probes,
    stop: &Stop,
) -> Result<(Database, Identity), Failure> {
    loop {
        let pause = |missing: &str| {
            if !missing.is_empty() {
                probes.wait(&format!("waiting for {missing}"));
            }
            stop.pause()
        };
        let identity = saved.cloned().map_or_else(|| Identity::find(ensemble, pause), Ok)?;
        let params = identity.params(ensemble)?.with_progress(&probes.progress);
        let own = &params.nodes[identity.node as usize].addr;
        if !ensemble.listens_at_wildcard() && probes.await_address(own, LISTEN_ADVICE, stop)? {
            probes.open_missing(settings);
            continue; // the ensemble may have changed meanwhile
        }
        let watch = Watch {
            ensemble: ensemble.clone(),
            identity: identity.clone(),
            is_guess: saved.is_none(),
            progress: probes.progress.clone(),
        };
        match join(settings, params, watch, stop) {
            Err(Failure::Open(OpenError::Cancelled | OpenError::Timeout { .. })) => stop.pause()?,
            Err(Failure::Open(error)) if error.is_address_missing() => stop.pause()?,
            joined => return Ok((joined?, identity)),
        }
    }
}

fn expect_fitting_data(
    settings: &Settings,
    ensemble: &EnsembleOptions,
    saved: Option<&Identity>,
) -> Result<(), Failure> {
    if let Some(Identity { myid: owner, .. }) = saved.filter(|it| it.myid != ensemble.myid) {
        return Err(Failure::Data(format!(
            "cannot start: myid is {}, but the data directory belongs to server.{owner}. Correct \
             myid or dataDir",
            ensemble.myid
        )));
    }
    let has_import = settings.data_dir.iter().any(|dir| dir.join(folder::IMPORT_FILE).exists());
    if has_import && !ensemble.founders.contains(&ensemble.myid) {
        return Err(Failure::Data(format!(
            "cannot start: this server has an import but is not a founder, so the ensemble would \
             start without that data. Move {} to a founder before the founders start",
            folder::IMPORT_FILE
        )));
    }
    if let Some(Identity { config, .. }) = saved.filter(|it| it.reconfigured(ensemble).is_some())
        && ensemble.for_files(config) != ensemble.servers
    {
        warn!(
            "the server.N lines are ignored because they differ from the last reconfig. To apply \
             them, add the line version={:x} to their file",
            config.version
        );
    }
    Ok(())
}

fn hand_over(cluster: &Cluster) {
    match cluster.hand_over(HAND_OVER_LIMIT) {
        Ok(None) => {}
        Ok(Some(leader)) => info!("transferred leadership to node {leader}"),
        Err(error) => {
            warn!(%error, "leadership transfer failed, so the other servers will elect a leader")
        }
    }
}

/// Opens the node. Cancels that on a signal, or when a running cluster contradicts a guess.
fn join(
    settings: &Settings,
    params: ClusterParams,
    watch: Watch,
    stop: &Stop,
) -> Result<Database, Failure> {
    let (canceller, done) = (Canceller::default(), Stop::default());
    let params = params.with_canceller(&canceller);
    let Identity { myid, node, config, .. } = &watch.identity;
    let names = config.nodes.iter().map(|(id, node)| format!("server.{id} is node {node}"));
    info!("server.{myid} starts as node {node} ({})", names.collect::<Vec<_>>().join(", "));
    let (stop, told) = (stop.clone(), done.clone());
    // The thread is not joined: an open node answers no other node until it gets its listener.
    thread::spawn(move || {
        watch.run(|| stop.pause().is_ok() && !told.is_set());
        canceller.cancel();
    });
    let opened = open(settings, Some(params));
    done.set();
    opened
}

/// Looks after a node while it opens.
struct Watch {
    ensemble: EnsembleOptions,
    identity: Identity,
    is_guess: bool,
    progress: Progress,
}

impl Watch {
    /// Returns when `goes_on`, which sleeps, is false, or when the guess has proved wrong.
    fn run(&self, goes_on: impl Fn() -> bool) {
        let (mut asked, mut start) = (Instant::now(), notify::Start::default());
        let (mut waits_since, mut may_advise) = (None, !self.is_guess);
        while goes_on() {
            if self.is_guess && self.ensemble.can_ask() && asked.elapsed() > DISCOVERY_INTERVAL {
                if Discovery::take(&self.ensemble).contradicts(&self.identity) {
                    return;
                }
                asked = Instant::now();
            }
            let Some(opening) = self.progress.now() else { continue };
            let has_quorum = opening.status.as_ref().is_some_and(|status| status.quorum);
            let lacks_others = opening.step == OpeningStep::Waiting && !has_quorum;
            start.waits(opening.to_string(), lacks_others && !opening.is_refused());
            waits_since = lacks_others.then(|| waits_since.unwrap_or_else(Instant::now));
            if may_advise && waits_since.is_some_and(|it| it.elapsed() >= self.patience()) {
                may_advise = false;
                self.advise_recovery();
            }
        }
    }

    /// An operator who has deleted the lines of a majority has given those servers up.
    fn patience(&self) -> Duration {
        let is_listed = |id| self.ensemble.servers.0.contains_key(&id);
        let has_majority = self.identity.config.servers.is_majority(is_listed);
        if has_majority { RECOVER_ADVICE_AFTER } else { DISCOVERY_INTERVAL }
    }

    fn advise_recovery(&self) {
        let own = &self.ensemble.own().peer;
        let at =
            if own.is_wildcard() { format!("127.0.0.1:{}", own.port) } else { own.to_string() };
        warn!(
            "waiting for a majority of the stored ensemble's servers {:?}, whatever the \
             configuration lists. Start them. Only if they are permanently lost, run `quorate \
             recover --from {}`, which can lose the latest writes",
            self.identity.config.servers.voters(),
            printable(&at)
        );
    }
}

fn explain_removal(failure: Failure) -> Failure {
    match failure {
        Failure::Cluster(ClusterError::Removed)
        | Failure::Open(
            OpenError::Cluster(ClusterError::Removed)
            | OpenError::Rejected { reason: RejectReason::Removed, .. },
        ) => Failure::Data(
            "this server's node was removed from the ensemble. To rejoin without its local data, \
             move its directory `quorate` elsewhere and restart the server"
                .to_owned(),
        ),
        other => other,
    }
}
