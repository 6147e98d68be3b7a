//! `quorate demo --stay`: the cluster runs on after the check, and the user tries commands on it.
//!
//! Nothing is checked any more and no time limit applies: the user may kill and remove nodes.

use std::net::SocketAddr;
use std::sync::atomic::Ordering;

use crate::conductor::{Conductor, POLL, free_addresses};
use crate::processes::EventKind;
use crate::protocol::Report;
use crate::{FAILURE, SUCCESS, output};

const JOINED: &str = r#"    "SELECT a.number AS account, a.balance, count(*) AS transfers
     FROM Posting p JOIN Account a ON a.number = p.target
     WHERE p.kind = 'transfer' GROUP BY 1 ORDER BY 3 DESC LIMIT 5""#;

const INSTALLING: &str = "\
They need the `quorate` command, which is not part of this demo. Install it from the clone:
  cargo install --locked --path cli";

impl Conductor<'_> {
    /// Prints commands to try, and blocks until the user interrupts or no node is left. Gives the
    /// exit status.
    pub(crate) fn stay(&mut self, command: Option<&str>) -> u8 {
        output::line(&self.invitation(command));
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
    fn invitation(&self, command: Option<&str>) -> String {
        let quorate = command.unwrap_or("quorate");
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
        if command.is_none() {
            paragraphs.insert(1, INSTALLING.to_owned());
        }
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
