//! A node's part in the [leader's locks](crate::leader_locks): the leader keeps the table, and any
//! other node passes its clients' requests on.

use std::collections::BTreeMap;

use quorate_consensus::{NodeId, Term, Ticks};

use super::Runtime;
use super::command::Command;
use super::shared::Shared;
use crate::calls::{ServiceRequest, lock_request, random_client_id, send_lock_answer};
use crate::client_id::ClientId;
use crate::epoch::Epoch;
use crate::leader_locks::{Answer, Asker, Letter, Request, SILENCE_MS, Table};
use crate::wire::READS_LOCKS;

/// The most requests of this node that wait at the leader.
const RELAYED_MAX: usize = 65_536;

#[derive(Default)]
pub(super) struct LeaderLocks {
    host: Option<Host>,
    /// A connected node knows no locks. Its clients would queue in another way than the others.
    has_older_node: bool,
    table: Option<Table<Reply>>,
    relayed: BTreeMap<u64, ServiceRequest>,
    newest_relayed: u64,
    /// The clients on this machine that may have a lock or a place, with their last requests.
    local: BTreeMap<ClientId, Ticks>,
}

/// The leader that has the table. Each term has a new one.
#[derive(Clone, Copy, PartialEq, Eq)]
struct Host {
    node: NodeId,
    epoch: Epoch,
    term: Term,
}

/// The way back to a client.
enum Reply {
    Here(ServiceRequest),
    Relayed { node: NodeId, number: u64 },
}

impl Shared {
    /// Hands a client's request about locks to the listener.
    pub(crate) fn ask_for_lock(&self, request: ServiceRequest) {
        self.tell(Command::Lock(request));
    }

    /// Ends the locks of a client that has ended.
    pub(crate) fn end_locks(&self, client: ClientId) {
        self.tell(Command::EndLocks(client));
    }
}

impl Runtime {
    /// After a change of the leader, makes the waiting clients ask again at once. A node that is
    /// ending gives up its own clients' locks.
    pub(super) fn follow_lock_host(&mut self) {
        if !self.ends.is_empty() || self.finished.is_some() {
            self.end_local_locks();
        }
        let host = self.replica.core().and_then(|core| {
            Some(Host { node: core.leader()?.node, epoch: self.stamp.1, term: core.term() })
        });
        if host != self.locks.host {
            self.locks.host = host;
            self.renew_locks();
        }
    }

    /// The link to `node` came or went. Letters on it may be lost.
    pub(super) fn relink_locks(&mut self, node: NodeId) {
        let Some(transport) = &self.transport else { return };
        let is_older =
            |it: &NodeId| transport.is_up(*it) && transport.reads(*it) & READS_LOCKS == 0;
        let has_older = self.connected.iter().any(is_older);
        let had_older = std::mem::replace(&mut self.locks.has_older_node, has_older);
        if has_older != had_older || self.lock_host() == Some(node) {
            self.renew_locks();
        }
    }

    pub(super) fn ask_for_lock(&mut self, asked: ServiceRequest) {
        let request = lock_request(&asked).filter(|_| !self.locks.has_older_node);
        let Some(request) = request else { return send_lock_answer(&Answer::Unserved, asked) };
        let client = asked.client();
        if !client.is_guest && matches!(request, Request::Step(_)) {
            if !self.ends.is_empty() {
                return send_lock_answer(&Answer::NoLeader, asked);
            }
            self.note_local_client(client.id);
        }
        let asker = Asker { id: client.id, name: format!("{} on node {}", client.name, self.own) };
        let Some(leader) = self.lock_host().filter(|leader| *leader != self.own) else {
            return self.ask_table(asker, request, Reply::Here(asked));
        };
        if self.locks.relayed.len() >= RELAYED_MAX {
            return send_lock_answer(&Answer::Full, asked);
        }
        self.locks.newest_relayed += 1;
        let number = self.locks.newest_relayed;
        if self.transport().send_letter(leader, &Letter::Ask { number, asker, request }) {
            self.locks.relayed.insert(number, asked);
        } else {
            send_lock_answer(&Answer::NoLeader, asked);
        }
    }

    pub(super) fn end_locks(&mut self, client: ClientId) {
        match self.lock_host().filter(|leader| *leader != self.own) {
            Some(leader) if self.transport().reads(leader) & READS_LOCKS == 0 => {}
            // If the letter is lost, the client's silence ends its locks.
            Some(leader) => drop(self.transport().send_letter(leader, &Letter::Ended(client))),
            None => self.hear_letter(self.own, Letter::Ended(client)),
        }
    }

    /// This node is about to end. Its workers could not release their locks any more, and all other
    /// writers would wait out their silence. A guest keeps its locks, and goes on at another node.
    fn end_local_locks(&mut self) {
        for client in std::mem::take(&mut self.locks.local).into_keys() {
            self.end_locks(client);
        }
    }

    fn note_local_client(&mut self, client: ClientId) {
        let now = self.now();
        if self.locks.local.insert(client, now).is_none() {
            self.locks.local.retain(|_, asked_at| now < *asked_at + SILENCE_MS);
        }
    }

    pub(super) fn hear_letter(&mut self, node: NodeId, letter: Letter) {
        match letter {
            Letter::Ask { number, asker, request } => {
                self.ask_table(asker, request, Reply::Relayed { node, number });
            }
            Letter::Answer { number, answer } => {
                if self.lock_host() == Some(node)
                    && let Some(asked) = self.locks.relayed.remove(&number)
                {
                    send_lock_answer(&answer, asked);
                }
            }
            Letter::Ended(client) => {
                let now = self.now();
                let answers = self.locks.table.as_mut().map(|table| table.end(now, client));
                self.send_lock_answers(answers.into_iter().flatten());
            }
        }
    }

    fn lock_host(&self) -> Option<NodeId> {
        self.locks.host.map(|host| host.node)
    }

    fn renew_locks(&mut self) {
        let keeps = self.lock_host() == Some(self.own) && !self.locks.has_older_node;
        let table = keeps.then(|| Table::new(self.now(), random_client_id().0 as u64));
        let former = std::mem::replace(&mut self.locks.table, table);
        let parked = former.into_iter().flat_map(Table::into_parked);
        let relayed = std::mem::take(&mut self.locks.relayed).into_values().map(Reply::Here);
        self.send_lock_answers(parked.chain(relayed).map(|reply| (reply, Answer::NoLeader)));
    }

    fn ask_table(&mut self, asker: Asker, request: Request, reply: Reply) {
        let now = self.now();
        let answers = match &mut self.locks.table {
            Some(table) => table.ask(now, asker, request, reply),
            None if self.locks.has_older_node => vec![(reply, Answer::Unserved)],
            None => vec![(reply, Answer::NoLeader)],
        };
        self.send_lock_answers(answers);
    }

    fn send_lock_answers(&mut self, answers: impl IntoIterator<Item = (Reply, Answer)>) {
        for (reply, answer) in answers {
            match reply {
                Reply::Here(asked) => send_lock_answer(&answer, asked),
                // A node whose link has ended has answered its clients itself.
                Reply::Relayed { node, number } => {
                    self.transport().send_letter(node, &Letter::Answer { number, answer });
                }
            }
        }
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use std::task::Waker;
    use std::time::Duration;

    use super::super::pair::Pair;
    use super::*;
    use crate::{LeaderLock, LockStatus};

    #[test]
    fn no_lock_is_granted_beside_an_older_node() {
        let Pair { own, mut runtime, other: _other, _folder } = Pair::start();
        for (reads, end) in [(!READS_LOCKS, LockStatus::Unserved), (u64::MAX, LockStatus::Held)] {
            runtime.transport().pretend_reads(NodeId(1), reads);
            runtime.relink_locks(NodeId(1));
            let mut lock = LeaderLock::new(&own, "A", "key");
            lock.request(Duration::ZERO);
            while lock.poll(Waker::noop()).is_err() || *lock.status() == LockStatus::Waiting(None) {
                runtime.iterate(runtime.now() + 10).unwrap();
            }
            assert_eq!(*lock.status(), end);
        }
    }
}
