//! Follows the lines that begin with `#`, and replaces defined names in all others.

use std::collections::{HashMap, HashSet};
use std::path::{Path, PathBuf};
use std::rc::Rc;

use quorate_schema::MAX_DDL_BYTES;

use super::expression::evaluate;
use super::tokens::{Kind, Origin, Token, Tokens};
use super::{Fault, Files};

/// How deep files may include, and definitions may use, each other.
const DEPTH_MAX: usize = 32;
const INCLUDES_MAX: usize = 4096;
/// Those that are read and those that definitions stand for: a few lines could make any number.
const TOKENS_MAX: usize = 1 << 21;

pub(super) struct Reader<'f> {
    files: &'f dyn Files,
    /// The path of the schema, and that of each file which an `#include` has named.
    pub(super) paths: Vec<PathBuf>,
    /// The tokens that count, without definitions.
    pub(super) tokens: Vec<Token>,
    /// True after a directive that the schema's own parser lacks.
    pub(super) has_new_directives: bool,
    /// The first `#elif` whose branch counts.
    pub(super) taken_elif: Option<Origin>,
    /// None for a definition with parameters.
    definitions: HashMap<Rc<str>, Option<Rc<[Token]>>>,
    /// The identities of the files with `#pragma once`.
    once: HashSet<PathBuf>,
    spent_tokens: usize,
    spent_bytes: usize,
}

/// An `#if` or its like, up to its `#endif`.
struct Condition {
    start: Token,
    counts: bool,
    /// No later branch can count.
    is_decided: bool,
    has_else: bool,
}

impl<'f> Reader<'f> {
    pub(super) fn new(files: &'f dyn Files, path: &Path) -> Self {
        Reader {
            files,
            paths: vec![path.to_owned()],
            tokens: Vec::new(),
            has_new_directives: false,
            taken_elif: None,
            definitions: HashMap::new(),
            once: HashSet::new(),
            spent_tokens: 0,
            spent_bytes: 0,
        }
    }

    /// Reads the text of the last of `paths`.
    pub(super) fn read(&mut self, text: &str, depth: usize) -> Result<(), Fault> {
        let mut tokens = Tokens::of(text, self.paths.len() - 1).peekable();
        let mut open: Vec<Condition> = Vec::new();
        while tokens.peek().is_some() {
            let mut line = Vec::new();
            for token in tokens.by_ref().take_while(|token| token.kind != Kind::LineEnd) {
                self.spend(&token, 0)?;
                line.push(token);
            }
            // As in the schema's parser, a directive may follow other text that counts.
            let counts = open.last().is_none_or(|condition| condition.counts);
            let start = line.iter().position(|token| token.is("#")).unwrap_or(line.len());
            if counts {
                let expanded = self.expanded(&line[..start])?;
                self.tokens.extend(expanded);
            }
            if let [_, name, rest @ ..] = &line[start..]
                && (counts || start == 0)
                && !self.branch(name, rest, &mut open)?
                && counts
            {
                self.directive(name, rest, depth)?;
            }
        }
        open.pop().map_or(Ok(()), |it| {
            Err(Fault::at(&it.start, "this directive has no matching `#endif`"))
        })
    }

    fn spend(&mut self, token: &Token, bytes: usize) -> Result<(), Fault> {
        self.spent_tokens += 1;
        self.spent_bytes += bytes;
        let limit = match (self.spent_tokens > TOKENS_MAX, self.spent_bytes > MAX_DDL_BYTES) {
            (true, _) => format!("{TOKENS_MAX} tokens"),
            (_, true) => format!("{MAX_DDL_BYTES} bytes"),
            _ => return Ok(()),
        };
        Err(Fault::at(
            token,
            format!("the schema exceeds {limit} with its included files and macros"),
        ))
    }

    /// Follows `#if` and its family. False for any other directive.
    fn branch(
        &mut self,
        name: &Token,
        rest: &[Token],
        open: &mut Vec<Condition>,
    ) -> Result<bool, Fault> {
        let stray = || Fault::at(name, "this directive has no matching `#if`");
        match &*name.text {
            "if" | "ifdef" | "ifndef" => {
                let is_reached = open.last().is_none_or(|condition| condition.counts);
                let counts = is_reached && self.holds(name, rest)?;
                let is_decided = counts || !is_reached;
                open.push(Condition { start: name.clone(), counts, is_decided, has_else: false });
            }
            "elif" | "elifdef" | "elifndef" | "else" => {
                let condition = open.last_mut().ok_or_else(stray)?;
                if name.is("else") && rest.first().is_some_and(|word| word.is("if")) {
                    self.has_new_directives = true;
                    return Err(Fault::at(name, "`#else` takes no condition. Write `#elif`"));
                }
                if std::mem::replace(&mut condition.has_else, name.is("else")) {
                    return Err(Fault::at(name, "only `#endif` can follow `#else`"));
                }
                self.has_new_directives |= !name.is("else");
                condition.counts = !condition.is_decided && self.holds(name, rest)?;
                condition.is_decided |= condition.counts;
                if condition.counts && !name.is("else") {
                    self.taken_elif.get_or_insert(name.origin);
                }
            }
            "endif" => drop(open.pop().ok_or_else(stray)?),
            _ => return Ok(false),
        }
        Ok(true)
    }

    fn holds(&mut self, name: &Token, rest: &[Token]) -> Result<bool, Fault> {
        match name.text.trim_start_matches("el") {
            "if" => self.is_true(name, rest),
            "ifdef" => Ok(self.definitions.contains_key(&name_after(name, rest)?.text)),
            "ifndef" => Ok(!self.definitions.contains_key(&name_after(name, rest)?.text)),
            _ => Ok(true),
        }
    }

    fn is_true(&mut self, name: &Token, mut rest: &[Token]) -> Result<bool, Fault> {
        self.has_new_directives = true;
        let mut resolved = Vec::new();
        while let [first, after @ ..] = rest {
            rest = after;
            if !first.is("defined") {
                resolved.push(first.clone());
                continue;
            }
            let (asked, length) = match after {
                [open, _, close, ..] if open.is("(") && close.is(")") => (&after[1..], 3),
                _ => (after, 1),
            };
            let is_defined = self.definitions.contains_key(&name_after(first, asked)?.text);
            resolved.push(first.with_number(is_defined.into()));
            rest = &after[length..];
        }
        let mut tokens = self.expanded(&resolved)?;
        for unknown in tokens.iter_mut().filter(|token| token.kind == Kind::Word) {
            if unknown.is("defined") {
                return Err(Fault::at(
                    unknown,
                    "a macro cannot contain `defined`. Write it in the condition itself",
                ));
            }
            *unknown = unknown.with_number(0);
        }
        if tokens.is_empty() {
            return Err(Fault::at(name, "the condition is missing"));
        }
        let (value, length) = evaluate(&tokens, false)?;
        match tokens.get(length) {
            Some(more) => {
                Err(Fault::at(more, format!("unexpected `{}` after the condition", more.text)))
            }
            None => Ok(value != 0),
        }
    }

    fn directive(&mut self, name: &Token, rest: &[Token], depth: usize) -> Result<(), Fault> {
        match (&*name.text, rest) {
            ("define", _) => {
                let defined = Rc::clone(&name_after(name, rest)?.text);
                let has_parameters = rest.get(1).is_some_and(|it| it.is("(") && !it.follows_blank);
                self.has_new_directives |= has_parameters || rest.iter().any(is_operator);
                self.definitions.insert(defined, (!has_parameters).then(|| rest[1..].into()));
            }
            ("undef", _) => drop(self.definitions.remove(&name_after(name, rest)?.text)),
            ("include", _) => self.include(name, rest, depth)?,
            ("pragma", [word]) if word.is("once") => {
                self.has_new_directives = true;
                self.once.insert(self.files.identity(&self.paths[name.origin.file]));
            }
            ("error", _) => return Err(Fault::at(name, format!("#error {}", spelled(rest)))),
            (other, _) => {
                let known = "#define, #undef, #include, #if and its family, #error, #pragma once";
                return Err(Fault::at(
                    name,
                    format!("this #{other} is not supported. The supported directives are {known}"),
                ));
            }
        }
        Ok(())
    }

    fn include(&mut self, name: &Token, rest: &[Token], depth: usize) -> Result<(), Fault> {
        self.has_new_directives = true;
        let is_defined = rest.first().is_some_and(|first| first.kind == Kind::Word);
        let given = if is_defined { spelled(&self.expanded(rest)?) } else { spelled(rest) };
        let within = |open, close| given.strip_prefix(open)?.strip_suffix(close);
        let file = within('"', '"').or_else(|| within('<', '>'));
        let file = file.ok_or_else(|| Fault::at(name, "write `#include \"FILE\"`"))?;
        let path = self.paths[name.origin.file].parent().unwrap_or(Path::new("")).join(file);
        if self.once.contains(&self.files.identity(&path)) {
            return Ok(());
        }
        if depth == DEPTH_MAX {
            let advice = "If they include each other, guard them with #ifndef";
            return Err(Fault::at(name, format!("files nest deeper than {DEPTH_MAX}. {advice}")));
        }
        if self.paths.len() > INCLUDES_MAX {
            return Err(Fault::at(name, format!("more than {INCLUDES_MAX} files are included")));
        }
        let unread = |why| Fault::at(name, format!("{} cannot be read: {why}", path.display()));
        let text = self.files.read(&path).map_err(unread)?;
        self.spend(name, text.len())?;
        self.paths.push(path);
        self.read(&text, depth + 1)
    }

    fn expanded(&mut self, tokens: &[Token]) -> Result<Vec<Token>, Fault> {
        let mut out = Vec::new();
        for token in tokens {
            self.expand(token.clone(), &mut Vec::new(), &mut out)?;
        }
        Ok(out)
    }

    /// Within its own meaning a name stands for itself, as in C.
    fn expand(
        &mut self,
        token: Token,
        within: &mut Vec<Rc<str>>,
        out: &mut Vec<Token>,
    ) -> Result<(), Fault> {
        let meaning = match self.definitions.get(&token.text) {
            Some(Some(meaning)) if !within.contains(&token.text) => Rc::clone(meaning),
            Some(None) => {
                let why = "is a macro with parameters, which is not supported. Expand it by hand";
                return Err(Fault::at(&token, format!("`{}` {why}", token.text)));
            }
            _ => {
                out.push(token);
                return Ok(());
            }
        };
        if within.len() == DEPTH_MAX {
            return Err(Fault::at(&token, format!("macros nest deeper than {DEPTH_MAX}")));
        }
        within.push(token.text);
        for part in meaning.iter() {
            let part = Token { origin: token.origin, is_of_definition: true, ..part.clone() };
            self.spend(&part, part.text.len())?;
            self.expand(part, within, out)?;
        }
        within.pop();
        Ok(())
    }
}

/// True for a sign of expressions. The schema's parser refuses it even in an unused definition.
fn is_operator(token: &Token) -> bool {
    token.text.starts_with(['+', '*', '/', '%', '&', '|', '^', '~', '!', '?', ':'])
}

fn name_after<'t>(before: &Token, rest: &'t [Token]) -> Result<&'t Token, Fault> {
    let name = rest.first().filter(|name| name.kind == Kind::Word);
    name.ok_or_else(|| Fault::at(before, format!("a name is missing after `{}`", before.text)))
}

fn spelled(tokens: &[Token]) -> String {
    let words = tokens.iter().flat_map(|it| [if it.follows_blank { " " } else { "" }, &it.text]);
    words.collect::<String>().trim_start().to_owned()
}
