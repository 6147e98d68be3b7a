//! A node that runs: its threads and ports, the reload of its settings, and its orderly end.

use std::fmt;
use std::sync::mpsc::{self, Receiver, Sender};
use std::sync::{Arc, OnceLock};
use std::thread::JoinHandle;
use std::time::Duration;

use quorate::forks::Thread;
use quorate::released_texts::Cause;
use quorate::{ClusterError, Database, ReloadError};
use quorate_coordination::{Coordination, Server, TreeOptions};
use quorate_monitor::Monitor;
use tracing::{error, info, warn};

use crate::backups::{self, Backups};
use crate::error::Error;
use crate::identity::{FILE, Identity};
use crate::member_list_writer::{MemberListWriter, Notice};
use crate::opening::Plan;
use crate::program::Program;
use crate::settings::Settings;
use crate::settings::keys::{ARBITER, RESTORE, STATEMENT_TIMEOUT, TLS, ZOOKEEPER};
use crate::{credentials, options, ports};

/// How long a leader that ends waits for another node to take over.
const HAND_OVER_LIMIT: Duration = Duration::from_secs(3);

/// A running node, with its ports and its backups.
///
/// Dropping it transfers leadership, closes the ports, and waits until all data is stored. The node
/// keeps its rank, so the others count on its return. It stops only when the application has
/// dropped its own clones of the database too.
#[must_use = "the node stops when it is dropped"]
pub struct Node {
    settings: Settings,
    identity: Identity,
    has_application: bool,
    ending: Ending,
    notices: Sender<Notice>,
    /// The member list writer's end, until it runs.
    unread: Option<Receiver<Notice>>,
    /// Dropping it stops the backups.
    timer: Option<Sender<()>>,
    threads: Vec<JoinHandle<()>>,
    // The database is dropped last, after all that hold a clone.
    zookeeper: Option<Server>,
    coordination: Option<Coordination>,
    monitor: Option<Monitor>,
    database: Database,
}

/// Waits for a node to stop, and does not keep it running. Cheap to clone.
#[derive(Clone, Debug, Default)]
pub struct Ending(Arc<OnceLock<Result<(), ClusterError>>>);

impl Ending {
    /// Blocks until the node takes no more part in its cluster.
    ///
    /// # Errors
    ///
    /// [`Error::Removed`] or [`Error::Ended`], unless the application has stopped the node.
    pub fn wait(&self) -> Result<(), Error> {
        match self.0.wait() {
            Ok(()) | Err(ClusterError::Ended) => Ok(()),
            Err(error) => Err(error.clone().into()),
        }
    }
}

impl Node {
    /// Starts a node, and blocks without a limit until it is a member of its cluster. Meanwhile the
    /// log and the status port say what it waits for.
    ///
    /// # Errors
    ///
    /// [`Error::Setting`] for settings that cannot be applied; see [`Error`] for the others.
    pub fn start(settings: Settings, mut program: Program) -> Result<Self, Error> {
        let register = program.register.take();
        let mut node = Self::open(settings, &program)?;
        register.into_iter().for_each(|register| register(&node.database));
        node.run()?;
        Ok(node)
    }

    /// The first half of [`Node::start`], for bindings that register procedures in their own way.
    #[doc(hidden)]
    pub fn open(settings: Settings, program: &Program) -> Result<Self, Error> {
        let plan = loop {
            match (crate::credentials::not_valid_yet(&settings), Plan::new(&settings, program)) {
                // Time mends this, and a supervisor would not restart after a wrong setting.
                (Some(early), Err(Error::Setting { why, .. }))
                    if Cause::of(&why) == Cause::NotValidYet =>
                {
                    program.startup.wait(&early, None)?;
                }
                (_, plan) => break plan?,
            }
        };
        crate::options::memory_excess(&settings).inspect(|why| warn!("{why}"));
        let monitor = ports::open_status(&settings, &program.startup)?;
        let [was_member, has_log] = [FILE, "log"].map(|it| settings.own_folder().join(it).exists());
        match (was_member, has_log, settings.has(RESTORE)) {
            (true, true, true) => info!("ignoring `restore`: the data directory already has data"),
            (true, false, false) => warn!(
                "this node's log is missing from its data directory. Unless another node has the \
                 data, the database starts empty"
            ),
            _ => {}
        }
        let (notices, unread) = mpsc::channel();
        let (database, identity) = plan.open(monitor.as_ref(), &notices)?;
        let tree = program.tree.clone().or(settings.tree_key().map(|_| TreeOptions::default()));
        let given = settings.for_library(|key| options::TREE_SETTINGS.contains(&key))?;
        let tree = tree.map(|tree| options::tree_options(&given, tree));
        let attach = |tree| Coordination::attach(&database, tree);
        let coordination = match tree {
            // If the cluster has a tree, this node's guests need it here for their sessions.
            None if program.is_absent => match attach(TreeOptions::default()) {
                Err(quorate_coordination::Error::NoTree) => None,
                attached => Some(attached),
            },
            tree => tree.map(attach),
        };
        let coordination = coordination.transpose();
        Ok(Self {
            coordination: coordination.map_err(Error::io("cannot set up the znode tree"))?,
            settings,
            identity,
            has_application: !program.is_absent,
            ending: Ending::default(),
            notices,
            unread: Some(unread),
            timer: None,
            threads: Vec::new(),
            zookeeper: None,
            monitor,
            database,
        })
    }

    /// The second half of [`Node::start`]: the listener, the ports, the timer and the workers.
    #[doc(hidden)]
    pub fn run(&mut self) -> Result<(), Error> {
        let (listener, ending) = (self.database.spawn_listener()?, self.ending());
        spawn("quorate-ending", move || drop(ending.0.set(listener.join())))?;
        let (database, folder) = (self.database.clone(), self.settings.own_folder());
        let stored = Error::io(format!("cannot write {}", folder.join(FILE).display()));
        let mut member_list_writer = MemberListWriter {
            database,
            settings: self.settings.clone(),
            identity: self.identity.clone(),
        };
        member_list_writer.save().map_err(stored)?;
        member_list_writer.warn_of_outdated_list();
        if let Some(notices) = self.unread.take() {
            self.threads.push(spawn("quorate-members", move || member_list_writer.run(&notices))?);
        }
        if let Some((tree, (port, options))) =
            self.coordination.as_ref().zip(ports::zookeeper(&self.settings)?)
        {
            let server = tree.serve(&[port], options).map_err(Error::io(ZOOKEEPER.name))?;
            info!("serving ZooKeeper's clients at {}", server.address());
            self.zookeeper = Some(server);
        }
        let cluster_id = self.database.cluster_status().map_or(0, |status| status.cluster_id);
        if let Some(backups) = Backups::of(&self.settings, self.id(), cluster_id) {
            let (database, (timer, stop)) = (self.database.clone(), mpsc::channel());
            self.timer = Some(timer);
            self.threads.push(spawn("quorate-backups", move || backups.run(&database, &stop))?);
        }
        if let Some(name) = self.settings.share() {
            self.database.admit_workers().map_err(|error| Error::Open(error.into()))?;
            info!(name, "workers can attach");
        }
        if let Some(monitor) = &self.monitor {
            monitor
                .attach(&self.database)
                .map_err(Error::io("cannot attach the status port to the database"))?;
        }
        info!(node = self.id(), address = self.address(), "the node serves");
        Ok(())
    }

    /// The node's database.
    pub fn database(&self) -> &Database {
        &self.database
    }

    /// The znode tree, if the settings or [`Program::with_tree`] have asked for it. A node without
    /// an application also has the tree that it finds in its cluster's data when it starts.
    pub fn coordination(&self) -> Option<&Coordination> {
        self.coordination.as_ref()
    }

    /// The node's id.
    pub fn id(&self) -> u32 {
        self.identity.node_id
    }

    /// The address at which nodes and clients reach it.
    pub fn address(&self) -> &str {
        self.identity.address()
    }

    /// The present `statement_timeout`, which `quorate serve` carries out.
    #[doc(hidden)]
    pub fn statement_timeout(&self) -> Option<Duration> {
        self.settings.statement_timeout()
    }

    /// A handle that waits for the node to stop, as after its removal or the failure of its disk.
    pub fn ending(&self) -> Ending {
        self.ending.clone()
    }

    /// Reads the settings, the certificates and the secrets again, and closes the connections that
    /// they refuse. Applies a new, changed or removed `arbiter`. Returns the keys that have changed
    /// but take effect only after a restart.
    ///
    /// # Errors
    ///
    /// [`Error::Setting`]; the node continues as before.
    pub fn reload(&mut self) -> Result<Vec<&'static str>, Error> {
        let (mut settings, newer) = (self.settings.clone(), self.settings.read_again()?);
        if self.has_application {
            newer.expect_no_statement_timeout()?;
        }
        let switches_tls = newer.has(TLS) != settings.has(TLS);
        let keys = [credentials::RELOADED, &[ARBITER, STATEMENT_TIMEOUT]].concat();
        let waiting = settings.adopt(&newer, if switches_tls { &[] } else { &keys });
        let params = options::cluster(&settings, &self.identity)?;
        let params = credentials::with_user_secret(&settings, params);
        let cluster = self.database.cluster().ok_or(ClusterError::Alone)?;
        cluster.reload_credentials(&params).map_err(|error| match error {
            ReloadError::Params(error) => options::explain(&settings, &error),
            other => Error::io("certificates and secrets were not reloaded")(other),
        })?;
        // While the key stays as it is, so does an arbiter that the program has set.
        if settings.text(ARBITER) != self.settings.text(ARBITER) {
            cluster
                .set_arbiter(params.arbiter)
                .map_err(Error::io("the arbiter was not changed"))?;
            let address = settings.text(ARBITER).unwrap_or("none");
            info!(address, "the arbiter was changed. Set the same arbiter on the other node");
        }
        if settings.statement_timeout() != self.statement_timeout() {
            let limit = settings.statement_timeout().map_or("none".into(), |it| format!("{it:?}"));
            info!(limit, "statement_timeout was changed");
        }
        self.settings = settings;
        let _ = self.notices.send(Notice::Reloaded); // the member list writer may never have run
        Ok(waiting)
    }
}

impl Drop for Node {
    fn drop(&mut self) {
        self.timer = None;
        self.monitor.as_ref().inspect(|monitor| monitor.detach("it is stopping"));
        self.zookeeper = None;
        let takes_part = self.unread.is_none() && self.ending.0.get().is_none();
        match self.database.cluster().filter(|_| takes_part).map(|it| it.hand_over(HAND_OVER_LIMIT))
        {
            Some(Ok(Some(leader))) => info!("leadership was transferred to node {leader}"),
            Some(Err(error)) => info!(%error, "leadership was not transferred"),
            _ => {}
        }
        let _ = self.notices.send(Notice::Stop); // the member list writer may never have run
        for thread in self.threads.drain(..) {
            let _ = thread.join(); // a panic there was reported when it happened
        }
        if self.database.holds_last_copy() {
            match backups::rescue(&self.database, &self.settings.own_folder()) {
                Ok(file) => {
                    warn!(file = %file.display(), "data files were deleted, so a backup was saved")
                }
                Err(error) => {
                    error!(%error, "data files were deleted, and no backup could be saved")
                }
            }
        }
    }
}

impl fmt::Debug for Node {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Node").field("identity", &self.identity).finish_non_exhaustive()
    }
}

fn spawn(name: &str, work: impl FnOnce() + Send + 'static) -> Result<JoinHandle<()>, Error> {
    Thread::named(name).spawn(work).map_err(Error::io("cannot start a thread"))
}
