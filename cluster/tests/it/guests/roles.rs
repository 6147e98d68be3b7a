//! Every request with every role, by certificate and by secret, and the end of rights.

use quorate_cluster::{
    AdminAnswer, AdminClient, AdminClientError, AdminError, AdminRequest, CallError, CallOptions,
    CertificateInfo, ClusterBackup, Credentials, Database, Freshness, GuestError, GuestOptions,
    NodeId, OutcomeError, REVOKED_CLASS, RejectReason, Revoked, TlsParams, UserRole,
};
use quorate_engine::{
    Access, CommitError, CommitOptions, Error, Isolation, SchemaChangeError, TransactionId,
};
use quorate_kit::certificates::{Ca, Certificate, as_ca};
use quorate_kit::counters;
use quorate_schema::{Dictionary, Value};
use rcgen::SanType;

use super::changes::{count, create, put, rename};
use super::patient;
use crate::support::{Cluster, PATIENCE, amount, eventually, try_add};

const SECRET: &str = "the secret of all nodes";

fn secret(role: UserRole) -> String {
    format!("the secret of the {role}")
}

fn with_tls(ranks: &[u32]) -> (Cluster, Ca) {
    let ca = Ca::new();
    let files: Vec<_> = (0..ranks.len() as u32).map(|id| ca.node(id)).collect();
    let cluster = Cluster::start_by(ranks, move |params| {
        let tls = files[params.node_id as usize].clone();
        counters::open(params.with_tls(tls))
    });
    (cluster, ca)
}

fn user(ca: &Ca, name: &str, role: UserRole, classes: &[&str]) -> Credentials {
    let made = Certificate::new(name, Some(&ca.root), |params| {
        let uri =
            |class: &&str| SanType::URI(CertificateInfo::class_uri(class).try_into().unwrap());
        let host = SanType::DnsName(format!("{role}.quorate").try_into().unwrap());
        params.subject_alt_names = classes.iter().map(uri).chain([host]).collect();
    });
    Credentials::default().with_tls(TlsParams::new(made.pem, made.key, ca.path("ca.pem")))
}

fn options(credentials: &Credentials) -> GuestOptions {
    patient().with_credentials(credentials.clone())
}

/// Makes every request, and returns the names of those that were not denied.
fn allowed(cluster: &Cluster, credentials: &Credentials) -> String {
    use {AdminClientError::Rejected, GuestError::Connect, RejectReason::Denied};
    let (address, node) = (&cluster.addresses[0], NodeId(9));
    let nobody = || Revoked::User("nobody".into());
    let requests = [
        ("status", AdminRequest::Status),
        ("add", AdminRequest::AddNode { addr: address.clone(), rank: 0 }),
        ("remove", AdminRequest::RemoveNode { node }),
        ("rank", AdminRequest::SetRank { node, rank: 1 }),
        ("address", AdminRequest::SetAddress { node, addr: address.clone() }),
        ("transfer", AdminRequest::TransferLeadership { to: node }),
        ("recover", AdminRequest::Recover),
        ("revoke", AdminRequest::Revoke(nobody())),
        ("reinstate", AdminRequest::Reinstate(nobody())),
    ];
    let mut client = AdminClient::connect_as(address, PATIENCE, credentials).unwrap();
    let mut names = Vec::new();
    for (name, request) in requests {
        if !matches!(client.request(&request).unwrap(), AdminAnswer::Refused(AdminError::Denied(_)))
        {
            names.push(name);
        }
    }
    macro_rules! attempt {
        ($name:literal, $result:expr, $denied:pat) => {
            match $result {
                Err($denied) => None,
                other => Some(other.unwrap()).inspect(|_| names.push($name)),
            }
        };
    }
    let options = options(credentials);
    attempt!(
        "backup",
        ClusterBackup::begin(address, &options),
        Connect(Rejected { reason: Denied(_), .. })
    );
    let guest = attempt!(
        "visit",
        Database::visit(address, options),
        Connect(Rejected { reason: Denied(_), .. })
    );
    if let Some(guest) = guest {
        guest.connect().unwrap().fresh(Freshness::Linearizable, None).unwrap();
        let id = TransactionId { origin: 7, sequence: 7 };
        let name = format!("T{}", guest.visible_index().0);
        attempt!("commit", try_add(&guest, &name, 1), CommitError::Denied { .. });
        cluster.db(0).register("p", |_, _, _| Ok(Vec::new()));
        cluster.db(0).offer_service("s", |_| Vec::new());
        let called = guest.call_async("p", b"", CallOptions::default()).wait();
        attempt!("call", called, CallError::Commit(CommitError::Denied { .. }));
        let served = guest.ask_service("s", b"", PATIENCE).wait();
        attempt!("service", served, CallError::Commit(CommitError::Denied { .. }));
        attempt!("outcome", guest.outcome(id), OutcomeError::Denied);
        attempt!("schema", create(&guest, &name), SchemaChangeError::Denied { .. });
    }
    names.join(" ")
}

const ALLOWED: [&str; 4] = [
    "status",
    "status backup visit",
    "status backup visit commit call service outcome",
    "status add remove rank address transfer recover revoke reinstate backup visit commit call \
     service outcome schema",
];

#[test]
fn a_certificate_allows_the_requests_of_its_role() {
    let (cluster, ca) = with_tls(&[1]);
    assert_eq!(UserRole::ALL.map(|role| allowed(&cluster, &user(&ca, "ann", role, &[]))), ALLOWED);
    assert_eq!(count(cluster.db(0), "Counter"), Some(2));
    let released = |name| allowed(&cluster, &Credentials::default().with_tls(ca.named(name)));
    assert_eq!([released("operator"), released("node-5")], [ALLOWED[3], ALLOWED[0]]);
    cluster.stop();
}

#[test]
fn a_secret_allows_the_requests_of_its_role_until_it_is_withdrawn() {
    let cluster = Cluster::start_with(&[1], |params| {
        let roles = UserRole::ALL.into_iter();
        roles.fold(params.with_secret(SECRET), |it, role| it.with_role_secret(role, secret(role)))
    });
    let of = |role| Credentials::default().with_secret(secret(role));
    assert_eq!(UserRole::ALL.map(|role| allowed(&cluster, &of(role))), ALLOWED);
    assert_eq!(allowed(&cluster, &Credentials::default().with_secret(SECRET)), ALLOWED[3]);

    let writer = Database::visit(&cluster.addresses[0], options(&of(UserRole::Writer))).unwrap();
    let without = quorate_kit::cluster::params(&cluster.addresses, &[1], 0).with_secret(SECRET);
    cluster.db(0).cluster().unwrap().reload_credentials(&without).unwrap();
    let mut con = writer.connect().unwrap();
    let tx = con.begin(Access::ReadWrite, Isolation::Snapshot).unwrap();
    tx.insert_values("Counter", &[]).unwrap();
    tx.commit_with(CommitOptions::default().limit(std::time::Duration::ZERO)).unwrap_err();
    assert_eq!(count(cluster.db(0), "Counter"), Some(3));
    cluster.stop();
}

#[test]
fn a_writer_can_only_make_a_field_nullable_that_it_drops() {
    let (cluster, ca) = with_tls(&[1]);
    let visit =
        |role| Database::visit(&cluster.addresses[0], options(&user(&ca, "ann", role, &[])));
    let program = "declare database test; class Counter { drop field name; signed<8> amount; };";
    let program = Dictionary::parse(program).unwrap();
    let is_nullable = || cluster.db(0).dictionary().classes()[0].fields[0].nullable;
    assert_eq!(visit(UserRole::Reader).unwrap().admit_schema(&program), Ok(Ok(())));
    assert!(!is_nullable());

    let writer = visit(UserRole::Writer).unwrap();
    let from = writer.dictionary();
    for more in [("signed<8> amount", "nullable signed<8> amount"), ("unique tree", "tree")] {
        let text = counters::DDL.replace("string name", "nullable string name");
        let to = Dictionary::parse(&text.replace(more.0, more.1)).unwrap();
        assert!(matches!(writer.change_schema(from, &to), Err(SchemaChangeError::Denied { .. })));
    }
    assert_eq!(writer.admit_schema(&program), Ok(Ok(())));
    assert!(is_nullable());
    cluster.stop();
}

#[test]
fn a_reader_of_listed_classes_gets_no_other_record() {
    let (cluster, ca) = with_tls(&[1]);
    let (node, address) = (cluster.db(0), &cluster.addresses[0]);
    create(node, "Open").unwrap();
    put(node, "Open", "for all");
    try_add(node, "hidden", 1).unwrap();
    let ann = options(&user(&ca, "ann", UserRole::Reader, &["Open", "Missing"]));
    let greedy = Database::visit(address, ann.clone().with_classes(["Open", "Counter"]));
    assert!(matches!(greedy, Err(GuestError::Denied { .. })), "{greedy:?}");
    assert!(matches!(ClusterBackup::begin(address, &ann), Err(GuestError::Denied { .. })));

    let guest = Database::visit(address, ann).unwrap();
    let held = || guest.statistics().classes.iter().map(|class| class.records).sum::<u64>();
    assert_eq!((count(&guest, "Open"), count(&guest, "Counter"), held()), (Some(1), None, 1));
    create(node, "Secret").unwrap();
    put(node, "Secret", "for few");
    eventually("the guest has caught up", || guest.visible_index() == node.visible_index());
    assert_eq!((held(), guest.guest_status().unwrap().images), (1, 1));
    rename(node, "Open", "Closed");
    put(node, "Closed", "for few");
    eventually("the guest has caught up", || guest.visible_index() == node.visible_index());
    assert_eq!(held(), 0, "the right goes by the name");
    cluster.stop();
}

fn is_refused(address: &str, credentials: &Credentials) -> bool {
    match AdminClient::connect_as(address, PATIENCE, credentials) {
        Err(AdminClientError::Rejected { reason: RejectReason::Revoked, .. }) => true,
        other => other.map(|_| false).unwrap(),
    }
}

#[test]
fn an_operator_revokes_and_changes_members_in_a_full_database() {
    let ca = Ca::new();
    let files = [0, 1].map(|id| ca.node(id));
    let small = || quorate_engine::DatabaseParams::default().with_segment_size_bytes(256 << 10);
    let cluster = Cluster::start_by(&[1, 1], move |params| {
        let tls = files[params.node_id as usize].clone();
        counters::open(quorate_cluster::Options::from(params.with_tls(tls)).database(small()))
    });
    let ann = user(&ca, "ann", UserRole::Writer, &[]);
    let guest = Database::visit(&cluster.addresses[1], options(&ann)).unwrap();
    let mut names = 0..;
    for width in [5000, 100, 1] {
        while try_add(&guest, &format!("{:width$}", names.next().unwrap()), 1).is_ok() {}
    }
    for id in [0, 1] {
        let operator = cluster.db(id).cluster().unwrap();
        assert_eq!(operator.revoke(Revoked::User("ann".into())), Ok(Vec::new()));
        operator.set_rank(NodeId(id), 2).unwrap();
    }
    assert!(is_refused(&cluster.addresses[0], &ann));
    assert!(matches!(try_add(cluster.db(0), "more", 1), Err(CommitError::SegmentFull { .. })));
}

mod slow {
    use quorate_cluster::{Durability, Options};
    use quorate_kit::mount::Mounts;

    use super::*;

    #[test]
    fn an_operator_revokes_and_changes_members_when_deletes_have_used_up_their_reserve() {
        let Some(mounts) = Mounts::private() else { return };
        let folders = [(); 3].map(|()| tempfile::tempdir().unwrap());
        let disks = folders.iter().map(|folder| mounts.disk_of("8m", folder.path()));
        let Some(disks) = disks.collect::<Option<Vec<_>>>() else { return };
        let (ca, paths) = (Ca::new(), folders.each_ref().map(|folder| folder.path().join("db")));
        let files = [0, 1, 2].map(|id| ca.node(id));
        let cluster = Cluster::start_by(&[1, 1, 1], move |params| {
            let id = params.node_id as usize;
            let options = Options::from(params.with_tls(files[id].clone()));
            counters::open(options.durable(Durability::sync(&paths[id])))
        });
        let db = cluster.db(1);
        let insert = |tx: &quorate_engine::Transaction<'_>, number: u32| {
            tx.insert_values("Counter", &[("name", format!("{number:200}").into())]).map(drop)
        };
        db.transact(Isolation::Snapshot, |tx| (0..2000).try_for_each(|at| insert(tx, at))).unwrap();
        disks.iter().for_each(|disk| drop(disk.fill()));
        (0..).find(|number| try_add(db, &number.to_string(), 1).is_err());
        let delete = || {
            // The ballast would take the room that a lagging node is just drawing from its reserve.
            let has_all = |id| cluster.db(id).visible_index() >= db.visible_index();
            eventually("all nodes have the last commit", || (0..3).all(has_all));
            disks.iter().for_each(|disk| drop(disk.fill()));
            db.transact(Isolation::Snapshot, |tx| tx.delete(tx.scan("Counter")?.next().unwrap().0))
        };
        let deleted = std::iter::from_fn(|| delete().ok()).count();
        assert!(deleted > 100, "{deleted}");
        let refusal = delete().unwrap_err().to_string();
        // The refusal also quotes this node's own report, which may still allow deletes.
        assert!(refusal.contains("Too few nodes have disk space left"), "{refusal}");

        let operator = db.cluster().unwrap();
        operator.revoke(Revoked::User("ann".into())).unwrap();
        operator.set_rank(NodeId(0), 2).unwrap();
        operator.remove_node(NodeId(2)).unwrap();
        eventually("the node is out", || db.cluster_status().unwrap().members.len() == 2);
    }
}

#[test]
fn a_revocation_ends_open_connections_on_all_nodes_and_reaches_those_that_were_away() {
    let (mut cluster, ca) = with_tls(&[1, 1, 1]);
    let addresses = cluster.addresses.clone();
    let [ann, bob] = ["ann", "bob"].map(|name| user(&ca, name, UserRole::Operator, &[]));
    let guests = [&ann, &bob].map(|it| Database::visit(&addresses[1], options(it)).unwrap());
    let mut client = AdminClient::connect_as(&addresses[1], PATIENCE, &ann).unwrap();
    let listed = cluster.db(1).health().guest_list.remove(0);
    assert_eq!((&*listed.name, &*listed.role), ("ann", "operator"));
    let serial = Revoked::Serial(listed.serial.unwrap());
    let own = client.request(&AdminRequest::Revoke(serial.clone())).unwrap();
    assert!(matches!(own, AdminAnswer::Refused(AdminError::Invalid { .. })), "{own:?}");

    cluster.kill(2);
    let operator = cluster.db(0).cluster().unwrap();
    assert_eq!(operator.revoke(serial), Ok(vec![NodeId(2)]));
    client.request(&AdminRequest::Status).unwrap_err();
    assert!(matches!(try_add(&guests[0], "by ann", 1), Err(CommitError::Denied { .. })));
    try_add(&guests[1], "by bob", 1).unwrap();
    assert_eq!(amount(&guests[1], "by ann"), None);
    let erased = guests[1].transact(Isolation::Snapshot, |tx| {
        let (handle, _) = tx.scan(REVOKED_CLASS)?.next().unwrap();
        tx.delete(handle)
    });
    assert!(matches!(erased, Err(Error::Commit(CommitError::Denied { .. }))), "{erased:?}");
    cluster.open_all(&[2]);
    assert!(
        addresses.iter().all(|address| is_refused(address, &ann) && !is_refused(address, &bob))
    );

    let (renewed, name) = (user(&ca, "ann", UserRole::Reader, &[]), Revoked::User("ann".into()));
    assert!(!is_refused(&addresses[0], &renewed));
    operator.revoke(name.clone()).unwrap();
    assert!(is_refused(&addresses[0], &renewed));
    operator.request(AdminRequest::Reinstate(name));
    assert!(!is_refused(&addresses[0], &renewed) && is_refused(&addresses[0], &ann));
    cluster.stop();
}

#[test]
fn a_node_with_a_revoked_certificate_is_cut_off_until_it_has_another() {
    let (cluster, ca) = with_tls(&[1, 1, 1]);
    let serial = CertificateInfo::read(ca.path("node-2.pem")).unwrap().serial;
    cluster.db(0).cluster().unwrap().revoke(Revoked::Serial(serial)).unwrap();
    let is_linked = |id| cluster.db(id).cluster_status().unwrap().members[2].connected;
    eventually("both have closed their links", || !is_linked(0) && !is_linked(1));
    try_add(cluster.db(0), "meanwhile", 1).unwrap();
    assert_eq!(amount(cluster.db(2), "meanwhile"), None);
    ca.node(2);
    eventually("it is back", || amount(cluster.db(2), "meanwhile") == Some(1));
}

#[test]
fn the_certificate_of_a_node_that_the_quorum_needs_is_revoked_only_by_force() {
    let (cluster, ca) = with_tls(&[1, 1, 1]);
    let of = |id| {
        Revoked::Serial(CertificateInfo::read(ca.path(&format!("node-{id}.pem"))).unwrap().serial)
    };
    let operator = cluster.db(0).cluster().unwrap();
    eventually("all work", || operator.status().unwrap().can_lose() == Some(1));
    operator.revoke(of(2)).unwrap();
    for needed in [0, 1] {
        let refused = operator.revoke(of(needed));
        assert!(matches!(refused, Err(AdminError::WouldLoseQuorum(_))), "{refused:?}");
    }
    try_add(cluster.db(1), "goes on", 1).unwrap();
    let forcing = (operator.clone(), AdminRequest::Forced(Box::new(AdminRequest::Revoke(of(1)))));
    std::thread::spawn(move || forcing.0.request(forcing.1));
    eventually("it is cut off", || !operator.status().unwrap().quorum);
}

#[test]
fn a_revocation_concerns_one_issuer_unless_an_older_release_stored_it() {
    let (cluster, ca) = with_tls(&[1]);
    let (address, operator) = (&cluster.addresses[0], cluster.db(0).cluster().unwrap());
    let later = Certificate::new("a later CA", None, as_ca);
    let [(ann, _), (bob, bobs)] = [&ca.root, &later].map(|issuer| {
        let made = Certificate::new("a user", Some(issuer), |params| {
            params.serial_number = Some(7.into());
            params.subject_alt_names = vec![SanType::DnsName("reader.quorate".try_into().unwrap())];
        });
        let info = CertificateInfo::read(&made.pem).unwrap();
        let tls = TlsParams::new(made.pem, made.key, ca.path("ca.pem"));
        (
            Credentials::default().with_tls(tls),
            Revoked::Issued { issuer: info.issuer, serial: info.serial },
        )
    });
    let refused = || [&ann, &bob].map(|user| is_refused(address, user));
    let seven = || Revoked::Serial("7".into());
    operator.revoke(seven()).unwrap();
    std::fs::write(ca.path("ca.pem"), format!("{}{}", ca.root.pem, later.pem)).unwrap();
    assert_eq!(refused(), [true, false]);
    operator.revoke(bobs.clone()).unwrap();
    assert_eq!(refused(), [true, true]);
    operator.request(AdminRequest::Reinstate(bobs.clone()));
    assert_eq!(refused(), [true, false]);
    operator.request(AdminRequest::Reinstate(seven()));
    assert_eq!(refused(), [false, false]);

    let stored = [
        ("number", Value::Unsigned(100)),
        ("kind", "serial".into()),
        ("subject", "07".into()),
        ("revoked", Value::Boolean(true)),
        ("caller", "an older node".into()),
        ("at", Value::DateTime(0)),
    ];
    cluster
        .db(0)
        .transact(Isolation::Snapshot, |tx| tx.insert_values(REVOKED_CLASS, &stored))
        .unwrap();
    eventually("both are refused", || refused() == [true, true]);
    operator.request(AdminRequest::Reinstate(bobs));
    assert_eq!(refused(), [false, false]);
    cluster.stop();
}

#[test]
fn readers_that_take_all_places_do_not_lock_the_operator_out() {
    let cluster = Cluster::start_with(&[1], |params| {
        params
            .with_secret(SECRET)
            .with_role_secret(UserRole::Reader, secret(UserRole::Reader))
            .with_max_guests(1)
    });
    let visit = |secret: &str| {
        Database::visit(&cluster.addresses[0], options(&Credentials::default().with_secret(secret)))
    };
    let _reader = visit(&secret(UserRole::Reader)).unwrap();
    let _operator = visit(SECRET).unwrap();
    for secret in [&secret(UserRole::Reader), SECRET] {
        assert!(matches!(visit(secret), Err(GuestError::TooManyGuests { limit: 1, .. })));
    }
    cluster.stop();
}
