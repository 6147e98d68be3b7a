//! `quorate zookeeper`: a server that takes the place of ZooKeeper's, with the same files.

mod dialect;
mod failure;
mod folder;
mod jaas;
mod lobby;
mod migrate;
mod monitor;
mod node;
mod ports;
mod properties;
mod security;
mod settings;
mod stop;
#[cfg(test)]
mod tests;

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, Instant};
use std::{env, io, thread};

use nix::sys::resource::{Resource, getrlimit, setrlimit};
use signal_hook::consts::{SIGINT, SIGTERM};
use tracing_subscriber::EnvFilter;

use self::dialect::Source;
use self::failure::Failure;
use self::properties::Properties;
use self::settings::Settings;
use self::stop::{POLL, Stop};
use crate::{FAILURE, SUCCESS, output};

pub(crate) const HELP: &str = "\
Examples:
  quorate zookeeper --standalone 127.0.0.1:2181
  quorate zookeeper conf/zoo.cfg

Properties are also taken from SERVER_JVMFLAGS and JVMFLAGS. Without TLS the ports stay on \
loopback, unless quorate.insecure=true is set. The log goes to standard error; QUORATE_LOG=debug \
shows more.

Exit status:
  0    ended by SIGTERM or SIGINT
  1    the server could not start, or failed
  2    wrong arguments or settings";

/// The time for an orderly end. Acknowledged writes do not depend on it.
const END_LIMIT: Duration = Duration::from_secs(3);

/// Options of `quorate zookeeper`.
#[derive(clap::Args, Clone, Debug)]
#[command(args_conflicts_with_subcommands = true, subcommand_negates_reqs = true)]
pub(crate) struct ZooKeeperOptions {
    /// ZooKeeper's configuration file
    #[arg(value_name = "ZOO_CFG", required_unless_present = "standalone")]
    file: Option<PathBuf>,

    /// Serve at HOST:PORT without any file, alone and in memory
    #[arg(long, value_name = "ADDRESS", env = "QUORATE_STANDALONE", conflicts_with = "file")]
    standalone: Option<String>,

    /// A system property of ZooKeeper, or any key of the file
    #[arg(short = 'D', value_name = "NAME=VALUE")]
    properties: Vec<String>,

    #[command(subcommand)]
    migration: Option<migrate::Migration>,
}

pub(crate) fn run(options: &ZooKeeperOptions) -> u8 {
    let filter = EnvFilter::try_from_env("QUORATE_LOG")
        .unwrap_or_else(|_| EnvFilter::new("warn,quorate_cli=info,quorate_coordination=info"));
    let log = tracing_subscriber::fmt().with_env_filter(filter).with_target(false);
    // A program that embeds the command may have a subscriber already.
    let _ = log.with_writer(io::stderr).log_internal_errors(false).try_init();
    let outcome = match &options.migration {
        Some(migration) => migration.run(),
        None => read_settings(options).and_then(serve),
    };
    match outcome {
        Ok(()) | Err(Failure::Stopped) => SUCCESS,
        Err(failure) => {
            output::note(&format!("quorate zookeeper: {failure}"));
            if matches!(failure, Failure::Settings(_)) { 2 } else { FAILURE }
        }
    }
}

fn read_settings(options: &ZooKeeperOptions) -> Result<Settings, Failure> {
    let mut properties = match &options.file {
        Some(file) => Properties::read(file)?,
        None => Properties::default(),
    };
    let flags = ["SERVER_JVMFLAGS", "JVMFLAGS"].map(|name| env::var(name).unwrap_or_default());
    let flags = flags.iter().flat_map(|flags| flags.split_whitespace());
    let flags = flags.filter_map(|flag| Some((flag.strip_prefix("-D")?, Source::JvmFlags)));
    let arguments = options.properties.iter().map(|flag| (flag.as_str(), Source::Arguments));
    properties.define_from(flags.chain(arguments));
    options.file.iter().for_each(|file| warn_of_scripts(file));
    match &options.standalone {
        Some(address) => Settings::standalone(address, properties),
        None => Settings::new(&properties),
    }
}

/// ZooKeeper's start script runs two scripts beside the file, which often hold its protections.
fn warn_of_scripts(file: &Path) {
    for script in ["java.env", "zookeeper-env.sh"].map(|name| file.with_file_name(name)) {
        if properties::read_text(&script).is_ok_and(|text| text.contains("-D")) {
            tracing::warn!(?script, "this script is not run; pass its flags in SERVER_JVMFLAGS");
        }
    }
}

/// Runs the node on a thread of its own, so that no call that waits for a quorum delays the end.
fn serve(settings: Settings) -> Result<(), Failure> {
    let stop = Stop::default();
    for signal in [SIGTERM, SIGINT] {
        signal_hook::flag::register(signal, Arc::clone(&stop.0))
            .map_err(Failure::io("cannot handle signals"))?;
    }
    let raised = getrlimit(Resource::RLIMIT_NOFILE)
        .and_then(|(_, hard)| setrlimit(Resource::RLIMIT_NOFILE, hard, hard));
    if let Err(error) = raised {
        tracing::warn!(%error, "cannot raise the limit of open files, which limits the clients");
    }
    let told = stop.clone();
    let node = thread::spawn(move || node::run(&settings, &told));
    while !node.is_finished() && stop.pause().is_ok() {}
    let since = Instant::now();
    while !node.is_finished() {
        if since.elapsed() > END_LIMIT {
            return Ok(());
        }
        thread::sleep(POLL / 10);
    }
    node.join().unwrap_or(Err(Failure::Broken))
}
