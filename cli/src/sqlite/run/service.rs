//! The companion's socket, at which `preload/ask.c` asks about the program's file operations.
//!
//! A request is five words, each ended by NUL: the token from the program's environment, a name for
//! the asking thread, a verb, and two full paths or, for `upload`, a line of its list. The answer
//! is five numbers of 64 bits (an errno, the database's size, the seconds and nanoseconds of its
//! time, and the length of a text), that text, and for `read` the database.
//!
//! The companion may have more rights than the program, so no request makes it change a path.

use std::ffi::OsStr;
use std::io::{self, Read as _, Write as _};
use std::os::linux::net::SocketAddrExt as _;
use std::os::unix::ffi::OsStrExt as _;
use std::os::unix::net::{SocketAddr, UnixListener, UnixStream};
use std::path::Path;
use std::thread;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use nix::errno::Errno;
use quorate_sqlite::{Content, Error, Snapshot};

use super::bypasses::Announced;
use super::copying::Copies;
use super::moving::Moves;
use super::uploads::Uploads;
use crate::failure::Failure;
use crate::output;

/// Two paths and some words.
const REQUEST_BYTES_MAX: u64 = 10_000;

/// As `converse` in `ask.c` has room for.
const TEXT_BYTES_MAX: usize = 1023;

/// Any user of the machine can connect. A program that is paused for longer gets an error.
const PATIENCE: Duration = Duration::from_secs(60);

/// The pause after the system has refused a connection or a thread.
const PAUSE: Duration = Duration::from_millis(10);

/// A socket that the program can use at once, although the companion has not started yet.
pub(super) struct Door {
    pub(super) listener: UnixListener,
    /// In the abstract namespace, so that nothing is left behind.
    pub(super) name: String,
    pub(super) token: String,
}

#[derive(Default)]
pub(super) struct Answer {
    /// ENOENT if there is no such database, so that the path has an ordinary file.
    pub(super) code: Option<Errno>,
    pub(super) bytes: u64,
    pub(super) time: Option<SystemTime>,
    /// The program prints it after the path.
    pub(super) text: String,
    pub(super) snapshot: Option<Snapshot>,
}

pub(super) struct Service<'c> {
    pub(super) token: String,
    pub(super) copies: Copies<'c>,
    pub(super) moves: Moves<'c>,
    pub(super) announced: &'c Announced,
    pub(super) uploads: &'c Uploads,
}

impl Door {
    pub(super) fn open() -> io::Result<Door> {
        let random =
            || Ok::<_, io::Error>(format!("{:016x}", getrandom::u64().map_err(io::Error::other)?));
        let name = format!("quorate/companion/{}", random()?);
        let listener = UnixListener::bind_addr(&SocketAddr::from_abstract_name(&name)?)?;
        Ok(Door { listener, name, token: random()? + &random()? })
    }
}

impl Answer {
    pub(super) fn ordinary() -> Answer {
        Answer::refusal(Errno::ENOENT, "")
    }

    pub(super) fn refusal(code: Errno, text: impl Into<String>) -> Answer {
        Answer { code: Some(code), text: text.into(), ..Answer::default() }
    }

    /// `outcome` is such as "was not read".
    pub(super) fn failed(outcome: &str, failure: &Failure) -> Answer {
        Answer::refusal(Errno::EIO, format!("{outcome}: {}", failure.message))
    }

    pub(super) fn of_error(outcome: &str, error: &Error) -> Answer {
        let code = match error {
            Error::Missing(_) => return Answer::ordinary(),
            Error::InDoubt => {
                let text = "may or may not have changed, because the other nodes did not answer. \
                            Check with `quorate sqlite list`";
                return Answer::refusal(Errno::EIO, text);
            }
            Error::Open { .. } | Error::Busy => Errno::EBUSY,
            Error::Exists(_) => Errno::EEXIST,
            Error::ReadOnly(_) => Errno::EACCES,
            Error::Full(_) => Errno::ENOSPC,
            _ => Errno::EIO,
        };
        Answer::refusal(code, format!("{outcome}: {error}"))
    }

    fn send(self, stream: &mut UnixStream) -> io::Result<()> {
        let time = self.time.and_then(|it| it.duration_since(UNIX_EPOCH).ok()).unwrap_or_default();
        let text = &self.text.as_bytes()[..self.text.len().min(TEXT_BYTES_MAX)];
        let code = self.code.map_or(0, |code| code as u64);
        let numbers =
            [code, self.bytes, time.as_secs(), time.subsec_nanos().into(), text.len() as u64];
        stream.write_all(&[numbers.map(u64::to_ne_bytes).as_flattened(), text].concat())?;
        self.snapshot.map_or(Ok(()), |snapshot| snapshot.write_to(stream))
    }
}

impl Service<'_> {
    /// Never returns. Each request gets a thread, since a copy or a deletion may take long.
    pub(super) fn serve(&self, listener: &UnixListener) {
        thread::scope(|scope| {
            for stream in listener.incoming() {
                // The program reports an answer that breaks off.
                let started = stream.and_then(|stream| {
                    thread::Builder::new().spawn_scoped(scope, || drop(self.converse(stream)))
                });
                if started.is_err() {
                    thread::sleep(PAUSE);
                }
            }
        });
    }

    /// Looks at a file for a program that would lose its locks by opening it.
    fn recognise(&self, path: &Path) -> Answer {
        let is_inside = self.moves.folder.name_of(path).is_ok();
        match is_inside && matches!(Content::at(path), Ok(Content::Placeholder)) {
            true => Answer::default(),
            false => Answer::ordinary(),
        }
    }

    fn converse(&self, mut stream: UnixStream) -> io::Result<()> {
        stream.set_read_timeout(Some(PATIENCE))?;
        stream.set_write_timeout(Some(PATIENCE))?;
        let mut request = Vec::new();
        (&stream).take(REQUEST_BYTES_MAX).read_to_end(&mut request)?;
        let words: Vec<&[u8]> = request.split(|byte| *byte == 0).collect();
        let [token, asker, verb, path, other, b""] = words[..] else { return Ok(()) };
        let difference = token.iter().zip(self.token.bytes()).fold(0, |all, (a, b)| all | (a ^ b));
        if difference != 0 || token.len() != self.token.len() {
            return Ok(());
        }
        let [path, other] = [path, other].map(|it| Path::new(OsStr::from_bytes(it)));
        let answer = match verb {
            b"look" => self.copies.look(path),
            b"size" => self.copies.size(asker, path),
            b"read" => self.copies.read(asker, path, true),
            b"read newest" => self.copies.read(asker, path, false),
            b"delete" => self.moves.delete(path),
            b"rename" => self.moves.rename(path, other, true),
            b"rename anew" => self.moves.rename(path, other, false),
            b"recognise" => self.recognise(path),
            b"hooked" => Answer::default(),
            b"upload" => {
                self.uploads.add(&path.to_string_lossy());
                Answer::default()
            }
            b"replace" => self.moves.replace(path),
            _ => Answer::refusal(
                Errno::ENOSYS,
                "was not used: Quorate was upgraded. Restart the application",
            ),
        };
        if answer.code.is_none() {
            match verb {
                b"hooked" | b"delete" => self.announced.add(path),
                b"rename" | b"rename anew" => {
                    [path, other].into_iter().for_each(|it| self.announced.add(it))
                }
                _ => {}
            }
        }
        // The program may have been killed while its deletion went on.
        let news = (answer.code.is_none() && answer.snapshot.is_none() && !answer.text.is_empty())
            .then(|| format!("quorate: {} {}", path.display(), answer.text));
        answer.send(&mut stream).inspect_err(|_| news.iter().for_each(|line| output::note(line)))
    }
}
