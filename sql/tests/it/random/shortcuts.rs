//! Random queries for the cursor's shortcuts: checks, counts, groups and hash tables.

use super::queries::{Author, ORDERED, PARAMETER};
use super::tables::Table;

const SIGNS: &[&str] = &["=", "IS", "<", "<=", ">", ">="];
const PIECES: &[&str] =
    &["%", "%", "_", "*", "*", "?", "[a1]", "[^a]", "a", "B", "1", "0", "é", " "];

impl Author<'_> {
    pub(super) fn shortcut(&self) -> String {
        let dice = self.dice;
        let (table, other) = (dice.pick(&self.tables[..3]), dice.pick(self.tables));
        let (name, outer) = (table.name, other.name);
        let checks = || dice.list(2, " AND ", || self.check(table));
        let link = || self.link(&[("p", other), ("q", table)]);
        let from = format!("FROM {name} q WHERE /*{{+}}*/({})", checks());
        let column = dice.pick(&table.columns).quoted();
        let groups = format!("SELECT {column}, count(*), sum(id) {from} GROUP BY 1");
        match dice.below(9) {
            0 => format!("SELECT count(*) FROM {outer}"),
            1 => format!(
                "SELECT id, n FROM {outer} LEFT JOIN (SELECT count(1) AS n FROM {name} q) ON id < n"
            ),
            2 => groups,
            3 => format!("{ORDERED} {groups} ORDER BY 1 {}", dice.pick(&["", "DESC"])),
            4 => format!(
                "SELECT id, (SELECT sum(q.id) {from} AND {} AND {}) FROM {outer} p",
                link(),
                link()
            ),
            5 => {
                let (link, join) = (link(), dice.pick(&["CROSS", "LEFT", "FULL"]));
                let arms = dice.list(3, " OR ", || format!("{link} AND {}", checks()));
                format!(
                    "SELECT p.id, q.id FROM {outer} p {join} JOIN {name} q ON /*{{+}}*/({arms})"
                )
            }
            _ => format!("SELECT id {from}"),
        }
    }

    fn check(&self, table: &Table) -> String {
        let (dice, column) = (self.dice, self.dice.pick(&table.columns));
        let (name, value) = (column.quoted(), || self.constant(column.kind));
        match dice.below(if column.kind.column == "TEXT" { 8 } else { 5 }) {
            0 => format!("q.{name} IN ({})", dice.list(8, ", ", value)),
            1 => format!("q.{name} BETWEEN {} AND {}", value(), value()),
            2..5 => format!("q.{name} {} {}", dice.pick(SIGNS), value()),
            _ => {
                let pattern = dice.list(3, "", || dice.pick(PIECES).to_string());
                let (how, mark) = (dice.pick(&["LIKE", "GLOB"]), dice.pick(&["", PARAMETER]));
                format!("q.{name} {how} {mark}'{pattern}'{mark}")
            }
        }
    }
}
