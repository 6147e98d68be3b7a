//! Where the servers and databases live: folders on the project's disk or in memory, and
//! addresses on loopback.

use std::fs;
use std::io;
use std::net::{Ipv4Addr, TcpStream, ToSocketAddrs};
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::time::Duration;

use quorate_kit::free_ports;

use crate::AnyError;

/// A folder of a bench, gone when this is dropped.
pub(crate) struct Place(PathBuf);

impl Place {
    /// On the disk of this project.
    pub(crate) fn on_disk(name: &str) -> Result<Place, AnyError> {
        Place::take(&std::env::current_dir()?.join("target"), name)
    }

    /// In the system's memory.
    pub(crate) fn in_memory(name: &str) -> Result<Place, AnyError> {
        Place::take(Path::new("/dev/shm"), name)
    }

    fn take(folder: &Path, name: &str) -> Result<Place, AnyError> {
        let place = folder.join(format!("quorate-bench-{name}-{}", std::process::id()));
        fs::create_dir_all(&place)?;
        Ok(Place(place))
    }

    /// Where it is.
    pub(crate) fn path(&self) -> &Path {
        &self.0
    }
}

impl Drop for Place {
    fn drop(&mut self) {
        let _ = fs::remove_dir_all(&self.0); // a leftover is recognisable by its name
    }
}

/// The variable with the address at which nodes reach each other, if it differs from the clients'.
pub(crate) const NODES_AT: &str = "QUORATE_BENCH_NODES_AT";

/// The address at which nodes reach each other: loopback, or the value of [`NODES_AT`]. Clients
/// always use loopback, so that a delay between nodes does not affect them.
pub(crate) fn nodes_at() -> Ipv4Addr {
    let address = std::env::var(NODES_AT).ok();
    address.and_then(|address| address.parse().ok()).unwrap_or(Ipv4Addr::LOCALHOST)
}

/// Free addresses at which nodes reach each other.
pub(crate) fn node_addresses(count: usize) -> Vec<String> {
    free_ports(count).iter().map(|port| format!("{}:{port}", nodes_at())).collect()
}

/// How long a server may take for an answer.
const ANSWER: Duration = Duration::from_secs(30);

/// A client's connection to a server.
pub(crate) fn connect(server: impl ToSocketAddrs) -> io::Result<TcpStream> {
    let stream = TcpStream::connect(server)?;
    stream.set_nodelay(true)?;
    stream.set_read_timeout(Some(ANSWER))?;
    Ok(stream)
}

/// True if there is a program with this name.
pub(crate) fn is_there(program: &str, harmless: &str) -> bool {
    let mut command = Command::new(program);
    let command = command.arg(harmless).stdin(Stdio::null()).stdout(Stdio::null());
    command.stderr(Stdio::null()).status().is_ok()
}
