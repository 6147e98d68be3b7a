//! The operator's commands for a running cluster: show it, change its nodes, form it again.
//!
//! Each command connects to one node as an admin client, sends a request, and shows the answer. The
//! cluster defines the requests and their meaning; this module only formats words and tables.

mod choice;
mod member;
mod recover;
mod revoke;
mod status;

use std::ffi::OsString;
use std::os::unix::ffi::OsStringExt as _;
use std::path::PathBuf;
use std::time::Duration;
use std::{env, fs};

use clap::builder::BoolishValueParser;
use quorate::{
    AdminAnswer, AdminClient, AdminClientError, AdminError, AdminRequest, ClusterStatus,
    Credentials, TlsParams,
};
use serde::Serialize;

use crate::output::{self, to_json};
pub(crate) use choice::{addresses, choose};
pub(crate) use member::{MemberOptions, member};
pub(crate) use recover::{RecoverOptions, recover};
pub(crate) use revoke::{RevokeOptions, revoke};
pub(crate) use status::{StatusOptions, status};

/// How long an attempt to connect may take: a node that runs accepts at once.
const CONNECT_LIMIT: Duration = Duration::from_secs(5);

/// Refused or not reached: nothing was changed.
const REFUSED: u8 = 1;

/// The requested change may still happen.
const UNKNOWN: u8 = 3;

/// The node cannot commit now.
const NOT_READY: u8 = 4;

/// How a node is reached, and how its answer is shown.
#[derive(clap::Args, Clone, Debug)]
pub(crate) struct Reach {
    /// Print one JSON object; --help describes its fields
    #[arg(long, env = "QUORATE_JSON", value_parser = BoolishValueParser::new(), global = true)]
    pub(crate) json: bool,

    /// How long to wait for a response, in seconds, 1 to 86400
    #[arg(long, value_name = "SECONDS", env = "QUORATE_TIMEOUT", default_value_t = 40)]
    #[arg(value_parser = clap::value_parser!(u64).range(1..=86_400), global = true)]
    pub(crate) timeout: u64,

    /// CA certificate (PEM) of a cluster that uses TLS
    #[arg(long, value_name = "FILE", env = "QUORATE_CA", global = true)]
    pub(crate) ca: Option<PathBuf>,

    /// Your certificate, from `quorate cert operator` or `quorate cert user`
    #[arg(long, value_name = "FILE", env = "QUORATE_CERT", global = true)]
    pub(crate) cert: Option<PathBuf>,

    /// Key of that certificate. The variable may also hold the key itself
    #[arg(long, value_name = "FILE", env = "QUORATE_KEY", hide_env_values = true, global = true)]
    pub(crate) key: Option<PathBuf>,

    /// File with the cluster's secret. Alternatively, set QUORATE_SECRET to the secret itself
    #[arg(long, value_name = "FILE", env = "QUORATE_SECRET_FILE", global = true)]
    pub(crate) secret_file: Option<PathBuf>,
}

impl Reach {
    /// Whether all three TLS options are given, or none.
    pub(crate) fn is_complete(&self) -> bool {
        let given = [&self.ca, &self.cert, &self.key].map(Option::is_some);
        given == [true; 3] || given == [false; 3]
    }

    /// For a question that a working node answers at once.
    fn briefly(&self) -> Self {
        Self { timeout: self.timeout.min(CONNECT_LIMIT.as_secs()), ..self.clone() }
    }
}

/// Why a command failed.
#[derive(Debug, Serialize)]
struct Failure {
    /// The cause, and advice on the next step.
    error: String,
    /// True if the requested change may still happen.
    may_still_happen: bool,
}

impl Failure {
    fn refused(error: &AdminError) -> Self {
        let may_still_happen = matches!(error, AdminError::TimedOut { .. } | AdminError::Stopped);
        let hint = match error {
            AdminError::WouldLoseQuorum(_) => ". With --force, commits can stop",
            _ => "",
        };
        Self { error: format!("{error}{hint}"), may_still_happen }
    }

    /// A failure before any change was requested.
    fn before(error: &AdminClientError) -> Self {
        Self { error: error.to_string(), may_still_happen: false }
    }

    /// A failure after the request may have been sent.
    fn after(error: &AdminClientError) -> Self {
        Self { error: error.to_string(), may_still_happen: true }
    }

    fn unexpected(answer: &AdminAnswer) -> Self {
        let error = format!("unexpected response from the node: {answer:?}");
        Self { error, may_still_happen: true }
    }

    fn show(&self, json: bool) -> u8 {
        if json {
            output::line(&to_json(&self));
        } else {
            output::note(&format!("error: {}", self.error));
        }
        if self.may_still_happen { UNKNOWN } else { REFUSED }
    }
}

/// Connects to a node, or to one of several with commas between.
fn connect(list: &str, reach: &Reach) -> Result<AdminClient, Failure> {
    dial(choose(list, reach).map_err(|error| Failure { error, may_still_happen: false })?, reach)
}

fn dial(addr: &str, reach: &Reach) -> Result<AdminClient, Failure> {
    let timeout = Duration::from_secs(reach.timeout);
    let credentials =
        credentials(reach).map_err(|error| Failure { error, may_still_happen: false })?;
    let connected = AdminClient::connect_as(addr, timeout.min(CONNECT_LIMIT), &credentials);
    let mut client = connected.map_err(|error| Failure::before(&error))?;
    client.set_timeout(timeout);
    Ok(client)
}

/// The certificate and the secret that the options name.
pub(crate) fn credentials(reach: &Reach) -> Result<Credentials, String> {
    let mut credentials = Credentials::default();
    if let (Some(cert), Some(key), Some(ca)) = (&reach.cert, &reach.key, &reach.ca) {
        credentials = credentials.with_tls(TlsParams::new(cert, key, ca));
    }
    if let Some(secret) = secret(reach)? {
        credentials = credentials.with_secret(secret);
    }
    Ok(credentials)
}

/// The cluster's secret, if one was given. It comes from a file or a variable and never from an
/// argument, which other users could read.
fn secret(reach: &Reach) -> Result<Option<Vec<u8>>, String> {
    let Some(file) = &reach.secret_file else {
        return Ok(env::var_os("QUORATE_SECRET").map(OsString::into_vec));
    };
    fs::read(file)
        .map(Some)
        .map_err(|error| format!("cannot read the secret file {}: {error}", file.display()))
}

/// Asks a node for the status of the cluster.
fn ask_status(client: &mut AdminClient) -> Result<ClusterStatus, Failure> {
    // A status request changes nothing, even if its answer is lost.
    match client.request(&AdminRequest::Status).map_err(|error| Failure::before(&error))? {
        AdminAnswer::Status(status) => Ok(*status),
        AdminAnswer::Refused(error) => {
            Err(Failure { may_still_happen: false, ..Failure::refused(&error) })
        }
        other => Err(Failure { may_still_happen: false, ..Failure::unexpected(&other) }),
    }
}

fn forced(request: AdminRequest, is_forced: bool) -> AdminRequest {
    if is_forced { AdminRequest::Forced(Box::new(request)) } else { request }
}

/// Requests a change. If the node names the leader instead, follows that redirect once.
fn ask_change(
    client: &mut AdminClient,
    request: &AdminRequest,
    reach: &Reach,
) -> Result<AdminAnswer, Failure> {
    match ask_leader(client, request, reach)? {
        AdminAnswer::Refused(error) => Err(Failure::refused(&error)),
        answer => Ok(answer),
    }
}

/// As [`ask_change`], but a refusal is an answer.
fn ask_leader(
    client: &mut AdminClient,
    request: &AdminRequest,
    reach: &Reach,
) -> Result<AdminAnswer, Failure> {
    let answer = client.request(request).map_err(|error| Failure::after(&error))?;
    let AdminAnswer::Refused(AdminError::NotLeader { leader: Some(leader) }) = answer else {
        return Ok(answer);
    };
    let members = ask_status(client)?.members;
    let Some(member) = members.into_iter().find(|member| member.info.node_id == leader) else {
        return Ok(answer);
    };
    dial(&member.info.addr, reach)?.request(request).map_err(|error| Failure::after(&error))
}
