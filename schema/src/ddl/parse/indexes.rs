//! The syntax of indexes. A kind is followed by `<`, as no declared type is, and `nocase` and
//! `then` stand where no name can. So none of these words is reserved.

use super::{Lost, Parsed, Parser};
use crate::IndexForm;
use crate::ddl::error::did_you_mean;
use crate::ddl::missing::{self, Place};
use crate::ddl::syntax::{ClassSyntax, IndexSyntax, NumberSyntax, PartSyntax, TypeSyntax};
use crate::ddl::token::Token;

/// Words that may stand before the kind of an index.
const INDEX_WORDS: &[&str] =
    &["unique", "nonunique", "clustered", "voluntary", "inclusive", "thick", "userdef"];

/// The kinds of indexes: ours, then eXtremeDB's.
pub(crate) const KINDS: [(&str, IndexForm); 8] = [
    ("tree", IndexForm::Values),
    ("hash", IndexForm::Values),
    ("prefix", IndexForm::Prefix),
    ("spatial", IndexForm::Spatial),
    ("patricia", IndexForm::Prefix),
    ("trie", IndexForm::Prefix),
    ("rtree", IndexForm::Spatial),
    ("kdtree", IndexForm::Spatial),
];

fn kind_named(word: &str) -> Option<(&'static str, IndexForm)> {
    KINDS.into_iter().find(|(kind, _)| *kind == word)
}

/// A hint if the word is a slip for one of our kinds.
pub(super) fn kind_like(word: &str) -> Option<String> {
    did_you_mean(word, KINDS[..4].iter().map(|(kind, _)| *kind).filter(|kind| *kind != word))
}

impl Parser<'_, '_> {
    /// True before an index: `tree<`, with or without words before it.
    pub(super) fn is_index(&self) -> bool {
        let words = self.tokens[self.at..].iter().map_while(|spanned| match &spanned.token {
            Token::Word(word) => Some(word.as_str()),
            _ => None,
        });
        let before = words.take_while(|word| INDEX_WORDS.contains(word)).count();
        let token = |at: usize| self.tokens.get(self.at + before + at).map(|found| &found.token);
        let is_kind = |word: &str| {
            kind_named(word).is_some() || missing::instead_of(word, Place::Index).is_some()
        };
        matches!(token(0), Some(Token::Word(word)) if is_kind(word))
            && token(1) == Some(&Token::Sign('<'))
    }

    pub(super) fn index(&mut self, class: &mut ClassSyntax) -> Parsed<()> {
        let (mut unique, mut clustered) = (false, None);
        while let Some(word) = self.peek_word().filter(|word| INDEX_WORDS.contains(word)) {
            // An index is there from the beginning and holds its keys, so `voluntary` and
            // `inclusive` change nothing. `thick` only tunes the layout for many equal keys.
            unique |= word == "unique";
            clustered = clustered.or((word == "clustered").then(|| self.span()));
            self.no_missing(Place::OfIndex)?;
            self.advance();
        }
        self.no_missing(Place::Index)?;
        let Some((kind, form)) = self.peek_word().and_then(kind_named) else {
            let hint = self.peek_word().and_then(kind_like);
            return self.expected(&["`tree`", "`hash`", "`prefix`", "`spatial`"], hint);
        };
        self.advance();
        self.sign('<')?;
        let mut parts = vec![self.part()?];
        while self.take_sign(',') {
            parts.push(self.part()?);
        }
        if *self.peek() != Token::Sign('>') {
            let hint = self.peek_word().and_then(|word| did_you_mean(word, ["nocase"]));
            return self.expected(&["`,`", "`nocase`", "`asc`", "`desc`", "`>`"], hint);
        }
        self.advance();
        if kind == "kdtree" && parts.len() != 2 {
            // Four fields would be a point in four dimensions, not a box.
            let hint = "index two numbers, and compare the other fields in the application";
            self.errors.add_with_hint(
                &parts[0].span(),
                "a `kdtree` must have 2 fields",
                Some(hint.to_owned()),
            );
            return Err(Lost);
        }
        let mut name = self.any_name("the name of the index")?;
        self.size_hint()?;
        name.was = self.former_names()?;
        let mut suffix = None;
        if self.peek_word() == Some("then") {
            self.advance();
            suffix = Some(self.any_name("the name of a field")?);
        }
        self.end_of_statement(&["`;`"])?;
        class.tries.extend(matches!(kind, "patricia" | "trie").then_some(class.indexes.len()));
        let tree = kind != "hash";
        class.indexes.push(IndexSyntax { name, tree, form, unique, clustered, parts, suffix });
        Ok(())
    }

    fn part(&mut self) -> Parsed<PartSyntax> {
        let mut path = vec![self.any_name("the name of a field")?];
        while self.take_sign('.') {
            path.push(self.any_name("the name of a field")?);
        }
        let (mut part, mut has_order) = (PartSyntax::of(path), false);
        loop {
            match self.peek_word() {
                Some("nocase") if part.nocase.is_none() => part.nocase = Some(self.span()),
                Some(word @ ("asc" | "desc")) if !has_order => {
                    (part.descending, has_order) = ((word == "desc").then(|| self.span()), true);
                }
                _ => break,
            }
            self.advance();
        }
        self.no_missing(Place::OfIndex)?;
        Ok(part)
    }

    /// eXtremeDB's `rect<type>` or `rect<type, dimensions>`: an array of both corners' coordinates.
    pub(super) fn rect(&mut self) -> Parsed<(TypeSyntax, Option<NumberSyntax>)> {
        let mut count = NumberSyntax { value: 2, span: self.span() };
        self.advance();
        self.sign('<')?;
        let ty = self.type_name(1)?;
        if self.take_sign(',') {
            count = self.number()?;
        }
        if count.value != 2 {
            let hint = "keep further dimensions in fields of their own, and compare them in the \
                        application";
            self.errors.add_with_hint(
                &count.span,
                "a `rect` must have 2 dimensions",
                Some(hint.to_owned()),
            );
            return Err(Lost);
        }
        self.sign('>')?;
        Ok((ty, Some(NumberSyntax { value: 4, ..count })))
    }
}
