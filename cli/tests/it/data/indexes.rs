//! Indexes with derived keys go through dumps, exports and `.schema`.

use quorate_sqlite::rusqlite::Connection;

use super::Place;

#[test]
fn tools_keep_each_kind_of_index() {
    let place = Place::new();
    place.write(
        "d.ddl",
        "declare database d; class link { ref<post> to; };
         class post { vector<string> tags; string name; unique tree<tags> a;
                      unique hash<name nocase> b; };",
    );
    let fill = r#"CREATE TABLE t (s TEXT, n UINT4, b INT, PRIMARY KEY (s COLLATE CASEFOLD));
        CREATE INDEX p ON t USING prefix (n, b); CREATE INDEX q ON t USING spatial (n, b);
        INSERT INTO t VALUES ('Ä', 1, 8);
        INSERT INTO post VALUES ('[]', 'One'), ('[]', 'Two'), ('["x"]', 'Three');
        INSERT INTO link SELECT _ref FROM post WHERE name = 'Two'"#;
    place.good(&["query", "--db", "db", "--schema", "d.ddl", fill]);
    let ask = |db, sql: &str| place.good(&["query", "--db", db, "--csv", sql]);

    place.write("dump.sql", &ask("db", ".dump"));
    ask("copy", ".read dump.sql");
    assert_eq!(ask("copy", ".schema"), ask("db", ".schema"));
    place.write("link.csv", &place.good(&["export", "--db", "db", "link"]));
    ask("copy", ".import link.csv");
    let linked = r#"SELECT name FROM link JOIN post ON post._ref = "to""#;
    assert_eq!(ask("copy", linked), "name\nTwo\nTwo\n");

    ask("again", &ask("db", ".schema --sql t"));
    assert_eq!(ask("again", ".schema t"), ask("db", ".schema t"));
    let plain = Connection::open_in_memory().expect("it opens");
    plain.execute_batch(&ask("db", ".dump t post")).expect("SQLite loads a dump");
}
