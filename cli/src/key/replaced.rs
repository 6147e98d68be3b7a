//! The keys that `cert renew` has replaced. A user may have encrypted a backup with one.
//!
//! They are in a directory of their own, so that `node-0.*` does not copy them to a node.

use std::error::Error;
use std::fs::{self, DirBuilder};
use std::io::{ErrorKind, Write as _};
use std::os::unix::fs::DirBuilderExt as _;
use std::path::{Path, PathBuf};

use quorate::{Key, NewFile};

use crate::report::at;

const FOLDER: &str = "replaced";

/// Copies a key, if it exists, to `replaced/NAME.key.N` with the first free number.
pub(crate) fn keep(key: &Path) -> Result<(), Box<dyn Error>> {
    let bytes = match fs::read(key) {
        Err(error) if error.kind() == ErrorKind::NotFound => return Ok(()),
        read => read.map_err(|error| at(key, &error))?,
    };
    let folder = key.with_file_name(FOLDER);
    let made = DirBuilder::new().recursive(true).mode(0o700).create(&folder);
    made.map_err(|error| at(&folder, &error))?;
    let stem = key.file_name().unwrap_or_default().display();
    let mut names = (1..u32::MAX).map(|number| folder.join(format!("{stem}.{number}")));
    let copy = names.find(|name| !name.exists()).ok_or("too many keys are kept")?;
    let written = NewFile::create(&copy).and_then(|mut file| {
        file.write_all(&bytes)?;
        file.keep()
    });
    written.map_err(|error| at(&copy, &error))
}

/// The earlier contents of a key file, as far as they can be read.
pub(super) fn keys_of(key: &Path) -> Vec<Key> {
    let entries = fs::read_dir(key.with_file_name(FOLDER)).into_iter().flatten().flatten();
    let is_copy = |path: &PathBuf| path.file_stem() == key.file_name();
    entries.map(|it| it.path()).filter(is_copy).filter_map(|it| Key::read(it).ok()).collect()
}
