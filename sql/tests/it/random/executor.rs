//! Random joins by unique keys, `DISTINCT`, and writes whose rows need no query of SQLite.

use super::queries::{Author, ORDERED};
use super::tables::{Column, Key, Table};

impl Author<'_> {
    /// A join in which a unique index finds the row of each table but `p`.
    pub(super) fn keyed_join(&self, tables: &[Table]) -> String {
        let dice = self.dice;
        let first = dice.pick(tables);
        let mut scope = vec![("p", first)];
        let mut from = format!("{} p", first.name);
        let mut conditions = Vec::new();
        for alias in ["q", "r"].into_iter().take(1 + dice.below(2)) {
            let table = dice.pick(tables);
            let link = self.key_link((alias, table), &scope);
            let join = dice.pick(&["JOIN", "JOIN", "LEFT JOIN"]);
            from += &format!(" {join} {} {alias} ON {link}", table.name);
            if dice.one_in(4) {
                conditions.push(format!("{alias}.id = {}", self.fitting(&table.columns[0])));
            }
            scope.push((alias, table));
        }
        let column = *dice.pick(&first.fields());
        let sign = dice.pick(&["=", "=", ">", "<="]);
        conditions.push(match dice.one_in(3) {
            true => "p.id IS NOT NULL".to_owned(),
            false => format!("/*{{+}}*/(p.{} {sign} {})", column.quoted(), self.fitting(column)),
        });
        let result = || {
            let (alias, table) = dice.pick(&scope);
            format!("{alias}.{}", dice.pick(&table.fields()).quoted())
        };
        let (results, conditions) = (dice.list(4, ", ", result), conditions.join(" AND "));
        let query = format!("SELECT p.id, {results} FROM {from} WHERE {conditions}");
        let has_keys = scope.iter().all(|(_, table)| table.key != Key::None);
        if !has_keys || dice.one_in(2) {
            return query;
        }
        let way = dice.pick(&["", "DESC"]);
        let window = dice.pick(&["1", "3", "2 OFFSET 1", "-1 OFFSET 4"]);
        format!("{ORDERED} {query} ORDER BY p.id {way} LIMIT {window}")
    }

    /// Equalities for all columns of a unique index, with columns of the tables before.
    fn key_link(&self, (alias, table): (&str, &Table), before: &[(&str, &Table)]) -> String {
        let dice = self.dice;
        let (other, earlier) = *dice.pick(before);
        let is_integer = |it: &Column| it.kind.field.contains("int") && it.kind.field != "uint8";
        let equality = |column: &Column| {
            let mut alike = earlier.fields();
            alike.retain(|it| {
                it.kind.field == column.kind.field
                    || it.kind.column == "INT" && is_integer(it) && is_integer(column)
            });
            let partner = (!alike.is_empty()).then(|| dice.pick(&alike).quoted())?;
            Some(format!("{alias}.{} = {other}.{partner}", column.quoted()))
        };
        let unique: Vec<_> = table.indexes.iter().filter(|index| index.is_unique).collect();
        let parts = if unique.is_empty() { &[][..] } else { &dice.pick(&unique).parts[..] };
        let all: Option<Vec<_>> = parts.iter().map(|it| equality(&table.columns[it.0])).collect();
        match all.filter(|all| !all.is_empty()) {
            Some(all) => all.join(" AND "),
            None => format!("{alias}.id = {other}.id"),
        }
    }

    pub(super) fn distinct(&self, table: &Table) -> String {
        let (dice, name) = (self.dice, table.name);
        let parts = match &table.indexes[..] {
            [] => vec![&table.columns[0]],
            all => dice.pick(all).parts.iter().map(|part| &table.columns[part.0]).collect(),
        };
        let at = dice.below(parts.len());
        let fixed = parts[..at].iter().map(|it| format!("{} = {}", it.quoted(), self.fitting(it)));
        let mut conditions: Vec<String> = fixed.collect();
        let column = parts[at].quoted();
        if dice.one_in(3) {
            conditions.push(format!("{column} > {}", self.fitting(parts[at])));
        }
        let filter = match conditions.is_empty() {
            true => String::new(),
            false => format!("WHERE /*{{+}}*/({})", conditions.join(" AND ")),
        };
        let query = format!("SELECT DISTINCT {column} FROM {name} {filter}");
        let way = dice.pick(&["", "DESC"]);
        match dice.below(3) {
            0 => query,
            1 => format!("{ORDERED} {query} ORDER BY 1 {way}"),
            _ => format!("{ORDERED} {query} ORDER BY {column} {way} LIMIT 2 OFFSET 1"),
        }
    }

    /// A write of plain values, or of a row that a subquery gives.
    pub(super) fn plain_write(&self, table: &Table) -> String {
        let (dice, name) = (self.dice, table.name);
        let mut columns = table.fields().split_off(1);
        columns.retain(|column| !table.is_in_unique_index(column));
        let rows = self.rows_and_order(table).0;
        let (_, filter) = rows.split_once("WHERE").unwrap();
        if columns.is_empty() || dice.one_in(8) {
            return format!("DELETE FROM {name} WHERE {filter} AND id < {}", dice.below(12));
        }
        let column = *dice.pick(&columns);
        let set = &column.name;
        let value = match column.kind.field {
            "int2" | "int4" | "uint2" | "double" if dice.one_in(2) => format!("{set} + 1"),
            _ => column.value(dice),
        };
        let returning = dice.pick(&["", "RETURNING id"]);
        match dice.below(4) {
            0 | 1 if table.key != Key::Autoid && table.key != Key::None => {
                let values = || {
                    let rest = table.fields().into_iter().skip(1).map(|it| it.value(dice));
                    let id = dice.pick(table.columns[0].kind.values);
                    format!("({id}, {})", rest.collect::<Vec<_>>().join(", "))
                };
                let proposed = format!("excluded.{set}");
                format!(
                    "INSERT INTO {name} VALUES {} ON CONFLICT (id) DO UPDATE SET {set} = {} \
                     {returning}",
                    dice.list(3, ", ", values),
                    dice.pick(&[value, proposed])
                )
            }
            2 if table.key != Key::None && columns.len() > 1 => {
                let names = format!("{}, {}", columns[0].name, columns[1].name);
                let source = format!("SELECT {names} FROM {name} o WHERE o.id = {}", dice.below(4));
                format!("UPDATE {name} SET ({names}) = ({source}) WHERE {filter} {returning}")
            }
            _ => format!("UPDATE {name} SET {set} = {value} WHERE {filter} {returning}"),
        }
    }
}
