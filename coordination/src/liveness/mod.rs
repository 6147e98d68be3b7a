//! The ledger of living sessions, which every node keeps, so that any new leader can go on with it.
//!
//! ```text
//!   clients --signs of life--> ledger <--reports, past the log--> the other nodes' ledgers
//!                                ^ |
//!       marks in the journal ----+ +--> overdue sessions --> the leader ends them by a write
//! ```
//!
//! Silence is measured on a clock that all nodes share. It runs on a node that hears from a
//! majority, and a node whose clock is behind takes over the time of another. So it stands still
//! while the ensemble does, and loses nothing in an election. A node learns the time together with
//! all signs of life that the sender knows.
//!
//! A report has all changes that its receiver has not echoed yet, whichever node heard the client.
//! So a lost report costs nothing, and signs of life find their way around a broken link. They are
//! *confirmed* once a majority has echoed them, since the clock of a leader runs only while it
//! hears from a majority.
//!
//! A node without confirmations cannot tell whether the others are stalled or go on without it. So
//! it closes its connections in the end, and the others wait for that before they end its clients'
//! sessions: [`Patience`] is one side of this agreement, and `waits_for_host` the other.
//!
//! Invariants:
//! * A session expires only after a whole timeout on the shared clock without a sign of life.
//! * A session outlives each request that a leader has answered by its timeout, in real time.
//!   Leases rest on that, so it must not depend on reports, which may be lost. The leader *marks*
//!   the session in the journal, in the commit of the request, unless a mark is younger than an
//!   eighth of the timeout. Every later leader has that commit. [`promises`] serve as well.
//! * The end of a session is a write like any other, so a deposed leader cannot commit it.
//!
//! An *outsider* is a node that sends no reports: an earlier release, or a node without the tree.
//! Beside one, signs of life travel in logged calls, the clock runs only while such calls do, and a
//! new leader gives every session its whole timeout.
//!
//! The ledger has no thread and reads no clock. Times named `clock_ms` are of the shared clock, and
//! all others are this node's real time.

mod guests;
mod promises;
mod report;
#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, HashMap};

pub(crate) use self::guests::Receipt;
use self::report::{ENTRIES_MAX, Entry, Position, Report};
use crate::error::Error;
use crate::options::TreeOptions;
use crate::tree::Tree;
use crate::tree::journal::Follower;

/// The clock counts at most so many heartbeats at once: a longer gap was a pause of this process.
pub(crate) const GAP_HEARTBEATS: u64 = 2;

/// A sign of life waits for its node's next heartbeat, and then for the leader's.
const GRACE_HEARTBEATS: u64 = 2;

/// An outsider that leads marks no session, so the ledger looks for unknown sessions this often.
const CENSUS_MS: u64 = 10_000;

/// A session is marked again after this part of its timeout.
const MARKS_PER_TIMEOUT: u64 = 8;

/// A node is absent after so many heartbeats without a report.
const ABSENT_HEARTBEATS: u64 = 3;

/// A node that is well and sends no report for so many heartbeats, and so long, is an outsider.
const MUTE_HEARTBEATS: u64 = 8;
const MUTE_MS: u64 = 2_000;

/// A sign of life, or the loss of a connection, on this node.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(crate) enum Sign {
    /// From a session within the process, which cannot outlive its node.
    Local,
    /// From a client, which can move to another node.
    Client,
    /// The client has closed its connection.
    Left,
}

/// See the module.
#[derive(Debug)]
pub(crate) struct Ledger {
    heartbeat_ms: u64,
    now_ms: u64,
    clock_ms: u64,
    /// When a tick last ran here, or one of this node was last done.
    called_ms: Option<u64>,
    /// The epoch and the term that this node led last, and since when.
    leadership: Option<((u64, u64), u64)>,
    /// Requests may have been answered until then whose marks this node has not seen.
    blind_ms: u64,
    /// When this node last turned clients away. They need their whole timeout to come back.
    closed_ms: u64,
    next_census_ms: u64,
    follower: Follower,
    timers: HashMap<i64, Timer>,
    /// The sessions by the serial number of their last change, from which reports are cut.
    news: BTreeMap<u64, i64>,
    serial: u64,
    /// This node's signs of life that no majority is known to have, with their times.
    unconfirmed: HashMap<i64, (Sign, u64)>,
    unconfirmed_since_ms: Option<u64>,
    /// The sessions that wait for [`promises`], and since when.
    asked: BTreeMap<i64, u64>,
    /// The requests for promises up to this time were given up.
    withdrawn_ms: Option<u64>,
    peers: Peers,
}

#[derive(Debug, Default)]
struct Timer {
    /// `None` until it is read from the tree. 0 for a session that has begun to end.
    timeout_ms: Option<u64>,
    /// The newest sign of life that any node has reported, and the node that serves the client.
    heard_clock_ms: u64,
    host: Option<u32>,
    /// Its key in `news`, or 0.
    serial: u64,
    /// When this node first knew of the session, or last answered it as the leader.
    known_clock_ms: u64,
    /// When this node last answered it as the leader, or gave its promise.
    answered_ms: u64,
    /// When this node last saw a mark.
    marked_ms: u64,
    /// A committed mark was written no earlier than this.
    logged_ms: Option<u64>,
    /// The journal record and the time of a mark whose commit is not known yet.
    tried: Option<(i64, u64)>,
}

impl Ledger {
    /// `run` tells this ledger from earlier ones of its node.
    pub(crate) fn new(options: &TreeOptions, run: i64, tree: &Tree<'_>) -> Result<Self, Error> {
        Ok(Self {
            heartbeat_ms: options.heartbeat.as_millis() as u64,
            now_ms: 0,
            clock_ms: 0,
            called_ms: None,
            leadership: None,
            blind_ms: 0,
            closed_ms: 0,
            next_census_ms: 0,
            follower: Follower::at(tree)?,
            timers: HashMap::new(),
            news: BTreeMap::new(),
            serial: 0,
            unconfirmed: HashMap::new(),
            unconfirmed_since_ms: None,
            asked: BTreeMap::new(),
            withdrawn_ms: None,
            peers: Peers::new(run, options.patience().as_millis() as u64),
        })
    }

    /// Comes before each call on the leader.
    pub(crate) fn begin_call(&mut self, leadership: (u64, u64), now_ms: u64) {
        self.advance(now_ms);
        self.lead(leadership);
    }

    /// Notes that this node leads in this epoch and term.
    pub(crate) fn lead(&mut self, leadership: (u64, u64)) {
        if self.leadership.is_none_or(|(known, _)| known < leadership) {
            self.leadership = Some((leadership, self.now_ms));
        }
    }

    pub(crate) fn advance(&mut self, now_ms: u64) {
        let gap_ms = now_ms.saturating_sub(self.now_ms);
        if self.is_in_touch() || self.called_ms.is_some_and(|at_ms| self.is_recent(at_ms)) {
            self.clock_ms += gap_ms.min(GAP_HEARTBEATS * self.heartbeat_ms);
        }
        self.now_ms += gap_ms;
    }

    /// The grace must cover the node that reports most rarely, as far as options allow that.
    pub(crate) fn allow_for(&mut self, heartbeat_ms: i64) {
        self.heartbeat_ms = self.heartbeat_ms.max(heartbeat_ms.clamp(0, 1_000) as u64);
    }

    /// This node serves no clients at present.
    pub(crate) fn note_closed(&mut self) {
        self.closed_ms = self.now_ms;
    }

    fn timer(&mut self, session: i64) -> &mut Timer {
        let (known_clock_ms, marked_ms) = (self.clock_ms, self.now_ms);
        let new = || Timer { known_clock_ms, marked_ms, ..Timer::default() };
        self.timers.entry(session).or_insert_with(new)
    }

    /// Notes a sign of life at a time of the shared clock, unless a later one is known.
    fn stamp(&mut self, session: i64, clock_ms: u64, host: Option<u32>) {
        let serial = self.serial + 1;
        let timer = self.timer(session);
        if clock_ms > timer.heard_clock_ms {
            (timer.heard_clock_ms, timer.host) = (clock_ms, host);
            let former = std::mem::replace(&mut timer.serial, serial);
            self.news.remove(&former);
            self.news.insert(serial, session);
            self.serial = serial;
        }
    }

    /// Notes a tick with its signs of life.
    pub(crate) fn hear_by_call(&mut self, sessions: &[i64]) {
        self.called_ms = Some(self.now_ms);
        sessions.iter().for_each(|session| self.stamp(*session, self.clock_ms, None));
    }

    /// Notes a request that the leader answers. Returns whether it must mark the session in the
    /// journal's record of this number.
    pub(crate) fn answer(&mut self, session: i64, timeout_ms: i32, record: i64) -> bool {
        let (now_ms, clock_ms, timeout_ms) = (self.now_ms, self.clock_ms, millis(timeout_ms));
        let timer = self.timer(session);
        (timer.known_clock_ms, timer.answered_ms) = (clock_ms, now_ms.max(timer.answered_ms));
        timer.timeout_ms = Some(timeout_ms);
        // A batch may be lost, so a mark counts only once the heartbeat has seen it.
        let is_due =
            timer.logged_ms.is_none_or(|at_ms| now_ms - at_ms > timeout_ms / MARKS_PER_TIMEOUT);
        if is_due {
            timer.tried.get_or_insert((record, now_ms));
        }
        is_due
    }

    /// Brings the ledger up to a committed state of the tree.
    pub(crate) fn look(&mut self, tree: &Tree<'_>) -> Result<(), Error> {
        let mut follower = self.follower;
        let followed = follower.follow_sessions(tree, |record, session| {
            let now_ms = self.now_ms;
            let timer = self.timer(session);
            (timer.marked_ms, timer.timeout_ms) = (now_ms, None);
            if let Some((_, tried_ms)) = timer.tried.take_if(|(first, _)| *first <= record) {
                timer.logged_ms = Some(tried_ms);
            }
        });
        self.follower = follower;
        if followed.is_err() {
            self.blind_ms = self.now_ms;
            self.next_census_ms = self.next_census_ms.min(self.now_ms + CENSUS_MS / 10);
        }
        self.take_census(tree)?;
        let is_open = |timer: &Timer| timer.timeout_ms.is_none() || self.is_silent(timer);
        let open = self.timers.iter().filter(|(_, timer)| is_open(timer));
        for id in open.map(|(id, _)| *id).collect::<Vec<_>>() {
            if let Some(session) = tree.session(id)? {
                self.timer(id).timeout_ms = Some(millis(session.timeout_ms));
            } else if let Some(timer) = self.timers.remove(&id) {
                self.news.remove(&timer.serial);
            }
        }
        Ok(())
    }

    /// As [`Ledger::look`], in a transaction that may not commit.
    pub(crate) fn glance(&mut self, tree: &Tree<'_>) -> Result<(), Error> {
        let (mut follower, now_ms) = (self.follower, self.now_ms);
        let mark = |_, session| self.timer(session).marked_ms = now_ms;
        if follower.follow_sessions(tree, mark).is_err() {
            self.blind_ms = now_ms;
        }
        self.take_census(tree)
    }

    fn take_census(&mut self, tree: &Tree<'_>) -> Result<(), Error> {
        if self.now_ms >= self.next_census_ms {
            self.next_census_ms = self.now_ms + CENSUS_MS;
            for session in tree.sessions()? {
                self.timer(session.id).timeout_ms = Some(millis(session.timeout_ms));
            }
        }
        Ok(())
    }

    /// The sessions that the leader is to end. A session that has begun to end comes last, so that
    /// a large session delays no other.
    pub(crate) fn overdue(&self) -> Vec<i64> {
        let over = self.timers.iter().filter(|(_, timer)| self.is_overdue(timer));
        let mut over: Vec<_> = over.map(|(id, timer)| (timer.timeout_ms == Some(0), *id)).collect();
        over.sort_unstable();
        over.into_iter().map(|(_, id)| id).collect()
    }

    fn silence_ms(&self, timer: &Timer) -> u64 {
        self.clock_ms.saturating_sub(timer.heard_clock_ms.max(timer.known_clock_ms))
    }

    fn is_silent(&self, timer: &Timer) -> bool {
        let grace_ms = GRACE_HEARTBEATS * self.heartbeat_ms;
        timer.timeout_ms.is_some_and(|timeout_ms| self.silence_ms(timer) > timeout_ms + grace_ms)
    }

    fn is_overdue(&self, timer: &Timer) -> bool {
        let (Some(timeout_ms), Some((_, leads_since_ms))) = (timer.timeout_ms, self.leadership)
        else {
            return false;
        };
        let by_others_ms = (timer.marked_ms + timeout_ms / MARKS_PER_TIMEOUT).max(self.blind_ms);
        let answered_ms = timer.answered_ms.max(by_others_ms.min(leads_since_ms));
        timeout_ms == 0
            || self.is_silent(timer)
                && self.now_ms > answered_ms.max(self.closed_ms) + timeout_ms
                && !self.waits_for_host(timer, timeout_ms)
    }
}

fn millis(timeout_ms: i32) -> u64 {
    u64::try_from(timeout_ms).unwrap_or(0)
}

/// The cluster as this node sees it at one heartbeat. A database alone has no members.
#[derive(Clone, Debug, Default)]
pub(crate) struct View {
    pub(crate) own: u32,
    pub(crate) leader: Option<u32>,
    pub(crate) members: Vec<Member>,
}

#[derive(Clone, Copy, Debug)]
pub(crate) struct Member {
    pub(crate) node: u32,
    pub(crate) rank: u32,
    pub(crate) is_connected: bool,
    /// It is ready, and has answered the last question about its health.
    pub(crate) is_well: bool,
}

impl View {
    /// Whether this node and the others that pass the test have more than half of the rank.
    pub(crate) fn is_majority(&self, test: impl Fn(&Member) -> bool) -> bool {
        let rank = |member: &Member| u64::from(member.rank);
        let passed = self.members.iter().filter(|member| member.node == self.own || test(member));
        self.members.is_empty()
            || 2 * passed.map(rank).sum::<u64>() > self.members.iter().map(rank).sum()
    }
}

/// How long a server keeps a connection while its signs of life are not confirmed.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum Patience {
    /// Beside an outsider, which would end the session after its timeout.
    #[default]
    Half,
    /// The leader adds a third to the timeout of a client whose server is absent.
    Follower,
    /// The next leader keeps its clients' sessions through a whole stall. The connections cannot
    /// last that long: the others may have lost their link to it, or restarted, and wait no more.
    Leader,
}

impl Patience {
    /// A client pings three times in a timeout, and a sixth is left for its move.
    pub(crate) fn limit_ms(self, timeout_ms: u64) -> u64 {
        match self {
            Self::Half => timeout_ms / 2,
            Self::Follower | Self::Leader => timeout_ms * 5 / 6,
        }
    }
}

#[derive(Debug)]
struct Peers {
    run: i64,
    stall_ms: u64,
    view: View,
    by_node: BTreeMap<u32, Peer>,
    /// A majority has this node's signs of life up to this time.
    confirmed_ms: u64,
    patience: Patience,
}

#[derive(Debug, Default)]
struct Peer {
    /// When its last report was taken.
    reported_ms: Option<u64>,
    /// When this node last had all its changes, and the shared clock then.
    heard: Option<(u64, u64)>,
    /// How far this node has its changes, and how far it has this node's.
    held: Position,
    echo: Position,
    is_patient: bool,
    absence: Option<Absence>,
    mute_heartbeats: u64,
    /// A node that is away counts as it was.
    is_outsider: bool,
}

#[derive(Clone, Copy, Debug)]
struct Absence {
    began_clock_ms: u64,
    /// When it was last found absent.
    seen_ms: u64,
    /// When it was last found absent, and perhaps still serving its clients.
    stalled_ms: Option<u64>,
}

impl Peers {
    fn new(run: i64, stall_ms: u64) -> Self {
        let (view, by_node, patience) = Default::default();
        Self { run, stall_ms, view, by_node, confirmed_ms: 0, patience }
    }
}

/// The exchange of reports between ledgers, and what a node concludes from the others' silence.
impl Ledger {
    /// One heartbeat: takes the others' reports and this node's signs of life with their times,
    /// and returns the reports to send.
    pub(crate) fn exchange(
        &mut self,
        now_ms: u64,
        view: View,
        reports: impl IntoIterator<Item = (u32, Vec<u8>)>,
        signs: impl IntoIterator<Item = ((i64, Sign), u64)>,
    ) -> Vec<(u32, Vec<u8>)> {
        self.peers.view = view;
        self.advance(now_ms);
        for (node, bytes) in reports {
            match Report::decode(&bytes) {
                Ok(report) => self.take_report(node, &report),
                Err(_) => tracing::debug!(node, "cannot read a report of live sessions"),
            }
        }
        self.judge_peers();
        self.take_signs(signs);
        self.forget_promised();
        if self.has_outsider() {
            (self.blind_ms, self.peers.patience) = (self.now_ms, Patience::Half);
        } else {
            self.confirm_by_echoes();
        }
        let report = |(node, peer): (&u32, &Peer)| (*node, self.report_for(peer).encode());
        self.peers.by_node.iter().map(report).collect()
    }

    pub(crate) fn has_outsider(&self) -> bool {
        self.peers.by_node.values().any(|peer| peer.is_outsider)
    }

    /// The sessions that a logged call must report, and the time for [`Ledger::confirm_by_call`].
    pub(crate) fn unconfirmed(&self) -> (Vec<i64>, u64) {
        (self.unconfirmed.keys().copied().collect(), self.now_ms)
    }

    /// Since when signs of life have been waiting for their confirmation, and how long they may.
    pub(crate) fn doubt(&self) -> (Option<u64>, Patience) {
        (self.unconfirmed_since_ms, self.peers.patience)
    }

    /// The leader has done a call with the signs of life up to this time.
    pub(crate) fn confirm_by_call(&mut self, up_to_ms: u64) {
        self.called_ms = Some(self.now_ms);
        self.confirm(up_to_ms);
    }

    pub(crate) fn hears_everyone(&self) -> bool {
        self.peers.by_node.values().all(|peer| peer.absence.is_none())
    }

    /// All nodes have taken a report of this time, or a later one.
    fn echoed_by_all_ms(&self) -> u64 {
        let echoes = self.peers.by_node.values().map(|peer| peer.echo.at_ms);
        echoes.min().unwrap_or(self.now_ms)
    }

    fn is_recent(&self, at_ms: u64) -> bool {
        self.now_ms <= at_ms + ABSENT_HEARTBEATS * self.heartbeat_ms
    }

    fn is_in_touch(&self) -> bool {
        let heard = |member: &Member| self.peers.by_node.get(&member.node)?.heard;
        let is_present = |member: &Member| heard(member).is_some_and(|(at, _)| self.is_recent(at));
        !self.has_outsider() && self.peers.view.is_majority(is_present)
    }

    /// Whether the session's client may be alive at a server that is absent, or on its way from it.
    fn waits_for_host(&self, timer: &Timer, timeout_ms: u64) -> bool {
        let host = timer.host.and_then(|host| self.peers.by_node.get(&host));
        let Some(absence) = host.and_then(|host| host.absence) else { return false };
        // A client gives up a server after two thirds of its timeout.
        let was_alive = timer.heard_clock_ms + timeout_ms * 2 / 3 >= absence.began_clock_ms;
        self.silence_ms(timer) <= timeout_ms * 4 / 3
            || was_alive && absence.stalled_ms.is_some_and(|at| self.now_ms <= at + timeout_ms / 3)
    }

    fn take_report(&mut self, node: u32, report: &Report) {
        self.allow_for(report.heartbeat_ms as i64);
        let peer = self.peers.by_node.entry(node).or_default();
        if peer.held.run != report.end.run {
            peer.held = Position { run: report.end.run, ..Position::default() };
        }
        peer.echo = Some(report.echo).filter(|it| it.run == self.peers.run).unwrap_or_default();
        // The time is of use only with all signs of life up to it.
        if report.after <= peer.held.serial {
            peer.held.serial = peer.held.serial.max(report.end.serial);
            if report.is_whole {
                peer.held.at_ms = peer.held.at_ms.max(report.end.at_ms);
                self.clock_ms = self.clock_ms.max(report.clock_ms);
                peer.heard = Some((self.now_ms, self.clock_ms));
            }
        }
        (peer.reported_ms, peer.is_patient) = (Some(self.now_ms), report.is_patient);
        (peer.mute_heartbeats, peer.is_outsider) = (0, false);
        report.entries.iter().for_each(|it| self.stamp(it.session, it.clock_ms, it.host));
        report.asked.iter().for_each(|session| self.promise(*session, self.now_ms));
    }

    fn judge_peers(&mut self) {
        let (now_ms, heartbeat_ms) = (self.now_ms, self.heartbeat_ms);
        let Peers { view, by_node, stall_ms, .. } = &mut self.peers;
        by_node.retain(|node, _| view.members.iter().any(|member| member.node == *node));
        for member in view.members.iter().filter(|member| member.node != view.own) {
            let peer = by_node.entry(member.node).or_default();
            let (heard_ms, began_clock_ms) = peer.heard.unwrap_or_default();
            if peer.heard.is_some() && now_ms <= heard_ms + ABSENT_HEARTBEATS * heartbeat_ms {
                // Its first reports may lack the pings that waited in its sockets.
                peer.absence.take_if(|it| now_ms > it.seen_ms + ABSENT_HEARTBEATS * heartbeat_ms);
                continue;
            }
            let new = Absence { began_clock_ms, seen_ms: now_ms, stalled_ms: None };
            let absence = peer.absence.get_or_insert(new);
            (absence.began_clock_ms, absence.seen_ms) = (began_clock_ms, now_ms);
            if peer.is_patient && member.is_connected && now_ms <= heard_ms + *stall_ms {
                absence.stalled_ms = Some(now_ms);
            }
            peer.mute_heartbeats += u64::from(member.is_well);
            let is_mute = peer.mute_heartbeats >= MUTE_HEARTBEATS.max(MUTE_MS / heartbeat_ms);
            let takes_part = member.is_connected || view.leader == Some(member.node);
            peer.is_outsider |= is_mute || takes_part && peer.reported_ms.is_none();
        }
    }

    /// A sign is stamped again until it is confirmed, since this node's clock may have been behind.
    fn take_signs(&mut self, signs: impl IntoIterator<Item = ((i64, Sign), u64)>) {
        let (own, mut left) = (self.peers.view.own, Vec::new());
        for ((session, sign), at_ms) in signs {
            if sign == Sign::Left {
                left.push(session);
            } else {
                self.unconfirmed.insert(session, (sign, at_ms.min(self.now_ms)));
                self.unconfirmed_since_ms.get_or_insert(self.now_ms);
            }
        }
        let mut unconfirmed = std::mem::take(&mut self.unconfirmed);
        for session in &left {
            unconfirmed.entry(*session).and_modify(|(sign, _)| *sign = Sign::Left);
        }
        for (session, (sign, at_ms)) in &unconfirmed {
            let clock_ms = self.clock_ms.saturating_sub(self.now_ms - at_ms).max(1);
            self.stamp(*session, clock_ms, (*sign == Sign::Client).then_some(own));
        }
        self.unconfirmed = unconfirmed;
        for session in left {
            if let Some(timer) = self.timers.get(&session).filter(|it| it.host == Some(own)) {
                self.stamp(session, timer.heard_clock_ms + 1, None);
            }
        }
    }

    fn confirm_by_echoes(&mut self) {
        let Peers { view, by_node, confirmed_ms, .. } = &self.peers;
        let echoed_ms = |member: &Member| by_node.get(&member.node).map_or(0, |it| it.echo.at_ms);
        let times = view.members.iter().map(echoed_ms).chain([self.now_ms]);
        let newer = times.filter(|at_ms| (confirmed_ms + 1..=self.now_ms).contains(at_ms));
        let held = newer.filter(|at_ms| view.is_majority(|member| echoed_ms(member) >= *at_ms));
        let Some(up_to_ms) = held.max() else { return };
        self.peers.patience = match view.leader {
            Some(leader) if leader == view.own => Patience::Leader,
            // A leader that has lost its followers steps down before their last echoes are read.
            None if self.peers.patience != Patience::Half => self.peers.patience,
            _ => Patience::Follower,
        };
        self.confirm(up_to_ms);
    }

    fn confirm(&mut self, up_to_ms: u64) {
        self.peers.confirmed_ms = self.peers.confirmed_ms.max(up_to_ms);
        self.unconfirmed.retain(|_, (_, at_ms)| *at_ms > up_to_ms);
        let since_ms = self.unconfirmed_since_ms.filter(|_| !self.unconfirmed.is_empty());
        self.unconfirmed_since_ms = since_ms.map(|since_ms| since_ms.max(up_to_ms));
    }

    fn report_for(&self, peer: &Peer) -> Report {
        let after = peer.echo.serial;
        // A node that does not answer gets an empty report, until it says what it lacks.
        let is_present = peer.reported_ms.is_some_and(|at_ms| self.is_recent(at_ms));
        let news = self.news.range(after + 1..).take(if is_present { ENTRIES_MAX } else { 0 });
        let (mut serial, mut entries) = (after, Vec::new());
        for (number, session) in news {
            let Timer { heard_clock_ms: clock_ms, host, .. } = self.timers[session];
            entries.push(Entry { session: *session, clock_ms, host });
            serial = *number;
        }
        Report {
            heartbeat_ms: self.heartbeat_ms,
            clock_ms: self.clock_ms,
            is_patient: self.peers.patience == Patience::Leader,
            after,
            end: Position { run: self.peers.run, serial, at_ms: self.now_ms },
            is_whole: self.news.range(serial + 1..).next().is_none(),
            echo: peer.held,
            entries,
            asked: self.asked.keys().copied().collect(),
        }
    }
}
