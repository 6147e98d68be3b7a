//! The commands to child processes and their answers: lines on standard input and output. A process
//! ends when its standard input does.

use std::io::{self, BufRead, BufReader, Write as _};
use std::process::{Child, ChildStdin, ChildStdout, Stdio};
use std::time::Duration;

use super::load::{Load, Meter, latencies};
use super::place::bound;
use super::{AnyError, Job, Workload};

/// The answer of a process once its clients wait for the start signal.
const READY: &str = "ready";

/// A child process that takes commands.
pub struct Told {
    child: Child,
    input: ChildStdin,
    output: BufReader<ChildStdout>,
}

impl Told {
    /// Starts this same program with other arguments.
    pub fn start(args: &[String]) -> Result<Told, AnyError> {
        let program = std::env::current_exe()?;
        let mut command = bound(&program.to_string_lossy());
        let mut child = command.args(args).stdin(Stdio::piped()).stdout(Stdio::piped()).spawn()?;
        let input = child.stdin.take().expect("piped above");
        let output = BufReader::new(child.stdout.take().expect("piped above"));
        Ok(Told { child, input, output })
    }

    /// Its process id.
    pub fn id(&self) -> u32 {
        self.child.id()
    }

    /// Sends a command and waits for the answer.
    pub fn ask(&mut self, command: &str) -> Result<String, AnyError> {
        self.tell(command)?;
        self.answer()
    }

    fn tell(&mut self, command: &str) -> Result<(), AnyError> {
        writeln!(self.input, "{command}")?;
        Ok(self.input.flush()?)
    }

    fn answer(&mut self) -> Result<String, AnyError> {
        let mut line = String::new();
        if self.output.read_line(&mut line)? == 0 {
            return Err("a node ended; its error is printed above".into());
        }
        Ok(line.trim_end().to_owned())
    }
}

impl Drop for Told {
    fn drop(&mut self) {
        // Neither its data nor its complaints about the other nodes' end are wanted.
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}

/// Lets the clients in some processes work at the same time.
pub fn drive_told(
    nodes: &mut [Told],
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
        node.tell(&format!("drive {kind} {workload} {ms} {}", clients.join(" ")))?;
        busy.push(node);
    }
    for node in &mut busy {
        if node.answer()? != READY {
            return Err("a node could not begin".into());
        }
    }
    meter.begin()?;
    busy.iter_mut().try_for_each(|node| node.tell("go"))?;
    let loads = busy.into_iter().map(|node| load_of(&node.answer()?));
    let loads = loads.collect::<Result<Vec<_>, _>>()?;
    meter.end()?;
    Ok(Load::join(loads))
}

/// The command to let clients work, as parsed by their process.
pub struct Order {
    /// The kind of clients.
    pub kind: String,
    /// Their workload.
    pub workload: Workload,
    /// For how long.
    pub time: Duration,
    /// Their numbers.
    pub clients: Vec<u64>,
}

/// Runs the commands from standard input until it ends. `drive` lets clients work; `answer` handles
/// every other command.
pub fn obey(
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
                    workload: workload.parse()?,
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
