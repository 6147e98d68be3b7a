//! Descriptors that travel over a Unix socket, and that no child keeps.
#![allow(unsafe_code)] // a descriptor arrives as a number

use std::io::{self, IoSlice, IoSliceMut};
use std::os::fd::{AsFd, AsRawFd, BorrowedFd, FromRawFd, OwnedFd, RawFd};

use nix::errno::Errno;
use nix::sys::socket::{ControlMessage, ControlMessageOwned, MsgFlags, recvmsg, sendmsg};

use crate::Unshared;

/// The most descriptors of one message.
const DESCRIPTORS_MAX: usize = 8;

#[cfg(target_os = "linux")]
const FLAGS: (MsgFlags, MsgFlags) = (MsgFlags::MSG_NOSIGNAL, MsgFlags::MSG_CMSG_CLOEXEC);
#[cfg(not(target_os = "linux"))]
const FLAGS: (MsgFlags, MsgFlags) = (MsgFlags::empty(), MsgFlags::empty());

/// An open descriptor with its [`Unshared`].
#[derive(Debug)]
pub struct Descriptor {
    _unshared: Unshared,
    owned: OwnedFd,
}

impl Descriptor {
    /// Takes a descriptor over.
    pub fn new(owned: impl Into<OwnedFd>) -> Descriptor {
        let owned = owned.into();
        Descriptor { _unshared: Unshared::new(&owned), owned }
    }

    /// Another descriptor of the same open file.
    ///
    /// # Errors
    ///
    /// If the process has too many.
    pub fn try_clone(&self) -> io::Result<Descriptor> {
        self.owned.try_clone().map(Descriptor::new)
    }
}

impl AsFd for Descriptor {
    fn as_fd(&self) -> BorrowedFd<'_> {
        self.owned.as_fd()
    }
}

/// Sends a number with up to eight descriptors.
///
/// # Errors
///
/// Those of `sendmsg`.
pub fn send_descriptors(socket: &impl AsFd, number: u32, all: &[impl AsFd]) -> io::Result<()> {
    assert!(all.len() <= DESCRIPTORS_MAX, "{} descriptors in one message", all.len());
    let all: Vec<RawFd> = all.iter().map(|one| one.as_fd().as_raw_fd()).collect();
    let (bytes, rights) = (number.to_le_bytes(), [ControlMessage::ScmRights(&all)]);
    let socket = socket.as_fd().as_raw_fd();
    loop {
        match sendmsg::<()>(socket, &[IoSlice::new(&bytes)], &rights, FLAGS.0, None) {
            Err(Errno::EINTR) => {}
            sent => return Ok(sent.map(drop)?),
        }
    }
}

/// Receives a message of [`send_descriptors`]. With `peeks`, it stays in the socket too.
///
/// # Errors
///
/// Those of `recvmsg`; also if the socket has ended, or the process has too many open files.
pub fn receive_descriptors(socket: &impl AsFd, peeks: bool) -> io::Result<(u32, Vec<Descriptor>)> {
    crate::reserve_stdio();
    let (mut bytes, mut room) = ([0; 4], nix::cmsg_space!([RawFd; DESCRIPTORS_MAX]));
    let flags = if peeks { FLAGS.1 | MsgFlags::MSG_PEEK } else { FLAGS.1 };
    let (socket, mut all) = (socket.as_fd().as_raw_fd(), Vec::new());
    let count = loop {
        let mut buffers = [IoSliceMut::new(&mut bytes)];
        let message = match recvmsg::<()>(socket, &mut buffers, Some(&mut room), flags) {
            Err(Errno::EINTR) => continue,
            received => received?,
        };
        for control in message.cmsgs().map_err(|_| Errno::EMFILE)? {
            if let ControlMessageOwned::ScmRights(numbers) = control {
                // SAFETY: the system has opened each for this call, so nothing else owns it.
                let own = |number| Descriptor::new(unsafe { OwnedFd::from_raw_fd(number) });
                all.extend(numbers.into_iter().map(own));
            }
        }
        break message.bytes;
    };
    if count < bytes.len() {
        return Err(io::ErrorKind::UnexpectedEof.into());
    }
    Ok((u32::from_le_bytes(bytes), all))
}
