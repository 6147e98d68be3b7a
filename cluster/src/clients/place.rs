//! Where a database's workers find its owner: a socket in a private folder of their user.
//!
//! Not every process of a user has the same environment, so several folders are searched. One that
//! belongs to another user, or is open to others, is passed over. The owner holds a lock beside the
//! socket, because the socket's file stays after a kill.

use std::fs::{self, DirBuilder, File, OpenOptions, TryLockError};
use std::io::{self, ErrorKind};
use std::os::fd::AsRawFd;
use std::os::unix::fs::{DirBuilderExt, MetadataExt, OpenOptionsExt};
use std::os::unix::net::{UnixListener, UnixStream};
use std::path::{Path, PathBuf};
use std::time::Duration;

use nix::libc::{O_DIRECTORY, O_NOFOLLOW};
use nix::unistd::{User, geteuid};
use quorate_forks::{Unshared, unshared};
use socket2::{Domain, SockAddr, Socket, Type};
use thiserror::Error;

use crate::transport::{Channel, own_process};

/// Names the one folder to use, for containers and services that have no other in common.
const VARIABLE: &str = "QUORATE_SHARE_DIR";

/// The longest address of a socket, bytes.
const ADDRESS_BYTES_MAX: usize = 103;

const OLDER: &str = "an older release";

/// Why a database cannot be shared. It was not opened.
#[derive(Debug, Error)]
#[non_exhaustive]
pub enum ShareError {
    /// Another database of this user has the name.
    #[error(
        "another process or database already shares {name:?}. Attach to it, or choose another name"
    )]
    #[non_exhaustive]
    Taken {
        /// The name.
        name: String,
    },
    /// The first release has the name, and workers cannot attach to it.
    #[error(
        "cannot share {name:?}: a process with an older release of quorate has it open. Stop that \
         process first"
    )]
    #[non_exhaustive]
    OlderRelease {
        /// The name.
        name: String,
    },
    /// No directory is private to this user.
    #[error(
        "cannot share {name:?}: no directory is private to this user ({why}). Fix one of them, or \
         set {VARIABLE} to a private directory"
    )]
    #[non_exhaustive]
    NoFolder {
        /// The name.
        name: String,
        /// What is wrong with each directory.
        why: String,
    },
    /// The operating system refused a file, socket or thread.
    #[error("the database cannot be shared: {0}")]
    Io(#[from] io::Error),
}

/// Why [`Database::attach`](crate::Database::attach) opened nothing.
#[derive(Debug, Error)]
#[non_exhaustive]
pub enum AttachError {
    /// No process of this user shares a database of this name.
    #[error(
        "no process of user {user} shares a database {name:?} (looked in {}). Start its owner \
         first, as the same user", folders.join("; ")
    )]
    #[non_exhaustive]
    NotFound {
        /// The name.
        name: String,
        /// This process's user id.
        user: u32,
        /// The directories that were searched, each with the reason if it was passed over.
        folders: Vec<String>,
    },
    /// The owner lays its memory out in another way.
    #[error(
        "cannot attach: the owner uses {theirs} of quorate, but this process uses {ours}. Use the \
         same build in both, or visit the owner's cluster as a guest"
    )]
    #[non_exhaustive]
    OtherBuild {
        /// The owner's version and layout.
        theirs: String,
        /// Those of this process.
        ours: String,
    },
    /// The owner did not answer within the time limit.
    #[error(
        "cannot attach: the owner did not answer in time. Check that its process is not suspended, \
         or raise the timeout"
    )]
    TimedOut,
    /// The database parameters cannot work.
    #[error(transparent)]
    Database(#[from] quorate_engine::OpenError),
    /// The owner is another user's or ended the connection, or the system refused something.
    #[error("cannot attach: {0}")]
    Io(#[source] io::Error),
}

impl AttachError {
    pub(crate) fn other_build(theirs: Option<String>) -> Self {
        let theirs = theirs.unwrap_or_else(|| OLDER.to_owned());
        Self::OtherBuild { theirs, ours: quorate_engine::memory_layout() }
    }
}

impl From<io::Error> for AttachError {
    fn from(error: io::Error) -> Self {
        match error.kind() {
            ErrorKind::WouldBlock => Self::TimedOut,
            kind @ ErrorKind::UnexpectedEof => {
                Self::Io(io::Error::new(kind, "the owner closed the connection. See its log"))
            }
            kind @ ErrorKind::OutOfMemory => {
                Self::Io(io::Error::new(kind, format!("{error}. Raise the limit, then retry")))
            }
            _ => Self::Io(error),
        }
    }
}

/// A name that this process has taken. Dropping it frees the name.
#[derive(Debug)]
pub(crate) struct Place {
    name: String,
    folder: Folder,
    file: String,
    lock: (Unshared, File),
    /// The device and inode of the socket's file, once there is one.
    socket: Option<(u64, u64)>,
}

#[derive(Debug)]
struct Folder {
    path: PathBuf,
    open: File,
}

impl Place {
    pub(crate) fn take(name: &str) -> Result<Self, ShareError> {
        Self::take_first(name, paths())
    }

    /// Takes the name in the first of these folders that is fit for it.
    fn take_first(
        name: &str,
        mut folders: impl Iterator<Item = PathBuf>,
    ) -> Result<Self, ShareError> {
        let (file, mut causes) = (file_name(name), Vec::new());
        let make = |path: PathBuf| {
            let made = DirBuilder::new().mode(0o700).create(&path);
            let folder = match made {
                Err(error) if error.kind() != ErrorKind::AlreadyExists => Err(error),
                _ => Folder::open(path.clone()),
            };
            folder.map_err(|why| causes.push(format!("{}: {why}", path.display()))).ok()
        };
        let Some(folder) = folders.find_map(make) else {
            return Err(ShareError::NoFolder { name: name.to_owned(), why: causes.join("; ") });
        };
        if is_with_first_release(name) {
            return Err(ShareError::OlderRelease { name: name.to_owned() });
        }
        let taken = || ShareError::Taken { name: name.to_owned() };
        let lock = folder.lock(&file, true)?.ok_or_else(taken)?;
        // A program that cleans up may have removed the lock's file, so an answer counts too.
        let has_it = |other: Folder| {
            !other.is(&folder) && matches!(other.lock(&file, false), Ok(None))
                || other.connect(&file, Duration::from_secs(1)).is_ok()
        };
        if paths().flat_map(Folder::open).any(has_it) {
            let _ = fs::remove_file(folder.lock_path(&file)); // else it is used next time
            return Err(taken());
        }
        Ok(Self { name: name.to_owned(), folder, file, lock, socket: None })
    }

    pub(crate) fn listen(&mut self) -> io::Result<UnixListener> {
        let address = self.folder.address(&self.file);
        let _ = fs::remove_file(&address); // usually there is none; else binding reports it
        quorate_forks::reserve_stdio();
        let listener = UnixListener::bind(address)?;
        self.socket = identity(&self.folder.path.join(&self.file));
        Ok(listener)
    }

    /// Makes the files again that were removed, as the system does at a logout. Returns the new
    /// socket if that was among them.
    pub(crate) fn renew(&mut self) -> Result<Option<UnixListener>, ShareError> {
        match (self.has_socket(), self.has_lock()) {
            (true, true) => return Ok(None),
            (true, false) => {
                let taken = ShareError::Taken { name: self.name.clone() };
                self.lock = self.folder.lock(&self.file, true)?.ok_or(taken)?;
                return Ok(None);
            }
            (false, true) => {}
            (false, false) => {
                let former = std::iter::once(self.folder.path.clone());
                *self = Self::take_first(&self.name, former.chain(paths()))?;
            }
        }
        Ok(Some(self.listen()?))
    }

    fn has_socket(&self) -> bool {
        self.socket.is_some() && identity(&self.folder.path.join(&self.file)) == self.socket
    }

    fn has_lock(&self) -> bool {
        let own = self.lock.1.metadata().map(|it| (it.dev(), it.ino())).ok();
        own.is_some() && identity(&self.folder.lock_path(&self.file)) == own
    }
}

/// Leaves the files of another owner alone. Files that stay harm nobody: the next owner takes them
/// over.
impl Drop for Place {
    fn drop(&mut self) {
        if self.has_socket() {
            let _ = fs::remove_file(self.folder.path.join(&self.file));
        }
        if self.has_lock() {
            let _ = fs::remove_file(self.folder.lock_path(&self.file));
        }
    }
}

fn identity(path: &Path) -> Option<(u64, u64)> {
    path.symlink_metadata().map(|it| (it.dev(), it.ino())).ok()
}

/// Connects to the owner of a name. Also returns the path of its socket.
pub(crate) fn find(name: &str, limit: Duration) -> Result<(Channel, PathBuf), AttachError> {
    let (file, mut folders) = (file_name(name), Vec::new());
    for path in paths() {
        match Folder::open(path.clone()).and_then(|folder| folder.connect(&file, limit)) {
            Ok(channel) => {
                own_process(channel.socket())?;
                return Ok((channel, path.join(file)));
            }
            Err(why) => folders.push(match why.kind() {
                ErrorKind::WouldBlock => return Err(AttachError::TimedOut),
                ErrorKind::NotFound | ErrorKind::ConnectionRefused => path.display().to_string(),
                _ => format!("{}: {why}", path.display()),
            }),
        }
    }
    if is_with_first_release(name) {
        return Err(AttachError::other_build(None));
    }
    Err(AttachError::NotFound { name: name.to_owned(), user: geteuid().as_raw(), folders })
}

impl Folder {
    fn open(path: PathBuf) -> io::Result<Self> {
        quorate_forks::reserve_stdio();
        let open =
            OpenOptions::new().read(true).custom_flags(O_DIRECTORY | O_NOFOLLOW).open(&path)?;
        let (user, mode) = open.metadata().map(|found| (found.uid(), found.mode() & 0o7777))?;
        if user != geteuid().as_raw() {
            return Err(io::Error::other(format!("it belongs to user {user}")));
        }
        if mode & 0o077 != 0 {
            return Err(io::Error::other(format!("it has mode {mode:04o}, not 0700")));
        }
        Ok(Self { path, open })
    }

    fn is(&self, other: &Self) -> bool {
        let identity = |one: &Self| one.open.metadata().map(|it| (it.dev(), it.ino())).ok();
        identity(self) == identity(other)
    }

    /// The address of a socket in the folder, even if the path is too long for one.
    fn address(&self, file: &str) -> PathBuf {
        let short = || format!("/proc/self/fd/{}/{file}", self.open.as_raw_fd()).into();
        let path = Some(self.path.join(file));
        path.filter(|path| path.as_os_str().len() <= ADDRESS_BYTES_MAX).unwrap_or_else(short)
    }

    fn connect(&self, file: &str, limit: Duration) -> io::Result<Channel> {
        connect(&SockAddr::unix(self.address(file))?, limit)
    }

    fn lock_path(&self, file: &str) -> PathBuf {
        self.path.join(format!("{file}.lock"))
    }

    /// `None` if somebody else holds the lock.
    fn lock(&self, file: &str, creates: bool) -> io::Result<Option<(Unshared, File)>> {
        let mut options = OpenOptions::new();
        options.write(true).create(creates).mode(0o600).custom_flags(O_NOFOLLOW);
        loop {
            let lock = unshared(|| options.open(self.lock_path(file)))?;
            match lock.1.try_lock() {
                // The last owner may have removed the file meanwhile; then the lock is void.
                Ok(()) if lock.1.metadata()?.nlink() == 0 => {}
                Ok(()) => return Ok(Some(lock)),
                Err(TryLockError::WouldBlock) => return Ok(None),
                Err(TryLockError::Error(error)) => return Err(error),
            }
        }
    }
}

fn connect(address: &SockAddr, limit: Duration) -> io::Result<Channel> {
    quorate_forks::reserve_stdio();
    let socket = Socket::new(Domain::UNIX, Type::STREAM, None)?;
    socket.set_write_timeout(Some(limit))?;
    socket.set_read_timeout(Some(limit))?;
    socket.connect(address)?;
    Ok(Channel::new(UnixStream::from(std::os::fd::OwnedFd::from(socket))))
}

/// The first release used abstract sockets, which have no folder.
fn is_with_first_release(name: &str) -> bool {
    let address = SockAddr::unix(format!("\0quorate/{}/{name}", geteuid()));
    let channel = address.and_then(|address| connect(&address, Duration::from_millis(100)));
    channel.is_ok_and(|channel| own_process(channel.socket()).is_ok())
}

/// The folders in the order of preference, as the second release has them.
fn paths() -> Box<dyn Iterator<Item = PathBuf>> {
    if let Some(given) = std::env::var_os(VARIABLE).filter(|given| !given.is_empty()) {
        return Box::new(std::path::absolute(given).into_iter());
    }
    let user = geteuid();
    let mut runtime = Vec::from_iter(std::env::var_os("XDG_RUNTIME_DIR").map(PathBuf::from));
    runtime.push(format!("/run/user/{user}").into());
    runtime.dedup();
    // A program that became another user by `sudo` may still have the first one's environment.
    runtime.retain(|path| {
        path.is_absolute() && path.metadata().is_ok_and(|it| it.uid() == user.as_raw())
    });
    // A container may have only the second one to write to.
    let temporary = ["/tmp", "/dev/shm"].map(|folder| format!("{folder}/quorate-{user}").into());
    let home = std::iter::once_with(move || Some(User::from_uid(user).ok()??.dir.join(".quorate")));
    Box::new(
        runtime.into_iter().map(|path| path.join("quorate")).chain(temporary).chain(home.flatten()),
    )
}

/// The name itself if it is a plain one, else its hash.
fn file_name(name: &str) -> String {
    let is_plain = |byte: u8| byte.is_ascii_alphanumeric() || b"_.-".contains(&byte);
    let fits = (1..=40).contains(&name.len()) && name.bytes().all(is_plain);
    if fits && !name.starts_with(['.', '-']) && !name.ends_with(".lock") {
        return name.to_owned();
    }
    let hash = ring::digest::digest(&ring::digest::SHA256, name.as_bytes());
    format!(
        "~{:032x}",
        hash.as_ref()[..16].iter().fold(0_u128, |all, byte| all << 8 | u128::from(*byte))
    )
}
