//! The same random statements on classes and on SQLite's own tables give the same results.
//!
//! A seed makes a schema, its rows and a script. `cargo xtask sql` runs new seeds for an hour, and
//! `cargo xtask sql --seed N` replays one and prints its statements.
//!
//! A second test runs each statement in another spelling too. That must give the same rows, and
//! read as many records.
//!
//! The statements leave out only results that SQLite does not define, such as the order in which an
//! UPDATE meets its rows, and values that a class refuses.
#![allow(clippy::print_stdout, reason = "a replay shows its statements")]

mod dice;
mod executor;
mod kinds;
mod plain;
mod queries;
mod rewritten;
mod shortcuts;
mod spelling;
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

#[derive(Clone, Copy)]
struct Run {
    seed: u64,
    is_shown: bool,
    respells: bool,
}

fn run(run: Run) {
    let dice = Dice::new(run.seed);
    let has_decimals = run.seed % 7 == 6;
    // With few types in a schema, each pair of them meets often.
    let types = dice.some(&kinds::KINDS.iter().collect::<Vec<_>>(), 6);
    let types = if has_decimals { vec![&kinds::DECIMAL] } else { types };
    if run.seed % 3 == 2 {
        return run_limited(run, &types, &dice);
    }
    let mut tables: Vec<Table> = ["a", "b", "c"].map(|name| Table::new(name, &types, &dice)).into();
    let mut pair = Pair::new(run, &tables);
    for table in &tables {
        pair.fill(table, &dice);
    }
    pair.fill_loose(&dice);
    tables.extend((!has_decimals).then(Table::loose));
    let viewed = &tables[0];
    let view = Author { dice: &dice, tables: &tables }.derived(viewed);
    pair.both(&format!("CREATE TEMP VIEW v AS {}", view.replace(queries::PARAMETER, "")));
    tables.push(viewed.as_view("v"));
    let author = Author { dice: &dice, tables: &tables };
    for _ in 0..STATEMENTS {
        let table = dice.pick(&tables[..3]);
        match dice.below(20) {
            0 => pair.control(dice.pick::<&str>(writes::CONTROL)),
            1..=3 => pair.write(table, &author.write(table)),
            16 => pair.write(table, &author.plain_write(table)),
            sort => {
                pair.both(&match sort {
                    ..12 => author.query(),
                    12 => author.rewritten(table),
                    13..=15 => author.shortcut(),
                    17 => author.distinct(table),
                    _ => author.keyed_join(&tables[..3]),
                });
                continue;
            }
        }
        pair.both(&table.select());
    }
    pair.ours.database().check().unwrap();
}

/// Ordered and limited queries on one larger table. Some shortcuts are only for sessions without
/// temporary tables, so that of the odd values comes late.
fn run_limited(run: Run, types: &[&'static kinds::Kind], dice: &Dice) {
    let tables = [Table::new("a", types, dice).with_many_rows(dice)];
    let (table, mut pair) = (&tables[0], Pair::new(run, &tables));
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
        let sql = match dice.below(24) {
            0 => format!("DELETE FROM a WHERE id = {id}"),
            1 => format!(
                "UPDATE a SET {column} = (SELECT {column} FROM a ORDER BY id LIMIT 1) \
                 WHERE id = {id}"
            ),
            2 => author.claim(table),
            3..11 => author.plain(table),
            11..14 => author.rewritten(table),
            14..20 => author.limited(table),
            20 => author.plain_write(table),
            21 => author.distinct(table),
            _ => author.keyed_join(&tables),
        };
        if is_late || !sql.contains("FROM x") {
            pair.both(&sql);
        }
        // A constant condition leaves a query to SQLite's machine.
        if !is_late && sql.contains("FROM a p WHERE") && !sql.contains("FROM x") {
            pair.both(&sql.replace("FROM a p WHERE", "FROM a p WHERE 1 AND"));
        }
    }
}

struct Pair {
    seed: u64,
    is_shown: bool,
    /// It chooses other spellings, if the run wants them.
    speller: Option<Dice>,
    ours: Session,
    theirs: rusqlite::Connection,
}

impl Pair {
    fn new(Run { seed, is_shown, respells }: Run, tables: &[Table]) -> Pair {
        let classes: String = tables.iter().map(Table::class).collect();
        let definitions: String = tables.iter().map(Table::definition).collect();
        if is_shown {
            println!("{classes}{definitions}");
        }
        let mut ours = session(&format!("{}{classes}", kinds::DECLARATIONS));
        ours.set_warning_handler(move |warning| {
            assert!(!warning.contains("could not be analysed"), "seed {seed}: {warning}");
        });
        let theirs = rusqlite::Connection::open_in_memory().unwrap();
        for name in ["instant", "time_of_day"] {
            theirs.create_collation(name, kinds::by_meaning).unwrap();
        }
        theirs.create_collation("by_value", kinds::by_value).unwrap();
        theirs.execute_batch("PRAGMA automatic_index = OFF").unwrap();
        theirs.execute_batch("CREATE TABLE target (n INTEGER, _ref TEXT)").unwrap();
        theirs.execute_batch(&definitions).unwrap();
        for n in 1..=3 {
            let place = ask(&mut ours, &format!("INSERT INTO target VALUES ({n}) RETURNING _ref"));
            theirs.execute("INSERT INTO target VALUES (?, ?)", (n, place)).unwrap();
        }
        Pair { seed, is_shown, speller: respells.then(|| Dice::new(seed)), ours, theirs }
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
        self.respell(&text, &values);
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

    /// Under an odd seed the parameters have names, and equal values share one.
    fn with_parameters(&mut self, sql: &str) -> (String, Vec<SqlValue<'static>>) {
        let mut text = String::new();
        let mut literals = Vec::new();
        for (at, piece) in sql.split(queries::PARAMETER).enumerate() {
            if at % 2 == 0 {
                text += piece;
            } else if self.seed.is_multiple_of(2) {
                literals.push(piece);
                text += "?";
            } else {
                literals.extend((!literals.contains(&piece)).then_some(piece));
                text += &format!(":v{}", literals.iter().position(|it| *it == piece).unwrap());
            }
        }
        let evaluate = |value| self.theirs.run(&format!("SELECT {value}")).unwrap().0[0][0].clone();
        (text, literals.into_iter().map(evaluate).collect())
    }

    /// Runs a statement in two spellings. A write needs a transaction that can take it back.
    fn respell(&mut self, sql: &str, values: &[SqlValue<'_>]) {
        let Some(dice) = &self.speller else { return };
        let other = spelling::respelled(sql, dice);
        let is_query =
            sql.trim_start_matches(queries::ORDERED).trim_start().starts_with(['S', 'W']);
        if sql.starts_with("CREATE") || !is_query && self.ours.in_transaction() {
            return;
        }
        self.show(&format!("-- also {other:?}"));
        let [usual, respelled] = [sql, &other].map(|text| {
            if !is_query {
                self.ours.run("BEGIN").unwrap();
            }
            let before = self.ours.rows_read();
            let rows = self.ours.query(text, values).and_then(|rows| rows.into_vec());
            let records = self.ours.rows_read() - before;
            if !is_query && self.ours.in_transaction() {
                self.ours.run("ROLLBACK").unwrap();
            }
            (rows.map(|rows| comparable(sql, rows)).map_err(|error| error.kind()), records)
        });
        let seed = self.seed;
        assert!(usual == respelled, "seed {seed}: {sql}\n{usual:?}\n{other}\n{respelled:?}");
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

/// Runs the seeds of CI, or those that the environment asks for.
fn run_seeds(respells: bool) {
    let number = |name| std::env::var(name).ok().map(|text| text.parse::<u64>().expect(name));
    let first = number("QUORATE_SQL_SEED");
    let Some(minutes) = number("QUORATE_SQL_MINUTES") else {
        let seeds = first.map_or(0..SEEDS_IN_CI, |seed| seed..seed + 1);
        return seeds.for_each(|seed| run(Run { seed, is_shown: first.is_some(), respells }));
    };
    let first = first.unwrap_or(0);
    let end = Instant::now() + Duration::from_secs(minutes * 60);
    let seeds = (first..).take_while(|_| Instant::now() < end);
    let seeds = seeds.map(|seed| run(Run { seed, is_shown: false, respells })).count();
    let judge = if respells { "their other spellings" } else { "SQLite" };
    println!("{seeds} seeds from {first} on agree with {judge}");
}

mod slow {
    #[test]
    fn random_statements_give_what_sqlite_gives() {
        super::run_seeds(false);
    }

    #[test]
    fn another_spelling_gives_the_same_rows_from_as_many_records() {
        super::run_seeds(true);
    }
}
