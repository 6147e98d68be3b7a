//! Tokens to declarations: a recursive descent that goes on after an error.
//!
//! A function that meets something wrong reports it and gives up its declaration by returning
//! [`Lost`]; the parser of the list of declarations then resumes after the next `;`, or before the
//! `}` of the body it is in. So one slip costs one declaration and one message.

pub(super) mod indexes;
mod rules;

use std::ops::Range;

use super::error::{Errors, did_you_mean};
use super::meant;
use super::missing::{self, Place};
use super::syntax::*;
use super::token::{Spanned, Token};

/// How deep `vector<vector<..` may go. Also keeps hostile text from using up the stack.
pub(super) const MAX_TYPE_DEPTH: usize = 8;

const TOP_WORDS: &[&str] = &[
    "declare",
    "enum",
    "struct",
    "class",
    "local",
    "persistent",
    "transient",
    "compact",
    "drop",
    "direct",
];

/// The declaration could not be read; the error is reported already.
struct Lost;

type Parsed<T> = Result<T, Lost>;

/// All declarations that could be read.
pub(crate) fn declarations(tokens: &[Spanned], errors: &mut Errors<'_>) -> Declarations {
    let mut parser = Parser { tokens, at: 0, errors };
    let mut declarations = Declarations::default();
    while *parser.peek() != Token::End && !parser.errors.are_enough() {
        if parser.take_sign(';') {
            continue;
        }
        let start = parser.at;
        if parser.top(&mut declarations).is_err() {
            declarations.incomplete = true;
            parser.recover_top(start);
        }
    }
    declarations
}

struct Parser<'a, 't> {
    /// Ends with [`Token::End`].
    tokens: &'a [Spanned],
    at: usize,
    errors: &'a mut Errors<'t>,
}

impl Parser<'_, '_> {
    fn top(&mut self, declarations: &mut Declarations) -> Parsed<()> {
        match self.peek_word() {
            Some("declare") => {
                self.advance();
                match self.peek_word() {
                    Some("oid" | "OID") => {
                        self.advance();
                        let name = self.name("the name of a struct")?;
                        declarations.oids.push(name);
                        self.size_hint()?;
                    }
                    Some("auto_oid" | "AUTO_OID") => {
                        self.advance();
                        declarations.has_auto_oid = true;
                        self.size_hint()?;
                    }
                    Some("strict_conversion") => {
                        self.advance();
                        declarations.is_strict = true;
                    }
                    _ => {
                        self.word("database")?;
                        let name = self.name("the name of the database")?;
                        declarations.databases.push(name);
                    }
                }
                self.end_of_statement(&["`;`"])
            }
            Some("enum") => {
                self.advance();
                let declared = self.enumeration()?;
                declarations.enums.push(declared);
                Ok(())
            }
            Some(word @ ("struct" | "direct")) => {
                // `direct` asks for the layout of a C struct, which no caller sees here.
                if word == "direct" {
                    self.advance();
                }
                self.word("struct")?;
                let declared = self.structure()?;
                declarations.structs.push(declared);
                Ok(())
            }
            Some("class" | "local" | "persistent" | "transient" | "compact") => {
                let mut local = false;
                while let Some(word @ ("local" | "persistent" | "transient" | "compact")) =
                    self.peek_word()
                {
                    // Where records are stored is the database's parameter, not the class's, and
                    // small ones take little anyway.
                    local |= word == "local";
                    self.advance();
                }
                self.word("class")?;
                let declared = self.class(local)?;
                declarations.classes.push(declared);
                Ok(())
            }
            Some("drop") => {
                let dropped = self.dropped("class")?;
                declarations.dropped.push(dropped);
                self.end_of_statement(&["`was`", "`;`"])
            }
            other => {
                let alike = |word| did_you_mean(word, TOP_WORDS.iter().copied());
                let hint = other.and_then(|word| meant::declaration_named(word).or(alike(word)));
                self.expected(&["`declare`", "`enum`", "`struct`", "`class`"], hint)
            }
        }
    }

    fn enumeration(&mut self) -> Parsed<EnumSyntax> {
        let name = self.name_with_past("the name of the enum")?;
        self.sign('{')?;
        let (mut members, mut dropped) = (Vec::new(), Vec::new());
        while !self.take_sign('}') {
            let is_dropped = matches!(self.peek_after(), Token::Word(word) if word != "was");
            if self.peek_word() == Some("drop") && is_dropped {
                dropped.push(self.dropped("member")?);
            } else {
                let member = self.name_with_past("the name of a member")?;
                let number = if self.take_sign('=') { Some(self.number()?) } else { None };
                members.push((member, number));
            }
            if !self.take_sign(',') && *self.peek() != Token::Sign('}') {
                return self.expected(&["`,`", "`=`", "`}`"], None);
            }
        }
        self.take_sign(';');
        Ok(EnumSyntax { name, members, dropped })
    }

    fn structure(&mut self) -> Parsed<StructSyntax> {
        let name = self.name_with_past("the name of the struct")?;
        self.sign('{')?;
        let (mut fields, mut dropped) = (Vec::new(), Vec::new());
        let complete = self.body(|parser| {
            if parser.is_dropping() {
                dropped.push(parser.dropped("field")?);
                return parser.end_of_statement(&["`was`", "`;`"]);
            }
            fields.push(parser.field()?);
            Ok(())
        })?;
        Ok(StructSyntax { name, fields, dropped, complete })
    }

    fn class(&mut self, local: bool) -> Parsed<ClassSyntax> {
        let mut name = self.any_name("the name of the class")?;
        self.size_hint()?;
        name.was = self.former_names()?;
        self.sign('{')?;
        let mut class = ClassSyntax::new(name, local);
        class.complete = self.body(|parser| parser.member(&mut class))?;
        Ok(class)
    }

    /// Members up to and with `}`, and a `;` if one follows. False if some could not be read.
    fn body(&mut self, mut member: impl FnMut(&mut Self) -> Parsed<()>) -> Parsed<bool> {
        let mut complete = true;
        loop {
            if self.take_sign(';') {
                continue;
            }
            if self.take_sign('}') {
                self.take_sign(';');
                return Ok(complete);
            }
            if *self.peek() == Token::End || self.errors.are_enough() {
                return self.expected(&["a field", "`}`"], None);
            }
            let start = self.at;
            if member(self).is_err() {
                complete = false;
                if self.at == start {
                    self.advance();
                }
                self.recover_member();
            }
        }
    }

    fn member(&mut self, class: &mut ClassSyntax) -> Parsed<()> {
        let Some(word) = self.peek_word() else {
            return self.expected(&["a field", "an index", "`}`"], None);
        };
        match (word, self.peek_after()) {
            ("drop", _) if self.is_dropping() => {
                let dropped = self.dropped("field")?;
                class.dropped.push(dropped);
                self.end_of_statement(&["`was`", "`;`"])?;
            }
            ("unique" | "nonunique", Token::Word(_)) => self.index(class)?,
            _ if self.is_index() => self.index(class)?,
            _ if self.is_rule() => self.rule(class)?,
            ("list", Token::Sign(';')) => {
                self.advance();
                class.list = true;
                self.end_of_statement(&["`;`"])?;
            }
            ("autoid", Token::Sign(';' | '[')) => self.bare_autoid(class)?,
            ("event", Token::Sign('<')) => class.events.push(self.event()?),
            ("oid", Token::Sign(';' | '[')) => {
                class.oid = Some(self.span());
                self.advance();
                self.size_hint()?;
                self.end_of_statement(&["`;`"])?;
            }
            // Before a name the word is a type, which a struct may be called.
            (word, after)
                if !matches!(after, Token::Word(_) | Token::Quoted(_))
                    && missing::instead_of(word, Place::Member).is_some() =>
            {
                return self.missing(Place::Member);
            }
            _ => {
                let field = self.field()?;
                class.fields.push(field);
            }
        }
        Ok(())
    }

    /// `autoid;` or `autoid[n];`: a field and the index to find it by.
    fn bare_autoid(&mut self, class: &mut ClassSyntax) -> Parsed<()> {
        let span = self.span();
        self.advance();
        self.size_hint()?;
        self.end_of_statement(&["`;`"])?;
        let named = |text: &str| Name::at(text, span.clone());
        class.fields.push(FieldSyntax {
            name: named("autoid"),
            nullable: false,
            ty: TypeSyntax { name: named("autoid"), argument: None },
            count: None,
            default: None,
        });
        class.indexes.push(IndexSyntax::of(named("by_autoid"), false, true, named("autoid")));
        Ok(())
    }

    fn field(&mut self) -> Parsed<FieldSyntax> {
        let mut nullable = false;
        while matches!(self.peek_word(), Some("nullable" | "optional"))
            && matches!(self.peek_after(), Token::Word(_))
        {
            nullable = true;
            self.advance();
        }
        let is_rect = self.peek_word() == Some("rect") && *self.peek_after() == Token::Sign('<');
        let (ty, mut count) = if is_rect { self.rect()? } else { (self.type_name(0)?, None) };
        let mut name = self.any_name("the name of the field")?;
        if let Some(third) = self.peek_word().filter(|word| *word != "was" && !self.is_new_line())
            && let hint @ Some(_) = meant::of_three_words([&ty.name.text, &name.text, third])
        {
            return self.expected(&["`[`", "`=`", "`;`"], hint);
        }
        if !is_rect && self.take_sign('[') {
            count = Some(self.number()?);
            self.sign(']')?;
        }
        name.was = self.former_names()?;
        let default = if self.take_sign('=') { Some(self.literal()?) } else { None };
        if *self.peek() == Token::Sign(',') {
            let hint = "declare each field separately, with its type and a `;`";
            return self.expected(&["`;`"], Some(hint.to_owned()));
        }
        match (&count, &default) {
            (_, Some(_)) => self.end_of_statement(&["`;`"])?,
            (Some(_), None) => self.end_of_statement(&["`=`", "`;`"])?,
            (None, None) => self.end_of_statement(&["`[`", "`=`", "`;`"])?,
        }
        if ty.name.text == "autoid" {
            // A size hint, as in `autoid id[1000]`; there are no arrays of autoids.
            count = None;
        }
        Ok(FieldSyntax { name, nullable, ty, count, default })
    }

    fn type_name(&mut self, depth: usize) -> Parsed<TypeSyntax> {
        let start = self.span();
        if *self.peek_after() == Token::Sign('<') {
            self.no_missing(Place::Type)?;
        }
        let name = if depth == 0 { self.name("a type")? } else { self.any_name("a type")? };
        if depth == MAX_TYPE_DEPTH {
            self.errors.add(&start, format!("types nest deeper than {MAX_TYPE_DEPTH}"));
            return Err(Lost);
        }
        if !self.take_sign('<') {
            return Ok(TypeSyntax { name, argument: None });
        }
        let argument = match self.peek() {
            Token::Word(_) | Token::Quoted(_) => {
                ArgumentSyntax::Type(Box::new(self.type_name(depth + 1)?))
            }
            Token::Number(_) | Token::Sign('-') => ArgumentSyntax::Number(self.number()?),
            _ => return self.expected(&["a number", "a type"], None),
        };
        if !self.take_sign('>') {
            return self.expected(&["`>`"], indexes::kind_like(&name.text));
        }
        Ok(TypeSyntax { name, argument: Some(argument) })
    }

    fn event(&mut self) -> Parsed<EventSyntax> {
        self.advance();
        self.sign('<')?;
        if *self.peek_after() == Token::Sign('>') {
            self.no_missing(Place::Event)?;
        }
        let what = self.any_name("`new`, `update`, `delete` or a field")?;
        let kind = match (what.text.as_str(), self.peek()) {
            (_, Token::Word(word)) if word == "update" => {
                self.advance();
                EventKindSyntax::Field(what)
            }
            ("new", _) => EventKindSyntax::New,
            ("update", _) => EventKindSyntax::Update,
            ("delete", _) => EventKindSyntax::Delete,
            _ => return self.expected(&["`update`"], None),
        };
        self.sign('>')?;
        let name = self.name("the name of the event")?;
        self.end_of_statement(&["`;`"])?;
        Ok(EventSyntax { name, kind })
    }

    /// `[n]`: how many records are expected, which nothing here depends on.
    fn size_hint(&mut self) -> Parsed<()> {
        if self.take_sign('[') {
            self.number()?;
            self.sign(']')?;
        }
        Ok(())
    }

    fn literal(&mut self) -> Parsed<LiteralSyntax> {
        let start = self.span();
        let negative = self.take_sign('-');
        let literal = match (self.peek().clone(), negative) {
            (Token::Number(Some(value)), _) => {
                let value = i128::from(value);
                Literal::Number(if negative { -value } else { value })
            }
            (Token::Float(text), false) => Literal::Float(text),
            (Token::Float(text), true) => Literal::Float(format!("-{text}")),
            (Token::Text(text), false) => Literal::Text(text),
            (Token::Word(word), false) => Literal::Word(word),
            (_, true) => return self.expected(&["a number"], None),
            (_, false) => return self.expected(&["a number", "text", "a word"], None),
        };
        let span = start.start..self.span().end;
        self.advance();
        Ok(LiteralSyntax { literal, span })
    }

    fn number(&mut self) -> Parsed<NumberSyntax> {
        let start = self.span();
        let negative = self.take_sign('-');
        let Token::Number(Some(value)) = *self.peek() else {
            return self.expected(&["a number"], None);
        };
        let span = start.start..self.span().end;
        self.advance();
        let value = i128::from(value);
        Ok(NumberSyntax { value: if negative { -value } else { value }, span })
    }

    fn name(&mut self, what: &str) -> Parsed<Name> {
        let Token::Word(word) = self.peek() else {
            return self.expected(&[what], None);
        };
        let name = Name::at(word, self.span());
        self.advance();
        Ok(name)
    }

    /// A name that may stand in backticks: that of a class, field or index.
    fn any_name(&mut self, what: &str) -> Parsed<Name> {
        let Token::Quoted(text) = self.peek() else { return self.name(what) };
        let name = Name { is_quoted: true, ..Name::at(text, self.span()) };
        self.advance();
        Ok(name)
    }

    fn name_with_past(&mut self, what: &str) -> Parsed<Name> {
        let mut name = self.name(what)?;
        name.was = self.former_names()?;
        Ok(name)
    }

    /// The former names behind a name, each after a `was`.
    fn former_names(&mut self) -> Parsed<Vec<Name>> {
        let mut names = Vec::new();
        while self.peek_word() == Some("was") {
            self.advance();
            names.push(self.name("the former name")?);
        }
        Ok(names)
    }

    /// True before `drop field name`. `drop name` is a field of a type that is called `drop`, and
    /// so is `drop field was name`.
    fn is_dropping(&self) -> bool {
        let word = |at: usize| match self.tokens.get(self.at + at).map(|spanned| &spanned.token) {
            Some(Token::Word(word)) => Some(word.as_str()),
            _ => None,
        };
        let is_renamed = word(2) == Some("was") && word(3).is_some();
        word(0) == Some("drop") && word(1).is_some() && word(2).is_some() && !is_renamed
    }

    /// Parses `drop`, the kind of declaration, and its name.
    fn dropped(&mut self, kind: &str) -> Parsed<Name> {
        self.advance();
        if let Some(other @ ("index" | "event" | "list" | "enum" | "struct")) = self.peek_word() {
            let hint = format!("remove the {other}: it holds no values, so it needs no `drop`");
            return self.expected(&[&format!("`{kind}`")], Some(hint));
        }
        self.word(kind)?;
        self.name_with_past(&format!("the name of the {kind}"))
    }
}

/// Moves over tokens: looking ahead, taking an expected token, and resuming after an error.
impl Parser<'_, '_> {
    fn word(&mut self, word: &str) -> Parsed<()> {
        match self.peek_word() {
            Some(found) if found == word => {
                self.advance();
                Ok(())
            }
            other => {
                let hint = other.and_then(|found| did_you_mean(found, [word]));
                self.expected(&[&format!("`{word}`")], hint)
            }
        }
    }

    fn sign(&mut self, sign: char) -> Parsed<()> {
        if self.take_sign(sign) { Ok(()) } else { self.expected(&[&format!("`{sign}`")], None) }
    }

    /// Takes the `;` that ends a statement. A `;` missing at the end of a line is reported behind
    /// the last token, and then assumed, so that the next line is read.
    fn end_of_statement(&mut self, expected: &[&str]) -> Parsed<()> {
        if self.take_sign(';') {
            return Ok(());
        }
        if !self.is_new_line() {
            return self.expected(expected, None);
        }
        let before = self.tokens[self.at - 1].span.end;
        let message = format!("`;` is missing before {}", self.peek().describe());
        self.errors.push(&(before..before), message, to_strings(expected), None);
        Ok(())
    }

    /// True if the token before stands on an earlier line.
    fn is_new_line(&self) -> bool {
        let before = self.tokens[self.at - 1].span.end;
        // Tokens of one definition stand at the same place.
        self.errors.text()[before..self.span().start.max(before)].contains('\n')
    }

    fn take_sign(&mut self, sign: char) -> bool {
        let found = *self.peek() == Token::Sign(sign);
        if found {
            self.advance();
        }
        found
    }

    /// Reports a word that stands here if there is nothing for it.
    fn no_missing(&mut self, place: Place) -> Parsed<()> {
        match self.peek_word() {
            Some(word) if missing::instead_of(word, place).is_some() => self.missing(place),
            _ => Ok(()),
        }
    }

    fn missing<T>(&mut self, place: Place) -> Parsed<T> {
        let (word, span) = (self.peek_word().unwrap_or_default().to_owned(), self.span());
        missing::report(&word, place, &span, self.errors);
        Err(Lost)
    }

    /// Reports an unexpected token and lists the expected ones.
    fn expected<T>(&mut self, expected: &[&str], hint: Option<String>) -> Parsed<T> {
        let reported = |token: &Token| *token == Token::Bad;
        let after_bad = self.at > 0 && reported(&self.tokens[self.at - 1].token);
        if reported(self.peek()) || after_bad && *self.peek() == Token::End {
            return Err(Lost);
        }
        let message = format!("found {}", self.peek().describe());
        let span = self.span();
        self.errors.push(&span, message, to_strings(expected), hint);
        Err(Lost)
    }

    fn peek(&self) -> &Token {
        &self.tokens[self.at].token
    }

    fn peek_after(&self) -> &Token {
        &self.tokens[(self.at + 1).min(self.tokens.len() - 1)].token
    }

    fn peek_word(&self) -> Option<&str> {
        match self.peek() {
            Token::Word(word) => Some(word),
            _ => None,
        }
    }

    fn span(&self) -> Range<usize> {
        self.tokens[self.at].span.clone()
    }

    /// Goes on, but never past the end.
    fn advance(&mut self) {
        self.at = (self.at + 1).min(self.tokens.len() - 1);
    }

    /// After an error in a member: goes behind its `;`, or before the `}` that shows it has none.
    fn recover_member(&mut self) {
        loop {
            match self.peek() {
                Token::End | Token::Sign('}') => return,
                Token::Sign(';') => {
                    self.advance();
                    return;
                }
                _ => self.advance(),
            }
        }
    }

    /// After an error outside of a body or in an enum: goes to the next top word, behind the body
    /// of the abandoned declaration.
    fn recover_top(&mut self, start: usize) {
        if self.at == start {
            self.advance();
        }
        let opened = self.tokens[start..self.at].iter().filter(|t| t.token == Token::Sign('{'));
        let closed = self.tokens[start..self.at].iter().filter(|t| t.token == Token::Sign('}'));
        let mut depth = opened.count().saturating_sub(closed.count());
        loop {
            match self.peek() {
                Token::End => return,
                Token::Sign('{') => depth += 1,
                Token::Sign('}') if depth <= 1 => {
                    self.advance();
                    return;
                }
                Token::Sign('}') => depth -= 1,
                Token::Sign(';') if depth == 0 => return,
                Token::Word(word) if depth == 0 && TOP_WORDS.contains(&word.as_str()) => return,
                _ => {}
            }
            self.advance();
        }
    }
}

fn to_strings(expected: &[&str]) -> Vec<String> {
    expected.iter().map(|text| (*text).to_owned()).collect()
}
