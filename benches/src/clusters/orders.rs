//! The commands to child processes and their answers: lines on standard input and output. A process
//! ends when its standard input does.

use std::io::{self, BufRead, Write as _};
use std::process::Command;
use std::time::Duration;

use clap::ValueEnum as _;
use quorate_kit::process::Process;

use super::load::{Load, Meter, latencies};
use super::{Job, Workload};
use crate::AnyError;

/// The answer of a process once its clients wait for the start signal.
const READY: &str = "ready";

/// The time limit for an answer. The slowest is that to loading the records over distant nodes.
pub(crate) const PATIENCE: Duration = Duration::from_secs(600);

/// A command that starts this same program with one of its internal subcommands.
pub(crate) fn internal(subcommand: &str) -> io::Result<Command> {
    let mut command = Command::new(std::env::current_exe()?);
    command.arg(subcommand);
    Ok(command)
}

/// Lets the clients in some processes work at the same time.
pub(crate) fn drive_processes(
    nodes: &mut [Process],
    kind: &str,
    job: &Job,
    meter: &mut dyn Meter,
) -> Result<Load, AnyError> {
    let mut busy = Vec::new();
    for (node, clients) in nodes.iter_mut().zip(&job.clients) {
        if clients.is_empty() {
            continue;
        }
        let clients: Vec<String> = clients.iter().map(u64::to_string).collect();
        let (workload, ms) = (job.workload.name(), job.time.as_millis());
        node.send(format!("drive {kind} {workload} {ms} {}", clients.join(" ")))?;
        busy.push(node);
    }
    for node in &mut busy {
        if node.answer(PATIENCE)? != READY {
            return Err("a node could not begin".into());
        }
    }
    meter.begin()?;
    busy.iter_mut().try_for_each(|node| node.send("go"))?;
    let loads = busy.into_iter().map(|node| load_of(&node.answer(PATIENCE)?));
    let loads = loads.collect::<Result<Vec<_>, _>>()?;
    meter.end()?;
    Ok(Load::join(loads))
}

/// The command to let clients work, as parsed by their process.
pub(crate) struct Order {
    /// The kind of clients.
    pub(crate) kind: String,
    /// Their workload.
    pub(crate) workload: Workload,
    /// For how long.
    pub(crate) time: Duration,
    /// Their numbers.
    pub(crate) clients: Vec<u64>,
}

/// Runs the commands from standard input until it ends. `drive` lets clients work; `answer` handles
/// every other command.
pub(crate) fn obey(
    drive: impl Fn(&Order, &mut dyn Meter) -> Result<Load, AnyError>,
    answer: impl Fn(&[&str]) -> Result<String, AnyError>,
) -> Result<(), AnyError> {
    let mut line = String::new();
    while io::stdin().read_line(&mut line)? > 0 {
        let words: Vec<&str> = line.split_ascii_whitespace().collect();
        let answer = match words.as_slice() {
            ["drive", kind, workload, ms, clients @ ..] => {
                let clients = clients.iter().map(|client| client.parse());
                let order = Order {
                    kind: (*kind).to_owned(),
                    workload: Workload::from_str(workload, false)?,
                    time: Duration::from_millis(ms.parse()?),
                    clients: clients.collect::<Result<Vec<u64>, _>>()?,
                };
                describe(&drive(&order, &mut Word)?)
            }
            other => answer(other)?,
        };
        writeln!(io::stdout(), "{answer}")?;
        line.clear();
    }
    Ok(())
}

/// Waits for the start signal, so that the clients of all processes begin at once.
struct Word;

impl Meter for Word {
    fn begin(&mut self) -> Result<(), AnyError> {
        writeln!(io::stdout(), "{READY}")?;
        io::stdin().lock().read_line(&mut String::new())?;
        Ok(())
    }

    fn end(&mut self) -> Result<(), AnyError> {
        Ok(())
    }
}

fn describe(load: &Load) -> String {
    let counts = load.latencies_ns.iter_recorded();
    let counts = counts.map(|c| format!(" {} {}", c.value_iterated_to(), c.count_at_value()));
    format!("{}{}", load.per_s, counts.collect::<String>())
}

/// Parses the output of [`describe`].
fn load_of(line: &str) -> Result<Load, AnyError> {
    let mut words = line.split_ascii_whitespace();
    let per_s = words.next().ok_or("a node gave no figures")?.parse()?;
    let mut latencies_ns = latencies();
    while let (Some(ns), Some(count)) = (words.next(), words.next()) {
        latencies_ns.record_n(ns.parse()?, count.parse()?)?;
    }
    Ok(Load { per_s, latencies_ns })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_load_is_read_as_it_was_written() {
        let mut latencies_ns = latencies();
        for ns in [0, 700, 700, 52_000, 9_000_000] {
            latencies_ns.record(ns).expect("in range");
        }
        let load = Load { per_s: 12.5, latencies_ns };
        let read = load_of(&describe(&load)).expect("it was just written");
        assert_eq!((read.per_s, &read.latencies_ns), (load.per_s, &load.latencies_ns));
    }
}
