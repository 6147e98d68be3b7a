//! `quorate cert revoke` and `reinstate`: the cluster's list of certificates that it refuses.

use std::path::Path;

use quorate::{AdminAnswer, AdminRequest, CertificateInfo, Revoked};
use serde::Serialize;

use super::{Failure, Reach, ask_change, connect, to_json};
use crate::{SUCCESS, output};

/// Options of both commands.
#[derive(clap::Args, Clone, Debug)]
pub(crate) struct RevokeOptions {
    /// The certificate's serial number, as quorate status and the log show it, or its file
    #[arg(value_name = "SERIAL|FILE", required_unless_present = "user", conflicts_with = "user")]
    #[arg(value_parser = serial)]
    serial: Option<String>,

    /// All certificates of this user instead, also those that are made later
    #[arg(long, value_name = "NAME")]
    user: Option<String>,

    /// Where a node of the cluster listens: host:port, [ipv6]:port or unix:/path
    #[arg(long, value_name = "ADDR", env = "QUORATE_NODE")]
    node: String,

    #[command(flatten)]
    pub(crate) reach: Reach,
}

/// The JSON object; described in `cli/README.md`.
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
    let RevokeOptions { serial, user, node, reach } = options.clone();
    let subject = serial.map(Revoked::Serial).or(user.map(Revoked::User));
    let subject = subject.expect("checked with the arguments");
    let (request, done) = match is_revoked {
        true => (AdminRequest::Revoke(subject.clone()), "revoked"),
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
        output::note(&format!("warning: node {node} learns of it only when it has caught up"));
    }
    Ok(format!("{subject} is {done}{}", if missing.is_empty() { " on all nodes" } else { "" }))
}

/// A name such as `ada` is a hexadecimal number too, and revoking that would leave Ada her rights.
fn serial(given: &str) -> Result<String, String> {
    if Path::new(given).is_file() || given.contains(['/', '.']) {
        return CertificateInfo::read(given).map(|it| it.serial).map_err(|it| it.to_string());
    }
    if !given.contains(|sign: char| sign.is_ascii_digit()) {
        return Err("this is no file; give a name after --user, or write 0x before a serial".into());
    }
    Ok(given.to_owned())
}
