//! Looks at what a database's next start needs, while its data can still be saved. It also finds
//! data that was set aside. It only reports, and changes nothing.

use std::fs;
use std::os::unix::fs::MetadataExt as _;
use std::path::{self, Path, PathBuf};

use quorate_durable::{BEFORE_RECOVERY, Durability, FileWatch, Inspect, LOG, PARTS};
use quorate_forks::locks::Mutex;
use quorate_log::Key;
use tracing::warn;

use crate::health::{NodeHealth, Warning};
use crate::problem_kind::ProblemKind::{Backup, Restart, SetAside};
use crate::text::printable;

/// How a backup is called that a server saves at its end, because its files were deleted.
pub const RESCUED: &str = "rescued-";

#[derive(Debug)]
pub(crate) struct Inspector {
    /// With the folder's absolute path.
    pub(crate) durability: Durability,
    pub(crate) files: FileWatch,
    /// Those of the folders of the log and the checkpoints.
    inodes: [Option<u64>; 3],
    /// Why the program's settings would not start it again.
    pub(crate) unfit_settings: Mutex<Option<String>>,
    /// Why the last timed backup was not written.
    pub(crate) backup_failure: Mutex<Option<String>>,
    /// The newest damaged log that the data directory had when it was opened.
    pub(crate) damaged_log: Option<PathBuf>,
    found: Mutex<Vec<Warning>>,
}

impl Inspector {
    pub(crate) fn new(durability: &Durability, files: FileWatch) -> Self {
        let mut durability = durability.clone();
        if let Ok(absolute) = path::absolute(&durability.folder) {
            durability.folder = absolute;
        }
        let inodes = inodes(&durability.folder);
        let new = Self {
            damaged_log: damaged_log(&durability.folder),
            durability,
            files,
            inodes,
            unfit_settings: Mutex::default(),
            backup_failure: Mutex::default(),
            found: Mutex::default(),
        };
        new.inspect();
        new
    }

    /// Reads the disk, so the listener must not call it. Logs each new finding.
    pub(crate) fn inspect(&self) {
        let restart = [self.changed_key().or_else(|| self.pem_key()), self.changed_folder()]
            .into_iter()
            .flatten();
        let mut found: Vec<_> = restart.map(|text| Warning::new(Restart, text)).collect();
        found.extend(self.set_aside().map(|text| Warning::new(SetAside, text)));
        let before = std::mem::replace(&mut *self.found.lock(), found.clone());
        for new in found.iter().filter(|it| !before.contains(it)) {
            warn!("this database {}", printable(&new.text));
        }
    }

    /// Adds the findings of the last inspection.
    pub(crate) fn describe(&self, health: &mut NodeHealth) {
        health.encrypted = Some(self.durability.key.is_some());
        health.key_fingerprint = self.durability.key.as_ref().map(Key::fingerprint);
        health.warnings.extend(self.found.lock().iter().cloned());
        // The settings name the same files, so they would mostly repeat a finding.
        if health.warnings.iter().all(|it| it.kind != Restart)
            && let Some(why) = &*self.unfit_settings.lock()
        {
            health.warnings.push(Warning::new(Restart, format!("would fail to restart: {why}")));
        }
        if let Some(why) = &*self.backup_failure.lock() {
            let text = format!("did not write its last scheduled backup: {why}");
            health.warnings.push(Warning::new(Backup, text));
        }
    }

    pub(crate) fn changed_key(&self) -> Option<String> {
        let key = self.durability.key.as_ref()?;
        let file = key.file()?;
        // Opening a pipe would block.
        let read = |file: &Path| file.is_file().then(|| Key::read(file).ok()).flatten();
        let former = || self.durability.former_key.as_ref().and_then(Key::file).and_then(read);
        let state = match read(file) {
            Some(now) if now == *key || former().as_ref() == Some(key) => return None,
            Some(other) => format!("contains a different key ({})", other.fingerprint()),
            None => "is missing, empty or unreadable".to_owned(),
        };
        Some(format!(
            "would fail to restart: its key file {} {state}. Restore the original key ({}), or \
             save a backup with another key while it is still running",
            file.display(),
            key.fingerprint()
        ))
    }

    fn pem_key(&self) -> Option<String> {
        let text = "uses a PEM file as its encryption key, so renewing that file would make data \
                    and backups unreadable. Copy the file, stop the database, and run `quorate key \
                    new NEW` and `quorate key change FOLDER --from PEM --to NEW`";
        self.durability.key.as_ref()?.is_pem().then(|| text.to_owned())
    }

    fn changed_folder(&self) -> Option<String> {
        let folder = &self.durability.folder;
        if let Some(file) = self.files.first_missing() {
            // Lost data is reported as a problem of the storage.
            return (!self.files.is_data_lost()).then(|| {
                let file = folder.join(file);
                format!("has lost its file {}. Save a backup, then restart it", file.display())
            });
        }
        let moved = inodes(folder).iter().zip(&self.inodes).position(|(now, then)| now != then)?;
        Some(format!(
            "would not find its data after a restart: {} was moved or replaced. Move it back, or \
             restart with the new path",
            if folder.exists() { folder.join(PARTS[moved]) } else { folder.clone() }.display()
        ))
    }

    fn set_aside(&self) -> Option<String> {
        let entries = fs::read_dir(&self.durability.folder).ok()?.flatten();
        let told = entries.filter_map(|entry| {
            let (why, command) = match entry.file_name().to_str()? {
                name if name.starts_with(BEFORE_RECOVERY) => {
                    ("`recover` may have lost", "backup save")
                }
                name if name.starts_with(RESCUED) => {
                    ("were in deleted files", "serve --restore FILE --folder NEW")
                }
                _ => return None,
            };
            Some(format!(
                "has kept commits that {why} in {}. Extract them with `quorate {command}`, then \
                 move or delete that copy",
                entry.path().display()
            ))
        });
        told.min()
    }
}

impl Inspect for Inspector {
    fn look(&self) {
        self.inspect();
    }
}

/// The log that was put aside last, if one is still there.
fn damaged_log(folder: &Path) -> Option<PathBuf> {
    let numbered = |folder: PathBuf, name: String| {
        fs::read_dir(folder).into_iter().flatten().flatten().filter_map(move |entry| {
            let number: u32 = entry.file_name().to_str()?.strip_prefix(&name)?.parse().ok()?;
            Some((number, entry.path()))
        })
    };
    let beside = numbered(folder.to_owned(), format!("{LOG}.damaged-"));
    beside.chain(numbered(folder.join(LOG), "damaged-".to_owned())).max().map(|(_, path)| path)
}

fn inodes(folder: &Path) -> [Option<u64>; 3] {
    PARTS.map(|part| Some(fs::metadata(folder.join(part)).ok()?.ino()))
}

/// Lets a backup have this key even if it is a PEM file, and then warns.
pub(crate) fn accept_for_backup(key: &Key) {
    if key.is_pem() {
        warn!(
            "this backup's key is a PEM file. Keep a copy of it, because renewal replaces the file"
        );
        key.note_use();
    }
}
