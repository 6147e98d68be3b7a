//! Renamed and dropped declarations in a running cluster: the older program goes on beside the
//! newer one, and each sees the same data under its own names.

use crate::schemas::{Program, kill, refusal};
use crate::support::{Node, eventually};
use quorate_engine::{Access, Isolation};
use quorate_schema::Value;

const OLDER: &str = "declare database test;
enum Kind { small, large };
struct Place { signed<4> shelf; signed<4> row; };
class Box { string label; list; };
class Item {
    string name;
    string note;
    Kind kind;
    Place place;
    ref<Item> next;
    unique hash<name> by_name;
    tree<place.row> by_row;
    list;
};";

const NEWER: &str = "declare database test;
enum Size was Kind { small, big was large };
struct Spot was Place { signed<4> shelf; signed<4> line was row; };
class Article was Item {
    ref<Article> after was next;
    string title was name;
    drop field note;
    Size size was kind;
    Spot spot was place;
    unique hash<title> by_title;
    tree<spot.line> by_line;
    list;
};
drop class Box;";

type Nodes = Vec<Option<Node>>;

fn start(program: &Program, ddl: &str) -> Nodes {
    let opened = program.open_all(&[(0, ddl), (1, ddl), (2, ddl)]);
    opened.into_iter().map(Result::unwrap).map(Some).collect()
}

fn restart(program: &Program, nodes: &mut Nodes, id: usize, ddl: &str) {
    kill(&mut nodes[id]);
    nodes[id] = Some(program.open(id as u32, ddl).unwrap());
}

/// The names that a program has for its class, the fields that tests write, and the indexes.
struct Words {
    class: &'static str,
    name: &'static str,
    place: &'static str,
    by_name: &'static str,
    by_row: &'static str,
}

const OLD: Words =
    Words { class: "Item", name: "name", place: "place", by_name: "by_name", by_row: "by_row" };
const NEW: Words = Words {
    class: "Article",
    name: "title",
    place: "spot",
    by_name: "by_title",
    by_row: "by_line",
};

/// Inserts a record, and finds it by both indexes.
fn write_and_find(node: &Node, words: &Words, name: &str, place: [i64; 2]) {
    let mut con = node.db.connect().unwrap();
    let place = Value::Struct(place.map(Value::Signed).to_vec());
    con.transact(Isolation::Serializable, |tx| {
        let values = [(words.name, name.into()), (words.place, place.clone())];
        tx.insert_values(words.class, &values).map(drop)
    })
    .unwrap();
    assert_eq!(find(node, words, name), Some(place));
}

/// The place of the record with this name, as the program has it.
fn find(node: &Node, words: &Words, name: &str) -> Option<Value> {
    let mut con = node.db.connect().unwrap();
    let tx = con.begin(Access::ReadOnly, Isolation::Snapshot).unwrap();
    let (_, record) = tx.find_record(words.class, words.by_name, &[name.into()]).unwrap()?;
    assert_eq!(record.value(words.name).unwrap(), Value::from(name));
    Some(record.value(words.place).unwrap())
}

/// In order of their rows.
fn all_names(node: &Node, words: &Words) -> Vec<String> {
    let mut con = node.db.connect().unwrap();
    let tx = con.begin(Access::ReadOnly, Isolation::Snapshot).unwrap();
    let rows = tx.cursor(words.class, words.by_row).unwrap().rows();
    let name = |record: quorate_engine::Record<'_>| match record.value(words.name).unwrap() {
        Value::Text(text) => text,
        other => panic!("{other:?}"),
    };
    rows.map(|(_, record)| name(record)).collect()
}

fn roll(is_on_disk: bool) {
    let program = Program::new(is_on_disk);
    let mut nodes = start(&program, OLDER);
    write_and_find(nodes[0].as_ref().unwrap(), &OLD, "first", [1, 9]);
    // A program need not drop a field that others drop: it may never have heard of it.
    let without_drop = NEWER.replace("drop field note;", "");
    for (id, ddl) in [NEWER, NEWER, &without_drop].into_iter().enumerate() {
        restart(&program, &mut nodes, id, ddl);
        write_and_find(nodes[id].as_ref().unwrap(), &NEW, &format!("new {id}"), [3 - id as i64, 1]);
        for (other, node) in nodes.iter().enumerate() {
            let (node, words) = (node.as_ref().unwrap(), if other <= id { &NEW } else { &OLD });
            eventually("all have it", || find(node, words, &format!("new {id}")).is_some());
            write_and_find(node, words, &format!("{other} {id}"), [0, 5]);
            let has_note = |node: &Node| node.db.dictionary().to_ddl().contains("string note");
            assert!(id == 2 || has_note(node), "the older program has it");
        }
    }
    let text = |node: &Option<Node>| node.as_ref().unwrap().db.dictionary().to_ddl();
    let has_all = |text: &str| text.contains("string note") || text.contains("string label");
    eventually("what nobody declares is dropped", || !nodes.iter().any(|n| has_all(&text(n))));
    // So the first release need not read from the log that something was dropped.
    eventually("checkpoints are behind that", || program.checkpoints_have("note__gone"));
    eventually("all have all", || all_names(nodes[0].as_ref().unwrap(), &NEW).len() == 13);
    let names = all_names(nodes[0].as_ref().unwrap(), &NEW);
    assert_eq!(names[12], "first");

    // The older program is taken back. Its class and field are there again, and empty.
    restart(&program, &mut nodes, 1, OLDER);
    let back = nodes[1].as_ref().unwrap();
    assert_eq!(all_names(back, &OLD), names);
    write_and_find(back, &OLD, "back", [0, 0]);
    let mut con = back.db.connect().unwrap();
    let tx = con.begin(Access::ReadOnly, Isolation::Snapshot).unwrap();
    assert_eq!(tx.scan("Box").unwrap().count(), 0);
    for (_, record) in tx.scan("Item").unwrap() {
        assert_eq!(record.value("note").unwrap(), Value::from(""));
    }
}

#[test]
fn nodes_start_one_by_one_with_other_names() {
    roll(false);
}

#[test]
fn nodes_with_disks_start_one_by_one_with_other_names() {
    roll(true);
}

/// A program that omits a declaration without `drop` destroys nothing, and nothing changes for the
/// others.
#[test]
fn a_program_that_drops_without_declaring_it_is_refused() {
    let program = Program::new(false);
    let mut nodes = start(&program, OLDER);
    write_and_find(nodes[0].as_ref().unwrap(), &OLD, "first", [1, 9]);
    kill(&mut nodes[2]);
    let without_was = NEWER.replace("title was name", "title");
    let without_drop = NEWER.replace("drop field note;", "");
    for (ddl, word) in [(without_was, "new was name"), (without_drop, "drop field note;")] {
        let text = refusal(program.open(2, &ddl)).to_string();
        assert!(text.contains(word), "{text}");
        write_and_find(nodes[0].as_ref().unwrap(), &OLD, word, [1, 9]);
    }
    nodes[2] = Some(program.open(2, NEWER).unwrap());
    assert!(find(nodes[2].as_ref().unwrap(), &NEW, "first").is_some());
}
