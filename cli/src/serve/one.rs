//! The process of one node: it obeys signals, and tells systemd how the node is.
//!
//! The node starts and ends in other threads, so that a signal is heard at any moment.

use std::sync::mpsc::{self, Receiver, RecvTimeoutError, Sender};
use std::time::Duration;
use std::{io, thread};

use quorate_server::{Error, Node, Program, Settings, Startup};
use tracing::{error, info, warn};

use super::advice::Advice;
use super::{Ended, catch_signals};
use crate::daemon::log::Log;
use crate::daemon::{Request, notify, warn_if_quorum_ends};
use crate::{FAILURE, output};

/// How often a node that starts is asked what it waits for.
const LOOK: Duration = Duration::from_millis(500);

/// The time for an orderly end, within the 10 s that Docker allows. Acknowledged commits do not
/// depend on it.
const END_LIMIT: Duration = Duration::from_secs(8);

enum Event {
    Asked(Request),
    Started(Box<Result<Node, Error>>),
    Left(Result<(), Error>),
}

pub(super) fn run(
    settings: Settings,
    is_child: bool,
    advice: &Advice,
    log: &Log,
) -> Result<(), Ended> {
    let (sender, events) = mpsc::channel();
    let signals = sender.clone();
    let _signals = catch_signals(move |request| drop(signals.send(Event::Asked(request))))?;
    if is_child {
        report(&sender, || {
            let _ = io::copy(&mut io::stdin(), &mut io::sink());
            Event::Asked(Request::Stop)
        })?;
    }
    let Some(mut node) = await_start(settings, &sender, &events)? else { return Ok(()) };
    let statements = crate::statements::offer(node.database(), node.statement_timeout())?;
    let sweeper = super::abandoned::sweep(node.database())?;
    let ending = node.ending();
    report(&sender, move || Event::Left(ending.wait()))?;
    notify::ready(&format!("node {} serves at {}", node.id(), node.address()));
    if is_child {
        output::line(node.address());
    } else {
        advice.give(&[node.address().to_owned()], &[]);
    }
    let ended = loop {
        match events.recv() {
            Ok(Event::Asked(Request::Reload)) => {
                reload(&mut node);
                statements.iter().for_each(|it| it.set_timeout(node.statement_timeout()));
            }
            Ok(Event::Left(left)) => break left,
            _ => break Ok(()),
        }
    };
    if is_child {
        log.mute(); // the nodes of a try end together, and the last would warn of a lost quorum
    }
    notify::stopping();
    drop(sweeper);
    drop(statements);
    close(node)?;
    Ok(ended?)
}

/// Does `work` in a thread, and sends its result.
fn report(sender: &Sender<Event>, work: impl FnOnce() -> Event + Send + 'static) -> io::Result<()> {
    let sender = sender.clone();
    let thread = thread::Builder::new().name("quorate-serve".into());
    thread.spawn(move || drop(sender.send(work()))).map(drop)
}

fn begin_start(settings: Settings, sender: &Sender<Event>) -> io::Result<Startup> {
    let startup = Startup::default();
    let program = Program::absent().with_startup(&startup);
    report(sender, || Event::Started(Box::new(Node::start(settings, program))))?;
    Ok(startup)
}

/// Returns no node if a signal has ended the start.
///
/// A start reads certificates and secrets once. So SIGHUP begins it again if the node waits for
/// others, and is put off while the node loads or receives its data.
fn await_start(
    mut settings: Settings,
    sender: &Sender<Event>,
    events: &Receiver<Event>,
) -> Result<Option<Node>, Ended> {
    let mut startup = begin_start(settings.clone(), sender)?;
    let (mut systemd, mut must_reload, mut begins_again) = (notify::Start::default(), false, false);
    loop {
        match events.recv_timeout(LOOK) {
            Ok(Event::Started(started))
                if begins_again && matches!(*started, Err(Error::Cancelled)) =>
            {
                startup = begin_start(settings.clone(), sender)?;
                (systemd, begins_again) = (notify::Start::default(), false);
            }
            Ok(Event::Started(started)) => {
                let mut node = (*started)?;
                if must_reload || begins_again {
                    reload(&mut node);
                }
                return Ok(Some(node));
            }
            Ok(Event::Asked(Request::Reload)) => must_reload = true,
            Err(RecvTimeoutError::Timeout) => {
                let Some(waiting) = startup.waiting() else { continue };
                systemd.waits(waiting.reason, waiting.needs_others && !waiting.is_refused);
                if (waiting.needs_others || waiting.is_refused)
                    && std::mem::take(&mut must_reload)
                    && let Some(newer) = read_again(&settings)
                {
                    (settings, begins_again) = (newer, true);
                    startup.cancel();
                }
            }
            _ => break,
        }
    }
    notify::stopping();
    startup.cancel();
    if let Ok(Event::Started(started)) = events.recv_timeout(END_LIMIT)
        && let Ok(node) = *started
    {
        close(node)?;
    } else {
        info!("the node was stopped during startup");
    }
    Ok(None)
}

/// The present settings, if a start would accept them.
fn read_again(settings: &Settings) -> Option<Settings> {
    let checked = |newer| quorate_server::check(&newer, &Program::absent()).map(|_| newer);
    let newer = settings.read_again().and_then(checked);
    match &newer {
        Ok(_) => info!("reloaded settings, certificates and secrets. Starting the node again"),
        Err(error) => {
            error!("reload failed, so the node keeps waiting with its previous settings: {error}")
        }
    }
    newer.ok()
}

fn reload(node: &mut Node) {
    match node.reload() {
        Ok(keys) if keys.is_empty() => info!("reloaded certificates and secrets"),
        Ok(keys) => warn!(
            "reloaded certificates and secrets. Restart the node to apply these changed settings: \
             {}",
            keys.join(", ")
        ),
        Err(error) => error!("reload failed, so the node keeps its previous settings: {error}"),
    }
}

fn close(node: Node) -> Result<(), Ended> {
    let (closed, wait) = mpsc::channel();
    report(&closed, move || {
        node.database().cluster().inspect(warn_if_quorum_ends);
        let ending = node.ending();
        drop(node);
        Event::Left(ending.wait())
    })?;
    if wait.recv_timeout(END_LIMIT).is_err() {
        let why = format!(
            "the node did not shut down within {END_LIMIT:?}, so its next start will run crash \
             recovery. Check its disk"
        );
        return Err(Ended { status: FAILURE, why });
    }
    info!("the node has stopped");
    Ok(())
}
