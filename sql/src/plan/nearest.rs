//! The plan for a call of `t_nearest`: see `tables::nearest`.

use super::{Choice, Condition, Request};
use crate::access::{Access, Operator};
use crate::tables::Table;
use crate::tables::nearest::{DISTANCE, SURPLUS};
use crate::{Error, ErrorKind};

/// None if an argument needs a table that SQLite would read later.
pub(crate) fn choose(table: &Table, request: &Request) -> Result<Option<Choice>, Error> {
    let distance = table.visible + DISTANCE;
    let on = |column| request.conditions.iter().filter(move |it| it.column == column);
    let mut used: Vec<&Condition> = Vec::new();
    for column in table.visible..distance {
        match on(column).find(|it| it.operator == Operator::Equal) {
            Some(argument) => used.push(argument),
            None if request.awaited.contains(&column) => return Ok(None),
            None => break,
        }
    }
    let has_surplus = on(table.visible + SURPLUS).next().is_some();
    if used.len() < 2 || has_surplus {
        let problem = if has_surplus { "has too many arguments" } else { "needs a point" };
        let message = format!("{0} {problem}. Use {0}(x, y) or {0}(x, y, count)", table.name);
        return Err(Error::new(ErrorKind::Statement, message));
    }
    let sure: Vec<usize> = used.iter().map(|it| it.position).collect();
    let is_limit = |it: &&Condition| matches!(it.operator, Operator::Below { .. });
    let limit = on(distance).filter(|it| !it.is_volatile).find(is_limit);
    used.extend(limit);
    let access = Access::Nearest { arguments: sure.len(), has_limit: limit.is_some() };
    let mut choice = Choice::new(access, &used);
    // Two searches always cost more than one, so SQLite makes none for the arms of an OR.
    (choice.sure, choice.rows, choice.cost) = (sure, 10.0, 100.0);
    if request.order == [(distance, false)] {
        choice.plan.order.clone_from(&request.order);
    }
    Ok(Some(choice))
}
