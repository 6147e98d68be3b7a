//! The node program: it opens a database, answers the common commands, and hands the others to a
//! [`Workload`]. It judges nothing, and ends with its conductor, even while it is paused.

use std::fmt::Display;
use std::io::{self, BufRead as _, Write as _};
use std::process::ExitCode;
use std::thread;
use std::time::Duration;

use quorate::{Database, Dictionary, Durability};
use quorate_kit::process::end_with_parent;
use quorate_kit::{Result, Trouble};
use serde::Serialize;
use serde_json::{Value, json};

use crate::open;
use crate::protocol::{Call, Command, Message, Report, Setup, State};

/// The variable that selects the log's events, as in `quorate_cluster=debug`.
const LOG_VARIABLE: &str = "QUORATE_LOG";

const REACH_PAUSE: Duration = Duration::from_millis(1);

/// The clients of one process.
pub trait Workload: Sized + 'static {
    /// Its part of the [`Setup`].
    type Setup: Message;
    /// Its commands.
    type Command: Message;
    /// What it sends by [`report`].
    type Event: Message;

    /// The name of the database.
    const NAME: &'static str;

    /// The schema of a node or a standalone database.
    fn dictionary(setup: &Setup<Self::Setup>) -> Result<Dictionary>;

    /// Changes the durability that the setup describes, such as to plant a bug.
    fn adjust(_: &Self::Setup, durability: Durability) -> Durability {
        durability
    }

    /// Called once the database is open.
    fn start(setup: Setup<Self::Setup>, database: &Database) -> Result<Self>;

    /// Carries out a command, and returns its answer.
    fn obey(&mut self, command: Self::Command) -> Result<Value>;

    /// Checks the data, and returns what all processes must agree on beside the state hash.
    fn survey(&self) -> Result<Value> {
        Ok(Value::Null)
    }
}

/// Runs until standard input ends or the process cannot continue. A program calls this for its
/// argument `node`.
pub fn run<W: Workload>() -> ExitCode {
    // Older releases raise SIGPIPE when they write to a peer that has died.
    #[cfg(feature = "since-7988771f")]
    quorate_kit::sigpipe::restore_default();
    serve::<W>().map_err(fail).map_or(ExitCode::FAILURE, |()| ExitCode::SUCCESS)
}

/// Sends a [`Workload::Event`] to the conductor, from any thread.
pub fn report(event: impl Serialize) {
    say(&Report::Event(event));
}

/// Tells the conductor of something that no fault explains, from any thread.
pub fn fail(reason: impl Display) {
    say(&Report::<()>::Failed(reason.to_string()));
}

fn serve<W: Workload>() -> Result<()> {
    end_with_parent().map_err(Trouble::doing("binding its life to the conductor's"))?;
    let mut lines = io::stdin().lock().lines().map_while(io::Result::ok);
    let Some(first) = lines.next() else { return Ok(()) };
    let setup: Setup<W::Setup> = serde_json::from_str(&first).map_err(Trouble::doing("setup"))?;
    if setup.log.is_some() {
        let filter = std::env::var(LOG_VARIABLE).unwrap_or_else(|_| "info".to_owned());
        tracing_subscriber::fmt().with_env_filter(filter).with_writer(io::stderr).init();
    }
    #[cfg(feature = "since-05df981c")]
    if setup.role == crate::protocol::Role::Arbiter {
        let _arbiter = open::arbiter(&setup)?;
        say(&Report::<()>::Opened);
        lines.for_each(drop);
        return Ok(());
    }
    let database = open::database::<W>(&setup)?;
    let mut workload = W::start(setup, &database)?;
    say(&Report::<()>::Opened);
    for line in lines {
        let call: Call<W::Command> = serde_json::from_str(&line).map_err(Trouble::doing(&line))?;
        let result = obey(&database, &mut workload, call.command);
        if call.wants_answer {
            say(&Report::<()>::Answer(result.map_err(|trouble| trouble.to_string())));
        } else {
            result?;
        }
    }
    Ok(())
}

fn obey<W: Workload>(
    database: &Database,
    workload: &mut W,
    command: Command<W::Command>,
) -> Result<Value> {
    Ok(match command {
        Command::Workload(command) => workload.obey(command)?,
        Command::Reach(index) => json!(reach(database, workload, index)?),
        Command::DelaySyncs(ms) => {
            quorate_syncs::delay(ms);
            Value::Null
        }
        #[cfg(feature = "since-ba5ed12")]
        Command::Status => json!(crate::operator::status(database)?),
        #[cfg(feature = "since-ba5ed12")]
        Command::Operate(request, limit) => {
            json!(crate::operator::operate(database, &request, limit)?)
        }
        #[cfg(not(feature = "since-ba5ed12"))]
        _ => return Err(Trouble::new("this release is too old for that")),
    })
}

/// The clients rest, but a commit in doubt can still land. So the state is read until none does.
fn reach(database: &Database, workload: &impl Workload, least: u64) -> Result<State> {
    while database.visible_index().0 < least {
        thread::sleep(REACH_PAUSE);
    }
    loop {
        let index = database.visible_index().0;
        let hash = format!("{:032x}", database.state_hash());
        let survey = workload.survey()?;
        if database.visible_index().0 == index {
            return Ok(State { index, hash, survey });
        }
    }
}

/// One line in one write, so that a killed process leaves no partial line.
fn say(report: &Report<impl Serialize>) {
    let line = format!("{}\n", json!(report));
    let mut out = io::stdout().lock();
    // If the conductor is gone, this process is about to end.
    let _ = out.write_all(line.as_bytes()).and_then(|()| out.flush());
}
