//! Finds a node's id and its list of nodes. Nothing here changes anything.
//!
//! ```text
//!   the list     the folder's, else that of a running cluster, else that of the settings
//!   the id       the folder's, else node_id, else the only certificate's,
//!                else the entry of the list that leads to this machine
//! ```
//!
//! Two nodes under one id must never run, so sources that disagree are refused. A machine is
//! compared by its address and never by its position in the settings: after a removal, operators
//! shorten that list, and the ids stay.

use std::fmt;

use crate::credentials::certified_ids;
use crate::error::Error;
use crate::identity::{self, Identity, Member};
use crate::machine::{Machine, host_and_port, is_wildcard};
use crate::settings::keys::{FOLDER, JOIN, LISTEN, NODE_ID, NODES, TLS};
use crate::settings::{DEFAULT_ADDRESS, Settings};

/// Where a node's id comes from.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Source {
    Folder,
    Key,
    Certificate,
    Machine,
    Alone,
}

impl Source {
    /// The words after "this is node 1" in a message. `Display` has those of `serve --check`.
    pub(crate) fn basis(self) -> &'static str {
        match self {
            Source::Folder => "according to its data directory",
            Source::Key => "according to node_id",
            Source::Certificate => "according to its certificate",
            Source::Machine => "according to its address",
            Source::Alone => "by default",
        }
    }
}

impl fmt::Display for Source {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Source::Folder => "by its folder",
            Source::Key => "by node_id",
            Source::Certificate => "by its certificate",
            Source::Machine => "by its address",
            Source::Alone => "as the only one",
        })
    }
}

/// What an address has in common with this node's, from least to most.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Nearness {
    Elsewhere,
    Machine,
    MachineAndPort,
    Same,
}

/// All that is known without the network.
#[derive(Debug)]
pub(crate) struct Evidence<'s> {
    settings: &'s Settings,
    machine: Machine,
    pub(crate) saved: Option<Identity>,
    certified: Vec<u32>,
    /// The id, unless the list has to tell.
    pub(crate) fixed: Option<(u32, Source)>,
}

impl<'s> Evidence<'s> {
    pub(crate) fn gather(settings: &'s Settings, machine: Machine) -> Result<Self, Error> {
        expect_own_kind_of_folder(settings)?;
        let folder = settings.own_folder();
        let saved = Identity::load(&folder).map_err(|error| {
            let file = folder.join(identity::FILE);
            settings.refuse(FOLDER.name, format!("{}: {error}", file.display()))
        })?;
        let certified = certified_ids(settings)?;
        let claims = [
            saved.as_ref().map(|saved| (saved.node_id, Source::Folder)),
            settings.node_id().map(|id| (id, Source::Key)),
            certified.first().filter(|_| certified.len() == 1).map(|id| (*id, Source::Certificate)),
        ];
        let mut claims = claims.into_iter().flatten();
        let fixed = claims.next();
        if let Some((id, source)) = fixed
            && let Some((other, by)) = claims.find(|(other, _)| *other != id)
        {
            let key = if by == Source::Key { NODE_ID } else { TLS };
            let (source, by) = (source.basis(), by.basis());
            let why = format!(
                "this is node {id} {source}, but node {other} {by}. Give each node its own data \
                 directory and certificate"
            );
            return Err(settings.refuse(key.name, why));
        }
        Ok(Self { settings, machine, saved, certified, fixed })
    }

    /// The id of a certificate that this node can show before it knows its own id.
    pub(crate) fn any_certificate(&self) -> Option<u32> {
        self.fixed.map(|(id, _)| id).or(self.certified.last().copied())
    }

    /// The place that the folder has, with the addresses that the operator has changed since.
    pub(crate) fn in_folder(&self) -> Result<Option<Identity>, Error> {
        let Some(saved) = &self.saved else { return Ok(None) };
        let listed = self.settings.nodes();
        let is_known = |address: &str| saved.nodes.iter().any(|it| it.address == address);
        let is_news =
            |address: &&str| !is_known(address) && !saved.given.iter().any(|it| it == address);
        let mut nodes = saved.nodes.clone();
        for member in &mut nodes {
            let own = self.settings.own_address().filter(|_| member.id == saved.node_id);
            let has_moved = listed.len() == saved.listed && !listed.contains(&member.address);
            let at = saved.given.iter().position(|it| *it == member.address);
            let moved = listed.get(at.unwrap_or(member.id as usize)).filter(|_| has_moved);
            if let Some(address) = own.or(moved.map(String::as_str)).filter(is_news) {
                member.address = address.to_owned();
            }
        }
        let address_in = |nodes: &[Member]| {
            nodes.iter().find(|it| it.id == saved.node_id).map(|it| it.address.clone())
        };
        // A swap looks like a list in another order, except that this node is at its new address.
        if let Some(in_order) = saved.in_order_of(&listed)
            && let Some((old, new)) = address_in(&nodes).zip(address_in(&in_order))
            && old != new
            && self.nearness(&new) > self.nearness(&old)
        {
            nodes = in_order;
        }
        self.at(saved.node_id, Source::Folder, nodes).map(Some)
    }

    /// How well an address fits this node. May ask a name server.
    fn nearness(&self, address: &str) -> Nearness {
        let listen = self.settings.text(LISTEN);
        if let Some(own) = self.settings.own_address() {
            let is_own = address.eq_ignore_ascii_case(own);
            return if is_own { Nearness::Same } else { Nearness::Elsewhere };
        }
        if listen == Some(address) {
            return Nearness::Same;
        }
        if !self.machine.is_named_in(address) && !self.machine.is_found_at(address) {
            return Nearness::Elsewhere;
        }
        let port = |address| host_and_port(address).map(|(_, port)| port);
        let has_port = listen.is_some_and(|listen| port(listen) == port(address));
        if has_port { Nearness::MachineAndPort } else { Nearness::Machine }
    }

    /// This node's place among these nodes, if they have one for it. The nodes of `taken` run
    /// elsewhere. May ask a name server.
    pub(crate) fn among(
        &self,
        nodes: Vec<Member>,
        taken: &[u32],
    ) -> Result<Option<(Identity, Source)>, Error> {
        let found = match self.fixed {
            Some(fixed) => Some(fixed).filter(|(id, _)| nodes.iter().any(|it| it.id == *id)),
            None => {
                let free = nodes.iter().filter(|member| !taken.contains(&member.id));
                self.find(free.collect())?.map(|id| (id, Source::Machine))
            }
        };
        found.map(|(id, source)| Ok((self.at(id, source, nodes)?, source))).transpose()
    }

    /// The place in the list of the settings; without a list, that of a single node.
    pub(crate) fn in_settings(&self) -> Result<Option<(Identity, Source)>, Error> {
        let listed = self.settings.nodes();
        if !listed.is_empty() {
            return self.among(Member::of_list(&listed), &[]);
        }
        let (id, source) = self.fixed.unwrap_or((0, Source::Alone));
        if id != 0 {
            let why = format!(
                "this is node {id} {}, but no other node is listed. Set nodes or {}",
                source.basis(),
                JOIN.name
            );
            return Err(self.settings.refuse(NODES.name, why));
        }
        let address = match (self.settings.own_address(), self.settings.text(LISTEN)) {
            (None, Some(all)) if is_wildcard(all) => {
                format!("{}:{}", self.machine.name, host_and_port(all).map_or(0, |(_, port)| port))
            }
            (own, _) => own.unwrap_or(DEFAULT_ADDRESS).to_owned(),
        };
        Ok(Some((self.at(0, source, Member::of_list(&[address]))?, source)))
    }

    /// The address under which this node would be added to a cluster.
    pub(crate) fn own_address(&self) -> Result<Option<String>, Error> {
        if let Some(own) = self.settings.own_address() {
            return Ok(Some(own.to_owned()));
        }
        let listed = Member::of_list(&self.settings.nodes());
        let id = self.find(listed.iter().collect())?;
        Ok(listed.into_iter().find(|it| Some(it.id) == id).map(|it| it.address))
    }

    /// Why [`Evidence::among`] found no place.
    pub(crate) fn not_listed(&self) -> String {
        match (self.fixed, self.settings.own_address()) {
            (Some((id, source)), _) => {
                format!("this is node {id} {}, but the node list has no such id", source.basis())
            }
            (None, Some(address)) => {
                format!("this node's address, {address}, is not in the node list")
            }
            (None, None) => {
                format!(
                    "no address in the node list belongs to this machine, {}",
                    self.machine.name
                )
            }
        }
    }

    /// The one of these nodes that is on this machine.
    fn find(&self, mut nodes: Vec<&Member>) -> Result<Option<u32>, Error> {
        if let Some(own) = self.settings.own_address() {
            let same = nodes.iter().find(|member| member.address.eq_ignore_ascii_case(own));
            return Ok(same.map(|member| member.id));
        }
        let listen = self.settings.text(LISTEN);
        if let Some(same) = nodes.iter().find(|member| Some(&*member.address) == listen) {
            return Ok(Some(same.id));
        }
        if nodes.iter().any(|member| self.machine.is_named_in(&member.address)) {
            nodes.retain(|member| self.machine.is_named_in(&member.address));
        } else {
            nodes.retain(|member| self.machine.is_found_at(&member.address));
        }
        let port = |address| host_and_port(address).map(|(_, port)| port);
        if nodes.len() > 1 && listen.is_some() {
            nodes.retain(|member| port(&member.address) == listen.and_then(port));
        }
        let [first, second, ..] = nodes[..] else { return Ok(nodes.first().map(|it| it.id)) };
        let why = format!(
            "both {} and {} are on this machine. Set node_id to choose one",
            first.address, second.address
        );
        Err(self.settings.refuse(NODE_ID.name, why))
    }

    /// The place of node `id`, unless its machine or its certificates say otherwise.
    fn at(&self, id: u32, source: Source, nodes: Vec<Member>) -> Result<Identity, Error> {
        let mut given = self.settings.nodes();
        let listed = given.len();
        given.extend(self.settings.own_address().map(str::to_owned));
        let identity = Identity { node_id: id, nodes, given, listed };
        let own = identity.address();
        let is_here = |member: &&Member| match self.settings.own_address() {
            Some(address) => member.address.eq_ignore_ascii_case(address),
            None => self.machine.is_named_in(&member.address),
        };
        let here: Vec<_> = identity.nodes.iter().filter(is_here).collect();
        let is_vouched_for =
            || self.settings.own_address().is_none() && self.machine.is_found_at(own);
        if let Some(other) = here.first()
            && here.iter().all(|member| member.id != id)
            && !is_vouched_for()
        {
            let key = match source {
                Source::Folder => FOLDER,
                Source::Certificate => TLS,
                _ => NODE_ID,
            };
            let why = format!(
                "this is node {id} ({own}) {}, but node {} ({}) {}. Give each machine its own data \
                 directory, certificate and id",
                source.basis(),
                other.id,
                other.address,
                Source::Machine.basis()
            );
            return Err(self.settings.refuse(key.name, why));
        }
        if self.settings.has(TLS) && !self.certified.contains(&id) {
            let why = format!(
                "this is node {id} {}, but the directory has no node-{id}.pem",
                source.basis()
            );
            return Err(self.settings.refuse(TLS.name, why));
        }
        Ok(identity)
    }
}

/// A single node and a try share the default folder. Neither may begin anew beside the other.
fn expect_own_kind_of_folder(settings: &Settings) -> Result<(), Error> {
    let folder = settings.folder();
    let has_node = |id: &u32| folder.join(format!("node-{id}")).join(identity::FILE).exists();
    let tried = (0..).take_while(has_node).count() as u32;
    let (held, remedy) = match settings.count() {
        Some(_) if folder.join(identity::FILE).exists() => {
            ("one node".to_owned(), "Omit --nodes".to_owned())
        }
        count if tried > 1 && count.is_none_or(|count| count < tried) => {
            (format!("{tried} nodes"), format!("Pass --nodes {tried}"))
        }
        _ => return Ok(()),
    };
    let why = format!(
        "{} has the data of {held}. {remedy}, or use another data directory",
        folder.display()
    );
    Err(settings.refuse(FOLDER.name, why))
}
