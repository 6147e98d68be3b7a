//! The folder of `quorate sqlite run`: which path is which file, and what lies there on the disk.
//!
//! A replicated database has a *placeholder* at its path, so that programs find it. That is a short
//! text, which any SQLite without this VFS refuses as "not a database". Until the first commit the
//! path has an empty file, as with SQLite itself.

use std::ffi::OsStr;
use std::fs::{self, OpenOptions};
use std::io::{self, Read as _, Write as _};
use std::os::unix::ffi::OsStrExt as _;
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};
use std::sync::OnceLock;
use std::time::{Duration, UNIX_EPOCH};

use quorate::forks;

use crate::file::{MAGIC, RESERVED_BYTES};
use crate::{Error, Files};

/// The command's preloaded library has the same text.
const PLACEHOLDER: &str = "Quorate replicates this SQLite database.\n\
    This file only marks its path, and a copy of it is no backup.\n\
    Open it under `quorate sqlite run`, or copy it with `quorate sqlite export`.\n";

const _: () = assert!(PLACEHOLDER.len() == 180);

/// The bytes of SQLite's header that name the version which last wrote the file.
const LAST_WRITER: std::ops::Range<usize> = 96..100;

/// The bytes of the header that are always zero.
const UNUSED: std::ops::Range<usize> = 72..92;

/// SQLite's `cksumvfs` reserves this much of each page.
const CHECKSUM_BYTES: u8 = 8;

/// The last writer of a replicated database's copy. Any SQLite that writes the copy replaces it.
const COPY: &[u8] = b"QRTE";

/// Stands for the slash in the name of a subfolder's file.
const SLASH: &str = "%2F";

static OF_PROCESS: OnceLock<Folder> = OnceLock::new();

/// A folder whose SQLite databases are files of a Quorate database.
#[derive(Clone, Debug)]
pub struct Folder {
    /// Absolute, and without symbolic links.
    pub path: PathBuf,
    /// The options that lead the command to the database, for advice.
    pub options: String,
}

/// What lies at a path.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Content {
    /// There is no file.
    Nothing,
    /// A file without bytes.
    Empty,
    /// The mark of a replicated database.
    Placeholder,
    /// A plain SQLite database.
    Plain,
    /// A plain SQLite database that is an unchanged copy of a replicated one.
    Copy,
    /// Any other file, a folder or a symbolic link.
    Other,
}

impl Folder {
    /// The environment variable by which the command passes a setting to the program's library.
    pub fn variable(setting: &str) -> String {
        format!("QUORATE_SQLITE_{}", setting.to_uppercase())
    }

    /// The name of the database at this path.
    ///
    /// # Errors
    ///
    /// [`Error::Invalid`] if the path is outside, or gives no valid name.
    pub fn name_of(&self, path: &Path) -> Result<String, Error> {
        let inner = path.strip_prefix(&self.path).ok().and_then(Path::to_str);
        let name = inner.filter(|it| !it.contains(SLASH)).map(|it| it.replace('/', SLASH));
        name.filter(|name| Files::check_name(name).is_ok()).ok_or_else(|| {
            Error::Invalid(format!(
                "cannot replicate {}: its path within the directory must be at most 255 bytes of \
                 UTF-8, without a colon, a control character or {SLASH}",
                path.display()
            ))
        })
    }

    /// The path of a database. None if its name would lead out of the folder.
    pub fn path_of(&self, name: &str) -> Option<PathBuf> {
        let mut path = self.path.clone();
        for part in name.split(SLASH) {
            if ["", ".", ".."].contains(&part) || part.contains('/') || path.is_symlink() {
                return None;
            }
            path.push(part);
        }
        Some(path)
    }

    /// Why a plain database is not opened, with the command that imports it. `replaces` if a
    /// replicated one has its name.
    pub fn refusal(&self, path: &Path, replaces: bool) -> String {
        match self.import_command(path, replaces) {
            Ok(command) => format!(
                "{} is a plain SQLite database, which is not replicated. Move it out of the \
                 directory, or import it and start again:\n  {command}",
                path.display()
            ),
            Err(error) => error.to_string(),
        }
    }

    /// The command that imports the plain database at this path.
    ///
    /// # Errors
    ///
    /// As [`Folder::name_of`].
    pub fn import_command(&self, path: &Path, replaces: bool) -> Result<String, Error> {
        Ok(format!(
            "quorate sqlite import {}{} {} {}",
            if replaces { "--replace " } else { "" },
            self.options,
            Folder::quoted(&path.to_string_lossy()),
            Folder::quoted(&self.name_of(path)?)
        ))
    }

    /// A word for a shell.
    pub fn quoted(word: &str) -> String {
        let is_simple = |c: char| c.is_ascii_alphanumeric() || "%+,-./:=@_".contains(c);
        if word.chars().all(is_simple) {
            return word.to_owned();
        }
        format!("'{}'", word.replace('\'', r"'\''"))
    }

    /// Puts the placeholder at a path, unless a file with any bytes is there.
    ///
    /// # Errors
    ///
    /// If it cannot be written.
    pub fn mark(path: &Path) -> io::Result<()> {
        if matches!(Content::at(path)?, Content::Nothing | Content::Empty) {
            create(path)?.write_all(PLACEHOLDER.as_bytes())?;
            Folder::sign(path);
        }
        Ok(())
    }

    /// Tells a placeholder from its copies, by the inode's number in the nanoseconds of its time.
    /// After a failure it counts as a copy, which is never removed.
    pub fn sign(path: &Path) {
        let sign = || {
            let file = OpenOptions::new().write(true).open(path)?;
            let found = file.metadata()?;
            let time = Duration::new(found.mtime().unsigned_abs(), signature(&found));
            file.set_modified(UNIX_EPOCH + time)
        };
        let _ = sign();
    }

    /// True for a placeholder after [`Folder::sign`].
    pub fn is_signed(found: &fs::Metadata) -> bool {
        found.mtime_nsec() == i64::from(signature(found))
    }

    /// Marks the header of a plain database as that of a [copy](Content::Copy), unless an extension
    /// has encrypted it, or guards it by a checksum.
    pub fn mark_copy(header: &mut [u8]) {
        let is_readable = header.starts_with(MAGIC) && header.get(UNUSED) == Some(&[0; 20]);
        if is_readable
            && header[RESERVED_BYTES] != CHECKSUM_BYTES
            && header.len() >= LAST_WRITER.end
        {
            header[LAST_WRITER].copy_from_slice(COPY);
        }
    }

    /// Takes the folder from the environment, if the process runs under the command.
    pub(crate) fn adopt() -> Option<&'static Folder> {
        let path = std::env::var_os(Folder::variable("folder"))?.into();
        let options = Folder::setting("options").unwrap_or_default();
        Some(OF_PROCESS.get_or_init(|| Folder { path, options }))
    }

    pub(crate) fn is_adopted() -> bool {
        OF_PROCESS.get().is_some()
    }

    /// The command's options for the database, each followed by a space; none outside of it.
    pub(crate) fn adopted_options() -> String {
        OF_PROCESS.get().map(|folder| format!("{} ", folder.options)).unwrap_or_default()
    }

    /// One of the command's settings. The preloaded library keeps them if the program clears its
    /// environment.
    pub fn setting(name: &str) -> Option<String> {
        std::env::var(Folder::variable(name)).ok()
    }

    /// Under the command, the program knows nothing of Quorate and would show no reason.
    pub(crate) fn tell_user(line: &str) {
        if Folder::is_adopted() {
            print(line);
        }
    }

    /// True for a full path within the folder. It costs no system call.
    pub(crate) fn holds(&self, path: &[u8]) -> bool {
        as_path(path).starts_with(&self.path)
    }

    /// Refuses a path whose file would be hidden by a replicated one. Returns whether it exists.
    pub(crate) fn expect_free(&self, path: &Path) -> Result<bool, Error> {
        match Content::at(path).map_err(|error| Error::Invalid(error.to_string()))? {
            Content::Nothing if path.parent().is_some_and(Path::is_dir) => Ok(false),
            Content::Nothing => Err(Error::Invalid("its directory does not exist".into())),
            Content::Empty | Content::Placeholder => Ok(true),
            Content::Plain | Content::Copy => Err(Error::Invalid(self.refusal(path, false))),
            Content::Other => {
                Err(Error::Invalid("the path exists, but is not a SQLite database".into()))
            }
        }
    }
}

impl Content {
    /// Looks at a path, without following a symbolic link at its end.
    ///
    /// # Errors
    ///
    /// If a file that may be a database cannot be read.
    pub fn at(path: &Path) -> io::Result<Content> {
        let bytes = match path.symlink_metadata() {
            // Reading it would end the program's own locks on it.
            Ok(found)
                if found.is_file()
                    && found.len() == PLACEHOLDER.len() as u64
                    && Folder::is_signed(&found) =>
            {
                return Ok(Content::Placeholder);
            }
            Ok(found) if found.is_file() => found.len(),
            Ok(_) => return Ok(Content::Other),
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(Content::Nothing),
            Err(error) => return Err(error),
        };
        // The size spares reading most files: SQLite's smallest page has 512 bytes.
        if bytes == 0 {
            return Ok(Content::Empty);
        } else if bytes != PLACEHOLDER.len() as u64 && !bytes.is_multiple_of(512) {
            return Ok(Content::Other);
        }
        let mut start = Vec::new();
        fs::File::open(path)?.take(PLACEHOLDER.len() as u64).read_to_end(&mut start)?;
        Ok(match bytes.is_multiple_of(512) {
            false if start == PLACEHOLDER.as_bytes() => Content::Placeholder,
            true if start.starts_with(MAGIC) && start.get(LAST_WRITER) == Some(COPY) => {
                Content::Copy
            }
            true if start.starts_with(MAGIC) => Content::Plain,
            _ => Content::Other,
        })
    }
}

fn signature(found: &fs::Metadata) -> u32 {
    (found.ino() % 999_999_999) as u32 + 1
}

/// Writes to standard error, without the bytes that would steer a terminal.
pub(crate) fn print(text: &str) {
    let lines: Vec<_> = text.split('\n').map(quorate::printable).collect();
    let _ = io::stderr().write_all((lines.join("\n") + "\n").as_bytes());
}

/// Opens a file for writing, and makes an empty one if there is none.
pub(crate) fn create(path: &Path) -> io::Result<fs::File> {
    forks::reserve_stdio();
    OpenOptions::new().write(true).create(true).truncate(false).open(path)
}

pub(crate) fn as_path(bytes: &[u8]) -> &Path {
    Path::new(OsStr::from_bytes(bytes))
}

/// The path without symbolic links among its folders, which SQLite before 3.39 leaves in.
pub(crate) fn resolved(path: &Path) -> Option<PathBuf> {
    Some(path.parent()?.canonicalize().ok()?.join(path.file_name()?))
}
