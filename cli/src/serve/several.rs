//! `quorate serve --nodes 3`: several nodes on this machine, for a try.
//!
//! Each is a process, so that a user can kill one and watch the others go on. A node ends when its
//! standard input closes, so none outlives this process, even if that is killed.

use std::ffi::OsString;
use std::io::{self, BufRead as _, BufReader};
use std::os::unix::process::CommandExt as _;
use std::process::{Child, Command, Stdio};
use std::sync::mpsc::{self, Sender};
use std::thread;

use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use quorate_server::{Program, Settings};
use tracing::warn;

use super::advice::Advice;
use super::options::CHILD_VARIABLE;
use super::{Ended, ServeOptions, catch_signals};
use crate::FAILURE;
use crate::daemon::{Request, notify};

enum Event {
    Asked(Request),
    /// A node serves at this address.
    Serves(usize, String),
    Gone(usize),
}

/// The processes that have not been reaped, by node id. Dropping it ends them in order.
struct Nodes(Vec<Option<Child>>);

impl Drop for Nodes {
    fn drop(&mut self) {
        self.0.iter_mut().flatten().for_each(|child| child.stdin = None);
        self.0.iter_mut().flatten().for_each(|child| drop(child.wait()));
    }
}

pub(super) fn run(
    options: &ServeOptions,
    settings: &Settings,
    count: u32,
    program: &[OsString],
    advice: &Advice,
) -> Result<(), Ended> {
    // A mistake is told once, and before any node has made its folder.
    quorate_server::check(&settings.with_node_id(0)?, &Program::absent())?;
    let (sender, events) = mpsc::channel();
    let signals = sender.clone();
    let _signals = catch_signals(move |request| drop(signals.send(Event::Asked(request))))?;
    let mut nodes = Nodes(Vec::new());
    for id in 0..count as usize {
        nodes.0.push(Some(spawn(options, program, id, sender.clone())?));
    }
    let mut addresses = vec![None; count as usize];
    let mut is_announced = false;
    loop {
        match events.recv() {
            Ok(Event::Serves(id, address)) => addresses[id] = Some(address),
            Ok(Event::Gone(id)) => {
                let status = nodes.0[id].take().map(|mut child| child.wait()).transpose()?;
                let code = status.and_then(|status| u8::try_from(status.code()?).ok());
                if !is_announced && code != Some(super::FINAL) {
                    let status = code.filter(|code| *code != 0).unwrap_or(FAILURE);
                    return Err(Ended { status, why: format!("node {id} did not start") });
                }
                if nodes.0.iter().all(Option::is_none) {
                    return Err(Ended {
                        status: FAILURE,
                        why: "all nodes have stopped".to_owned(),
                    });
                }
                warn!("node {id} has stopped. To restart it, run: {}", advice.restart(id));
            }
            Ok(Event::Asked(Request::Reload)) => {
                for child in nodes.0.iter().flatten().filter(|_| is_announced) {
                    let _ = kill(Pid::from_raw(child.id() as i32), Signal::SIGHUP);
                }
            }
            _ => break,
        }
        let running =
            nodes.0.iter().zip(&addresses).filter_map(|(it, at)| Some((it.as_ref()?, at)));
        let serving: Option<(Vec<_>, Vec<_>)> =
            running.map(|(child, address)| Some((address.clone()?, child.id()))).collect();
        if let Some((addresses, processes)) = serving.filter(|_| !is_announced) {
            is_announced = true;
            notify::ready(&format!("{} nodes serve", addresses.len()));
            advice.give(&addresses, &processes);
        }
    }
    notify::stopping();
    Ok(())
}

fn spawn(
    options: &ServeOptions,
    program: &[OsString],
    id: usize,
    sender: Sender<Event>,
) -> io::Result<Child> {
    let (path, before) = program.split_first().ok_or(io::ErrorKind::NotFound)?;
    let mut command = Command::new(path);
    command.args(before).args(["serve", &format!("--node-id={id}")]).env(CHILD_VARIABLE, "1");
    command.args(options.words()).env_remove("NOTIFY_SOCKET");
    // In a group of its own the node gets no Ctrl-C, so its end is never taken for a failure.
    let mut child =
        command.process_group(0).stdin(Stdio::piped()).stdout(Stdio::piped()).spawn()?;
    let lines = BufReader::new(child.stdout.take().expect("piped above")).lines();
    thread::Builder::new().name("quorate-serve".into()).spawn(move || {
        for address in lines.map_while(Result::ok) {
            let _ = sender.send(Event::Serves(id, address));
        }
        let _ = sender.send(Event::Gone(id));
    })?;
    Ok(child)
}
