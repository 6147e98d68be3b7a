//! Sums callgrind's counts by thread and by the stage of a commit.
//!
//! With `--separate-callers` a function's name is its whole stack, as in `malloc'push'certify`. The
//! innermost frame that belongs to a stage decides, so a stage includes its calls of libraries. An
//! inlined function counts for its caller.

use std::collections::BTreeMap;
use std::fmt::Write as _;

use crate::AnyError;

/// A frame of the listener's work, also where a client runs the listener's turn.
const LISTENER: &str = "runtime::Runtime";

/// Paths and their stages. The first path that a frame contains decides.
const STAGES: &[(&str, &str)] = &[
    ("quorate_store::", "store"),
    ("quorate_engine::write_set::", "encode, decode, footprint"),
    ("quorate_engine::certify::", "certify, tail, history"),
    ("quorate_engine::applier::", "apply, without the store"),
    ("quorate_engine::store::", "apply, without the store"),
    ("quorate_engine::writer::", "apply, without the store"),
    ("quorate_consensus::", "consensus"),
    ("quorate_replica::wire::", "frames and sockets"),
    ("quorate_cluster::transport::", "frames and sockets"),
    ("quorate_replica::replica::", "replica: pending commits, windows"),
    ("quorate_cluster::runtime::", "runtime: inbox, answers, waiting"),
];

/// Work that is spread over all stages, and parts of the names of its functions.
const SPREAD: &[(&str, &[&str])] = &[
    ("malloc and free", &["malloc", "free", "realloc", "calloc", "unlink_chunk"]),
    ("memcpy and memset", &["memcpy", "memmove", "memset"]),
    ("SipHash", &["sip::", "hash_one", "DefaultHasher"]),
];

const FUNCTIONS_SHOWN: usize = 25;

type Sums = BTreeMap<String, u64>;

/// Instructions of all counted commits.
#[derive(Debug, Default)]
pub(crate) struct Costs {
    threads: Sums,
    /// These three divide the listener's instructions.
    stages: Sums,
    spread: Sums,
    functions: Sums,
}

impl Costs {
    /// Reads callgrind's output. `client` is a function on every stack of the client's thread.
    pub(crate) fn parse(output: &str, client: &str) -> Result<Costs, AnyError> {
        let (mut stacks, mut stack) = (BTreeMap::<&str, u64>::new(), "");
        let mut lines = output.lines();
        while let Some(line) = lines.next() {
            if let Some(name) = line.strip_prefix("fn=") {
                stack = name;
            } else if line.starts_with("calls=") {
                lines.next(); // the cost of the callee, which has lines of its own
            } else if line.starts_with(|c: char| c.is_ascii_digit() || "+-*".contains(c)) {
                let cost = line.split(' ').nth(1).map_or(Ok(0), str::parse::<u64>)?;
                *stacks.entry(stack).or_default() += cost;
            }
        }
        let mut costs = Costs::default();
        stacks.into_iter().for_each(|(stack, cost)| costs.add(stack, cost, client));
        if costs.stages.is_empty() {
            return Err(format!("no stack has `{LISTENER}`; were the symbols stripped?").into());
        }
        Ok(costs)
    }

    fn add(&mut self, stack: &str, cost: u64, client: &str) {
        let add = |sums: &mut Sums, name: &str| *sums.entry(name.to_owned()).or_default() += cost;
        if !stack.contains(LISTENER) {
            let thread = if stack.contains(client) { "client" } else { "other threads" };
            return add(&mut self.threads, thread);
        }
        add(&mut self.threads, "listener");
        let stage_of = |frame: &str| STAGES.iter().find(|(path, _)| frame.contains(path));
        let stage = stack.split('\'').find_map(stage_of);
        add(&mut self.stages, stage.map_or("other", |(_, stage)| stage));
        let is_ours = |frame: &&str| frame.contains("quorate_");
        add(&mut self.functions, stack.split('\'').find(is_ours).unwrap_or(stack));
        let innermost = stack.split('\'').next().filter(|frame| !is_ours(frame)).unwrap_or("");
        let is_it = |parts: &[&str]| parts.iter().any(|part| innermost.contains(part));
        if let Some((name, _)) = SPREAD.iter().find(|(_, parts)| is_it(parts)) {
            add(&mut self.spread, name);
        }
    }

    /// The instructions of all threads.
    pub(crate) fn total(&self) -> u64 {
        self.threads.values().sum()
    }

    /// Tables of instructions for one commit, the largest first.
    pub(crate) fn describe(&self, commits: u64) -> String {
        let tables = [
            ("instructions for a commit", &self.threads),
            ("the listener's, by stage", &self.stages),
            ("spread over those stages", &self.spread),
            ("the listener's functions, with their calls of libraries", &self.functions),
        ];
        let mut text = String::new();
        for (title, sums) in tables {
            let mut rows: Vec<_> = sums.iter().collect();
            rows.sort_by_key(|(_, cost)| std::cmp::Reverse(**cost));
            writeln!(text, "{title}").expect("writes to a string");
            for (name, cost) in rows.into_iter().take(FUNCTIONS_SHOWN) {
                writeln!(text, "{:>9}  {name}", cost / commits).expect("writes to a string");
            }
        }
        text
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const OUTPUT: &str = "\
events: Ir
fn=quorate_engine::certify::certify'quorate_cluster::runtime::Runtime::work
12 100
cfn=malloc'quorate_engine::certify::certify'quorate_cluster::runtime::Runtime::work
calls=2 0
* 40
+3 10
fn=malloc'quorate_engine::certify::certify'quorate_cluster::runtime::Runtime::work
0 40
fn=quorate_store::find'counted
-1 7
totals: 157
";

    #[test]
    fn a_library_call_counts_once_and_for_the_stage_of_its_caller() {
        let costs = Costs::parse(OUTPUT, "counted").expect("it is well formed");
        assert_eq!((costs.threads["listener"], costs.threads["client"]), (150, 7));
        assert_eq!(costs.stages, Sums::from([("certify, tail, history".to_owned(), 150)]));
        assert_eq!(costs.spread, Sums::from([("malloc and free".to_owned(), 40)]));
        assert!(Costs::parse("fn=main\n0 5\n", "counted").is_err());
    }
}
