//! Random statements of the shapes that run without SQLite's machine.

use super::queries::{Author, ORDERED, PARAMETER};
use super::tables::{Column, Table};

const LIMITS: &[&str] = &["<", "<=", ">", ">="];
const PATTERNS: &[&str] = &["'a%'", "'%B%'", "'%'", "'a_'", "'!!%' ESCAPE '!'", "'é%' ESCAPE '\\'"];
const WINDOWS: &[&str] =
    &["1", "1", "5", "3 OFFSET 2", "70, 9", "-1 OFFSET 30", "0", "9 OFFSET -1"];

impl Author<'_> {
    pub(super) fn plain(&self, table: &Table) -> String {
        let (dice, (rows, order)) = (self.dice, self.rows_and_order(table));
        let column = dice.pick(&table.fields()).quoted();
        let limit = format!("LIMIT {}", dice.pick(WINDOWS));
        match dice.below(14) {
            0 => format!("SELECT count(*) {rows}"),
            1 => format!("SELECT {}({column}) {rows}", dice.pick(&["min", "max"])),
            2 => format!("SELECT count({column}), min({column}), max(id), count(*) {rows}"),
            3 => format!("SELECT EXISTS (SELECT 1 {rows})"),
            4 => format!("SELECT count(*) FROM (SELECT id {rows} {limit}) AS q"),
            5 => format!("SELECT {column}, 1 {rows}"),
            6 => format!("{ORDERED} SELECT id {rows} ORDER BY {order}"),
            7 => format!("{ORDERED} SELECT {column} AS id, id {rows} ORDER BY id DESC, 2 {limit}"),
            8 => format!("SELECT coalesce(min(id), 0) + 1 {rows}"),
            9 => format!(
                "SELECT count(*), max(c.id) FROM {0} a, {0} b, {0} c \
                 WHERE a.{column} = b.id AND b.id = c.{1}",
                table.name,
                dice.pick(&table.fields()).quoted()
            ),
            _ => format!("{ORDERED} SELECT id, {column} {rows} ORDER BY {order} {limit}"),
        }
    }

    pub(super) fn claim(&self, table: &Table) -> String {
        let (dice, (rows, order)) = (self.dice, self.rows_and_order(table));
        let (column, name) = (*dice.pick(&table.fields()[1..]), table.name);
        let change = match dice.one_in(3) {
            true => format!("DELETE FROM {name}"),
            false => {
                format!("UPDATE {name} SET {} = {}", column.name, dice.pick(column.kind.values))
            }
        };
        let (sign, returned) = (dice.pick(&["=", "IN"]), &column.name);
        format!(
            "{change} WHERE id {sign} (SELECT id {rows} ORDER BY {order} LIMIT 1) \
             RETURNING id, {returned}"
        )
    }

    /// `FROM` with a condition along an index, and an order without ties along the rest of it.
    pub(super) fn rows_and_order(&self, table: &Table) -> (String, String) {
        let dice = self.dice;
        let (mut condition, mut rest) = self.arm(table);
        if dice.one_in(3) {
            condition += &format!(" OR {}", dice.list(2, " OR ", || self.arm(table).0));
        }
        if dice.one_in(4) {
            condition = format!("({condition}) AND {}", self.limit(dice.pick(&table.columns)));
        }
        if dice.one_in(4) {
            rest.insert(dice.below(rest.len() + 1), dice.pick(&table.columns));
        }
        rest.push(&table.columns[0]);
        let way = dice.pick(&["", " DESC"]);
        let way = || if dice.one_in(6) { dice.pick(&["", " DESC"]) } else { way };
        let nulls =
            || if dice.one_in(6) { dice.pick(&[" NULLS FIRST", " NULLS LAST"]) } else { "" };
        let order: Vec<_> =
            rest.iter().map(|it| format!("p.{}{}{}", it.quoted(), way(), nulls())).collect();
        (format!("FROM {} p WHERE /*{{+}}*/({condition})", table.name), order.join(", "))
    }

    /// Conditions on the first columns of an index, and its columns that have no equality.
    fn arm<'t>(&self, table: &'t Table) -> (String, Vec<&'t Column>) {
        let dice = self.dice;
        let mut columns: Vec<&Column> = match &table.indexes[..] {
            [] => vec![dice.pick(&table.columns)],
            all => dice.pick(all).parts.iter().map(|part| &table.columns[part.0]).collect(),
        };
        let rest = columns.split_off(dice.below(columns.len() + 1));
        let mut conditions: Vec<String> = columns.iter().map(|it| self.equality(it)).collect();
        if conditions.is_empty() || dice.one_in(3) {
            conditions.push(self.limit(rest.first().unwrap_or(&&table.columns[0])));
        }
        (conditions.join(" AND "), rest)
    }

    fn equality(&self, column: &Column) -> String {
        let (name, value) = (column.quoted(), || self.fitting(column));
        match self.dice.below(6) {
            0 => format!("{name} IS NULL"),
            1 | 2 => format!("{name} IN ({})", self.dice.list(6, ", ", value)),
            3 => format!("({name} = {} OR {name} IS {})", value(), value()),
            _ => format!("{name} = {}", value()),
        }
    }

    fn limit(&self, column: &Column) -> String {
        let (name, value) = (column.quoted(), || self.fitting(column));
        let (sign, id) = (self.dice.pick(LIMITS), self.dice.below(160));
        match self.dice.below(10) {
            0 => format!("{name} IS NOT NULL"),
            1 => format!("{name} NOT IN ({}, {}) AND id != {id}", value(), value()),
            2 => format!("{name} BETWEEN {} AND {}", value(), value()),
            3 => format!("({name}, id) {sign} ({}, {id})", value()),
            4 => format!("{}{name}", self.dice.pick(&["", "NOT "])),
            5 => format!("{name} LIKE {}", self.dice.pick(PATTERNS)),
            _ => format!("{name} {sign} {}", value()),
        }
    }

    /// Mostly a value that the column can hold.
    pub(super) fn fitting(&self, column: &Column) -> String {
        let value = *self.dice.pick(column.kind.values);
        match self.dice.below(12) {
            0 => self.constant(column.kind),
            _ if column.name == "id" => self.dice.below(160).to_string(),
            1..8 if !value.contains('(') => format!("{PARAMETER}{value}{PARAMETER}"),
            _ => value.to_owned(),
        }
    }
}
