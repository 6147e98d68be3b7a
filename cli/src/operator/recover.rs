//! `quorate recover`: a cluster formed again from a survivor.

use std::io::{self, BufRead as _};
use std::time::Duration;

use clap::builder::BoolishValueParser;
use quorate::{
    AdminAnswer, AdminClient, AdminError, AdminRequest, ClusterStatus, NodeId, NodePosition,
    Recovery,
};
use serde::Serialize;

use super::{Failure, Reach, ask_leader, ask_status, choice, credentials, dial, forced, to_json};
use crate::{SUCCESS, output};

/// The word that the user must type, too long to be typed by accident.
const CONFIRMATION: &str = "recover";

const WITHOUT_ARBITER: &str = "warning: this node cannot check the other node of its pair through \
                               an arbiter. If that node is still running, both will commit \
                               independently. Make sure that it is shut down.";

/// How long a node that is thought to be lost has for each step of showing that it is not.
const ASK_SECONDS: u64 = 2;

/// Options of `quorate recover`.
#[derive(clap::Args, Clone, Debug)]
pub(crate) struct RecoverOptions {
    /// Address of the surviving node: host:port, [ipv6]:port or unix:/path
    #[arg(long, visible_alias = "node", value_name = "ADDR", env = "QUORATE_FROM")]
    pub(crate) from: String,

    /// Do not ask for confirmation
    #[arg(long, env = "QUORATE_YES", value_parser = BoolishValueParser::new())]
    pub(crate) yes: bool,

    /// Recover even if another node has a quorum or more data, or the arbiter does not respond
    #[arg(long)]
    pub(crate) force: bool,

    #[command(flatten)]
    pub(crate) reach: Reach,
}

/// The JSON object of a recovery, which `--help` describes.
#[derive(Debug, Serialize)]
struct Done {
    epoch_counter: u64,
    epoch_bits: String,
    index: u64,
    survivor_index: u64,
    may_be_lost: String,
}

/// Runs `quorate recover`.
pub(crate) fn recover(options: &RecoverOptions) -> u8 {
    match run(options) {
        Ok(text) => {
            output::line(&text);
            SUCCESS
        }
        Err(failure) => failure.show(options.reach.json),
    }
}

fn run(options: &RecoverOptions) -> Result<String, Failure> {
    if choice::addresses(&options.from).len() > 1 {
        let error = "nothing was changed: --from accepts only one node, because the survivor \
                     determines which commits are lost. Choose the node with the highest index in \
                     `quorate status`";
        return Err(Failure { error: error.to_owned(), may_still_happen: false });
    }
    let status = ask_status(&mut dial(&options.from, &options.reach)?)?;
    let silent = check_others(options, &status)?;
    if status.arbiter().is_some_and(|arbiter| arbiter.trouble.is_some()) {
        output::note(WITHOUT_ARBITER);
    }
    if !options.yes {
        output::note(&warning(&status, &options.from));
        silent.iter().for_each(|node| output::note(&format!("Node {node} did not answer.")));
        confirm()?;
        check_others(options, &status)?; // a node may have returned meanwhile
    }
    // The node closes a connection that has been idle for long.
    let mut client = dial(&options.from, &options.reach)?;
    let request = forced(AdminRequest::Recover, options.force);
    let recovery = match ask_leader(&mut client, &request, &options.reach)? {
        AdminAnswer::Refused(AdminError::Invalid { what }) if !options.force => {
            return Err(refusal(&what));
        }
        AdminAnswer::Refused(error) => return Err(Failure::refused(&error)),
        AdminAnswer::Recovered(recovery) => recovery,
        other => return Err(Failure::unexpected(&other)),
    };
    let own = status.members.iter().find(|it| it.info.node_id == status.node_id);
    if own.is_some_and(|own| own.info.qrank == 0) {
        output::note(&format!(
            "warning: node {0} has rank 0, so the first node that joins becomes the only voter. \
             Give it a vote with `quorate member rank {0} 1`",
            status.node_id
        ));
    }
    Ok(if options.reach.json { to_json(&Done::from(recovery)) } else { told(&recovery) })
}

/// The survivor checks the nodes that it reaches, but this machine may reach others. Returns the
/// nodes that did not answer.
fn check_others(options: &RecoverOptions, status: &ClusterStatus) -> Result<Vec<NodeId>, Failure> {
    // With a quorum the survivor refuses for that reason.
    if options.force || status.quorum && status.leader.is_some() {
        return Ok(Vec::new());
    }
    let reach = &Reach { timeout: options.reach.timeout.min(ASK_SECONDS), ..options.reach.clone() };
    let credentials =
        credentials(reach).map_err(|error| Failure { error, may_still_happen: false })?;
    let others = status.members.iter().filter(|it| it.info.node_id != status.node_id);
    let others = others.map(|it| (it.info.node_id, it.info.addr.clone())).collect();
    let limits = (Duration::from_secs(reach.timeout), Duration::from_secs(options.reach.timeout));
    let survey = AdminClient::survey(others, limits, &credentials);
    let own = dial(&options.from, reach).ok().and_then(|mut client| client.position());
    let own = own.unwrap_or_else(|| NodePosition::from(status));
    match survey.objection(&own).filter(|_| own.cluster_id != 0 && !own.has_quorum) {
        Some(objection) => Err(refusal(&objection.message().to_string())),
        None => Ok(survey.silent(&own)),
    }
}

fn refusal(why: &str) -> Failure {
    let error = format!("nothing was changed: {why}. To recover anyway, pass --force");
    Failure { error, may_still_happen: false }
}

fn warning(status: &ClusterStatus, from: &str) -> String {
    let node = status.node_id;
    let gone = status.members.iter().filter(|it| !it.connected && !status.is_set_aside(it));
    let gone: Vec<String> = gone.map(|member| member.info.node_id.to_string()).collect();
    let gone = if gone.is_empty() { "none".to_owned() } else { gone.join(", ") };
    format!(
        "Node {node} at {from} has the state up to log index {}. Nodes it is not connected to: \
         {gone}.\n\
         The cluster will continue from this state in a new epoch. Later transactions that other \
         nodes\n\
         acknowledged will be lost. Nodes of the old epoch lose their state when they rejoin.",
        status.index.0
    )
}

/// Waits for the confirmation on standard input.
fn confirm() -> Result<(), Failure> {
    output::note(&format!("Type {CONFIRMATION} to continue:"));
    let mut line = String::new();
    let read = io::stdin().lock().read_line(&mut line);
    if read.is_ok() && line.trim() == CONFIRMATION {
        return Ok(());
    }
    let error =
        "nothing was changed: the recovery was not confirmed. Pass --yes to skip the prompt"
            .to_owned();
    Err(Failure { error, may_still_happen: false })
}

fn told(recovery: &Recovery) -> String {
    format!(
        "the cluster was formed again: epoch {}, from index {}; new transactions follow \
         index {}\nmay be lost: {}\nnodes of the old epoch: start them again as they are. Each \
         rejoins if it can reach this node, or stops if it was removed, revoked or replaced",
        recovery.epoch, recovery.survivor_index.0, recovery.index.0, recovery.may_be_lost
    )
}

impl From<Recovery> for Done {
    fn from(recovery: Recovery) -> Self {
        Self {
            epoch_counter: recovery.epoch.counter,
            epoch_bits: format!("{:016x}", recovery.epoch.bits),
            index: recovery.index.0,
            survivor_index: recovery.survivor_index.0,
            may_be_lost: recovery.may_be_lost,
        }
    }
}
