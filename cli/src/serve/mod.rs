//! `quorate serve`: a node without a program.
//!
//! The crate `quorate-server` has the settings and the node. This module adds what belongs to a
//! process: flags, the log, signals, systemd and the exit status.

mod abandoned;
mod advice;
mod one;
mod options;
mod several;

use std::ffi::OsString;
use std::io::{self, IsTerminal as _};

use quorate_server::{Error, Program, Settings};

pub(crate) use self::options::{HELP, ServeOptions, flag};
use crate::daemon::log::{self, Format, USUAL_FILTER};
use crate::daemon::{self, Request, Signals};
use crate::failure::USAGE;
use crate::{FAILURE, SUCCESS, output};

/// The exit status of a node that a supervisor should not start again.
const FINAL: u8 = 3;

pub(crate) fn run(options: &ServeOptions, program: &[OsString]) -> u8 {
    let mut settings = match Settings::read(options.file().as_deref(), options.flags.0.clone()) {
        Ok(settings) => settings,
        Err(error) => return refuse(&error),
    };
    let wanted = settings.take_log();
    if options.check {
        return check(&settings).map_or_else(|error| refuse(&error), |()| SUCCESS);
    }
    let format = if wanted.is_json { Format::Json } else { Format::Text };
    // Three nodes' events in one terminal would bury the advice.
    let is_quiet = options.internal_child && std::env::var_os("QUORATE_LOG").is_none();
    let level = wanted.level.as_deref().or(is_quiet.then_some("warn"));
    let log = log::start(format, level.map(|it| if it == "info" { USUAL_FILTER } else { it }));
    daemon::allow_many_files();
    let advice = advice::Advice::new(options, &settings, program);
    let ended = match settings.nodes_to_try() {
        Some(count) => several::run(options, &settings, count, program, &advice),
        None => one::run(settings, options.internal_child, &advice, &log),
    };
    ended.map_or_else(
        |Ended { status, why }| {
            log.fail(&format!("quorate serve: {why}"));
            status
        },
        |()| SUCCESS,
    )
}

/// Why the command fails.
struct Ended {
    status: u8,
    why: String,
}

impl From<Error> for Ended {
    fn from(error: Error) -> Self {
        let status = match error {
            Error::Setting { .. } => USAGE,
            _ if error.is_final() => FINAL,
            _ => FAILURE,
        };
        Self { status, why: error.to_string() }
    }
}

impl From<io::Error> for Ended {
    fn from(error: io::Error) -> Self {
        Self { status: FAILURE, why: format!("cannot start a thread or process: {error}") }
    }
}

fn refuse(error: &Error) -> u8 {
    output::note(&format!("quorate serve: {error}"));
    USAGE
}

fn check(settings: &Settings) -> Result<(), Error> {
    let each = match settings.nodes_to_try() {
        Some(count) => (0..count).map(|id| settings.with_node_id(id)).collect::<Result<_, _>>()?,
        None => vec![settings.clone()],
    };
    for settings in each {
        for (topic, found) in quorate_server::check(&settings, &Program::absent())? {
            output::line(&format!("{topic:<12}{}", quorate::printable(&found)));
        }
        output::line("");
    }
    output::line("The settings can be used. Nothing was changed.");
    Ok(())
}

/// Catches the signals. A terminal that closes sends SIGHUP too, and that asks for the end.
pub(crate) fn catch_signals(mut obey: impl FnMut(Request) + Send + 'static) -> io::Result<Signals> {
    let had_terminal = io::stderr().is_terminal();
    Signals::catch(move |request| {
        obey(if had_terminal && !io::stderr().is_terminal() { Request::Stop } else { request });
    })
}
