//! Random classes, and the same as tables of SQLite's own.

use super::dice::Dice;
use super::kinds::{ID, INSIDE, KINDS, Kind, LOOSE, STRING};

#[derive(Clone)]
pub(super) struct Table {
    pub(super) name: &'static str,
    pub(super) key: Key,
    /// `id`, the other fields, then the columns that can only be read.
    pub(super) columns: Vec<Column>,
    pub(super) indexes: Vec<Index>,
    /// The rows that it is offered at the start, with a value for each field.
    pub(super) rows: Vec<Vec<String>>,
}

/// The role of the column `id`.
#[derive(Clone, Copy, PartialEq)]
pub(super) enum Key {
    /// `INTEGER PRIMARY KEY`
    Numbered,
    Hashed,
    Autoid,
    None,
}

#[derive(Clone)]
pub(super) struct Column {
    pub(super) name: String,
    pub(super) kind: &'static Kind,
    pub(super) is_field: bool,
    is_nullable: bool,
    has_default: bool,
}

#[derive(Clone)]
pub(super) struct Index {
    pub(super) is_unique: bool,
    is_tree: bool,
    /// The position of each column, with true if it is descending.
    pub(super) parts: Vec<(usize, bool)>,
}

impl Table {
    pub(super) fn new(name: &'static str, kinds: &[&'static Kind], dice: &Dice) -> Table {
        let key = *dice.pick(&[Key::Numbered, Key::Numbered, Key::Hashed, Key::Autoid, Key::None]);
        let mut columns = vec![Column::plain("id", &ID, true)];
        for at in 0..3 + dice.below(3) {
            let kind = *dice.pick(kinds);
            let kind = if dice.one_in(5) && kind.field != "decimal" { &STRING } else { kind };
            columns.push(Column {
                is_nullable: !dice.one_in(3) || kind.field.starts_with("ref"),
                has_default: kind.values.contains(&"2") && dice.one_in(3),
                ..Column::plain(&format!("c{at}"), kind, true)
            });
        }
        for outer in columns.clone().iter().filter(|column| column.kind.field == "Point") {
            for (name, field) in dice.some(&INSIDE, 2) {
                let kind = KINDS.iter().find(|kind| kind.field == field).unwrap();
                columns.push(Column::plain(&format!("{}.{name}", outer.name), kind, false));
            }
        }
        let can_be_key =
            |at: &usize| columns[*at].kind.column != "JSON" && columns[*at].kind.field != "blob";
        let keys: Vec<usize> = (0..columns.len()).filter(can_be_key).collect();
        let index = |parts: Vec<usize>, is_unique, is_tree| {
            let parts = parts.into_iter().map(|at| (at, is_tree && dice.one_in(3))).collect();
            Index { is_unique, is_tree, parts }
        };
        let mut indexes = Vec::new();
        if key != Key::None {
            indexes.push(index(vec![0], true, key != Key::Hashed));
        }
        for _ in 0..dice.below(4) {
            indexes.push(index(dice.some(&keys, 3), dice.one_in(3), !dice.one_in(4)));
        }
        // The field of a struct is a column only if an index has it.
        for at in (0..columns.len()).filter(|at| !columns[*at].is_field) {
            indexes.push(index(vec![at], false, true));
        }
        let mut known = Vec::new();
        indexes.retain(|index| {
            let mut set: Vec<usize> = index.parts.iter().map(|part| part.0).collect();
            set.sort_unstable();
            known.push(set);
            !known[..known.len() - 1].contains(&known[known.len() - 1])
        });
        if key == Key::Numbered {
            columns.push(Column::plain("rowid", &ID, false));
        }
        let row = |_| columns.iter().filter(|it| it.is_field).map(|it| it.value(dice)).collect();
        let rows = (0..8 + dice.below(10)).map(row).collect();
        Table { name, key, columns, indexes, rows }
    }

    /// The same with so many rows that indexes race and skip. Places and keys differ in order.
    pub(super) fn with_many_rows(mut self, dice: &Dice) -> Table {
        const ROWS: usize = 151;
        let is_key = |index: &Index| index.parts.iter().any(|part| part.0 == 0);
        self.indexes.iter_mut().for_each(|index| index.is_unique &= is_key(index));
        let row = |at: usize| {
            let values = self.fields().into_iter().skip(1).map(|column| column.value(dice));
            std::iter::once((at * 37 % ROWS).to_string()).chain(values).collect()
        };
        self.rows = (0..ROWS).map(row).collect();
        self
    }

    /// The temporary table `x`.
    pub(super) fn loose() -> Table {
        let mut columns = vec![Column::plain("id", &ID, true)];
        columns.extend(["c0", "c1", "c2"].map(|name| Column::plain(name, &LOOSE, true)));
        Table { name: "x", key: Key::Hashed, columns, indexes: Vec::new(), rows: Vec::new() }
    }

    pub(super) fn as_view(&self, name: &'static str) -> Table {
        Table { name, ..self.clone() }
    }

    pub(super) fn fields(&self) -> Vec<&Column> {
        self.columns.iter().filter(|column| column.is_field).collect()
    }

    pub(super) fn is_in_unique_index(&self, field: &Column) -> bool {
        let mut parts = self.indexes.iter().filter(|it| it.is_unique).flat_map(|it| &it.parts);
        parts.any(|part| self.columns[part.0].name.split('.').next() == Some(&field.name))
    }

    /// A query for all columns, also the hidden ones.
    pub(super) fn select(&self) -> String {
        let column = |column: &Column| format!("{0} AS {0}", column.quoted());
        let columns: Vec<String> = self.columns.iter().map(column).collect();
        format!("SELECT {} FROM {}", columns.join(", "), self.name)
    }

    pub(super) fn class(&self) -> String {
        let mut text = format!("class {} {{\n", self.name);
        for Column { name, kind, is_nullable, has_default, .. } in self.fields() {
            let nullable = if *is_nullable { "nullable " } else { "" };
            let (ty, count) = kind.field.split_at(kind.field.find('[').unwrap_or(kind.field.len()));
            let ty = if name == "id" && self.key == Key::Autoid { "autoid" } else { ty };
            let default = match kind.column {
                _ if !has_default => "",
                "TEXT" => " = \"2\"",
                _ => " = 2",
            };
            text += &format!("  {nullable}{ty} {name}{count}{default};\n");
        }
        for (at, index) in self.indexes.iter().enumerate() {
            let part = |(at, is_descending): &(usize, bool)| {
                format!("{}{}", self.columns[*at].name, if *is_descending { " desc" } else { "" })
            };
            let parts = index.parts.iter().map(part).collect::<Vec<_>>().join(", ");
            let unique = if index.is_unique { "unique " } else { "" };
            let sort = if index.is_tree { "tree" } else { "hash" };
            let name = match (at, self.key) {
                (0, Key::Numbered) => "primary_key".to_owned(),
                _ => format!("i{at}"),
            };
            let may_end_with_key = index.is_tree
                && !index.is_unique
                && self.key != Key::None
                && index.parts.iter().all(|part| part.0 != 0)
                && self.columns[1].kind.field != "decimal";
            let end = if may_end_with_key && at != 2 { " then id" } else { "" };
            text += &format!("  {unique}{sort}<{parts}> {name}{end};\n");
        }
        text + "};\n"
    }

    /// SQLite's table gets only the unique indexes, so that its answers do not rest on the others.
    pub(super) fn definition(&self) -> String {
        let column = |column: &Column| {
            let (name, Kind { column: ty, collation, .. }) = (column.quoted(), column.kind);
            let rest = match column.name.split_once('.') {
                Some((outer, inner)) => format!("AS ({outer} ->> '{inner}')"),
                None if column.name == "id" && self.key == Key::Numbered => "PRIMARY KEY".into(),
                None if column.is_nullable => String::new(),
                None => "NOT NULL".into(),
            };
            let default = if column.has_default { "DEFAULT 2" } else { "" };
            format!("{name} {ty} {collation} {rest} {default}")
        };
        let columns = self.columns.iter().filter(|column| column.name != "rowid").map(column);
        let (name, columns) = (self.name, columns.collect::<Vec<_>>().join(", "));
        let mut text = format!("CREATE TABLE {name} ({columns});\n");
        let indexes = self.indexes.iter().enumerate().skip(usize::from(self.key == Key::Numbered));
        for (at, index) in indexes.filter(|(_, index)| index.is_unique) {
            text +=
                &format!("CREATE UNIQUE INDEX {name}{at} ON {name} ({});\n", self.key_of(index));
        }
        text
    }

    pub(super) fn key_of(&self, index: &Index) -> String {
        index.parts.iter().map(|part| self.columns[part.0].quoted()).collect::<Vec<_>>().join(", ")
    }
}

impl Column {
    fn plain(name: &str, kind: &'static Kind, is_field: bool) -> Column {
        Column { name: name.to_owned(), kind, is_field, is_nullable: false, has_default: false }
    }

    pub(super) fn quoted(&self) -> String {
        if self.name.contains('.') { format!("\"{}\"", self.name) } else { self.name.clone() }
    }

    /// A value to write: now and then NULL, even where that is refused.
    pub(super) fn value(&self, dice: &Dice) -> String {
        let is_null = dice.one_in(if self.is_nullable { 4 } else { 25 });
        (if is_null { "NULL" } else { dice.pick(self.kind.values) }).to_owned()
    }
}
