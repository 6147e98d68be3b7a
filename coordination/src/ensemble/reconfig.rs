//! The operation `reconfig`: it checks and stores the new list, and waits until the votes follow.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use quorate::printable;
use tracing::warn;

use super::config::DynamicConfig;
use super::error::{EnsembleError, refuse};
use super::reconciler::Reconciler;
use super::servers::ServerList;
use super::values::{PREFIX, items, wrong_value};
use crate::error::ErrorCode;
use crate::options::{Membership, Reconfig};

/// How long a change waits for new servers that are just starting.
const ARRIVAL_LIMIT: Duration = Duration::from_secs(2);
const LISTS_BYTES_MAX: usize = 32 << 10;
const VOTES_LIMIT: Duration = Duration::from_secs(30);

impl Membership for Reconciler {
    fn check(&self, change: &Reconfig) -> Result<(), ErrorCode> {
        let config = DynamicConfig::read(&self.tree).map_err(|_| ErrorCode::SystemError)?;
        expect_version(&config, change)?;
        changed(&config.servers, change).map(drop).map_err(|_| ErrorCode::BadArguments)
    }

    fn reconfigure(&self, change: &Reconfig) -> Result<(), ErrorCode> {
        let began = Instant::now();
        loop {
            let (config, status) = (self.newest().map_err(code)?, self.status().map_err(code)?);
            expect_version(&config, change)?;
            let servers = changed(&config.servers, change).map_err(code)?;
            if servers.voters().len() < 2 && !self.options.allows_one_voter {
                return refuse("a single participant needs standaloneEnabled=false").map_err(code);
            }
            let could_run = config.could_run(&servers, &status);
            // The version is given out when the list is stored, also for an unchanged one.
            let next =
                DynamicConfig { servers, version: -1, is_reconfigured: true, ..config.clone() };
            if could_run && self.change(&config, next, &status).map_err(code)? {
                return self.await_votes();
            }
            if began.elapsed() > ARRIVAL_LIMIT {
                let busy = could_run.then_some(ErrorCode::ReconfigInProgress);
                return Err(busy.unwrap_or(ErrorCode::NewConfigNoQuorum));
            }
            (self.pause)().then_some(()).ok_or(ErrorCode::ConnectionLoss)?;
        }
    }
}

impl Reconciler {
    /// After the reply an operator may stop the servers that left, so no quorum may need them.
    fn await_votes(&self) -> Result<(), ErrorCode> {
        let began = Instant::now();
        let is_settled = || -> Result<bool, EnsembleError> {
            let (config, status) = (DynamicConfig::read(&self.tree)?, self.status()?);
            Ok(config.nodes.keys().all(|id| {
                let (rank, member) = (config.servers.rank(*id), config.member(*id, &status));
                member.is_none_or(|it| it.rank == rank || !it.connected && it.rank < rank)
            }))
        };
        while !(is_settled().map_err(code)? && self.newest().is_ok()) {
            if began.elapsed() > VOTES_LIMIT {
                return Err(ErrorCode::OperationTimeout);
            }
            (self.pause)().then_some(()).ok_or(ErrorCode::ConnectionLoss)?;
        }
        Ok(())
    }
}

fn expect_version(config: &DynamicConfig, change: &Reconfig) -> Result<(), ErrorCode> {
    [-1, config.version].contains(&change.from_config).then_some(()).ok_or(ErrorCode::BadVersion)
}

/// The protocol has no room for a reason, so the log gets it.
fn code(error: EnsembleError) -> ErrorCode {
    warn!("reconfig failed: {}", printable(&error.to_string()));
    match error {
        EnsembleError::Settings(_) => ErrorCode::BadArguments,
        _ => ErrorCode::ConnectionLoss,
    }
}

pub(super) fn changed(before: &ServerList, change: &Reconfig) -> Result<ServerList, EnsembleError> {
    if change.joining.len() + change.leaving.len() + change.members.len() > LISTS_BYTES_MAX {
        return refuse(format!("the lists are longer than {LISTS_BYTES_MAX} bytes"));
    }
    let is_incremental = items(&change.members).next().is_none();
    if !is_incremental && items(&change.joining).chain(items(&change.leaving)).next().is_some() {
        return refuse("pass either joining and leaving servers, or the whole new list");
    }
    let mut servers = if is_incremental { before.clone() } else { parse(&change.members)? };
    for id in items(&change.leaving) {
        let Ok(id) = id.parse() else { return wrong_value("a leaving server", id, "a number") };
        servers.0.remove(&id);
    }
    servers.0.extend(parse(&change.joining)?.0);
    servers.check().map(|()| servers)
}

pub(super) fn parse(list: &str) -> Result<ServerList, EnsembleError> {
    let mut values = BTreeMap::new();
    for item in items(list).flat_map(str::lines) {
        match item.split_once('=').map(|(name, value)| (name.trim(), value.trim())) {
            Some(("version", _)) => {}
            Some((name, value)) if !value.is_empty() => {
                values.insert(name.strip_prefix(PREFIX).unwrap_or(name), value);
            }
            _ => return wrong_value("a server", item, "server.N=HOST:PORT:PORT"),
        }
    }
    let names: Vec<_> = values.keys().copied().collect();
    let servers = ServerList::parse(&names, |name| values.get(name).copied())?;
    let is_known = |name: &str| {
        name.starts_with("server.")
            || name.starts_with("group.")
            || servers.0.keys().any(|id| name == format!("weight.{id}"))
    };
    match names.iter().find(|name| !is_known(name)) {
        Some(name) => wrong_value("a name", name, "server.N, weight.N or group.N"),
        None => Ok(servers),
    }
}
