//! The words of `EXPLAIN QUERY PLAN`: how a table is read, and why its indexes are not used.

use super::{Choice, Condition, Request, compares_text, is_usable};
use crate::access::{Access, IndexAccess, Operator, Ordered, Plan};
use crate::tables::{Table, TableIndex};

impl Choice {
    pub(crate) fn describe(&self, table: &Table, request: &Request) -> String {
        let mut text = self.plan.describe(table);
        let reads_all = matches!(self.plan.access, Access::Scan | Access::Index(_))
            && self.plan.access.arguments() == 0;
        for index in table.indexes.iter().filter(|index| reads_all && index.keys.are_values) {
            if let Some(why) = why_unused(table, index, request) {
                text += &format!("; {} is not used: {why}", index.name);
            }
        }
        text
    }
}

/// None if the index has no column with a condition.
fn why_unused(table: &Table, index: &TableIndex, request: &Request) -> Option<String> {
    let on = |part: &(usize, bool)| {
        let is_it = |c: &&Condition| {
            c.column < table.columns.len()
                && table.original(c.column) == table.original(part.0)
                && !matches!(c.operator, Operator::Match | Operator::NotNull)
        };
        // SQLite adds a range of its own to a pattern.
        let is_pattern = |c: &&Condition| matches!(c.operator, Operator::Like | Operator::Glob);
        request.conditions.iter().filter(is_it).min_by_key(|c| !is_pattern(c))
    };
    let first = &table.columns[table.original(index.parts[0].0)];
    let Some(condition) = on(&index.parts[0]) else {
        index.parts.iter().find_map(on)?;
        return Some(format!("it needs a condition on {}", first.name));
    };
    let is_usable = is_usable(table, request, condition);
    let own = table.columns[index.parts[0].0].collation();
    let has_collation = !compares_text(first) || condition.collation.eq_ignore_ascii_case(own);
    Some(match condition.operator {
        _ if is_usable && !index.is_tree => "a hash needs = on all its columns".to_owned(),
        Operator::Like | Operator::Glob => format!("{} is not text; use a range", first.name),
        Operator::Is | Operator::IsNull if has_collation => {
            format!("it cannot search {} by IS", first.name)
        }
        _ if !has_collation => format!("the condition has COLLATE {}", condition.collation),
        Operator::In => "another COLLATE in the statement may apply to this IN".to_owned(),
        Operator::Above { .. } | Operator::Below { .. } => {
            format!("it has {} in another order than SQL", first.name)
        }
        _ => "the statement has too many conditions".to_owned(),
    })
}

impl Plan {
    fn describe(&self, table: &Table) -> String {
        let mut text = match &self.access {
            Access::Scan => "all rows".to_owned(),
            Access::Count => "number of rows".to_owned(),
            Access::Reference => format!("{}=?", table.reference_name),
            Access::Written => "written rows".to_owned(),
            Access::Index(access) if self.access.arguments() == 0 && self.order.is_empty() => {
                format!("all rows by {}", access.describe(table))
            }
            Access::Index(access) => access.describe(table),
            Access::Ordered(access) => access.describe(table, self.order.len()),
            Access::Derived(access) => access.describe(table),
            Access::Rowids(access) => access.describe(),
            Access::Nearest { has_limit: false, .. } => "nearest first".to_owned(),
            Access::Nearest { .. } => "nearest first (distance<?)".to_owned(),
        };
        text.extend(self.is_grouped.then_some(" in groups"));
        text.extend(self.is_distinct.then_some(" skipping duplicates"));
        for (at, column) in self.matched.iter().chain(self.timed.iter().map(|it| &it.1)).enumerate()
        {
            text.extend([if at == 0 { " hashed by " } else { ", " }, &table.columns[*column].name]);
        }
        text
    }
}

impl Ordered {
    fn describe(&self, table: &Table, terms: usize) -> String {
        let mut text = self.index.describe(table);
        text.extend((self.terms < terms).then_some(" with ties sorted"));
        if let Some(rival) = &self.rival {
            text += &format!(" or {} sorted if that ends first", rival.index.describe(table));
        }
        text
    }
}

impl IndexAccess {
    fn describe(&self, table: &Table) -> String {
        let index = &table.indexes[self.index];
        let condition = |(at, operator): (usize, &Operator)| {
            let name = &table.columns[index.key[at.min(self.equal.len())].0].name;
            match operator {
                Operator::NotNull => format!("{name}>NULL"),
                _ => format!("{name}{}?", operator.sign()),
            }
        };
        let all: Vec<String> =
            self.equal.iter().chain(&self.limits).enumerate().map(condition).collect();
        let all = if all.is_empty() { String::new() } else { format!(" ({})", all.join(" AND ")) };
        format!("{}{all}{}", index.name, if self.is_backward { " backwards" } else { "" })
    }
}
