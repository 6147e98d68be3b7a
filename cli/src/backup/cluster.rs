//! `quorate backup --node` and `--attach`: a running database's backup, into a file or a pipe.

use std::io::{self, IsTerminal as _, Write};

use quorate::{BackupError, BackupInfo, ClusterBackup, Database, GuestError, Key};

use super::options::BackupOptions;
use super::told;
use crate::failure::{Failure, status};
use crate::source::{self, unnamed};
use crate::whole_file::WholeFile;
use crate::{interrupt, output};

enum Origin {
    Node(Box<ClusterBackup>),
    /// A worker; or a guest's copy of all data, since a node of version 0.1.0 sends no backup.
    Copy(Database, Option<Key>),
}

/// Runs `quorate backup --node` or `--attach`.
pub(crate) fn of_cluster(options: &BackupOptions) -> u8 {
    let Some(address) = options.attach.clone().or_else(|| source::address(&options.node)) else {
        return unnamed("--attach NAME or --node ADDR");
    };
    let save = if options.file.as_os_str() == "-" { to_output } else { to_file };
    status(save(&address, options))
}

fn to_file(address: &str, options: &BackupOptions) -> Result<(), Failure> {
    let key = options.key.path().and_then(|path| path.canonicalize().ok());
    if key.is_some() && key == options.file.canonicalize().ok() {
        return Err(Failure::new(
            "no backup was written: it would overwrite its own key file. Choose another file name",
        ));
    }
    // Tried first, so that a wrong name is told before the node is asked.
    drop(WholeFile::create(&options.file, options.force)?);
    let mut origin = Origin::ask(address, options)?;
    interrupt::catch(false);
    let mut file = WholeFile::create(&options.file, options.force)?;
    let info = origin.write_to(&mut file).map_err(|error| {
        Failure::new(format!("{} was not written: {error}", options.file.display()))
    })?;
    file.keep()?;
    origin.confirm();
    output::line(&told(&info));
    Ok(())
}

fn to_output(address: &str, options: &BackupOptions) -> Result<(), Failure> {
    if io::stdout().is_terminal() {
        return Err(Failure::new(
            "cannot write a backup to a terminal. Pass a file name, or pipe the output into a \
             command",
        ));
    }
    let mut origin = Origin::ask(address, options)?;
    let info = origin.write_to(io::stdout().lock()).map_err(Failure::new)?;
    origin.confirm();
    output::note(&told(&info));
    Ok(())
}

impl Origin {
    /// Also returns the reason if the backup may lack commits. A worker's `address` is a name.
    fn reach(address: &str, options: &BackupOptions) -> Result<(Option<String>, Self), Failure> {
        let key = options.key.read().map_err(Failure::new)?;
        if options.attach.is_some() {
            let worker = source::attach(address, &options.node, true)?;
            return Ok((source::catch_up(&worker), Self::Copy(worker, key)));
        }
        let guest = options.node.guest_options()?.with_read_only(true);
        Ok(match ClusterBackup::begin(address, &guest) {
            Ok(backup) => {
                let backup = key.into_iter().fold(backup, ClusterBackup::with_key);
                (backup.lag().map(str::to_owned), Self::Node(Box::new(backup)))
            }
            Err(GuestError::Unsupported { .. }) => {
                let copy = Database::visit(address, guest).map_err(Failure::new)?;
                (source::catch_up(&copy), Self::Copy(copy, key))
            }
            Err(error) => return Err(Failure::new(error)),
        })
    }

    fn ask(address: &str, options: &BackupOptions) -> Result<Self, Failure> {
        let (lag, origin) = Self::reach(address, options)?;
        if let Some(why) = lag {
            if options.require_quorum {
                let message =
                    format!("no backup was written, because it might lack commits: {why}");
                return Err(Failure { is_passing: true, ..Failure::new(message) });
            }
            source::warn_of_lag(&why);
        }
        Ok(origin)
    }

    fn write_to(&mut self, to: impl Write) -> Result<BackupInfo, BackupError> {
        match self {
            Self::Node(backup) => backup.write_to(to),
            Self::Copy(database, Some(key)) => database.backup_with_key(to, key),
            Self::Copy(database, None) => database.backup(to),
        }
    }

    fn confirm(self) {
        if let Self::Node(backup) = self {
            if backup.lacks_key() {
                output::note(
                    "warning: this backup is not encrypted, although the node is. Pass --key-file \
                     FILE to encrypt backups",
                );
            }
            backup.confirm();
        }
    }
}
