//! The state machine: a node's state, the single entry point, and the helpers that all rules share.
//!
//! The rules are split by the state they own: `election` (terms, votes, deadlines), `replication`
//! (the leader's side of the log), `following` (the follower's side), `membership` (proposals and
//! configurations), `durability` (staged changes and `Persist`), `loss` (disks that lost entries),
//! `arbiter` (pairs) and `patience` (waits that follow the machine). This file owns the dispatch of
//! inputs and the accessors.

mod arbiter;
mod canonical;
mod durability;
mod election;
mod following;
mod loss;
mod membership;
mod old_entries;
mod patience;
mod replication;
mod settings;

use std::collections::{BTreeSet, VecDeque};

use quorate_planted::plant;

use self::durability::{Staged, Write};
use self::election::Ballot;
pub use self::loss::Report;
pub use self::settings::{Settings, SettingsError, Start, StartError};
use crate::log::Log;
use crate::output::{Input, Output, PeerProgress, Role};
use crate::plausible;
use crate::progress::{Followers, Pace, Progress};
use crate::types::{
    Body, Config, Entry, EntryIndex, HardState, Identity, LogEnd, Message, MessageBody, Term, Ticks,
};

/// One node's part in ordering the log.
///
/// Invariants, checked after each step:
/// - `log.base <= commit <= last` and `durable <= last`; `commit` never falls.
/// - The term never falls and is at least that of the last entry.
/// - At most one vote per term; a candidate and a leader voted for themselves.
/// - `persisted <= sequence`; `pending` rises in sequence and holds no persisted sequence.
/// - A leader never leads with a veto on, and has the entry `opening` of its own term.
/// - A leader's progress covers exactly the other members, each `matched <= last`.
/// - A follower's `verified <= last`.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Core {
    settings: Settings,
    identity: Identity,
    now: Ticks,
    /// Mixed from the random bits of ticks; feeds the jitter.
    jitter: u64,
    hard: HardState,
    log: Log,
    commit: EntryIndex,
    durable: EntryIndex,
    /// The newest `Persist`, the newest answered one, and the newest that carried a hard state or
    /// that an image rests on.
    sequence: u64,
    persisted: u64,
    hard_sequence: u64,
    /// The unanswered `Persist`s, and the sum of their bytes.
    pending: VecDeque<Write>,
    unstored_bytes: u64,
    /// How long the disk has taken lately: the longest wait, halved with each later answer.
    store_time: Ticks,
    /// How many terms this node has entered since it last knew a leader.
    leaderless_terms: u32,
    staged: Option<Staged>,
    state: State,
    following: Following,
    /// The end of the newest log that this node may have had; see `loss`.
    bound: Option<LogEnd>,
    /// See [`Core::keep_newest`]. It ends with the bound.
    reported: Option<Report>,
    /// The bound is that of a restored disk, and no leader of a pair has confirmed it yet.
    has_forgotten: bool,
    connected: BTreeSet<Identity>,
    /// Caches [`Core::connected_quorum`], which drivers ask after every input.
    has_connected_quorum: bool,
    /// See [`Core::excuse_voters`].
    excused: BTreeSet<Identity>,
    vetoed: bool,
    /// See [`Core::ask_for_old_entries`].
    has_old_entries: bool,
    /// See [`Core::set_reserves`].
    reserves: BTreeSet<Identity>,
    /// When a follower starts a pre-vote, or a candidate gives up.
    election_at: Ticks,
}

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
enum State {
    Follower,
    PreCandidate(Campaign),
    Candidate(Campaign),
    Leader(Leading),
}

/// The answers to a campaign, without this node's own vote.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
struct Campaign {
    granted: BTreeSet<Identity>,
    refused: BTreeSet<Identity>,
    /// The members whose newest answer was [`MessageBody::QualifiedAnswer`].
    qualified: BTreeSet<Identity>,
    /// When to repeat the request to members that have not answered.
    ask_at: Ticks,
    transfer: bool,
    /// The arbiter lets this node go on alone, so it asks nobody.
    is_alone: bool,
}

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
struct Leading {
    /// The first entry of this leader's term.
    opening: EntryIndex,
    progress: Followers,
    heartbeat_at: Ticks,
    /// The newest round of heartbeats that waiting reads asked for.
    round: u64,
    reads: VecDeque<Read>,
    transfer: Option<Transfer>,
    /// Since when entries are committed without this node's disk, and that disk is silent.
    overtaken_at: Option<Ticks>,
}

/// A read that waits for a quorum to answer `round`.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
struct Read {
    token: u64,
    index: EntryIndex,
    round: u64,
}

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
struct Transfer {
    to: Identity,
    give_up_at: Ticks,
    told: bool,
}

/// A follower's knowledge of the leader of its term; reset when the term changes.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
struct Following {
    /// The node that sent appends in this term. At most one node does.
    source: Option<Identity>,
    /// The source, while it is believed to lead: connected and not silent.
    leader: Option<Identity>,
    heard_at: Ticks,
    /// This log equals the leader's up to here. A leader's log only grows in its term, so this
    /// stays true until the term ends.
    verified: EntryIndex,
    /// The highest commit and the highest durable index that the leader has sent.
    leader_commit: EntryIndex,
    leader_durable: EntryIndex,
    /// A candidate with an older log asked this unranked node for a pre-vote, and no leader has
    /// sent an append since.
    is_asked_in_vain: bool,
    /// This node has put off its own campaign for a node that asked first.
    has_yielded: bool,
    /// This node is a reserve, and the others have had their chance since it last heard a leader.
    has_stood_back: bool,
    /// The newest round of the appends that got only a receipt, while their answer is owed.
    owed_round: Option<u64>,
    /// Since when the leader has committed entries that this node lacks, and has sent none.
    starved_at: Option<Ticks>,
}

impl Core {
    /// A follower with the given durable state. The driver then reports the connections it has by
    /// [`Input::PeerUp`].
    ///
    /// # Panics
    /// When `settings` or `start` do not pass [`Settings::validate`] and [`Start::check`]: a driver
    /// that reads them from outside checks first.
    pub fn new(settings: Settings, identity: Identity, start: Start, now: Ticks) -> Self {
        assert!(settings.validate().is_ok(), "settings were not validated: {settings:?}");
        assert!(start.check().is_ok(), "start was not checked: {:?}", start.check());
        let mut log = Log::new(start.last, start.last_term, start.config);
        for entry in start.entries {
            log.append(entry);
        }
        let (last, last_term) = log.last();
        let mut hard = start.hard;
        if last_term > hard.term {
            // Only an image can be ahead of the stored term; this node cast no vote in that term.
            hard = HardState { term: last_term, vote: None };
        }
        let node = u64::from(identity.node.0);
        let mut core = Self {
            settings,
            identity,
            now,
            jitter: mix(node ^ identity.incarnation.0 as u64),
            hard,
            commit: log.base().max(start.commit),
            log,
            durable: last,
            sequence: 0,
            persisted: 0,
            hard_sequence: 0,
            pending: VecDeque::new(),
            unstored_bytes: 0,
            store_time: 0,
            leaderless_terms: 0,
            staged: None,
            state: State::Follower,
            following: Following::default(),
            bound: None,
            reported: None,
            has_forgotten: false,
            connected: BTreeSet::new(),
            has_connected_quorum: false,
            excused: BTreeSet::new(),
            vetoed: false,
            has_old_entries: false,
            reserves: BTreeSet::new(),
            election_at: now,
        };
        core.recount_connected();
        core.election_at = core.first_election_at();
        core.assert_invariants();
        core
    }

    /// Handles one input and appends its outputs to `out`. Never blocks, and no message makes it
    /// panic. If `now` goes back, time stands still.
    pub fn step(&mut self, now: Ticks, input: Input, out: &mut Vec<Output>) {
        assert!(self.staged.is_none(), "staged changes left behind by the last step");
        self.advance_clock(now);
        let before = (self.role(), self.term(), self.leader());
        let commit = self.commit;
        let start = out.len();
        match input {
            Input::Tick { random } => self.tick(random, out),
            Input::Receive { from, message } => self.receive(from, message, out),
            Input::Propose { first_index, count, payload } => {
                self.propose(Body::Window { first_index, count, payload }, out);
            }
            Input::ProposeConfig { members } => self.propose_config(members, out),
            Input::ProposeArbiter { register } => self.propose_arbiter(register, out),
            Input::Won { record } => self.won(&record, out),
            Input::Persisted { sequence } => self.persisted(sequence, out),
            Input::PeerUp { peer } => self.peer_up(peer, out),
            Input::PeerDown { peer } => self.peer_down(peer, out),
            Input::Compact { upto } => self.compact(upto),
            Input::ImageSent { to, last } => self.image_sent(to, last, out),
            Input::OldEntries { to, entries } => self.take_old_entries(to, entries, out),
            Input::InstallImage { last, last_term, config } => {
                self.install_image(last, last_term, config, out);
            }
            Input::TransferLeadership { to } => self.transfer_leadership(to, out),
            Input::Veto { on } => self.veto(on, out),
            Input::Forgot { bound, term } => self.forgot(bound, term, out),
            Input::ReadIndex { token } => self.read_index(token, out),
        }
        self.flush(start, out);
        self.end_bound_if_stored();
        let after = (self.role(), self.term(), self.leader());
        if before != after {
            out.push(Output::Role { role: after.0, term: after.1, leader: after.2 });
        }
        assert!(self.commit >= commit, "commit fell from {commit:?} to {:?}", self.commit);
        self.assert_invariants();
    }

    /// This node's current role.
    pub const fn role(&self) -> Role {
        match self.state {
            State::Follower => Role::Follower,
            State::PreCandidate(_) => Role::PreCandidate,
            State::Candidate(_) => Role::Candidate,
            State::Leader(_) => Role::Leader,
        }
    }

    /// The newest term seen.
    pub const fn term(&self) -> Term {
        self.hard.term
    }

    /// The leader of the term, while it is connected and not silent; this node itself if it leads.
    pub const fn leader(&self) -> Option<Identity> {
        match self.state {
            State::Leader(_) => Some(self.identity),
            _ => self.following.leader,
        }
    }

    /// This node's identity.
    pub const fn identity(&self) -> Identity {
        self.identity
    }

    /// The newest entry known to be committed.
    pub const fn commit(&self) -> EntryIndex {
        self.commit
    }

    /// The newest entry that is durable here.
    pub const fn durable(&self) -> EntryIndex {
        self.durable
    }

    /// Index and term of the last entry, or of the end of the image if the log is empty.
    pub fn last(&self) -> (EntryIndex, Term) {
        self.log.last()
    }

    /// The first kept entry; one past the last when none is kept.
    pub const fn first(&self) -> EntryIndex {
        self.log.base().next()
    }

    /// A kept entry.
    pub fn entry(&self, index: EntryIndex) -> Option<&Entry> {
        self.log.entry(index)
    }

    /// The kept entries from `index`, or from the first kept one if that is later, in order.
    pub fn entries_from(&self, index: EntryIndex) -> impl Iterator<Item = &Entry> {
        self.log.from(index)
    }

    /// The term of a kept entry or of the newest forgotten one.
    pub fn term_at(&self, index: EntryIndex) -> Option<Term> {
        self.log.term_at(index)
    }

    /// The newest configuration in the log: the one in force.
    pub fn config(&self) -> &Config {
        self.log.config().1
    }

    /// The newest committed configuration and the index of its entry.
    pub fn committed_config(&self) -> (EntryIndex, &Config) {
        self.log.config_as_of(self.commit)
    }

    /// Term and vote.
    pub const fn hard_state(&self) -> HardState {
        self.hard
    }

    /// This leader's view of a follower; `None` on other nodes and for non-members.
    pub fn progress(&self, identity: Identity) -> Option<PeerProgress> {
        let State::Leader(leading) = &self.state else { return None };
        let progress = leading.progress.get(&identity)?;
        Some(PeerProgress {
            matched: progress.matched,
            held: progress.held(),
            next: progress.next,
            needs_image: progress.pace == Pace::Image,
            last_heard: progress.last_heard,
        })
    }

    /// Whether this node leads and has committed an entry of its own term: from then on its commit
    /// covers everything that any earlier leader committed.
    pub fn has_committed_in_term(&self) -> bool {
        matches!(&self.state, State::Leader(leading) if self.commit >= leading.opening)
    }

    /// Whether a change of members is under way: the newest configuration is not committed, or is
    /// joint.
    pub fn pending_config(&self) -> bool {
        let (index, config) = self.log.config();
        index > self.commit || config.is_joint()
    }

    /// When the next [`Input::Tick`] is wanted.
    pub fn next_wakeup(&self) -> Ticks {
        match &self.state {
            State::Follower => self.election_at.min(self.pulse_at()),
            State::PreCandidate(campaign) => campaign.ask_at,
            State::Candidate(campaign) => campaign.ask_at.min(self.election_at),
            State::Leader(leading) => {
                let give_up_at = leading.transfer.as_ref().map(|transfer| transfer.give_up_at);
                give_up_at.map_or(leading.heartbeat_at, |at| at.min(leading.heartbeat_at))
            }
        }
    }

    /// Whether this node and the peers it is connected with are a quorum.
    pub fn connected_quorum(&self) -> bool {
        debug_assert_eq!(self.has_connected_quorum, self.count_connected(), "a stale quorum");
        self.has_connected_quorum
    }

    /// Must follow each change of the connections or of the configuration in force.
    fn recount_connected(&mut self) {
        self.has_connected_quorum = self.count_connected();
    }

    fn count_connected(&self) -> bool {
        self.is_quorum(|identity| identity == self.identity || self.connected.contains(&identity))
    }

    /// Whether this node leads, and it and the connected followers whose disks keep up are a
    /// quorum.
    pub fn has_storing_quorum(&self) -> bool {
        let State::Leader(leading) = &self.state else { return false };
        let keeps_up = |it: &Progress| it.matched >= self.commit && it.received.is_none();
        self.is_quorum(|who| match leading.progress.get(&who) {
            Some(progress) => self.connected.contains(&who) && keeps_up(progress),
            None => !self.is_disk_overdue(),
        })
    }

    /// The quorum test by the configuration in force.
    fn is_quorum(&self, holds: impl Fn(Identity) -> bool) -> bool {
        let config = self.config();
        plant!(self.settings, JointAsksOneHalf, config = &config.old_half());
        config.is_quorum(holds)
    }

    /// Whether the campaign needs this node's vote, even if it is no member.
    fn may_need_vote_of(&self, who: Identity) -> bool {
        let (State::PreCandidate(campaign) | State::Candidate(campaign)) = &self.state else {
            return false;
        };
        self.connected.contains(&who) && self.needs_all(campaign)
    }

    /// The single entry for messages: checks shape, sender and term, then dispatches by kind.
    fn receive(&mut self, from: Identity, message: Message, out: &mut Vec<Output>) {
        if from == self.identity || !plausible::is_plausible(&message) {
            return;
        }
        let Message { term, body } = message;
        // An answer from a non-member is ignored, including its term: a removed node or an earlier
        // incarnation must not depose a leader. Requests are judged by their content, as the sender
        // may be a member by a configuration that this node has yet to receive.
        let is_answer = matches!(
            body,
            MessageBody::PreVoteAnswer { .. }
                | MessageBody::VoteAnswer { .. }
                | MessageBody::QualifiedAnswer { .. }
                | MessageBody::AppendAnswer { .. }
        );
        plant!(
            self.settings,
            StaleIncarnationCounts,
            from = if is_answer { self.config().mistaken_for(from) } else { from }
        );
        if is_answer && !self.config().contains(from) && !self.may_need_vote_of(from) {
            return;
        }
        // A higher term may have a leader already, so this node must stop acting in its own.
        if term > self.term() && self.adopts_term(&body) {
            self.become_follower(term, out);
        }
        match body {
            MessageBody::PreVote { last, last_term, transfer } => {
                self.on_pre_vote(from, term, (last, last_term), transfer, out);
            }
            MessageBody::PreVoteAnswer { granted } => {
                self.on_pre_vote_answer(Ballot { from, granted, is_qualified: false }, term, out);
            }
            MessageBody::QualifiedAnswer { pre_vote: true, granted } => {
                self.on_pre_vote_answer(Ballot { from, granted, is_qualified: true }, term, out);
            }
            MessageBody::Vote { last, last_term, transfer: _ } => {
                self.on_vote(from, term, (last, last_term), out);
            }
            MessageBody::VoteAnswer { granted } => {
                self.on_vote_answer(Ballot { from, granted, is_qualified: false }, term, out);
            }
            MessageBody::QualifiedAnswer { pre_vote: false, granted } => {
                self.on_vote_answer(Ballot { from, granted, is_qualified: true }, term, out);
            }
            MessageBody::Append { .. } => self.on_append(from, term, body, out),
            MessageBody::AppendAnswer { .. } => self.on_append_answer(from, term, &body, out),
            MessageBody::TimeoutNow => self.on_timeout_now(from, term, out),
        }
    }

    /// Whether a message of a higher term makes this node enter that term.
    fn adopts_term(&self, body: &MessageBody) -> bool {
        match body {
            // A pre-vote changes no term, and a grant only repeats the proposed term.
            MessageBody::PreVote { .. } | MessageBody::PreVoteAnswer { granted: true } => false,
            MessageBody::QualifiedAnswer { pre_vote, granted } => !(*pre_vote && *granted),
            // Followers stick to a live leader, or else one node with a broken link, or a removed
            // one, could depose it again and again. In a transfer the leader itself asked for it.
            MessageBody::Vote { transfer, .. } => *transfer || !self.leader_is_alive(),
            MessageBody::PreVoteAnswer { granted: false }
            | MessageBody::VoteAnswer { .. }
            | MessageBody::Append { .. }
            | MessageBody::AppendAnswer { .. } => true,
            // Only the leader of the present term can hand over.
            MessageBody::TimeoutNow => false,
        }
    }

    fn tick(&mut self, random: u64, out: &mut Vec<Output>) {
        self.jitter = mix(self.jitter ^ random);
        match self.state {
            State::Leader(_) => self.tick_leader(out),
            _ => self.tick_election(out),
        }
    }

    fn compact(&mut self, upto: EntryIndex) {
        // Forgotten entries cannot be compared or replaced, so they must be final.
        let upto = upto.min(self.commit).min(self.durable);
        if upto > self.log.base() {
            self.log.compact(upto);
        }
    }

    fn veto(&mut self, on: bool, out: &mut Vec<Output>) {
        self.vetoed = on;
        if on {
            self.stop_campaigning(out);
        }
    }

    /// Raises commit and reports it.
    fn commit_to(&mut self, upto: EntryIndex, early: bool, out: &mut Vec<Output>) {
        assert!(upto > self.commit, "commit from {:?} to {upto:?}", self.commit);
        assert!(upto <= self.log.last().0, "commit to {upto:?} behind the log");
        self.commit = upto;
        out.push(Output::Commit { upto, early });
    }

    fn assert_invariants(&self) {
        let (last, last_term) = self.log.last();
        assert!(self.log.base() <= self.commit, "commit {:?} behind the base", self.commit);
        assert!(self.commit <= last, "commit {:?} > last {last:?}", self.commit);
        assert!(self.durable <= last, "durable {:?} > last {last:?}", self.durable);
        assert!(self.hard.term >= last_term, "term {:?} < {last_term:?}", self.hard.term);
        assert!(self.persisted <= self.sequence, "persisted {} > sequence", self.persisted);
        assert!(self.following.verified <= last, "verified {:?}", self.following.verified);
        if let Some(Write { sequence, .. }) = self.pending.front() {
            assert!(*sequence > self.persisted, "pending {sequence} is persisted");
        }
        match &self.state {
            State::Follower | State::PreCandidate(_) => {}
            State::Candidate(_) => {
                assert!(self.hard.vote == Some(self.identity), "vote {:?}", self.hard.vote);
            }
            State::Leader(leading) => {
                assert!(self.hard.vote == Some(self.identity), "vote {:?}", self.hard.vote);
                assert!(!self.vetoed, "leads with a veto on");
                assert!(leading.opening <= last, "opening {:?} > {last:?}", leading.opening);
                for progress in leading.progress.values() {
                    progress.assert_invariants();
                    assert!(progress.matched <= last, "matched {:?}", progress.matched);
                }
            }
        }
        // Linear in the length of the log, so only in tests and simulations.
        if cfg!(feature = "planted-bugs") || cfg!(test) {
            self.log.assert_invariants();
        }
    }
}

/// Scrambles bits (the finalizer of SplitMix64), for jitter only.
const fn mix(bits: u64) -> u64 {
    let bits = bits.wrapping_add(0x9E37_79B9_7F4A_7C15);
    let bits = (bits ^ (bits >> 30)).wrapping_mul(0xBF58_476D_1CE4_E5B9);
    let bits = (bits ^ (bits >> 27)).wrapping_mul(0x94D0_49BB_1331_11EB);
    bits ^ (bits >> 31)
}
