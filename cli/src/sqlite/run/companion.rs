//! The process that stays beside the program.
//!
//! It shows the databases that other machines create, deletes those that the program unlinks, and
//! reports plain databases that a SQLite beyond all guards has written.

use std::collections::BTreeSet;
use std::ffi::OsString;
use std::io::{self, Read as _, Write as _};
use std::os::fd::{AsFd as _, OwnedFd};
use std::os::linux::net::SocketAddrExt as _;
use std::os::unix::ffi::OsStringExt as _;
use std::os::unix::net::{SocketAddr, UnixListener, UnixStream};
use std::os::unix::process::CommandExt as _;
use std::path::{Path, PathBuf};
use std::process::{self, Command, Stdio};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::{Duration, Instant};
use std::{fs, thread};

use nix::poll::{PollFd, PollFlags, poll};
use nix::sys::socket::{getsockopt, sockopt::PeerCredentials};
use nix::unistd::geteuid;
use quorate_sqlite::{Error, Files, Folder};

use super::super::options::Target;
use super::placeholders::{Catalog, Survey};
use super::{failed, folder_of, pass_credentials, place_of};
use crate::failure::Failure;
use crate::output;
use crate::source::Source;

/// The shortest pause between two looks at the folder.
const PAUSE: Duration = Duration::from_secs(1);

/// A large folder is looked at so seldom that this takes one part in so many of the time.
const SURVEY_SHARE: u32 = 50;

/// How often it looks for the program's end. Whoever reads standard error waits that long.
const TICK_MS: u8 = 50;

const PATH_BYTES_MAX: u64 = 4096;

/// The most messages that are remembered, so as not to repeat them.
const SAID_MAX: usize = 1000;

struct Companion {
    target: Target,
    folder: Folder,
    said: Mutex<BTreeSet<String>>,
}

/// Starts the companion of this process, and returns the name of its socket.
pub(super) fn start(
    target: &Target,
    folder: &Folder,
    again: &[OsString],
) -> Result<String, Failure> {
    let name = format!("quorate-sqlite-{:x}", getrandom::u64().map_err(Failure::new)?);
    let spawn = || {
        let socket = UnixListener::bind_addr(&SocketAddr::from_abstract_name(&name)?)?;
        // The shell ends at once, so the program has no child that it does not know.
        let mut shell = Command::new("/bin/sh");
        shell.args(["-c", r#"exec 3<&0; "$@" <&3 3<&- &"#, "sh"]).args(again);
        shell.args(["sqlite", "companion", &process::id().to_string()]).args(place_of(target));
        shell.args(["--timeout", &target.node.timeout().as_secs().to_string()]);
        shell.arg("--folder").arg(&folder.path).process_group(0);
        pass_credentials(target, &mut shell);
        shell.stdin(OwnedFd::from(socket)).stdout(Stdio::null()).status()
    };
    spawn().map_err(|error| Failure::new(format!("its companion process failed: {error}")))?;
    Ok(name)
}

/// Runs until the process has ended. Standard input is the listening socket.
pub(in crate::sqlite) fn accompany(target: &Target, process: u32) -> Result<(), Failure> {
    let socket = UnixListener::from(io::stdin().as_fd().try_clone_to_owned()?);
    let (target, folder) = (target.clone(), folder_of(target)?);
    let companion = Arc::new(Companion { target, folder, said: Mutex::default() });
    let working = Arc::clone(&companion);
    // In another thread, so that a cluster that does not answer cannot delay the end.
    thread::Builder::new().name("companion".into()).spawn(move || working.work(&socket))?;
    while is_running(process) {
        thread::sleep(Duration::from_millis(TICK_MS.into()));
    }
    companion.survey();
    Ok(())
}

/// A process that has ended stays listed until its parent asks, perhaps after our own end.
fn is_running(process: u32) -> bool {
    let status = fs::read(format!("/proc/{process}/stat")).unwrap_or_default();
    let state = status.iter().rposition(|byte| *byte == b')').and_then(|at| status.get(at + 2));
    state.is_some_and(|state| !matches!(state, b'Z' | b'X'))
}

impl Companion {
    fn work(&self, socket: &UnixListener) {
        let (mut catalog, mut due) = (Catalog::new(&self.target), Instant::now() + PAUSE);
        loop {
            let waiting = poll(&mut [PollFd::new(socket.as_fd(), PollFlags::POLLIN)], TICK_MS);
            if waiting == Ok(1)
                && let Ok((line, _)) = socket.accept()
            {
                let _ = self.answer(line); // without an answer the program's call fails
            }
            let began = Instant::now();
            if began < due {
                continue;
            }
            let survey = self.survey();
            let pause = PAUSE.max(began.elapsed() * SURVEY_SHARE);
            // The program's own connections report a database that is away.
            if let Ok(names) = catalog.names() {
                survey.update(&self.folder, &names).into_iter().for_each(|line| self.say(line));
            }
            due = Instant::now() + pause;
        }
    }

    fn survey(&self) -> Survey {
        let survey = Survey::of(&self.folder);
        for path in &survey.plain {
            self.say(format!("error: {}", self.folder.refusal(path)));
        }
        survey
    }

    fn say(&self, line: String) {
        let mut said = self.said.lock().unwrap_or_else(PoisonError::into_inner);
        if said.len() < SAID_MAX && !said.contains(&line) {
            output::note(&format!("quorate: {line}"));
            said.insert(line);
        }
    }

    /// Deletes the database whose path comes on the line.
    fn answer(&self, mut line: UnixStream) -> io::Result<()> {
        // Any user can connect to such a socket.
        if getsockopt(&line, PeerCredentials)?.uid() != geteuid().as_raw() {
            return Ok(());
        }
        let mut path = Vec::new();
        line.set_read_timeout(Some(PAUSE))?;
        (&line).take(PATH_BYTES_MAX).read_to_end(&mut path)?;
        let answer = match self.delete(&PathBuf::from(OsString::from_vec(path))) {
            Ok(()) => "+".to_owned(),
            Err(failure) => format!("could not be deleted: {}", failure.message),
        };
        line.write_all(answer.as_bytes())
    }

    fn delete(&self, path: &Path) -> Result<(), Failure> {
        let name = self.folder.name_of(path)?;
        if self.folder.path_of(&name).is_none() {
            return Err(Failure::new("it is outside of the folder"));
        }
        let Target { attach, node, .. } = self.target.clone();
        let timeout = node.timeout();
        let opened = super::super::open(&Source::running(attach, node), None)?;
        match Files::of(&opened.database).remove(&name, timeout) {
            Ok(()) | Err(Error::Missing(_)) => {}
            Err(error) => return Err(error.into()),
        }
        // The companion of another program may have been quicker.
        match fs::remove_file(path) {
            Err(error) if error.kind() != io::ErrorKind::NotFound => Err(failed(path, &error)),
            _ => Ok(()),
        }
    }
}
