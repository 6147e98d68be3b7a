//! Reads SQLite's grammar from the front. A method returns `None` at text that it cannot follow.
//!
//! The crates that parse this grammar keep no positions, without which no edit could leave the rest
//! of a statement as its author wrote it.

mod expressions;
mod queries;
mod writes;

use super::{Body, Kind, Span, Token, Tree};

/// Expressions and queries are followed this deep, which bounds the stack of all who read the tree.
const DEPTH_MAX: usize = 150;

/// True for the keywords that SQLite never takes for a name.
fn is_reserved(token: &Token<'_>) -> bool {
    let words: &[&str] = match token.text.len() {
        2 => &["AS", "IN", "IS", "ON", "OR", "TO"],
        3 => &["ADD", "ALL", "AND", "NOT", "SET"],
        4 => &["CASE", "DROP", "ELSE", "FROM", "INTO", "JOIN", "NULL", "THEN", "WHEN"],
        5 => &[
            "ALTER", "CHECK", "GROUP", "INDEX", "LIMIT", "ORDER", "TABLE", "UNION", "USING",
            "WHERE",
        ],
        6 => &[
            "COMMIT", "CREATE", "DELETE", "ESCAPE", "EXCEPT", "EXISTS", "HAVING", "INSERT",
            "ISNULL", "SELECT", "UNIQUE", "UPDATE", "VALUES",
        ],
        7 => &["BETWEEN", "COLLATE", "DEFAULT", "FOREIGN", "NOTHING", "NOTNULL", "PRIMARY"],
        8 | 9 => &["DISTINCT", "INTERSECT", "RETURNING"],
        _ => &["AUTOINCREMENT", "CONSTRAINT", "DEFERRABLE", "REFERENCES", "TRANSACTION"],
    };
    token.is_any(words)
}

fn is_name(token: &Token<'_>) -> bool {
    match token.kind {
        Kind::Word => !is_reserved(token),
        kind => matches!(kind, Kind::Quoted | Kind::Text),
    }
}

struct Parser<'s> {
    tree: Tree<'s>,
    at: usize,
    depth: usize,
}

/// The lengths of a tree's lists, to which they return if a part is skipped.
struct Mark {
    at: usize,
    depth: usize,
    lengths: [usize; 4],
}

/// Fills a tree that has only its tokens.
pub(super) fn parse(tree: Tree<'_>) -> Tree<'_> {
    let mut parser = Parser { tree, at: 0, depth: 0 };
    parser.tree.is_explain = parser.take("EXPLAIN");
    parser.take_all(&["QUERY", "PLAN"]);
    parser.tree.body = parser.body();
    parser.tree
}

impl<'s> Parser<'s> {
    fn body(&mut self) -> Body {
        if self.sees("CREATE") {
            return self.creation().unwrap_or(Body::Other);
        }
        let start = self.mark();
        let with = self.with();
        if with.is_some() && self.sees_any(&["INSERT", "REPLACE", "UPDATE", "DELETE"]) {
            let write = self.write(with.unwrap_or_default(), start.at);
            self.tree.is_partial |= write.is_none();
            return write.map_or(Body::Mistake(self.at), |write| Body::Write(Box::new(write)));
        }
        let has_with = self.at > start.at;
        if !has_with && !self.sees_query() {
            return Body::Other;
        }
        let query = with.and_then(|with| self.query_behind(with, start.at));
        Body::Query(match query.filter(|_| self.is_at_end()) {
            Some(query) => query,
            None => self.skip_query(&start),
        })
    }

    /// None unless it is `CREATE VIEW` or `CREATE TABLE ... AS`.
    fn creation(&mut self) -> Option<Body> {
        self.expect("CREATE")?;
        self.take_any(&["TEMP", "TEMPORARY"]);
        let is_view = self.take("VIEW");
        (is_view || self.take("TABLE")).then_some(())?;
        self.take_all(&["IF", "NOT", "EXISTS"]);
        self.qualified_name()?;
        let columns = if is_view { self.column_names()? } else { Vec::new() };
        self.expect("AS")?;
        (!self.is_at_end()).then_some(())?;
        let start = self.mark();
        let query = self.query().filter(|_| self.is_at_end());
        let query = query.unwrap_or_else(|| self.skip_query(&start));
        Some(Body::Create { is_view, columns, query })
    }

    fn peek(&self, ahead: usize) -> Option<&Token<'s>> {
        self.tree.tokens.get(self.at + ahead)
    }

    fn is_at_end(&self) -> bool {
        self.at == self.tree.tokens.len()
    }

    #[inline]
    fn sees(&self, word: &str) -> bool {
        self.sees_ahead(0, word)
    }

    #[inline]
    fn sees_ahead(&self, ahead: usize, word: &str) -> bool {
        self.peek(ahead).is_some_and(|token| token.is(word))
    }

    #[inline]
    fn sees_any(&self, words: &[&str]) -> bool {
        self.peek(0).is_some_and(|token| token.is_any(words))
    }

    fn sees_query(&self) -> bool {
        self.sees_any(&["SELECT", "VALUES", "WITH"])
    }

    #[inline]
    fn take(&mut self, word: &str) -> bool {
        self.take_any(&[word])
    }

    #[inline]
    fn take_any(&mut self, words: &[&str]) -> bool {
        let is_there = self.sees_any(words);
        self.at += usize::from(is_there);
        is_there
    }

    /// Takes these words if all of them come next.
    #[inline]
    fn take_all(&mut self, words: &[&str]) -> bool {
        let is_there = words.iter().enumerate().all(|(ahead, word)| self.sees_ahead(ahead, word));
        self.at += if is_there { words.len() } else { 0 };
        is_there
    }

    #[inline]
    fn expect(&mut self, word: &str) -> Option<()> {
        self.take(word).then_some(())
    }

    fn name(&mut self) -> Option<usize> {
        self.peek(0).filter(|token| is_name(token))?;
        self.at += 1;
        Some(self.at - 1)
    }

    /// A name, perhaps behind that of a schema.
    fn qualified_name(&mut self) -> Option<(Option<usize>, usize)> {
        let first = self.name()?;
        Some(if self.take(".") { (Some(first), self.name()?) } else { (None, first) })
    }

    /// The names in parentheses, if those come next.
    fn column_names(&mut self) -> Option<Vec<usize>> {
        if !self.take("(") {
            return Some(Vec::new());
        }
        self.list(Self::name).filter(|_| self.take(")"))
    }

    /// Items with commas between them.
    fn list<T>(&mut self, item: impl Fn(&mut Self) -> Option<T>) -> Option<Vec<T>> {
        let mut items = vec![item(self)?];
        while self.take(",") {
            items.push(item(self)?);
        }
        Some(items)
    }

    /// What stands behind these keywords, or the default if they do not come next.
    fn clause<T: Default>(
        &mut self,
        words: &[&str],
        read: impl FnOnce(&mut Self) -> Option<T>,
    ) -> Option<T> {
        if self.take_all(words) { read(self) } else { Some(T::default()) }
    }

    fn nested<T>(&mut self, read: impl FnOnce(&mut Self) -> Option<T>) -> Option<T> {
        (self.depth < DEPTH_MAX).then_some(())?;
        self.depth += 1;
        read(self).inspect(|_| self.depth -= 1)
    }

    fn since(&self, from: usize) -> Span {
        Span { from, to: self.at }
    }

    fn mark(&self) -> Mark {
        let Tree { expressions, queries, selects, sources, .. } = &self.tree;
        let lengths = [expressions.len(), queries.len(), selects.len(), sources.len()];
        Mark { at: self.at, depth: self.depth, lengths }
    }

    /// Forgets what was read since the mark, and skips from there to the first token that `is_end`
    /// accepts outside of parentheses, or to the end of those around it.
    #[cold]
    fn skip(&mut self, mark: &Mark, is_end: impl Fn(&Self) -> bool) {
        let [expressions, queries, selects, sources] = mark.lengths;
        self.tree.expressions.truncate(expressions);
        self.tree.queries.truncate(queries);
        self.tree.selects.truncate(selects);
        self.tree.sources.truncate(sources);
        self.tree.is_partial = true;
        self.at = mark.at;
        self.depth = mark.depth;
        let mut open = 0;
        while !self.is_at_end() && (open > 0 || !self.sees(")") && !is_end(self)) {
            open += i32::from(self.sees("(")) - i32::from(self.sees(")"));
            self.at += 1;
        }
    }
}
