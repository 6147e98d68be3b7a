//! Random queries of the shapes that are rewritten before SQLite runs them.

use super::queries::{Author, ORDERED};
use super::tables::{Key, Table};

const SIGNS: &[&str] = &["=", "<", ">=", "IS NOT"];

impl Author<'_> {
    pub(super) fn rewritten(&self, table: &Table) -> String {
        let dice = self.dice;
        let name = table.name;
        let column = dice.pick(&table.columns).quoted();
        let filter = self.filter(&[("p", table)], 2);
        match dice.below(8) {
            0 => format!("SELECT count(*) + 1, count(1) AS k FROM {name} p"),
            1 => format!("SELECT ifnull(min({column}), NULL) FROM {name} p WHERE {filter}"),
            2 => {
                format!("SELECT (SELECT count(*) FROM {name}), (SELECT min({column}) FROM {name})")
            }
            3 => format!("SELECT count(*), sum(id) FROM {name} p WHERE p.{column} IS NOT NULL"),
            4 => self.page(table),
            5 => self.compound(table),
            6 if table.key != Key::None => format!(
                "SELECT id FROM {name} WHERE rowid IN (SELECT rowid FROM {name} p WHERE {filter})"
            ),
            _ => self.probe(table),
        }
    }

    /// Only the first terms of its order are columns of one table.
    fn page(&self, table: &Table) -> String {
        let dice = self.dice;
        let name = table.name;
        let [first, second] = [(); 2].map(|()| dice.pick(&table.columns).quoted());
        let way = || dice.pick(&["", "", " DESC", " NULLS LAST"]);
        let join = dice.pick(&["JOIN", "LEFT JOIN", "FULL JOIN"]);
        let result = dice.pick(&["1", "k", "p.id"]);
        format!(
            "{ORDERED} SELECT p.id AS k, q.id, q.{second} FROM {name} p {join} {name} q \
             ON q.id BETWEEN p.id AND p.id + 2 ORDER BY p.{first}{}, q.{second}{}, {result}, \
             q.id + 0 LIMIT {}",
            way(),
            way(),
            dice.pick(&["1", "9", "5 OFFSET 4"])
        )
    }

    /// A column keeps its order behind an arm that has NULL in its place.
    fn compound(&self, table: &Table) -> String {
        let dice = self.dice;
        let name = table.name;
        let column = dice.pick(&table.columns);
        let own = column.quoted();
        let first = match column.kind.collation {
            "" => own.clone(),
            collation => format!("NULL /*{{{collation}}}*/"),
        };
        let values = *dice.pick(&[column.kind.values, column.kind.near]);
        let value = dice.pick(values);
        let first = format!("SELECT id, {first} AS k FROM {name} p WHERE id < 3");
        let first = if dice.one_in(3) { format!("SELECT * FROM ({first})") } else { first };
        format!(
            "{ORDERED} SELECT id, k FROM ({first} UNION {} SELECT id, {own} FROM {name} q) \
             WHERE /*{{+}}*/(k {} {value}) ORDER BY k, id",
            dice.pick(&["", "ALL"]),
            dice.pick(SIGNS)
        )
    }

    /// `IN` with a whole column, which an index may have.
    fn probe(&self, table: &Table) -> String {
        let dice = self.dice;
        let name = table.name;
        let inner = dice.pick(&table.columns);
        let alike = table.columns.iter().filter(|it| it.kind.field == inner.kind.field);
        let outer = dice.pick(&Vec::from_iter(alike)).quoted();
        let is_integer = inner.kind.field.starts_with("int");
        let outer = match dice.below(6) {
            0 => (*dice.pick(inner.kind.values)).to_owned(),
            1 if is_integer => format!("{outer} {}", dice.pick(&["+ 1", "/ 2.0", "+ NULL"])),
            _ => outer,
        };
        let not = dice.pick(&["", "NOT"]);
        let test = format!("{outer} {not} IN (SELECT {} FROM {name})", inner.quoted());
        match dice.one_in(2) {
            true => format!("SELECT id, {test} FROM {name} p"),
            false => format!("SELECT id FROM {name} p WHERE /*{{+}}*/({test})"),
        }
    }
}
