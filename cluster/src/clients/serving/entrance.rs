//! The thread that takes workers in, and keeps the owner's socket in its place.
//!
//! It makes each newcomer the owner's offer, and waits for the replies of all at once. So a worker
//! that freezes meanwhile holds up nobody.

use std::io::{self, Write};
use std::net::Shutdown;
use std::os::fd::{AsFd, AsRawFd};
use std::os::unix::net::{UnixListener, UnixStream};
use std::sync::Arc;
use std::thread;
use std::time::{Duration, Instant};

use nix::poll::{PollFd, PollFlags, poll};
use quorate_durable::{BackupError, BackupInfo};
use quorate_engine::{Index, Workers, lease_clock_ns, memory_layout};
use quorate_forks::locks::Mutex;
use quorate_forks::{Thread, Unshared, receive_descriptors, send_descriptors};
use tracing::{debug, info, warn};

use super::worker::Admitted;
use super::{Server, expect_spare_descriptors};
use crate::clients::place::Place;
use crate::fresh::Freshness;
use crate::status::ClusterStatus;
use crate::transport::{Channel, own_process};
use crate::wire::guest::worker::{ATTACH, GREETING, Offer, Report, Welcome, decoded, encoded};

/// The most workers of one owner.
const WORKERS_MAX: usize = 4096;

/// A worker's number has 30 bits in the series of its transactions.
const NUMBERS: u32 = 1 << 30;

/// The most backups that workers may take at a time; each has a thread.
const BACKUPS_MAX: usize = 16;

/// How often the socket's file is checked, and the snapshots of ended workers are freed.
const TICK_MS: u16 = 500;

/// How long a newcomer may take to reply to the offer.
const PATIENCE: Duration = Duration::from_secs(10);

/// How long this thread waits for one socket. Only an offer with a huge schema fills it.
const STALL: Duration = Duration::from_secs(1);

/// How long the reader of a backup may pause, as over the network.
const BACKUP_PATIENCE: Duration = Duration::from_secs(600);

/// Writes a whole backup, or that of the commits after a log index.
pub(crate) type BackupWriter =
    dyn Fn(Option<Index>, &mut dyn Write) -> Result<BackupInfo, BackupError> + Send + Sync;

/// Blocks until the event loop has answered. `None` without a cluster.
pub(crate) type StatusReader = dyn Fn() -> Option<ClusterStatus> + Send + Sync;

/// The state of the thread.
pub(crate) struct Entrance {
    pub(crate) server: Server,
    pub(crate) workers: Workers,
    /// `None` once sharing has ended.
    pub(crate) place: Arc<Mutex<Option<Place>>>,
    pub(crate) backup: Arc<BackupWriter>,
    pub(crate) status: Arc<StatusReader>,
    /// Its commits go to a disk or a cluster, and so have ids.
    pub(crate) names_commits: bool,
    /// The default of workers that have none of their own.
    pub(crate) freshness: Freshness,
}

struct Running {
    entrance: Entrance,
    listener: (Unshared, UnixListener),
    /// Becomes readable when sharing ends.
    bell: Channel,
    newcomers: Vec<Newcomer>,
    /// The threads of backups, each with its socket.
    backups: Vec<(thread::JoinHandle<()>, Channel)>,
    /// The count of workers at the last tick, with those admitted since.
    present: usize,
    /// The number of the newest worker.
    newest: u32,
    /// The last warning, which is not repeated.
    warned: String,
}

struct Newcomer {
    channel: Channel,
    process: u32,
    /// Before the offer was sent.
    start: Instant,
}

impl Entrance {
    /// Starts the thread. It ends when the returned channel is dropped or shut down.
    pub(crate) fn open(self, listener: UnixListener) -> io::Result<Channel> {
        quorate_forks::reserve_stdio();
        let (outer, inner) = UnixStream::pair()?;
        let running = Running {
            entrance: self,
            listener: (Unshared::new(&listener), listener),
            bell: Channel::new(inner),
            newcomers: Vec::new(),
            backups: Vec::new(),
            present: 0,
            newest: 0,
            warned: String::new(),
        };
        let outer = Channel::new(outer);
        Thread::named("quorate-owner").spawn(|| running.run())?;
        Ok(outer)
    }
}

impl Running {
    fn run(mut self) {
        let tick = Duration::from_millis(TICK_MS.into());
        let mut ticked_at = Instant::now();
        loop {
            let ready = self.wait();
            if ready[0] {
                break;
            }
            let mut has_replied = ready[2..].iter();
            let replied = self.newcomers.extract_if(.., |_| has_replied.next() == Some(&true));
            for newcomer in Vec::from_iter(replied) {
                let taken = self.take_in(newcomer);
                self.report(taken);
            }
            if ready[1] {
                let greeted = self.greet();
                self.report(greeted);
            }
            if ticked_at.elapsed() >= tick {
                ticked_at = Instant::now();
                self.tick();
            }
        }
        for (_, channel) in &self.backups {
            let _ = channel.socket().shutdown(Shutdown::Both); // it may have ended already
        }
    }

    /// Which are ready of the bell, the listener and the newcomers.
    fn wait(&self) -> Vec<bool> {
        let own = [self.bell.socket().as_fd(), self.listener.1.as_fd()];
        let newcomers = self.newcomers.iter().map(|newcomer| newcomer.channel.socket().as_fd());
        let all = own.into_iter().chain(newcomers).map(|it| PollFd::new(it, PollFlags::POLLIN));
        let mut all = Vec::from_iter(all);
        let _ = poll(&mut all, TICK_MS); // after a signal nothing is ready
        all.iter().map(|one| one.any() == Some(true)).collect()
    }

    fn greet(&mut self) -> io::Result<()> {
        quorate_forks::reserve_stdio();
        let accepted = self.listener.1.accept();
        // The connection stays in the backlog, and would be reported again at once.
        let (socket, _) = accepted.inspect_err(|_| thread::park_timeout(STALL / 20))?;
        let channel = Channel::new(socket);
        let process = own_process(channel.socket())?;
        channel.socket().set_write_timeout(Some(STALL))?;
        channel.socket().set_read_timeout(Some(STALL))?;
        channel.send(GREETING, memory_layout().as_bytes())?;
        let room = if self.present + self.newcomers.len() < WORKERS_MAX {
            expect_spare_descriptors(channel.socket().as_raw_fd()).and_then(|()| {
                let advice = "Raise its `ulimit -v`, `-d` or `-u`";
                let started = self.entrance.server.start();
                started.map_err(|why| format!("it cannot start a thread: {why}. {advice}"))
            })
        } else {
            Err(format!("it already has {WORKERS_MAX} workers"))
        };
        if let Err(why) = room {
            channel.send(&encoded(&Welcome::Refused(why.clone())), &[])?;
            return Err(io::Error::other(why));
        }
        let offer = self.offer()?;
        let start = Instant::now();
        channel.send(&encoded(&Welcome::Offer(offer)), &[])?;
        self.newcomers.push(Newcomer { channel, process, start });
        Ok(())
    }

    fn offer(&self) -> io::Result<Offer> {
        let common = &self.entrance.server.common;
        let database = common.applier.database();
        let is_node = common.node.reservations().is_some();
        let status = is_node.then(|| (self.entrance.status)().ok_or(io::ErrorKind::NotConnected));
        let status = status.transpose()?;
        Ok(Offer {
            name: database.name().to_owned(),
            ddl: database.dictionary().to_kept_ddl(),
            index: database.visible_index(),
            node: status.as_ref().map(|status| (status.cluster_id, status.node_id)),
            epoch: status.as_ref().map(|status| status.epoch).unwrap_or_default(),
            is_current: status.is_none_or(|status| status.ready && status.quorum),
            names_commits: self.entrance.names_commits,
            freshness: self.entrance.freshness.to_number(),
            clock_ns: lease_clock_ns(),
        })
    }

    fn take_in(&mut self, Newcomer { channel, process, start }: Newcomer) -> io::Result<()> {
        let (wish, files) = receive_descriptors(channel.socket(), false)?;
        if wish != ATTACH {
            return self.start_backup(channel);
        }
        let workers = self.entrance.workers.clone();
        let (files, life) = workers.admit(process, files)?;
        send_descriptors(channel.socket(), 0, &files)?;
        let line = channel.into_line()?;
        self.newest = (self.newest + 1) % NUMBERS;
        let number = self.newest;
        let status = Arc::clone(&self.entrance.status);
        self.entrance.server.add_worker(Admitted {
            line,
            workers,
            process,
            number,
            life,
            status,
            start,
        });
        self.present += 1;
        Ok(())
    }

    fn start_backup(&mut self, mut channel: Channel) -> io::Result<()> {
        let (since, _) = decoded(&channel.receive()?).map_err(io::Error::other)?;
        self.backups.retain(|(thread, _)| !thread.is_finished());
        if self.backups.len() >= BACKUPS_MAX {
            let why = format!("the owner is already writing {BACKUPS_MAX} backups. Retry later");
            return channel.send(&encoded(&Report::Failed(why)), &[]);
        }
        channel.socket().set_write_timeout(Some(BACKUP_PATIENCE))?;
        let kept = Channel::new(channel.socket().try_clone()?);
        let write = Arc::clone(&self.entrance.backup);
        let run = move || {
            let report = backup_report(write(since, &mut Parts(&channel)));
            if let Err(why) = report.and_then(|report| channel.send(&encoded(&report), &[])) {
                debug!(%why, "a worker did not read its whole backup");
                let _ = channel.socket().shutdown(Shutdown::Both);
            }
        };
        self.backups.push((Thread::named("quorate-backup").spawn(run)?, kept));
        Ok(())
    }

    fn tick(&mut self) {
        self.newcomers.retain(|newcomer| newcomer.start.elapsed() < PATIENCE);
        self.backups.retain(|(thread, _)| !thread.is_finished());
        self.present = self.entrance.workers.list().len();
        let renewed = self.entrance.place.lock().as_mut().map_or(Ok(None), Place::renew);
        match renewed {
            Ok(None) => {}
            Ok(Some(listener)) => {
                info!("the socket for workers was removed and has been recreated");
                self.listener = (Unshared::new(&listener), listener);
            }
            Err(why) => self.warn("workers cannot attach: their socket was removed", &why),
        }
    }

    fn report(&mut self, result: io::Result<()>) {
        use io::ErrorKind::{BrokenPipe, ConnectionReset, NotConnected, UnexpectedEof};
        match result {
            Ok(()) => {}
            Err(why)
                if matches!(
                    why.kind(),
                    BrokenPipe | ConnectionReset | NotConnected | UnexpectedEof
                ) =>
            {
                debug!(%why, "a worker failed to attach");
            }
            Err(why) if why.raw_os_error() == Some(nix::libc::EMFILE) => {
                self.warn("refused a worker's connection. Raise `ulimit -n`", &why);
            }
            Err(why) => self.warn("refused a worker's connection", &why),
        }
    }

    fn warn(&mut self, what: &str, why: &dyn std::fmt::Display) {
        let why = why.to_string();
        if why != self.warned {
            warn!(why, "{what}");
            self.warned = why;
        }
    }
}

fn backup_report(written: Result<BackupInfo, BackupError>) -> io::Result<Report> {
    Ok(match written {
        Ok(BackupInfo { index, state_hash, .. }) => Report::BackedUp { index, state_hash },
        Err(BackupError::Write(error)) if error.kind() == io::ErrorKind::OutOfMemory => {
            Report::Failed("the owner aborted the backup to free memory for commits".to_owned())
        }
        Err(BackupError::Write(error)) => return Err(error),
        Err(BackupError::NoLog) => Report::NoLog,
        Err(BackupError::TooOld { since, first }) => Report::TooOld { since, first },
        Err(BackupError::Ahead { since, newest }) => Report::Ahead { since, newest },
        Err(other) => Report::Failed(other.to_string()),
    })
}

struct Parts<'c>(&'c Channel);

impl Write for Parts<'_> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let part = &bytes[..bytes.len().min(1 << 20)];
        self.0.send(&encoded(&Report::Part), part).map(|()| part.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}
