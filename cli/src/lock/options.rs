//! The arguments and the help of `quorate lock` and `quorate elect`.

use std::ffi::OsString;
use std::io::Read as _;
use std::path::{Path, PathBuf};
use std::time::Duration;
use std::{env, fs};

use quorate_coordination::{KeyStore, SessionOptions, SessionTls};

pub(crate) const LOCK_HELP: &str = "\
Examples:
  quorate lock backup -- ./backup.sh
  quorate lock --no-wait --holders 3 /builds/slots -- make";

pub(crate) const ELECT_HELP: &str = "\
Examples:
  quorate elect scheduler --id web-1 -- ./scheduler
  quorate elect scheduler --leader

--leader and --follow print the leader's fencing token, a space and its identifier. --follow \
prints an empty line while there is no leader.";

pub(crate) const COMMON_HELP: &str = "\
The command receives QUORATE_LOCK_PATH, QUORATE_FENCE_PATH (the holder's znode) and \
QUORATE_FENCING_TOKEN in its environment. Signals are forwarded to it. If the cluster does not \
respond for half of the session timeout, the command and its descendants receive SIGTERM, and \
SIGKILL after another quarter. They also receive both signals if the lock is lost, or if quorate \
is killed or stopped.

Exit status:
  the command's own status, or 128 plus the number of the signal that killed it
  2    invalid arguments
  123  the lock was lost or could not be confirmed, and the command was stopped
  124  the lock was not free in time, or there is no leader; nothing was run
  125  the server was unreachable or refused the request
  126  the command cannot be run
  127  the command was not found";

/// Options of `quorate lock`.
#[derive(clap::Args, Clone, Debug)]
pub(crate) struct LockOptions {
    /// The lock: an absolute znode path, or a name, which stands for /NAME
    #[arg(value_parser = path)]
    pub(super) name: String,

    /// Share the lock with other readers; a writer excludes them all
    #[arg(long, conflicts_with = "holders")]
    pub(super) shared: bool,

    /// Allow this many holders at a time. All users of the lock must pass the same number
    #[arg(long, value_name = "COUNT", value_parser = clap::value_parser!(u32).range(1..))]
    pub(super) holders: Option<u32>,

    #[command(flatten)]
    pub(super) contest: Contest,

    /// The command and its arguments
    #[arg(last = true, required = true)]
    pub(super) command: Vec<OsString>,
}

/// Options of `quorate elect`.
#[derive(clap::Args, Clone, Debug)]
pub(crate) struct ElectOptions {
    /// The election: an absolute znode path, or a name, which stands for /NAME
    #[arg(value_parser = path)]
    pub(super) name: String,

    /// Print the current leader instead of running a command
    #[arg(long, conflicts_with_all = ["command", "follow", "timeout", "no_wait", "id"])]
    pub(super) leader: bool,

    /// Print the current leader and each later one instead of running a command
    #[arg(long, conflicts_with_all = ["command", "timeout", "no_wait", "id"])]
    pub(super) follow: bool,

    #[command(flatten)]
    pub(super) contest: Contest,

    /// The command that the leader runs, and its arguments
    #[arg(last = true, required_unless_present_any = ["leader", "follow"])]
    pub(super) command: Vec<OsString>,
}

/// The options of both commands. Only the ones about the server have environment variables, since
/// a nested `quorate lock` would inherit the others.
#[derive(clap::Args, Clone, Debug)]
pub(super) struct Contest {
    /// Give up after this many seconds, with status 124 [default: wait for ever]
    #[arg(long, value_name = "SECONDS", value_parser = seconds)]
    timeout: Option<Duration>,

    /// Exit with status 124 immediately instead of waiting
    #[arg(long, conflicts_with = "timeout")]
    no_wait: bool,

    /// The identifier that other clients see [default: HOST:PID]
    #[arg(long, value_name = "TEXT")]
    id: Option<String>,

    /// Addresses of the ZooKeeper-compatible servers, separated by commas
    #[arg(long, value_name = "HOST:PORT", env = "QUORATE_SERVER")]
    #[arg(default_value = "127.0.0.1:2181")]
    pub(super) server: String,

    /// The cluster releases the lock after this many seconds without a heartbeat, 1 to 86400. The
    /// server applies its own bounds. Also limits the wait for a server
    #[arg(long, value_name = "SECONDS", env = "QUORATE_SESSION_TIMEOUT", default_value_t = 10)]
    #[arg(value_parser = clap::value_parser!(u64).range(1..=86_400))]
    session_timeout: u64,

    /// File with digest credentials, USER:PASSWORD. Alternatively, set QUORATE_AUTH to the
    /// credentials themselves
    #[arg(long, value_name = "FILE", env = "QUORATE_AUTH_FILE")]
    auth_file: Option<PathBuf>,

    /// Use TLS, and trust the CAs in this PEM, JKS or PKCS12 file. Its password is read from
    /// QUORATE_TRUST_STORE_PASSWORD
    #[arg(long, value_name = "FILE", env = "QUORATE_TRUST_STORE")]
    trust_store: Option<PathBuf>,

    /// The client's certificate and key for TLS. The file's password is read from
    /// QUORATE_KEY_STORE_PASSWORD
    #[arg(long, value_name = "FILE", env = "QUORATE_KEY_STORE", requires = "trust_store")]
    key_store: Option<PathBuf>,

    /// The client's key, if it is in a separate PEM file
    #[arg(long, value_name = "FILE", env = "QUORATE_KEY_FILE", requires = "key_store")]
    key_file: Option<PathBuf>,
}

/// The session refuses longer credentials anyway.
const AUTH_BYTES_MAX: u64 = 4096;

impl Contest {
    pub(super) fn limit(&self) -> Duration {
        if self.no_wait { Duration::ZERO } else { self.timeout.unwrap_or(Duration::MAX) }
    }

    pub(super) fn identifier(&self) -> String {
        self.id.clone().unwrap_or_else(|| {
            let system = nix::sys::utsname::uname();
            let host = system.map(|it| it.nodename().to_owned()).unwrap_or_default();
            format!("{}:{}", host.display(), std::process::id())
        })
    }

    pub(super) fn session_options(&self) -> Result<SessionOptions, String> {
        let mut options = SessionOptions::default();
        options.timeout = Duration::from_secs(self.session_timeout);
        options.request_limit = options.timeout;
        options.credentials.extend(self.credentials()?);
        if let Some(trust) = &self.trust_store {
            let keys = self.key_store.as_ref().map(|it| store(it, "QUORATE_KEY_STORE_PASSWORD"));
            let keys = keys.map(|keys| self.key_file.iter().fold(keys, KeyStore::key_file));
            let tls =
                SessionTls::load(&store(trust, "QUORATE_TRUST_STORE_PASSWORD"), keys.as_ref());
            options.tls = Some(tls.map_err(|error| error.to_string())?);
        }
        Ok(options)
    }

    fn credentials(&self) -> Result<Option<Vec<u8>>, String> {
        let mut bytes = Vec::new();
        if let Some(path) = &self.auth_file {
            fs::File::open(path)
                .and_then(|file| file.take(AUTH_BYTES_MAX).read_to_end(&mut bytes))
                .map_err(|error| format!("cannot read the credentials in {path:?}: {error}"))?;
            while bytes.pop_if(|byte| matches!(byte, b'\n' | b'\r')).is_some() {}
        } else if let Some(text) = env::var_os("QUORATE_AUTH").filter(|text| !text.is_empty()) {
            bytes = text.into_encoded_bytes();
        } else {
            return Ok(None);
        }
        match bytes.contains(&b':') {
            true => Ok(Some(bytes)),
            false => Err("the credentials must have the form USER:PASSWORD".to_owned()),
        }
    }
}

fn store(path: &Path, password_variable: &str) -> KeyStore {
    env::var(password_variable).iter().fold(KeyStore::new(path), |store, it| store.password(it))
}

fn path(name: &str) -> Result<String, &'static str> {
    let names = name.strip_prefix('/').unwrap_or(name);
    if names.split('/').any(|name| matches!(name, "" | "." | "..")) {
        return Err("a path component must not be empty, \".\" or \"..\"");
    }
    Ok(format!("/{names}"))
}

fn seconds(text: &str) -> Result<Duration, &'static str> {
    let seconds = text.parse().ok().and_then(|it| Duration::try_from_secs_f64(it).ok());
    seconds.ok_or("expected a number of seconds, such as 30 or 0.5")
}
