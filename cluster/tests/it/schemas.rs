//! Newer schemas in a running cluster: nodes start one after the other with a newer program, and
//! commits go on.

use std::sync::atomic::{AtomicBool, AtomicI64, Ordering};
use std::thread;

use crate::support::{DDL, Node, add, amount, eventually, free_addresses, params, side_by_side};
use quorate_cluster::{ClusterError, Durability, OpenError, Options};
use quorate_engine::{Access, DatabaseParams, Error, EvolveError, Isolation};
use quorate_schema::Value;

/// Other places for all, wider numbers, a class, a field and an index more.
const NEWER: &str = "declare database test;
local class Note { string text; list; };
class Label { string text; list; };
class Counter {
    signed<4> step = 1;
    string name;
    signed<8> amount;
    unique tree<name> by_name;
    tree<amount, step> by_amount;
    list;
};
class Picture { unsigned<8> number; blob bytes; unique hash<number> by_number; };";

/// A program of three nodes, in memory or each with a folder of its own.
pub(crate) struct Program {
    folder: Option<tempfile::TempDir>,
    addresses: Vec<String>,
    database: DatabaseParams,
}

impl Program {
    pub(crate) fn new(is_on_disk: bool) -> Self {
        let folder = is_on_disk.then(|| tempfile::tempdir().unwrap());
        Self { folder, addresses: free_addresses(3), database: DatabaseParams::default() }
    }

    /// A program in memory with a segment of this size.
    pub(crate) fn with_segment(bytes: u64) -> Self {
        let database = DatabaseParams::default().with_segment_size_bytes(bytes);
        Self { database, ..Self::new(false) }
    }

    pub(crate) fn open(&self, id: u32, ddl: &str) -> Result<Node, OpenError> {
        let cluster = params(&self.addresses, &[1, 1, 1], id).with_connect(5_000, 50);
        let mut options = Options::default().cluster(cluster).database(self.database.clone());
        if let Some(folder) = &self.folder {
            let durability = Durability::sync(folder.path().join(id.to_string()));
            options = options.durable(durability.checkpoint_bytes(1 << 16));
        }
        Node::open("test", ddl, options)
    }

    /// True if each node has a checkpoint with this text, or if none writes any.
    pub(crate) fn checkpoints_have(&self, text: &str) -> bool {
        let Some(folder) = &self.folder else { return true };
        let has_text = |file: std::path::PathBuf| {
            let bytes = std::fs::read(file).unwrap_or_default();
            bytes.windows(text.len()).any(|part| part == text.as_bytes())
        };
        (0..3).all(|id| {
            let checkpoints = [0, 1].map(|at| folder.path().join(format!("{id}/checkpoint-{at}")));
            let files = checkpoints.iter().flat_map(|path| std::fs::read_dir(path).unwrap());
            files.into_iter().any(|file| has_text(file.unwrap().path()))
        })
    }

    /// Opens these nodes side by side, each with its schema.
    pub(crate) fn open_all(&self, nodes: &[(u32, &str)]) -> Vec<Result<Node, OpenError>> {
        side_by_side(nodes, |&(id, ddl)| self.open(id, ddl))
    }

    fn start(&self) -> Vec<Option<Node>> {
        let opened = self.open_all(&[(0, DDL), (1, DDL), (2, DDL)]);
        opened.into_iter().map(Result::unwrap).map(Some).collect()
    }
}

/// Ends a node abruptly.
pub(crate) fn kill(node: &mut Option<Node>) {
    node.take().unwrap().kill();
}

/// Runs `work` while the running nodes add to a counter; also returns the acknowledged sum.
fn while_others_add<R>(nodes: &[Option<Node>], work: impl FnOnce() -> R) -> (R, i64) {
    let (is_over, sum) = (AtomicBool::new(false), AtomicI64::new(0));
    let result = thread::scope(|scope| {
        for node in nodes.iter().flatten() {
            scope.spawn(|| {
                let mut con = node.db.connect().unwrap();
                loop {
                    add(&mut con, "shared", 1).unwrap();
                    sum.fetch_add(1, Ordering::Relaxed);
                    if is_over.load(Ordering::Relaxed) {
                        break; // every node adds at least once
                    }
                }
            });
        }
        let result = work();
        is_over.store(true, Ordering::Relaxed);
        result
    });
    (result, sum.into_inner())
}

pub(crate) fn all_are_equal(nodes: &[Option<Node>], sum: i64) {
    let all = || nodes.iter().flatten().map(|node| &node.db);
    eventually("all have all", || all().all(|db| amount(db, "shared") == Some(sum)));
    let newest = all().map(|db| db.visible_index()).max().unwrap();
    eventually("all are at one index", || all().all(|db| db.visible_index() >= newest));
    for db in all() {
        db.check().unwrap();
        assert_eq!(db.state_hash(), all().next().unwrap().state_hash());
        assert_eq!(db.dictionary(), all().next().unwrap().dictionary());
    }
}

fn restart_one_by_one(is_on_disk: bool) {
    let program = Program::new(is_on_disk);
    let mut nodes = program.start();
    let mut sum = 10;
    add(&mut nodes[0].as_ref().unwrap().db.connect().unwrap(), "shared", sum).unwrap();
    for id in 0..3 {
        kill(&mut nodes[id]);
        let (opened, told) = while_others_add(&nodes, || program.open(id as u32, NEWER));
        nodes[id] = Some(opened.unwrap());
        sum += told;
        // Also where the older program runs on.
        all_are_equal(&nodes, sum);
        for node in nodes.iter().flatten() {
            let mut con = node.db.connect().unwrap();
            con.transact(Isolation::Snapshot, |tx| {
                tx.insert_values("Label", &[("text", "new".into())])?;
                let key = [Value::Text("shared".into())];
                let (_, record) = tx.find_record("Counter", "by_name", &key)?.unwrap();
                assert_eq!(record.value("step")?, Value::Signed(1));
                Ok(())
            })
            .unwrap();
        }
    }
    // Starting the older program again undoes no schema change, not even one that could be undone.
    kill(&mut nodes[1]);
    nodes[1] = Some(program.open(1, DDL).unwrap());
    all_are_equal(&nodes, sum);
    assert!(nodes[1].as_ref().unwrap().db.dictionary().class_by_name("Label").is_some());
    for node in nodes.iter().flatten() {
        let taken = node.db.cluster_status().unwrap().counters.dictionaries;
        assert!(taken <= 1, "node {} took {taken} over", node.id);
    }
}

#[test]
fn nodes_start_one_by_one_with_a_newer_schema() {
    restart_one_by_one(false);
}

#[test]
fn nodes_with_disks_start_one_by_one_with_a_newer_schema() {
    restart_one_by_one(true);
}

pub(crate) fn refusal(opened: Result<Node, OpenError>) -> EvolveError {
    match opened.map(|node| node.id) {
        Err(OpenError::Cluster(ClusterError::Schema(error))) => error,
        other => panic!("{other:?}"),
    }
}

fn refuse(is_on_disk: bool) {
    let program = Program::new(is_on_disk);
    let mut nodes = program.start();
    let mut sum = 0;
    let mut con = nodes[0].as_ref().unwrap().db.connect().unwrap();
    for number in 0..2_u32 {
        con.transact(Isolation::Snapshot, |tx| {
            tx.insert_values("Picture", &[("number", number.into())]).map(drop)
        })
        .unwrap();
    }
    drop(con);
    kill(&mut nodes[2]);
    let other = DDL.replace("blob bytes;", "vector<float> bytes;");
    let twice =
        DDL.replace("blob bytes;", "blob bytes; signed<1> kind = 3; unique tree<kind> by_kind;");
    for (ddl, word) in [(other, "+     vector<float> bytes;"), (twice, "by_kind")] {
        let (opened, told) = while_others_add(&nodes, || program.open(2, &ddl));
        let text = refusal(opened).to_string();
        assert!(text.contains(word), "{text}");
        sum += told;
        all_are_equal(&nodes, sum);
    }
    nodes[2] = Some(program.open(2, NEWER).unwrap());
    all_are_equal(&nodes, sum);
}

#[test]
fn a_schema_that_does_not_fit_is_refused_and_disturbs_no_node() {
    refuse(false);
}

#[test]
fn a_schema_that_does_not_fit_is_refused_to_nodes_with_disks() {
    refuse(true);
}

/// One of two incompatible schemas comes first; the other node is told the cluster's schema by
/// then.
#[test]
fn one_of_two_competing_schema_changes_wins() {
    let program = Program::new(true);
    let mut nodes = program.start();
    add(&mut nodes[0].as_ref().unwrap().db.connect().unwrap(), "shared", 1).unwrap();
    kill(&mut nodes[1]);
    kill(&mut nodes[2]);
    let types = ["date", "double"];
    let [one, two] =
        types.map(|ty| DDL.replace("blob bytes;", &format!("blob bytes; nullable {ty} more;")));
    let mut opened = program.open_all(&[(1, &one), (2, &two)]);
    let lost = usize::from(opened[0].is_ok());
    let text = refusal(opened.remove(lost)).to_string();
    assert!(text.contains(&format!("-     nullable {} more;", types[1 - lost])), "{text}");
    nodes[2 - lost] = Some(opened.remove(0).unwrap());
    let winner = if lost == 0 { &two } else { &one };
    nodes[1 + lost] = Some(program.open(1 + lost as u32, winner).unwrap());
    all_are_equal(&nodes, 1);
}

/// All are stopped, and come back with a newer program.
#[test]
fn a_whole_cluster_comes_back_with_a_newer_schema() {
    let program = Program::new(true);
    let mut nodes = program.start();
    add(&mut nodes[0].as_ref().unwrap().db.connect().unwrap(), "shared", 1).unwrap();
    for ddl in [NEWER, DDL] {
        nodes.iter_mut().for_each(kill);
        let opened = program.open_all(&[(0, ddl), (1, ddl), (2, ddl)]);
        nodes = opened.into_iter().map(Result::unwrap).map(Some).collect();
        all_are_equal(&nodes, 1);
        let mut con = nodes[0].as_ref().unwrap().db.connect().unwrap();
        let tx = con.begin(Access::ReadOnly, Isolation::Snapshot).unwrap();
        assert_eq!(tx.scan("Label").unwrap().count(), 0, "it is there");
    }
}

/// A schema change that the records did not allow is requested again once they do.
fn repaired(is_on_disk: bool, whole: bool) {
    let program = Program::new(is_on_disk);
    let mut nodes = program.start();
    let twice =
        DDL.replace("blob bytes;", "blob bytes; signed<1> kind = 3; unique tree<kind> by_kind;");
    let mut con = nodes[0].as_ref().unwrap().db.connect().unwrap();
    for number in 0..2_u32 {
        con.transact(Isolation::Snapshot, |tx| {
            tx.insert_values("Picture", &[("number", number.into())]).map(drop)
        })
        .unwrap();
    }
    kill(&mut nodes[2]);
    refusal(program.open(2, &twice));
    con.transact(Isolation::Snapshot, |tx| {
        let key = [Value::Unsigned(1)];
        let (handle, _) = tx.find_record("Picture", "by_number", &key)?.unwrap();
        tx.delete(handle)
    })
    .unwrap();
    drop(con);
    if whole {
        thread::sleep(std::time::Duration::from_secs(3));
        kill(&mut nodes[0]);
        kill(&mut nodes[1]);
        let opened = program.open_all(&[(0, &twice), (1, &twice), (2, &twice)]);
        assert!(opened.iter().all(Result::is_ok));
        return;
    }
    let again = program.open(2, &twice);
    assert!(again.is_ok());
}

#[test]
fn a_refused_schema_is_taken_once_the_records_allow_it() {
    repaired(false, false);
}

#[test]
fn a_refused_schema_is_taken_later_by_nodes_with_disks() {
    repaired(true, false);
}

#[test]
fn a_refused_schema_is_taken_later_when_all_nodes_come_back_with_it() {
    repaired(true, true);
}

/// A node was away for two releases; the second takes back a default.
#[test]
fn a_node_may_have_missed_several_schemas() {
    let program = Program::new(true);
    let mut nodes = program.start();
    add(&mut nodes[0].as_ref().unwrap().db.connect().unwrap(), "shared", 1).unwrap();
    let second = DDL.replace("blob bytes;", "blob bytes; signed<1> kind = 3;");
    let third = DDL.replace("blob bytes;", "blob bytes; signed<1> kind;");
    kill(&mut nodes[2]);
    for ddl in [&second, &third] {
        kill(&mut nodes[1]);
        nodes[1] = Some(program.open(1, ddl).unwrap());
        thread::sleep(std::time::Duration::from_secs(3));
    }
    let back = program.open(2, &third);
    assert!(back.is_ok());
}

/// A newer program has no use for a local class; an older one remembers a record.
#[test]
fn older_programs_find_their_records_when_a_local_class_is_gone() {
    let program = Program::new(false);
    let first = "declare database test;
local class Note { string text; list; };
class Counter { string name; signed<8> amount; unique tree<name> by_name; list; };
class Picture { unsigned<4> number; blob bytes; unique hash<number> by_number; list; };";
    let second = first.replace("local class Note { string text; list; };", "");
    let opened = program.open_all(&[(0, first), (1, first), (2, first)]);
    let mut nodes: Vec<_> = opened.into_iter().map(Result::unwrap).map(Some).collect();
    let mut con = nodes[0].as_ref().unwrap().db.connect().unwrap();
    con.transact(Isolation::Snapshot, |tx| {
        tx.insert_values("Counter", &[("name", "shared".into()), ("amount", Value::Signed(1))])?;
        tx.insert_values("Picture", &[("number", 7_u32.into())]).map(drop)
    })
    .unwrap();
    let handle = con
        .transact(Isolation::Snapshot, |tx| {
            let key = [Value::Text("shared".into())];
            Ok(tx.find_record("Counter", "by_name", &key)?.unwrap().0)
        })
        .unwrap();
    kill(&mut nodes[2]);
    nodes[2] = Some(program.open(2, &second).unwrap());
    con.transact(Isolation::Snapshot, |tx| tx.delete(handle)).unwrap();
    let tx = con.begin(Access::ReadOnly, Isolation::Snapshot).unwrap();
    let left = (tx.scan("Counter").unwrap().count(), tx.scan("Picture").unwrap().count());
    assert_eq!(left, (0, 1));
}

/// A newer program has an index more, and there is not much room.
#[test]
fn a_schema_that_leaves_no_room_for_more_is_not_taken() {
    let addresses = free_addresses(3);
    let open = |id: u32, ddl: &str| {
        let database = quorate_engine::DatabaseParams::default().with_segment_size_bytes(1 << 20);
        let cluster = params(&addresses, &[1, 1, 1], id).with_connect(5_000, 50);
        let options = Options::default().cluster(cluster).database(database);
        Node::open("test", ddl, options)
    };
    let mut nodes = side_by_side(0..3, |id| Some(open(id, DDL).unwrap()));
    let mut con = nodes[0].as_ref().unwrap().db.connect().unwrap();
    let mut insert = |from: i64| {
        con.transact(Isolation::Snapshot, |tx| {
            for number in from..from + 100 {
                let name = format!("a name of some length, with the number {number}");
                let values = [("name", name.into()), ("amount", Value::Signed(number))];
                tx.insert_values("Counter", &values)?;
            }
            Ok(())
        })
    };
    (0..25).for_each(|n| insert(100 * n).unwrap());
    kill(&mut nodes[2]);
    let newer = DDL.replace(
        "unique tree<name> by_name;",
        "unique tree<name> by_name; tree<name, amount> both; tree<amount, name> other;",
    );
    let opened = open(2, &newer).map(|node| node.id);
    assert!(matches!(opened, Err(OpenError::Timeout { .. })), "{opened:?}");
    insert(100_000).unwrap();
}

const INDEXED: &str = "declare database test;
class Item { unsigned<4> x; unique hash<x> by_x; list; };";

fn find_item(node: &Option<Node>, x: u32) -> bool {
    find_item_by(node, "by_x", x)
}

fn find_item_by(node: &Option<Node>, index: &str, x: u32) -> bool {
    let mut con = node.as_ref().unwrap().db.connect().unwrap();
    let tx = con.begin(Access::ReadOnly, Isolation::Snapshot).unwrap();
    tx.find_record("Item", index, &[x.into()]).unwrap().is_some()
}

fn insert_item(node: &Option<Node>, x: u32) -> Result<(), Error> {
    let mut con = node.as_ref().unwrap().db.connect().unwrap();
    con.transact(Isolation::Snapshot, |tx| tx.insert_values("Item", &[("x", x.into())]).map(drop))
}

/// A newer program leaves out an index, on which an older one relies.
#[test]
fn an_index_stays_while_an_older_program_uses_it() {
    let program = Program::new(false);
    let opened = program.open_all(&[(0, INDEXED), (1, INDEXED), (2, INDEXED)]);
    let mut nodes: Vec<_> = opened.into_iter().map(Result::unwrap).map(Some).collect();
    insert_item(&nodes[0], 1).unwrap();
    let newer = INDEXED.replace("unique hash<x> by_x; list;", "nullable string note;");
    for id in [2, 1] {
        kill(&mut nodes[id]);
        nodes[id] = Some(program.open(id as u32, &newer).unwrap());
        assert!(find_item(&nodes[0], 1));
        for node in &nodes {
            let twice = insert_item(node, 1);
            assert!(matches!(twice, Err(Error::UniqueViolation { .. })), "{twice:?}");
        }
        let mut con = nodes[0].as_ref().unwrap().db.connect().unwrap();
        let tx = con.begin(Access::ReadOnly, Isolation::Snapshot).unwrap();
        assert_eq!(tx.scan("Item").unwrap().count(), 1);
    }

    kill(&mut nodes[0]);
    nodes[0] = Some(program.open(0, &newer).unwrap());
    let indexes = |node: &Option<Node>| node.as_ref().unwrap().db.dictionary().index_count();
    eventually("nobody needs the index", || nodes.iter().all(|node| indexes(node) == 0));
    nodes.iter().for_each(|node| insert_item(node, 2).unwrap());

    // The older program is taken back, and its index comes back with it.
    kill(&mut nodes[1]);
    let text = refusal(program.open(1, INDEXED)).to_string();
    assert!(text.contains("have the key (unsigned 2)"), "{text}");
    let mut con = nodes[0].as_ref().unwrap().db.connect().unwrap();
    con.transact(Isolation::Snapshot, |tx| {
        let twos: Vec<_> = tx.scan("Item")?.skip(2).map(|(handle, _)| handle).collect();
        twos.into_iter().try_for_each(|handle| tx.delete(handle))
    })
    .unwrap();
    drop(con);
    nodes[1] = Some(program.open(1, INDEXED).unwrap());
    assert!(find_item(&nodes[1], 2));
    assert!(matches!(insert_item(&nodes[0], 2), Err(Error::UniqueViolation { .. })));
}

/// Three releases that come from one: each lacks the others' additions.
#[test]
fn programs_with_different_parts_work_side_by_side() {
    let first = "declare database test;
enum Kind { small = 0, large = 1 };
struct Place { signed<4> shelf; };
class Item { unsigned<4> x; Kind kind; Place place; list; };";
    let with_fields = first
        .replace("unsigned<4> x;", "unsigned<4> x; nullable string note; date seen = 0;")
        .replace("signed<4> shelf;", "signed<4> shelf; signed<4> row = 7;");
    let with_index = format!(
        "{} class Label {{ string text; list; }};",
        first
            .replace("list;", "unique hash<x> by_x; list;")
            .replace("large = 1", "large = 1, flat = 2")
    );
    // A string more, as in the first: the cluster has seen the release from which both come.
    let with_other = format!(
        "{} class Tag {{ unsigned<4> number; list; }};",
        first.replace("unsigned<4> x;", "unsigned<4> x; nullable string remark; tree<x> in_order;")
    );
    for is_on_disk in [false, true] {
        let program = Program::new(is_on_disk);
        let opened = program.open_all(&[(0, first), (1, first), (2, first)]);
        let mut nodes: Vec<_> = opened.into_iter().map(Result::unwrap).map(Some).collect();
        insert_item(&nodes[0], 1).unwrap();
        let mut last = 1;
        // Twice: a program that is restarted, or taken back, finds all it needs.
        for round in [[2, 0, 1], [1, 2, 0]] {
            for id in round {
                kill(&mut nodes[id]);
                let ddl = [&with_index, &with_other, &with_fields][id];
                nodes[id] = Some(program.open(id as u32, ddl).unwrap());
                last += 1;
                insert_item(&nodes[id], last).unwrap();
            }
            let texts = || nodes.iter().flatten().map(|node| node.db.dictionary().to_ddl());
            let has_all = |text: String| {
                let all = ["note;", "seen =", "row =", "flat =", "Label", "remark;", "Tag"];
                all.iter().all(|word| text.contains(word))
            };
            eventually("all have what each declares", || texts().all(has_all));
            assert!(find_item(&nodes[0], 1) && find_item_by(&nodes[1], "in_order", 1));
            for node in &nodes {
                let twice = insert_item(node, 1);
                assert!(matches!(twice, Err(Error::UniqueViolation { .. })), "{twice:?}");
            }
        }
        // The release from which they come still does, too.
        kill(&mut nodes[0]);
        nodes[0] = Some(program.open(0, first).unwrap());
        insert_item(&nodes[0], last + 1).unwrap();
    }
}

/// Two programs that contradict each other are not joined, and nothing changes for the one that is
/// there.
#[test]
fn declarations_of_the_same_name_must_agree_between_programs() {
    let program = Program::new(false);
    let opened = program.open_all(&[(0, INDEXED), (1, INDEXED), (2, INDEXED)]);
    let mut nodes: Vec<_> = opened.into_iter().map(Result::unwrap).map(Some).collect();
    let with =
        |members: &str| INDEXED.replace("unsigned<4> x;", &format!("unsigned<4> x; {members}"));
    kill(&mut nodes[2]);
    nodes[2] = Some(program.open(2, &with("nullable string note; date seen = 0;")).unwrap());
    kill(&mut nodes[0]);
    for (members, why) in [
        ("nullable date note;", "keep the type or take a wider one"),
        ("double weight;", "give a default or make it nullable"),
    ] {
        let text = refusal(program.open(0, &with(members))).to_string();
        assert!(text.contains(why), "{text}");
        insert_item(&nodes[1], members.len() as u32).unwrap();
    }
    nodes[0] = Some(program.open(0, &with("double weight = 0;")).unwrap());
    insert_item(&nodes[0], 1).unwrap();
}

mod slow {
    use super::*;

    /// The nodes that run could not refuse it any more, and would all have to end.
    #[test]
    fn a_schema_under_which_the_data_is_too_large_ends_no_node() {
        let program = Program::with_segment(4 << 20);
        let mut nodes = program.start();
        let mut con = nodes[0].as_ref().unwrap().db.connect().unwrap();
        for hundred in 0..30_u32 {
            con.transact(Isolation::Snapshot, |tx| {
                let numbers = hundred * 100..hundred * 100 + 100;
                numbers.into_iter().try_for_each(|number| {
                    tx.insert_values("Picture", &[("number", number.into())]).map(drop)
                })
            })
            .unwrap();
        }
        drop(con);
        kill(&mut nodes[2]);
        let pad = "x".repeat(30_000);
        let larger = DDL.replace("blob bytes;", &format!("blob bytes; string pad = \"{pad}\";"));
        let (opened, sum) = while_others_add(&nodes, || program.open(2, &larger));
        let opened = opened.map(|node| node.id);
        assert!(matches!(opened, Err(OpenError::Timeout { .. })), "{opened:?}");
        all_are_equal(&nodes, sum);
    }
}
