//! `cargo xtask bench`: installs the peers that a measurement needs, and starts it.

use std::process::Command;

use crate::{engine, process, serve, soak, tools, zookeeper};

pub(crate) fn run(args: &[String]) -> Result<(), String> {
    let name = args.first().map_or("", String::as_str);
    let rest = args.get(1..).unwrap_or_default();
    let mut command = match name {
        "engine" => return engine::run(rest),
        "serve" => return serve::bench(rest),
        "stalls" => return soak::bench(rest),
        "zookeeper" => return zookeeper::bench(rest),
        "failover" => {
            tools::IPROUTE2.want();
            let gaps = ["run", "--release", "--package", "quorate-faults", "--", "gaps"];
            return process::run(process::cargo(&gaps).args(rest));
        }
        "cluster" => cluster(rest)?,
        "disk" => disk(rest)?,
        "leader" => tools::VALGRIND.require().map(|()| bench("shipped"))?,
        "large" | "reading" | "sql" => bench("shipped"),
        "calls" | "contention" | "figures" | "fresh" | "rejoin" | "scrape" | "zkload" | "help"
        | "--help" => bench("release"),
        _ => return process::run(bench("release").arg("figures").args(args)),
    };
    process::run(command.args(args))
}

/// The program of `benches`, before its arguments.
fn bench(profile: &str) -> Command {
    let package = ["--package", "quorate-benches", "--bin", "bench", "--"];
    process::cargo(&[&["run", "--profile", profile][..], &package].concat())
}

/// The bench leaves out a contender that is not installed, and says so.
fn cluster(args: &[String]) -> Result<Command, String> {
    let mut command = bench("shipped");
    if args.iter().all(|arg| arg != "scale") {
        tools::REDIS.want();
        tools::GALERA.want();
        tools::ZOOKEEPER.want();
        command.env("PATH", tools::etcd()?);
    }
    if args.iter().any(|arg| arg == "apart") {
        tools::IPROUTE2.want();
        // The relay of the fault tests adds the delay between the nodes.
        let build = ["build", "--profile", "shipped", "--package", "quorate-faults"];
        process::run(&mut process::cargo(&build))?;
    }
    Ok(command)
}

/// As for [`cluster`].
fn disk(args: &[String]) -> Result<Command, String> {
    let mut command = bench("release");
    let parts: Vec<&String> = args.iter().filter(|arg| !arg.starts_with('-')).collect();
    if parts.is_empty() || parts.iter().any(|part| *part == "cluster") {
        tools::ZOOKEEPER.want();
        command.env("PATH", tools::etcd()?);
    }
    Ok(command)
}
