//! The settings and the paths of the AdminServer and of the port for Prometheus, on the monitor's
//! HTTP server.

use std::time::Duration;

use quorate_monitor::http::{Hosts, OK, Reply, Route, Server, Site};
use quorate_monitor::net::Listener;
use serde_json::{Value, json};

use super::commands::{COMMANDS, Command};
use super::facts::Facts;
use super::metrics;
use crate::error::Error;
use crate::options::ServerOptions;
use crate::server::port::Port;

/// The settings of the AdminServer, which answers ZooKeeper's commands as JSON over plain HTTP.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct AdminOptions {
    /// `HOST:PORT` (`admin.serverAddress`, `admin.serverPort`). An address beyond loopback needs
    /// [`ServerOptions::insecure`].
    pub address: String,
    /// The path of the commands (`admin.commandURL`); default `/commands`.
    pub command_url: String,
    /// The names that a request's `Host` may have, besides IP addresses, `localhost` and the host
    /// of `address`; default none.
    pub host_names: Vec<String>,
}

impl AdminOptions {
    /// The default settings at this address.
    pub fn new(address: impl Into<String>) -> Self {
        Self { address: address.into(), command_url: "/commands".into(), host_names: Vec::new() }
    }

    fn bind(&self, server: &ServerOptions) -> Result<Vec<Listener>, Error> {
        if !self.command_url.starts_with('/') {
            return Err(Error::Options("the AdminServer's command_url must begin with /".into()));
        }
        Port::new(&self.address).bind(server).map_err(|error| match error {
            Error::Options(_) => Error::Options(format!(
                "other machines could reach the AdminServer at {:?}, which has no TLS. Use a \
                 loopback address, or set insecure if the network is trusted",
                self.address
            )),
            other => other,
        })
    }

    fn route(&self, path: &str, commands: &[&'static Command]) -> Route<Question> {
        let rest = path.trim_end_matches('/').strip_prefix(self.command_url.trim_end_matches('/'));
        if rest == Some("") {
            let names: Value = commands.iter().map(|command| command.names[0]).collect();
            return Route::Reply(reply(OK, &json!({"commands": names, "error": null})));
        }
        let name = rest.and_then(|rest| rest.strip_prefix('/')).unwrap_or_default();
        match commands.iter().find(|command| command.names.contains(&name)) {
            Some(command) => Route::Ask(Question::Command(command)),
            None => {
                let reason = format!("Unknown command; see {}", self.command_url);
                Route::Reply(refusal("404 Not Found", &reason))
            }
        }
    }
}

/// A request that waits for the server's figures.
#[derive(Clone, Copy)]
pub(super) enum Question {
    Command(&'static Command),
    Metrics,
}

impl Question {
    /// There are no facts while no server runs.
    pub(super) fn reply(self, facts: Option<&Facts>) -> Reply {
        match self {
            Self::Command(command) => reply(OK, &command.answer(facts)),
            Self::Metrics => Reply {
                status: OK,
                content_type: "text/plain; version=0.0.4; charset=utf-8",
                policy: String::new(),
                body: metrics::for_prometheus(facts),
            },
        }
    }
}

/// The AdminServer. Without `admin` it has no listener.
pub(super) fn server(
    admin: Option<&AdminOptions>,
    options: &ServerOptions,
) -> Result<Server<Question>, Error> {
    let (listeners, admin) = match admin {
        Some(admin) => (admin.bind(options)?, admin.clone()),
        None => (Vec::new(), AdminOptions::new("")),
    };
    let commands: Vec<_> = COMMANDS.iter().filter(|it| it.is_allowed(options)).collect();
    let own = admin.clone();
    serve(listeners, &admin, options, move |path| own.route(path, &commands))
}

pub(super) fn metrics_server(
    at: &AdminOptions,
    options: &ServerOptions,
) -> Result<Server<Question>, Error> {
    serve(Port::new(&at.address).bind(options)?, at, options, |path| match path {
        "/metrics" => Route::Ask(Question::Metrics),
        _ => Route::Reply(refusal("404 Not Found", "Unknown path; see /metrics")),
    })
}

fn serve(
    listeners: Vec<Listener>,
    at: &AdminOptions,
    options: &ServerOptions,
    route: impl Fn(&str) -> Route<Question> + Send + Sync + 'static,
) -> Result<Server<Question>, Error> {
    let site = Site {
        hosts: Hosts::new(&at.address, at.host_names.clone()),
        time_limit: Duration::from_millis(options.handshake_limit_ms),
        route: Box::new(move |request| route(request.path)),
        refusal,
    };
    Server::new(listeners, site).map_err(Error::io("setting up the poller for reports"))
}

fn reply(status: &'static str, body: &Value) -> Reply {
    Reply::json(status, &format!("{body:#}"))
}

fn refusal(status: &'static str, reason: &str) -> Reply {
    reply(status, &json!({"error": reason}))
}
