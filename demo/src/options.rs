//! The demo's flags and its help, which both `quorate demo` and `quorate-demo` have.

use clap::builder::BoolishValueParser;
use clap::error::ErrorKind;

/// Run a demo cluster on this machine: load data, kill the leader, and verify the result
#[derive(clap::Args, Clone, Debug)]
#[command(
    long_about = ABOUT,
    after_help = HELP,
    after_long_help = format!("{HELP}\n\n{MORE_HELP}")
)]
#[non_exhaustive]
pub struct DemoOptions {
    /// Number of nodes to start, 1 to 7. With fewer than 3, no node is killed, because no quorum
    /// would remain
    #[arg(long, value_name = "COUNT", env = "QUORATE_DEMO_NODES", default_value_t = 3)]
    #[arg(value_parser = clap::value_parser!(u32).range(1..=7))]
    pub(crate) nodes: u32,

    /// Approximate time to load and change data, in seconds, 1 to 3600
    #[arg(long, value_name = "SECONDS", env = "QUORATE_DEMO_SECONDS", default_value_t = 10)]
    #[arg(value_parser = clap::value_parser!(u64).range(1..=3600))]
    pub(crate) seconds: u64,

    /// Kill this node instead of the leader
    #[arg(long, value_name = "NODE", env = "QUORATE_DEMO_KILL")]
    #[arg(value_parser = clap::value_parser!(u32).range(0..=6))]
    pub(crate) kill: Option<u32>,

    /// Leave the cluster running after the check, until Ctrl-C, and print commands to try
    #[arg(long, env = "QUORATE_DEMO_STAY", value_parser = BoolishValueParser::new())]
    pub(crate) stay: bool,

    /// Print one JSON object instead of the tables, and no progress
    #[arg(long, env = "QUORATE_DEMO_JSON", value_parser = BoolishValueParser::new())]
    pub(crate) json: bool,

    /// Print no progress, only the summary
    #[arg(long, env = "QUORATE_DEMO_QUIET", value_parser = BoolishValueParser::new())]
    pub(crate) quiet: bool,
}

impl DemoOptions {
    /// Checks the rules that span several flags.
    ///
    /// # Errors
    ///
    /// The broken rule, which the caller formats with its own command.
    pub fn check(&self) -> Result<(), clap::Error> {
        if let Some(kill) = self.kill.filter(|kill| *kill >= self.nodes) {
            let last = self.nodes - 1;
            let message =
                format!("--kill {kill} is out of range: the nodes are numbered 0 to {last}");
            return Err(clap::Error::raw(ErrorKind::ValueValidation, message));
        }
        let conflict = |message| Err(clap::Error::raw(ErrorKind::ArgumentConflict, message));
        if self.stay && self.json {
            return conflict("--stay cannot be used with --json");
        }
        if self.stay && self.nodes == 1 {
            return conflict(
                "--stay needs --nodes 2 or more: a standalone database accepts no connections",
            );
        }
        Ok(())
    }
}

const ABOUT: &str = "\
Run a demo cluster on this machine.

Starts the nodes as processes on the loopback interface. Each node loads its share of 28 298 \
airports into one replicated database. During the load, the leader is killed with SIGKILL, and it \
is restarted once the other nodes commit again. Then all nodes update and delete airports, \
increment the same counters and move money between the same accounts. Finally, each node's \
records and indexes are compared with the acknowledged writes. The demo writes no files, except \
that --stay stores the user's secret in ~/.quorate.";

const HELP: &str = "Each option can also be set by the environment variable shown next to it.";

const MORE_HELP: &str = "\
QUORATE_LOG=debug turns on the nodes' debug log. A node's log is shown if the node fails.

Exit status:
  0    all checks passed (with --stay: and Ctrl-C then stopped the cluster)
  1    a check failed, a node died or the time limit was exceeded
  2    invalid arguments
  130  interrupted; all nodes have been stopped

--json prints one object, even if the run did not finish:
  ok                  true if the run finished and all checks passed
  error               why the run did not finish, or null
  version             version of Quorate
  elapsed_s           duration of the run, in seconds
  nodes               for each node: node (its id), restarted (true for the killed node), commits, \
commits_per_second, p50_us and p99_us (latency including retries), retries, failover_gap_ms \
(longest time without a commit around the kill), records, state_hash
  commits, commits_per_second  totals for all nodes
  in_doubt            operations that were in progress in the killed process
  refused             operations that had no effect
  failover            killed_node, was_leader, term, loaded_percent, gap_ms, rejoin_ms, or null
  failover_skipped    why no node was killed, or null
  records             final number of records in each class
  index, state_hash   the log index that all nodes reached, and the state hash at that index
  checks              for each check: name, ok, detail";
