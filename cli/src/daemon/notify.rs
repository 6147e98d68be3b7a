//! Reports to systemd, for units with `Type=notify`. Each is one datagram to the socket that
//! `NOTIFY_SOCKET` names, and takes a second at most. Without that variable nothing is sent.

use std::ffi::OsStr;
use std::os::unix::ffi::OsStrExt as _;
use std::os::unix::net::{SocketAddr, UnixDatagram};
use std::time::{Duration, Instant};
use std::{env, io};

use quorate::printable;

/// systemd ignores a datagram of more than 4096 bytes, and a character takes at most four.
const STATUS_CHARS_MAX: usize = 900;

/// systemd's queue is short, and full for moments while a machine boots.
const SEND_LIMIT: Duration = Duration::from_secs(1);

/// Nodes that run find or refuse each other sooner than this.
const OTHERS_LIMIT: Duration = Duration::from_secs(3);

/// The reports of a node that does not serve yet.
///
/// A restart of one node after the other must wait until each serves. But the other nodes of a new
/// cluster may be started only after this start has returned. So a node that has only waited for
/// absent nodes for a while counts as started.
#[derive(Debug, Default)]
pub(crate) struct Start {
    waits_since: Option<Instant>,
    told: Option<(bool, String)>,
}

impl Start {
    /// Reports why the node waits, if that is news.
    pub(crate) fn waits(&mut self, reason: String, for_absent_nodes: bool) {
        self.waits_since = for_absent_nodes.then(|| self.waits_since.unwrap_or_else(Instant::now));
        let now = (self.waits_since.is_some_and(|since| since.elapsed() > OTHERS_LIMIT), reason);
        match &now {
            _ if self.told.as_ref() == Some(&now) => {}
            (true, reason) => ready(reason),
            (false, reason) => status(reason),
        }
        self.told = Some(now);
    }
}

/// The service has started; units that are ordered after it may start.
pub(crate) fn ready(status: &str) {
    report("READY=1\n", status);
}

/// The line that `systemctl status` shows.
pub(crate) fn status(status: &str) {
    report("", status);
}

/// The service has begun to end.
pub(crate) fn stopping() {
    report("STOPPING=1\n", "stopping");
}

fn report(state: &str, status: &str) {
    let Some(socket) = env::var_os("NOTIFY_SOCKET") else { return };
    if let Err(error) = send(&socket, state, status) {
        tracing::warn!(%error, ?socket, "cannot notify systemd at NOTIFY_SOCKET");
    }
}

fn send(socket: &OsStr, state: &str, status: &str) -> io::Result<()> {
    // A line break in the status would begin another assignment.
    let status: String = printable(status).chars().take(STATUS_CHARS_MAX).collect();
    let sender = UnixDatagram::unbound()?;
    sender.set_write_timeout(Some(SEND_LIMIT))?;
    sender.send_to_addr(format!("{state}STATUS={status}").as_bytes(), &address(socket)?).map(drop)
}

fn address(socket: &OsStr) -> io::Result<SocketAddr> {
    match socket.as_bytes() {
        #[cfg(target_os = "linux")]
        [b'@', name @ ..] => {
            use std::os::linux::net::SocketAddrExt as _;
            SocketAddr::from_abstract_name(name)
        }
        _ => SocketAddr::from_pathname(socket),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_status_stays_one_short_assignment() {
        let folder = tempfile::tempdir().unwrap();
        let mut sockets = vec![folder.path().join("notify").into_os_string()];
        if cfg!(target_os = "linux") {
            sockets.push(format!("@quorate-notify-{}", std::process::id()).into());
        }
        for socket in sockets {
            let systemd = UnixDatagram::bind_addr(&address(&socket).unwrap()).unwrap();
            let status = format!("waits\nMAINPID=1 {}", "\u{1f600}".repeat(5000));
            send(&socket, "READY=1\n", &status).unwrap();
            let mut bytes = [0; 8192];
            let length = systemd.recv(&mut bytes).unwrap();
            let text = std::str::from_utf8(&bytes[..length]).unwrap();
            assert!(text.starts_with("READY=1\nSTATUS=waits\\nMAINPID=1 "), "{text}");
            assert!(length <= 4096 && text.lines().count() == 2, "{length}");
        }
    }
}
