//! `quorate sqlite`, and the shell on a SQLite file.

use quorate_sqlite::rusqlite::Connection;
use quorate_sqlite::rusqlite::functions::FunctionFlags;

use super::*;

const ROWS: &str = "CREATE TABLE t (n, s); CREATE INDEX by_s ON t (s);
    WITH c(n) AS (SELECT 1 UNION ALL SELECT n + 1 FROM c LIMIT 500)
    INSERT INTO t SELECT n, 'é' || n FROM c;";

impl Place {
    fn sqlite(&self, name: &str, sql: &str) -> Connection {
        let connection = Connection::open(self.0.path().join(name)).expect("it opens");
        connection.execute_batch(sql).expect(sql);
        connection
    }

    fn bytes(&self, name: &str) -> Vec<u8> {
        fs::read(self.0.path().join(name)).expect("it exists")
    }

    fn count(&self) -> usize {
        fs::read_dir(self.0.path()).expect("it exists").count()
    }

    fn expect_refusal(&self, bytes: &[u8], cause: &str) {
        fs::write(self.0.path().join("bad"), bytes).expect("it is written");
        let count = self.count();
        let error = self.bad(&words("sqlite import --db new bad"));
        assert!(error.contains(cause), "{cause}: {error}");
        assert!(self.bytes("bad") == bytes && self.count() == count, "{cause}");
    }
}

fn words(line: &str) -> Vec<&str> {
    line.split(' ').collect()
}

fn on_file<'a>(statements: &[&'a str]) -> Vec<&'a str> {
    [&words("query --db db --file app --csv"), statements].concat()
}

#[test]
fn files_of_any_format_replace_each_other_and_come_out_again() {
    let place = Place::new();
    place.good(&[
        "query",
        "--db",
        "db",
        "CREATE TABLE c (s TEXT UNIQUE); INSERT INTO c SELECT 'é7'",
    ]);
    for format in ["page_size=512", "page_size=65536", "encoding='UTF-16be'", "journal_mode=WAL"] {
        let name = &format!("file:{format}?#%20");
        drop(place.sqlite(name, &format!("PRAGMA {format}; {ROWS}")));
        let before = (place.bytes(name), place.count());
        place.good(&["sqlite", "import", "--db", "db", name, "app", "--replace"]);
        assert!(before == (place.bytes(name), place.count()));
        assert_eq!(
            place.good(&on_file(&["SELECT * FROM t CROSS JOIN c USING (s)"])),
            "n,s\n7,é7\n"
        );
        place.good(&words("sqlite export --db db app --force"));
        assert_eq!(place.bytes("app.sqlite")[100..], before.0[100..], "{format}");
    }
    assert_eq!(place.mode("app.sqlite"), 0o600);
    place.write("old-wal", "");
    for (line, cause) in [
        ("sqlite import --db db app.sqlite", "--replace"),
        ("sqlite export --db db app", "--force"),
        ("sqlite export --db db app old", "old-wal"),
        ("sqlite export --db db slip", "no SQLite file"),
        ("sqlite remove --db db --read-only app", "--read-only"),
        ("sqlite remove --db slip app", "no database"),
        ("import --db slip app.sqlite", "quorate sqlite import"),
        ("shell slip --file ./app.sqlite", "quorate sqlite import"),
        ("shell app.sqlite", "quorate sqlite import"),
    ] {
        let (count, error) = (place.count(), place.bad(&words(line)));
        assert!(error.contains(cause) && count == place.count(), "{line}: {error}");
    }
}

#[test]
fn beside_a_file_in_utf16_the_text_of_classes_has_its_order() {
    let said = Place::new().good(&on_file(&[
        "PRAGMA encoding = 'UTF-16le'; CREATE TABLE t (n)",
        ".open",
        "CREATE TABLE c (s TEXT UNIQUE); INSERT INTO c VALUES ('a'), ('Ā'), ('z')",
        ".open app",
        "SELECT s FROM c WHERE s < 'b' ORDER BY s",
    ]));
    assert_eq!(said, "s\nĀ\na\n");
}

#[test]
fn a_source_that_is_no_sound_file_is_refused_with_the_cause() {
    let place = Place::new();
    drop(place.sqlite("good", &format!("PRAGMA journal_mode = WAL; {ROWS}")));
    let mut good = place.bytes("good");
    for length in [9, 50, 8192, good.len() - 1] {
        place.expect_refusal(&good[..length], "truncated");
    }
    *good.last_mut().expect("it has bytes") ^= 1;
    place.expect_refusal(&good, "damaged");
    place.expect_refusal(&(0..=255).cycle().take(4096).collect::<Vec<u8>>(), "encrypted");
    place.expect_refusal(b"", "empty");
    place.expect_refusal(b"\x1f\x8b\x08", "gzip");
    place.expect_refusal(b"QuorBak\n", "backup");
    place.expect_refusal(ROWS.as_bytes(), "SQL text");
}

#[test]
fn the_code_of_an_application_is_not_needed_to_judge_its_file() {
    let place = Place::new();
    let app = place.sqlite("app", ROWS);
    app.create_collation("back", |a, b| b.cmp(a)).expect("it is added");
    let flags = FunctionFlags::SQLITE_DETERMINISTIC;
    app.create_scalar_function("own", 1, flags, |call| call.get::<i64>(0)).expect("it is added");
    let schema = "CREATE INDEX i ON t (own(n)) WHERE own(n) > 3;
        CREATE TABLE w (s COLLATE back PRIMARY KEY, n CHECK (own(n)), g AS (own(n)) NOT NULL)
            WITHOUT ROWID;
        INSERT INTO w SELECT s, n FROM t; CREATE VIEW v AS SELECT own(1);
        CREATE VIRTUAL TABLE f USING fts4(a, tokenize=porter); PRAGMA writable_schema = ON;
        UPDATE sqlite_schema SET sql = replace(sql, 'porter', 'own');
        INSERT INTO sqlite_schema SELECT 'table', 'x', 'x', 0, 'CREATE VIRTUAL TABLE x USING own'";
    app.execute_batch(schema).expect("it runs");
    place.good(&words("sqlite import --db db app"));
    assert!(place.good(&on_file(&[".tables"])).contains("t,500,"));
    let mut bytes = place.bytes("app");
    bytes[8192..12288].fill(0);
    place.expect_refusal(&bytes, "damaged");
}

#[test]
fn a_cluster_gets_the_commits_in_the_wal_of_a_source() {
    let (place, nodes) = (Place::new(), start(1));
    let run = |line| place.good(&[words(line), vec!["--node", &nodes.addresses[0]]].concat());
    let _open = place.sqlite("live", &format!("PRAGMA journal_mode = WAL; {ROWS}"));
    for (from, to) in [("live", "copy"), ("live-wal", "copy-wal")] {
        fs::write(place.0.path().join(to), place.bytes(from)).expect("it is written");
    }
    assert_eq!(run("sqlite list"), "");
    run("sqlite import live");
    run("sqlite import copy");
    assert!(place.count() == 5 && place.bytes("copy") == place.bytes("live"));
    assert!(run("query --file live --csv .tables").contains("t,500,"));
    assert!(run("query --file copy --classes a --csv .tables").contains("t,500,"));
    run("sqlite remove live");
    assert_eq!(run("sqlite list").lines().count(), 1);
    place.expect_refusal(&place.bytes("live-wal"), "-wal file");
}

#[test]
fn the_shell_runs_all_of_sqlite_on_a_file_and_reads_classes_beside_it() {
    let place = Place::new();
    let script = "CREATE TABLE Item (name TEXT UNIQUE, ok BOOLEAN); CREATE TABLE Other (n INT);
        INSERT INTO Item VALUES ('tea', 1);
        .open app
        DROP TABLE IF EXISTS item; CREATE TABLE item (name COLLATE NOCASE, ok CHECK (ok < 5));
        CREATE VIRTUAL TABLE log USING fts5(s); CREATE VIEW v AS SELECT sqrt(4) AS r;
        CREATE TRIGGER g AFTER INSERT ON item BEGIN SELECT CASE 1 WHEN 1 THEN 1 END;
            INSERT INTO log VALUES (new.name); -- END;
        END; INSERT INTO item SELECT upper(name), ok FROM classes.Item RETURNING ok;
        VACUUM;
        SELECT c.name, s, r FROM item i, classes.Item c, log('tea'), v WHERE i.name = c.name;
        .open
        SELECT ok FROM Item;";
    let (_, said, error) = place.run(&words("query --db db --csv"), script);
    assert_eq!(said, "ok\n1\nname,s,r\ntea,TEA,2.0\nok\ntrue\n", "{error}");
    for (statements, cause) in [
        (&["DELETE FROM Other"][..], "It is a class"),
        (&["DROP TABLE classes.Item"], "It is a class"),
        (&["UPDATE item SET ok = 5"], "CHECK"),
        (&["--read-only", "DELETE FROM item"], "--read-only"),
        (&["BEGIN; DELETE FROM item"], "no matching COMMIT"),
        (&["BEGIN", ".open"], "in a transaction"),
        (&["ATTACH 'file:slip?mode=rw' AS s"], "no SQLite file"),
        (&[".dump"], "quorate sqlite export"),
        (&[".open", "DROP TABLE quorate_sqlite_page"], "no such table"),
        (&[".open", "CREATE TABLE Quorate_sqlite_page (n INT)"], "internal"),
        (&[".open", ".import - quorate_sqlite_file"], "internal"),
        (&[".open", "CREATE VIEW w AS SELECT 1"], "--file"),
    ] {
        let error = place.bad(&on_file(statements));
        assert!(error.contains(cause), "{statements:?}: {error}");
    }
    let said = place.good(&on_file(&["--read-only", ".tables", ".schema item other"]));
    for part in ["item,1,", "classes.Item,1,", "CREATE TRIGGER", "class Other"] {
        assert!(said.contains(part) && !said.contains("log_data"), "{said}");
    }
    let (_, said, error) = place.run(&words("query --db db .dump .tables"), "");
    assert!(error.contains("app is not in the dump"), "{error}");
    assert!(!quorate_sqlite::CLASSES.iter().any(|class| said.contains(class)), "{said}");
}

#[test]
fn a_table_that_a_file_has_is_not_missed_or_made_again_in_silence() {
    let place = Place::new();
    place.good(&words("query --db db .tables"));
    place.good(&["query", "--db", "db", "--file", "my %app?", "CREATE TABLE Orders (n)"]);
    for sql in ["SELECT * FROM orders", "DELETE FROM main.orders", "DROP TABLE orders"] {
        let error = place.bad(&["query", "--db", "db", sql]);
        assert!(error.contains("orders. The table is in the SQLite file \"my %app?\""), "{error}");
    }
    let error = place.bad(&["query", "--db", "db", "SELECT * FROM other"]);
    assert!(error.contains("no such table: other") && !error.contains("SQLite file"), "{error}");

    fs::write(place.0.path().join("orders.csv"), "n\n1\n").expect("it is written");
    for warns in [true, false] {
        let (_, said, error) = place.run(&words("import --db db orders.csv"), "");
        assert!(said.contains("imported 1 row"), "{said}{error}");
        assert_eq!(error.contains("creates a second table orders"), warns, "{error}");
    }
}
