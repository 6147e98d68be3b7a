//! The databases that a URI names: `node=` makes the process a guest, and `attach=` a worker.
//!
//! The process stays one until it ends, since many programs connect anew for each request, and a
//! guest would fetch all files each time.

use std::sync::Arc;
use std::time::{Duration, Instant};

use quorate::forks::locks::Mutex;
use quorate::{
    AdminClientError, AttachError, AttachOptions, Credentials, Database, GuestError, GuestOptions,
    TlsParams, forks,
};

use crate::{CLASSES, Error, Files, Folder, classes, library};

/// How often a guest without a node is given up for a new visit. A cluster without disks that was
/// restarted is another cluster, which the old guest never follows.
const REVISIT: Duration = Duration::from_secs(30);

/// The time between two attempts to reach a node that is away.
const PAUSE: Duration = Duration::from_millis(50);

#[derive(Clone, PartialEq, Eq)]
pub(crate) enum Place {
    Owner(String),
    Nodes { addresses: String, secret: Option<Vec<u8>>, tls: Option<[String; 3]> },
}

#[derive(Default)]
struct Visit {
    files: Option<Files>,
    retried: Option<Instant>,
}

/// A visit is of no use after a fork, or after the program has closed its descriptors. It is still
/// kept, since its end would wait for threads that cannot be woken.
#[derive(Clone, Copy, PartialEq, Eq)]
struct Era {
    forks: u32,
    losses: i32,
}

impl Era {
    fn now() -> Era {
        Era { forks: forks::depth(), losses: library::losses() }
    }
}

type Known = (Era, Place, Arc<Mutex<Visit>>);

static KNOWN: Mutex<Vec<Known>> = Mutex::new(Vec::new());

fn variable(name: &str) -> Option<String> {
    std::env::var(name).ok().filter(|value| !value.is_empty())
}

impl Place {
    /// The place that the parameters of a URI name, if they name one.
    pub(crate) fn of(parameter: &dyn Fn(&str) -> Option<String>) -> Result<Option<Place>, Error> {
        let invalid = |text: &str| Err(Error::Invalid(text.to_owned()));
        let addresses = match (parameter("node"), parameter("attach")) {
            (Some(_), Some(_)) => return invalid("set either node= or attach=, not both"),
            (Some(addresses), None) => addresses,
            (None, owner) => return Ok(owner.map(Place::Owner)),
        };
        if parameter("secret").is_some() {
            return invalid(
                "secret= is not allowed, because URIs appear in logs. Use secret_file= or \
                 QUORATE_SECRET",
            );
        }
        let setting = |name: &str| {
            parameter(name).or_else(|| variable(&format!("QUORATE_{}", name.to_uppercase())))
        };
        let secret = match setting("secret_file") {
            Some(path) => Some(std::fs::read(&path).map_err(|error| {
                Error::Invalid(format!("the secret_file {path:?} cannot be read: {error}"))
            })?),
            None => std::env::var_os("QUORATE_SECRET").map(|it| it.into_encoded_bytes()),
        };
        let tls = match ["cert", "key", "ca"].map(setting) {
            [Some(cert), Some(key), Some(ca)] => Some([cert, key, ca]),
            [None, None, None] => None,
            _ => return invalid("TLS needs all three: ca=, cert= and key="),
        };
        Ok(Some(Place::Nodes { addresses, secret, tls }))
    }

    /// The place for a name without one, as in `ATTACH 'other'`: the only place of this process, or
    /// that of `QUORATE_NODE`.
    pub(crate) fn implied(parameter: &dyn Fn(&str) -> Option<String>) -> Result<Place, Error> {
        let has_files = |visit: &Mutex<Visit>| visit.try_lock().is_none_or(|it| it.files.is_some());
        let now = Era::now();
        let is_open = |(era, _, visit): &&Known| *era == now && has_files(visit);
        let open: Vec<Place> = KNOWN.lock().iter().filter(is_open).map(|it| it.1.clone()).collect();
        let node =
            |name: &str| if name == "node" { variable("QUORATE_NODE") } else { parameter(name) };
        let place = match (parameter("vfs").is_some(), &open[..]) {
            (false, [only]) => Some(only.clone()),
            (false, [_, _, ..]) => None,
            _ => Place::of(&node)?,
        };
        let advice =
            "the URI does not specify a Quorate database. Use file:NAME?vfs=quorate&node=HOST:PORT";
        place.ok_or_else(|| Error::Invalid(advice.into()))
    }

    /// The first call waits until `deadline` for a node that is away.
    pub(crate) fn files(
        &self,
        name: &str,
        may_create: bool,
        deadline: Instant,
    ) -> Result<Files, Error> {
        let visit = {
            let now = Era::now();
            let mut known = KNOWN.lock();
            let found = known.iter().position(|it| it.0 == now && it.1 == *self);
            let at = found.unwrap_or(known.len());
            if found.is_none() {
                known.push((now, self.clone(), Arc::default()));
            }
            Arc::clone(&known[at].2)
        };
        let mut visit = visit.lock();
        let Some(files) = visit.files.clone() else {
            return Ok(visit
                .files
                .insert(Files::of(&self.open(name, may_create, deadline)?))
                .clone());
        };
        let status =
            files.database()?.guest_status().filter(|_| matches!(self, Place::Nodes { .. }));
        let is_lost = status.is_some_and(|status| {
            status.problem.is_some() && status.age.is_none_or(|age| age > REVISIT)
        });
        if is_lost && visit.retried.is_none_or(|at| at.elapsed() > REVISIT) {
            visit.retried = Some(Instant::now());
            if let Ok(database) = quorate::forks::locks::MutexGuard::unlocked(&mut visit, || {
                self.open(name, may_create, Instant::now())
            }) && database
                .connect_internal()?
                .fresh(quorate::Freshness::Linearizable, None)
                .is_ok()
            {
                return Ok(visit.files.insert(Files::of(&database)).clone());
            }
        }
        Ok(files)
    }

    fn open(&self, name: &str, may_create: bool, deadline: Instant) -> Result<Database, Error> {
        let (addresses, secret, tls) = match self {
            Place::Nodes { addresses, secret, tls } => (addresses, secret, tls),
            Place::Owner(owner) => return attach(owner, deadline),
        };
        let mut credentials = Credentials::default();
        if let Some(secret) = secret {
            credentials = credentials.with_secret(secret);
        }
        if let Some([cert, key, ca]) = tls {
            credentials = credentials.with_tls(TlsParams::new(cert, key, ca));
        }
        let options = GuestOptions::default().with_credentials(credentials);
        loop {
            let (mut reasons, mut is_away) = (Vec::new(), false);
            for address in answering_first(addresses, &options) {
                let visit = |classes: &[&str]| {
                    Database::visit(address, options.clone().with_classes(classes.iter().copied()))
                };
                match visit(&CLASSES) {
                    Ok(database) => return Ok(database),
                    Err(GuestError::UnknownClass { .. }) if may_create => {
                        add_classes(&visit(&[]).map_err(unavailable)?, deadline)?;
                        return visit(&CLASSES).map_err(unavailable);
                    }
                    Err(GuestError::UnknownClass { .. }) => {
                        return Err(Error::Missing(name.into()));
                    }
                    Err(error) => {
                        is_away |= is_node_away(&error);
                        reasons.push(error.to_string());
                    }
                }
            }
            if !(is_away && pause(deadline)) {
                return Err(unavailable(reasons.join("; ")));
            }
        }
    }
}

fn attach(owner: &str, deadline: Instant) -> Result<Database, Error> {
    loop {
        // Each connection of SQLite needs up to three of the worker's.
        match Database::attach(owner, AttachOptions::default().with_max_connections(4096)) {
            Err(AttachError::NotFound { user, .. })
                if Folder::setting("user").is_some_and(|first| first != user.to_string()) =>
            {
                return Err(Error::Unavailable(format!(
                    "this process has changed to user {user}, and --attach reaches only a node of \
                     the same user. Run the node and `quorate sqlite run` as user {user}, or pass \
                     --node instead"
                )));
            }
            Err(error) if is_owner_away(&error) && pause(deadline) => {}
            attached => return attached.map_err(unavailable),
        }
    }
}

/// Waits until `deadline` for the quorum that the first file needs: the cluster may be starting.
pub(crate) fn add_classes(database: &Database, deadline: Instant) -> Result<(), Error> {
    loop {
        match classes::add_to(database) {
            Err(Error::Unavailable(_)) if pause(deadline) => {}
            added => return added,
        }
    }
}

/// Waits before another attempt. Returns false if there is no time for one.
fn pause(deadline: Instant) -> bool {
    let has_time = Instant::now() < deadline;
    if has_time {
        std::thread::park_timeout(PAUSE);
    }
    has_time
}

/// True if the node may be starting or stopping.
pub fn is_node_away(error: &GuestError) -> bool {
    use AdminClientError::{Address, Params, Rejected, Stranger, Tls};
    match error {
        GuestError::Connect(
            Address { .. } | Params(_) | Tls { .. } | Rejected { .. } | Stranger { .. },
        ) => false,
        GuestError::Connect(_) | GuestError::Unable { .. } | GuestError::TimedOut { .. } => true,
        _ => false,
    }
}

/// True if the owner may be starting or stopping.
pub fn is_owner_away(error: &AttachError) -> bool {
    use std::io::ErrorKind::{BrokenPipe, ConnectionReset, UnexpectedEof};
    match error {
        AttachError::Io(error) => {
            matches!(error.kind(), BrokenPipe | ConnectionReset | UnexpectedEof)
        }
        other => matches!(other, AttachError::NotFound { .. } | AttachError::TimedOut),
    }
}

/// A machine that is off or a node that hangs refuses no connection, and would take a visit's whole
/// timeout. Nodes that are only slow still get their turn.
fn answering_first<'a>(addresses: &'a str, options: &GuestOptions) -> Vec<&'a str> {
    let mut all: Vec<&str> = addresses.split(',').map(str::trim).collect();
    let probe = options.clone().with_classes([""; 0]).with_timeout(Duration::from_millis(500));
    let is_silent = |address: &&&str| Database::visit(address, probe.clone()).is_err();
    let silent = all[..all.len() - 1].iter().take_while(is_silent).count();
    all.rotate_left(silent);
    all
}

fn unavailable(error: impl ToString) -> Error {
    Error::Unavailable(error.to_string())
}
