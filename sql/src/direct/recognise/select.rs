//! Reads a `SELECT` on one table.

use std::rc::Rc;

use super::{Parser, name};
use crate::SqlValue;
use crate::direct::Term;
use crate::direct::query::{Aggregate, Field, Output, Select};
use crate::shape::Reader;
use crate::tokens::Token;
use crate::walk::ordered::can_compare;

/// A column of the result, with its alias.
type Named<T> = (T, Option<String>);

struct OrderTerm {
    column: usize,
    is_descending: bool,
    /// The column may have NULLs, and they are wanted at the other end than usual.
    moves_nulls: bool,
}

impl Parser<'_> {
    /// A query, or the count or the existence of its rows.
    pub(super) fn query(&mut self) -> Option<Select> {
        let all = self.reader.0;
        let asks_for_any = self.reader.take("SELECT EXISTS (");
        let counts = self.reader.take("SELECT count ( * )")
            && self.alias().is_some()
            && self.reader.take("FROM (");
        if !asks_for_any && !counts {
            self.reader.0 = all;
            return self.select();
        }
        let mut select = self.select().filter(|it| matches!(it.output, Output::Rows(_)))?;
        self.expect(")")?;
        self.alias()?;
        (select.order, select.moves_nulls) = (Vec::new(), false);
        select.output = Output::Aggregates(vec![Aggregate::CountAll]);
        if asks_for_any && select.limit.replace(Term::ONE).is_some_and(|it| it != Term::ONE) {
            return None;
        }
        Some(select)
    }

    /// A `SELECT`, whose names must be those of its own table.
    pub(super) fn select(&mut self) -> Option<Select> {
        self.expect("SELECT")?;
        let from = self.reader.0.iter().position(|token| token.is("FROM"))?;
        let (results, rest) = self.reader.0.split_at(from + 1);
        let mut own = self.whole.parser(rest)?;
        if self.whole.session.is_hidden(&name(own.qualifier)?) {
            return None;
        }
        let is_named = |token: &Token<'_>| {
            name(token).is_some() && !token.is_any(&["WHERE", "ORDER", "LIMIT"])
        };
        if own.reader.take("AS") || own.reader.0.first().is_some_and(is_named) {
            own.qualifier = own.token()?;
        }
        let mut head = Parser { reader: Reader(results), ..own };
        let arms = if own.reader.take("WHERE") { own.arms()? } else { vec![Vec::new()] };
        let (mut terms, mut limit, mut offset) = (Vec::new(), None, None);
        let output = if results.get(1)?.is("(") {
            Output::Aggregates(head.list(",", Parser::aggregate)?)
        } else {
            let fields = head.fields()?;
            if own.reader.take("ORDER BY") {
                terms = own.list(",", |parser| parser.order_term(&fields))?;
            }
            if own.reader.take("LIMIT") {
                limit = Some(own.constant()?);
                if own.reader.take("OFFSET") {
                    offset = Some(own.constant()?);
                } else if own.reader.take(",") {
                    offset = limit.replace(own.constant()?);
                }
            }
            Output::Rows(fields.into_iter().map(|field| field.0).collect())
        };
        head.expect("FROM")?;
        self.reader = own.reader;
        let moves_nulls = terms.first().is_some_and(|first| first.moves_nulls);
        terms.iter().skip(1).all(|term| !term.moves_nulls).then_some(())?;
        let order = terms.iter().map(|term| (term.column, term.is_descending)).collect();
        Some(Select {
            table: Rc::clone(own.table),
            output,
            arms,
            order,
            moves_nulls,
            limit,
            offset,
        })
    }

    pub(super) fn fields(&mut self) -> Option<Vec<Named<Field>>> {
        let groups = self.list(",", |parser| {
            if let [_, dot, star, ..] = parser.reader.0
                && dot.is(".")
                && star.is("*")
            {
                parser.reader.0 = &parser.reader.0[2..];
            }
            if parser.reader.take("*") {
                let columns = parser.table.columns.iter().zip(0..parser.table.visible);
                return Some(
                    columns.map(|(it, at)| (Field::Column(at), Some(it.name.clone()))).collect(),
                );
            }
            let field = match name(parser.reader.0.first()?) {
                Some(_) => Field::Column(parser.column()?),
                None => Field::Constant(parser.term()?),
            };
            Some(vec![(field, parser.alias()?)])
        })?;
        Some(groups.into_iter().flatten().collect())
    }

    fn alias(&mut self) -> Option<Option<String>> {
        if self.reader.take("AS") { self.token()?.name().map(Some) } else { Some(None) }
    }

    fn aggregate(&mut self) -> Option<Aggregate> {
        let aggregate = if self.reader.take("count ( *") || self.reader.take("count ( 1") {
            Aggregate::CountAll
        } else if self.reader.take("count (") {
            match self.compared_column()? {
                column if self.table.columns[column].may_read_null() => Aggregate::Count(column),
                _ => Aggregate::CountAll,
            }
        } else {
            let is_greatest = self.reader.take("max (");
            (is_greatest || self.reader.take("min (")).then_some(())?;
            let column = self.column().filter(|at| can_compare(&self.table.columns[*at]))?;
            Aggregate::Extreme(column, is_greatest)
        };
        self.expect(")")?;
        self.alias().map(|_| aggregate)
    }

    /// As in SQLite, a number or an alias means a column of the result.
    fn order_term(&mut self, fields: &[Named<Field>]) -> Option<OrderTerm> {
        let is_qualified = self.reader.0.get(1).is_some_and(|next| next.is("."));
        let field = match name(self.reader.0.first()?) {
            Some(_) if is_qualified => None,
            Some(name) => fields
                .iter()
                .find(|it| it.1.as_ref().is_some_and(|alias| alias.eq_ignore_ascii_case(&name)))
                .inspect(|_| self.reader.0 = &self.reader.0[1..]),
            None => match self.term()? {
                Term::Literal(SqlValue::Integer(at @ 1..)) => Some(fields.get(at as usize - 1)?),
                _ => return None,
            },
        };
        let column = match field {
            Some((Field::Column(column), _)) => *column,
            Some(_) => return None,
            None => self.column()?,
        };
        let is_descending = !self.reader.take("ASC") && self.reader.take("DESC");
        let are_nulls_last =
            !self.reader.take("NULLS FIRST") && (self.reader.take("NULLS LAST") || is_descending);
        let known = &self.table.columns[column];
        let moves_nulls = are_nulls_last != is_descending && (known.is_nullable || known.is_real());
        can_compare(known).then_some(OrderTerm { column, is_descending, moves_nulls })
    }
}
