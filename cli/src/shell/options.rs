//! The command lines of `shell` and `query`, and their help.

use std::path::PathBuf;

use clap::Args;

use crate::source::Source;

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

/// How results are printed.
#[derive(Args, Clone, Debug)]
pub(crate) struct Printing {
    /// Output format [default: table]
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
    /// The data directory of a closed database (created if it is missing), or a backup file
    #[arg(conflicts_with_all = ["db", "attach", "node", "classes"])]
    pub(super) path: Option<PathBuf>,

    /// Open this SQLite file of the database. The classes remain readable
    #[arg(long, value_name = "NAME")]
    pub(super) file: Option<String>,

    #[command(flatten)]
    pub(super) printing: Printing,

    #[command(flatten)]
    pub(super) source: Source,
}

/// Options of `quorate query`.
#[derive(Args, Clone, Debug)]
pub(crate) struct QueryOptions {
    /// Statements or dot commands, run in order [default: read from standard input]
    pub(super) sql: Vec<String>,

    /// Open this SQLite file of the database. The classes remain readable
    #[arg(long, value_name = "NAME")]
    pub(super) file: Option<String>,

    #[command(flatten)]
    pub(super) printing: Printing,

    #[command(flatten)]
    pub(super) source: Source,
}

pub(crate) const SHELL_HELP: &str = "\
Examples:
  quorate shell                          an empty database in memory
  quorate shell data/shop                a data directory
  quorate shell --node 127.0.0.1:7000    a running cluster
  quorate shell --attach shop            an application's shared database
  quorate shell data/shop --file app     a SQLite file in a data directory

Statements use SQLite's SQL dialect and end with a semicolon. Type .help to list the shell's \
commands. Without a terminal, the shell reads a script, as `quorate query` does.

The history is stored in ~/.quorate/history, or in the file named by QUORATE_HISTORY. An empty \
value disables it. Long results are shown with QUORATE_PAGER, PAGER or less. NO_COLOR turns \
colours off.";

pub(crate) const QUERY_HELP: &str = "\
Examples:
  quorate query --node 127.0.0.1:7000 'SELECT count(*) FROM Item'
  quorate query --db data/shop --json 'SELECT * FROM Item'
  quorate query --db data/shop .dump | quorate query --db data/copy
  quorate query '.import sales.csv' 'SELECT sum(price) FROM sales'

Without --node, --attach, --db or QUORATE_NODE, the command uses an empty in-memory database. Each \
statement commits by itself unless it is between BEGIN and COMMIT. The command stops at the first \
error. A `quorate serve` node runs the statements itself. With any other node, or with --classes, \
the data is copied into this process.

Exit status:
  0    all statements ran, or the reader closed the output
  1    a statement failed, or the database was unreachable
  2    invalid arguments
  3    a commit is in doubt: it may still take effect
  4    a conflict, no quorum, or a busy or lost node: the transaction can be retried
  130  interrupted";
