//! Random statements on several connections give what they give on a plain file in WAL mode.

use std::time::Duration;

use quorate::Options;
use quorate_kit::random::Random;
use quorate_sqlite::rusqlite::types::Value;
use quorate_sqlite::rusqlite::{Connection, ErrorCode};

use crate::support::{alone, assert_tidy, connect, run};

fn statement(random: &mut Random) -> String {
    let (key, most) = (random.below(60), *random.pick(&[20, 600, 30_000]));
    let text = format!("printf('%.*c', {}, '{}')", random.below(most), key % 10);
    match random.below(24) {
        0..=6 => format!("REPLACE INTO t VALUES ({key}, {text})"),
        7 => format!("INSERT INTO t SELECT k + {key}, v FROM t WHERE k < 30"),
        8 => format!("UPDATE t SET v = {text} WHERE k % 7 = {}", key % 7),
        9 => format!("DELETE FROM t WHERE k > {key}"),
        10..=13 => "SELECT k, v FROM t ORDER BY k".into(),
        14..=17 => "COMMIT".into(),
        _ => {
            let others = "BEGIN; BEGIN IMMEDIATE; ROLLBACK; SAVEPOINT s; ROLLBACK TO s; RELEASE s; \
                          VACUUM; CREATE INDEX i ON t (v); DROP INDEX i; PRAGMA incremental_vacuum";
            random.pick(&others.split("; ").collect::<Vec<_>>()).to_string()
        }
    }
}

fn result(connection: &Connection, sql: &str) -> Result<Vec<Vec<Value>>, Option<ErrorCode>> {
    let rows = connection.prepare(sql).and_then(|mut statement| {
        let width = statement.column_count();
        statement.query_map([], |row| (0..width).map(|at| row.get(at)).collect())?.collect()
    });
    rows.map_err(|error| error.sqlite_error_code())
}

mod slow {
    use super::*;

    #[test]
    fn random_statements_agree_with_a_plain_file() {
        for seed in 0..quorate_kit::random::seeds(12) {
            let (mut random, folder) = (Random::new(seed), tempfile::tempdir().unwrap());
            let database = alone(Options::default());
            let (page_size, vacuum) = ([512, 2048, 4096, 65536][seed as usize % 4], seed % 3);
            let pairs = [(); 2].map(|()| {
                let pair = [connect(&database), Connection::open(folder.path().join("a")).unwrap()];
                for connection in &pair {
                    connection.busy_timeout(Duration::ZERO).unwrap();
                    run(
                        connection,
                        &format!("PRAGMA page_size={page_size}; PRAGMA auto_vacuum={vacuum}"),
                    );
                    run(
                        connection,
                        "PRAGMA journal_mode=WAL; PRAGMA cache_size=5; PRAGMA synchronous=0",
                    );
                    run(connection, "CREATE TABLE IF NOT EXISTS t (k INTEGER PRIMARY KEY, v)");
                }
                let modes = ["wal", "delete", "off", "memory", "persist", "truncate"];
                let mode = random.pick(&modes);
                run(&pair[0], &format!("PRAGMA journal_mode={mode}"));
                pair
            });
            for step in 0..300 {
                let ([ours, plain], sql) =
                    (&pairs[usize::from(random.one_in(4))], statement(&mut random));
                let (found, expected) = (result(ours, &sql), result(plain, &sql));
                let errors = (found.as_ref().err(), expected.as_ref().err());
                assert!(found == expected, "seed {seed}, step {step}: {sql}: {errors:?}");
            }
            drop(pairs);
            assert_tidy(&database);
        }
    }
}
