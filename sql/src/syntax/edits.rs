//! Changes to the text of a statement, which are made all at once.
//!
//! Their spans must nest, as those of the nodes do. Of two edits at one span, the later one goes
//! around the earlier.

use std::cell::Cell;
use std::cmp::Reverse;
use std::collections::HashMap;
use std::fmt::Write as _;

use super::{Body, Kind, ResultColumn, Span, Tree, quote_name};

#[derive(Clone)]
struct Edit {
    span: Span,
    before: String,
    /// None if the tokens go, with the edits among them.
    after: Option<String>,
}

pub(crate) struct Edits<'t> {
    tree: &'t Tree<'t>,
    all: Vec<Edit>,
    /// A parameter was moved, copied or added, so the position of a `?` no longer tells its number.
    numbers_parameters: Cell<bool>,
    /// The position of the value that a token stands for, if that is not its own parameter's.
    renumbered: HashMap<usize, usize>,
}

impl<'t> Edits<'t> {
    pub(crate) fn new(tree: &'t Tree<'t>) -> Self {
        Edits {
            tree,
            all: Vec::new(),
            numbers_parameters: Cell::new(false),
            renumbered: HashMap::new(),
        }
    }

    pub(crate) fn wrap(&mut self, span: Span, before: impl Into<String>, after: impl Into<String>) {
        self.all.push(Edit { span, before: before.into(), after: Some(after.into()) });
    }

    pub(crate) fn replace(&mut self, span: Span, text: impl Into<String>) {
        if self.tree.tokens[span.from..span.to].iter().any(|it| it.kind == Kind::Parameter) {
            self.number_parameters();
        }
        self.all.push(Edit { span, before: text.into(), after: None });
    }

    /// Lets each parameter be written with its number.
    pub(crate) fn number_parameters(&self) {
        self.numbers_parameters.set(true);
    }

    /// Lets the parameter at a token stand for the value at another position.
    pub(crate) fn renumber(&mut self, token: usize, position: usize) {
        self.number_parameters();
        self.renumbered.insert(token, position);
    }

    pub(crate) fn len(&self) -> usize {
        self.all.len()
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.all.is_empty() && self.renumbered.is_empty()
    }

    /// Takes back all edits but the first `length`.
    pub(crate) fn truncate(&mut self, length: usize) {
        self.all.truncate(length);
    }

    /// True if an edit behind the first `length` has this span.
    pub(crate) fn has_changed(&self, length: usize, span: Span) -> bool {
        self.all[length..].iter().any(|edit| edit.span == span)
    }

    /// True if an edit lies within the span.
    pub(crate) fn touches(&self, span: Span) -> bool {
        self.all.iter().any(|edit| span.contains(edit.span))
    }

    /// The text of a span with its edits, to put into another edit.
    pub(crate) fn text_of(&self, span: Span) -> String {
        self.number_parameters();
        self.render(span, self.all.iter().filter(|edit| span.contains(edit.span)))
    }

    /// The whole statement. An edited result keeps its name, by which other parts may know it.
    pub(crate) fn apply(&self) -> String {
        let tree = self.tree;
        let mut starts: Vec<Span> = self.all.iter().map(|edit| edit.span).collect();
        if self.numbers_parameters.get() {
            let parameters =
                (0..tree.tokens.len()).filter(|at| tree.tokens[*at].kind == Kind::Parameter);
            starts.extend(parameters.map(Span::of));
        }
        starts.sort_unstable_by_key(|span| (span.from, span.to));
        let is_edited = |span: Span| {
            let rest = &starts[starts.partition_point(|it| it.from < span.from)..];
            rest.iter().take_while(|it| it.from < span.to).any(|it| it.to <= span.to)
        };
        // The names of the statement's own results come from its first compilation.
        let outermost = match tree.body {
            Body::Query(query) => tree.only_select(query).map(|select| select.span),
            _ => None,
        };
        let selects = tree.selects.iter().filter(|select| Some(select.span) != outermost);
        let names = selects.flat_map(|select| &select.results).filter_map(|result| {
            let ResultColumn::Value { value, alias: None } = *result else { return None };
            let span = Some(tree[value].span).filter(|span| is_edited(*span))?;
            let after = Some(format!("AS {}", quote_name(&tree.result_name(value, None))));
            Some(Edit { span, before: String::new(), after })
        });
        let names: Vec<Edit> = names.collect();
        self.render(Span { from: 0, to: tree.tokens.len() }, self.all.iter().chain(&names))
    }

    fn render<'e>(&self, span: Span, edits: impl Iterator<Item = &'e Edit>) -> String {
        let mut edits: Vec<&Edit> = edits.collect();
        edits.reverse();
        edits.sort_by_key(|edit| (edit.span.from, Reverse(edit.span.to)));
        let mut pending = edits.into_iter().peekable();
        let mut open: Vec<&Edit> = Vec::new();
        let mut text = String::with_capacity(self.tree.text(span).len() * 2);
        let mut at = span.from;
        while at < span.to {
            let mut next = None;
            while let Some(edit) = pending.next_if(|edit| edit.span.from <= at) {
                if next.is_none() && edit.span.from == at {
                    debug_assert!(open.last().is_none_or(|outer| outer.span.contains(edit.span)));
                    text.extend([" ", &edit.before, " "]);
                    next = edit.after.is_none().then_some(edit.span.to);
                    open.push(edit);
                }
            }
            if next.is_none() {
                self.copy(at, &mut text);
            }
            at = next.unwrap_or(at + 1);
            while let Some(edit) = open.pop_if(|edit| edit.span.to <= at) {
                text.extend([" ", edit.after.as_deref().unwrap_or_default(), " "]);
            }
            if let [last, next] = self.tree.tokens.get(at - 1..=at).unwrap_or_default()
                && at < span.to
            {
                text += &self.tree.sql[last.end()..next.start];
            }
        }
        text
    }

    fn copy(&self, at: usize, text: &mut String) {
        let token = &self.tree.tokens[at];
        if token.kind == Kind::Parameter && self.numbers_parameters.get() {
            let position = self.renumbered.get(&at).unwrap_or(&token.parameter);
            let _ = write!(text, "?{} ", position + 1);
        } else {
            *text += token.text;
        }
    }
}
