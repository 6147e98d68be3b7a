//! Opens the database that the options name: a running one, a folder, a backup, or an empty one.
//!
//! A folder is opened with the schema that it keeps, so that opening it never changes a table.
//! For the same reason no record of a folder or a backup expires.

use std::env;
use std::fs::{self, File};
use std::io::{ErrorKind, Read as _};
use std::path::{Path, PathBuf};
use std::sync::mpsc::{self, RecvTimeoutError};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use clap::Args;
use quorate::doctor::{self, DoctorError};
use quorate::{
    AttachOptions, Canceller, Database, DatabaseParams, Dictionary, DurableError, GuestError,
    GuestOptions, Key, OpenError, Options, RestoreError,
};

use crate::failure::{Failure, USAGE};
use crate::key::{self, KeyFile};
use crate::operator::Reach;
use crate::{names, operator, output};

/// A quorum answers much sooner. Without one, old data with a warning is better than a long wait.
pub(crate) const FRESH_LIMIT: Duration = Duration::from_secs(5);

/// An ordinary election takes less time. A lag that ends sooner needs no warning.
const ELECTION_LIMIT: Duration = Duration::from_secs(2);

pub(crate) const READ_ONLY: &str = "the database was opened with --read-only";

/// The first bytes of a SQLite file.
pub(crate) const SQLITE_MAGIC: &[u8; 16] = b"SQLite format 3\0";

/// A node of a running cluster, and the credentials that it asks for.
#[derive(Args, Clone, Debug)]
#[command(next_help_heading = "A running cluster")]
pub(crate) struct Node {
    /// Address of any node: host:port, [ipv6]:port or unix:/path. Several addresses, separated by
    /// commas, are tried in order
    #[arg(long, value_name = "ADDR")]
    pub(crate) node: Option<String>,

    /// How long to wait for a response or a commit, in seconds, 1 to 86400
    #[arg(long, value_name = "SECONDS", env = "QUORATE_TIMEOUT", default_value_t = 40)]
    #[arg(value_parser = clap::value_parser!(u64).range(1..=86_400))]
    timeout: u64,

    /// CA certificate (PEM) of a cluster that uses TLS
    #[arg(long, value_name = "FILE", env = "QUORATE_CA")]
    ca: Option<PathBuf>,

    /// Your certificate, from `quorate cert operator` or `quorate cert user`
    #[arg(long, value_name = "FILE", env = "QUORATE_CERT")]
    cert: Option<PathBuf>,

    /// Key of that certificate. The variable may also hold the key itself
    #[arg(long, value_name = "FILE", env = "QUORATE_KEY", hide_env_values = true)]
    key: Option<PathBuf>,

    /// File with the cluster's secret. Alternatively, set QUORATE_SECRET to the secret itself
    #[arg(long, value_name = "FILE", env = "QUORATE_SECRET_FILE")]
    secret_file: Option<PathBuf>,

    // The choice among several addresses, for a command that connects more than once.
    #[arg(skip)]
    chosen: Arc<OnceLock<String>>,
}

impl Node {
    pub(crate) fn timeout(&self) -> Duration {
        Duration::from_secs(self.timeout)
    }

    pub(crate) fn guest_options(&self) -> Result<GuestOptions, Failure> {
        let reach = self.reach();
        if !reach.is_complete() {
            return Err(Failure::new("incomplete TLS options. Pass all of --ca, --cert and --key"));
        }
        Ok(GuestOptions::default()
            .with_credentials(operator::credentials(&reach).map_err(Failure::new)?)
            .with_timeout(self.timeout())
            .with_database(params()))
    }

    /// The addresses that the flag or the variable names. The variable is read here and not by
    /// clap, so that `--db` and `--attach` can override it.
    pub(crate) fn named(&self) -> Option<String> {
        self.node.clone().or_else(|| env::var("QUORATE_NODE").ok().filter(|list| !list.is_empty()))
    }

    /// The files that were given, each with the name of its option.
    #[cfg(target_os = "linux")] // only `sqlite run` needs it
    pub(crate) fn credential_files(&self) -> impl Iterator<Item = (&'static str, &Path)> {
        let Node { ca, cert, key, secret_file, .. } = self;
        let all = [("ca", ca), ("cert", cert), ("key", key), ("secret-file", secret_file)];
        all.into_iter().filter_map(|(option, file)| Some((option, file.as_deref()?)))
    }

    fn reach(&self) -> Reach {
        let Node { timeout, ca, cert, key, secret_file, .. } = self.clone();
        Reach { json: false, timeout, ca, cert, key, secret_file }
    }
}

/// The database that a command works on.
#[derive(Args, Clone, Debug)]
#[command(next_help_heading = "A database")]
pub(crate) struct Source {
    /// The data directory of a closed database, or a backup file
    #[arg(long, value_name = "PATH", conflicts_with = "node")]
    pub(crate) db: Option<PathBuf>,

    /// A running database that the current user shares on this machine, as with `quorate serve
    /// --share`
    #[arg(long, value_name = "NAME", conflicts_with_all = ["db", "node", "schema", "classes"])]
    pub(crate) attach: Option<String>,

    /// Schema file for a new database
    #[arg(long, value_name = "FILE", conflicts_with = "node")]
    pub(crate) schema: Option<PathBuf>,

    #[command(flatten)]
    pub(crate) key: KeyFile,

    // The name of a new database without a schema, in place of its folder's.
    #[arg(skip)]
    pub(crate) new_name: Option<String>,

    /// Refuse all changes
    #[arg(long)]
    pub(crate) read_only: bool,

    /// Fetch only these tables from the cluster, such as Item,Order
    #[arg(long, value_name = "NAMES", value_delimiter = ',', visible_alias = "tables")]
    #[arg(conflicts_with_all = ["db", "schema"], help_heading = "A running cluster")]
    pub(crate) classes: Vec<String>,

    #[command(flatten)]
    pub(crate) node: Node,
}

impl Source {
    pub(crate) fn expect_no_idle_key(&self) -> Result<(), Failure> {
        let why = "it applies only to a data directory or a backup (the TLS key is --key)";
        if self.db.is_none() {
            return self.key.expect_none(why).map_err(Failure::new);
        }
        // A real key of TLS has always been passed over here.
        let lone = self.node.key.as_ref().filter(|key| self.node.cert.is_none() && key.is_file());
        match lone.map(fs::read_to_string) {
            Some(Ok(text)) if !text.contains("PRIVATE KEY") => Err(Failure::new(
                "nothing was changed: --key is the TLS key and does not encrypt a data directory. \
                 Pass --key-file instead",
            )),
            _ => Ok(()),
        }
    }
}

/// An open database, and the limits of its use.
pub(crate) struct Opened {
    pub(crate) database: Database,
    /// A sentence for the first line of the shell.
    pub(crate) description: String,
    /// The reason why nothing may be written.
    pub(crate) read_only: Option<&'static str>,
}

impl Opened {
    pub(crate) fn expect_writable(&self) -> Result<(), Failure> {
        self.read_only
            .map_or(Ok(()), |why| Err(Failure::new(format!("nothing was written: {why}"))))
    }

    /// Whether the records of a table are here.
    pub(crate) fn has(&self, table: &str) -> bool {
        self.database.chosen_classes().is_none_or(|chosen| chosen.iter().any(|name| name == table))
    }
}

/// Whether the options or the environment name a database that outlives the command.
pub(crate) fn is_named(source: &Source) -> bool {
    source.db.is_some()
        || source.attach.is_some()
        || (source.schema.is_none() && source.node.named().is_some())
}

/// Tells that no database is named, and returns the exit status for that.
pub(crate) fn unnamed(options: &str) -> u8 {
    output::note(&format!("error: no database specified. Pass {options}, or set QUORATE_NODE"));
    USAGE
}

/// The one node to connect to. If several are named, the first call blocks while it asks them.
pub(crate) fn address(node: &Node) -> Option<String> {
    let list = node.named()?;
    let chosen = node.chosen.get_or_init(|| match operator::choose(&list, &node.reach()) {
        Ok(address) => address.to_owned(),
        // The command's own attempt gives its usual error and exit status.
        Err(why) => {
            output::note(&format!("warning: {why}"));
            operator::addresses(&list)[0].to_owned()
        }
    });
    Some(chosen.clone())
}

/// As [`address`], but it asks anew and does not warn, for a command that waits for the nodes.
#[cfg(target_os = "linux")] // only `sqlite run` needs it
pub(crate) fn answering(node: &Node) -> Option<String> {
    let list = node.named()?;
    let chosen = operator::choose(&list, &node.reach());
    Some(chosen.unwrap_or_else(|_| operator::addresses(&list)[0]).to_owned())
}

pub(crate) fn open(source: &Source) -> Result<Opened, Failure> {
    source.expect_no_idle_key()?;
    let schema = source.schema.as_deref().map(schema).transpose()?;
    let mut read_only = source.read_only.then_some(READ_ONLY);
    if let Some(name) = &source.attach {
        let database = attach(name, &source.node, source.read_only)?;
        catch_up(&database).inspect(|why| warn_of_lag(why));
        let effect =
            if source.read_only { "read-only" } else { "changes are committed by its owner" };
        let description = format!("Attached to the running database {name} ({effect}).");
        return Ok(Opened { database, description, read_only });
    }
    let is_guest = source.db.is_none() && schema.is_none();
    let address = is_guest.then(|| address(&source.node)).flatten();
    let (database, description) = match (&source.db, address) {
        (Some(file), _) if file.is_file() => {
            read_only =
                Some("a backup is read-only. Restore it with `quorate backup restore` first");
            (
                backup(file, &source.key)?,
                format!("Opened the backup {} (read-only).", file.display()),
            )
        }
        (Some(path), _) => {
            let key = source.key.read().map_err(Failure::new)?;
            (
                folder(path, source.new_name.as_deref(), schema, key.as_ref(), !source.read_only)?,
                format!("Opened the data directory {}.", path.display()),
            )
        }
        (None, Some(address)) => {
            let database = visit(&address, &source.node, &source.classes, source.read_only)?;
            (database, of_guest(&address, source.read_only))
        }
        (None, None) if !source.classes.is_empty() => {
            return Err(Failure::new("--classes needs a cluster. Pass --node ADDR"));
        }
        (None, None) => {
            let dictionary = schema.unwrap_or_else(|| empty("memory"));
            let name = dictionary.name().to_owned();
            let database = Database::open(&name, dictionary, params()).map_err(Failure::new)?;
            (database, "Using an empty in-memory database, which is discarded on exit.".to_owned())
        }
    };
    Ok(Opened { database, description, read_only })
}

/// The [description](Opened::description) of a guest.
pub(crate) fn of_guest(address: &str, is_read_only: bool) -> String {
    let effect = if is_read_only { "read-only" } else { "changes are replicated to all nodes" };
    format!("Connected to the cluster at {address} as a guest ({effect}).")
}

/// Memory is taken as it is used. People type slowly, so a transaction has no time limit.
pub(crate) fn params() -> DatabaseParams {
    DatabaseParams::default().with_segment_size_bytes(1 << 40).with_transaction_limit_ms(0)
}

fn empty(name: &str) -> Dictionary {
    let named = |name| Dictionary::parse(&format!("declare database {name};"));
    named(name).or_else(|_| named("data")).expect("a schema without classes is good")
}

fn schema(file: &Path) -> Result<Dictionary, Failure> {
    let failed = |why: String| Failure::new(format!("{}: {why}", file.display()));
    let text = fs::read_to_string(file).map_err(|error| failed(error.to_string()))?;
    parse(file, &text)
}

fn parse(file: &Path, text: &str) -> Result<Dictionary, Failure> {
    let parsed = Dictionary::parse_kept(text.trim_start_matches('\u{feff}'));
    parsed.map_err(|errors| Failure::new(format!("{}: {errors}", file.display())))
}

/// Of `node` only the timeout counts: a worker needs no credentials.
pub(crate) fn attach(name: &str, node: &Node, is_read_only: bool) -> Result<Database, Failure> {
    let options = AttachOptions::default()
        .with_timeout(Duration::from_secs(node.timeout))
        .with_transaction_limit_ms(params().transaction_limit_ms)
        .with_read_only(is_read_only);
    Database::attach(name, options).map_err(Failure::new)
}

fn visit(
    address: &str,
    node: &Node,
    classes: &[String],
    is_read_only: bool,
) -> Result<Database, Failure> {
    let options = node.guest_options()?.with_read_only(is_read_only);
    let choose = |names: Vec<&String>| match names.is_empty() {
        true => options.clone(),
        false => options.clone().with_classes(names),
    };
    let visited = match Database::visit(address, choose(classes.iter().collect())) {
        // SQL ignores the case of names, and the cluster does not.
        Err(GuestError::UnknownClass { known, .. }) => {
            let spelled = |name| known.iter().find(|known| known.eq_ignore_ascii_case(name));
            let names = classes.iter().map(|name| spelled(name.as_str()).unwrap_or(name));
            Database::visit(address, choose(names.collect()))
        }
        other => other,
    };
    let database = visited.map_err(Failure::new)?;
    catch_up(&database).inspect(|why| warn_of_lag(why));
    Ok(database)
}

/// Another guest of the same node. Ctrl-C ends the wait for its data, even if it is being caught.
pub(crate) fn copy_beside(guest: &Database, options: GuestOptions) -> Result<Database, Failure> {
    const LOOK: Duration = Duration::from_millis(50);
    let address = guest.guest_status().map(|status| status.address).unwrap_or_default();
    let canceller = Canceller::default();
    let options = options.with_canceller(canceller.clone());
    let (_is_visiting, has_ended) = mpsc::channel::<()>();
    let watch = move || {
        while has_ended.recv_timeout(LOOK) == Err(RecvTimeoutError::Timeout) {
            crate::interrupt::is_raised().then(|| canceller.cancel());
        }
    };
    std::thread::Builder::new().spawn(watch).map_err(Failure::new)?;
    Database::visit(&address, options).map_err(Failure::new)
}

/// A command must see the writes of the command before it, even through another node. Returns the
/// reason if a guest may not.
pub(crate) fn catch_up(database: &Database) -> Option<String> {
    match lag(database) {
        // A node reports a lag during every election, also if it lacks nothing.
        Some(why) => await_fresh(database, ELECTION_LIMIT).err().map(|_| why),
        None => await_fresh(database, FRESH_LIMIT).err(),
    }
}

/// [`lag`], unless it ends with an election. Only a recent lag is waited for, so that a long outage
/// does not delay every statement.
pub(crate) fn lasting_lag(database: &Database) -> Option<String> {
    let status = database.guest_status()?;
    let is_recent = status.age.is_some_and(|age| age < FRESH_LIMIT);
    status.problem.filter(|_| !is_recent || await_fresh(database, ELECTION_LIMIT).is_err())
}

/// Blocks until every acknowledged commit is visible here, for `limit` at most.
fn await_fresh(database: &Database, limit: Duration) -> Result<(), String> {
    let connection = database.connect().map_err(|error| error.to_string())?;
    let reached = connection.fresh(quorate::Freshness::Linearizable, Some(limit));
    reached.map(drop).map_err(|error| error.to_string())
}

/// The reason why a guest's copy may be out of date.
pub(crate) fn lag(database: &Database) -> Option<String> {
    database.guest_status()?.problem
}

pub(crate) fn warn_of_lag(why: &str) {
    output::note(&format!("warning: the data may be out of date: {why}"));
}

/// Refuses a SQLite file, and names the command that takes it.
pub(crate) fn expect_no_sqlite(path: &Path) -> Result<(), Failure> {
    let (mut start, name) = ([0; SQLITE_MAGIC.len()], path.display());
    // The bytes of a pipe can be read only once.
    let is_read =
        path.is_file() && File::open(path).and_then(|mut it| it.read_exact(&mut start)).is_ok();
    if !is_read || start != *SQLITE_MAGIC {
        return Ok(());
    }
    Err(Failure::new(format!(
        "{name} is a SQLite database. Import it with `quorate sqlite import --db FOLDER {name}`, \
         then open it with `quorate shell FOLDER --file NAME`"
    )))
}

fn backup(file: &Path, key_file: &KeyFile) -> Result<Database, Failure> {
    expect_no_sqlite(file)?;
    let name = file.display();
    let opened = File::open(file).map_err(|error| Failure::new(format!("{name}: {error}")))?;
    let key = key_file.read().map_err(Failure::new)?;
    let backup = key::read_backup(opened, key.as_ref()).map_err(|error| {
        if matches!(error, RestoreError::KeyNeeded | RestoreError::WrongKey) {
            return Failure::new(format!("{name}: {}", key::explain(&error)));
        }
        Failure::new(format!(
            "{name}: {error}\n\
             To load a CSV or JSON file, run `quorate shell` without arguments and type .import \
             {name}"
        ))
    })?;
    key_file.expect_used_by(&backup).map_err(Failure::new)?;
    let database = backup.info().name.clone();
    let options = Options::from(params()).sweeping(false);
    Database::restore(&database, backup, options).map_err(|e| Failure::new(format!("{name}: {e}")))
}

fn folder(
    path: &Path,
    new_name: Option<&str>,
    given: Option<Dictionary>,
    key: Option<&Key>,
    may_write: bool,
) -> Result<Database, Failure> {
    let (name, kept) = (path.display(), path.join("log/schema"));
    let is_new = match fs::read_dir(path) {
        Ok(mut entries) => entries.all(|e| e.is_ok_and(|entry| entry.file_name() == "lost+found")),
        Err(error) if error.kind() == ErrorKind::NotFound => true,
        Err(error) => return Err(Failure::new(format!("{name}: {error}"))),
    };
    let dictionary = if is_new {
        expect_creatable(path, may_write)?;
        // Before any file is made, so that the corrected command finds a new directory.
        key.map_or(Ok(()), Key::expect_fit).map_err(Failure::new)?;
        let stem = path.file_stem().unwrap_or_default().to_string_lossy();
        let name = new_name.map(str::to_owned).or_else(|| names::identifier(&stem));
        given.unwrap_or_else(|| empty(&name.unwrap_or_default()))
    } else if kept.exists() {
        let text = key::schema_text(path, key).map_err(|error| refusal(path, error.into()))?;
        let kept = parse(&kept, &text)?;
        // Version 0.1.0 did not note which fields only look like placeholders.
        let is_same = |given: &Dictionary| {
            given.as_stored() == kept.as_stored() && given.classes() == kept.classes()
        };
        if given.as_ref().is_some_and(|given| !is_same(given)) {
            return Err(Failure::new(format!(
                "cannot open {name}: its database has a different schema. Omit --schema to use the \
                 stored schema"
            )));
        }
        given.unwrap_or(kept)
    } else if path.join("log").is_dir() {
        return Err(Failure::new(match doctor::examine(path) {
            Err(DoctorError::OtherKind) => of_node(path),
            Err(error) => format!("{error}\n{WHILE_OPEN}"),
            Ok(_) => format!(
                "cannot open the database: {} is missing. Restore that file from a copy",
                kept.display()
            ),
        }));
    } else {
        return Err(Failure::new(format!(
            "cannot open {name}: it contains other files and no database. Choose a new or empty \
             directory"
        )));
    };
    let database = dictionary.name().to_owned();
    let opened = if may_write {
        let options = Options::from(params()).durable(key::durability(path, key)).sweeping(false);
        Database::open(&database, dictionary, options)
    } else {
        key::open_read_only(&database, dictionary, params(), path, key)
    };
    let database = opened.map_err(|error| refusal(path, error))?;
    if is_new {
        output::note(&format!("note: created a new database in {name}"));
    }
    Ok(database)
}

fn refusal(path: &Path, error: OpenError) -> Failure {
    match &error {
        OpenError::Durable(DurableError::OfNode) => Failure::new(of_node(path)),
        OpenError::Durable(DurableError::Folder { source, .. })
            if source.kind() == ErrorKind::WouldBlock =>
        {
            Failure::new(format!("{error}\n{WHILE_OPEN}"))
        }
        _ => Failure::new(key::explain(&error)),
    }
}

/// The refusal of a node's folder, with the commands that reach its data.
pub(crate) fn of_node(folder: &Path) -> String {
    format!(
        "cannot open {}: it is the data directory of a cluster node, not of a standalone database. \
         With the node running, use `quorate shell --node ADDR` or `quorate backup --node ADDR \
         FILE`. For a stopped node, pass --to to `quorate backup save`",
        folder.display()
    )
}

const WHILE_OPEN: &str = "While the database is open elsewhere, use --node ADDR (a cluster node), \
                          --attach NAME (a shared database) or a backup.";

/// Refuses names that were hardly meant for a new folder.
fn expect_creatable(path: &Path, may_create: bool) -> Result<(), Failure> {
    let name = path.to_string_lossy();
    let has_port = name.rsplit_once(':').is_some_and(|(_, port)| port.parse::<u16>().is_ok());
    if has_port || name.starts_with("unix:") {
        return Err(Failure::new(format!("{name} looks like an address. Pass --node {name}")));
    } else if !may_create {
        return Err(Failure::new(format!("there is no database in {name}")));
    }
    Ok(())
}
