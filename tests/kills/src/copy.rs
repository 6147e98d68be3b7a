//! A copy of a folder in memory, which is written to disk only when a failure needs it.

use std::fs;
use std::path::{Path, PathBuf};

use quorate_kit::{Result, Trouble};

/// The files of a folder, with their places in it.
#[derive(Debug, Default)]
pub struct Copy(Vec<(PathBuf, Vec<u8>)>);

impl Copy {
    /// Copies the folder at `path`. The copy is empty if the folder does not exist.
    ///
    /// # Errors
    ///
    /// If the file system fails.
    pub fn of(path: &Path) -> Result<Copy> {
        let (mut files, mut folders) = (Vec::new(), vec![PathBuf::new()]);
        let mut read = || -> std::io::Result<()> {
            while let Some(folder) = folders.pop() {
                for entry in fs::read_dir(path.join(&folder))? {
                    let entry = entry?;
                    let name = folder.join(entry.file_name());
                    if entry.file_type()?.is_dir() {
                        folders.push(name);
                    } else {
                        files.push((name, fs::read(entry.path())?));
                    }
                }
            }
            Ok(())
        };
        if path.exists() {
            read().map_err(Trouble::doing("remembering a folder"))?;
        }
        Ok(Copy(files))
    }

    /// Writes it to another place.
    ///
    /// # Errors
    ///
    /// If the file system fails.
    pub fn write(&self, to: &Path) -> Result<()> {
        let write = |(name, bytes): &(PathBuf, Vec<u8>)| {
            let file = to.join(name);
            fs::create_dir_all(file.parent().unwrap_or(to))?;
            fs::write(file, bytes)
        };
        self.0.iter().try_for_each(write).map_err(Trouble::doing("writing a copy of a folder"))
    }
}
