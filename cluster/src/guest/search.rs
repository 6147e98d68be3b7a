//! Finding a node that serves the guest. Everything here blocks, so the follower leaves it to a
//! thread of its own.

use std::time::{Duration, Instant};

use quorate_consensus::NodeId;

use super::{GuestError, GuestOptions};
use crate::client::AdminClient;
use crate::credentials::Credentials;
use crate::transport::Line;
use crate::wire::guest::{Admitted, FromGuest, FromNode, Visit};

/// A node that admitted the guest, and is sending its image.
pub(super) struct Found {
    pub(super) line: Line,
    pub(super) node: NodeId,
    pub(super) address: String,
    pub(super) admitted: Admitted,
    /// When the request was sent; the node's standing is newer than this.
    pub(super) asked_at: Instant,
}

/// Tries `address`, then the others of the options. The error is that of `address`.
pub(super) fn first(
    address: &str,
    options: &GuestOptions,
    visit: &Visit,
) -> Result<Found, GuestError> {
    let ask = |address: &str| ask(address, options.timeout, &options.credentials, visit);
    ask(address).or_else(|error| {
        options.addresses.iter().flatten().find_map(|other| ask(other).ok()).ok_or(error)
    })
}

/// Tries each address once. The error says for people why none serves the guest.
pub(super) fn round(
    addresses: &[String],
    timeout: Duration,
    credentials: &Credentials,
    visit: &Visit,
) -> Result<Found, String> {
    let mut failures = Vec::new();
    for address in addresses {
        failures.push(match ask(address, timeout, credentials, visit) {
            Ok(found) => return Ok(found),
            Err(GuestError::Unable { addr, why } | GuestError::Broken { addr, why }) => {
                format!("{addr}: {why}")
            }
            // The advice after the cause is meant for the caller of `visit`.
            Err(error) => error.to_string().split("; ").next().unwrap_or_default().to_owned(),
        });
    }
    Err(failures.join("; "))
}

fn ask(
    address: &str,
    timeout: Duration,
    credentials: &Credentials,
    visit: &Visit,
) -> Result<Found, GuestError> {
    let (addr, asked_at) = (address.to_owned(), Instant::now());
    let Some((mut client, _)) = AdminClient::connect_guest(address, timeout, credentials, 0)?
    else {
        return Err(GuestError::Unsupported { addr });
    };
    let answer = client.exchange(FromGuest::Visit(visit.clone()).encode())?;
    match FromNode::decode(&answer) {
        Ok(FromNode::Admitted(admitted)) => {
            let (node, line) = (client.node(), client.into_line().map_err(GuestError::Io)?);
            Ok(Found { line, node, address: addr, admitted, asked_at })
        }
        Ok(FromNode::UnknownClass { name, known }) => Err(GuestError::UnknownClass { name, known }),
        Ok(FromNode::Unable(why)) => Err(GuestError::Unable { addr, why }),
        _ => Err(GuestError::Broken { addr, why: "the node's answer makes no sense".to_owned() }),
    }
}
