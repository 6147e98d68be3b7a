//! `cargo xtask bench`: installs the peers that a measurement needs, and starts it.

use std::process::Command;

use crate::suite::Suite;
use crate::{c, engine, process, programs, serve, soak, tools, zookeeper};

pub(crate) fn run(args: &[String]) -> Result<(), String> {
    let name = args.first().map_or("", String::as_str);
    let rest = args.get(1..).unwrap_or_default();
    let mut command = match name {
        "all" => return all(rest),
        "engine" => return engine::run(rest),
        "arbiter" | "routine" | "serve" => return serve::bench(name, rest),
        "sqlite" => return c::bench_sqlite(rest),
        "stalls" => return soak::bench(rest),
        "zookeeper" => return zookeeper::bench(rest),
        "failover" => {
            tools::IPROUTE2.want();
            return process::run(shipped("quorate-faults")?.arg("gaps").args(rest));
        }
        "cluster" => cluster(rest)?,
        "data" => {
            tools::REDIS.want();
            shipped("bench")?
        }
        "disk" => disk(rest)?,
        "leader" => tools::VALGRIND.require().and_then(|()| shipped("bench"))?,
        "calls" | "contention" | "figures" | "fresh" | "large" | "reading" | "rejoin"
        | "scrape" | "sql" | "zkload" | "help" | "--help" => shipped("bench")?,
        _ => return process::run(shipped("bench")?.arg("figures").args(args)),
    };
    process::run(command.args(args))
}

/// Measures the figures of the manual. The arguments are those of `benches/manual/run.py`.
fn all(args: &[String]) -> Result<(), String> {
    let suite = Suite::install("benches/manual", "bench")?;
    let peers = [tools::GALERA, tools::REDIS, tools::ROCKSDB, tools::ZOOKEEPER];
    let others = [tools::COMPILERS, tools::DQLITE, tools::IPROUTE2, tools::VALGRIND];
    peers.iter().chain(&others).try_for_each(tools::Tool::require)?;
    process::run(suite.tool("python", &["run.py"]).args(args).env("PATH", tools::etcd()?))
}

fn shipped(program: &str) -> Result<Command, String> {
    let mut command = Command::new(programs::shipped(program)?);
    command.current_dir(process::root());
    Ok(command)
}

/// The bench leaves out a contender that is not installed, and says so.
fn cluster(args: &[String]) -> Result<Command, String> {
    let mut command = shipped("bench")?;
    if args.iter().all(|arg| arg != "scale") {
        tools::REDIS.want();
        tools::GALERA.want();
        tools::ZOOKEEPER.want();
        command.env("PATH", tools::etcd()?);
    }
    if args.iter().any(|arg| arg == "apart") {
        tools::IPROUTE2.want();
        // The relay of the fault tests adds the delay between the nodes.
        programs::shipped("quorate-faults")?;
    }
    Ok(command)
}

/// As for [`cluster`].
fn disk(args: &[String]) -> Result<Command, String> {
    let mut command = shipped("bench")?;
    let parts: Vec<&String> = args.iter().filter(|arg| !arg.starts_with('-')).collect();
    if parts.is_empty() || parts.iter().any(|part| *part == "cluster") {
        tools::ZOOKEEPER.want();
        command.env("PATH", tools::etcd()?);
    }
    Ok(command)
}
