//! The folder of a database or a node, in which each log has a folder of its own.

use std::io::{self, Read as _};
use std::path::{Path, PathBuf};

use crate::folder::{Folder, OWN, create, create_with};
use crate::handle::Handle;
use crate::state;

/// The folder of a database or a node. Returned paths begin with the path that it was opened with.
#[derive(Debug)]
pub struct Home {
    handle: Handle,
    path: PathBuf,
}

impl Home {
    /// Opens the folder at `path`, creating it if it is missing.
    ///
    /// # Errors
    ///
    /// File system errors.
    pub fn open(path: &Path) -> io::Result<Home> {
        Ok(Home { handle: Handle::make(path)?, path: path.to_owned() })
    }

    /// Opens the existing folder at `path`.
    ///
    /// # Errors
    ///
    /// File system errors.
    pub fn existing(path: &Path) -> io::Result<Home> {
        Ok(Home { handle: Handle::open(path)?, path: path.to_owned() })
    }

    /// The path that it was opened with.
    pub fn path(&self) -> &Path {
        &self.path
    }

    /// True if there is a folder with this name in it.
    pub fn has_folder(&self, name: &str) -> bool {
        self.handle.has_folder(name)
    }

    /// Opens the folder of a log, creating it if it is missing.
    ///
    /// # Errors
    ///
    /// As [`Folder::open`].
    pub fn folder(&self, name: &str) -> io::Result<Folder> {
        let (is_new, handle) = (!self.handle.has(name)?, self.handle.make_folder(name)?);
        Folder::of(if is_new { handle.adopted()? } else { handle })
    }

    /// Removes a folder with all its contents, if it exists.
    ///
    /// # Errors
    ///
    /// File system errors.
    pub fn remove_folder(&self, name: &str) -> io::Result<()> {
        if self.handle.has(name)? { self.handle.remove_folder(name) } else { Ok(()) }
    }

    /// Keeps a damaged folder for later salvage: renames it to `NAME.damaged-N`, with an unused
    /// number. Returns the new path, which survives a power cut.
    ///
    /// A folder on a disk of its own cannot be renamed. Its files are then moved into a subfolder,
    /// and the path of the subfolder is returned.
    ///
    /// # Errors
    ///
    /// File system errors.
    pub fn set_aside(&self, name: &str) -> io::Result<PathBuf> {
        let aside = free_name(&self.handle, &format!("{name}.damaged"))?;
        let moved = match self.handle.is_link(name)? {
            true => Moved::NotAtAll,
            false => Moved::of(self.handle.rename(name, &aside))?,
        };
        if let Moved::NotAtAll = moved {
            return Inside::of(self, name)?.set_aside(&[]);
        }
        self.handle.sync()?;
        Ok(self.path.join(aside))
    }

    /// Like [`Home::set_aside`], and puts the log from the folder `new` in its place. On systems
    /// that can exchange names, such as Linux, one of the two logs has the name at every moment.
    ///
    /// In a folder on a disk of its own, the new log's files are added to the existing files. No
    /// new file may have the name of an older one ([`Log::copy_others`](crate::Log::copy_others)
    /// sees to that), and the new log takes effect once its state file is in place.
    ///
    /// # Errors
    ///
    /// File system errors.
    pub fn replace(&self, name: &str, new: &str) -> io::Result<PathBuf> {
        let aside = free_name(&self.handle, &format!("{name}.damaged"))?;
        let moved = match self.handle.is_link(name)? {
            true => Moved::NotAtAll,
            false => Moved::of(self.exchange(name, new, &aside))?,
        };
        if let Moved::NotAtAll = moved {
            let aside = Inside::of(self, name)?.replace(&self.handle.folder(new)?)?;
            self.handle.remove_folder(new)?;
            return Ok(aside);
        }
        self.handle.sync()?;
        Ok(self.path.join(aside))
    }

    /// Copies the logs `parts` into the new folder `to`, and calls `finish` with the copy's path.
    /// The copy gets its name only when it is whole. Does nothing if it is there already.
    ///
    /// # Errors
    ///
    /// File system errors, and those of `finish`.
    pub fn copy(
        &self,
        parts: &[&str],
        to: &str,
        finish: impl FnOnce(&Path) -> io::Result<()>,
    ) -> io::Result<()> {
        const DRAFT: &str = "unfinished-copy";
        if self.handle.has(to)? {
            return self.handle.sync();
        }
        self.remove_folder(DRAFT)?;
        let (mut logs, mut bytes) = (Vec::new(), 0);
        for part in parts {
            let from = self.handle.folder(part)?;
            let mut names = from.files()?;
            names.retain(|name| !OWN.contains(&&**name) && !crate::log::is_reserve(name));
            for name in &names {
                bytes += from.file(name)?.metadata()?.len();
            }
            logs.push((part, from, names));
        }
        // Or each retry would fill the disk.
        if self.handle.free_bytes()? < bytes {
            return Err(nix::errno::Errno::ENOSPC.into());
        }
        let draft = self.handle.make_folder(DRAFT)?.adopted()?;
        for (part, from, names) in logs {
            let copy = draft.make_folder(part)?.adopted()?;
            for name in names {
                create_with(&copy, &name, |mut new| {
                    io::copy(&mut from.file(&name)?, &mut new).map(drop)
                })?;
            }
            copy.sync()?;
        }
        finish(&self.path.join(DRAFT))?;
        self.handle.rename(DRAFT, to)?;
        self.handle.sync()
    }

    fn exchange(&self, name: &str, new: &str, aside: &str) -> io::Result<()> {
        if self.handle.exchange(name, new)? {
            return self.handle.rename(new, aside);
        }
        self.handle.rename(name, aside)?;
        self.handle.rename(new, name)
    }
}

/// The result of renaming a folder.
enum Moved {
    Whole,
    /// The folder is a mount point or a link, or the system cannot rename it: some containers
    /// cannot rename folders of their image.
    NotAtAll,
}

impl Moved {
    fn of(renamed: io::Result<()>) -> io::Result<Moved> {
        match renamed {
            Ok(()) => Ok(Moved::Whole),
            Err(error) => match error.kind() {
                io::ErrorKind::ResourceBusy | io::ErrorKind::CrossesDevices => Ok(Moved::NotAtAll),
                _ => Err(error),
            },
        }
    }
}

/// A folder that cannot be renamed, so its files are moved into a subfolder.
struct Inside {
    folder: Handle,
    /// The subfolder.
    aside: Handle,
    path: PathBuf,
}

impl Inside {
    fn of(home: &Home, name: &str) -> io::Result<Inside> {
        let folder = home.handle.folder(name)?;
        let aside = free_name(&folder, "damaged")?;
        let path = home.path.join(name).join(&aside);
        Ok(Inside { aside: folder.make_folder(aside)?.adopted()?, folder, path })
    }

    /// Moves all files except `but` and the lock, which a process may hold.
    fn set_aside(self, but: &[String]) -> io::Result<PathBuf> {
        for name in self.folder.files()? {
            if !OWN.contains(&&*name) && !but.contains(&name) {
                self.folder.move_file(&name, &self.aside)?;
            }
        }
        self.aside.sync()?;
        self.folder.sync()?;
        Ok(self.path)
    }

    /// Replaces all files of the folder with the files of `new`.
    fn replace(self, new: &Handle) -> io::Result<PathBuf> {
        let mut names = new.files()?;
        names.retain(|name| !OWN.contains(&&**name));
        // The state file goes last: it activates the new log, so all other files must be there.
        names.sort_by_key(|name| name == state::NAME);
        for name in &names {
            if name == state::NAME {
                self.folder.sync()?;
            }
            if self.folder.has(name)? {
                create(&self.aside, name, &read(&self.folder, name)?, 0)?;
            }
            create(&self.folder, name, &read(new, name)?, 0)?;
        }
        self.set_aside(&names)
    }
}

fn read(folder: &Handle, name: &str) -> io::Result<Vec<u8>> {
    let mut bytes = Vec::new();
    folder.file(name)?.read_to_end(&mut bytes)?;
    Ok(bytes)
}

/// `name` followed by the first unused number.
fn free_name(folder: &Handle, name: &str) -> io::Result<String> {
    for number in 1_u32.. {
        let name = format!("{name}-{number}");
        if !folder.has(&name)? {
            return Ok(name);
        }
    }
    Err(io::Error::other("no name is free"))
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use nix::errno::Errno;

    use super::*;

    /// The system's answers where a folder is a mount point, or lies in the image of a container.
    #[test]
    fn an_unmovable_folder_is_distinguished_from_other_rename_errors() {
        for (answer, stays) in [
            (Errno::EBUSY, true),
            (Errno::EXDEV, true),
            (Errno::EACCES, false),
            (Errno::ENOSPC, false),
        ] {
            let moved = Moved::of(Err(answer.into()));
            assert_eq!(matches!(moved, Ok(Moved::NotAtAll)), stays, "{answer}");
            assert_eq!(moved.is_err(), !stays, "{answer}");
        }
    }
}
