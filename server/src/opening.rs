//! The start of a node, from its settings to an open database.
//!
//! First comes all that can be judged here, so that wrong settings change nothing. Then the status
//! port opens. From there on the node waits without a limit for whatever others can mend: its name,
//! its address, its place in the list, and nodes that are away or refuse it.

use std::sync::Arc;
use std::sync::mpsc::Sender;

use quorate::{
    ClusterError, ClusterEvent, ClusterParams, Database, Dictionary, OpenError, RejectReason,
    RestoreError,
};
use quorate_coordination::with_tree;
use quorate_monitor::Monitor;
use tracing::{info, warn};

use crate::error::Error;
use crate::identity::{Identity, Member};
use crate::machine::{self, Machine};
use crate::member_list_writer::Notice;
use crate::place::{Evidence, Source};
use crate::program::Program;
use crate::schema_file::{Drops, LazyDrops};
use crate::settings::Settings;
use crate::settings::keys::{FOLDER, JOIN, LISTEN, MEMORY, RESTORE, ZOOKEEPER};
use crate::{credentials, joining, options, ports};

/// Settings and a program that fit together.
pub(crate) struct Plan<'p> {
    settings: &'p Settings,
    program: &'p Program,
    pub(crate) name: String,
    /// All drops of a schema file are idle here: see [`Plan::judged_dictionary`].
    dictionary: Dictionary,
    /// None if an application brings the schema.
    pub(crate) drops: Option<LazyDrops>,
}

impl<'p> Plan<'p> {
    /// Reads all files that the settings name. Changes nothing, and uses no network.
    pub(crate) fn new(settings: &'p Settings, program: &'p Program) -> Result<Self, Error> {
        settings.expect_all_kept()?;
        if !program.is_absent {
            settings.expect_no_statement_timeout()?;
        }
        let mut dictionary = options::dictionary(settings, program.dictionary.clone())?;
        if let Some(key) = settings.tree_key().or(program.tree.as_ref().map(|_| ZOOKEEPER)) {
            let joined = with_tree(&dictionary);
            dictionary = joined.map_err(|errors| settings.refuse(key.name, errors))?;
        } else if let Some(key) = options::TREE_SETTINGS.iter().find(|key| settings.has(key)) {
            return Err(settings.refuse(key.name, "it has no effect without coordination"));
        }
        options::keys(settings)?;
        ports::zookeeper(settings)?;
        let evidence = Evidence::gather(settings, Machine::this())?;
        if evidence.saved.is_none() && !settings.own_folder().join("log").exists() {
            options::backup(settings)?;
        }
        let place = evidence.in_folder()?.map_or_else(|| stand_in(settings, &evidence), Ok)?;
        options::cluster(settings, &place)?;
        let drops = program.is_absent.then(|| Drops::lazy(settings, &dictionary));
        if drops.is_some() {
            let all = dictionary.drops().into_iter().collect();
            dictionary = dictionary.into_file(all);
        }
        let name = options::name(settings, &dictionary);
        Ok(Self { settings, program, name, dictionary, drops })
    }

    /// The schema with which the node runs. The first call may read the whole log.
    pub(crate) fn judged_dictionary(&self) -> Dictionary {
        match &self.drops {
            Some(drops) => self.dictionary.clone().into_file(drops.idle.clone()),
            None => self.dictionary.clone(),
        }
    }

    /// Blocks until the node is a member of its cluster.
    pub(crate) fn open(
        &self,
        monitor: Option<&Monitor>,
        notices: &Sender<Notice>,
    ) -> Result<(Database, Identity), Error> {
        let mut told = None;
        loop {
            let why = match self.find_place()? {
                Ok((identity, source)) => {
                    if told.replace(identity.clone()).as_ref() != Some(&identity) {
                        let (folder, address) = (self.settings.own_folder(), identity.address());
                        let folder = folder.display();
                        let (id, basis) = (identity.node_id, source.basis());
                        info!(%folder, address, "this is node {id} {basis}");
                    }
                    match self.open_at(&identity, notices)? {
                        Ok(database) => {
                            self.note_schema(&database);
                            return Ok((database, identity));
                        }
                        Err(why) => why,
                    }
                }
                Err(why) => why,
            };
            self.program.startup.wait(&why, monitor)?;
        }
    }

    fn note_schema(&self, database: &Database) {
        let Some(drops) = &self.drops else { return };
        drops.log_remarks(self.settings, &self.judged_dictionary(), database.dictionary());
        // A full disk must not keep a node down. The drops are judged again at the next start.
        if let Err(error) = drops.save(&self.settings.own_folder()) {
            warn!(%error, "cannot note the drops of the schema file in the data directory");
        }
    }

    fn find_place(&self) -> Result<joining::Found, Error> {
        let evidence = Evidence::gather(self.settings, Machine::this())?;
        match evidence.in_folder()? {
            Some(identity) => Ok(Ok((identity, Source::Folder))),
            None => joining::find_place(self.settings, &evidence),
        }
    }

    /// The inner error is a reason to try again.
    fn open_at(
        &self,
        identity: &Identity,
        notices: &Sender<Notice>,
    ) -> Result<Result<Database, String>, Error> {
        let (settings, program) = (self.settings, self.program);
        let listen = settings.port(LISTEN).unwrap_or_else(|| identity.address().to_owned());
        for address in [listen].into_iter().chain(settings.port(ZOOKEEPER)) {
            if let Some(why) = machine::lacks(&address) {
                return Ok(Err(format!(
                    "waiting for the listen address {address}: {why}. Behind NAT or in a \
                     container, set listen to 0.0.0.0:PORT"
                )));
            }
        }
        let params = self.params(identity, notices)?;
        let options = options::alone(settings, program.database.clone())?.cluster(params);
        let (name, dictionary, mut unread) = (&self.name, self.dictionary.clone(), None);
        let opened = if settings.has(RESTORE) {
            Database::open_or_restore(name, dictionary, options, || {
                info!(
                    file = settings.path(RESTORE).and_then(|it| it.to_str()),
                    "restoring a backup"
                );
                let backup = options::backup(settings).map_err(|error| unread = Some(error));
                backup.ok().flatten().ok_or(RestoreError::NotEmpty)
            })
        } else {
            Database::open(name, dictionary, options)
        };
        match (opened, unread) {
            (Ok(database), _) => Ok(Ok(database)),
            (Err(_), Some(error)) => Err(error),
            (Err(error), None) => self.judge(error).map(Err),
        }
    }

    fn params(
        &self,
        identity: &Identity,
        notices: &Sender<Notice>,
    ) -> Result<ClusterParams, Error> {
        let Program { tune, startup, is_absent, .. } = self.program;
        let params = options::cluster(self.settings, identity)?;
        let mut params = credentials::with_user_secret(self.settings, params).with_endless_wait();
        if *is_absent {
            let mut defaults = options::of_a_server();
            defaults.retain(|key| !self.settings.has(key));
            params = defaults.cluster(params).map_err(|error| self.settings.place(&error))?;
            params = params.without_program();
        }
        if let Some(tune) = tune {
            params = tune(params);
        }
        if let Some(drops) = self.drops.as_ref().map(Arc::clone) {
            params = params.with_idle_drops(move || drops.idle.clone());
        }
        let (programs, notices) = (params.notify_callback.take(), notices.clone());
        let params = params.with_notify(move |event, node| {
            if matches!(event, ClusterEvent::RosterChanged { .. } | ClusterEvent::Lagged { .. }) {
                let _ = notices.send(Notice::ListChanged); // the node may have closed
            }
            programs.as_ref().inspect(|callback| callback.call(event, node));
        });
        Ok(params.with_canceller(&startup.canceller).with_progress(&startup.progress))
    }

    /// The reason to try again, or else the error.
    fn judge(&self, error: OpenError) -> Result<String, Error> {
        use RestoreError::{Cut, Damaged, Unsound};
        use quorate::DurableError::{OfDatabase, Open};
        if let OpenError::Durable(error) = &error {
            options::explain_key(self.settings, error).map_or(Ok(()), Err)?;
        }
        match error {
            OpenError::Cancelled => Err(Error::Cancelled),
            OpenError::Cluster(ClusterError::Removed)
            | OpenError::Rejected { reason: RejectReason::Removed, .. } => Err(Error::Removed),
            OpenError::Rejected { .. }
            | OpenError::Timeout { .. }
            | OpenError::Cluster(ClusterError::NodesDiffer { .. }) => {
                if !matches!(error, OpenError::Timeout { .. }) {
                    self.program.startup.note_refusal();
                }
                Ok(format!("waiting for the cluster: {error}"))
            }
            OpenError::Restore(error @ (Cut { .. } | Damaged { .. } | Unsound(_))) => {
                Err(self.settings.refuse(RESTORE.name, error))
            }
            OpenError::Params(error) => Err(options::explain(self.settings, &error)),
            OpenError::Database(error) | OpenError::Durable(Open(error))
                if self.settings.has(MEMORY) =>
            {
                Err(self.settings.refuse(MEMORY.name, error))
            }
            OpenError::Durable(OfDatabase) => Err(self.settings.refuse(
                FOLDER.name,
                "the data directory belongs to a standalone database. Back it up with `quorate \
                 backup save`, then start the node with a new data directory and that backup as \
                 `restore`",
            )),
            other => Err(Error::Open(other)),
        }
    }
}

/// A place for a node that does not know its own yet, with which its other settings can be checked.
fn stand_in(settings: &Settings, evidence: &Evidence<'_>) -> Result<Identity, Error> {
    let mut nodes = Member::of_list(&settings.nodes());
    if nodes.is_empty() && settings.list(JOIN).is_empty() {
        return Ok(evidence.in_settings()?.expect("a single node has a place").0);
    }
    if nodes.is_empty() {
        nodes = Member::of_list(settings.list(JOIN));
    }
    let node_id = evidence.any_certificate().or(nodes.first().map(|it| it.id)).unwrap_or(0);
    if nodes.iter().all(|member| member.id != node_id) {
        nodes.push(Member { id: node_id, address: "unix:/new".to_owned(), rank: 1 });
    }
    Ok(Identity { node_id, nodes, given: Vec::new(), listed: 0 })
}
