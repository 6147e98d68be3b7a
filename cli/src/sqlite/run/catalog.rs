//! The connection by which the command and its companion reach the database.
//!
//! As a guest it fetches no page until a program treats a database as a file.

use std::collections::BTreeSet;
use std::sync::{Mutex, OnceLock, PoisonError};
use std::thread;
use std::time::{Duration, Instant};

use quorate::{Access, AttachOptions, Database, Freshness, GuestError, Isolation, Record, Value};
use quorate_sqlite::{CLASSES, Files, is_node_away, is_owner_away};

use super::super::options::Target;
use crate::failure::Failure;
use crate::{output, source};

/// The time between two attempts to reach a node that is away.
const PAUSE: Duration = Duration::from_millis(50);

/// A longer wait for the node is mentioned, since its name may be mistyped.
const SILENT_WAIT: Duration = Duration::from_secs(2);

/// So much is fetched at the first `stat`, so that a copy can have the size that the `stat` gave.
const SMALL_BYTES: u64 = 64 << 20;

/// How long a `stat` waits for the commits of other nodes.
const CATCH_UP: Duration = Duration::from_secs(1);

/// Each file that is being copied needs two.
const CONNECTIONS_MAX: u32 = 4096;

pub(super) struct Catalog {
    target: Target,
    may_write: bool,
    visit: Mutex<Option<Visit>>,
    is_small: OnceLock<bool>,
}

#[derive(Clone)]
struct Visit {
    database: Database,
    /// None in a guest without the pages.
    files: Option<Files>,
}

/// What changes with a database's commits.
#[derive(Clone, Copy)]
pub(super) struct Version {
    pub(super) bytes: u64,
    pub(super) stamp: u64,
}

impl Catalog {
    pub(super) fn new(target: &Target, may_write: bool) -> Catalog {
        Catalog {
            target: target.clone(),
            may_write,
            visit: Mutex::default(),
            is_small: OnceLock::new(),
        }
    }

    /// Waits for the node, up to the time limit.
    pub(super) fn connect(&self) -> Result<(), Failure> {
        self.visit(false).map(drop)
    }

    /// None while the cluster has never had a file.
    pub(super) fn files(&self) -> Result<Option<Files>, Failure> {
        Ok(self.visit(true)?.and_then(|visit| visit.files))
    }

    /// As [`Catalog::files`], unless a guest would have to fetch much, or to wait for its node.
    pub(super) fn files_at_hand(&self) -> Result<Option<Files>, Failure> {
        let Some(Visit { database, files }) = self.visit(false)? else { return Ok(None) };
        let is_small = || bytes_of_all(&database).is_ok_and(|bytes| bytes <= SMALL_BYTES);
        if files.is_none()
            && source::lag(&database).is_none()
            && *self.is_small.get_or_init(is_small)
        {
            return self.files();
        }
        Ok(files)
    }

    pub(super) fn names(&self) -> Result<BTreeSet<String>, Failure> {
        let Some(Visit { database, .. }) = self.visit(false)? else { return Ok(BTreeSet::new()) };
        if database.is_attached() {
            return Ok(Files::of(&database).list()?.into_iter().map(|file| file.name).collect());
        }
        source::catch_up(&database); // without a quorum, the program starts on what is there
        let mut connection = database.connect().map_err(Failure::new)?;
        let tx = connection.begin(Access::ReadOnly, Isolation::Snapshot).map_err(Failure::new)?;
        let mut names = BTreeSet::new();
        for (_, file) in tx.scan(CLASSES[0]).map_err(Failure::new)? {
            if let (Ok(Value::Text(name)), Some(_)) = (file.value("name"), Version::of(&file))
                && Files::check_name(&name).is_ok()
            {
                names.insert(name);
            }
        }
        Ok(names)
    }

    /// None if there is no such database.
    pub(super) fn version(&self, name: &str) -> Result<Option<Version>, Failure> {
        let Some(Visit { database, .. }) = self.visit(false)? else { return Ok(None) };
        let mut connection = database.connect().map_err(Failure::new)?;
        if source::lag(&database).is_none() {
            let _ = connection.fresh(Freshness::Linearizable, Some(CATCH_UP)); // or what is there
        }
        let tx = connection.begin(Access::ReadOnly, Isolation::Snapshot).map_err(Failure::new)?;
        if tx.dictionary().class_by_name(CLASSES[0]).is_none() {
            return Ok(None);
        }
        let index = tx.lookup(CLASSES[0], "by_key").map_err(Failure::new)?;
        let found = tx.look_up_by(&index, name).map_err(Failure::new)?;
        Ok(found.and_then(|(_, file)| Version::of(&file)))
    }

    fn visit(&self, needs_pages: bool) -> Result<Option<Visit>, Failure> {
        let began = Instant::now();
        let mut visit = self.visit.lock().unwrap_or_else(PoisonError::into_inner);
        let mut has_told = false;
        while visit.as_ref().is_none_or(|it| needs_pages && it.files.is_none()) {
            match self.try_visit(needs_pages) {
                Ok(None) => return Ok(None),
                Ok(new) => *visit = new,
                Err(failure)
                    if failure.is_passing && began.elapsed() < self.target.node.timeout() =>
                {
                    if began.elapsed() > SILENT_WAIT && !std::mem::replace(&mut has_told, true) {
                        let (seconds, why) =
                            (self.target.node.timeout().as_secs(), failure.message);
                        output::note(&format!(
                            "note: waiting up to {seconds} s for the node: {why}"
                        ));
                    }
                    thread::sleep(PAUSE);
                }
                Err(failure) => return Err(failure),
            }
        }
        Ok(visit.clone())
    }

    /// A failure is passing if the node is away.
    fn try_visit(&self, needs_pages: bool) -> Result<Option<Visit>, Failure> {
        let Target { attach, node, .. } = &self.target;
        if let Some(name) = attach {
            let options = AttachOptions::default()
                .with_timeout(node.timeout())
                .with_max_connections(CONNECTIONS_MAX)
                .with_read_only(!self.may_write);
            let database = Database::attach(name, options).map_err(|error| Failure {
                is_passing: is_owner_away(&error),
                ..Failure::new(error)
            })?;
            return Ok(Some(Visit { files: Some(Files::of(&database)), database }));
        }
        let classes = if needs_pages { &CLASSES[..] } else { &CLASSES[..1] };
        let options = node
            .guest_options()?
            .with_database(source::params().with_max_connections(CONNECTIONS_MAX))
            .with_read_only(!(self.may_write && needs_pages))
            .with_classes(classes.iter().copied());
        match Database::visit(&source::answering(node).unwrap_or_default(), options) {
            Ok(database) => {
                Ok(Some(Visit { files: needs_pages.then(|| Files::of(&database)), database }))
            }
            Err(GuestError::UnknownClass { .. }) => Ok(None),
            Err(error) => Err(Failure { is_passing: is_node_away(&error), ..Failure::new(error) }),
        }
    }
}

fn bytes_of_all(database: &Database) -> Result<u64, Failure> {
    let mut connection = database.connect().map_err(Failure::new)?;
    let tx = connection.begin(Access::ReadOnly, Isolation::Snapshot).map_err(Failure::new)?;
    let files = tx.scan(CLASSES[0]).map_err(Failure::new)?;
    Ok(files.filter_map(|(_, file)| Version::of(&file)).map(|version| version.bytes).sum())
}

impl Version {
    /// None for the record of a file that has no commit yet.
    fn of(file: &Record<'_>) -> Option<Version> {
        let number = |field| match file.value(field) {
            Ok(Value::Unsigned(number)) => Some(number),
            _ => None,
        };
        Some(Version { bytes: number("bytes").filter(|it| *it > 0)?, stamp: number("stamp")? })
    }
}
