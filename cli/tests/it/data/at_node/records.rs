//! Imports and exports that hold no copy of their table. A standalone database is their judge.

use std::fmt::Write as _;
use std::sync::atomic::AtomicUsize;

use quorate_kit::Random;
use quorate_kit::random::seeds;

use super::*;

const TABLES: &str = r#"declare database d; enum E { a, b }; struct P { double x; binary y; };
    class Keyed { int8 id; string name; unique tree<id> primary_key; unique hash<name> by_name; };
    class Numbered { autoid id; string name = "none"; unique tree<id> by_id; };
    class Typed { nullable char<4> name; uint8 u = 0; nullable float f; nullable double d;
        nullable date day; nullable time at; nullable datetime moment; nullable E e;
        nullable boolean b; nullable blob y; vector<P> v; };
    class Counted { autoid id; string name; };
    class Bag { string name; vector<uint1> bytes; };"#;

/// The values of each field as JSON. The last does not fit.
const VALUES: [(&str, &[&str]); 10] = [
    ("u", &["18446744073709551615", "0", "-1"]),
    ("f", &["0.1", "-0.0", r#""NaN""#, "1e99"]),
    ("d", &["0.30000000000000004", r#""-inf""#, "null", r#""x""#]),
    ("day", &[r#""1969-12-31""#, r#""2024-02-29""#, "true"]),
    ("at", &[r#""23:59:59.999999999""#, r#""25:00""#]),
    ("moment", &[r#""1900-02-01T00:00:00.000000001Z""#, r#""9999-01-01""#]),
    ("e", &[r#""a""#, r#""b""#, r#""c""#]),
    ("b", &["true", "false", r#""perhaps""#]),
    ("y", &[r#""0x00ff""#, r#""0x""#, r#""0xf""#]),
    ("v", &["[]", r#"[{"x": -1.5, "y": "0x01"}, {"x": 2, "y": "0x"}]"#, "[null]"]),
];

impl Served {
    fn spawn_transfer(&self, address: &str, words: &[&str]) -> Child {
        let mut command = self.place.command(words);
        command.args(["--node", address, "--secret-file", "secret"]).spawn().unwrap()
    }

    fn transfer(&self, words: &[&str]) -> Ended {
        finish(self.spawn_transfer(&self.address, words))
    }
}

/// Lines of JSON for a table. One value in `bad_one_in` is bad, or is a key that may be taken.
fn random_rows(random: &mut Random, table: &str, count: u64, bad_one_in: u64) -> String {
    let mut text = String::new();
    for _ in 0..count {
        let key = |random: &mut Random| match random.one_in(bad_one_in) {
            true => 1 + random.below(3),
            false => 1 + random.below(1 << 40),
        };
        let mut members = Vec::new();
        if table == "Typed" {
            let name = if random.one_in(bad_one_in) { "too long" } else { "é,\\n" };
            members.push(format!(r#""name": "{name}""#));
            for (field, values) in VALUES {
                let (bad, good) = values.split_last().unwrap();
                let value =
                    if random.one_in(bad_one_in) { *bad } else { good[random.index(good.len())] };
                members.push(format!(r#""{field}": {value}"#));
            }
        } else {
            members.push(format!(r#""name": "n{}""#, key(random)));
            if table == "Numbered" || random.one_in(2) {
                members.push(format!(r#""id": {}"#, key(random)));
            }
        }
        writeln!(text, "{{{}}}", members.join(", ")).unwrap();
    }
    text
}

fn numbered_lines(count: usize) -> String {
    (0..count).fold("name\n".to_owned(), |text, number| text + &format!("row {number}\n"))
}

#[test]
fn an_import_or_export_has_only_the_rights_of_its_caller() {
    let served = Served::with_schema(TABLES, true);
    served.place.good(&["cert", "user", "certs", "rita", "--role", "reader", "--classes", "Bag"]);
    served.place.write("Bag.csv", &numbered_lines(1));
    served.csv("INSERT INTO Keyed VALUES (1, 'hidden'); INSERT INTO Bag (name) VALUES ('shown')");
    let as_rita = |words: &[&str]| {
        let user = ["--ca", "certs/ca.pem", "--cert", "certs/rita.pem", "--key", "certs/rita.key"];
        served.place.run(&[words, &["--node", &served.address], &user].concat(), "")
    };
    assert_eq!(as_rita(&["export", "Bag"]).1, "name,bytes\nshown,[]\n");
    for (words, why) in [(["export", "Keyed"], "Keyed"), (["import", "Bag.csv"], "writer")] {
        let (code, said, error) = as_rita(&words);
        assert!(code == Some(1) && said.is_empty() && error.contains(why), "{said}{error}");
    }
    assert_eq!(served.csv("SELECT count(*) n FROM Bag"), "n\n1\n");
}

mod slow {
    use super::*;

    #[test]
    fn an_import_fetches_no_records_and_a_row_that_cannot_travel_gets_a_copy() {
        let served = Served::with_schema(TABLES, false);
        served.place.write("Bag.csv", &numbered_lines(12_000));
        for _ in 0..2 {
            let relay = Relay::to(&served.address);
            let ended = finish(served.spawn_transfer(&relay.addr(), &["import", "Bag.csv"]));
            assert_eq!((ended.0, ended.1.as_str()), (Some(0), "imported 12000 rows into Bag\n"));
            assert!(relay.carried() < 20_000, "{} bytes: the records were copied", relay.carried());
        }
        let short = "{\"name\": \"short\"}\n".repeat(10_100);
        let long = format!("{{\"name\": \"long\", \"bytes\": [{}0]}}\n", "0,".repeat(1 << 20));
        served.place.write("Bag.jsonl", &[&*short, &long, &short].concat());
        let (code, said, error) = served.transfer(&["import", "Bag.jsonl"]);
        assert!(code == Some(0) && error.contains("copying the table"), "{said}{error}");
        assert_eq!(served.csv("SELECT count(*) n FROM Bag"), "n\n44201\n");
        // A batch with these autoids could not begin again.
        served.place.write("Counted.csv", "id,name\n7,a\n");
        assert!(
            served.transfer(&["import", "Counted.csv", "--keep-autoids"]).2.contains("copying")
        );
        assert_eq!(served.csv("SELECT id FROM Counted"), "id\n7\n");
    }

    #[test]
    fn random_files_give_the_same_messages_and_rows_as_in_a_standalone_database() {
        let mut codes = Vec::new();
        for seed in 0..seeds(1) {
            let (served, mut random) = (Served::with_schema(TABLES, false), Random::new(seed));
            served.place.good(&["query", "--db", "judge", "--schema", "d.ddl", ".tables"]);
            let compare = |words: &[&str]| {
                let judged = served.place.run(&[words, &["--db", "judge"]].concat(), "");
                assert!(served.transfer(words) == judged, "seed {seed}, {words:?}: {}", judged.2);
                judged.0
            };
            for _ in 0..16 {
                let table = *random.pick(&["Keyed", "Numbered", "Typed", "New"]);
                let count = [1, 5, 300, 300, 21_000][random.index(5)];
                let bad_one_in = [4, 3_000, u64::MAX][random.index(3)];
                served
                    .place
                    .write("rows.jsonl", &random_rows(&mut random, table, count, bad_one_in));
                let mut words = vec!["import", "rows.jsonl", table];
                let flags = ["--skip-bad-rows", "--keep-autoids", "--from-line=2"];
                words.extend(flags.into_iter().filter(|_| random.one_in(3)));
                codes.push(compare(&words));
                compare(&["export", table, ["--format=csv", "--format=json"][random.index(2)]]);
            }
        }
        assert!(codes.contains(&Some(0)) && codes.contains(&Some(1)), "{codes:?}");
    }

    /// Runs a command whose connection breaks at its second order with this word, and restarts the
    /// node. All bytes in the direction `lost` are lost from that order on.
    fn with_restart(
        served: &mut Served,
        words: &[&str],
        word: &'static str,
        lost: Direction,
    ) -> Ended {
        let orders = Arc::<AtomicUsize>::default();
        let seen = Arc::clone(&orders);
        let relay = Relay::filtered(&served.address, move |direction, bytes| {
            let has_word = bytes.windows(word.len()).any(|it| it == word.as_bytes());
            seen.fetch_add(
                (direction == Direction::ToTarget && has_word).into(),
                Ordering::Relaxed,
            );
            direction != lost || seen.load(Ordering::Relaxed) < 2
        });
        let child = served.spawn_transfer(&relay.addr(), words);
        until(|| orders.load(Ordering::Relaxed) >= 2);
        if word == "Commit" && lost != Direction::ToTarget {
            until(|| served.csv("SELECT count(*) n FROM Bag") == "n\n20002\n");
        }
        let pid = Pid::from_raw(child.id() as i32);
        kill(pid, Signal::SIGSTOP).unwrap();
        drop(relay);
        served.restart();
        kill(pid, Signal::SIGCONT).unwrap();
        finish(child)
    }

    #[test]
    fn each_row_is_written_and_printed_once_if_the_node_dies() {
        let lines = numbered_lines(25_000).replace("row", &"long".repeat(20));
        for lost in [Direction::ToTarget, Direction::FromTarget] {
            let mut served = Served::with_schema(TABLES, false);
            served.place.write("Bag.csv", &lines);
            let (code, said, error) =
                with_restart(&mut served, &["import", "Bag.csv"], "Commit", lost);
            assert!(code == Some(0) && !error.contains("copying"), "{said}{error}");
            let (code, said, error) = with_restart(&mut served, &["export", "Bag"], "ScanOn", lost);
            assert_eq!((code, error.as_str()), (Some(0), ""));
            assert!(said.replace(",[]", "").replace(",bytes", "") == lines);
        }
    }
}
