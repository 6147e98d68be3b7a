//! `quorate key`, and the option `--key-file` of the commands that open folders and backups.

mod opening;
pub(crate) mod replaced;

use std::env;
use std::error::Error;
use std::io::{ErrorKind, Write as _};
use std::path::{Path, PathBuf};

use quorate::doctor::DoctorError;
use quorate::{Backup, DurableError, Key, KeyError, NewFile, OpenError, RestoreError};
use quorate_server::DATA_KEY_VARIABLE as VARIABLE;

pub(crate) use self::opening::{durability, open_read_only, read_backup, read_node, schema_text};
use crate::report::{self, Done, at};

/// The option for the key, as messages name it.
pub(crate) const OPTION: &str = "--key-file FILE";

pub(crate) const HELP: &str = "\
Examples:
  quorate key new shop.key
  quorate key change data/shop --to shop.key
  quorate key change data/shop --from shop.key --to next.key
  quorate key change data/shop --from next.key --decrypt

Exit status:
  0    success
  1    the command failed
  2    invalid arguments";

/// The subcommands of `quorate key`.
#[derive(clap::Subcommand, Clone, Debug)]
pub(crate) enum Action {
    /// Generate a random key in a new file, which only its owner can read
    New {
        /// The key file; it must not exist
        file: PathBuf,
    },
    /// Encrypt or decrypt the data directory of a closed database or node, or change its key
    Change {
        /// The data directory
        folder: PathBuf,
        /// The current key file, if the data directory is encrypted
        #[arg(long, value_name = "FILE")]
        from: Option<PathBuf>,
        /// The new key file
        #[arg(long, value_name = "FILE", required_unless_present = "decrypt")]
        to: Option<PathBuf>,
        /// Store the data without encryption
        #[arg(long, conflicts_with = "to", requires = "from")]
        decrypt: bool,
    },
}

// No doc comment: clap would show it as the summary of some commands.
#[derive(clap::Args, Clone, Debug, Default)]
pub(crate) struct KeyFile {
    /// Key file of an encrypted data directory or backup, as from `quorate key new`. Defaults to
    /// the file named by QUORATE_DATA_KEY_FILE
    #[arg(long, value_name = "FILE")]
    key_file: Option<PathBuf>,
}

impl KeyFile {
    pub(crate) fn path(&self) -> Option<PathBuf> {
        self.key_file.clone().or_else(|| env::var_os(VARIABLE).map(PathBuf::from))
    }

    pub(crate) fn read(&self) -> Result<Option<Key>, String> {
        match self.path() {
            Some(path) if path.as_os_str().is_empty() => {
                Err(format!("{VARIABLE} is empty. Set it to the path of a key file, or unset it"))
            }
            path => read(path.as_deref()).inspect(|key| {
                if key.as_ref().is_some_and(Key::is_pem) {
                    crate::output::note(
                        "warning: the encryption key is a PEM file, and renewing that file would \
                         make the data unreadable. Switch to a dedicated key with `quorate key \
                         change`",
                    );
                }
            }),
        }
    }

    /// The keys that the file held before `cert renew`.
    pub(crate) fn replaced(&self) -> Vec<Key> {
        self.path().map(|path| replaced::keys_of(&path)).unwrap_or_default()
    }

    /// Refuses the flag. The variable is set once for many commands, so it is passed over.
    pub(crate) fn expect_none(&self, why: &str) -> Result<(), String> {
        let refusal = |_| Err(format!("--key-file has no effect: {why}. Omit it"));
        self.key_file.as_ref().map_or(Ok(()), refusal)
    }

    pub(crate) fn expect_used_by(&self, backup: &Backup<'_>) -> Result<(), String> {
        if backup.is_encrypted() { Ok(()) } else { self.expect_none("the backup is not encrypted") }
    }
}

pub(crate) fn read(file: Option<&Path>) -> Result<Option<Key>, String> {
    let Some(file) = file else { return Ok(None) };
    Key::read(file).map(Some).map_err(|error| match error {
        KeyError::File { .. } => error.to_string(),
        _ => at(file, &error).to_string(),
    })
}

/// The error's message, with the option if it asks for a key.
pub(crate) fn naming(option: &str, error: &(dyn Error + 'static)) -> String {
    if asks_for_key(error) { format!("{error} ({option})") } else { error.to_string() }
}

pub(crate) fn explain(error: &(dyn Error + 'static)) -> String {
    naming(OPTION, error)
}

/// Transparent variants hide their inner error from `source`, so each is opened here.
fn asks_for_key(error: &(dyn Error + 'static)) -> bool {
    match (error.downcast_ref(), error.downcast_ref(), error.downcast_ref()) {
        (Some(OpenError::Durable(inner)), ..)
        | (_, Some(RestoreError::Durable(inner)), _)
        | (.., Some(DoctorError::Folder(inner))) => asks_for_key(inner),
        (Some(OpenError::Restore(inner)), ..) => asks_for_key(inner),
        (_, Some(RestoreError::Increment { error, .. }), _) => asks_for_key(&**error),
        (_, Some(RestoreError::KeyNeeded | RestoreError::WrongKey), _) => true,
        _ => matches!(error.downcast_ref(), Some(DurableError::KeyNeeded | DurableError::WrongKey)),
    }
}

/// Runs `quorate key`.
pub(crate) fn run(action: &Action) -> u8 {
    report::finish(match action {
        Action::New { file } => new(file),
        Action::Change { folder, from, to, .. } => change(folder, from.as_deref(), to.as_deref()),
    })
}

fn new(path: &Path) -> Done {
    let (mut bytes, name) = ([0; 32], path.display());
    getrandom::fill(&mut bytes).map_err(|error| format!("cannot generate a key: {error}"))?;
    let written = NewFile::create(path).and_then(|mut file| {
        writeln!(file, "{}", bytes.map(|byte| format!("{byte:02x}")).concat())?;
        file.keep()
    });
    written.map_err(|error| match error.kind() {
        ErrorKind::AlreadyExists => {
            format!("no key was written: {name} already exists. Choose another file name").into()
        }
        _ => at(path, &error),
    })?;
    Ok(format!("wrote {name}; keep a copy elsewhere, since data is lost with its key"))
}

fn change(folder: &Path, from: Option<&Path>, to: Option<&Path>) -> Done {
    let (from, to, name) = (read(from)?, read(to)?, folder.display());
    if from == to {
        return Err("nothing was changed: --from and --to contain the same key".into());
    } else if !folder.join("log").is_dir() {
        return Err(format!("there is no database in {name}").into());
    }
    quorate::change_key(folder, from.as_ref(), to.as_ref())
        .map_err(|error| naming("--from FILE", &error))?;
    Ok(match (from, to) {
        (None, _) => format!("{name} is encrypted; its earlier backups and copies are not"),
        (_, None) => format!("{name} is decrypted; its earlier backups still need the key"),
        _ => format!("{name} has the new key; its earlier backups still need the former one"),
    })
}
