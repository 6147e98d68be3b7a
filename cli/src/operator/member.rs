//! `quorate member`: the nodes of a cluster, listed and changed.

use quorate::released_texts::Cause;
use quorate::{AdminAnswer, AdminError, AdminRequest, NodeId};
use serde::Serialize;

use super::status::{members, table};
use super::{Failure, Reach, ask_leader, ask_status, connect, forced, to_json};
use crate::{SUCCESS, output};

/// Options of `quorate member`.
#[derive(clap::Args, Clone, Debug)]
pub(crate) struct MemberOptions {
    /// Address of any node: host:port, [ipv6]:port or unix:/path. Several addresses, separated by
    /// commas, are tried in order
    #[arg(long, value_name = "ADDR", env = "QUORATE_NODE", global = true)]
    pub(crate) node: Option<String>,

    #[command(flatten)]
    pub(crate) reach: Reach,

    /// The subcommand.
    #[command(subcommand)]
    pub(crate) action: MemberAction,
}

/// The subcommands of `quorate member`.
#[derive(clap::Subcommand, Clone, Debug)]
pub(crate) enum MemberAction {
    /// List the nodes
    List,
    /// Add a node. Start it afterwards with the id that is printed
    Add {
        /// The new node's address: host:port, [ipv6]:port or unix:/path
        addr: String,
        /// Its number of votes, which it gets once it has caught up; 0 for none
        #[arg(long, value_name = "RANK", env = "QUORATE_RANK", default_value_t = 1)]
        rank: u32,
    },
    /// Remove a node. The node stops, and its id is never reused
    Remove {
        /// The node's id
        id: u32,
        /// Proceed even if the working nodes would not form a quorum. The change then waits for the
        /// missing nodes
        #[arg(long)]
        force: bool,
    },
    /// Change a node's rank (its number of votes)
    Rank {
        /// The node's id
        id: u32,
        /// The new rank; 0 leaves it without a vote
        new_rank: u32,
        /// Proceed even if the working nodes would not form a quorum. The change then waits for the
        /// missing nodes
        #[arg(long)]
        force: bool,
    },
    /// Record a node's new address, which it uses now or from its next start
    Address {
        /// The node's id
        id: u32,
        /// The node's new address
        addr: String,
    },
    /// Make a node the leader
    Transfer {
        /// The node's id
        id: u32,
    },
    /// Reset the cluster's time to the nodes' clocks, after those clocks were ahead
    ResetClock,
}

/// The JSON object of a change, which `--help` describes.
#[derive(Debug, Serialize)]
struct Done {
    done: &'static str,
    node: u32,
    index: Option<u64>,
}

/// Runs `quorate member`.
pub(crate) fn member(options: &MemberOptions) -> u8 {
    let json = options.reach.json;
    match run(options) {
        Ok(text) => {
            output::line(&text);
            SUCCESS
        }
        Err(failure) => failure.show(json),
    }
}

fn run(options: &MemberOptions) -> Result<String, Failure> {
    let addr = options.node.as_deref().expect("checked with the arguments");
    let mut client = connect(addr, &options.reach)?;
    let json = options.reach.json;
    let Some((request, node)) = request(&options.action) else {
        let status = ask_status(&mut client)?;
        return Ok(if json { to_json(&members(&status)) } else { table(&status) });
    };
    let (node, index) = match ask_leader(&mut client, &request, &options.reach)? {
        AdminAnswer::Changed { index, node } => (node.0, Some(index.0)),
        AdminAnswer::Transferred => (node, None),
        // A script may repeat its command.
        AdminAnswer::Refused(AdminError::Invalid { what })
            if Cause::of(&what) == Cause::Unchanged =>
        {
            (node, None)
        }
        AdminAnswer::Refused(error) => return Err(Failure::refused(&error)),
        other => return Err(Failure::unexpected(&other)),
    };
    let done = done(&options.action);
    Ok(if json { to_json(&Done { done, node, index }) } else { told(&options.action, node) })
}

/// The request and the node that it concerns, if known; `None` for `list`.
fn request(action: &MemberAction) -> Option<(AdminRequest, u32)> {
    Some(match action.clone() {
        MemberAction::List => return None,
        // Its id comes with the answer.
        MemberAction::Add { addr, rank } => (AdminRequest::AddNode { addr, rank }, u32::MAX),
        MemberAction::Remove { id, force } => {
            (forced(AdminRequest::RemoveNode { node: NodeId(id) }, force), id)
        }
        MemberAction::Rank { id, new_rank, force } => {
            (forced(AdminRequest::SetRank { node: NodeId(id), rank: new_rank }, force), id)
        }
        MemberAction::Address { id, addr } => {
            (AdminRequest::SetAddress { node: NodeId(id), addr }, id)
        }
        MemberAction::Transfer { id } => (AdminRequest::TransferLeadership { to: NodeId(id) }, id),
        MemberAction::ResetClock => (AdminRequest::ResetClock, u32::MAX),
    })
}

fn done(action: &MemberAction) -> &'static str {
    match action {
        MemberAction::List => "listed",
        MemberAction::Add { .. } => "added",
        MemberAction::Remove { .. } => "removed",
        MemberAction::Rank { .. } => "rank",
        MemberAction::Address { .. } => "address",
        MemberAction::Transfer { .. } => "leads",
        MemberAction::ResetClock => "clock",
    }
}

/// The message that describes the new state and the next step.
fn told(action: &MemberAction, node: u32) -> String {
    match action {
        MemberAction::List => String::new(),
        MemberAction::Add { addr, rank } => format!(
            "node {node} is added; open it with node_id {node} and {addr} in place {node} of its \
             list, and it gets its rank, {rank}, when it has caught up"
        ),
        MemberAction::Remove { .. } => {
            format!("node {node} is removed; if its process still runs, it ends or can be stopped")
        }
        MemberAction::Rank { new_rank, .. } => {
            format!("node {node} has rank {new_rank}, or gets it as soon as it has caught up")
        }
        MemberAction::Address { addr, .. } => format!(
            "node {node} is looked for at {addr} from now on; if it does not listen there yet, \
             start it with that address in its list of nodes"
        ),
        MemberAction::Transfer { .. } => format!("node {node} leads"),
        MemberAction::ResetClock => {
            "the cluster's time follows the nodes' clocks again; records and \
             znodes that were stamped with the later time expire that much later"
                .to_owned()
        }
    }
}
