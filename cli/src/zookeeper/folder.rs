//! The data folder: its place, ZooKeeper's data beside it, and the file with the server's identity.

use std::fs::{self, File};
use std::io::{self, Write as _};
use std::path::Path;

use quorate_coordination::ensemble::Identity;

use super::failure::Failure;
use super::properties::read_text;
use super::settings::{FOLDER, Settings};

pub(super) const IMPORT_FILE: &str = "import.backup";
const IDENTITY: &str = "ensemble.json";

/// Notes in `dataDir` that outlive the folder: the data is in `dataLogDir`; the ensemble has grown
/// beyond a file that lists one server.
const ELSEWHERE: &str = "quorate.elsewhere";
const GROWN: &str = "quorate.grown";

/// ZooKeeper's file by which an operator allows one start without data, despite `db.autocreate`.
const INITIALIZE: &str = "initialize";

fn names(folder: &Path) -> io::Result<Vec<String>> {
    match fs::read_dir(folder) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(Vec::new()),
        entries => entries?.map(|it| Ok(it?.file_name().to_string_lossy().into_owned())).collect(),
    }
}

pub(super) fn has_data(settings: &Settings) -> bool {
    settings.folder().is_some_and(|it| names(it).is_ok_and(|it| !it.is_empty()))
}

/// Refuses to serve an empty tree to the clients of a server that had data.
pub(super) fn expect_no_data_left_behind(settings: &Settings) -> Result<(), Failure> {
    let Some(data_dir) = &settings.data_dir else { return Ok(()) };
    if has_data(settings) || data_dir.join(IMPORT_FILE).exists() {
        return Ok(());
    }
    expect_no_note(data_dir, ELSEWHERE)?;
    if settings.needs_initialize && !data_dir.join(INITIALIZE).exists() {
        return Err(Failure::Data(format!(
            "cannot start: the server has no data, and db.autocreate is false. To start without \
             data, create the empty file {:?}",
            data_dir.join(INITIALIZE)
        )));
    }
    if settings.ensemble.as_ref().is_none_or(|ensemble| ensemble.servers.0.len() == 1) {
        expect_no_note(data_dir, GROWN)?;
    }
    let is_data = |name: &String| {
        let mut parts = name.split('.');
        matches!(parts.next(), Some("log" | "snapshot")) && parts.next() != Some("0")
    };
    for old in [data_dir].into_iter().chain(&settings.log_dir).map(|dir| dir.join("version-2")) {
        let names = names(&old).map_err(Failure::io(format!("cannot read {}", old.display())))?;
        if names.iter().any(is_data) {
            return Err(Failure::Data(format!(
                "cannot start: {} contains ZooKeeper data that has not been imported. Run `quorate \
                 zookeeper import` on one server. On the other servers, or to start with an empty \
                 znode tree, move that directory elsewhere",
                old.display()
            )));
        }
    }
    Ok(())
}

fn expect_no_note(data_dir: &Path, name: &str) -> Result<(), Failure> {
    let file = data_dir.join(name);
    if !file.exists() {
        return Ok(());
    }
    Err(Failure::Data(format!(
        "cannot start: the server's data is missing. {} To start without that data, delete \
         {file:?}",
        quorate::printable(read_text(&file)?.trim())
    )))
}

/// Deletes the file `initialize` once the folder has data, so that it does not cover a later loss.
pub(super) fn use_up_initialize(settings: &Settings) -> Result<(), Failure> {
    let is_due = settings.needs_initialize && settings.folder().is_some();
    match settings.data_dir.as_ref().map(|dir| dir.join(INITIALIZE)) {
        Some(file) if is_due && file.exists() => {
            fs::remove_file(&file).map_err(Failure::io(format!("cannot delete {}", file.display())))
        }
        _ => Ok(()),
    }
}

/// Remembers that the data is in `dataLogDir`, whose disk may be missing at the next start.
pub(super) fn note_place(settings: &Settings) -> Result<(), Failure> {
    match settings.data_dir.as_ref().zip(settings.folder()) {
        Some((data_dir, folder)) if folder != data_dir.join(FOLDER) => {
            let text = format!("The data was in {folder:?}: check dataLogDir and its disk.\n");
            save(data_dir, ELSEWHERE, text.as_bytes())
        }
        _ => Ok(()),
    }
}

/// Remembers that this server must not found an ensemble alone again.
pub(super) fn note_growth(data_dir: &Path) -> Result<(), Failure> {
    save(data_dir, GROWN, b"Other servers have the data: add their server.N lines.\n")
}

pub(super) fn load_identity(folder: &Path) -> Result<Option<Identity>, Failure> {
    let file = folder.join(IDENTITY);
    if !file.exists() {
        return Ok(None);
    }
    serde_json::from_str(&read_text(&file)?).map(Some).map_err(|error| {
        Failure::Data(format!(
            "cannot start: {} is damaged ({error}). Delete this file, then start the server while \
             the other servers are running",
            file.display()
        ))
    })
}

pub(super) fn save_identity(folder: &Path, identity: &Identity) -> Result<(), Failure> {
    save(folder, IDENTITY, &serde_json::to_vec_pretty(identity).expect("an identity is plain data"))
}

/// Deletes a file for good, if it exists.
pub(super) fn delete(file: &Path) -> Result<(), Failure> {
    let deleted = match fs::remove_file(file) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
        deleted => deleted.and_then(|()| File::open(file.with_file_name("."))?.sync_all()),
    };
    deleted.map_err(Failure::io(format!("cannot delete {file:?} (delete it manually)")))
}

pub(super) fn save(folder: &Path, name: &str, bytes: &[u8]) -> Result<(), Failure> {
    let (draft, path) = (folder.join(format!("{name}.new")), folder.join(name));
    let save = || {
        fs::create_dir_all(folder)?;
        let mut file = File::create(&draft)?;
        file.write_all(bytes)?;
        file.sync_all()?;
        fs::rename(&draft, &path)?;
        File::open(folder)?.sync_all()
    };
    save().map_err(Failure::io(format!("cannot write {}", path.display())))
}
