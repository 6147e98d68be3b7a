//! Chooses one node if `--node` names several. The command then talks to that node alone.

use std::path::Path;

use super::{Failure, Reach, ask_status, dial};

/// The addresses in the value of `--node`.
pub(crate) fn addresses(list: &str) -> Vec<&str> {
    // The path of a socket may have commas itself.
    let is_socket = list.strip_prefix("unix:").is_some_and(|path| Path::new(path).exists());
    if is_socket || !list.contains(',') {
        return vec![list];
    }
    list.split(',').map(str::trim).filter(|address| !address.is_empty()).collect()
}

/// The first node that can commit, else the first that answers. A single address is not tried.
///
/// The error says why each of them gave no answer.
pub(crate) fn choose<'a>(list: &'a str, reach: &Reach) -> Result<&'a str, String> {
    let addresses = addresses(list);
    // A slip must not go unnoticed until the day on which the nodes before it are down. Connecting
    // to it explains the mistake.
    if let Some(wrong) = addresses.iter().find(|address| !has_shape(address)) {
        return Ok(wrong);
    }
    if addresses.len() < 2 {
        return Ok(addresses.first().unwrap_or(&list));
    }
    let reach = reach.briefly();
    let mut answering = None;
    let mut reasons = Vec::new();
    for address in addresses {
        match dial(address, &reach).and_then(|mut client| ask_status(&mut client)) {
            Ok(status) if status.ready => return Ok(address),
            Ok(_) => answering = answering.or(Some(address)),
            Err(Failure { error, .. }) => reasons.push(error),
        }
    }
    // Wrong credentials give the same reason for each node.
    reasons.dedup();
    answering.ok_or_else(|| format!("none of the nodes responded:\n  {}", reasons.join("\n  ")))
}

fn has_shape(address: &str) -> bool {
    let has_port = |(_, port): (&str, &str)| port.parse::<u16>().is_ok();
    address.starts_with("unix:") || address.rsplit_once(':').is_some_and(has_port)
}
