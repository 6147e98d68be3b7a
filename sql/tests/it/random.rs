//! The same random statements on classes and on SQLite's own tables give the same results.
//!
//! A seed makes a schema, its rows and a script. `cargo xtask sql` runs new seeds for an hour, and
//! `cargo xtask sql --seed N` replays one and prints its statements.
//!
//! The statements leave out only results that SQLite does not define, such as the order in which an
//! UPDATE meets its rows, and values that a class refuses.
#![allow(clippy::print_stdout, reason = "a replay shows its statements")]

mod dice;
mod kinds;
mod plain;
mod queries;
mod shortcuts;
mod tables;
mod writes;

use std::time::{Duration, Instant};

use quorate::{Access, Isolation, Value};
use quorate_sql::{ErrorKind, Session, SqlValue};

use crate::support::{Engine, Table as Rows, ask, session};
use dice::Dice;
use queries::Author;
use tables::{Key, Table};

const SEEDS_IN_CI: u64 = 60;
const STATEMENTS: usize = 80;

fn run(seed: u64, is_shown: bool) {
    let dice = Dice::new(seed);
    // With few types in a schema, each pair of them meets often.
    let types = dice.some(&kinds::KINDS.iter().collect::<Vec<_>>(), 6);
    if seed % 3 == 2 {
        return run_limited(seed, is_shown, &types, &dice);
    }
    let mut tables: Vec<Table> = ["a", "b", "c"].map(|name| Table::new(name, &types, &dice)).into();
    let mut pair = Pair::new(seed, &tables, is_shown);
    for table in &tables {
        pair.fill(table, &dice);
    }
    pair.fill_loose(&dice);
    tables.push(Table::loose());
    let viewed = &tables[0];
    let view = Author { dice: &dice, tables: &tables }.derived(viewed);
    pair.both(&format!("CREATE TEMP VIEW v AS {}", view.replace(queries::PARAMETER, "")));
    tables.push(viewed.as_view("v"));
    let author = Author { dice: &dice, tables: &tables };
    for _ in 0..STATEMENTS {
        let table = dice.pick(&tables[..3]);
        match dice.below(16) {
            0 => pair.control(dice.pick::<&str>(writes::CONTROL)),
            1..=3 => pair.write(table, &author.write(table)),
            sort => {
                pair.both(&if sort < 12 { author.query() } else { author.shortcut() });
                continue;
            }
        }
        pair.both(&table.select());
    }
    pair.ours.database().check().unwrap();
}

/// Ordered and limited queries on one larger table. Some shortcuts are only for sessions without
/// temporary tables, so that of the odd values comes late.
fn run_limited(seed: u64, is_shown: bool, types: &[&'static kinds::Kind], dice: &Dice) {
    let tables = [Table::new("a", types, dice).with_many_rows(dice)];
    let (table, mut pair) = (&tables[0], Pair::new(seed, &tables, is_shown));
    pair.fill(table, dice);
    let author = Author { dice, tables: &tables };
    for step in 0..2 * STATEMENTS {
        let is_late = step >= 3 * STATEMENTS / 2;
        if step == STATEMENTS {
            pair.control(dice.pick::<&str>(&["BEGIN", "BEGIN IMMEDIATE"]));
        } else if step == 3 * STATEMENTS / 2 {
            pair.fill_loose(dice);
        }
        let (id, column) = (dice.below(table.rows.len()), dice.pick(&table.fields()[1..]).quoted());
        let sql = match dice.below(20) {
            0 => format!("DELETE FROM a WHERE id = {id}"),
            1 => format!(
                "UPDATE a SET {column} = (SELECT {column} FROM a ORDER BY id LIMIT 1) \
                 WHERE id = {id}"
            ),
            2 => author.claim(table),
            3..12 => author.plain(table),
            _ => author.limited(table),
        };
        if is_late || !sql.contains("FROM x") {
            pair.both(&sql);
        }
        // The name of a schema leaves a query to SQLite's machine.
        if !is_late && sql.contains("FROM a p") && !sql.contains("FROM x") {
            pair.both(&sql.replace("FROM a p", "FROM main.a p"));
        }
    }
}

struct Pair {
    seed: u64,
    is_shown: bool,
    ours: Session,
    theirs: rusqlite::Connection,
}

impl Pair {
    fn new(seed: u64, tables: &[Table], is_shown: bool) -> Pair {
        let classes: String = tables.iter().map(Table::class).collect();
        let definitions: String = tables.iter().map(Table::definition).collect();
        if is_shown {
            println!("{classes}{definitions}");
        }
        let mut ours = session(&format!("{}{classes}", kinds::DECLARATIONS));
        let theirs = rusqlite::Connection::open_in_memory().unwrap();
        for name in ["instant", "time_of_day"] {
            theirs.create_collation(name, kinds::by_meaning).unwrap();
        }
        theirs.execute_batch("PRAGMA automatic_index = OFF").unwrap();
        theirs.execute_batch("CREATE TABLE target (n INTEGER, _ref TEXT)").unwrap();
        theirs.execute_batch(&definitions).unwrap();
        for n in 1..=3 {
            let place = ask(&mut ours, &format!("INSERT INTO target VALUES ({n}) RETURNING _ref"));
            theirs.execute("INSERT INTO target VALUES (?, ?)", (n, place)).unwrap();
        }
        Pair { seed, is_shown, ours, theirs }
    }

    fn fill(&mut self, table: &Table, dice: &Dice) {
        let name = table.name;
        for values in &table.rows {
            if table.key != Key::Autoid {
                self.both(&format!("INSERT OR IGNORE INTO {name} VALUES ({})", values.join(", ")));
                continue;
            }
            // The engine chooses the number, and may skip some.
            let insert = |id: &str| {
                format!("INSERT OR IGNORE INTO {name} VALUES ({id}, {})", values[1..].join(", "))
            };
            let id = ask(&mut self.ours, &format!("{} RETURNING id", insert("NULL")));
            if !id.is_empty() {
                self.show(&insert(&id));
                self.theirs.execute(&insert(&id), ()).unwrap();
            }
        }
        self.write_nan(table, dice);
    }

    fn fill_loose(&mut self, dice: &Dice) {
        self.both("CREATE TEMP TABLE x (id INTEGER, c0 NUMERIC, c1 TEXT COLLATE NOCASE, c2)");
        for id in 0..6 {
            let [a, b, c] = [(); 3].map(|()| *dice.pick(kinds::LOOSE.values));
            self.both(&format!("INSERT INTO x VALUES ({id}, {a}, {b}, {c})"));
        }
    }

    /// Replaces some nulls by NaN, which reads as NULL and has another place in an index.
    fn write_nan(&self, table: &Table, dice: &Dice) {
        let mut connection = self.ours.database().connect().unwrap();
        let transaction = connection.begin(Access::ReadWrite, Isolation::Snapshot).unwrap();
        let rows = transaction.scan(table.name).unwrap();
        let rows: Vec<_> = rows.map(|(handle, record)| (handle, record.view().values())).collect();
        for (at, column) in table.fields().into_iter().enumerate() {
            let nan = match column.kind.field {
                _ if table.is_in_unique_index(column) => continue,
                "float" => Value::Float(f32::NAN),
                "double" => Value::Double(f64::NAN),
                _ => continue,
            };
            for (handle, _) in rows.iter().filter(|row| row.1[at].is_null() && dice.one_in(2)) {
                transaction.update_fields(*handle, &[(&column.name, nan.clone())]).unwrap();
            }
        }
        transaction.commit().unwrap();
    }

    fn control(&mut self, sql: &str) {
        self.show(sql);
        let (our, their) = (self.ours.run(sql), self.theirs.run(sql));
        self.check(sql, &our.is_ok(), &their.is_ok());
        self.check(sql, &self.ours.in_transaction(), &!self.theirs.is_autocommit());
    }

    fn both(&mut self, sql: &str) {
        self.show(sql);
        let (text, values) = self.with_parameters(sql);
        let our = self.ours.query(&text, &values).and_then(|rows| {
            let changed = rows.changed_rows().unwrap_or(0);
            Ok((rows.into_vec()?, changed))
        });
        let our = match our {
            Ok((rows, changed)) => Some((comparable(sql, rows), changed)),
            Err(error) if error.kind() == ErrorKind::Constraint => None,
            Err(error) => panic!("seed {}: {sql}\n{error}", self.seed),
        };
        let their = self.of_sqlite(&for_sqlite(sql));
        self.check(sql, &our, &their);
        self.check(sql, &self.ours.in_transaction(), &!self.theirs.is_autocommit());
    }

    fn write(&mut self, table: &Table, sql: &str) {
        let (rowid, changes) = (self.theirs.last_insert_rowid(), self.theirs.total_changes());
        self.both(sql);
        self.both("SELECT changes()");
        let has_inserted =
            rowid != self.theirs.last_insert_rowid() && changes != self.theirs.total_changes();
        if has_inserted && table.key == Key::Numbered {
            self.both("SELECT last_insert_rowid()");
        }
    }

    fn with_parameters(&mut self, sql: &str) -> (String, Vec<SqlValue<'static>>) {
        let pieces: Vec<&str> = sql.split(queries::PARAMETER).collect();
        let evaluate = |value| self.theirs.run(&format!("SELECT {value}")).unwrap().0[0][0].clone();
        let values = pieces.iter().skip(1).step_by(2).map(evaluate).collect();
        (pieces.iter().step_by(2).copied().collect::<Vec<_>>().join("?"), values)
    }

    /// The rows and the count of changes; none for a violated constraint.
    fn of_sqlite(&mut self, sql: &str) -> Option<(Vec<String>, u64)> {
        match self.theirs.run(sql) {
            Ok((rows, changed)) => Some((comparable(sql, rows), changed)),
            Err(said) if said.contains("constraint failed") => None,
            Err(said) => panic!("seed {}: {sql}\nSQLite: {said}", self.seed),
        }
    }

    fn check<T: PartialEq + std::fmt::Debug>(&self, sql: &str, our: &T, their: &T) {
        let seed = self.seed;
        assert!(
            our == their,
            "seed {seed}: {sql}\nQuorate: {our:?}\nSQLite:  {their:?}\n\
             replay it with `cargo xtask sql --seed {seed}`"
        );
    }

    fn show(&self, sql: &str) {
        if self.is_shown {
            println!("{sql};");
        }
    }
}

/// Takes the words out of the comments `/*{...}*/`, which are meant for SQLite's tables only.
fn for_sqlite(sql: &str) -> String {
    sql.replace("/*{", "").replace("}*/", "")
}

/// The rows as text, sorted unless the query has promised their order.
fn comparable(sql: &str, rows: Rows) -> Vec<String> {
    let cell = |value: SqlValue<'static>| match value {
        // SQLite's tables keep a great `uint8` as a real, and lose the sign of zero.
        SqlValue::Text(text) if text.parse().is_ok_and(|n: u64| n > i64::MAX as u64) => {
            format!("{:?}", text.parse::<f64>().unwrap())
        }
        SqlValue::Real(number) => format!("{:?}", number + 0.0),
        other => format!("{other:?}"),
    };
    let row = |row: Vec<_>| row.into_iter().map(cell).collect::<Vec<_>>().join(" ");
    let mut rows: Vec<String> = rows.into_iter().map(row).collect();
    if !sql.starts_with(queries::ORDERED) {
        rows.sort();
    }
    rows
}

mod slow {
    use super::*;

    #[test]
    fn random_statements_give_what_sqlite_gives() {
        let number = |name| std::env::var(name).ok().map(|text| text.parse::<u64>().expect(name));
        let (first, minutes) = (number("QUORATE_SQL_SEED"), number("QUORATE_SQL_MINUTES"));
        let Some(minutes) = minutes else {
            return first.map_or(0..SEEDS_IN_CI, |seed| seed..seed + 1).for_each(|seed| {
                run(seed, first.is_some());
            });
        };
        let (first, end) = (first.unwrap_or(0), Instant::now() + Duration::from_secs(minutes * 60));
        let seeds =
            (first..).take_while(|_| Instant::now() < end).map(|seed| run(seed, false)).count();
        println!("{seeds} seeds from {first} on agree with SQLite");
    }
}
