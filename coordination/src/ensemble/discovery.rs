//! The questions by which a server without data finds its node, or gets a new one.
//!
//! Each running server tells its status. The ensemble's [`DynamicConfig`], which has the node of
//! each server id, is read as a guest. Addresses decide only where that knows no node.

use std::net::UdpSocket;
use std::thread;
use std::time::Duration;

use quorate::forks::Thread;
use quorate::{
    AdminAnswer, AdminClient, AdminError, AdminRequest, ClusterStatus, Database, DatabaseParams,
    GuestOptions, Phase, printable,
};

use super::EnsembleOptions;
use super::config::{CLASS, DynamicConfig};
use super::identity::Identity;
use super::servers::{Endpoint, ServerId};

const ASK_LIMIT: Duration = Duration::from_secs(2);

/// Room for the copy of one record.
const GUEST_BYTES: u64 = 64 << 20;

/// The answers of the other listed servers.
#[derive(Default)]
pub struct Discovery {
    answers: Vec<(ServerId, ClusterStatus)>,
    pub(super) troubles: Vec<String>,
    /// The address for a new node, if the ensemble has none for this server.
    wanted: Option<Endpoint>,
    /// Whether the ensemble does not list this server, so that `wanted` may be wrong.
    is_guess: bool,
}

impl Discovery {
    pub fn take(ensemble: &EnsembleOptions) -> Self {
        let mut discovery = Self::default();
        thread::scope(|scope| {
            let others = ensemble.servers.0.keys().copied().filter(|id| *id != ensemble.myid);
            let status = move |id| (id, ask(ensemble, id, &AdminRequest::Status));
            let start =
                |id| (id, Thread::named("quorate-ask").spawn_scoped(scope, move || status(id)));
            let questions: Vec<_> = others.map(start).collect();
            let answers = questions.into_iter().flat_map(|(id, question)| match question {
                Ok(thread) => thread.join(),
                Err(_) => Ok(status(id)), // without threads, one after another
            });
            for (id, answer) in answers {
                match answer {
                    Ok(AdminAnswer::Status(status)) => discovery.answers.push((id, *status)),
                    other => discovery.troubles.extend(trouble(id, other)),
                }
            }
        });
        discovery
    }

    /// The best informed server of an existing cluster.
    fn member(&self) -> Option<&(ServerId, ClusterStatus)> {
        let members = self.answers.iter().filter(|(_, status)| status.phase == Phase::Member);
        members.max_by_key(|(_, it)| (it.quorum, it.leader == Some(it.node_id), it.index))
    }

    /// True if a cluster exists whose nodes are not those of `identity`.
    pub fn contradicts(&self, identity: &Identity) -> bool {
        self.member().is_some_and(|(_, status)| {
            let own = status.members.iter().find(|member| member.info.node_id.0 == identity.node);
            status.ready && !own.is_some_and(|own| own.connected)
        })
    }

    pub(super) fn has_ensemble(&self) -> bool {
        self.member().is_some()
    }

    pub(super) fn identity(&mut self, ensemble: &EnsembleOptions) -> Option<Identity> {
        let Some((id, status)) = self.member().cloned() else { return self.founder(ensemble) };
        let asked = &ensemble.servers.0[&id].peer;
        let config = read_config(ensemble, asked).map(|config| config.of_cluster(&status));
        let mut identity = Identity::from_status(ensemble.myid, &status, DynamicConfig::default());
        let known = config.iter().flat_map(|config| config.nodes.clone());
        let answered = self.answers.iter().map(|(id, it)| (*id, it.node_id.0));
        identity.config.nodes = known.chain(answered).collect();
        identity.config.nodes.retain(|id, _| *id != ensemble.myid);
        match place(ensemble, &identity, &status, config.as_ref(), asked) {
            Place::Node(node) => return Some(Identity { node, ..identity }),
            Place::New(address) => self.wanted = Some(address),
            Place::Guess(address) => (self.wanted, self.is_guess) = (Some(address), true),
            Place::Later(why) => self.troubles.extend(trouble(id, Err(why))),
        }
        None
    }

    fn founder(&self, ensemble: &EnsembleOptions) -> Option<Identity> {
        let mut identity = Identity::from_files(ensemble)?;
        // If no server answers, a guessed node id could belong to another server. Node 0 dials no
        // other node, so it can begin without that risk.
        if identity.node != 0 {
            let (_, other) = self.answers.first()?;
            let own = other.members.iter().find(|it| it.info.node_id.0 == identity.node);
            if let Some((known, own)) = identity.nodes.get_mut(&identity.node).zip(own) {
                known.0.clone_from(&own.info.addr);
            }
        }
        Some(identity)
    }

    /// Asks an existing cluster for a node. The next round of discovery finds it.
    pub(super) fn apply(&mut self, ensemble: &EnsembleOptions) {
        let (Some((id, _)), Some(address)) = (self.member(), &self.wanted) else { return };
        let add = |address: &Endpoint| {
            ask(ensemble, *id, &AdminRequest::AddNode { addr: address.to_string(), rank: 0 })
        };
        let mut answer = add(address);
        // Containers on different machines often have the same private address.
        let is_taken = matches!(answer, Ok(AdminAnswer::Refused(AdminError::AddressTaken { .. })));
        if is_taken && ensemble.may_be_private() && self.is_guess {
            answer = add(&placeholder(ensemble));
        }
        self.troubles.extend(trouble(*id, answer));
    }
}

/// The place of a server without data in a running cluster.
enum Place {
    Node(u32),
    /// It needs a new node, at this address.
    New(Endpoint),
    /// The same, with an address that holds until the ensemble lists the server.
    Guess(Endpoint),
    /// It has to ask again, for this reason.
    Later(String),
}

/// `others` has the nodes of the other servers. `config` is missing if it could not be read.
fn place(
    ensemble: &EnsembleOptions,
    others: &Identity,
    status: &ClusterStatus,
    config: Result<&DynamicConfig, &String>,
    asked: &Endpoint,
) -> Place {
    let (myid, own) = (ensemble.myid, &ensemble.own().peer);
    let is_free = |node: &u32| !others.config.nodes.values().any(|taken| taken == node);
    let node_at = |address: &Endpoint| {
        let mut free = others.nodes.iter().filter(|(node, _)| is_free(node));
        free.find(|(_, it)| it.0 == address.to_string()).map(|(node, _)| Place::Node(*node))
    };
    if let Some(place) = node_at(own).filter(|_| !own.is_wildcard()) {
        return place;
    }
    let may_be_private = ensemble.may_be_private();
    let by_order = Identity::from_files(ensemble).map(|founder| founder.node);
    let by_order = by_order.filter(|node| others.nodes.contains_key(node) && is_free(node));
    let config = match (config, by_order) {
        (Ok(config), _) if !config.nodes.is_empty() => config,
        // The ensemble has just been founded.
        (Ok(_), Some(node)) => return Place::Node(node),
        (Ok(_), None) => return Place::Later("it has not stored its list of servers yet".into()),
        (Err(_), _) if !may_be_private => return Place::New(own.clone()),
        (Err(why), _) => return Place::Later(why.clone()),
    };
    if let Some(member) = config.member(myid, status).filter(|it| is_free(&it.info.node_id.0)) {
        // A server that the others found at the address of its own line has moved with that line.
        let former = config.own_addresses.get(&myid);
        let was_public = former.map_or(!may_be_private, |it| it.to_string() == member.info.addr);
        if was_public && !own.is_wildcard() {
            return Place::New(own.clone());
        }
        if member.connected {
            let at = &member.info.addr;
            return Place::Later(format!("it is connected to another server.{myid}, at {at}"));
        }
        return Place::Node(member.info.node_id.0);
    }
    let listed = config.servers.0.get(&myid).map(|it| &it.peer).filter(|it| !it.is_wildcard());
    // Until the ensemble lists this server, a guess will do: the newest node dials all others.
    let guess =
        if own.is_wildcard() { address_towards(asked, own.port) } else { Some(own.clone()) };
    let placeholder = placeholder(ensemble);
    let added = listed.into_iter().chain(&guess).chain([&placeholder]).find_map(node_at);
    added.or(listed.cloned().map(Place::New)).unwrap_or(Place::Guess(guess.unwrap_or(placeholder)))
}

/// An address that no other server has, and that never resolves.
fn placeholder(ensemble: &EnsembleOptions) -> Endpoint {
    Endpoint::new(&format!("server-{}.invalid", ensemble.myid), ensemble.own().peer.port)
}

/// The address from which this machine reaches `other`. No packet is sent.
fn address_towards(other: &Endpoint, port: u16) -> Option<Endpoint> {
    ["0.0.0.0:0", "[::]:0"].into_iter().find_map(|any| {
        let socket = UdpSocket::bind(any).ok()?;
        socket.connect(other.to_string()).ok()?;
        Some(Endpoint::new(&socket.local_addr().ok()?.ip().to_string(), port))
    })
}

fn read_config(ensemble: &EnsembleOptions, at: &Endpoint) -> Result<DynamicConfig, String> {
    let options = GuestOptions::default()
        .with_credentials(ensemble.credentials.clone())
        .with_classes([CLASS])
        .with_addresses::<String>([])
        .with_read_only(true)
        .with_timeout(ASK_LIMIT)
        .with_database(DatabaseParams::default().with_segment_size_bytes(GUEST_BYTES));
    let copy = Database::visit(&at.to_string(), options).map_err(|error| error.to_string())?;
    DynamicConfig::stored_in(&copy).map_err(|error| error.to_string())
}

fn ask(
    ensemble: &EnsembleOptions,
    id: ServerId,
    request: &AdminRequest,
) -> Result<AdminAnswer, String> {
    let address = ensemble.servers.0[&id].peer.to_string();
    let client = AdminClient::connect_as(&address, ASK_LIMIT, &ensemble.credentials);
    client.and_then(|mut client| client.request(request)).map_err(|error| error.to_string())
}

fn trouble(id: ServerId, answer: Result<AdminAnswer, String>) -> Option<String> {
    let reason = match answer {
        Ok(AdminAnswer::Refused(error)) => error.to_string(),
        Ok(_) => return None,
        Err(reason) => reason,
    };
    Some(format!("server.{id} ({})", printable(&reason)))
}
