//! A pair of voters with an arbiter: who may go on alone. Must never count an acknowledgement.
//!
//! The arbiter is one register with compare-and-swap. It holds an [`Arbitration`], and so does the
//! pair's configuration. The driver reads the register, asks [`Core::swap_for`] what to write, and
//! reports a win by [`Input::Won`](crate::Input::Won).
//!
//! ```text
//!   the log                                 the register
//!   both vote, generation g                 (older, anyone)
//!     ... is committed          -- arm -->  (g, nobody)
//!     A misses B                - claim ->  (g, A)
//!   A votes alone, in a new term
//!   both vote, generation h, winner A       (g, A): A may still claim, B may not
//!     ... is committed          -- arm -->  (h, nobody)
//! ```
//!
//! While a configuration of two equal voters is in force, every commit, vote and confirmed read
//! needs both. So either log has all commits, and once one node stops answering, the other can do
//! nothing. A win therefore stands in for the peer's vote. Three rules keep it so:
//!
//! 1. A generation has one winner: it is armed once, since the register never goes back, and only
//!    after its configuration is committed.
//! 2. A win counts only while the node's newest configuration names its generation.
//! 3. The voters of a pair change only by a claim, or through a joint configuration, which both
//!    nodes must store. Under it a node claims only if the new voters are no quorum without it, and
//!    the configuration after it has no arbiter, or a new generation.
//!
//! So an operator's change needs no arbiter, and one that is gone for good can be replaced.
//!
//! If a change only takes one node's vote, the new generation names the other node as its winner.
//! That node needs no win, but swaps one in, so that an old copy of its peer has nothing to claim.
//!
//! A winner that gives its peer a vote again may claim before that is committed, since no quorum of
//! the old or the new configuration lacks it. Otherwise a peer that fails while it returns would
//! stop the pair.
//!
//! A win is final, so a node that wins and never hears of it would stop the pair too. It therefore
//! claims in two steps. First it marks the register with a *tentative* claim, and only when it has
//! read that mark does it swap in the win. The mark leaves the round as it is. So the three rules
//! hold whoever replaces the mark, and also beside an older release, which does not see marks.

use quorate_planted::plant;

use super::{Core, State};
use crate::output::{Output, Refusal, StepDown};
use crate::plausible::NUMBER_MAX;
use crate::quorum::ConfigError;
use crate::types::{Arbitration, Body, Config, Content, LogEnd, Member};

impl Core {
    /// What this node should swap into a register that holds `found`: its claim if it `claims` and
    /// may, or else the record of its committed configuration.
    pub fn swap_for(&self, found: &Arbitration, claims: bool) -> Option<Arbitration> {
        let own = self.config().arbitration().filter(|own| own.register == found.register)?;
        let committed = self.committed_config().1;
        let is_committed = committed.arbitration() == Some(own) && committed.pair().is_some();
        plant!(self.settings, ArmedBeforeCommit, is_committed = self.config().pair().is_some());
        let me = Some(self.identity);
        let is_older = found.generation < own.generation;
        let is_armed = found.generation == own.generation && found.winner.is_none();
        plant!(self.settings, AnyGenerationClaimed, is_armed = found.winner.is_none());
        plant!(self.settings, WinTakenOver, is_armed = found.generation == own.generation);
        let is_returning = own.winner == me;
        let is_free = is_armed || is_older && (is_committed || is_returning);
        if claims && is_free && self.may_claim() {
            return Some(Arbitration { winner: me, ..*own });
        }
        if committed.arbitration() == Some(own) && committed.sole_voter() == me {
            plant!(self.settings, RecordLeftOpen, return None);
            return is_older.then_some(*own);
        }
        (is_older && is_committed).then_some(Arbitration { winner: None, ..*own })
    }

    /// As [`Core::swap_for`] for a node that claims, but a win needs this node's mark first.
    pub fn tentative_swap_for(&self, found: &Content) -> Option<Content> {
        let (round, me) = (self.swap_for(&found.round, true)?, Some(self.identity.node));
        let is_claim = round.winner.is_some() && self.config().sole_voter().is_none();
        let is_last_step = !is_claim || found.claimant == me;
        plant!(self.settings, ClaimedInOneStep, is_last_step = true);
        plant!(self.settings, TentativeClaimIsFinal, {
            found.claimant.is_none_or(|it| Some(it) == me).then_some(())?
        });
        Some(match is_last_step {
            true => Content { round, claimant: None },
            false => Content { round: found.round, claimant: me },
        })
    }

    /// Whether a register that holds `found` lets this node go on alone now.
    pub fn has_won(&self, found: &Arbitration) -> bool {
        let own = self.config().arbitration();
        let is_won = own.is_some_and(|own| *found == self.win_of(own));
        plant!(self.settings, OldWinCounts, is_won = found.winner == Some(self.identity));
        is_won && self.may_claim()
    }

    fn win_of(&self, own: &Arbitration) -> Arbitration {
        Arbitration { winner: Some(self.identity), ..*own }
    }

    /// A node that may have lost entries could lack a commit, or the end of its generation.
    fn may_claim(&self) -> bool {
        let has_all = self.bound.is_none();
        plant!(self.settings, CutLogClaims, has_all = true);
        let others =
            |next: &Vec<Member>| Config::of(next.clone()).is_quorum(|who| who != self.identity);
        let is_needed = !self.config().next.as_ref().is_some_and(others);
        plant!(self.settings, LeaverClaims, is_needed = true);
        has_all
            && is_needed
            && !self.vetoed
            && !self.is_going_alone()
            && self.term().0 < NUMBER_MAX
            && self.config().rank_of(self.identity) > 0
            && self.config().sole_voter().is_none()
    }

    /// Whether this node has won, and leads as soon as its new term is stored.
    pub fn is_going_alone(&self) -> bool {
        matches!(&self.state, State::Candidate(campaign) if campaign.is_alone)
    }

    pub(super) fn won(&mut self, found: &Arbitration, out: &mut Vec<Output>) {
        if self.has_won(found) {
            if matches!(self.state, State::Leader(_)) {
                self.step_down(StepDown::LostQuorum, out);
            }
            self.campaign_alone();
        }
    }

    /// The first entry of a winner's term. The peer stays as a learner, so that it is sent the log.
    pub(super) fn alone_config(&self) -> Config {
        let config = self.config();
        let demote = |member: &Member| {
            let rank = if member.identity == self.identity { member.rank } else { 0 };
            Member { rank, ..*member }
        };
        Config {
            current: config.next.as_ref().unwrap_or(&config.current).iter().map(demote).collect(),
            next: None,
            arbiter: config.arbitration().map(|own| Box::new(self.win_of(own))),
        }
    }

    /// Logs the present members with a new generation of this register, or without an arbiter.
    pub(super) fn propose_arbiter(&mut self, register: Option<u64>, out: &mut Vec<Output>) {
        let checked = self.check_may_change().and_then(|()| {
            let is_pair = self.config().pair().is_some();
            match (register, self.config().arbitration()) {
                (Some(_), _) if !is_pair => Err(Refusal::InvalidConfig(ConfigError::NoPair)),
                (None, None) => Err(Refusal::InvalidConfig(ConfigError::Unchanged)),
                _ => Ok(()),
            }
        });
        if let Err(reason) = checked {
            return out.push(Output::ProposalRefused { reason });
        }
        let generation = self.next_generation();
        let arbiter =
            register.map(|register| Box::new(Arbitration { register, generation, winner: None }));
        self.propose(Body::Config(Config { arbiter, ..self.config().clone() }), out);
    }

    /// The arbiter of the configuration that leads to `wanted`, and whether that must be joint.
    pub(super) fn next_arbitration(&self, wanted: &Config) -> (Option<Box<Arbitration>>, bool) {
        let config = self.config();
        let Some(own) = config.arbitration() else { return (None, false) };
        if config.voters().eq(wanted.voters()) {
            return (config.arbiter.clone(), false);
        }
        let Some(winner) = config.sole_voter() else {
            plant!(self.settings, PairLeftInOneStep, return (None, false));
            return (config.arbiter.clone(), true);
        };
        let is_return = wanted.pair().is_some_and(|pair| pair.contains(&winner));
        let next = Arbitration { generation: self.next_generation(), winner: Some(winner), ..*own };
        (is_return.then(|| Box::new(next)), false)
    }

    /// The arbiter of `next`, which follows a joint configuration. A return keeps it. If one node
    /// of the pair stays as a learner, the other is the winner of a new generation.
    pub(super) fn arbitration_after(
        &self,
        joint: &Config,
        next: &Config,
    ) -> Option<Box<Arbitration>> {
        let own = joint.arbitration()?;
        if joint.voters().count() == 1 {
            return joint.arbiter.clone();
        }
        let winner = next.sole_voter()?;
        let pair = Config::of(joint.current.clone()).pair()?;
        let is_demotion = pair.contains(&winner) && pair.iter().all(|who| next.contains(*who));
        let generation = self.next_generation();
        is_demotion.then(|| Box::new(Arbitration { generation, winner: Some(winner), ..*own }))
    }

    /// The position of the next entry. No other log has another entry there, and the positions of
    /// committed entries only grow.
    fn next_generation(&self) -> LogEnd {
        (self.term(), self.log.last().0.next())
    }
}
