//! A node without data asks whether its cluster runs already, and takes its place from the answer.
//!
//! The cluster's list knows the ids, which a list in a file no longer does once a node was removed.

use std::thread;
use std::time::Duration;

use quorate::forks::Thread;
use quorate::{
    AdminAnswer, AdminClient, AdminClientError, AdminRequest, ClusterStatus, Credentials, Phase,
};
use tracing::info;

use crate::error::Error;
use crate::identity::{Identity, Member};
use crate::place::{Evidence, Source};
use crate::settings::Settings;
use crate::settings::keys::{JOIN, LISTEN, NODE_ID, TLS};
use crate::{credentials, machine, options};

/// How long a node may take to answer. One that runs does so at once.
const ASK_LIMIT: Duration = Duration::from_secs(2);

/// How long a change of members may take. It is asked for again if it did not happen.
const ADD_LIMIT: Duration = Duration::from_secs(10);

/// A place, or the reason why the node has to look again.
pub(crate) type Found = Result<(Identity, Source), String>;

/// The place of a node whose folder has none. With `join`, may add the node to the cluster.
pub(crate) fn find_place(settings: &Settings, evidence: &Evidence<'_>) -> Result<Found, Error> {
    let credentials = credentials::as_client(settings, evidence.any_certificate())?;
    let joins = !settings.list(JOIN).is_empty();
    let nodes = if joins { settings.list(JOIN).to_vec() } else { settings.nodes() };
    let nodes: Vec<_> = Member::of_list(&nodes).into_iter().map(|it| it.address).collect();
    let (asked, status) = match ask_all(&nodes, &credentials) {
        Ok(answer) => answer,
        Err(why) if joins => return Ok(Err(format!("waiting for the cluster to respond: {why}"))),
        Err(_) => return in_settings(settings, evidence),
    };
    let members = status.members.iter().map(|it| Member::from(it.info.clone())).collect();
    let running = status.members.iter().filter(|it| it.connected).map(|it| it.info.node_id.0);
    if let Some(place) = evidence.among(members, &running.collect::<Vec<_>>())? {
        return Ok(Ok(place));
    }
    let last = status.members.iter().map(|it| it.info.node_id.0).max();
    if evidence.fixed.is_some_and(|(id, _)| Some(id) < last) {
        return Err(Error::Removed);
    }
    let own = evidence.own_address().ok().flatten();
    let is_in_use = |own: &str| status.members.iter().any(|it| it.info.addr == own);
    Ok(Err(match own {
        Some(own) if is_in_use(&own) => {
            format!("waiting for another node to stop: it is running at this node's address, {own}")
        }
        // A certificate has to name the new id, and only an operator can issue it.
        Some(own) if joins && evidence.fixed.is_none() && !settings.has(TLS) => {
            return add(settings, evidence, (asked, &credentials), &own);
        }
        own => format!(
            "waiting to be added to the running cluster: {}. Run `quorate member add {}`{}",
            evidence.not_listed(),
            own.as_deref().unwrap_or("ADDR"),
            if own.is_none() { ", or set `address` if this node is already listed" } else { "" }
        ),
    }))
}

fn in_settings(settings: &Settings, evidence: &Evidence<'_>) -> Result<Found, Error> {
    if let Some(place) = evidence.in_settings()? {
        return Ok(Ok(place));
    }
    let why = evidence.not_listed();
    if settings.has(NODE_ID) {
        return Err(settings.refuse(NODE_ID.name, why));
    }
    Ok(Err(format!("waiting to identify this node: {why}. Set node_id, or check `nodes`")))
}

/// Adds the node, once it is sure to be able to run: a member that never comes has to be removed.
fn add(
    settings: &Settings,
    evidence: &Evidence<'_>,
    (asked, credentials): (&str, &Credentials),
    own: &str,
) -> Result<Found, Error> {
    let listen = settings.text(LISTEN).unwrap_or(own);
    if let Some(why) = machine::lacks(listen) {
        return Ok(Err(format!("waiting for the listen address {listen}: {why}")));
    }
    machine::expect_free(listen).map_err(Error::io(format!("cannot listen at {listen}")))?;
    let nodes = Member::of_list(&[asked.to_owned(), own.to_owned()]);
    options::cluster(settings, &Identity { node_id: 1, nodes, given: Vec::new(), listed: 0 })?;
    let request = AdminRequest::AddNode { addr: own.to_owned(), rank: 1 };
    let answer = AdminClient::connect_as(asked, ADD_LIMIT, credentials)
        .and_then(|mut client| client.request(&request));
    let why = match answer {
        Ok(AdminAnswer::Changed { node, .. }) => {
            info!(address = own, "the cluster has added this node as node {node}");
            let members = ask(asked, credentials).map(|status| status.members).unwrap_or_default();
            let members = members.into_iter().map(|it| Member::from(it.info)).collect();
            return Ok(evidence
                .among(members, &[])?
                .ok_or("waiting for the new node list".to_owned()));
        }
        Ok(AdminAnswer::Refused(error)) => error.to_string(),
        Ok(other) => format!("unexpected response: {other:?}"),
        Err(error) => error.to_string(),
    };
    Ok(Err(format!("waiting to be added to the running cluster: {why}")))
}

/// Asks all at once, as any may be silent. The newest answer of a member counts.
fn ask_all<'n>(
    nodes: &'n [String],
    credentials: &Credentials,
) -> Result<(&'n str, ClusterStatus), String> {
    let (mut answers, mut reasons) = (Vec::new(), Vec::new());
    thread::scope(|scope| {
        let asks = |node: &'n String| {
            let thread = Thread::named("quorate-ask");
            thread.spawn_scoped(scope, move || ask(node, credentials))
        };
        let threads: Vec<_> = nodes.iter().map(asks).collect();
        for (node, thread) in nodes.iter().zip(threads) {
            match thread.map_err(|error| error.to_string()).map(|thread| thread.join()) {
                Ok(Ok(Ok(status))) => answers.push((node.as_str(), status)),
                Ok(Ok(Err(why))) | Err(why) => reasons.push(why),
                Ok(Err(panic)) => std::panic::resume_unwind(panic),
            }
        }
    });
    let newest = answers.into_iter().max_by_key(|(_, status)| (status.ready, status.log_entries.1));
    newest.ok_or_else(|| reasons.join("; "))
}

fn ask(node: &str, credentials: &Credentials) -> Result<ClusterStatus, String> {
    let answer: Result<_, AdminClientError> = AdminClient::connect_as(node, ASK_LIMIT, credentials)
        .and_then(|mut client| client.request(&AdminRequest::Status));
    match answer.map_err(|error| error.to_string())? {
        AdminAnswer::Status(status) if status.phase == Phase::Member => Ok(*status),
        AdminAnswer::Refused(error) => Err(format!("{node} rejected the request: {error}")),
        _ => Err(format!("{node} is not a running member of a cluster yet")),
    }
}
