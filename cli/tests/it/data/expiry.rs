//! Records that are due stay in folders, backups and dumps.

use super::Place;

#[test]
fn tools_keep_the_rules_and_delete_nothing() {
    let place = Place::new();
    // The count gives a sweeper time to show itself.
    let pause = "WITH n(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n LIMIT 200000) \
                 SELECT max(i) FROM n";
    let ask = |db, sql| place.good(&["query", "--db", db, "--csv", pause, sql]);
    place.write(
        "d.ddl",
        "declare database d; class u { int4 n; TTL_count 1; TTL_clock_time 1 ms; };",
    );
    let fill = "CREATE TABLE t (n INT, at DATETIME) EXPIRES (at) AFTER '30 s' KEEP 1 BY (n);
                INSERT INTO t VALUES (1, '2001-01-01'), (2, NULL); INSERT INTO u VALUES (3), (4)";
    place.good(&["query", "--db", "db", "--schema", "d.ddl", fill]);
    place.write("dump.sql", &place.good(&["query", "--db", "db", ".dump"]));
    ask("copy", ".read dump.sql");
    assert_eq!(ask("copy", ".schema"), ask("db", ".schema"));
    assert!(ask("copy", ".schema --sql").contains("SET EXPIRES (\"at\") AFTER '30 s';"));
    place.good(&["backup", "save", "copy", "saved"]);
    let rows = "SELECT n FROM t UNION SELECT * FROM u ORDER BY 1";
    assert!(ask("saved", rows).ends_with("n\n1\n2\n3\n4\n"));
    assert_eq!(place.good(&["export", "--db", "db", "u"]), "n\n3\n4\n");
}
