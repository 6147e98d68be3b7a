//! Random statements that write, with results that do not depend on the order of a scan.

use super::queries::Author;
use super::tables::{Column, Key, Table};

pub(super) const CONTROL: &[&str] = &[
    "BEGIN",
    "BEGIN",
    "COMMIT",
    "ROLLBACK",
    "SAVEPOINT a",
    "SAVEPOINT b",
    "ROLLBACK TO a",
    "RELEASE a",
];
const OR: &[&str] = &["", "", "OR IGNORE", "OR REPLACE", "OR ROLLBACK", "OR FAIL"];
/// In a subquery this depth allows no further one.
const FLAT: usize = 2;

impl Author<'_> {
    pub(super) fn write(&self, table: &Table) -> String {
        let (dice, name) = (self.dice, table.name);
        let statement = match dice.below(10) {
            0..=4 if table.key != Key::Autoid => self.insert(table),
            0 | 1 | 5 | 6 => self.update(table),
            2 | 3 | 7 | 8 => self.update_from(table),
            _ => format!("DELETE FROM {name} WHERE {}", self.filter(&[(name, table)], 0)),
        };
        let column = dice.pick(&table.columns);
        let (quoted, constant) = (column.quoted(), self.constant(column.kind));
        let has_hidden = table.columns.iter().any(|column| column.name.contains('.'));
        match dice.below(4) {
            0 if !has_hidden => format!("{statement} RETURNING *"),
            1 => format!("{statement} RETURNING id, {quoted}, {name}.{quoted} <= {constant}"),
            _ => statement,
        }
    }

    fn insert(&self, table: &Table) -> String {
        let (dice, name) = (self.dice, table.name);
        // A class has an initial value for a struct or list that is left out.
        let mut columns = table.fields();
        columns.retain(|column| column.kind.column == "JSON" || !dice.one_in(8));
        if columns.is_empty() {
            return format!("INSERT INTO {name} DEFAULT VALUES");
        }
        let each = |text: &dyn Fn(&Column) -> String| {
            columns.iter().map(|column| text(column)).collect::<Vec<_>>().join(", ")
        };
        let names = each(&Column::quoted);
        let rows = if dice.one_in(4) {
            let list = each(&|it| if dice.one_in(3) { it.value(dice) } else { it.quoted() });
            let filter = self.filter(&[(name, table)], 0);
            let order = table.fields().iter().map(|it| it.quoted()).collect::<Vec<_>>().join(", ");
            format!("SELECT {list} FROM {name} WHERE {filter} ORDER BY {order} LIMIT 4")
        } else {
            format!("VALUES {}", dice.list(4, ", ", || format!("({})", each(&|it| it.value(dice)))))
        };
        let upserts = if dice.one_in(3) { String::new() } else { self.upserts(table) };
        format!("INSERT {} INTO {name} ({names}) {rows} {upserts}", dice.pick(OR))
    }

    fn upserts(&self, table: &Table) -> String {
        let dice = self.dice;
        let unique: Vec<_> = table.indexes.iter().filter(|index| index.is_unique).collect();
        let mut targets: Vec<String> = match unique.is_empty() || dice.one_in(3) {
            true => Vec::new(),
            false => dice.some(&unique, 2).iter().map(|index| table.key_of(index)).collect(),
        };
        // SQLite finds no index by a hidden column, or by the rowid among other columns.
        let has_rowid = |target: &str| table.key == Key::Numbered && target.contains("id");
        targets.retain(|it| !it.contains('.') && (it == "id" || !has_rowid(it)));
        targets.iter_mut().for_each(|target| *target = format!("({target})"));
        if targets.is_empty() || dice.one_in(3) {
            targets.push(String::new());
        }
        let clause = |target: &String| format!("ON CONFLICT {target} DO {}", self.action(table));
        targets.iter().map(clause).collect::<Vec<_>>().join(" ")
    }

    fn action(&self, table: &Table) -> String {
        let (dice, name) = (self.dice, table.name);
        if dice.one_in(4) {
            return "NOTHING".to_owned();
        }
        let set = self.assignments(&self.settable(table), &|column| match dice.below(4) {
            0 => self.new_value(column),
            1 => format!("coalesce({name}.{0}, excluded.{0})", column.name),
            _ => format!("excluded.{}", column.name),
        });
        let column = *dice.pick(&table.fields());
        // A class proposes each value as it would store it. SQLite does so only once it has looked
        // into an index, and not for a conflict of the rowid.
        let stored = match column.kind.column {
            "TEXT" => "|| ''",
            "INT" | "REAL" => "+ 0",
            _ => column.kind.collation,
        };
        let excluded = format!("(excluded.{} /*{{{stored}}}*/)", column.name);
        let sign = dice.pick(&["=", ">", "<=", "IS NOT"]);
        let condition = match dice.below(6) {
            0 => self.filter(&[(name, table)], FLAT),
            1 => format!("{excluded} {sign} {name}.{}", column.name),
            // SQLite's table would have rounded a great number, and a class proposes its text.
            // A class converts text beside a `float` or `boolean`, also if that is of `excluded`.
            2 if !matches!(column.kind.field, "uint8" | "float" | "boolean") => {
                format!("{excluded} {sign} {}", dice.pick(column.kind.near))
            }
            _ => return format!("UPDATE SET {set}"),
        };
        format!("UPDATE SET {set} WHERE {condition}")
    }

    fn update(&self, table: &Table) -> String {
        let (dice, name) = (self.dice, table.name);
        let (columns, mut filter) = (self.settable(table), self.filter(&[(name, table)], 0));
        let is_one_row = table.key != Key::None && dice.one_in(2);
        if is_one_row {
            let id = format!("id = {}", self.constant(table.columns[0].kind));
            filter = if dice.one_in(2) { id } else { format!("{id} AND {filter}") };
        }
        let or = if is_one_row { dice.pick(OR) } else { self.or_of_many(table, &columns) };
        let set = self.assignments(&columns, &|column| self.changed(table, column));
        format!("UPDATE {or} {name} SET {set} WHERE {filter}")
    }

    fn update_from(&self, table: &Table) -> String {
        let (dice, name) = (self.dice, table.name);
        let (other, columns) = (dice.pick(self.tables), self.settable(table));
        let scope = [(name, table), ("o", other)];
        // Among several matches SQLite takes any, so only a single match gives values.
        let is_single = other.key != Key::None && dice.one_in(2);
        let link = if is_single { format!("o.id = {name}.id") } else { self.link(&scope) };
        let set = self.assignments(&columns, &|column| {
            let same = other.columns.iter().find(|it| it.kind.field == column.kind.field);
            match same.filter(|_| is_single && !table.is_in_unique_index(column)) {
                Some(same) => format!("o.{}", same.quoted()),
                None => self.changed(table, column),
            }
        });
        let filter = if dice.one_in(2) { "1".to_owned() } else { self.filter(&scope, 1) };
        let or = self.or_of_many(table, &columns);
        format!("UPDATE {or} {name} SET {set} FROM {} o WHERE {link} AND {filter}", other.name)
    }

    /// With a unique key among the columns, the order of the rows would decide which ones stay.
    fn or_of_many(&self, table: &Table, columns: &[&Column]) -> &'static str {
        match columns.iter().any(|column| table.is_in_unique_index(column)) {
            true => self.dice.pick::<&str>(&["", "OR ROLLBACK"]),
            false => self.dice.pick::<&str>(&OR[..OR.len() - 1]),
        }
    }

    fn settable<'t>(&self, table: &'t Table) -> Vec<&'t Column> {
        let is_without_id = table.key == Key::Autoid || !self.dice.one_in(3);
        self.dice.some(&table.fields()[usize::from(is_without_id)..], 2)
    }

    fn assignments(&self, columns: &[&Column], value: &dyn Fn(&Column) -> String) -> String {
        let names: Vec<&str> = columns.iter().map(|column| column.name.as_str()).collect();
        let values: Vec<String> = columns.iter().map(|column| value(column)).collect();
        if self.dice.one_in(4) {
            return format!("({}) = ({})", names.join(", "), values.join(", "));
        }
        let pairs = names.iter().zip(values).map(|(name, value)| format!("{name} = {value}"));
        pairs.collect::<Vec<_>>().join(", ")
    }

    /// A value that shows a second update of the row, where the type and the keys allow that.
    fn changed(&self, table: &Table, column: &Column) -> String {
        let old = format!("{}.{}", table.name, column.name);
        match column.kind.field {
            _ if table.is_in_unique_index(column) || self.dice.one_in(2) => self.new_value(column),
            "string" => format!("{old} || 'b'"),
            "int2" | "int4" | "uint2" | "double" => format!("{old} + 1"),
            _ => format!("coalesce({old}, {})", self.new_value(column)),
        }
    }

    /// SQLite takes NULL for the key of a row as a mismatch of types, and not as a violation.
    fn new_value(&self, column: &Column) -> String {
        match column.name.as_str() {
            "id" => (*self.dice.pick(column.kind.values)).to_owned(),
            _ => column.value(self.dice),
        }
    }
}
