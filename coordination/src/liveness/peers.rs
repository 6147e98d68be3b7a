//! The exchange of reports between ledgers, and what a node concludes from the others' silence.
//!
//! A report has all changes that its receiver has not echoed yet, whichever node heard the client.
//! So a lost report costs nothing, and signs of life find their way around a broken link. They are
//! *confirmed* once a majority has echoed them, since the clock of a leader runs only while it
//! hears from a majority.
//!
//! A node without confirmations cannot tell whether the others are stalled or go on without it. So
//! it closes its connections in the end, and the others wait for that before they end its clients'
//! sessions: [`Patience`] is one side of this agreement, and `waits_for_host` the other.

use std::collections::BTreeMap;

use super::report::{ENTRIES_MAX, Entry, Position, Report};
use super::{Ledger, Sign, Timer};

/// A node is absent after so many heartbeats without a report.
const ABSENT_HEARTBEATS: u64 = 3;

/// A node that is well and sends no report for so many heartbeats, and so long, is an outsider.
const MUTE_HEARTBEATS: u64 = 8;
const MUTE_MS: u64 = 2_000;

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
pub(super) struct Peers {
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
    pub(super) fn new(run: i64, stall_ms: u64) -> Self {
        let (view, by_node, patience) = Default::default();
        Self { run, stall_ms, view, by_node, confirmed_ms: 0, patience }
    }
}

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
                Err(_) => tracing::debug!(node, "a report of living sessions cannot be read"),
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
    pub(super) fn echoed_by_all_ms(&self) -> u64 {
        let echoes = self.peers.by_node.values().map(|peer| peer.echo.at_ms);
        echoes.min().unwrap_or(self.now_ms)
    }

    pub(super) fn is_recent(&self, at_ms: u64) -> bool {
        self.now_ms <= at_ms + ABSENT_HEARTBEATS * self.heartbeat_ms
    }

    pub(super) fn is_in_touch(&self) -> bool {
        let heard = |member: &Member| self.peers.by_node.get(&member.node)?.heard;
        let is_present = |member: &Member| heard(member).is_some_and(|(at, _)| self.is_recent(at));
        !self.has_outsider() && self.peers.view.is_majority(is_present)
    }

    /// Whether the session's client may be alive at a server that is absent, or on its way from it.
    pub(super) fn waits_for_host(&self, timer: &Timer, timeout_ms: u64) -> bool {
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
