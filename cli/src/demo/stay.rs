//! `quorate demo --stay`: the cluster runs on after the check, and the user tries commands on it.
//!
//! Nothing is checked any more and no time limit applies: the user may kill and remove nodes.

use std::env;
use std::ffi::OsString;
use std::net::SocketAddr;
use std::path::Path;
use std::sync::atomic::Ordering;

use super::conductor::{Conductor, POLL, free_addresses};
use super::processes::EventKind;
use super::protocol::Report;
use crate::{FAILURE, SUCCESS, output};

const JOINED: &str = r#"    "SELECT a.number AS account, a.balance, count(*) AS transfers
     FROM Posting p JOIN Account a ON a.number = p.target
     WHERE p.kind = 'transfer' GROUP BY 1 ORDER BY 3 DESC LIMIT 5""#;

impl Conductor<'_> {
    /// Prints commands to try, and blocks until the user interrupts or no node is left. Gives the
    /// exit status.
    pub(super) fn stay(&mut self, program: &[OsString]) -> u8 {
        output::line(&self.invitation(&command(program)));
        while !self.interrupted.load(Ordering::Relaxed) {
            let Some(event) = self.processes.receive(POLL) else { continue };
            let node = event.node;
            match event.what {
                EventKind::Closed => {
                    self.nodes[node as usize].closed = true;
                    output::note(&format!("node {node} has stopped"));
                }
                EventKind::Report(Report::Status { leader: Some(leader), term })
                    if leader == node =>
                {
                    output::note(&format!("node {node} is the leader in term {term}"));
                }
                _ => {}
            }
            if self.nodes.iter().all(|node| node.closed) {
                output::note("all nodes have stopped");
                return FAILURE;
            }
        }
        SUCCESS
    }

    /// Only commands are indented, and they work in the order in which they stand.
    fn invitation(&self, quorate: &str) -> String {
        let (first, last) = (self.addresses[0], self.options.nodes - 1);
        let status = format!("  {quorate} status --node {first}");
        let member = format!("  {quorate} member --node {first}");
        let mut paragraphs = vec![
            "\nThe cluster is still running. Try these commands in another terminal.".to_owned(),
            format!(
                "Run a SQL query, or open a shell:\n  {quorate} query --node {first} \\\n\
                 {JOINED}\n  {quorate} shell --node {first}"
            ),
            format!(
                "Show the status, and make node {last} the leader:\n{status}\n\
                 {member} transfer {last}"
            ),
        ];
        if let Ok(&[reader]) = free_addresses(1).as_deref() {
            paragraphs.push(format!(
                "Add a node without a vote, and read an airport from it (needs the Python \
                 package):\n{member} add {reader} --rank 0\n{}",
                self.query(reader)
            ));
        }
        if let (None, Some(process)) = (self.failover_skipped(), self.processes.id(last)) {
            paragraphs.push(format!(
                "Kill node {last}. The other nodes continue:\n  kill -9 {process}\n{status}"
            ));
        }
        paragraphs.push("Ctrl-C stops all nodes. Their data is in memory only.".to_owned());
        paragraphs.join("\n\n")
    }

    /// A command that joins as the added node. With an empty schema it gets the cluster's.
    fn query(&self, reader: SocketAddr) -> String {
        let nodes: Vec<String> =
            self.addresses.iter().chain([&reader]).map(SocketAddr::to_string).collect();
        let statements = [
            "  python3 -c 'import quorate",
            &format!("nodes = {nodes:?}"),
            &format!("cluster = quorate.Cluster({}, nodes, secret=True)", self.options.nodes),
            r#"db = quorate.open("demo", "declare database demo;", cluster=cluster)"#,
            "print(db.run(lambda tx: tx.Airport.by_icao.max())); db.close()'",
        ];
        statements.join("; \\\n    ")
    }
}

/// This command as a shell finds it: after `cargo run` it is not on the `PATH`.
pub(crate) fn command(program: &[OsString]) -> String {
    let path = env::var_os("PATH").unwrap_or_default();
    let found = env::split_paths(&path).find(|folder| folder.join("quorate").is_file());
    let own = program.first().and_then(|file| Path::new(file).parent());
    if found.is_some() && found.as_deref() == own {
        return "quorate".to_owned();
    }
    program.iter().map(|word| quoted(&word.to_string_lossy())).collect::<Vec<_>>().join(" ")
}

pub(crate) fn quoted(word: &str) -> String {
    let is_plain = word.chars().all(|char| char.is_alphanumeric() || "/._-".contains(char));
    if is_plain { word.to_owned() } else { format!("'{}'", word.replace('\'', r"'\''")) }
}
