//! The files of unix sockets: which of them a node may replace, and which it removes at its end.
//!
//! A path can hold any kind of file, and the stale socket of a dead process looks like the socket
//! of a live one. So [`bind`] removes a file only if it is a socket and refuses connections. Any
//! other file stays, and the error names its type. A closing node removes only the file that it
//! created, identified by device and inode, because another program may have replaced it since.
//!
//! Two nodes that start at the same moment would each take the other's new socket for a stale one,
//! because a socket refuses connections until its owner listens. So they lock the folder while they
//! look, remove and listen.

use std::fmt;
use std::fs::{self, File};
use std::io;
use std::os::unix::fs::{FileTypeExt, MetadataExt};
use std::path::{Path, PathBuf};
use std::thread;
use std::time::Duration;

use mio::net::UnixListener;
use nix::fcntl::{Flock, FlockArg};
use quorate_forks::{Unshared, unshared};
use socket2::{Domain, SockAddr, Socket as RawSocket, Type};

use super::listener::BACKLOG;

/// The number of attempts to lock a folder that another process has locked, and the pause between
/// them. Nodes hold the lock for less than a millisecond.
const LOCK_ATTEMPTS: u32 = 30;
const LOCK_PAUSE: Duration = Duration::from_millis(10);

/// The file of a socket that this process listens on. Dropping this value removes the file.
#[derive(Debug)]
struct SocketFile {
    path: PathBuf,
    device: u64,
    inode: u64,
    /// The process that listens; a forked child has a copy of this, and removes nothing.
    process: u32,
}

impl SocketFile {
    fn at(path: &Path) -> io::Result<Self> {
        let found = fs::symlink_metadata(path)?;
        let (device, inode) = (found.dev(), found.ino());
        Ok(Self { path: path.to_path_buf(), device, inode, process: std::process::id() })
    }

    /// Whether the path still names this file. While the socket is open, no other file gets its
    /// inode.
    fn is_there(&self) -> bool {
        let found = fs::symlink_metadata(&self.path);
        found.is_ok_and(|found| (found.dev(), found.ino()) == (self.device, self.inode))
    }
}

impl Drop for SocketFile {
    fn drop(&mut self) {
        if std::process::id() == self.process && self.is_there() {
            let _ = fs::remove_file(&self.path); // the folder may be read-only by now
        }
    }
}

/// A socket that listens at a path.
#[derive(Debug)]
pub(super) struct FileListener {
    /// Dropped first: while the socket still listens, no other node takes its file for stale.
    file: SocketFile,
    _unshared: Unshared,
    pub(super) socket: UnixListener,
}

impl fmt::Display for FileListener {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "unix:{}", self.file.path.display())
    }
}

/// Listens at a path.
///
/// # Errors
///
/// `AddrInUse` if a process listens there; other errors describe the obstacle.
pub(super) fn bind(path: &Path) -> io::Result<FileListener> {
    let folder = path.parent().unwrap_or(path);
    if !folder.is_dir() {
        return Err(explain(io::ErrorKind::NotFound, format!("no directory {}", folder.display())));
    }
    let _guard = lock(folder);
    remove_left_behind(path)?;
    let (unshared, raw) = unshared(|| RawSocket::new(Domain::UNIX, Type::STREAM, None))?;
    raw.set_nonblocking(true)?;
    raw.bind(&SockAddr::unix(path)?)?;
    let file = SocketFile::at(path)?;
    raw.listen(BACKLOG)?;
    let socket = UnixListener::from_std(raw.into());
    Ok(FileListener { file, _unshared: unshared, socket })
}

/// Locks the folder against other nodes. `None` if that fails: the folder is unreadable, the file
/// system has no locks, or another program holds the lock. The node then starts anyway, and only a
/// node that starts at the very same moment could collide with it.
fn lock(folder: &Path) -> Option<Flock<File>> {
    let mut file = File::open(folder).ok()?;
    for _ in 0..LOCK_ATTEMPTS {
        file = match Flock::lock(file, FlockArg::LockExclusiveNonblock) {
            Ok(locked) => return Some(locked),
            Err((file, nix::Error::EWOULDBLOCK)) => file,
            Err(_) => return None,
        };
        thread::park_timeout(LOCK_PAUSE);
    }
    None
}

/// Removes the socket of a process that is gone. Fails if the path holds anything else.
fn remove_left_behind(path: &Path) -> io::Result<()> {
    let found = match fs::symlink_metadata(path) {
        Ok(found) => found.file_type(),
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(()),
        Err(error) => return Err(error),
    };
    if !found.is_socket() {
        let what = match found {
            _ if found.is_file() => "a file",
            _ if found.is_dir() => "a directory",
            _ if found.is_symlink() => "a symbolic link",
            _ if found.is_fifo() => "a fifo",
            _ => "a device",
        };
        let text = format!("the path is {what}, not a socket. Remove it, or choose another path");
        return Err(explain(io::ErrorKind::AlreadyExists, text));
    }
    let caller = RawSocket::new(Domain::UNIX, Type::STREAM, None)?;
    caller.set_nonblocking(true)?;
    match caller.connect(&SockAddr::unix(path)?) {
        Ok(()) => Err(io::ErrorKind::AddrInUse.into()),
        // The backlog is full: a process listens, but does not accept.
        Err(error) if error.kind() == io::ErrorKind::WouldBlock => {
            Err(io::ErrorKind::AddrInUse.into())
        }
        Err(error) if error.kind() == io::ErrorKind::ConnectionRefused => fs::remove_file(path),
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
        // Another user's socket, or a datagram socket.
        Err(error) => {
            Err(explain(error.kind(), format!("the path is a socket that may be in use: {error}")))
        }
    }
}

fn explain(kind: io::ErrorKind, text: String) -> io::Error {
    io::Error::new(kind, text)
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use std::os::unix::net::{UnixListener as StdUnixListener, UnixStream};
    use std::sync::Barrier;

    use super::*;

    #[test]
    fn only_one_of_several_starting_nodes_replaces_a_stale_socket() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("node");
        for _ in 0..100 {
            drop(StdUnixListener::bind(&path).unwrap());
            let together = Barrier::new(4);
            let start = || {
                together.wait();
                bind(&path)
            };
            let bound: Vec<_> = thread::scope(|scope| {
                let starting: Vec<_> = (0..4).map(|_| scope.spawn(start)).collect();
                starting.into_iter().map(|one| one.join().unwrap()).collect()
            });
            let (listens, refused): (Vec<_>, Vec<_>) = bound.into_iter().partition(Result::is_ok);
            assert_eq!(listens.len(), 1, "{listens:?}");
            for error in refused.into_iter().map(Result::unwrap_err) {
                assert_eq!(error.kind(), io::ErrorKind::AddrInUse, "{error}");
            }
            UnixStream::connect(&path).unwrap();
        }
    }

    #[test]
    fn a_folder_that_stays_locked_does_not_stop_a_node() {
        let folder = tempfile::tempdir().unwrap();
        let _locked = lock(folder.path()).unwrap();
        bind(&folder.path().join("node")).unwrap();
    }

    #[test]
    fn a_process_whose_queue_is_full_is_alive() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("node");
        let busy = RawSocket::new(Domain::UNIX, Type::STREAM, None).unwrap();
        let address = SockAddr::unix(&path).unwrap();
        busy.bind(&address).unwrap();
        busy.listen(0).unwrap();
        let callers: Vec<_> = (0..2)
            .map(|_| {
                let caller = RawSocket::new(Domain::UNIX, Type::STREAM, None).unwrap();
                caller.set_nonblocking(true).unwrap();
                let _ = caller.connect(&address);
                caller
            })
            .collect();
        assert_eq!(bind(&path).unwrap_err().kind(), io::ErrorKind::AddrInUse);
        drop(callers);
    }
}
