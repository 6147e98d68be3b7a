//! A file that is written once, from its start to its end, such as a backup.
//!
//! The bytes go to a hidden draft in the same folder, which gets the file's name once it is on
//! stable storage. So a failure, a kill or a power cut never leaves a part under that name.

use std::ffi::OsString;
use std::fs;
use std::io::{self, Write};
use std::os::fd::{AsFd, BorrowedFd};
use std::path::{self, Path, PathBuf};

use nix::errno::Errno;

use crate::handle::{Handle, sync};

/// A new file that only this user can read, for a backup. It gets its name in [`NewFile::keep`],
/// and is removed again if that is not called. A killed process leaves a file `.quorate-*.partial`
/// in the same directory.
#[derive(Debug)]
pub struct NewFile {
    folder: Handle,
    folder_path: PathBuf,
    name: OsString,
    draft: String,
    file: fs::File,
    replaces: bool,
}

impl NewFile {
    /// Begins the file.
    ///
    /// # Errors
    ///
    /// File system errors; `AlreadyExists` if the name is taken.
    pub fn create(path: impl AsRef<Path>) -> io::Result<NewFile> {
        NewFile::begin(path.as_ref(), false)
    }

    /// Begins a file that replaces any file of this name. The older file stays as it is until
    /// [`NewFile::keep`] has stored the new one.
    ///
    /// # Errors
    ///
    /// File system errors.
    pub fn replacing(path: impl AsRef<Path>) -> io::Result<NewFile> {
        NewFile::begin(path.as_ref(), true)
    }

    /// Gives the file its name. Blocks until the file and its name are on stable storage.
    ///
    /// # Errors
    ///
    /// File system errors; `AlreadyExists` if the name was taken since [`NewFile::create`]. The
    /// file is then removed, unless it has already replaced an older one.
    pub fn keep(self) -> io::Result<()> {
        sync(&self.file)?;
        if self.replaces {
            self.folder.rename(&self.draft, &self.name)?;
            return self.folder.sync();
        }
        self.take_free_name()?;
        self.folder.sync().inspect_err(|_| _ = self.folder.remove_file(&self.name))
    }

    fn begin(path: &Path, replaces: bool) -> io::Result<NewFile> {
        let name = path.file_name().ok_or(io::ErrorKind::InvalidFilename)?.to_owned();
        let folder_path = path.parent().filter(|folder| !folder.as_os_str().is_empty());
        let folder_path = folder_path.unwrap_or(Path::new("."));
        let folder = Handle::open(folder_path)?;
        if folder.has(&name)? && !replaces {
            return Err(Errno::EEXIST.into());
        }
        let folder_path = path::absolute(folder_path)?;
        let number = getrandom::u64().map_err(|error| io::Error::other(error.to_string()))?;
        let draft = format!(".quorate-{number:016x}.partial");
        let file = folder.new_file(&draft)?;
        Ok(NewFile { folder, folder_path, name, draft, file, replaces })
    }

    /// Unlike a rename, a link never replaces a file that another writer has finished meanwhile.
    fn take_free_name(&self) -> io::Result<()> {
        match fs::hard_link(self.folder_path.join(&self.draft), self.folder_path.join(&self.name)) {
            Ok(()) => {
                // Before the folder's sync, so that a power cut does not bring the draft back.
                let _ = self.folder.remove_file(&self.draft);
                Ok(())
            }
            Err(_) if self.folder.has(&self.name)? => Err(Errno::EEXIST.into()),
            // The file system has no hard links, or the folder was moved.
            Err(_) => self.folder.rename(&self.draft, &self.name),
        }
    }
}

impl Write for NewFile {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.file.write(bytes)
    }

    fn flush(&mut self) -> io::Result<()> {
        self.file.flush()
    }
}

impl AsFd for NewFile {
    fn as_fd(&self) -> BorrowedFd<'_> {
        self.file.as_fd()
    }
}

impl Drop for NewFile {
    fn drop(&mut self) {
        // The draft of a kept file is gone already.
        let _ = self.folder.remove_file(&self.draft);
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use super::*;

    fn written(file: io::Result<NewFile>, text: &str) -> NewFile {
        let mut file = file.unwrap();
        file.write_all(text.as_bytes()).unwrap();
        file
    }

    #[test]
    fn the_name_comes_last_and_goes_to_the_first_file_that_is_whole() {
        let place = tempfile::tempdir().unwrap();
        let path = place.path().join("x".repeat(255));
        let [slow, quick] = ["slow", "quick"].map(|text| written(NewFile::create(&path), text));
        assert!(!path.exists());
        quick.keep().unwrap();
        assert_eq!(slow.keep().unwrap_err().kind(), io::ErrorKind::AlreadyExists);
        assert_eq!(NewFile::create(&path).unwrap_err().kind(), io::ErrorKind::AlreadyExists);
        assert_eq!(fs::read(&path).unwrap(), b"quick");
        assert_eq!(fs::read_dir(place.path()).unwrap().count(), 1, "no draft is left");
    }

    #[test]
    fn an_older_file_survives_until_the_new_one_is_kept() {
        let place = tempfile::tempdir().unwrap();
        let path = place.path().join("backup");
        written(NewFile::replacing(&path), "old").keep().unwrap();
        drop(written(NewFile::replacing(&path), "failed"));
        let new = written(NewFile::replacing(&path), "new");
        assert_eq!(fs::read(&path).unwrap(), b"old");
        new.keep().unwrap();
        assert_eq!(fs::read(&path).unwrap(), b"new");
        assert_eq!(fs::read_dir(place.path()).unwrap().count(), 1, "no draft is left");
    }

    #[test]
    fn a_file_is_kept_where_no_link_can_be_made() {
        let place = tempfile::tempdir().unwrap();
        let [before, after] = ["before", "after"].map(|name| place.path().join(name));
        fs::create_dir(&before).unwrap();
        let file = written(NewFile::create(before.join("backup")), "whole");
        fs::rename(&before, &after).unwrap();
        file.keep().unwrap();
        assert_eq!(fs::read(after.join("backup")).unwrap(), b"whole");
    }
}
