//! `quorate cert revoke` and `reinstate`: the cluster's list of certificates that it refuses.

use std::path::Path;

use quorate::{AdminAnswer, AdminRequest, CertificateInfo, Revoked};
use serde::Serialize;

use super::{Failure, Reach, ask_change, connect, forced, to_json};
use crate::{SUCCESS, output};

/// Options of both commands.
#[derive(clap::Args, Clone, Debug)]
pub(crate) struct RevokeOptions {
    /// The certificate's serial number, as shown by `quorate status` and the log, or a user's
    /// certificate file
    #[arg(value_name = "SERIAL|FILE", required_unless_present = "user", conflicts_with = "user")]
    #[arg(value_parser = serial)]
    serial: Option<Revoked>,

    /// Apply to all certificates of this user, including those created later
    #[arg(long, value_name = "NAME", value_parser = user)]
    user: Option<String>,

    /// Revoke a node's certificate even if the other working nodes do not form a quorum
    #[arg(long)]
    force: bool,

    /// Address of any node: host:port, [ipv6]:port or unix:/path. Several addresses, separated by
    /// commas, are tried in order
    #[arg(long, value_name = "ADDR", env = "QUORATE_NODE")]
    node: String,

    #[command(flatten)]
    pub(crate) reach: Reach,
}

/// The JSON object; described in `docs/reference/command.md`.
#[derive(Debug, Serialize)]
struct Done {
    done: &'static str,
    index: u64,
    missing: Vec<u32>,
}

pub(crate) fn revoke(options: &RevokeOptions, is_revoked: bool) -> u8 {
    let shown = run(options, is_revoked).map(|text| output::line(&text));
    shown.map_or_else(|failure| failure.show(options.reach.json), |()| SUCCESS)
}

fn run(options: &RevokeOptions, is_revoked: bool) -> Result<String, Failure> {
    let RevokeOptions { serial, user, force, node, reach } = options.clone();
    let subject = serial.or(user.map(Revoked::User));
    let subject = subject.expect("checked with the arguments");
    let (request, done) = match is_revoked {
        true => (forced(AdminRequest::Revoke(subject.clone()), force), "revoked"),
        false => (AdminRequest::Reinstate(subject.clone()), "reinstated"),
    };
    let answer = ask_change(&mut connect(&node, &reach)?, &request, &reach)?;
    let AdminAnswer::RightsChanged { index, missing, .. } = &answer else {
        return Err(Failure::unexpected(&answer));
    };
    let missing: Vec<u32> = missing.iter().map(|node| node.0).collect();
    if reach.json {
        return Ok(to_json(&Done { done, index: index.0, missing }));
    }
    for node in &missing {
        output::note(&format!(
            "warning: the change takes effect on node {node} only once that node has caught up"
        ));
    }
    Ok(format!("{subject} is {done}{}", if missing.is_empty() { " on all nodes" } else { "" }))
}

/// A name such as `ada` is a hexadecimal number too, and revoking that would leave Ada her rights.
fn serial(given: &str) -> Result<Revoked, String> {
    if Path::new(given).is_file() || given.contains(['/', '.']) {
        let info = CertificateInfo::read(given).map_err(|error| error.to_string())?;
        return match info.nodes.first() {
            // After a renewal the file has the new certificate, on which the quorum rests.
            Some(node) => Err(format!(
                "node {node} may still need the certificate in this file. Pass a serial number \
                 instead, as printed by `quorate cert renew` or `quorate cert show`"
            )),
            None if info.is_arbiter => Err("the arbiter may still need the certificate in this \
                                            file. Pass a serial number instead, as printed by \
                                            `quorate cert renew` or `quorate cert show`"
                .into()),
            None if info.role.is_none() => {
                Err("not a user's certificate. To stop trusting a CA, remove it from ca.pem".into())
            }
            None => Ok(Revoked::Issued { issuer: info.issuer, serial: info.serial }),
        };
    }
    if !given.contains(|sign: char| sign.is_ascii_digit()) {
        return Err(
            "no such file. Pass a user name with --user, or prefix a serial number with 0x".into(),
        );
    }
    Ok(Revoked::Serial(given.to_owned()))
}

fn user(given: &str) -> Result<String, &'static str> {
    let is_file = [".pem", ".key"].iter().any(|ending| given.ends_with(ending));
    if is_file {
        Err("this looks like a file name. Pass the certificate file without --user")
    } else {
        Ok(given.into())
    }
}
