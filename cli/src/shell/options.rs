//! The command lines of `shell`, `query`, `import`, `export` and `backup`, and their help.

use std::path::PathBuf;

use clap::Args;

use crate::operator::Reach;
use crate::transfer::options::{ExportOptions, ImportOptions};

/// The ways to print rows.
#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum)]
pub(crate) enum Mode {
    Table,
    Line,
    Csv,
    Tsv,
    Json,
    Jsonl,
}

/// A node of a running cluster, and the credentials that it asks for.
#[derive(Args, Clone, Debug)]
#[command(next_help_heading = "A running cluster")]
pub(crate) struct Node {
    /// Where any of its nodes listens: host:port, [ipv6]:port or unix:/path
    #[arg(long, value_name = "ADDR")]
    pub(crate) node: Option<String>,

    /// How long to wait for an answer or a commit, in seconds, 1 to 86400
    #[arg(long, value_name = "SECONDS", env = "QUORATE_TIMEOUT", default_value_t = 40)]
    #[arg(value_parser = clap::value_parser!(u64).range(1..=86_400))]
    timeout: u64,

    /// For a cluster that speaks TLS: its CA, a file in PEM
    #[arg(long, value_name = "FILE", env = "QUORATE_CA")]
    ca: Option<PathBuf>,

    /// The operator's certificate, made by `quorate cert operator`
    #[arg(long, value_name = "FILE", env = "QUORATE_CERT")]
    cert: Option<PathBuf>,

    /// The key of that certificate; the variable may hold the key itself
    #[arg(long, value_name = "FILE", env = "QUORATE_KEY", hide_env_values = true)]
    key: Option<PathBuf>,

    /// For a cluster that has a secret: a file with it. The variable QUORATE_SECRET may hold the
    /// secret itself
    #[arg(long, value_name = "FILE", env = "QUORATE_SECRET_FILE")]
    secret_file: Option<PathBuf>,
}

impl Node {
    pub(super) fn reach(&self) -> Reach {
        let Node { timeout, ca, cert, key, secret_file, .. } = self.clone();
        Reach { json: false, timeout, ca, cert, key, secret_file }
    }
}

/// The database that a command works on.
#[derive(Args, Clone, Debug)]
#[command(next_help_heading = "A database")]
pub(crate) struct Source {
    /// The folder of a closed database, or a backup file
    #[arg(long, value_name = "PATH", conflicts_with = "node")]
    pub(crate) db: Option<PathBuf>,

    /// The schema of a new database
    #[arg(long, value_name = "FILE", conflicts_with = "node")]
    pub(crate) schema: Option<PathBuf>,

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

/// How results are printed.
#[derive(Args, Clone, Debug)]
pub(crate) struct Printing {
    /// How rows are printed [default: table]
    #[arg(long, conflicts_with_all = ["json", "csv"])]
    mode: Option<Mode>,

    /// Print each result as a JSON array of objects
    #[arg(long, conflicts_with = "csv")]
    json: bool,

    /// Print each result as CSV with a header
    #[arg(long)]
    csv: bool,

    /// Print the time of each statement to standard error
    #[arg(long)]
    pub(super) timer: bool,
}

impl Printing {
    pub(super) fn mode(&self) -> Mode {
        let flagged = [(self.json, Mode::Json), (self.csv, Mode::Csv)];
        let flagged = flagged.into_iter().find_map(|(is_given, mode)| is_given.then_some(mode));
        self.mode.or(flagged).unwrap_or(Mode::Table)
    }
}

/// Options of `quorate shell`.
#[derive(Args, Clone, Debug)]
pub(crate) struct ShellOptions {
    /// The folder of a closed database, created if it is missing, or a backup file
    #[arg(conflicts_with_all = ["db", "node", "classes"])]
    pub(super) path: Option<PathBuf>,

    #[command(flatten)]
    pub(super) printing: Printing,

    #[command(flatten)]
    pub(super) source: Source,
}

/// Options of `quorate query`.
#[derive(Args, Clone, Debug)]
pub(crate) struct QueryOptions {
    /// Statements or dot commands, run in their order [default: from standard input]
    pub(super) sql: Vec<String>,

    #[command(flatten)]
    pub(super) printing: Printing,

    #[command(flatten)]
    pub(super) source: Source,
}

/// Options of `quorate import`.
#[derive(Args, Clone, Debug)]
pub(crate) struct ImportCommand {
    #[command(flatten)]
    pub(super) options: ImportOptions,

    #[command(flatten)]
    pub(super) source: Source,
}

/// Options of `quorate export`.
#[derive(Args, Clone, Debug)]
pub(crate) struct ExportCommand {
    #[command(flatten)]
    pub(super) options: ExportOptions,

    #[command(flatten)]
    pub(super) source: Source,
}

/// Options of the short form of `quorate backup`, for a running cluster.
#[derive(Args, Clone, Debug)]
pub(crate) struct BackupOptions {
    /// The file for the backup of a running cluster; only its owner can read it
    pub(crate) file: PathBuf,

    /// Replace the file if it exists
    #[arg(long)]
    pub(crate) force: bool,

    #[command(flatten)]
    pub(crate) node: Node,
}

pub(crate) const SHELL_HELP: &str = "\
Examples:
  quorate shell                          an empty database in memory
  quorate shell data/shop                a folder
  quorate shell --node 127.0.0.1:7000    a running cluster

Statements are SQLite's SQL and end with a semicolon. Type .help for the commands of the shell. \
Without a terminal the shell reads a script, as quorate query does.

The history is in ~/.quorate/history, or in the file that QUORATE_HISTORY names; an empty name \
keeps none. Long results go to QUORATE_PAGER, PAGER or less. NO_COLOR turns colours off.";

pub(crate) const QUERY_HELP: &str = "\
Examples:
  quorate query --node 127.0.0.1:7000 'SELECT count(*) FROM Item'
  quorate query --db data/shop --json 'SELECT * FROM Item'
  quorate query --db data/shop .dump | quorate query --db data/copy
  quorate query '.import sales.csv' 'SELECT sum(price) FROM sales'

Without --node, --db and the variable QUORATE_NODE the database is empty and in memory. Each \
statement commits by itself unless it stands between BEGIN and COMMIT. The first error ends the \
command.

Exit status:
  0    all statements ran, or the reader closed the output
  1    a statement failed, or the database was not reached
  2    wrong arguments
  3    a commit is in doubt: it may still happen
  4    a conflict or no quorum: that transaction may be run again
  130  interrupted";

pub(crate) const IMPORT_HELP: &str = "\
Examples:
  quorate import --db data/shop items.csv
  quorate import --node 127.0.0.1:7000 new.jsonl Item

Encoding, separator, header, decimal sign and order of dates are found in the file. Where it can \
be read in two ways, the import stops and names the line, the column and the option that decides. \
Up to 10000 rows or 8 MiB are one transaction; if a larger import fails, the message says which \
rows are written.

Exit status:
  0    imported
  1    not imported, or only in part
  2    wrong arguments
  3    a commit is in doubt: it may still happen
  130  interrupted";

pub(crate) const EXPORT_HELP: &str = "\
Examples:
  quorate export --db data/shop Item items.csv
  quorate export --node 127.0.0.1:7000 Item --format jsonl

The file holds the table at one moment, and quorate import reads it back. For the result of a \
query use quorate query with --csv or --json.

Exit status:
  0    exported
  1    not exported; no file was made or changed
  2    wrong arguments
  130  interrupted";

pub(crate) const BACKUP_HELP: &str = "\
Examples:
  quorate backup --node 127.0.0.1:7000 shop.backup
  quorate backup save data/shop shop.backup
  quorate backup restore shop.backup --into data/copy

A cluster goes on working during its backup. quorate shell FILE looks into a backup.

Exit status:
  0    done; a saved backup is complete and on disk
  1    not done, or the backup is damaged; no backup was made or changed
  2    wrong arguments
  130  interrupted";
