//! `quorate shell`, `query`, `import`, `export` and `backup` as scripts and people use them.

mod at_node;
mod expiry;
mod indexes;
mod keys;
mod sqlite;
mod terminal;

use std::fs;
use std::io::{BufRead as _, BufReader, Write as _};
use std::os::unix::fs::MetadataExt as _;
use std::process::{Command, Stdio};

use quorate::{Database, Dictionary, Options};
use quorate_kit::cluster::{Node, params};
use quorate_kit::command::ended;
use quorate_kit::{eventually, free_addresses};

use crate::operator::start;
use crate::support::quorate;

/// A folder to work in, which is also the home folder.
struct Place(tempfile::TempDir);

impl Place {
    fn new() -> Place {
        Place(tempfile::tempdir().expect("a folder"))
    }

    fn command(&self, arguments: &[&str]) -> Command {
        let mut command = quorate(arguments);
        command.current_dir(self.0.path()).env("HOME", self.0.path());
        command
    }

    fn run(&self, arguments: &[&str], input: &str) -> (Option<i32>, String, String) {
        let mut child = self.command(arguments).stdin(Stdio::piped()).spawn().expect("it runs");
        let _ = child.stdin.take().expect("piped").write_all(input.as_bytes());
        ended(child.wait_with_output().expect("it ends"))
    }

    /// The output of a command that must succeed.
    fn good(&self, arguments: &[&str]) -> String {
        let (code, said, error) = self.run(arguments, "");
        assert_eq!(code, Some(0), "{arguments:?}: {said}{error}");
        said
    }

    /// The message of a command that must fail.
    fn bad(&self, arguments: &[&str]) -> String {
        let (code, said, error) = self.run(arguments, "");
        assert_eq!(code, Some(1), "{arguments:?}: {said}{error}");
        error
    }

    fn write(&self, name: &str, text: &str) {
        fs::write(self.0.path().join(name), text).expect("it is written");
    }

    fn mode(&self, name: &str) -> u32 {
        fs::metadata(self.0.path().join(name)).expect("it exists").mode() & 0o777
    }
}

#[test]
fn a_file_goes_into_a_new_folder_and_comes_out_again() {
    let place = Place::new();
    let (code, said, _) = place.run(&["import", "--db", "shop", "-", "T"], "zip;n\n01067;1,5\n");
    assert!(code == Some(0) && said.contains("imported 1 row into T"), "{said}");
    let json = place.good(&["query", "--db", "shop", "--json", "SELECT *, NULL AS n FROM t"]);
    assert_eq!(json, "[{\"zip\":\"01067\",\"n\":1.5,\"n_2\":null}]\n");
    place.good(&["export", "--db", "shop", "t", "t.csv"]);
    assert_eq!(place.mode("t.csv"), 0o600);
    assert!(place.bad(&["export", "--db", "shop", "t", "t.csv"]).contains("--force"));
    assert_eq!(
        place.good(&["query", "--csv", ".import t.csv", "SELECT * FROM t"]),
        "zip,n\n01067,1.5\n"
    );
    assert!(place.bad(&["export", "--db", "slip", "t"]).contains("no database"));
    assert!(place.bad(&["shell", "."]).contains("other files"));
    assert!(place.bad(&["shell", "127.0.0.1:7000"]).contains("--node"));
    assert!(place.bad(&["query", "--db", "shop", "--read-only", "DELETE FROM t"]).contains("read"));
}

#[test]
fn a_script_ends_at_its_first_error_and_an_open_transaction_is_rolled_back() {
    let place = Place::new();
    place.write("d.ddl", "declare database d; class t { int4 a; };");
    let script = "-- a comment\nINSERT INTO t VALUES (1);\nBEGIN;\n\
                  INSERT INTO t VALUES (2);\nSELECT '東京',\n  '東京', nope FROM t;\nCOMMIT;";
    let (code, _, error) = place.run(&["query", "--db", "db", "--schema", "d.ddl"], script);
    assert!(code == Some(1) && error.contains("standard input, line 5"), "{error}");
    assert!(error.contains("\n    '東京', nope FROM t;\n            ^\n"), "{error}");
    assert!(
        place.bad(&["query", "--db", "db", "BEGIN; DELETE FROM t"]).contains("no matching COMMIT")
    );
    assert_eq!(place.good(&["query", "--db", "db", "--csv", "SELECT a FROM t"]), "a\n1\n");
    place.write("loop.sql", ".read loop.sql");
    assert!(place.bad(&["query", ".read loop.sql"]).contains("16 deep"));
}

#[test]
fn a_locked_folder_is_refused_with_the_way_out() {
    let place = Place::new();
    let dictionary = Dictionary::parse("declare database d;").expect("a good schema");
    let durable = quorate::Durability::sync(place.0.path().join("db"));
    let _open = Database::open("d", dictionary, Options::default().durable(durable)).expect("new");
    let error = place.bad(&["shell", "db"]);
    assert!(error.contains("has it open") && error.contains("--node ADDR"), "{error}");
}

#[test]
fn a_node_is_reached_with_its_secret_and_not_through_its_folder() {
    let (place, address) = (Place::new(), free_addresses(1).remove(0));
    place.write("secret", "5f1c0b7e9a3d2486\n");
    let params = params(std::slice::from_ref(&address), &[1], 0);
    let options = Options::from(params.with_secret("5f1c0b7e9a3d2486"))
        .durable(quorate::Durability::sync(place.0.path().join("node")));
    let node = Node::open("d", "declare database d;", options).expect("it opens");
    assert!(place.bad(&["backup", "--node", &address, "full"]).contains("secret"));
    place.good(&["snapshot", "save", "--node", &address, "--secret-file", "secret", "full"]);
    assert!(place.bad(&["shell", "node"]).contains("--node ADDR"));
    node.kill();
    for command in [&["shell", "node"][..], &["snapshot", "save", "node", "other"]] {
        assert!(place.bad(command).contains("quorate backup --node ADDR FILE"));
    }
}

#[test]
fn a_closed_pipe_ends_an_endless_result_quietly() {
    let endless = "WITH RECURSIVE n(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n) SELECT i FROM n";
    let mut child = quorate(&["query", endless]).spawn().expect("it runs");
    assert!(BufReader::new(child.stdout.take().expect("piped")).lines().nth(5).is_some());
    assert_eq!(ended(child.wait_with_output().expect("it ends")), (Some(0), "".into(), "".into()));
}

#[test]
fn a_cluster_is_asked_changed_and_backed_up_from_outside() {
    let (place, nodes) = (Place::new(), start(2));
    let node = nodes.addresses[1].as_str();
    place.write("a.csv", "X\n2\n3\n");
    place.good(&["import", "--node", node, "a.csv"]);
    let sum = "SELECT sum(x) AS s FROM A";
    let changed =
        ["query", "--node", node, "--classes", "a", "--csv", "INSERT INTO A VALUES (4)", sum];
    assert_eq!(place.good(&changed), "s\n9\n");
    assert!(place.good(&["import", "--node", node, "a.csv", "B"]).contains("created the table B"));

    assert!(place.good(&["backup", "--node", node, "full"]).contains("full backup"));
    assert_eq!(place.mode("full"), 0o600);
    assert!(place.bad(&["snapshot", "save", "--node", node, "full"]).contains("it already exists"));
    assert!(place.bad(&["backup", "save", "--node", node, "full"]).contains("it already exists"));
    place.good(&["backup", "restore", "full", "--into", "copy"]);
    for source in ["full", "copy"] {
        assert_eq!(place.good(&["query", "--db", source, "--csv", sum]), "s\n9\n");
    }
    place.bad(&["query", "--db", "full", "DELETE FROM A"]);
    let nobody = format!("unix:{}/nobody", place.0.path().display());
    place.bad(&["backup", "--node", &nobody, "none"]);
    assert_eq!(fs::read_dir(place.0.path()).expect("it exists").count(), 3, "no file is left");
}

#[test]
fn a_node_without_a_quorum_says_that_it_may_not_have_a_table_yet() {
    let (place, mut nodes) = (Place::new(), start(2));
    nodes.kill(1);
    eventually("it notices", || nodes.db(0).cluster_status().is_some_and(|status| !status.quorum));
    for sql in ["SELECT * FROM late", ".schema late"] {
        let error = place.bad(&["query", "--node", &nodes.addresses[0], sql]);
        assert!(error.contains("no such table: late. The node may be behind"), "{error}");
    }
}

#[test]
fn a_dump_loads_again_with_its_schema_and_its_values() {
    let place = Place::new();
    place.write(
        "d.ddl",
        "declare database d; enum E { a, b }; struct P { double x; binary y; };
         class Use { autoid id; ref<All> of; };
         class All { string k; uint8 u; double d; float f; blob y; datetime at; E e; vector<P> v;
             boolean b; nullable string s; ref<All> next; unique hash<k> by_k; };",
    );
    let rows = r#"{"k": "it's;\n.quit\n", "u": 18446744073709551615, "d": 0.30000000000000004,
        "f": 0.1, "y": "0x00ff", "at": "2024-02-01T00:00:00.000000001Z", "e": "b", "b": true,
        "v": [{"x": "NaN", "y": "0x01"}], "s": "\u0000\r\u001b", "next": "last"}
        {"k": "last", "u": 0, "d": "-inf", "f": -0.0, "y": "0x", "at": "1970-01-01", "e": "a",
        "b": false}"#;
    place.write("all.json", rows);
    let fill = [".import all.json", "INSERT INTO Use (of) SELECT next FROM \"All\""];
    place.good(&[&["query", "--db", "a", "--schema", "d.ddl"], &fill[..]].concat());
    let dump = place.good(&["query", "--db", "a", ".dump"]);
    let (code, _, error) = place.run(&["query", "--db", "b"], &dump);
    assert_eq!(code, Some(0), "{error}\n{dump}");
    let content = |db| place.good(&["query", "--db", db, ".schema", ".export All", ".export Use"]);
    assert_eq!(content("b"), content("a"), "{dump}");
    assert!(content("b").contains("id,of\n1,last\n2,\n"));
}

#[test]
fn a_dump_with_an_infinite_real_beside_a_decimal_loads() {
    let place = Place::new();
    let table = "CREATE TABLE bill (total DECIMAL_TEXT, cap REAL)";
    let rows = "total,cap\n12345678901234567890.10,Infinity\n-2.500,-Infinity\n";
    place.write("bill.csv", rows);
    place.good(&["query", table, ".import bill.csv", ".dump --to d.sql"]);
    assert_eq!(place.good(&["query", ".read d.sql", ".export bill"]), rows);
}

#[test]
fn a_dump_keeps_autoids_with_and_without_an_index() {
    let place = Place::new();
    place.write("d.ddl", "declare database d; class Bare { autoid id; string name; };");
    let mut steps = vec!["query".to_owned(), "--schema".into(), "d.ddl".into()];
    steps.push("CREATE TABLE p (id INTEGER PRIMARY KEY AUTOINCREMENT, name TEXT)".into());
    // Bob takes the place of the deleted row, so he comes first in the table.
    steps.extend(["p", "Bare"].map(|table| {
        format!(
            "INSERT INTO {table} (name) VALUES ('gone'), ('Anna'); DELETE FROM {table} WHERE id = 1;
             INSERT INTO {table} (name) VALUES ('Bob')"
        )
    }));
    steps.push(".dump --to d.sql".into());
    place.good(&steps.iter().map(String::as_str).collect::<Vec<_>>());
    let loaded = place.good(&["query", ".read d.sql", ".export p", ".export Bare"]);
    assert_eq!(loaded, "id,name\n2,Anna\n3,Bob\n".repeat(2));

    place.write("p.csv", "id,name\n7,Eve\n4,Dan\n,Fay\n");
    let table = "CREATE TABLE p (id INTEGER PRIMARY KEY AUTOINCREMENT, name TEXT)";
    let ids = "SELECT group_concat(id || name, ' ' ORDER BY id) AS all_rows FROM p";
    let twice = place.good(&["query", "--csv", table, ".import p.csv", ".import p.csv", ids]);
    assert_eq!(twice, "all_rows\n4Dan 7Eve 8Fay 9Eve 10Dan 11Fay\n");
}

#[test]
fn a_dump_that_is_added_to_other_rows_gets_new_autoids_with_a_warning() {
    let place = Place::new();
    place.write("d.ddl", "declare database d; class Bare { string name; autoid id; };");
    let keyed = "CREATE TABLE p (name TEXT, id INTEGER PRIMARY KEY AUTOINCREMENT)";
    let start = ["query", "--schema", "d.ddl", keyed];
    for table in ["p", "Bare"] {
        let odd = "'1\") VALUES (2'";
        let fill = format!("INSERT INTO {table} (id, name) VALUES (2, 'Anna'), (5, {odd})");
        let dump = place.good(&[&start[..], &[&fill, &format!(".dump {table}")]].concat());
        let own = format!("INSERT INTO \"{table}\" (\"id\", \"name\") VALUES (9000, 'own');");
        let ids = format!("SELECT id, name = {odd} AS odd FROM {table} ORDER BY id;");
        let load = |before: String| {
            place.write("all.sql", &format!("{before}\n{dump}{own}\n.mode csv\n{ids}"));
            let (code, said, error) = place.run(&[&start[..], &[".read all.sql"]].concat(), "");
            assert_eq!(code, Some(0), "{error}\n{dump}");
            (said.replace('\n', " "), error.matches("get new autoids").count())
        };
        let others = format!("INSERT INTO {table} (name) VALUES ('a'), ('b');");
        assert_eq!(load(String::new()), ("id,odd 2,0 5,1 9000,0 ".into(), 0));
        assert_eq!(load(others.clone()), ("id,odd 1,0 2,0 3,0 4,1 9000,0 ".into(), 1));
        // Only a unique index lets a table take the number of a deleted row again.
        let (rows, warnings) = if table == "p" { ("2,0 5,1", 0) } else { ("3,0 4,1", 1) };
        let emptied = load(format!("{others} DELETE FROM {table};"));
        assert_eq!(emptied, (format!("id,odd {rows} 9000,0 "), warnings));
    }
}

#[test]
fn dropped_tables_and_columns_leave_no_trace() {
    let place = Place::new();
    place.write("u.csv", "n\n7\n");
    let changes = "CREATE TABLE t (a INT, b TEXT); CREATE TABLE u (x INT); DROP TABLE u;
        INSERT INTO t VALUES (1, 'kept'); ALTER TABLE t DROP COLUMN a";
    let steps = ["query", changes, ".import u.csv", ".export t", ".export u", ".dump --to d.sql"];
    assert_eq!(place.good(&steps), "b\nkept\nn\n7\n");
    let loaded = place.good(&["query", ".read d.sql", ".export t", ".export u", ".schema t"]);
    assert_eq!(loaded, "b\nkept\nn\n7\nclass t {\n    nullable string b;\n};\n");
}

#[test]
fn chosen_classes_are_asked_and_the_others_are_refused() {
    let (place, nodes) = (Place::new(), start(1));
    let from = nodes.db(0).dictionary();
    let to = from.including("class B { int4 y; tree<y> by_y; };").expect("a good class");
    nodes.db(0).change_schema(from, &to).expect("it changes");
    let query = |sql| ["query", "--node", &nodes.addresses[0], "--classes", "A", "--csv", sql];
    assert_eq!(place.good(&query(".tables")), "table,rows,columns\nA,0,x\n");
    assert!(place.bad(&query("SELECT * FROM B")).contains("does not hold"));
}

#[test]
fn odd_names_travel_and_bookkeeping_stays_out_of_sight() {
    let place = Place::new();
    let script = "CREATE TABLE t (id INTEGER PRIMARY KEY AUTOINCREMENT, b INT, n NUMERIC);
        CREATE TABLE old (a INT); DROP TABLE old; ALTER TABLE t DROP COLUMN b;
        ALTER TABLE t RENAME n TO [Unit Price]; ALTER TABLE t RENAME TO [größe 1];
        INSERT INTO [größe 1] VALUES (4, 5.5)";
    place.good(&["query", "--db", "a", script]);
    place.good(&["backup", "save", "a", "a.backup"]);
    let dump = place.good(&["query", "--db", "a", ".dump"]);
    let schema = place.good(&["query", "--db", "a", ".schema"]);
    for shown in [&dump, &schema, &place.good(&["backup", "inspect", "a.backup"])] {
        assert!(shown.contains("nullable double<numeric> `Unit Price`;"), "{shown}");
        assert!(["__", "gone", "old", " was "].iter().all(|mark| !shown.contains(mark)), "{shown}");
    }
    place.write("a.sql", &dump);
    place.good(&["query", "--db", "b", ".read a.sql"]);
    place.good(&["backup", "restore", "a.backup", "--into", "c"]);
    for folder in ["b", "c"] {
        let again = place.good(&["query", "--db", folder, ".dump"]);
        assert_eq!(again.replace("the database b", "the database a"), dump);
    }
    place.good(&["export", "--db", "b", "größe 1", "event.csv"]);
    place.good(&["import", "--db", "b", "event.csv"]);
    let rows = place.good(&["query", "--db", "b", "--csv", "SELECT * FROM event"]);
    assert_eq!(rows.lines().collect::<Vec<_>>(), ["id,Unit_Price", "4,5.5"]);
}
