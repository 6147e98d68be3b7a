//! Operators: during the faults they add and remove nodes, change ranks and addresses, and choose
//! leaders. The results are checked against the answers that they got.
//!
//! * Every request is answered once, unless its process is gone.
//! * After `Changed` the member list of the node that answered holds the change.
//! * At equal log index all nodes hold the same member list.
//! * Every entry of any member list was requested, and not refused.
//! * A request that would take the quorum while a node is down is refused, and changes nothing.
//! * At the end the configuration matches the member list.

use std::collections::{BTreeMap, BTreeSet};

use quorate_consensus::NodeId;
use quorate_engine::{CommitPath, Index, TransactionId};
use quorate_kit::Random;
use quorate_replica::admin::{AdminAnswer, AdminError, AdminRequest};
use quorate_replica::replica::{Input, MemberList, MemberStatus, Phase};

use crate::judging::Place;
use crate::node::Process;
use crate::ranks::rank_of;
use crate::world::{Event, World};

/// How many nodes operators add at most.
pub(crate) const ADDED_MAX: usize = 3;

/// How long a change may still take effect after its outcome became unknown, ms.
const AFTERLIFE_MS: u64 = 5_000;

/// How long it may take until all have noticed a crash, or until a mistake is refused, ms.
const MISTAKE_MS: u64 = 20_000;

/// A node in the list with which a process is started.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Listed {
    pub(crate) addr: String,
    pub(crate) rank: u32,
}

/// The outcome of a request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Fate {
    Open,
    Done,
    /// Nothing was changed.
    Refused,
    /// It may have been done, or be done yet.
    Unknown,
}

#[derive(Debug)]
struct Asked {
    /// The process: its slot, and its life there.
    who: (usize, u64),
    request: AdminRequest,
    fate: Fate,
    /// When it was asked, or got its outcome.
    at: u64,
}

impl Asked {
    fn about(&self) -> Option<NodeId> {
        match self.request {
            AdminRequest::RemoveNode { node }
            | AdminRequest::SetRank { node, .. }
            | AdminRequest::SetAddress { node, .. } => Some(node),
            _ => None,
        }
    }
}

/// All requests of operators in a run, and their answers.
pub(crate) struct Operators {
    /// How many nodes there were at first.
    first: usize,
    /// The node list with which operators start processes.
    list: Vec<Listed>,
    removed: BTreeSet<usize>,
    /// Nodes that ended as removed. One may be the first that applies its removal.
    left: BTreeSet<usize>,
    /// Removed nodes that were started all the same, once.
    revived: BTreeSet<usize>,
    /// By token.
    asked: BTreeMap<u64, Asked>,
    unsettled: BTreeSet<TransactionId>,
    /// All member lists that ever existed, and which of them was in force at a log index.
    member_lists: Vec<MemberList>,
    at: BTreeMap<(Index, u64), usize>,
    /// Removed nodes that were still running at the last sweep.
    unheard: Vec<usize>,
}

impl Operators {
    pub(crate) fn new(ranks: &[u32]) -> Self {
        let listed = |(node, rank): (usize, &u32)| Listed { addr: first_addr(node), rank: *rank };
        Self {
            first: ranks.len(),
            list: ranks.iter().enumerate().map(listed).collect(),
            removed: BTreeSet::new(),
            left: BTreeSet::new(),
            revived: BTreeSet::new(),
            asked: BTreeMap::new(),
            unsettled: BTreeSet::new(),
            member_lists: Vec::new(),
            at: BTreeMap::new(),
            unheard: Vec::new(),
        }
    }

    /// The node list with which a process is started now.
    pub(crate) fn list(&self) -> &[Listed] {
        &self.list
    }

    /// Whether a node is to be there.
    pub(crate) fn lists(&self, node: usize) -> bool {
        node < self.list.len() && !self.removed.contains(&node)
    }

    /// Whether a process of the node may be started. A removed node may be started once, as by an
    /// operator unaware of the removal; the process then learns of it.
    pub(crate) fn may_start(&mut self, node: usize) -> bool {
        self.lists(node) || self.revived.insert(node)
    }

    /// The ranks of changes that may be under way.
    pub(crate) fn ranks_asked(&self, now: u64) -> Vec<(NodeId, u32)> {
        let may_come = |asked: &&Asked| match asked.fate {
            Fate::Open => true,
            Fate::Unknown => now < asked.at + AFTERLIFE_MS,
            Fate::Done | Fate::Refused => false,
        };
        self.asked.values().filter(may_come).filter_map(|asked| rank_of(&asked.request)).collect()
    }

    fn listed(&self) -> Vec<usize> {
        (0..self.list.len()).filter(|node| self.lists(*node)).collect()
    }

    /// A request's id is settled. False if the id belongs to no operator.
    pub(crate) fn settled(&mut self, id: TransactionId) -> bool {
        self.unsettled.remove(&id)
    }

    pub(crate) fn has_unsettled(&self, origin: u128) -> bool {
        self.unsettled.iter().any(|id| id.origin == origin)
    }

    /// A process is gone: its open requests will never be answered.
    pub(crate) fn crashed(&mut self, who: (usize, u64), now: u64) {
        let open = |asked: &&mut Asked| asked.who == who && asked.fate == Fate::Open;
        self.asked
            .values_mut()
            .filter(open)
            .for_each(|asked| (asked.fate, asked.at) = (Fate::Unknown, now));
    }

    /// The cluster was formed again. A request that was refused earlier may be in the survivor's
    /// log.
    pub(crate) fn recovered(&mut self) {
        let refused = self.asked.values_mut().filter(|asked| asked.fate == Fate::Refused);
        refused.for_each(|asked| asked.fate = Fate::Unknown);
    }

    fn is_any_open(&self) -> bool {
        self.asked.values().any(|asked| asked.fate == Fate::Open)
    }

    /// How many nodes may have been added.
    fn adds(&self) -> usize {
        let add = |asked: &&Asked| matches!(asked.request, AdminRequest::AddNode { .. });
        self.asked.values().filter(add).filter(|asked| asked.fate != Fate::Refused).count()
    }

    /// Whether anything else that may have happened is about the node.
    fn is_contested(&self, token: u64, node: NodeId) -> bool {
        let other = |(other, asked): (&u64, &Asked)| {
            *other != token && asked.fate != Fate::Refused && asked.about() == Some(node)
        };
        self.asked.iter().any(other)
    }

    /// A node holds this member list at this log index. Returns the nodes that are new in it.
    /// `epoch`: the epoch's random bits.
    fn saw(
        &mut self,
        (index, epoch): (Index, u64),
        member_list: &MemberList,
    ) -> Result<Vec<usize>, String> {
        if let Some(known) = self.at.get(&(index, epoch)).map(|at| &self.member_lists[*at]) {
            let same = known == member_list;
            let differ = || format!("at {index:?} two member lists: {known:?} and {member_list:?}");
            return if same { Ok(Vec::new()) } else { Err(differ()) };
        }
        let place = self.member_lists.iter().rposition(|known| known == member_list);
        let place = place.unwrap_or_else(|| {
            self.member_lists.push(member_list.clone());
            self.member_lists.len() - 1
        });
        self.at.insert((index, epoch), place);
        let count = member_list.next_id().0 as usize;
        let new: Vec<usize> = (self.list.len()..count).collect();
        for node in &new {
            let known = member_list.get(NodeId(*node as u32));
            let gone = Listed { addr: format!("gone{node}:7000"), rank: 1 };
            let listed = |node: &quorate_replica::replica::MemberListNode| Listed {
                addr: node.addr.clone(),
                rank: node.rank,
            };
            self.list.push(known.map_or(gone, listed));
        }
        let removed = (0..count).filter(|node| member_list.is_removed(NodeId(*node as u32)));
        self.removed.extend(removed);
        Ok(new)
    }

    /// Checks all member lists that ever existed against the requests.
    ///
    /// # Errors
    /// A member list has a change that was not requested, or was refused; or a node ended as
    /// removed and was not.
    pub(crate) fn explain(&self) -> Result<(), String> {
        let epochs: BTreeSet<u64> = self.at.keys().map(|(_, epoch)| *epoch).collect();
        let is_one_life = epochs.len() <= 1; // a recovery can lose a removal that one node applied
        if let Some(node) = self.left.difference(&self.removed).next().filter(|_| is_one_life) {
            return Err(format!("{node} ended as removed, and is listed"));
        }
        for member_list in &self.member_lists {
            for id in (0..member_list.next_id().0).map(NodeId) {
                self.explain_node(member_list, id)
                    .map_err(|what| format!("{what} in {member_list:?}"))?;
            }
        }
        Ok(())
    }

    fn explain_node(&self, member_list: &MemberList, id: NodeId) -> Result<(), String> {
        let requests = self.asked.values().filter(|asked| asked.fate != Fate::Refused);
        let mut requests = requests.map(|asked| &asked.request);
        let Some(node) = member_list.get(id) else {
            let asked = requests.any(|r| *r == AdminRequest::RemoveNode { node: id });
            return if asked { Ok(()) } else { Err(format!("node {id} is removed, unasked")) };
        };
        let first = (id.0 as usize) < self.first;
        let original = first.then(|| &self.list[id.0 as usize]);
        let (mut rank, mut addr) = (false, false);
        rank |= original.is_some_and(|original| original.rank == node.rank);
        addr |= original.is_some_and(|original| original.addr == node.addr);
        for request in requests {
            match request {
                AdminRequest::AddNode { addr: added, rank: wanted } if !first => {
                    addr |= *added == node.addr;
                    rank |= *wanted == node.rank;
                }
                AdminRequest::SetRank { node, rank: wanted } if *node == id => {
                    rank |= member_list.rank(id) == Some(*wanted);
                }
                AdminRequest::SetAddress { node: about, addr: wanted } if *about == id => {
                    addr |= *wanted == node.addr;
                }
                _ => {}
            }
        }
        match (rank, addr) {
            (true, true) => Ok(()),
            _ => Err(format!("node {id} has a rank or address that nobody asked for")),
        }
    }
}

fn first_addr(node: usize) -> String {
    format!("node{node}:7000")
}

impl World {
    /// An operator asks some node for something.
    pub(crate) fn operate(&mut self) -> Result<(), String> {
        let able = |slot: &usize| {
            let process = self.nodes[*slot].as_ref();
            process.is_some_and(|process| !process.ended && process.paused_until <= self.now)
        };
        let living: Vec<usize> = (0..self.nodes.len()).filter(able).collect();
        if living.is_empty() || !self.formed {
            return Ok(());
        }
        let slot = *self.rng.pick(&living);
        match self.choose_request() {
            // Forced changes can wait in the member list, which checked ones rarely do.
            Some(request) => {
                let is_forced = rank_of(&request).is_some() && self.operators.asked.len() % 2 == 1;
                self.ask_as(slot, request, is_forced)
            }
            None => Ok(()),
        }
    }

    pub(crate) fn ask(&mut self, slot: usize, request: AdminRequest) -> Result<(), String> {
        self.ask_as(slot, request, false)
    }

    pub(crate) fn ask_as(
        &mut self,
        slot: usize,
        request: AdminRequest,
        is_forced: bool,
    ) -> Result<(), String> {
        let random = self.rng.bits();
        let Some(process) = &self.nodes[slot] else { return Ok(()) };
        let (id, low_water) = process.path.next_id();
        let token = self.operators.asked.len() as u64;
        self.note(|| format!("operator {token} asks {slot} for {request:?}"));
        let who = (slot, self.lives[slot]);
        let asked = Asked { who, request: request.clone(), fate: Fate::Open, at: self.now };
        self.operators.asked.insert(token, asked);
        self.operators.unsettled.insert(id);
        let request = if is_forced { AdminRequest::Forced(Box::new(request)) } else { request };
        self.step(slot, Input::Admin { token, request, id, low_water, random })
    }

    /// While the node `down` is down, an operator takes away another one that the quorum needs.
    ///
    /// # Errors
    /// The request was not refused, or changed something.
    pub(crate) fn make_mistake(&mut self, down: usize, rng: &mut Random) -> Result<(), String> {
        let is_noticed = |world: &World| {
            let knows = |process: &Process| {
                let status = process.replica.status();
                let is_seen = |it: &MemberStatus| it.connected && it.node.0 as usize == down;
                status.ready && !status.members.iter().any(is_seen)
            };
            world.nodes.iter().flatten().all(knows) && world.member_list_in_force()
        };
        if self.needed_voters().is_empty() {
            return Ok(());
        }
        self.run_until(self.now + MISTAKE_MS, is_noticed)?;
        let needed = self.needed_voters();
        if needed.is_empty() || !is_noticed(self) {
            return Ok(());
        }
        let living: Vec<usize> =
            (0..self.nodes.len()).filter(|it| self.nodes[*it].is_some()).collect();
        let (victim, asked) = (*rng.pick(&needed), *rng.pick(&living));
        let member_list =
            |world: &World| world.nodes[asked].as_ref()?.replica.member_list().cloned();
        let phase = |world: &World| world.nodes[victim].as_ref().map(|it| it.replica.phase());
        let (before, node) = (member_list(self), NodeId(victim as u32));
        self.note(|| format!("node {victim} is taken away by mistake, while {down} is down"));
        match rng.below(3) {
            0 => self.ask(asked, AdminRequest::RemoveNode { node })?,
            1 => self.ask(asked, AdminRequest::SetRank { node, rank: 0 })?,
            _ => self.step(victim, Input::Detach)?,
        }
        let is_over =
            |world: &World| !world.operators.is_any_open() && phase(world) == Some(Phase::Member);
        self.run_until(self.now + MISTAKE_MS, is_over)?;
        // A request to leave that is still on its way would be granted once `down` is back.
        self.run_until(self.now + 100 + 40 * self.mix.delay_ms, |_| false)?;
        if is_over(self) && member_list(self) == before && self.member_list_in_force() {
            return Ok(());
        }
        Err(format!(
            "taking {victim} away while {down} is down was not refused: {}",
            self.describe()
        ))
    }

    /// The running voters without which the other running ones are no quorum of the rest.
    fn needed_voters(&self) -> Vec<usize> {
        let Some(core) = self.nodes.iter().flatten().find_map(|it| it.replica.core()) else {
            return Vec::new();
        };
        let voters = core.config().current.iter().map(|it| (it.identity.node.0 as usize, it.rank));
        let (running, down): (Vec<_>, Vec<_>) =
            voters.partition(|(slot, _)| self.nodes[*slot].is_some());
        let [here, away] = [&running, &down].map(|it| it.iter().map(|it| it.1).sum::<u32>());
        let is_needed = |(_, rank): &&(usize, u32)| *rank > 0 && away > 0 && here - rank <= away;
        running.iter().filter(is_needed).map(|(slot, _)| *slot).collect()
    }

    /// Chooses a request. In liveness mode the core must stay a quorum by itself.
    fn choose_request(&mut self) -> Option<AdminRequest> {
        let listed = self.operators.listed();
        let anybody = *self.rng.pick(&listed);
        let node = NodeId(anybody as u32);
        let addr = format!("op{}:7000", self.operators.asked.len());
        let rank = self.rng.below(4) as u32;
        let safety = self.mix.core.is_empty();
        // If the majority is lost, the simulation cannot tell which additions and removals survive.
        // Nor can it tell which disks belong to the cluster.
        let may_add = !self.mix.recovers && !self.mix.disks;
        let fewest = if self.pair.is_some() { 1 } else { 2 };
        let request = match self.rng.below(10) {
            0..=2 if safety => AdminRequest::SetRank { node, rank },
            // During a handover a leader refuses a request that it would accept a moment later in
            // the same term. If frames are repeated, the second copy then performs a request that
            // its caller saw refused.
            3..=4 if !self.mix.harsh && (safety || self.in_core(anybody)) => {
                AdminRequest::TransferLeadership { to: node }
            }
            5..=6 if self.operators.adds() < ADDED_MAX && may_add => {
                AdminRequest::AddNode { addr, rank: if safety { rank } else { 0 } }
            }
            7..=8 if safety && may_add && listed.len() > fewest => {
                AdminRequest::RemoveNode { node }
            }
            9 => AdminRequest::SetAddress { node, addr },
            _ => return None,
        };
        let ranks = rank_of(&request).is_some();
        (!ranks || self.has_sure_quorum(None, Some(&request))).then_some(request)
    }

    /// An operator is answered.
    pub(crate) fn admin_answered(
        &mut self,
        slot: usize,
        token: u64,
        answer: &AdminAnswer,
    ) -> Result<(), String> {
        self.note(|| format!("operator {token} hears from {slot}: {answer:?}"));
        let now = self.now;
        let asked = self.operators.asked.get_mut(&token);
        let asked = asked.ok_or(format!("operator {token} never asked"))?;
        if asked.fate != Fate::Open {
            return Err(format!("operator {token} was answered twice, now {answer:?}"));
        }
        asked.at = now;
        asked.fate = match answer {
            // Added, and taken out again since.
            AdminAnswer::Refused(AdminError::UnknownNode { .. })
                if matches!(asked.request, AdminRequest::AddNode { .. }) =>
            {
                Fate::Done
            }
            AdminAnswer::Refused(AdminError::TimedOut { .. } | AdminError::Stopped) => {
                Fate::Unknown
            }
            AdminAnswer::Refused(_) => Fate::Refused,
            _ => Fate::Done,
        };
        let request = asked.request.clone();
        if request == AdminRequest::Recover && self.pair.is_some() {
            return self.overruling_answered(slot, answer);
        }
        if request == AdminRequest::Recover {
            return self.recovery_answered(slot, answer);
        }
        let process = self.nodes[slot].as_ref().ok_or("a dead node answered")?;
        let kept = match (&request, answer) {
            (_, AdminAnswer::Refused(_)) => {
                self.report.operators_refused += 1;
                return Ok(());
            }
            (AdminRequest::TransferLeadership { to }, AdminAnswer::Transferred) => {
                self.report.transfers_done += 1;
                // Its last answer and its end can come of one step.
                let status = process.replica.status();
                status.phase == Phase::Ended || status.leader == Some(*to)
            }
            (request, AdminAnswer::Changed { node, .. }) => {
                let contested = self.operators.is_contested(token, *node);
                self.report.member_list_changes += 1;
                match request {
                    AdminRequest::AddNode { .. } => self.report.nodes_added += 1,
                    AdminRequest::RemoveNode { .. } => self.report.nodes_removed += 1,
                    AdminRequest::SetRank { .. } => self.report.ranks_changed += 1,
                    _ => {}
                }
                // A node that hears of its own removal ends with the answer.
                let member_list = process.replica.member_list();
                contested
                    || member_list.is_none_or(|member_list| holds(member_list, request, *node))
            }
            _ => false,
        };
        if kept { Ok(()) } else { Err(format!("{request:?} was answered with {answer:?} in vain")) }
    }

    /// The member list that the process holds now.
    pub(crate) fn look_at_member_list(&mut self, slot: usize) -> Result<(), String> {
        let Some(process) = &mut self.nodes[slot] else { return Ok(()) };
        let index = process.replica.applied();
        let Some(member_list) = process.replica.member_list() else { return Ok(()) };
        if process.member_list_seen.replace(index) == Some(index) {
            return Ok(());
        }
        let at = (index, process.stamp.epoch.bits);
        let new =
            self.operators.saw(at, member_list).map_err(|what| format!("on {slot}: {what}"))?;
        for slot in new {
            let wait = self.rng.between(1, 300);
            self.note(|| format!("node {slot} was added"));
            self.after(wait, Event::Restart { slot });
        }
        Ok(())
    }

    /// A process got a new node list from the cluster.
    pub(crate) fn list_changed(&mut self, slot: usize, places: Vec<Place>) {
        let Some(process) = &mut self.nodes[slot] else { return };
        process.has_member_list = true;
        if process.places == places {
            return;
        }
        let known = |node: usize| process.places.get(node) == Some(&Place::Listed);
        let removed = |node: &usize| known(*node) && places[*node] == Place::Removed;
        let removed: Vec<usize> = (0..places.len()).filter(removed).collect();
        process.places = places;
        let half = self.nodes.len() / 2;
        for peer in removed.into_iter().flat_map(|node| [node, half + node]) {
            if let Some(link) = self.network.link(slot, peer) {
                // Queued messages are still sent.
                let wait = self.mix.delay_ms + 1;
                self.after(wait, Event::Break { a: slot, b: peer, link });
            }
        }
        self.connect_from(slot, 0..2 * half);
    }

    /// A process heard that its node was taken out.
    pub(crate) fn removed_heard(&mut self, slot: usize) {
        self.operators.left.insert(self.node_of(slot));
    }

    /// Whether configuration and member list agree, and no operator waits for an answer.
    pub(crate) fn member_list_in_force(&self) -> bool {
        let agrees = |process: &Process| {
            let (Some(core), Some(member_list)) =
                (process.replica.core(), process.replica.member_list())
            else {
                return false;
            };
            let members = core.config().current.iter().map(|m| (m.identity.node, m.rank));
            core.config().next.is_none()
                && members.eq(member_list.iter().map(|(id, listed)| (id, listed.rank)))
        };
        self.nodes.iter().flatten().all(agrees) && !self.operators.is_any_open()
    }

    /// Once calm, lets each removed node dial a node that knows of the removal. Normally the higher
    /// id dials, so a removed node with the lowest id learns of its removal only over a link that
    /// existed at the time.
    pub(crate) fn sweep_removed(&mut self) -> Result<(), String> {
        let unheard = |slot: &usize| {
            let lives = self.nodes[*slot].as_ref().is_some_and(|process| !process.ended);
            lives && !self.operators.lists(self.node_of(*slot))
        };
        let unheard: Vec<usize> = (0..self.nodes.len()).filter(unheard).collect();
        let before = std::mem::replace(&mut self.operators.unheard, unheard.clone());
        for slot in unheard.into_iter().filter(|slot| before.contains(slot)) {
            let node = self.node_of(slot);
            let knows = |process: &Process| {
                process.has_member_list && process.places.get(node) == Some(&Place::Removed)
            };
            let knows = |other: &usize| self.nodes[*other].as_ref().is_some_and(knows);
            if let Some(other) = (0..self.nodes.len()).find(knows)
                && self.is_welcome(other, slot)?
            {
                return Err(format!("{slot} was removed, and is welcome at {other}"));
            }
        }
        Ok(())
    }
}

/// Whether the member list holds the requested change.
fn holds(member_list: &MemberList, request: &AdminRequest, node: NodeId) -> bool {
    match request {
        AdminRequest::AddNode { addr, rank } => {
            member_list.get(node).is_some_and(|listed| listed.addr == *addr && listed.rank == *rank)
        }
        AdminRequest::RemoveNode { .. } => member_list.is_removed(node),
        AdminRequest::SetRank { rank, .. } => member_list.rank(node) == Some(*rank),
        AdminRequest::SetAddress { addr, .. } => {
            member_list.get(node).is_some_and(|listed| listed.addr == *addr)
        }
        _ => false,
    }
}
