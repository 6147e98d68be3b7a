//! Finding a node that serves the guest. Everything here blocks, so the receiver leaves it to a
//! thread of its own.

use std::time::{Duration, Instant};

use quorate_consensus::NodeId;

use super::{GuestError, GuestOptions};
use crate::client::{AdminClient, AdminClientError};
use crate::credentials::Credentials;
use crate::error::RejectReason;
use crate::transport::Line;
use crate::wire::guest::{Admitted, FromGuest, FromNode, Visit};
use crate::wire::{
    READS_CLIENT_IDS, READS_EMPTYINGS, READS_GUEST_CALLS, READS_GUEST_CHANGES, READS_GUEST_LEASES,
    READS_GUEST_SCHEMA_CHANGES, READS_GUESTS,
};

/// A node that admitted the guest, and is sending its image.
pub(super) struct Found {
    pub(super) line: Line,
    pub(super) node: NodeId,
    pub(super) address: String,
    pub(super) admitted: Admitted,
    /// When the request was sent; the node's standing is newer than this.
    pub(super) asked_at: Instant,
    /// Whether the node's release changes the schema for guests.
    pub(super) takes_changes: bool,
    /// Whether it takes their calls.
    pub(super) takes_calls: bool,
    /// Whether it takes their ids and goodbyes.
    pub(super) takes_ids: bool,
    /// Whether it takes write sets that empty a class.
    pub(super) takes_emptyings: bool,
    /// Whether it answers their current reads by its lease.
    pub(super) shares_lease: bool,
}

/// Tries `address`, then the others of the options. The error is that of `address`.
pub(super) fn first(
    address: &str,
    options: &GuestOptions,
    visit: &Visit,
) -> Result<Found, GuestError> {
    let ask = |address: &str| ask(address, options.timeout, &options.credentials, visit);
    ask(address).or_else(|error| {
        let mut others = options.first_addresses.iter().chain(options.addresses.iter().flatten());
        others.find_map(|other| ask(other).ok()).ok_or(error)
    })
}

/// Why no node serves the guest.
pub(super) struct NotFound {
    /// For people.
    pub(super) why: String,
    /// A node said that the guest's certificate is revoked, so waiting is of no use.
    pub(super) is_revoked: bool,
}

/// Tries each address once.
pub(super) fn round(
    addresses: &[String],
    timeout: Duration,
    credentials: &Credentials,
    visit: &Visit,
) -> Result<Found, NotFound> {
    let (mut failures, mut is_revoked) = (Vec::new(), false);
    for address in addresses {
        failures.push(match ask(address, timeout, credentials, visit) {
            Ok(found) => return Ok(found),
            Err(GuestError::Unable { addr, why } | GuestError::Broken { addr, why }) => {
                format!("{addr}: {why}")
            }
            Err(GuestError::Connect(AdminClientError::Rejected {
                addr,
                reason: RejectReason::Revoked,
            })) => {
                is_revoked = true;
                format!("{addr}: the certificate was revoked")
            }
            Err(error) => error.cause_text(),
        });
    }
    Err(NotFound { why: failures.join("; "), is_revoked })
}

fn ask(
    address: &str,
    timeout: Duration,
    credentials: &Credentials,
    visit: &Visit,
) -> Result<Found, GuestError> {
    let asked_at = Instant::now();
    let (client, admitted) = knock(address, timeout, credentials, visit, READS_GUESTS)?;
    let (node, takes_changes) = (client.node(), client.is_granted(READS_GUEST_CHANGES));
    let takes_calls = client.is_granted(READS_GUEST_CALLS);
    let takes_ids = client.is_granted(READS_CLIENT_IDS);
    let takes_emptyings = client.is_granted(READS_EMPTYINGS);
    let shares_lease = client.is_granted(READS_GUEST_LEASES);
    let line = client.into_line().map_err(GuestError::Io)?;
    Ok(Found {
        line,
        node,
        address: address.to_owned(),
        admitted,
        asked_at,
        takes_changes,
        takes_calls,
        takes_ids,
        takes_emptyings,
        shares_lease,
    })
}

/// Asks a node to admit a visit. The node must have the capability `needed`.
pub(super) fn knock(
    address: &str,
    timeout: Duration,
    credentials: &Credentials,
    visit: &Visit,
    needed: u64,
) -> Result<(AdminClient, Admitted), GuestError> {
    let addr = address.to_owned();
    let wanted = READS_GUESTS
        | READS_GUEST_CHANGES
        | READS_GUEST_CALLS
        | READS_GUEST_SCHEMA_CHANGES
        | READS_GUEST_LEASES
        | READS_CLIENT_IDS
        | needed;
    let mut client = AdminClient::dial(address, timeout, credentials, wanted)?;
    if !client.is_granted(needed) {
        return Err(GuestError::Unsupported { addr });
    }
    let answer = client.exchange(FromGuest::Visit(visit.clone()).encode())?;
    match FromNode::decode(&answer) {
        Ok(FromNode::Admitted(admitted)) => Ok((client, admitted)),
        Ok(FromNode::UnknownClass { name, known }) => Err(GuestError::UnknownClass { name, known }),
        Ok(FromNode::Unable(why)) => Err(GuestError::Unable { addr, why }),
        Ok(FromNode::Denied(why)) => Err(GuestError::Denied { addr, why }),
        _ => Err(GuestError::Broken { addr, why: "the node sent an invalid response".to_owned() }),
    }
}
