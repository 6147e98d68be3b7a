//! `EXPIRES` and `KEEP`.

use quorate_kit::until;
use quorate_sql::Session;

use crate::support::{ask, failure, session};

fn rules(session: &mut Session) -> String {
    session.tables().unwrap()[0].expiry.join("; ").replace('"', "")
}

#[test]
fn rows_go_by_their_time_and_by_their_count() {
    let s = &mut session("");
    ask(s, "CREATE TABLE t (id INT PRIMARY KEY, at DATETIME) EXPIRES (AT), KEEP 3 BY (id);");
    ask(s, "INSERT INTO t VALUES (1, NULL), (2, '2001-01-01'), (3, '2200-01-01')");
    until(|| ask(s, "SELECT id FROM t ORDER BY id") == "1, 3");
    ask(s, "ALTER TABLE t SET KEEP 1 BY (id)");
    until(|| ask(s, "SELECT id FROM t") == "3");
}

#[test]
fn rows_expire_after_their_default_time() {
    let s = &mut session("");
    let columns = "id INTEGER PRIMARY KEY, at DATETIME NOT NULL DEFAULT CURRENT_TIMESTAMP, \
                   also TIMESTAMP DEFAULT (datetime('now'))";
    ask(s, &format!("CREATE TABLE t ({columns}) EXPIRES (at) AFTER '1 h'"));
    let before = ask(s, "SELECT CURRENT_TIMESTAMP");
    ask(s, "INSERT INTO t (id) VALUES (1)");
    ask(s, "INSERT INTO t (id) SELECT 2");
    ask(s, "INSERT OR REPLACE INTO t (id, at) VALUES (3, NULL)");
    ask(s, "INSERT INTO t DEFAULT VALUES");
    ask(s, "INSERT INTO t (id) VALUES (4) ON CONFLICT DO UPDATE SET at = excluded.at");
    ask(s, "INSERT INTO t (id, at) VALUES (5, '2001-01-01')");
    let mut connection = s.database().connect().unwrap();
    let insert = |tx: &quorate::Transaction<'_>| tx.insert_values("t", &[("id", 6_i64.into())]);
    connection.transact(quorate::Isolation::Snapshot, insert).unwrap();
    until(|| ask(s, "SELECT count(*) FROM t") == "5");
    let is_now = |column| format!("{column} BETWEEN '{before}' AND CURRENT_TIMESTAMP");
    let query =
        format!("SELECT id FROM t WHERE {} AND {} ORDER BY id", is_now("at"), is_now("also"));
    assert_eq!(ask(s, &query), "1, 2, 3, 4, 6");

    let declared = ask(s, "SELECT sql FROM sqlite_master WHERE name = 't'");
    assert_eq!(declared.matches("DEFAULT CURRENT_TIMESTAMP").count(), 2, "{declared}");
    let dictionary = s.database().dictionary();
    assert!(dictionary.to_declared_ddl().contains("datetime at = now;"));
    assert!(!dictionary.to_kept_ddl().contains("now"), "released nodes parse this text");
    let error = failure(s, "ALTER TABLE t ADD later DATETIME DEFAULT CURRENT_TIMESTAMP");
    assert!(error.to_string().contains("Add it without DEFAULT"), "{error}");
}

#[test]
fn rules_follow_renames_and_drops() {
    let s = &mut session("");
    ask(s, "CREATE TABLE keep (expires INT, n INT, at DATETIME) EXPIRES (at) AFTER '30 s'");
    ask(s, "ALTER TABLE main.keep SET KEEP 5 BY (n)");
    ask(s, "ALTER TABLE keep DROP expires");
    ask(s, "ALTER TABLE keep RENAME at TO \"last seen\"");
    ask(s, "ALTER TABLE keep RENAME TO t");
    let both =
        "ALTER TABLE t SET EXPIRES (last seen) AFTER '30 s'; ALTER TABLE t SET KEEP 5 BY (n)";
    assert_eq!(rules(s), both);
    let error = failure(s, "ALTER TABLE t DROP n").to_string();
    assert!(error.contains("SET KEEP ALL"), "{error}");

    let (table, copy) = (s.tables().unwrap().remove(0), &mut session(""));
    table.statements.iter().chain(&table.expiry).for_each(|sql| drop(ask(copy, sql)));
    assert_eq!(rules(copy), both);

    ask(s, "ALTER TABLE t SET EXPIRES NEVER, KEEP ALL");
    ask(s, "ALTER TABLE t SET KEEP ALL");
    ask(s, "ALTER TABLE t DROP n");
    assert_eq!(rules(s), "");
}

#[test]
fn wrong_rules_change_nothing() {
    let s = &mut session("class t { int4 n; string word; datetime at; };");
    ask(s, "CREATE TEMP TABLE own (n INT)");
    for (sql, why) in [
        ("ALTER TABLE t SET", "incomplete"),
        ("ALTER TABLE t SET EXPIRES (word)", "datetime"),
        ("ALTER TABLE t SET EXPIRES (nope)", "no such column"),
        ("ALTER TABLE t SET EXPIRES (at) AFTER 30", "in quotes"),
        ("ALTER TABLE t SET EXPIRES (at) AFTER 'soon'", "30 s"),
        ("ALTER TABLE t SET KEEP -1 BY (n)", "count"),
        ("ALTER TABLE t SET KEEP 1 BY (n) KEEP ALL", "syntax"),
        ("ALTER TABLE nope SET KEEP ALL", "no such table"),
        ("ALTER TABLE own SET KEEP 1 BY (n)", "temporary"),
        ("CREATE TEMP TABLE u (n INT) KEEP 1 BY (n)", "temporary"),
        ("CREATE TABLE temp.u (n INT) KEEP 1 BY (n)", "temporary"),
    ] {
        let error = failure(s, sql).to_string();
        assert!(error.contains(why), "{sql}: {error}");
    }
    ask(s, "BEGIN");
    assert!(failure(s, "ALTER TABLE t SET KEEP 1 BY (n)").to_string().contains("ROLLBACK"));
    assert_eq!(rules(s), "");
}

#[test]
fn the_fields_of_ttl_are_no_columns() {
    let s = &mut session("class t { int4 n; TTL_count 2; TTL_clock_time 3600 sec; };");
    ask(s, "INSERT INTO t VALUES (9)");
    assert_eq!(ask(s, "SELECT n FROM t WHERE rowid = last_insert_rowid()"), "9");
    assert_eq!(ask(s, "INSERT INTO t SELECT 8 RETURNING *"), "8");
    ask(s, "ALTER TABLE t ADD m INT DEFAULT 0");
    ask(s, "INSERT INTO t VALUES (7, 1)");
    until(|| ask(s, "SELECT * FROM t ORDER BY n") == "7 1, 8 0");
    assert_eq!(s.tables().unwrap()[0].statements.len(), 1);
    ask(s, "ALTER TABLE t SET EXPIRES NEVER, KEEP ALL");
    assert_eq!(ask(s, "SELECT * FROM t ORDER BY n"), "7 1, 8 0");
}
