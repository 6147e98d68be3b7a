//! A set of members, and the steps that involve several of them. It chooses no fault.

use std::ops::{Deref, DerefMut};
use std::time::{Duration, Instant};

use quorate_kit::{Result, Trouble, retry};
use serde::de::DeserializeOwned;

use crate::member::Member;
use crate::node::Workload;
use crate::protocol::{Command, Role, State, Status};

const STATUS_PAUSE: Duration = Duration::from_millis(20);

/// A list of members, the nodes first.
pub struct Conductor<W: Workload> {
    members: Vec<Member<W>>,
    /// The limit of each wait.
    pub patience: Duration,
}

/// A loopback address for one node of this conductor: any process could take a dead node's port on
/// a shared one.
pub fn host(number: u8) -> String {
    let [high, low] = (std::process::id() as u16).to_be_bytes();
    format!("127.{}.{low}.{}", high | 128, number + 1)
}

impl<W: Workload> Conductor<W> {
    /// Starts nothing yet.
    pub fn new(members: Vec<Member<W>>, patience: Duration) -> Self {
        Conductor { members, patience }
    }

    /// The numbers of all members.
    pub fn everyone(&self) -> Vec<usize> {
        (0..self.len()).collect()
    }

    /// Starts the members that are dead, and waits until all databases are open.
    pub fn start(&mut self) -> Result<()> {
        self.iter_mut().filter(|member| !member.is_alive()).try_for_each(Member::start)?;
        self.members.iter_mut().try_for_each(|member| member.await_open(self.patience))
    }

    /// Kills members at the same moment.
    pub fn kill(&mut self, numbers: &[usize]) -> Result<()> {
        numbers.iter().for_each(|number| self[*number].strike());
        numbers.iter().try_for_each(|number| self[*number].kill())
    }

    /// Fails if a member's present process has failed.
    pub fn check(&mut self) -> Result<()> {
        self.iter_mut().try_for_each(Member::check)
    }

    /// Has a member carry out a command, and returns its answer.
    pub fn ask<T: DeserializeOwned>(
        &mut self,
        number: usize,
        command: impl Into<Command<W::Command>>,
    ) -> Result<T> {
        self[number].send(command)?;
        self.members[number].answer(self.patience)
    }

    /// Has these members carry out a command each, at the same time. Returns their answers.
    pub fn ask_each<T: DeserializeOwned, C: Into<Command<W::Command>>>(
        &mut self,
        numbers: &[usize],
        command: impl Fn(usize) -> C,
    ) -> Result<Vec<T>> {
        numbers.iter().try_for_each(|number| self[*number].send(command(*number)))?;
        numbers.iter().map(|number| self.members[*number].answer(self.patience)).collect()
    }

    /// Lets each sync of a member take this many milliseconds longer, and waits until that holds.
    pub fn delay_syncs(&mut self, number: usize, ms: u64) -> Result<()> {
        self.ask(number, Command::DelaySyncs(ms))
    }

    /// The leader, once all nodes agree on it and report no problem.
    pub fn await_leader(&mut self) -> Result<usize> {
        let mut nodes = self.everyone();
        nodes.retain(|number| self[*number].setup.role == Role::Node);
        let limit = self.patience;
        let mut attempt = || {
            self.check()?;
            let all: Vec<Status> = self.ask_each(&nodes, |_| Command::<W::Command>::Status)?;
            let agrees = |status: &Status| status.is_sound && status.leader == all[0].leader;
            Ok(all[0].leader.filter(|_| all.iter().all(agrees)))
        };
        retry(limit, STATUS_PAUSE, || attempt().transpose().ok_or(())).unwrap_or_else(|()| {
            let lack = "the nodes report problems or different leaders";
            Err(Trouble::new(format!("{lack} for {} s", limit.as_secs())))
        })
    }

    /// Waits until all members have applied the log index, and returns their common state. A commit
    /// in doubt can still land meanwhile, so they are asked until all report the same log index.
    ///
    /// # Errors
    ///
    /// If they do not come to rest, or their states differ.
    pub fn await_state(&mut self, mut index: u64) -> Result<State> {
        let deadline = Instant::now() + self.patience;
        loop {
            let reach = |_| Command::<W::Command>::Reach(index);
            let states: Vec<State> = self.ask_each(&self.everyone(), reach)?;
            index = states.iter().map(|state| state.index).max().unwrap_or(index);
            if states.iter().all(|state| state.index == index) {
                return agreement(&states);
            }
            if Instant::now() > deadline {
                return Err(Trouble::new(format!("the nodes do not come to rest: {states:?}")));
            }
        }
    }
}

impl<W: Workload> Deref for Conductor<W> {
    type Target = Vec<Member<W>>;

    fn deref(&self) -> &Self::Target {
        &self.members
    }
}

impl<W: Workload> DerefMut for Conductor<W> {
    fn deref_mut(&mut self) -> &mut Self::Target {
        &mut self.members
    }
}

/// Checks that the states at one log index are equal.
fn agreement(states: &[State]) -> Result<State> {
    match states {
        [first, others @ ..] if others.iter().all(|other| other == first) => Ok(first.clone()),
        _ => Err(Trouble::new(format!("DIVERGENCE: the nodes hold {states:?}"))),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn another_hash_or_survey_at_the_same_index_is_divergence() {
        let state =
            |hash: &str, survey: u64| State { index: 7, hash: hash.into(), survey: survey.into() };
        assert_eq!(agreement(&[state("a", 1), state("a", 1)]).expect("equal"), state("a", 1));
        for other in [state("b", 1), state("a", 2)] {
            agreement(&[state("a", 1), state("a", 1), other]).expect_err("it differs");
        }
    }
}
