//! The check of the user at the other end of a unix socket.
//!
//! Any user of the machine with access to the file can connect to it. A user who can write to its
//! folder can also listen there first, and impersonate a node. Without TLS there are no
//! certificates to check, but the operating system reports the user at the other end. That must be
//! this process's own user, or root, which can do anything anyway.

use std::fs;
use std::io;
use std::os::fd::AsFd;

use nix::unistd::{Uid, geteuid};
use quorate_engine::message::Message;

/// The user id under which a container sees all unmapped users (`kernel.overflowuid`).
const UNKNOWN: u32 = 65_534;

/// Refuses the other end of a connected unix socket if it belongs to another user.
///
/// # Errors
///
/// `PermissionDenied`, which names the other user.
pub(crate) fn check_peer(socket: &impl AsFd) -> io::Result<()> {
    let (user, process) = peer(socket)?;
    if user.is_root() || is_own(user, process) { Ok(()) } else { Err(other_user(user)) }
}

/// Explains why the other end of a unix socket closed it without an answer, if the reason is that
/// it belongs to another user. Root's connections are never closed for that reason.
pub(crate) fn why_closed(socket: &impl AsFd) -> Option<io::Error> {
    let (user, process) = peer(socket).ok()?;
    (!geteuid().is_root() && !is_own(user, process)).then(|| other_user(user))
}

/// The user at the other end of a connected unix socket, described for the log.
pub(super) fn named(socket: &impl AsFd) -> String {
    match peer(socket) {
        Ok((user, Some(process))) => format!("user {user}, process {process}"),
        Ok((user, None)) => format!("user {user}"),
        Err(error) => error.to_string(),
    }
}

/// The process at the other end of a connected unix socket, which must belong to this user; root is
/// no exception. 0 if the process cannot be seen from here.
pub(crate) fn own_process(socket: &impl AsFd) -> io::Result<u32> {
    let (user, process) = peer(socket)?;
    if is_own(user, process) {
        return Ok(process.unwrap_or(0).unsigned_abs());
    }
    let text =
        format!("the other process belongs to user {user}, and this one to user {}", geteuid());
    Err(io::Error::new(io::ErrorKind::PermissionDenied, text))
}

fn is_own(user: Uid, process: Option<i32>) -> bool {
    user == geteuid() && (user.as_raw() != UNKNOWN || is_known(process))
}

fn other_user(user: Uid) -> io::Error {
    let hint = if user.as_raw() == UNKNOWN {
        " (or to a user that this container does not know)"
    } else {
        ""
    };
    let text = format!(
        "the other process belongs to user {user}{hint}, and this one to user {}",
        geteuid()
    );
    let step = "To connect different users over a unix socket, use TLS or set `insecure`";
    io::Error::new(io::ErrorKind::PermissionDenied, Message::new(text).advise(step))
}

/// The user of the process that connected, or that listens, and its id if the system reports it.
#[cfg(any(target_os = "linux", target_os = "android"))]
fn peer(socket: &impl AsFd) -> io::Result<(Uid, Option<i32>)> {
    use nix::sys::socket::{getsockopt, sockopt::PeerCredentials};
    let peer = getsockopt(&socket.as_fd(), PeerCredentials)?;
    Ok((Uid::from_raw(peer.uid()), Some(peer.pid())))
}

#[cfg(not(any(target_os = "linux", target_os = "android")))]
fn peer(socket: &impl AsFd) -> io::Result<(Uid, Option<i32>)> {
    Ok((nix::unistd::getpeereid(socket.as_fd())?.0, None))
}

/// Whether a process that appears as user [`UNKNOWN`] really belongs to that user, and not to an
/// unmapped one. Only a process's own user can read its user namespace.
fn is_known(process: Option<i32>) -> bool {
    let knows_all = fs::read_to_string("/proc/self/uid_map")
        .is_ok_and(|map| map.split_whitespace().eq(["0", "0", "4294967295"]));
    let is_visible = |id| fs::read_link(format!("/proc/{id}/ns/user")).is_ok();
    knows_all || process.is_none_or(|id| id > 0 && is_visible(id))
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use std::os::unix::net::UnixStream;

    use super::*;

    #[test]
    fn a_process_of_the_same_user_is_let_in() {
        let (one, other) = UnixStream::pair().unwrap();
        check_peer(&one).unwrap();
        check_peer(&other).unwrap();
        let own = i32::try_from(std::process::id()).unwrap();
        assert!(is_known(Some(own)));
    }
}
