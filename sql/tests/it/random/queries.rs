//! Random conditions and queries.

use super::dice::Dice;
use super::kinds::{Kind, ODD, PATTERNS};
use super::tables::Table;

/// The start of a query whose rows have a defined order.
pub(super) const ORDERED: &str = "/* ordered */";
/// Stands on both sides of a value that Quorate gets as a parameter.
pub(super) const PARAMETER: &str = "/*?*/";

pub(super) struct Author<'a> {
    pub(super) dice: &'a Dice,
    pub(super) tables: &'a [Table],
}

/// A table under its alias.
pub(super) type Source<'a> = (&'a str, &'a Table);

/// A column of a source.
#[derive(Clone)]
pub(super) struct Named {
    pub(super) text: String,
    pub(super) kind: &'static Kind,
    position: usize,
}

const SIGNS: &[&str] = &["=", "=", "=", "=", "IS", "<", "<=", ">", ">=", "!=", "IS NOT"];
const JOINS: &[&str] = &["JOIN", "CROSS JOIN", "LEFT JOIN", "LEFT JOIN", "RIGHT JOIN", "FULL JOIN"];
/// The aliases of subqueries, by their depth.
const INNER: [&str; 2] = ["m", "n"];

fn named((alias, table): Source<'_>, at: usize) -> Named {
    let column = &table.columns[at];
    Named { text: format!("{alias}.{}", column.quoted()), kind: column.kind, position: at }
}

fn texts(columns: &[Named]) -> String {
    columns.iter().map(|column| column.text.as_str()).collect::<Vec<_>>().join(", ")
}

impl<'a> Author<'a> {
    pub(super) fn query(&self) -> String {
        let dice = self.dice;
        let (from, scope) = self.joined();
        let from = match dice.one_in(if scope.len() == 1 { 6 } else { 2 }) {
            true => from,
            false => format!("{from} WHERE {}", self.filter(&scope, 0)),
        };
        let columns = self.results(&scope);
        let (list, first) = (texts(&columns), &columns[0].text);
        let way = dice.pick(&["", " DESC"]);
        let term = |column: &Named| {
            let odd = *dice.pick(&["", " DESC", " NULLS LAST", " DESC NULLS FIRST"]);
            format!("{}{}", column.text, if dice.one_in(4) { odd } else { way })
        };
        let order = columns.iter().map(term).collect::<Vec<_>>().join(", ");
        let limit = dice.pick(&["", "", "LIMIT 1", "LIMIT 3", "LIMIT 2 OFFSET 2"]);
        let distinct = dice.pick(&["", "", "DISTINCT"]);
        let id = format!("{}.id", scope[0].0);
        match dice.below(15) {
            0..=3 => format!("{ORDERED} SELECT {distinct} {list} {from} ORDER BY {order} {limit}"),
            4 => format!("SELECT {list}, count(*), sum({id}) {from} GROUP BY {list}"),
            5 => {
                format!("{ORDERED} SELECT {list}, count(*) {from} GROUP BY {list} ORDER BY {order}")
            }
            6 => {
                format!("SELECT {}{first}) {from}", dice.pick(&["min(", "max(", "count(DISTINCT "]))
            }
            7 => format!("SELECT {list}, rank() OVER (ORDER BY {order}) {from}"),
            8 => format!("SELECT {id}, {} {from}", self.condition(&scope, 0)),
            9 => {
                let how = dice.pick(&["UNION", "UNION ALL", "EXCEPT", "INTERSECT"]);
                let other =
                    format!("SELECT id, id FROM ({})", self.derived(dice.pick(self.tables)));
                format!("SELECT {id}, {}.id {from} {how} {other}", dice.pick(&scope).0)
            }
            10 => {
                let table = dice.pick(self.tables);
                let inner = [&scope[..], &[(INNER[0], table)]].concat();
                let on = format!("{} AND {}", self.link(&inner), self.filter(&inner, 1));
                format!("SELECT {id}, (SELECT sum(m.id) FROM {} m WHERE {on}) {from}", table.name)
            }
            11 => {
                let (how, table) = (dice.pick(&["", "MATERIALIZED"]), dice.pick(self.tables));
                let (join, filter) = (dice.pick(JOINS), self.filter(&[("q", table)], 1));
                format!(
                    "WITH w(id, k) AS {how} (SELECT {id}, {first} {from}) \
                     SELECT id, k FROM w {join} {} q USING (id) WHERE {filter}",
                    table.name
                )
            }
            _ => format!("SELECT {distinct} {id}, {list} {from}"),
        }
    }

    /// A query on one table that can stop early.
    pub(super) fn limited(&self, table: &'a Table) -> String {
        let (dice, scope) = (self.dice, [("p", table)]);
        let condition = || self.along_index(&scope, INNER.len());
        let from = match dice.one_in(5) {
            true => format!("FROM {} p", table.name),
            false => format!(
                "FROM {} p WHERE /*{{+}}*/({})",
                table.name,
                dice.list(2, " AND ", condition)
            ),
        };
        let mut columns = self.results(&scope);
        let first = columns[0].text.clone();
        columns.extend(dice.one_in(2).then(|| named(scope[0], 0)));
        let way = dice.pick(&["", " DESC"]);
        let way = || if dice.one_in(4) { dice.pick(&["", " DESC"]) } else { way };
        let order: Vec<_> = columns.iter().map(|it| format!("{}{}", it.text, way())).collect();
        let limit = dice.pick(&["LIMIT 1", "LIMIT 7", "LIMIT 40 OFFSET 9", "LIMIT 200"]);
        match dice.below(8) {
            0 => format!("SELECT {}({first}) {from}", dice.pick(&["min", "min", "max"])),
            1 => format!("SELECT {} {first}) {from}", dice.pick(&["DISTINCT (", "count(DISTINCT"])),
            2 => format!("{ORDERED} SELECT DISTINCT {first} {from} ORDER BY {}", order[0]),
            _ => {
                let (list, order) = (texts(&columns), order.join(", "));
                format!("{ORDERED} SELECT {list} {from} ORDER BY {order} {limit}")
            }
        }
    }

    /// A query with all columns of a table and some of its rows.
    pub(super) fn derived(&self, table: &Table) -> String {
        format!("{} WHERE {}", table.select(), self.filter(&[(table.name, table)], 1))
    }

    /// The condition of WHERE or ON. Behind the plus, SQLite evaluates it on each row of its own
    /// tables, so the reference does not rest on its planner.
    pub(super) fn filter(&self, scope: &[Source<'_>], depth: usize) -> String {
        let dice = self.dice;
        let conditions = match dice.below(9) {
            0 | 1 | 4 => self.along_index(scope, depth),
            5 => self.on_row(scope, depth),
            6 => format!("{} IS NULL", self.key(*dice.pick(scope))[0].text),
            2 => dice.list(3, " OR ", || self.along_index(scope, depth)),
            3 => dice.list(2, " OR ", || self.condition(scope, depth)),
            _ => dice.list(2, " AND ", || self.condition(scope, depth)),
        };
        format!("/*{{+}}*/({conditions})")
    }

    /// A comparison of a column of the last source with a column of one before.
    pub(super) fn link(&self, scope: &[Source<'_>]) -> String {
        let (before, last) = scope.split_at(scope.len() - 1);
        let inner = self.key(last[0]).swap_remove(0);
        let (outer, sign) = (self.like(&inner, before).text, self.dice.pick(&SIGNS[..7]));
        match self.dice.one_in(2) {
            true => format!("/*{{+}}*/({} {sign} {outer})", inner.text),
            false => format!("/*{{+}}*/({outer} {sign} {})", inner.text),
        }
    }

    fn joined(&self) -> (String, Vec<Source<'a>>) {
        let dice = self.dice;
        let (mut from, mut scope) = ("FROM".to_owned(), Vec::new());
        for alias in &["p", "q", "r"][..*dice.pick(&[1, 1, 1, 2, 2, 3])] {
            let table = dice.pick(self.tables);
            scope.push((*alias, table));
            let source = match dice.one_in(8) {
                true => format!("({}) {alias}", self.derived(table)),
                false => format!("{} {alias}", table.name),
            };
            if scope.len() == 1 {
                from += &format!(" {source}");
                continue;
            }
            let on = match dice.below(4) {
                0 => self.filter(&scope, 1),
                1 => self.link(&scope),
                _ => format!("{} AND {}", self.link(&scope), self.filter(&scope, 1)),
            };
            from += &format!(" {} {source} ON {on}", dice.pick(JOINS));
        }
        (from, scope)
    }

    /// Columns in which equal values look the same, so that groups and orders have one result.
    fn results(&self, scope: &[Source<'_>]) -> Vec<Named> {
        let source = *self.dice.pick(scope);
        let mut columns = self.key(source);
        if self.dice.one_in(3) {
            columns.remove(0);
        }
        if self.dice.one_in(4) {
            columns.push(self.column(scope));
        }
        columns.retain(|column| !column.kind.field.is_empty());
        if columns.is_empty() { vec![named(source, 0)] } else { columns }
    }

    /// The first columns of an index, or any columns.
    fn key(&self, source: Source<'_>) -> Vec<Named> {
        let (dice, table) = (self.dice, source.1);
        let positions = if table.indexes.is_empty() || dice.one_in(4) {
            dice.some(&(0..table.columns.len()).collect::<Vec<_>>(), 2)
        } else {
            let parts = &dice.pick(&table.indexes).parts;
            parts.iter().take(1 + dice.below(4)).map(|part| part.0).collect()
        };
        positions.into_iter().map(|at| named(source, at)).collect()
    }

    fn column(&self, scope: &[Source<'_>]) -> Named {
        let source = *self.dice.pick(scope);
        named(source, self.dice.below(source.1.columns.len()))
    }

    /// A column, often of the same type as the given one.
    fn like(&self, other: &Named, scope: &[Source<'_>]) -> Named {
        let mut tries = (0..self.dice.below(8)).map(|_| self.column(scope));
        tries.find(|it| it.kind.column == other.kind.column).unwrap_or_else(|| self.column(scope))
    }

    pub(super) fn constant(&self, kind: &Kind) -> String {
        let has_decimals = self.tables[0].columns[1].kind.field == "decimal";
        let odd = if has_decimals { &["NULL"] } else { ODD };
        let values = *self.dice.pick(&[kind.values, kind.values, kind.values, kind.near, odd]);
        let value = *self.dice.pick(values);
        // A parameter has no affinity or collation, so it can stand for a plain value only.
        let is_plain = !value.contains('(') && !value.contains("COLLATE");
        match is_plain && self.dice.one_in(4) {
            true => format!("{PARAMETER}{value}{PARAMETER}"),
            false => value.to_owned(),
        }
    }

    fn operand(&self, column: &Named, scope: &[Source<'_>]) -> String {
        if self.dice.one_in(6) { self.like(column, scope).text } else { self.constant(column.kind) }
    }

    /// Equalities on the first parts of an index, and any condition on the next.
    fn along_index(&self, scope: &[Source<'_>], depth: usize) -> String {
        let dice = self.dice;
        let source = *dice.pick(scope);
        let mut key = self.key(source);
        let last = key.pop().unwrap();
        // The values of one row make it likely that all conditions hold together.
        let row = source.1.rows.get(dice.below(source.1.rows.len() + 1));
        let of_row = |column: &Named| row?.get(column.position).filter(|_| !dice.one_in(4));
        let any = |column: &Named| match dice.below(6) {
            0 => format!("{} IS NULL", column.text),
            1 => format!("{} IS {}", column.text, self.operand(column, scope)),
            2 => format!(
                "{} IN ({})",
                column.text,
                dice.list(4, ", ", || self.constant(column.kind))
            ),
            _ => format!("{} = {}", column.text, self.operand(column, scope)),
        };
        let equality = |column: &Named| match of_row(column).map(String::as_str) {
            Some("NULL") => format!("{} IS NULL", column.text),
            Some(value) => format!("{} = {value}", column.text),
            None => any(column),
        };
        let mut conditions: Vec<String> = key.iter().map(equality).collect();
        conditions.push(if dice.one_in(2) {
            equality(&last)
        } else {
            self.on(&last, scope, depth)
        });
        if dice.one_in(2) {
            let column = self.column(&[source]);
            conditions.push(if dice.one_in(2) { equality(&column) } else { any(&column) });
        }
        conditions.join(" AND ")
    }

    fn condition(&self, scope: &[Source<'_>], depth: usize) -> String {
        let dice = self.dice;
        match dice.below(8) {
            0 | 1 => self.on_row(scope, depth),
            2 if depth < INNER.len() => {
                let inner = [scope, &[(INNER[depth], dice.pick(self.tables))]].concat();
                let (table, not) = (inner[scope.len()].1.name, dice.pick(&["", "NOT "]));
                let (alias, link) = (INNER[depth], self.link(&inner));
                format!("{not}EXISTS (SELECT 1 FROM {table} {alias} WHERE {link})")
            }
            _ => self.on(&self.column(scope), scope, depth),
        }
    }

    fn on(&self, column: &Named, scope: &[Source<'_>], depth: usize) -> String {
        let (dice, name) = (self.dice, &column.text);
        let operand = || self.operand(column, scope);
        let not = if dice.one_in(6) { "NOT " } else { "" };
        match dice.below(14) {
            0 => format!("{name} IS {not}NULL"),
            1 => format!("{name} {not}BETWEEN {} AND {}", operand(), operand()),
            2 | 3 => format!("{name} {not}IN ({})", dice.list(4, ", ", operand)),
            4 | 5 if depth < INNER.len() => {
                format!(
                    "{name} {not}IN ({})",
                    self.subquery(std::slice::from_ref(column), scope, depth)
                )
            }
            6 => format!("{name} {not}{} {}", dice.pick(&["LIKE", "GLOB"]), dice.pick(PATTERNS)),
            7 => format!("{} {} {name}", operand(), dice.pick(SIGNS)),
            _ => format!("{name} {} {}", dice.pick(SIGNS), operand()),
        }
    }

    fn on_row(&self, scope: &[Source<'_>], depth: usize) -> String {
        let dice = self.dice;
        let mut columns = self.key(*dice.pick(scope));
        if columns.len() == 1 || dice.one_in(4) {
            columns.insert(dice.below(columns.len() + 1), self.column(scope));
        }
        let row = |value: &dyn Fn(&Named) -> String| {
            format!("({})", columns.iter().map(value).collect::<Vec<_>>().join(", "))
        };
        let (left, not) = (texts(&columns), if dice.one_in(6) { "NOT " } else { "" });
        match dice.below(5) {
            0 => format!("({left}) {} {}", dice.pick(SIGNS), row(&|it| self.operand(it, scope))),
            1..=3 if depth < INNER.len() => {
                format!("({left}) {not}IN ({})", self.subquery(&columns, scope, depth))
            }
            _ => {
                // An enum reads infinity as its member `Inf`, as a write does. SQLite's text does
                // not, if the last row has a subquery's column without affinity.
                let constant = |it: &Named| match self.constant(it.kind) {
                    text if it.kind.field == "Color" => text.replace("9e999", "'Inf'"),
                    text => text,
                };
                let rows = dice.list(4, ", ", || row(&constant));
                format!("({left}) {not}IN ({}{rows})", dice.pick(&["", "VALUES "]))
            }
        }
    }

    /// The right side of `IN` for these columns, sometimes correlated.
    fn subquery(&self, left: &[Named], outer: &[Source<'_>], depth: usize) -> String {
        let dice = self.dice;
        let own = [(INNER[depth], dice.pick(self.tables))];
        let result = |column: &Named| match (dice.below(12), self.like(column, &own).text) {
            (0, _) => self.constant(column.kind),
            (1, text) => format!("{text} COLLATE {}", dice.pick(&["NOCASE", "RTRIM", "BINARY"])),
            (2..=5, _) => self.column(&own).text,
            (_, text) => text,
        };
        let list = left.iter().map(result).collect::<Vec<_>>().join(", ");
        let filter = match dice.below(5) {
            0 => self.filter(&own, depth + 1),
            1 => self.link(&[outer, &own].concat()),
            _ => "1".to_owned(),
        };
        format!("SELECT {list} FROM {} {} WHERE {filter}", own[0].1.name, own[0].0)
    }
}
