//! Rules of expiry and derived keys in schema changes, and beside nodes that cannot read them.

use quorate_cluster::wire::{READS_KEY_SUFFIXES, READS_SCHEMA_FEATURES};
use quorate_cluster::{ClusterError, Database, Durability, Options};
use quorate_consensus::NodeId;
use quorate_engine::{Access, Isolation};
use quorate_schema::{ClassId, Dictionary};

use crate::schemas::{Program, kill};
use crate::support::eventually;
use crate::support::mini::{Mini, ready, settings};

const FACT: ClassId = ClassId(0);
const RANKS: [u32; 3] = [1; 3];

fn with(rule: &str) -> String {
    format!(
        "declare database mini; class Fact {{ string name; unique hash<name> by_name; {rule} }};"
    )
}

fn ttl(days: Option<u64>) -> String {
    with(&days.map(|days| format!("TTL_clock_time {days} d;")).unwrap_or_default())
}

fn days(of: &Dictionary) -> Option<u64> {
    of.expires(FACT).map(|rule| rule.after.as_secs() / 86_400)
}

fn in_force(mini: &Mini, node: usize) -> Option<u64> {
    days(mini.nodes[node].database.dictionary())
}

/// Restarts a node, and links it to `peers`.
pub(crate) fn restart(mini: &mut Mini, node: usize, ddl: &str, peers: &[usize]) {
    peers.iter().for_each(|peer| mini.cut(node, *peer));
    let mut settings = settings(node as u32, &RANKS);
    settings.identity.incarnation.0 += 1000 + u128::from(mini.now());
    mini.boot_with(settings, ddl);
    peers.iter().for_each(|peer| mini.link(node, *peer));
}

#[test]
fn a_program_with_a_rule_is_refused_beside_an_older_node() {
    let mut mini = Mini::start(&RANKS);
    mini.commit_when_ready("old");
    restart(&mut mini, 2, &ttl(Some(1)), &[0, 1]);
    mini.relink_without(2, 1, READS_SCHEMA_FEATURES);
    mini.run_until("it ends", |mini| mini.nodes[2].finished.is_some());
    assert_eq!(mini.nodes[2].finished, Some(Err(ClusterError::OlderMember { node: NodeId(1) })));
    assert_eq!(in_force(&mini, 0), None);
}

#[test]
fn a_program_with_derived_keys_is_refused_beside_an_older_node() {
    for members in [
        "tree<name nocase> i;",
        "vector<int4> v; tree<v> i;",
        "prefix<name> i;",
        "nullable rect<float> r; rtree<r> i;",
    ] {
        let mut mini = Mini::start(&RANKS);
        mini.commit_when_ready("old");
        restart(&mut mini, 2, &with(members), &[0, 1]);
        mini.relink_without(2, 1, READS_SCHEMA_FEATURES);
        mini.run_until("it ends", |mini| mini.nodes[2].finished.is_some());
        let error = mini.nodes[2].finished.clone().unwrap().unwrap_err().to_string();
        let cause = "nothing was changed: node 1 runs an older";
        assert!(error.starts_with(cause) && error.contains("indexes"), "{error}");
        assert!(!mini.nodes[0].database.dictionary().has_new_words());
    }
}

#[test]
fn a_program_with_a_key_suffix_is_refused_only_beside_an_older_node() {
    let ddl = with("int8 id = 0; unique hash<id> by_id; tree<name> i then id;");
    for lacked in [READS_KEY_SUFFIXES, 0] {
        let mut mini = Mini::start(&RANKS);
        mini.commit_when_ready("old");
        restart(&mut mini, 2, &ddl, &[0, 1]);
        mini.relink_without(2, 1, lacked);
        mini.run(7000);
        let refusal = Err(ClusterError::OlderMember { node: NodeId(1) });
        assert_eq!(mini.nodes[2].finished, (lacked != 0).then_some(refusal));
        assert_eq!(mini.nodes[0].database.dictionary().has_key_suffixes(), lacked == 0);
    }
}

#[test]
fn each_program_keeps_its_own_case_during_rolling_restarts() {
    let mut mini = Mini::start(&RANKS);
    mini.commit_when_ready("Old");
    for (key, folds) in [("<name nocase>", true), ("<name>", false)] {
        for node in 0..3 {
            let peers = [(node + 1) % 3, (node + 2) % 3];
            restart(&mut mini, node, &with("").replace("<name>", key), &peers);
            mini.run_until("it is ready", |mini| ready(mini, node));
            mini.run(7000);
            for (at, database) in mini.nodes.iter().map(|it| &it.database).enumerate() {
                let mut connection = database.connect().unwrap();
                let tx = connection.begin(Access::ReadOnly, Isolation::Snapshot).unwrap();
                let has = |name: &str| {
                    tx.find_record("Fact", "by_name", &[name.into()]).unwrap().is_some()
                };
                assert_eq!((has("Old"), has("OLD")), (true, (at <= node) == folds));
                assert_eq!(database.dictionary().index_count(), if node < 2 { 2 } else { 1 });
            }
        }
    }
}

#[test]
fn the_leader_logs_no_rule_beside_an_older_node() {
    let mut mini = Mini::start(&RANKS);
    mini.commit_when_ready("old");
    mini.relink_without(0, 1, READS_SCHEMA_FEATURES);
    restart(&mut mini, 2, &ttl(Some(1)), &[0, 1]);
    mini.run(5000);
    assert_eq!(in_force(&mini, 0), None);
    mini.relink_without(0, 1, 0);
    mini.run_until("it is logged", |mini| in_force(mini, 0) == Some(1));
}

#[test]
fn only_the_first_rule_needs_all_nodes() {
    let (program, ddl) = (Program::new(true), with("").replace("mini", "test"));
    let opened = program.open_all(&[(0, &ddl), (1, &ddl), (2, &ddl)]);
    let mut nodes: Vec<_> = opened.into_iter().map(|node| Some(node.unwrap())).collect();
    let first = nodes[0].take().unwrap();
    let keep = |count| {
        let from = first.db.dictionary();
        first.db.change_schema(
            from,
            &from.edit().set_keep("Fact", Some(("name", count))).finish().unwrap(),
        )
    };
    kill(&mut nodes[2]);
    eventually("it is missed", || !first.db.cluster_status().unwrap().members[2].connected);
    eventually("it is named", || {
        keep(9).unwrap_err().to_string().contains("node 2 is unreachable")
    });
    nodes[2] = Some(program.open(2, &ddl).unwrap());
    eventually("all read it", || keep(9).is_ok());
    kill(&mut nodes[1]);
    eventually("a quorum changes it", || keep(7).is_ok());
    let back = program.open(1, &ddl).unwrap();
    eventually("it has the rule", || {
        back.db.dictionary().keep(FACT).is_some_and(|it| it.count == 7)
    });
}

#[test]
fn a_database_on_disk_has_the_rules_of_its_program() {
    let folder = tempfile::tempdir().unwrap();
    let first = (with("TTL_count 100;"), None);
    let later = [Some(5), Some(2), None, Some(5), None, Some(3)].map(|days| (ttl(days), days));
    // The program behind this one takes a release back.
    let wider = (with("nullable int4 more; TTL_clock_time 8 d;"), Some(8));
    let all = [first].into_iter().chain(later.clone()).chain([wider]).chain(later);
    for (round, (ddl, wanted)) in (0..).zip(all) {
        let options = Options::default().durable(Durability::sync(folder.path()));
        let db = Database::open("mini", Dictionary::parse(&ddl).unwrap(), options).unwrap();
        let from = db.dictionary();
        assert_eq!((days(from), from.keep(FACT).is_some()), (wanted, round == 0));
        assert_eq!(db.statistics().classes[0].records, round);
        let name = [("name", round.to_string().into())];
        db.transact(Isolation::Snapshot, |tx| tx.insert_values("Fact", &name)).unwrap();
        if round == 9 {
            db.change_schema(from, &from.including("class T { int4 x; };").unwrap()).unwrap();
        }
        db.check().unwrap();
    }
}

mod slow {
    use super::*;

    #[test]
    fn rolling_restarts_add_change_and_remove_a_rule() {
        let (mut mini, mut before) = (Mini::start(&RANKS), None);
        mini.commit_when_ready("old");
        for wanted in [Some(5), Some(9), Some(5), None, Some(5), None] {
            for node in 0..3 {
                restart(&mut mini, node, &ttl(wanted), &[(node + 1) % 3, (node + 2) % 3]);
                mini.run_until("it is ready", |mini| ready(mini, node));
                mini.run(7000);
                let expected = if node < 2 { wanted.max(before) } else { wanted };
                assert_eq!([0, 1, 2].map(|node| in_force(&mini, node)), [expected; 3]);
            }
            before = wanted;
        }
    }
}
