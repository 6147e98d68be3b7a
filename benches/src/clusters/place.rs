//! Where the servers and databases live: folders on the project's disk or in memory, ports on
//! loopback, and processes that do not outlive this one.

use std::fs;
use std::io;
use std::net::{Ipv4Addr, TcpListener, TcpStream};
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::time::Duration;

use super::AnyError;

/// A folder of a bench, gone when this is dropped.
pub struct Place(PathBuf);

impl Place {
    /// On the disk of this project.
    pub fn on_disk(name: &str) -> Result<Place, AnyError> {
        Place::take(&std::env::current_dir()?.join("target"), name)
    }

    /// In the system's memory.
    pub fn in_memory(name: &str) -> Result<Place, AnyError> {
        Place::take(Path::new("/dev/shm"), name)
    }

    fn take(folder: &Path, name: &str) -> Result<Place, AnyError> {
        let place = folder.join(format!("quorate-bench-{name}-{}", std::process::id()));
        fs::create_dir_all(&place)?;
        Ok(Place(place))
    }

    /// Where it is.
    pub fn path(&self) -> &Path {
        &self.0
    }
}

impl Drop for Place {
    fn drop(&mut self) {
        let _ = fs::remove_dir_all(&self.0); // a leftover is recognisable by its name
    }
}

/// Free ports on loopback.
pub fn free_ports(count: usize) -> io::Result<Vec<u16>> {
    let bind = |_| TcpListener::bind((Ipv4Addr::LOCALHOST, 0));
    // All are held at once, or a port could come twice.
    let held = (0..count).map(bind).collect::<io::Result<Vec<_>>>()?;
    held.iter().map(|listener| Ok(listener.local_addr()?.port())).collect()
}

/// The variable with the address at which nodes reach each other, if it differs from the clients'.
pub const NODES_AT: &str = "QUORATE_BENCH_NODES_AT";

/// The address at which nodes reach each other: loopback, or the value of [`NODES_AT`]. Clients
/// always use loopback, so that a delay between nodes does not affect them.
pub fn nodes_at() -> Ipv4Addr {
    let address = std::env::var(NODES_AT).ok();
    address.and_then(|address| address.parse().ok()).unwrap_or(Ipv4Addr::LOCALHOST)
}

/// How long a server may take for an answer.
const ANSWER: Duration = Duration::from_secs(30);

/// A client's connection to a server.
pub fn connect(port: u16) -> io::Result<TcpStream> {
    let stream = TcpStream::connect((Ipv4Addr::LOCALHOST, port))?;
    stream.set_nodelay(true)?;
    stream.set_read_timeout(Some(ANSWER))?;
    Ok(stream)
}

/// A command for a program on the `PATH`, which the system kills when this process is gone.
pub fn bound(program: &str) -> Command {
    let mut command = Command::new("setpriv");
    command.args(["--pdeathsig", "KILL", program]);
    command
}

/// A process that is killed when this is dropped, and by the system if this one is killed first.
pub struct Server(Child);

impl Server {
    /// Starts a program with its output in `log`.
    pub fn start(program: &str, args: &[String], log: &Path) -> io::Result<Server> {
        let log = fs::File::create(log)?;
        let mut command = bound(program);
        let command = command.args(args).stdin(Stdio::null());
        Ok(Server(command.stdout(log.try_clone()?).stderr(log).spawn()?))
    }

    /// Its process id.
    pub fn id(&self) -> u32 {
        self.0.id()
    }
}

impl Drop for Server {
    fn drop(&mut self) {
        // An error means that it is gone already; after SIGKILL waiting is short.
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}

/// True if there is a program with this name.
pub fn is_there(program: &str, harmless: &str) -> bool {
    let mut command = Command::new(program);
    let command = command.arg(harmless).stdin(Stdio::null()).stdout(Stdio::null());
    command.stderr(Stdio::null()).status().is_ok()
}
