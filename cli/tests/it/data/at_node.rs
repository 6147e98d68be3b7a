//! Statements that run at a node of `quorate serve`.

mod records;

use std::fs::{self, File};
use std::io::{Read as _, Write as _};
use std::net::TcpStream;
use std::process::{Child, Stdio};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use quorate_kit::command::{Ended, ended};
use quorate_kit::process::Process;
use quorate_kit::{Direction, Relay, free_addresses, until};

use super::Place;

const SCHEMA: &str = "declare database d; struct P { int4 x; };
    class Item { autoid id; string name; boolean sold = false; uint8 big = 0; vector<P> at;
        unique tree<id> by_id; };
    class Secret { int4 pin; unique hash<pin> by_pin; };
    local class Own { int4 n; };";

const NUMBERS: &str = "WITH RECURSIVE n(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n)";

struct Served {
    node: Option<Process>,
    place: Place,
    address: String,
    /// With TLS, commands are the operator's unless they name a user.
    has_tls: bool,
}

impl Served {
    fn start(has_tls: bool) -> Served {
        Served::with_schema(SCHEMA, has_tls)
    }

    fn with_schema(schema: &str, has_tls: bool) -> Served {
        let (place, address) = (Place::new(), free_addresses(1).remove(0));
        place.write("d.ddl", schema);
        place.write("node.toml", "");
        place.write("secret", "5f1c0b7e9a3d2486\n");
        if has_tls {
            place.good(&["cert", "ca", "certs"]);
            place.good(&["cert", "node", "certs", "0"]);
            place.good(&["cert", "operator", "certs"]);
        }
        let mut served = Served { node: None, place, address, has_tls };
        served.restart();
        served
    }

    fn restart(&mut self) {
        self.node = None;
        let access = if self.has_tls { "--tls=certs" } else { "--secret-file=secret" };
        let words = ["serve", "node.toml", "--folder=data", "--schema=d.ddl", access];
        let mut command = self.place.command(&words);
        command.args(["--nodes", &self.address]);
        let log = File::create(self.place.0.path().join("log")).unwrap();
        self.node = Some(Process::start_logged(&mut command, log).unwrap());
        // A guest's copy would take the limit, where the node refuses it.
        let words = ["BEGIN", "PRAGMA memory_limit = 0"];
        until(|| self.run("operator", &words).2.contains("runs at the node"));
    }

    fn spawn(&self, address: &str, user: &str, words: &[&str]) -> Child {
        let mut command = self.place.command(&["query", "--node", address]);
        if self.has_tls {
            let [cert, key] = ["pem", "key"].map(|ending| format!("certs/{user}.{ending}"));
            command.args(["--ca", "certs/ca.pem", "--cert", &cert, "--key", &key]);
        } else {
            command.args(["--secret-file", "secret"]);
        }
        command.args(words).stdin(Stdio::piped()).spawn().unwrap()
    }

    fn run(&self, user: &str, words: &[&str]) -> Ended {
        finish(self.spawn(&self.address, user, words))
    }

    fn csv(&self, sql: &str) -> String {
        let (code, said, error) = self.run("operator", &["--csv", sql]);
        assert_eq!(code, Some(0), "{sql}: {error}");
        said
    }

    fn has_table(&self, name: &str) -> bool {
        self.csv(".schema").contains(name)
    }

    /// Starts an endless statement. The table `marker` exists until the node has ended it.
    fn begin_endless(&self, user: &str) -> Child {
        let script = format!("BEGIN; CREATE TABLE marker (x INT); {NUMBERS} SELECT max(i) FROM n");
        let child = self.spawn(&self.address, user, &[&script]);
        until(|| self.has_table("marker"));
        child
    }

    /// Changes the settings file of the node while it runs.
    fn set_timeout(&mut self, limit: &str) {
        self.place.write("node.toml", &format!("statement_timeout = '{limit}'"));
        self.node.as_mut().unwrap().signal(Signal::SIGHUP).unwrap();
    }

    fn log(&self) -> String {
        fs::read_to_string(self.place.0.path().join("log")).unwrap()
    }
}

fn finish(child: Child) -> Ended {
    ended(child.wait_with_output().unwrap())
}

#[test]
fn a_script_gives_the_same_at_the_node_as_on_a_database_of_its_own() {
    let served = Served::start(false);
    served.place.write("more.csv", "n\n7\n8\n");
    let long = "é".repeat(270_000);
    served.place.write("long.sql", &format!("INSERT INTO Item (name) VALUES ('{long}');"));
    let many = format!("{NUMBERS} SELECT i, i / 3.0, x'00ff', NULL FROM n LIMIT 9000");
    let everything = [
        "INSERT INTO Item (name, sold, big, at) VALUES ('tea', 1, '18446744073709551615', \
         '[{\"x\": 1}]') RETURNING *",
        "BEGIN; DELETE FROM Item; SAVEPOINT s; INSERT INTO Secret VALUES (1); ROLLBACK TO s",
        "SELECT count(*), changes() FROM Item; ROLLBACK; BEGIN",
        ".read long.sql",
        "COMMIT; CREATE TEMP TABLE seen AS SELECT name FROM Item",
        &many,
        ".tables",
        ".import more.csv",
        "INSERT INTO more SELECT count(*) FROM seen; SELECT * FROM seen",
        ".export more",
        ".open app",
        "CREATE TABLE f AS SELECT * FROM more",
        ".open",
        "PRAGMA synchronous = FULL; SELECT * FROM more WHERE n > 100",
        ".tables",
        ".schema --sql",
    ];
    let scripts: [&[&str]; 9] = [
        &everything,
        &["INSERT INTO Secret VALUES (5)", "SELECT nope\n  FROM Item"],
        &["BEGIN; INSERT INTO Secret VALUES (6); INSERT INTO Secret VALUES (5)"],
        &["BEGIN; CREATE TABLE undone (x INT)"],
        &["SELECT json(column1) FROM (VALUES ('1'), ('{'))"],
        &["--read-only", "SELECT * FROM Secret", ".dump Secret", "CREATE TEMP TABLE t (x)"],
        &["SELECT * FROM undone"],
        &["ATTACH 'other' AS other"],
        &["VACUUM INTO 'other'"],
    ];
    served.place.good(&["query", "--db", "d", "--schema", "d.ddl", "SELECT 1"]);
    for script in scripts {
        let words = [&["--json"], script].concat();
        let own = served.place.run(&[&["query", "--db", "d"], &words[..]].concat(), "");
        let at_node = served.run("operator", &words);
        assert_eq!((at_node.0, &at_node.2), (own.0, &own.2), "{script:?}");
        assert!(at_node.1 == own.1, "{script:?}");
        assert_eq!(own.0 == Some(0), script == everything, "{}", own.2);
    }

    let relay = Relay::to(&served.address);
    let one = served.spawn(&relay.addr(), "", &["--csv", "SELECT max(id) m FROM Item", ".tables"]);
    assert!(finish(one).1.starts_with("m\n2\n"));
    assert!(relay.carried() < 20_000, "{} bytes: the records were copied", relay.carried());

    // These belong to the client's process, and the session takes its counters there.
    for moving in ["PRAGMA memory_limit = 0", "INSERT INTO Own VALUES (1)"] {
        let words = ["--csv", "UPDATE Item SET sold = 0", moving, "SELECT total_changes() > 1 m"];
        let (code, said, error) = served.run("operator", &words);
        assert!(
            code == Some(0) && said == "m\n1\n" && error.contains("a local copy"),
            "{said}{error}"
        );
    }
    assert!(served.csv(".tables").contains("Own,0,"));
}

#[test]
fn a_statement_has_only_the_rights_of_its_caller() {
    let served = Served::start(true);
    let user = |words: &[&str]| served.place.good(&[&["cert", "user", "certs"], words].concat());
    user(&["rita", "--role", "reader", "--classes", "Item"]);
    user(&["will", "--role", "writer"]);
    user(&["olga", "--role", "operator"]);
    served.csv("INSERT INTO Secret VALUES (4711); INSERT INTO Item (name) VALUES ('tea')");
    let refused = |user, sql, why| {
        let (code, said, error) = served.run(user, &[sql]);
        assert!(code == Some(1) && said.is_empty() && error.contains(why), "{sql}: {said}{error}");
    };
    for sql in [
        "SELECT * FROM Secret WHERE pin = 4711",
        "SELECT count(*) FROM main.secret",
        "EXPLAIN QUERY PLAN SELECT * FROM Item, Secret",
        "CREATE TEMP VIEW v AS SELECT * FROM Secret; SELECT * FROM v",
        "CREATE TEMP TABLE t AS SELECT * FROM Secret",
    ] {
        refused("rita", sql, "does not hold class Secret");
    }
    let own =
        ["--csv", "CREATE TEMP TABLE t AS SELECT name FROM Item", "SELECT * FROM t", ".tables"];
    let said = served.run("rita", &own).1;
    assert!(said.contains("tea") && said.contains("Item,1") && !said.contains("Secret"), "{said}");
    refused("rita", "DELETE FROM Item WHERE id = 1", "needs the role writer");
    refused("rita", "BEGIN; INSERT INTO Item (name) VALUES ('x'); COMMIT", "needs the role writer");
    refused("will", "CREATE TABLE c AS SELECT * FROM Item", "needs the role operator");
    refused("will", "DROP TABLE Item", "needs the role operator");
    refused("operator", "PRAGMA hard_heap_limit = 1", "not available");
    assert_eq!(served.run("will", &["UPDATE Item SET name = name || '!'"]).0, Some(0));
    assert_eq!(served.csv("SELECT name FROM Item"), "name\ntea!\n");

    let endless = served.begin_endless("olga");
    let operator = ["--ca=certs/ca.pem", "--cert=certs/operator.pem", "--key=certs/operator.key"];
    let revoke = ["cert", "revoke", "--user", "olga", "--node", &served.address];
    served.place.good(&[&revoke[..], &operator].concat());
    until(|| !served.has_table("marker"));
    let (code, _, error) = finish(endless);
    assert!(code == Some(1) && error.contains("revoked"), "{error}");
    refused("will", "DELETE FROM quorate_revoked", "read-only in SQL");
    let is_logged = |parts: &[&str]| {
        served.log().lines().any(|line| parts.iter().all(|part| line.contains(part)))
    };
    until(|| is_logged(&["changed the schema caller=olga from=", "serial=", "+marker"]));
    until(|| is_logged(&["changed the schema caller=olga", "-marker"]));
    until(|| is_logged(&["refused a request that needs the role writer caller=rita"]));
}

#[test]
fn a_statement_ends_with_ctrl_c_with_its_reader_and_with_its_client() {
    let served = Served::start(false);
    for (signal, code) in [(Signal::SIGINT, Some(130)), (Signal::SIGKILL, None)] {
        let endless = served.begin_endless("");
        kill(Pid::from_raw(endless.id() as i32), signal).unwrap();
        assert_eq!(finish(endless).0, code);
        until(|| !served.has_table("marker"));
    }
    let mut endless = served.spawn(&served.address, "", &[&format!("{NUMBERS} SELECT i FROM n")]);
    endless.stdout.take().unwrap().read_exact(&mut [0; 100]).unwrap();
    assert_eq!(finish(endless), (Some(0), String::new(), String::new()));
}

#[test]
fn a_write_whose_answer_is_lost_is_not_repeated() {
    let mut served = Served::start(false);
    for (count, restarts) in [(1, false), (2, true)] {
        let is_sent = Arc::new(AtomicBool::new(false));
        let relay = Relay::filtered(&served.address, move |direction, bytes| {
            is_sent.fetch_or(bytes.windows(6).any(|word| word == b"Commit"), Ordering::Relaxed);
            direction == Direction::ToTarget || !is_sent.load(Ordering::Relaxed)
        });
        let insert = served.spawn(&relay.addr(), "", &["INSERT INTO Item (name) VALUES ('once')"]);
        let pid = Pid::from_raw(insert.id() as i32);
        let is_once =
            |served: &Served| served.csv("SELECT count(*) n FROM Item") == format!("n\n{count}\n");
        until(|| is_once(&served));
        kill(pid, Signal::SIGSTOP).unwrap();
        drop(relay);
        if restarts {
            served.restart();
        }
        kill(pid, Signal::SIGCONT).unwrap();
        let (code, _, error) = finish(insert);
        assert_eq!(code, Some(if restarts { 3 } else { 0 }), "{error}");
        assert_eq!(error.contains("in doubt"), restarts, "{error}");
        assert!(is_once(&served));
    }
}

#[test]
fn a_session_outlives_a_restart_unless_it_has_a_transaction() {
    let mut served = Served::start(false);
    let starts = ["", "BEGIN; CREATE TABLE marker (x INT); INSERT INTO Secret VALUES (9);"];
    let shells = starts.map(|start| {
        let mut shell = served.spawn(&served.address, "", &["--csv"]);
        let script = format!("INSERT INTO Item (name) VALUES ('a'); SELECT 1; {start}");
        writeln!(shell.stdin.as_mut().unwrap(), "{script}").unwrap();
        shell.stdout.as_mut().unwrap().read_exact(&mut [0; 4]).unwrap();
        shell
    });
    until(|| served.has_table("marker"));
    served.restart();
    let [plain, open] = shells.map(|mut shell| {
        // The second may have failed already.
        let script = "INSERT INTO Secret VALUES (last_insert_rowid());";
        let _ = writeln!(shell.stdin.as_mut().unwrap(), "{script}");
        finish(shell)
    });
    assert_eq!(plain.0, Some(0), "{}", plain.2);
    assert!(open.0 == Some(4) && open.2.contains("nothing was written"), "{}", open.2);
    assert_eq!(served.csv("SELECT * FROM Secret"), "pin\n1\n");
}

#[test]
fn the_status_lists_a_statement_until_a_new_limit_ends_it() {
    let (mut served, port) = (Served::start(false), free_addresses(1).remove(0));
    served.place.write("node.toml", &format!("status = '{port}'"));
    served.restart();
    let status = |served: &Served, form| {
        served.place.good(&["status", "--node", &served.address, "--secret-file=secret", form])
    };
    let sql = format!("{NUMBERS} SELECT max(i) FROM n WHERE i <> 'private'");
    let endless = served.spawn(&served.address, "", &[&sql]);
    until(|| status(&served, "--json").contains("FROM n WHERE i <> ?"));
    let screen = status(&served, "--timeout=60");
    assert!(screen.contains("statement at node 0, running") && !screen.contains("private"));
    until(|| {
        let (mut stream, mut page) = (TcpStream::connect(&port).unwrap(), String::new());
        let head = format!("GET /status.json HTTP/1.1\r\nHost: {port}\r\nConnection: close");
        stream.write_all(format!("{head}\r\n\r\n").as_bytes()).unwrap();
        stream.read_to_string(&mut page).unwrap();
        assert!(!page.contains("SELECT"), "{page}");
        page.contains("busy_seconds")
    });
    served.set_timeout("50ms");
    let (code, _, error) = finish(endless);
    assert!(code == Some(1) && error.contains("statement_timeout of 50ms"), "{error}");
    assert!(!status(&served, "--json").contains("SELECT"));
    until(|| served.log().contains("WHERE i <> ?"));
}

#[test]
fn the_limit_ends_long_compilations_slow_rows_and_writes() {
    let mut served = Served::start(false);
    served.place.write("node.toml", "statement_timeout = '200ms'");
    served.restart();
    let check = ["serve", "node.toml", "--folder=data", "--secret-file=secret", "--check"];
    assert!(served.place.good(&check).contains("interrupted after 200ms"));
    // SQLite's parser compares each name with all before it, and calls no progress handler.
    let tables = String::from_iter((1..60_000).map(|at| format!(", t{at} AS (SELECT 1)")));
    for sql in [
        format!("WITH t0 AS (SELECT 1){tables} SELECT 1"),
        format!("{NUMBERS} SELECT sum(length(randomblob(2000000))) FROM n"),
        format!("{NUMBERS} INSERT INTO Secret SELECT i FROM n WHERE i < 9"),
        format!("CREATE TABLE marker AS {NUMBERS} SELECT max(i) m FROM n"),
    ] {
        served.place.write("long.sql", &format!("{sql};"));
        let (code, _, error) = served.run("", &[".read long.sql"]);
        assert!(code == Some(1) && error.contains("statement_timeout of 200ms"), "{error}");
    }
    served.set_timeout("0s");
    until(|| served.log().contains("reloaded"));
    assert_eq!(served.csv("SELECT count(*) n FROM Secret"), "n\n0\n");
    assert!(!served.has_table("marker"));
}
