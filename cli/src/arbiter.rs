//! `quorate arbiter`: the server that decides which node of a pair goes on.
//!
//! The library has the server. This module adds what belongs to a process: flags, the log, signals,
//! systemd and the exit status.

use std::error::Error;
use std::sync::Arc;
use std::sync::mpsc::{self, RecvTimeoutError};
use std::thread;
use std::time::Duration;

use clap::{Arg, ArgMatches, Command};
use quorate::arbiter::{Arbiter, ArbiterParams};
use quorate_monitor::{ArbiterMonitor, MonitorOptions};
use quorate_server::{ArbiterSettings, Key};
use tracing::{error, info};

use crate::daemon::log::{self, Format, USUAL_FILTER};
use crate::daemon::{self, Request, notify};
use crate::failure::USAGE;
use crate::{FAILURE, SUCCESS, output, serve};

pub(crate) const HELP: &str = "\
Examples:
  quorate arbiter --listen 127.0.0.1:7100 --folder arbiter
  quorate arbiter --listen 0.0.0.0:7100 --folder /var/lib/quorate-arbiter --tls certs

An arbiter holds no application data and can serve many pairs. Run it on a third machine, with the \
same secret or CA as the nodes. `quorate cert arbiter` creates its certificate. Without \
--secret-file, --tls or --insecure, it uses the current user's secret. SIGHUP reloads certificates \
and secrets.

Exit status:
  0    stopped by SIGTERM or SIGINT
  1    the arbiter could not start, or failed
  2    invalid arguments; nothing was changed";

/// How often the process checks that the arbiter still runs.
const LOOK: Duration = Duration::from_secs(1);

/// The time for an orderly end, within the 10 s that Docker allows. No record depends on it.
const END_LIMIT: Duration = Duration::from_secs(8);

/// Options of `quorate arbiter`: some flags of `quorate serve`.
#[derive(Clone, Debug)]
pub(crate) struct ArbiterOptions(Vec<(&'static Key, String)>);

pub(crate) fn run(options: &ArbiterOptions) -> u8 {
    let refuse = |error: quorate_server::Error| {
        output::note(&format!("quorate arbiter: {error}"));
        USAGE
    };
    let mut settings = match ArbiterSettings::read(options.0.clone()) {
        Ok(settings) => settings,
        Err(error) => return refuse(error),
    };
    if !await_valid_certificate(&settings) {
        return SUCCESS;
    }
    let params = match settings.params() {
        Ok(params) => params,
        Err(error) => return refuse(error),
    };
    let wanted = settings.take_log();
    let format = if wanted.is_json { Format::Json } else { Format::Text };
    let level = wanted.level.as_deref().map(|it| if it == "info" { USUAL_FILTER } else { it });
    let log = log::start(format, level);
    daemon::allow_many_files();
    match serve(&settings, &params) {
        Ok(()) => SUCCESS,
        Err(why) => {
            log.fail(&format!("quorate arbiter: {why}"));
            FAILURE
        }
    }
}

/// A clock that is set, or a renewal, mends this, and a supervisor would not restart after a wrong
/// setting. False if a signal has ended the wait.
fn await_valid_certificate(settings: &ArbiterSettings) -> bool {
    let Some(why) = settings.why_not_valid() else { return true };
    let (sender, requests) = mpsc::channel();
    let own = sender.clone(); // the wait goes on even if no signal can be caught
    let _signals = serve::catch_signals(move |request| own.send(request).unwrap_or_default());
    let waiting = format!("the arbiter waits for a valid certificate: {why}");
    output::note(&format!("quorate arbiter: {waiting}"));
    notify::status(&waiting);
    while settings.why_not_valid().is_some() {
        if matches!(requests.recv_timeout(LOOK), Ok(Request::Stop)) {
            return false;
        }
    }
    true
}

fn serve(settings: &ArbiterSettings, params: &ArbiterParams) -> Result<(), Box<dyn Error>> {
    let arbiter = Arc::new(Arbiter::start(params)?);
    // Until here a signal ends the process at once, which is safe, also if the disk hangs.
    let (sender, requests) = mpsc::channel();
    let _signals = serve::catch_signals(move |request| sender.send(request).unwrap_or_default())?;
    let monitor = open_status(settings, &arbiter)?;
    notify::ready(&format!("the arbiter serves at {}", params.listen));
    loop {
        match requests.recv_timeout(LOOK) {
            Ok(Request::Reload) => match reload(settings, &arbiter) {
                Ok(()) => info!("reloaded certificates and secrets"),
                Err(error) => {
                    error!("reload failed, so the arbiter keeps its previous settings: {error}")
                }
            },
            Err(RecvTimeoutError::Timeout) if arbiter.is_running() => {}
            Err(RecvTimeoutError::Timeout) => {
                return Err("the arbiter has failed. Restart it".into());
            }
            Ok(Request::Stop) | Err(RecvTimeoutError::Disconnected) => break,
        }
    }
    notify::stopping();
    drop(monitor);
    close(arbiter)
}

fn open_status(
    settings: &ArbiterSettings,
    arbiter: &Arc<Arbiter>,
) -> Result<Option<ArbiterMonitor>, quorate_monitor::Error> {
    let Some((address, host_names)) = settings.status() else { return Ok(None) };
    // As at a node, the port changes nothing, so the flag is consent enough.
    let mut options = MonitorOptions::default().with_insecure(true);
    options.host_names = host_names;
    let monitor = ArbiterMonitor::serve(Arc::clone(arbiter), address, options)?;
    info!("the status is at http://{}/", monitor.address());
    Ok(Some(monitor))
}

fn reload(settings: &ArbiterSettings, arbiter: &Arbiter) -> Result<(), Box<dyn Error>> {
    if !settings.can_be_read_again() {
        return Err("a pipe cannot be read a second time. Restart the arbiter instead".into());
    }
    Ok(arbiter.reload(&settings.params()?)?)
}

fn close(arbiter: Arc<Arbiter>) -> Result<(), Box<dyn Error>> {
    let (closed, wait) = mpsc::channel();
    thread::Builder::new().name("quorate-ending".into()).spawn(move || {
        drop(arbiter);
        closed.send(())
    })?;
    wait.recv_timeout(END_LIMIT).map_err(|_| {
        format!("the arbiter did not shut down within {END_LIMIT:?}. Check its disk")
    })?;
    info!("the arbiter has stopped");
    Ok(())
}

impl clap::Args for ArbiterOptions {
    fn augment_args(command: Command) -> Command {
        command.args(ArbiterSettings::keys().map(flag))
    }

    fn augment_args_for_update(command: Command) -> Command {
        Self::augment_args(command)
    }
}

impl clap::FromArgMatches for ArbiterOptions {
    fn from_arg_matches(matches: &ArgMatches) -> Result<Self, clap::Error> {
        let given = |key: &'static Key| Some((key, matches.get_one::<String>(key.name)?.clone()));
        Ok(Self(ArbiterSettings::keys().filter_map(given).collect()))
    }

    fn update_from_arg_matches(&mut self, matches: &ArgMatches) -> Result<(), clap::Error> {
        Self::from_arg_matches(matches).map(|flags| self.0.extend(flags.0))
    }
}

/// The flag of `quorate serve`, with another text where that speaks of a node.
fn flag(key: &'static Key) -> Arg {
    let flag = serve::flag(key);
    let needed = |flag: Arg| flag.required(true).help_heading(None);
    match key.name {
        "listen" => needed(flag)
            .help("The address at which the nodes reach the arbiter: HOST:PORT or unix:/path"),
        "folder" => needed(flag).help("The arbiter's own data directory, created if it is missing"),
        "tls" => flag.help("A directory with ca.pem, arbiter.pem and arbiter.key"),
        "cert_file_pem" => {
            flag.help("The arbiter's certificate [default: arbiter.pem in the --tls directory]")
        }
        "pkey_file_pem" => flag.help(
            "The private key of the certificate [default: arbiter.key in the --tls directory]",
        ),
        "status" => flag.help(
            "The address on which to serve the status, /metrics and /health, without \
             authentication",
        ),
        _ => flag,
    }
}
