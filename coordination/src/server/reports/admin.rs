//! The AdminServer: its settings and its paths, on the monitor's HTTP server.

use std::time::Duration;

use quorate_monitor::http::{Hosts, OK, Reply, Route, Server, Site};
use quorate_monitor::net::Listener;
use serde_json::{Value, json};

use super::commands::{COMMANDS, Command};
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
                "other machines could reach the AdminServer at {:?}, which has no TLS; use a \
                 loopback address, or set insecure if the network is trusted",
                self.address
            )),
            other => other,
        })
    }

    fn route(&self, path: &str) -> Route<&'static Command> {
        let rest = path.trim_end_matches('/').strip_prefix(self.command_url.trim_end_matches('/'));
        if rest == Some("") {
            let names: Value = COMMANDS.iter().map(|command| command.names[0]).collect();
            return Route::Reply(reply(OK, &json!({"commands": names, "error": null})));
        }
        let name = rest.and_then(|rest| rest.strip_prefix('/')).unwrap_or_default();
        match COMMANDS.iter().find(|command| command.names.contains(&name)) {
            Some(command) => Route::Ask(command),
            None => {
                let reason = format!("Unknown command; see {}", self.command_url);
                Route::Reply(refusal("404 Not Found", &reason))
            }
        }
    }
}

/// The HTTP server. It has no listener if the AdminServer is off.
pub(super) fn server(options: &ServerOptions) -> Result<Server<&'static Command>, Error> {
    let (listeners, admin) = match &options.admin {
        Some(admin) => (admin.bind(options)?, admin.clone()),
        None => (Vec::new(), AdminOptions::new("")),
    };
    let site = Site {
        hosts: Hosts::new(&admin.address, admin.host_names.clone()),
        time_limit: Duration::from_millis(options.handshake_limit_ms),
        route: Box::new(move |request| admin.route(request.path)),
        refusal,
    };
    Server::new(listeners, site).map_err(Error::io("setting up the poller for reports"))
}

pub(super) fn reply(status: &'static str, body: &Value) -> Reply {
    Reply::json(status, &format!("{body:#}"))
}

fn refusal(status: &'static str, reason: &str) -> Reply {
    reply(status, &json!({"error": reason}))
}
