//! The process to be killed: it opens a database, reports its contents, runs writers, and reports
//! their acknowledged steps.
//!
//! It reads commands as lines on standard input, and reports in lines on standard output: see
//! [`Word`]. It ends with its parent.

use std::io::{self, BufRead as _, Write as _};
use std::ops::Range;
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread::{self, JoinHandle};
use std::time::Duration;

use clap::Args;
use quorate::{
    ClusterNodeParams, ClusterParams, CommitError, Database, DatabaseParams, Durability, Error,
    OpenError, Options,
};
use quorate_kit::process::end_with_parent;
use quorate_kit::{Result, Trouble};

use crate::process::Word;
use crate::work;

const SEGMENT_BYTES: u64 = 256 << 20;

/// How long a writer waits before it tries again without a quorum.
const PAUSE: Duration = Duration::from_millis(2);

/// How long a cluster's node waits for the others.
const CONNECT_MS: u64 = 60_000;

/// The database that a process opens, and its writers.
#[derive(Args, Clone, Debug)]
pub struct Setup {
    /// Where the database is.
    #[arg(long)]
    pub folder: PathBuf,
    /// The sync interval, milliseconds; without it, sync before each acknowledgement.
    #[arg(long)]
    pub every_ms: Option<u64>,
    /// How far the log grows between two checkpoints.
    #[arg(long)]
    pub checkpoint_bytes: u64,
    /// The first writer.
    #[arg(long)]
    pub first: u32,
    /// The number of writers.
    #[arg(long)]
    pub writers: u32,
    /// Which node of a cluster it is.
    #[arg(long, default_value_t = 0)]
    pub node: u32,
    /// The addresses of all nodes; none if the database is alone.
    #[arg(long, value_delimiter = ',')]
    pub addresses: Vec<String>,
    /// Another build of this program, which the process is to run.
    #[arg(skip)]
    pub program: Option<PathBuf>,
    /// A mistake to make.
    #[cfg(feature = "planted-bugs")]
    #[arg(long)]
    pub bug: Option<crate::planted::Bug>,
}

impl Setup {
    fn options(&self) -> Options {
        let durability = match self.every_ms {
            None => Durability::sync(&self.folder),
            Some(every) => Durability::every(&self.folder, Duration::from_millis(every)),
        };
        let durability = durability.checkpoint_bytes(self.checkpoint_bytes);
        #[cfg(feature = "planted-bugs")]
        let durability = crate::planted::plant(durability, self.bug);
        let data = DatabaseParams::default().with_segment_size_bytes(SEGMENT_BYTES);
        let options = Options::default().database(data).durable(durability);
        if self.addresses.is_empty() {
            return options;
        }
        let nodes = self.addresses.iter().map(ClusterNodeParams::new).collect();
        let params = ClusterParams::new(self.node, nodes)
            .with_connect(CONNECT_MS, 20)
            .with_election(150, 25)
            .with_commit_limit(1_000);
        options.cluster(params)
    }
}

/// Runs until standard input ends.
///
/// # Errors
///
/// An error that no kill explains.
pub fn run(setup: &Setup) -> Result<()> {
    end_with_parent().map_err(Trouble::doing("binding its life"))?;
    let mut commands = io::stdin().lock().lines().map_while(io::Result::ok);
    if commands.next().as_deref() != Some("open") {
        return Ok(());
    }
    let dictionary = work::dictionary().map_err(Trouble::doing("the classes"))?;
    let database = match Database::open("kills", dictionary, setup.options()) {
        Err(OpenError::Durable(error)) => return Err(Trouble::new(format!("{error}"))),
        opened => opened.map_err(Trouble::doing("opening"))?,
    };
    let listener = if setup.addresses.is_empty() {
        None
    } else {
        Some(database.spawn_listener().map_err(Trouble::doing("listening"))?)
    };
    let index = database.visible_index().0;
    let counts = work::survey(&database).map_err(Trouble::new)?;
    say(&Word::Opened { index, counts });
    let mut writers = Writers::new(&database, setup.first..setup.first + setup.writers);
    for command in commands {
        writers.obey(&command)?;
    }
    drop((writers, listener));
    Ok(())
}

/// The writers of a process, which take the commands `work`, `rest` and `state INDEX`.
#[derive(Debug)]
pub struct Writers {
    database: Database,
    numbers: Range<u32>,
    rests: Arc<AtomicBool>,
    threads: Vec<JoinHandle<Result<()>>>,
}

impl Writers {
    /// Writers that do not work yet. The database has the classes of [`work::dictionary`].
    pub fn new(database: &Database, numbers: Range<u32>) -> Writers {
        Writers { database: database.clone(), numbers, rests: Arc::default(), threads: Vec::new() }
    }

    /// Carries out a command, and reports on standard output.
    ///
    /// # Errors
    ///
    /// An unknown command, or an error that no kill explains.
    pub fn obey(&mut self, command: &str) -> Result<()> {
        let Writers { database, numbers, rests, threads } = self;
        match command.split_once(' ').unwrap_or((command, "")) {
            ("work", _) => {
                rests.store(false, Ordering::Relaxed);
                *threads = numbers.clone().map(|writer| start(database, writer, rests)).collect();
            }
            ("rest", _) => {
                rests.store(true, Ordering::Relaxed);
                for writer in threads.drain(..) {
                    writer.join().map_err(|_| Trouble::new("a writer panicked"))??;
                }
                say(&Word::Rests);
            }
            ("state", index) => {
                let index = index.parse().map_err(Trouble::doing("an index"))?;
                while database.visible_index().0 < index {
                    thread::sleep(PAUSE);
                }
                tell_state(database)?;
            }
            _ => return Err(Trouble::new(format!("no command `{command}`"))),
        }
        Ok(())
    }
}

/// Reports the database's state, once no commit changes it any more.
fn tell_state(database: &Database) -> Result<()> {
    loop {
        let index = database.visible_index().0;
        let hash = database.state_hash();
        let counts = work::survey(database).map_err(Trouble::new)?;
        if database.visible_index().0 == index {
            say(&Word::State { index, hash, counts });
            return Ok(());
        }
    }
}

/// A writer that goes on where it left off.
fn start(database: &Database, writer: u32, rests: &Arc<AtomicBool>) -> JoinHandle<Result<()>> {
    let (database, rests) = (database.clone(), Arc::clone(rests));
    thread::spawn(move || {
        write(&database, writer, &rests).inspect_err(|trouble| {
            say(&Word::Wrong(format!("writer {writer}: {trouble}")));
        })
    })
}

fn write(database: &Database, writer: u32, rests: &AtomicBool) -> Result<()> {
    until_done(|| work::prepare(database))?;
    let (done, index) = until_done(|| work::done(database, writer))?;
    if done > 0 {
        // A step that was in doubt and is present counts as acknowledged.
        say(&Word::Acknowledged { writer, step: done, index });
    }
    // At least one step, so that the answer to "rest" shows that commits succeed.
    for step in done + 1.. {
        let index = until_done(|| work::step(database, writer, step))?;
        say(&Word::Acknowledged { writer, step, index });
        if rests.load(Ordering::Relaxed) {
            break;
        }
    }
    Ok(())
}

/// Retries an attempt that a missing quorum refused or left in doubt.
///
/// # Errors
///
/// Any other error of the attempt.
pub fn until_done<T>(mut attempt: impl FnMut() -> std::result::Result<T, Error>) -> Result<T> {
    loop {
        match attempt() {
            Err(Error::Commit(
                CommitError::NoQuorum { .. } | CommitError::InDoubt(_) | CommitError::Fenced(_),
            )) => thread::sleep(PAUSE),
            Err(Error::Exhausted { .. }) => {}
            done => return done.map_err(Trouble::doing("a transaction")),
        }
    }
}

/// One line in one write, so that a killed process leaves no partial line.
pub fn say(word: &Word) {
    let line = format!("{word}\n");
    let mut out = io::stdout().lock();
    // If the reader is gone, this process is about to end.
    let _ = out.write_all(line.as_bytes()).and_then(|()| out.flush());
}
