//! Clients are numbers, and so are the ways back to them.

use super::*;

const WAIT: Wish = Wish::Wait { claim_wait_ms: 0 };

struct Leader {
    table: Table<u8>,
    now_ms: u64,
    /// The newest answer to each client.
    heard: BTreeMap<u8, Answer>,
    key: String,
}

impl Leader {
    fn new(random: u64) -> Leader {
        let table = Table::new(0, random << 32);
        Leader { table, now_ms: 0, heard: BTreeMap::new(), key: "app".into() }
    }

    fn send(&mut self, client: u8, round: u64, wish: Wish, returned: Option<Grant>) {
        let asker = Asker { id: ClientId(client.into()), name: format!("process {client}") };
        let name = Name { class: "file".into(), key: self.key.clone() };
        let request = Request::Step(Step { name, round, wish, returned });
        self.heard.extend(self.table.ask(self.now_ms, asker, request, client));
    }

    fn ask(&mut self, client: u8, wish: Wish) {
        self.send(client, 1, wish, None);
    }

    /// Joins the queue, and parks a request.
    fn wait(&mut self, client: u8) {
        (0..2).for_each(|_| self.ask(client, WAIT));
    }

    fn beat(&mut self, client: u8, wish: Wish, time_ms: u64) {
        for _ in 0..time_ms / BEAT_MS {
            self.now_ms += BEAT_MS;
            self.ask(client, wish);
        }
    }

    fn grant(&self, client: u8) -> Option<Grant> {
        match &self.heard[&client] {
            Answer::Granted { grant, .. } => Some(grant.clone()),
            _ => None,
        }
    }

    fn with_baton(&self, client: u8) -> Option<Grant> {
        Some(Grant { baton: vec![client], ..self.grant(client).unwrap() })
    }

    fn baton(&self, client: u8) -> Option<Vec<u8>> {
        self.grant(client).map(|grant| grant.baton)
    }
}

fn keep(grant: &Grant, answered: u64) -> Wish {
    Wish::Keep { grant: grant.number, held_ms: 70, answered }
}

#[test]
fn clients_get_the_lock_and_the_baton_in_order_of_arrival() {
    let mut leader = Leader::new(1);
    [3, 1, 2].into_iter().for_each(|client| leader.wait(client));
    for (holder, next) in [(3, 1), (1, 2), (2, 3)] {
        assert_eq!(leader.grant(next), None);
        let returned = leader.with_baton(holder);
        (0..2).for_each(|_| leader.send(holder, 2, WAIT, returned.clone()));
        assert_eq!(leader.baton(next), Some(vec![holder]));
    }
}

#[test]
fn a_baton_is_passed_on_once_however_often_it_is_returned() {
    let (mut former, mut leader) = (Leader::new(1), Leader::new(2));
    former.wait(1);
    leader.ask(1, keep(&former.grant(1).unwrap(), 0));
    let returned = leader.with_baton(1);
    for (table, baton) in [(&mut leader, vec![1]), (&mut former, Vec::new())] {
        table.wait(2);
        table.send(1, 1, Wish::Leave, returned.clone());
        assert_eq!(table.baton(2), Some(baton));
    }
    // Late copies of the first client's requests make it the holder again.
    leader.wait(1);
    leader.wait(3);
    leader.ask(2, Wish::Leave);
    leader.send(1, 1, Wish::Leave, returned);
    assert_eq!(leader.baton(3), Some(Vec::new()));
}

#[test]
fn an_end_frees_the_lock_at_once_and_silence_only_in_time() {
    let mut leader = Leader::new(1);
    (1..=3).for_each(|client| leader.wait(client));
    let answers = leader.table.end(0, ClientId(1));
    leader.heard.extend(answers);
    let grant = leader.grant(2).unwrap();

    leader.now_ms += 100 * SILENCE_MS; // the leader itself was paused
    leader.beat(3, WAIT, SILENCE_MS - GAP_MS);
    assert_eq!(leader.grant(3), None);
    leader.beat(3, WAIT, BEAT_MS);
    assert_eq!(leader.baton(3), Some(Vec::new()));
    leader.ask(2, keep(&grant, 0));
    assert_eq!(leader.heard[&2], Answer::Outside);
}

#[test]
fn a_new_leader_waits_for_a_claim_as_long_as_the_waiter_asks() {
    let patient = Wish::Wait { claim_wait_ms: 1_000 };
    let claim = keep(&Grant { number: 5, baton: Vec::new() }, u64::MAX);
    for (delay_ms, winner, loser) in [(1_000, 1, 2), (1_000 + BEAT_MS, 2, 1)] {
        let mut leader = Leader::new(1);
        leader.beat(2, patient, delay_ms);
        leader.ask(1, claim);
        assert!(leader.grant(winner).is_some() && leader.grant(loser).is_none());
    }
    let mut settled = Leader::new(1);
    settled.now_ms = SILENCE_MS;
    settled.ask(2, patient);
    assert!(settled.grant(2).is_some());
}

#[test]
fn only_waiters_that_the_holder_has_answered_hear_its_name() {
    let mut leader = Leader::new(1);
    leader.ask(1, keep(&Grant { number: 5, baton: Vec::new() }, 0));
    leader.wait(2);
    leader.wait(1);
    let Answer::Granted { grant, last_waiter } = leader.heard[&1].clone() else { panic!() };
    leader.wait(3);
    leader.beat(1, keep(&grant, last_waiter), BEAT_MS);
    let holder = LockHolder { key: "app".into(), name: "process 1".into(), held_ms: 70 + BEAT_MS };
    assert_eq!(leader.heard[&2], Answer::Waiting(Some(holder.clone())));
    assert_eq!(leader.heard[&3], Answer::Waiting(None));
    assert_eq!(leader.table.holders("file".into()), [holder]);
    assert_eq!(leader.table.holders("f".into()), []);
}

#[test]
fn a_full_table_refuses_until_its_clients_are_silent() {
    let mut leader = Leader::new(1);
    for key in 0..=LOCKS_MAX {
        leader.key = key.to_string();
        leader.ask(1, WAIT);
    }
    assert_eq!(leader.heard[&1], Answer::Full);
    leader.now_ms += SILENCE_MS + 1;
    leader.ask(1, WAIT);
    assert!(leader.grant(1).is_some());
    assert_eq!(leader.table.locks.len(), 1);
}
