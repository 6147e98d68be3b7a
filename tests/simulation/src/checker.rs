//! The properties that must hold after every event, and for the whole history at the end.
//!
//! * *Election safety*: at most one vote of a node and one leader a term, elected by a quorum
//!   or let go on alone by an arbiter.
//! * *Committed never changes*: an entry that any node took for committed is the entry that every
//!   node takes for committed at that position (which is log matching, where it matters).
//! * *Committed is held by a quorum*, by rank, at the moment the first node takes it for committed,
//!   and is of that node's term.
//! * *Equal log index, equal state hash*, on any nodes and at any time.
//! * *Acknowledged is committed*: at the reported log index, on every node that applied it.
//! * *Refused is not committed*, nor is anything committed twice.
//! * *Isolation*: no update is lost, no reader sees half of a transaction, and serializable
//!   transactions always leave one of each pair on duty (see `clients`).

use std::collections::{BTreeMap, BTreeSet};

use quorate_consensus::{
    Arbitration, Body, Config, Core, Entry, EntryIndex, Identity, Message, MessageBody, Role, Term,
};
use quorate_engine::Index;

/// Everything seen so far.
#[derive(Default)]
pub struct Checker {
    leaders: BTreeMap<Term, Identity>,
    /// The vote of each node in each term.
    votes: BTreeMap<(Term, Identity), Identity>,
    /// Every vote as term, voter and candidate. A vote that was sent still counts for its
    /// candidate after the voter's disk has lost it.
    cast: BTreeSet<(Term, Identity, Identity)>,
    /// Leaders with votes already counted.
    elected: BTreeSet<(Term, Identity)>,
    /// The wins that arbiters have stored.
    wins: Vec<Arbitration>,
    /// Committed entries, as the first node saw them.
    truth: BTreeMap<EntryIndex, (Term, Body)>,
    /// The newest entry that any node took for committed.
    highest: EntryIndex,
    /// Up to here a quorum was seen to hold each entry when the first node took it for committed.
    judged: EntryIndex,
    /// The nodes that ever held each entry.
    holders: BTreeMap<(EntryIndex, Term), BTreeSet<Identity>>,
    /// How far an image took the place of entries, by identity.
    images: BTreeMap<Identity, EntryIndex>,
    /// How far each identity's commit was looked at.
    seen: BTreeMap<Identity, EntryIndex>,
    hashes: BTreeMap<Index, (u128, Identity)>,
    /// Nodes may now leave in the very step in which they acknowledge, so the holders of an entry
    /// are no longer known.
    ending: bool,
    /// Entries that a follower committed before its leader.
    pub early_ahead: u64,
}

impl Checker {
    /// A process restarted under this identity. It need not remember its commit, but committed
    /// entries must stay. If it is the same node as before, so must its votes.
    pub fn started(&mut self, identity: Identity, is_same: bool) {
        self.seen.remove(&identity);
        if !is_same {
            self.votes.retain(|(_, voter), _| *voter != identity);
        }
    }

    /// An arbiter has stored this win. True if it is new.
    pub fn won(&mut self, round: Arbitration) -> bool {
        let is_new = !self.wins.contains(&round);
        self.wins.extend(is_new.then_some(round));
        is_new
    }

    /// The orderly end begins: quorums of holders and voters are not checked any more.
    pub fn end_begins(&mut self) {
        self.ending = true;
    }

    /// Checks a node after one of its steps. `leader_commit`: the commit of the leader of its term,
    /// if that leader lives. `has_disk`: the node may forget a vote that it has not sent yet.
    ///
    /// # Errors
    /// The promise that is broken.
    pub fn look(
        &mut self,
        core: &Core,
        leader_commit: Option<EntryIndex>,
        has_disk: bool,
    ) -> Result<(), String> {
        let identity = core.identity();
        if core.role() == Role::Leader {
            let leader = *self.leaders.entry(core.term()).or_insert(identity);
            if leader != identity {
                return Err(format!("two leaders in {:?}: {leader:?}, {identity:?}", core.term()));
            }
        }
        self.check_votes(core, has_disk)?;
        self.note_holder(core);
        let commit = core.commit();
        let seen = self.seen.insert(identity, commit).unwrap_or_default();
        if commit < seen {
            return Err(format!("{identity:?} took back its commit {seen:?} to {commit:?}"));
        }
        self.check_rule(core, commit)?;
        self.highest = self.highest.max(commit);
        for place in seen.0 + 1..=commit.0 {
            self.note_committed(core, EntryIndex(place))?;
        }
        self.judged = self.judged.max(commit);
        if let Some(leader_commit) = leader_commit.filter(|_| core.role() != Role::Leader) {
            self.early_ahead += commit.0.saturating_sub(leader_commit.0.max(seen.0));
        }
        Ok(())
    }

    /// Looks at a node's applied state.
    ///
    /// # Errors
    /// Another node had another hash at this log index.
    pub fn look_at_state(
        &mut self,
        identity: Identity,
        index: Index,
        hash: u128,
    ) -> Result<(), String> {
        if index == Index(0) {
            return Ok(()); // it may have nothing yet but the schema of its own program
        }
        let (known, who) = *self.hashes.entry(index).or_insert((hash, identity));
        if known == hash {
            return Ok(());
        }
        Err(format!("at {index:?} {identity:?} has state {hash:032x}, {who:?} had {known:032x}"))
    }

    /// Checks that each node votes once per term, and that a leader got the votes of a quorum.
    fn check_votes(&mut self, core: &Core, has_disk: bool) -> Result<(), String> {
        let (identity, hard) = (core.identity(), core.hard_state());
        let is_said = !has_disk || core.role() == Role::Leader;
        if let Some(candidate) = hard.vote.filter(|_| is_said) {
            self.note_vote(hard.term, identity, candidate)?;
        }
        if core.role() != Role::Leader || !self.elected.insert((hard.term, identity)) {
            return Ok(());
        }
        if self.ending {
            return Ok(()); // a vote cast in the last step of a node is not observed
        }
        let voted = |voter| self.cast.contains(&(hard.term, voter, identity));
        let is_won = |config: &Config| {
            let win = config.arbitration().map(|it| Arbitration { winner: Some(identity), ..*it });
            win.is_some_and(|win| self.wins.contains(&win))
        };
        if electors(core).is_quorum(voted) || is_won(electors(core)) {
            return Ok(());
        }
        Err(format!("{identity:?} leads {:?} without the votes of a quorum", hard.term))
    }

    /// Records a message as evidence: it is sent before the node's state can be checked again.
    ///
    /// # Errors
    /// It voted twice.
    pub fn hear(&mut self, from: Identity, to: Identity, said: &Message) -> Result<(), String> {
        match &said.body {
            MessageBody::VoteAnswer { granted: true }
            | MessageBody::QualifiedAnswer { pre_vote: false, granted: true } => {
                self.note_vote(said.term, from, to)?;
            }
            MessageBody::Append { entries, commit, .. } => {
                for entry in entries {
                    self.holders.entry((entry.index, entry.term)).or_default().insert(from);
                }
                self.highest = self.highest.max(*commit);
            }
            MessageBody::AppendAnswer { matched, accepted: true, .. } => {
                let held = self.images.entry(from).or_default();
                *held = (*held).max(*matched);
            }
            _ => {}
        }
        Ok(())
    }

    fn note_vote(
        &mut self,
        term: Term,
        voter: Identity,
        candidate: Identity,
    ) -> Result<(), String> {
        self.cast.insert((term, voter, candidate));
        let first = *self.votes.entry((term, voter)).or_insert(candidate);
        if first == candidate {
            return Ok(());
        }
        Err(format!("in {term:?} {voter:?} voted for {first:?}, then for {candidate:?}"))
    }

    fn note_holder(&mut self, core: &Core) {
        let identity = core.identity();
        let mut place = core.durable();
        let Some(mut term) = core.term_at(place) else { return };
        while place >= core.first() {
            if !self.holders.entry((place, term)).or_default().insert(identity) {
                return;
            }
            place = EntryIndex(place.0 - 1);
            match core.term_at(place) {
                Some(before) => term = before,
                None => break,
            }
        }
        let forgotten = EntryIndex(core.first().0.saturating_sub(1));
        let image = self.images.entry(identity).or_default();
        *image = (*image).max(forgotten);
    }

    fn note_committed(&mut self, core: &Core, place: EntryIndex) -> Result<(), String> {
        if place > self.judged {
            self.check_held(core, place)?;
        }
        // Entries that came with an image, or were forgotten in the same step, are not in the log.
        let Some(entry) = core.entry(place) else { return Ok(()) };
        match self.truth.get(&place) {
            Some((term, body)) if *term == entry.term && *body == entry.body => Ok(()),
            Some((term, _)) => Err(format!(
                "{:?} committed another entry at {place:?}: of {:?}, not of {term:?}",
                core.identity(),
                entry.term
            )),
            None => {
                self.truth.insert(place, (entry.term, entry.body.clone()));
                Ok(())
            }
        }
    }

    /// The first node to commit up to an entry must be in that entry's term: an entry of an earlier
    /// term can be held by a quorum and still be replaced (Raft paper, figure 8).
    fn check_rule(&self, core: &Core, commit: EntryIndex) -> Result<(), String> {
        let (identity, now) = (core.identity(), core.term());
        let Some(entry) = core.entry(commit) else { return Ok(()) };
        if commit <= self.highest || entry.term == now {
            return Ok(());
        }
        let term = entry.term;
        Err(format!("in {now:?} {identity:?} was the first to commit {commit:?}, of {term:?}"))
    }

    /// An entry may be committed only once a quorum holds it, or a later one on top of it.
    fn check_held(&self, core: &Core, place: EntryIndex) -> Result<(), String> {
        let is_held = |holders: &BTreeSet<Identity>| {
            let holds = |identity: Identity| {
                let image = self.images.get(&identity);
                holders.contains(&identity) || image.is_some_and(|image| *image >= place)
            };
            core.config().is_quorum(holds) || core.committed_config().1.is_quorum(holds)
        };
        // The entry's term is unknown if the node forgot it in the same step.
        let term = core.entry(place).map(|entry| entry.term);
        let (first, last) = (term.unwrap_or(Term(0)), term.unwrap_or(Term(u64::MAX)));
        let nobody = BTreeSet::new();
        let mut held = self.holders.range((place, first)..=(place, last)).map(|(_, who)| who);
        if self.ending || held.any(is_held) || is_held(&nobody) {
            return Ok(());
        }
        let who: Vec<_> = self.holders.range((place, first)..=(place, last)).collect();
        Err(format!("{:?} committed {place:?} of {term:?}, held by {who:?} only", core.identity()))
    }
}

/// The configuration that elected a leader. A leader that is a quorum alone may have proposed
/// another one by the end of that very step.
fn electors(core: &Core) -> &Config {
    let kept = || core.entries_from(EntryIndex(0));
    let config = |entry: &'_ Entry| matches!(entry.body, Body::Config(_));
    if !kept().any(|entry| entry.term == core.term() && config(entry)) {
        return core.config();
    }
    let before = kept().filter(|entry| entry.term < core.term());
    let newest = before.filter_map(|entry| match &entry.body {
        Body::Config(config) => Some(config),
        _ => None,
    });
    newest.last().unwrap_or(core.committed_config().1)
}
