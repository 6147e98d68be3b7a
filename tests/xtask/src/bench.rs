//! `cargo xtask bench`: installs the peers that a measurement needs, and starts it.

use crate::{engine, forward, process, soak, tools, zookeeper};

pub(crate) fn run(args: &[String]) -> Result<(), String> {
    match args.split_first() {
        Some((first, rest)) if first == "failover" => {
            tools::IPROUTE2.want();
            forward(&["run", "--release", "--package", "quorate-faults", "--", "gaps"], rest)
        }
        Some((first, rest)) if first == "engine" => engine::run(rest),
        Some((first, rest)) if first == "leader" => leader(rest),
        Some((first, rest)) if first == "stalls" => soak::bench(rest),
        Some((first, rest)) if first == "disk" => disk(rest),
        Some((first, rest)) if first == "cluster" => cluster(rest),
        Some((first, rest)) if first == "zookeeper" => zookeeper::bench(rest),
        _ => {
            let figures = ["--package", "quorate-benches", "--bin", "figures", "--"];
            forward(&[&["run", "--release"][..], &figures].concat(), args)
        }
    }
}

fn leader(args: &[String]) -> Result<(), String> {
    tools::VALGRIND.require()?;
    let package = ["--package", "quorate-benches", "--bin", "leader", "--"];
    forward(&[&["run", "--profile", "shipped"][..], &package].concat(), args)
}

/// The bench leaves out a contender that is not installed, and says so.
fn cluster(args: &[String]) -> Result<(), String> {
    let package = ["--package", "quorate-benches", "--bin", "cluster", "--"];
    let run = ["run", "--profile", "shipped"];
    let mut command = process::cargo(&[&run[..], &package].concat());
    if args.first().is_none_or(|first| first != "scale") {
        tools::REDIS.want();
        tools::GALERA.want();
        tools::ZOOKEEPER.want();
        command.env("PATH", tools::etcd()?);
    }
    if args.first().is_some_and(|first| first == "apart") {
        tools::IPROUTE2.want();
        // The relay of the fault tests adds the delay between the nodes.
        let build = ["build", "--profile", "shipped", "--package", "quorate-faults"];
        process::run(&mut process::cargo(&build))?;
    }
    process::run(command.args(args))
}

/// As for [`cluster`].
fn disk(args: &[String]) -> Result<(), String> {
    let package = ["--package", "quorate-benches", "--bin", "disk", "--"];
    let mut command = process::cargo(&[&["run", "--release"][..], &package].concat());
    let parts: Vec<&String> = args.iter().filter(|arg| !arg.starts_with('-')).collect();
    if parts.is_empty() || parts.iter().any(|part| *part == "cluster") {
        tools::ZOOKEEPER.want();
        command.env("PATH", tools::etcd()?);
    }
    process::run(command.args(args))
}
