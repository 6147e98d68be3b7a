//! `quorate zookeeper`: a server that takes the place of ZooKeeper's, with the same files.

mod dialect;
mod dynamic;
mod failure;
mod folder;
mod growth;
mod jaas;
mod lobby;
mod member;
mod migrate;
mod monitor;
mod node;
mod ports;
mod probes;
mod properties;
mod security;
mod settings;
mod stop;
#[cfg(test)]
mod tests;

use std::path::{Path, PathBuf};
use std::sync::mpsc;
use std::time::{Duration, Instant};
use std::{env, thread};

use tracing::info;

use self::dialect::Source;
use self::failure::{Failure, KEY_PROPERTY};
use self::properties::Properties;
use self::settings::Settings;
use self::stop::{POLL, Stop};
use crate::daemon::{self, Request, Signals, log, notify};
use crate::{FAILURE, SUCCESS, key};

pub(crate) const HELP: &str = "\
Examples:
  quorate zookeeper --standalone 127.0.0.1:2181
  quorate zookeeper conf/zoo.cfg

Properties are also read from SERVER_JVMFLAGS and JVMFLAGS. Ports without TLS listen on loopback \
only, unless quorate.insecure=true is set. The log goes to standard error, and QUORATE_LOG=debug \
shows more detail. SIGHUP reloads the certificates.

Exit status:
  0    stopped by SIGTERM or SIGINT
  1    the server could not start, or failed
  2    invalid arguments or settings";

/// The time for an orderly end. Acknowledged writes do not depend on it.
const END_LIMIT: Duration = Duration::from_secs(3);

/// Options of `quorate zookeeper`.
#[derive(clap::Args, Clone, Debug)]
#[command(args_conflicts_with_subcommands = true, subcommand_negates_reqs = true)]
pub(crate) struct ZooKeeperOptions {
    /// ZooKeeper's configuration file
    #[arg(value_name = "ZOO_CFG", required_unless_present = "standalone")]
    file: Option<PathBuf>,

    /// Run a standalone in-memory server at HOST:PORT, without a configuration file
    #[arg(long, value_name = "ADDRESS", env = "QUORATE_STANDALONE", conflicts_with = "file")]
    standalone: Option<String>,

    /// Set a ZooKeeper system property, or any key of the configuration file
    #[arg(short = 'D', value_name = "NAME=VALUE")]
    properties: Vec<String>,

    /// The log format
    #[arg(long, value_name = "FORMAT", env = "QUORATE_LOG_FORMAT", default_value = "text")]
    log_format: log::Format,

    #[command(subcommand)]
    migration: Option<migrate::Migration>,
}

pub(crate) fn run(options: &ZooKeeperOptions) -> u8 {
    let log = log::start(options.log_format, None);
    let outcome = match &options.migration {
        Some(migration) => migration.run(),
        None => serve(options),
    };
    match outcome {
        Ok(()) | Err(Failure::Stopped) => SUCCESS,
        Err(failure) => {
            let option = if options.migration.is_some() { key::OPTION } else { KEY_PROPERTY };
            log.fail(&format!("quorate zookeeper: {}", failure.naming(option)));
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
    let flags: Vec<_> = flags.chain(arguments).collect();
    let name = |flag: &str| flag.split('=').next().unwrap_or_default().to_owned();
    let sets_list = flags.iter().any(|(flag, _)| dynamic::is_of_list(&name(flag)));
    properties.define_from(flags);
    options.file.iter().for_each(|file| warn_of_scripts(file));
    let settings = match &options.standalone {
        Some(address) => Settings::standalone(address, properties),
        None => Settings::new(&properties),
    }?;
    Ok(Settings { file: options.file.clone().filter(|_| !sets_list), ..settings })
}

/// ZooKeeper's start script runs two scripts beside the file, which often hold its protections.
fn warn_of_scripts(file: &Path) {
    for script in ["java.env", "zookeeper-env.sh"].map(|name| file.with_file_name(name)) {
        if properties::read_text(&script).is_ok_and(|text| text.contains("-D")) {
            tracing::warn!(?script, "this script is not run. Pass its flags in SERVER_JVMFLAGS");
        }
    }
}

/// Runs the node on a thread of its own, so that no call that waits for a quorum delays the end.
fn serve(options: &ZooKeeperOptions) -> Result<(), Failure> {
    // None stands for the end of the node's thread.
    let (sender, requests) = mpsc::channel();
    let from_signals = sender.clone();
    let _signals = Signals::catch(move |request| _ = from_signals.send(Some(request)))
        .map_err(Failure::io("cannot handle signals"))?;
    let (settings, stop) = (read_settings(options)?, Stop::default());
    daemon::allow_many_files();
    let (told, ports) = (stop.clone(), settings.ports.clone());
    let node = thread::spawn(move || {
        let _farewell = Farewell(sender);
        node::run(&settings, &told)
    });
    while let Ok(Some(Request::Reload)) = requests.recv() {
        info!("SIGHUP: reloading certificates. Other settings need a restart");
        ports.reload_certificates();
        stop.ask_for_reload();
    }
    notify::stopping();
    stop.set();
    let since = Instant::now();
    while !node.is_finished() {
        if since.elapsed() > END_LIMIT {
            return Ok(());
        }
        thread::sleep(POLL / 10);
    }
    node.join().unwrap_or(Err(Failure::Broken))
}

/// Tells of the end of the node's thread, also after a panic.
struct Farewell(mpsc::Sender<Option<Request>>);

impl Drop for Farewell {
    fn drop(&mut self) {
        let _ = self.0.send(None); // the main thread may have given up waiting
    }
}
