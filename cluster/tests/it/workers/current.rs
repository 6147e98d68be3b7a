//! Current reads, the default freshness and `max_age`, in real nodes, their workers and guests.

use std::task::Waker;
use std::time::{Duration, Instant};

use quorate_cluster::{LeaderLock, LockStatus};
use quorate_kit::Relay;
use quorate_kit::cluster::{Node, Tweak};

use super::*;

/// Three nodes with this default. The last is shared, and reaches the others through relays.
struct Site {
    nodes: Vec<Node>,
    relays: [Relay; 2],
    name: String,
    address: String,
}

impl Site {
    fn start(freshness: Freshness) -> Self {
        Self::start_with(freshness, |params| params)
    }

    fn start_with(freshness: Freshness, tweak: Tweak) -> Self {
        Self::open(freshness, tweak, true)
    }

    fn open(freshness: Freshness, tweak: Tweak, uses_relays: bool) -> Self {
        let (addresses, name) = (free_addresses(3), new_name());
        let relays = [Relay::to(&addresses[0]), Relay::to(&addresses[1])];
        let relayed = vec![relays[0].addr(), relays[1].addr(), addresses[2].clone()];
        let nodes = side_by_side(0..3, |id| {
            let list = if id == 2 && uses_relays { &relayed } else { &addresses };
            // The last node never leads.
            let options = Options::from(tweak(params(list, &[2, 2, 1], id))).freshness(freshness);
            counters::open(if id == 2 { options.shared(&name) } else { options }).unwrap()
        });
        Self { nodes, relays, name, address: addresses[2].clone() }
    }
}

fn begin(db: &Database) -> Result<(), BeginError> {
    db.connect().unwrap().begin(Access::ReadOnly, Isolation::Snapshot).map(drop)
}

fn begin_as(db: &Database, freshness: Freshness) -> Result<(), FreshError> {
    db.connect().unwrap().begin_fresh(Access::ReadOnly, Isolation::Snapshot, freshness).map(drop)
}

fn await_lease(db: &Database) -> Connection {
    let con = db.connect().unwrap();
    eventually("it has a lease", || con.has_lease());
    con
}

#[test]
fn by_default_nodes_workers_and_guests_see_each_commit_at_once() {
    let site = Site::start(Freshness::Current);
    let worker = attach(&site.name);
    let options = GuestOptions::default().with_freshness(Freshness::Current);
    let guest = Database::visit(&site.address, options).unwrap();
    let all: Vec<&Database> = site.nodes.iter().map(|it| &it.db).chain([&worker, &guest]).collect();
    let leased = await_lease(&worker);
    let mut under_lease = 0;
    for round in 0..100 {
        add(&mut all[round % 5].connect().unwrap(), "n", 1).unwrap();
        under_lease += usize::from(leased.has_lease());
        for reader in &all {
            assert_eq!(amount(reader, "n"), Some(round as i64 + 1));
        }
    }
    assert!(under_lease > 0 && !guest.connect().unwrap().has_lease());
}

#[test]
fn a_cut_off_owners_lease_runs_out_before_a_commit_or_its_outcome_is_reported() {
    let site = Site::start(Freshness::Local);
    let worker = attach(&site.name);
    let leased = await_lease(&worker);
    site.relays.iter().for_each(Relay::freeze);
    let impatient = CommitOptions::default().limit(Duration::from_millis(50));
    let commit = start_add(&site.nodes[0].db, "n", impatient);
    let id = commit.id().unwrap();
    let _in_doubt_unless_the_machine_stalls = commit.wait();
    if let Outcome::Committed(index) = site.nodes[1].db.outcome(id).unwrap() {
        assert!(!leased.has_lease() || worker.visible_index() >= index);
    }
    try_add(&site.nodes[0].db, "m", 1).unwrap();
    assert!(!leased.has_lease());
    assert_eq!(amount(&worker, "m"), None, "a local read goes on");
    site.relays.iter().for_each(Relay::heal);
    eventually("it is current again", || begin_as(&worker, Freshness::Current).is_ok());
    assert_eq!(amount(&worker, "m"), Some(1));
    await_lease(&worker);
}

#[test]
fn without_a_quorum_the_default_fails_and_local_reads_go_on() {
    let site = Site::start(Freshness::Current);
    let (node, worker) = (&site.nodes[2].db, attach(&site.name));
    let options = AttachOptions::default().with_freshness(Freshness::Local);
    let local_worker = Database::attach(&site.name, options).unwrap();
    site.relays.iter().for_each(Relay::cut);
    thread::sleep(Database::LEASE_WAIT); // a lease may still be on its way
    for db in [node, &worker] {
        eventually("it fails", || matches!(begin(db), Err(BeginError::NotFresh { .. })));
        assert!(matches!(begin_as(db, Freshness::Current), Err(FreshError::NoQuorum { .. })));
        begin_as(db, Freshness::Local).unwrap();
        let failed = db.transact(Isolation::Snapshot, |_| Ok(()));
        assert!(matches!(failed, Err(Error::Begin(BeginError::NotFresh { .. }))), "{failed:?}");
    }
    begin(&local_worker).unwrap();
}

#[test]
fn reads_fail_once_the_data_may_be_older_than_max_age_and_work_again_afterwards() {
    const MAX_AGE: Duration = Duration::from_millis(400);
    let site = Site::start(Freshness::Local);
    let worker = AttachOptions::default().with_max_age(MAX_AGE);
    let guest = GuestOptions::default().with_max_age(MAX_AGE).with_addresses([""; 0]);
    let clients = [
        Database::attach(&site.name, worker).unwrap(),
        Database::visit(&site.address, guest).unwrap(),
    ];
    clients.iter().for_each(|db| eventually("it reads", || begin(db).is_ok()));
    site.relays.iter().for_each(Relay::freeze);
    try_add(&site.nodes[0].db, "n", 1).unwrap();
    let committed = Instant::now();
    eventually("the commit is old", || committed.elapsed() > MAX_AGE);
    for db in &clients {
        assert!(matches!(begin(db), Err(BeginError::TooOld { max_age_ms: 400, .. })));
        let known = Freshness::AtLeast(db.visible_index());
        assert!(matches!(begin_as(db, known), Err(FreshError::Begin(BeginError::TooOld { .. }))));
    }
    site.relays.iter().for_each(Relay::heal);
    for db in &clients {
        eventually("it reads again", || begin(db).is_ok());
        assert_eq!(amount(db, "n"), Some(1));
    }
    assert_eq!(site.nodes[0].db.visible_index(), Index(1), "max_age needs no lease");
}

#[test]
fn a_wait_for_a_log_index_confirms_an_overdue_age_afterwards() {
    let site = Site::start(Freshness::Local);
    let options = AttachOptions::default().with_max_age(Duration::ZERO);
    let worker = Database::attach(&site.name, options).unwrap();
    let next = Freshness::AtLeast(worker.visible_index().next());
    let confirmation = worker.connect().unwrap().confirm(Some(next)).unwrap();
    try_add(&site.nodes[0].db, "n", 1).unwrap();
    assert_eq!(confirmation.wait(), Ok(()));
}

#[test]
fn a_tolerant_reader_gets_the_local_copy_while_there_is_no_quorum() {
    let site = Site::start(Freshness::Local);
    let con = attach(&site.name).connect().unwrap();
    eventually("it is current", || con.fresh_if_possible(true, None) == Ok(None));
    site.relays.iter().for_each(Relay::freeze);
    eventually("it is not", || con.fresh_if_possible(true, None).unwrap().is_some());
    let strict = con.fresh_if_possible(true, Some(Duration::from_millis(100)));
    assert!(matches!(strict, Err(BeginError::TooOld { .. })), "{strict:?}");
    assert!(con.fresh_if_possible(true, Some(PATIENCE * 10)).unwrap().is_some());
    let stale_reads = || site.nodes[2].db.health().lease.unwrap().stale_reads;
    eventually("the owner has counted its worker's reads", || stale_reads() == 2);
    site.relays.iter().for_each(Relay::heal);
    eventually("it is current again", || con.fresh_if_possible(true, None) == Ok(None));
}

#[test]
fn a_tolerant_reader_fails_while_its_node_is_only_behind() {
    fn patient(
        mut params: quorate_cluster::ClusterParams,
        election_timeout_ms: u64,
    ) -> quorate_cluster::ClusterParams {
        (params.election_timeout_ms, params.commit_limit_ms) = (election_timeout_ms, 1_000);
        params.departed_after_ms = 20_000;
        params.with_read_leases(false)
    }
    let knows_its_leader: Tweak = |params| patient(params, 20_000);
    let begins_an_election: Tweak = |params| patient(params, 1_000);
    side_by_side([knows_its_leader, begins_an_election], tolerant_readers_behind);
}

fn tolerant_readers_behind(tweak: Tweak) {
    let site = Site::start_with(Freshness::Local, tweak);
    let timeout = Duration::from_secs(1);
    let worker = Database::attach(&site.name, AttachOptions::default().with_timeout(timeout));
    let guest = GuestOptions::default().with_timeout(timeout).with_addresses([""; 0]);
    let (worker, guest) = (worker.unwrap(), Database::visit(&site.address, guest).unwrap());
    let all = [&site.nodes[2].db, &worker, &guest];
    let read = |db: &Database| db.connect().unwrap().fresh_if_possible(true, None);
    site.relays.iter().for_each(Relay::freeze);
    for read in side_by_side(all, read) {
        assert!(matches!(read, Err(BeginError::NotFresh { .. })), "{read:?}");
    }
    site.relays.iter().for_each(Relay::heal);
    all.into_iter().for_each(|db| eventually("it reads again", || read(db) == Ok(None)));
    assert_eq!(site.nodes[2].db.health().lease.unwrap().stale_reads, 0);
}

#[test]
fn a_guests_reads_get_its_node_a_lease_and_then_ask_no_leader() {
    let site = Site::start(Freshness::Local);
    let guest = Database::visit(&site.address, GuestOptions::default()).unwrap();
    let lease = || site.nodes[2].db.health().lease.unwrap();
    eventually("a read has used the lease", || {
        let before = lease().unleased_reads;
        begin_as(&guest, Freshness::Current).unwrap();
        before > 0 && lease().unleased_reads == before
    });
    site.relays.iter().for_each(Relay::freeze);
    try_add(&site.nodes[0].db, "n", 1).unwrap();
    let read = guest.connect().unwrap().fresh(Freshness::Current, Some(Duration::from_millis(100)));
    assert!(read.is_err(), "the lease has run out, and the commit is missing");
}

#[test]
fn a_node_that_ends_gives_up_its_workers_locks_but_not_its_guests() {
    side_by_side([true, false], locks_at_the_end);
}

fn locks_at_the_end(detaches: bool) {
    // An election would end the guest's lock too.
    let patient: Tweak = |mut params| {
        (params.election_timeout_ms, params.departed_after_ms) = (20_000, 20_000);
        params
    };
    // A relay can pass on the end of one connection before the last letter on the other. The letter
    // is then lost, and the worker's lock ends only by its silence.
    let mut site = Site::open(Freshness::Local, patient, false);
    let guest = GuestOptions::default().with_addresses([""; 0]);
    let clients = [attach(&site.name), Database::visit(&site.address, guest).unwrap()];
    let _locks = [(&clients[0], "worker"), (&clients[1], "guest")].map(|(db, key)| {
        let mut lock = LeaderLock::new(db, "A", key);
        lock.request(Duration::ZERO);
        eventually("it is held", || {
            lock.poll(Waker::noop()).is_ok() && *lock.status() == LockStatus::Held
        });
        lock
    });
    if detaches {
        site.nodes[2].db.connect().unwrap().detach().unwrap();
    }
    site.nodes.truncate(2);
    // Without a waiter, silence would never end a lock.
    eventually("only the guest holds one", || {
        let holders = LeaderLock::holders(&site.nodes[0].db, "A", PATIENCE).unwrap();
        holders.iter().map(|holder| &holder.key).eq(["guest"])
    });
}

#[test]
fn a_standalone_owners_worker_is_current_until_the_owner_is_gone() {
    let name = new_name();
    let owner = own(&name, Options::default().freshness(Freshness::Current));
    let options = AttachOptions::default().with_timeout(Duration::from_millis(200));
    let worker = Database::attach(&name, options).unwrap();
    assert!(worker.connect().unwrap().confirm(None).is_none(), "it sends no message");
    drop(owner);
    assert!(!worker.connect().unwrap().has_lease());
    assert!(matches!(begin(&worker), Err(BeginError::NotFresh { .. })));
    let owner = own(&name, Options::default());
    try_add(&owner, "n", 1).unwrap();
    eventually("it has the new owner", || begin_as(&worker, Freshness::Current).is_ok());
    assert_eq!(amount(&worker, "n"), Some(1));
    assert_eq!(worker.default_freshness(), Freshness::Local, "and that owner's default");
}
