//! Follows the lines that begin with `#`, and replaces defined names in all others.

use std::collections::{HashMap, HashSet};
use std::io::ErrorKind;
use std::path::{Path, PathBuf};
use std::rc::Rc;

use quorate_schema::MAX_DDL_BYTES;

use super::expression::{Rules, evaluate, released};
use super::macros::Macro;
use super::scope::Scope;
use super::tokens::{Kind, Token, Tokens};
use super::{Fault, Files, system};

/// How deep files may include, and definitions may use, each other.
pub(super) const DEPTH_MAX: usize = 32;
const INCLUDES_MAX: usize = 4096;
/// Those that are read and those that definitions stand for: a few lines could make any number.
const TOKENS_MAX: usize = 1 << 21;

const IGNORED_ELIF: &str = "this #elif is ignored, as in earlier releases. To make it take \
                            effect, begin the block with `#if defined(NAME)` or \
                            `#if !defined(NAME)`";

pub(super) struct Reader<'f> {
    files: &'f dyn Files,
    /// The path of the schema, and that of each file which an `#include` has named.
    pub(super) paths: Vec<PathBuf>,
    /// The tokens that count, without definitions.
    pub(super) tokens: Vec<Token>,
    /// True after a directive that the schema's own parser lacks.
    pub(super) has_new_directives: bool,
    /// True after text that is meant for a C compiler, and that earlier releases refused.
    pub(super) has_c: bool,
    pub(super) warnings: Vec<Fault>,
    pub(super) definitions: HashMap<Rc<str>, Rc<Macro>>,
    /// For each file its first macro, usually the include guard.
    pub(super) first_macros: HashMap<usize, Rc<str>>,
    /// The files and lines of the enums under more than an include guard, which C may not see.
    pub(super) conditional_enums: HashSet<(usize, usize)>,
    /// The schema's parser accepts the text, and passes over each `#elif`.
    ignores_elif: bool,
    has_skipped_files: bool,
    /// The names of `#undef`, and those that a warning has named.
    known_undefined: HashSet<Rc<str>>,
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
    pub(super) fn new(files: &'f dyn Files, path: &Path, ignores_elif: bool) -> Self {
        Reader {
            files,
            paths: vec![path.to_owned()],
            tokens: Vec::new(),
            has_new_directives: false,
            has_c: false,
            warnings: Vec::new(),
            first_macros: HashMap::new(),
            conditional_enums: HashSet::new(),
            ignores_elif,
            has_skipped_files: false,
            known_undefined: HashSet::new(),
            definitions: HashMap::new(),
            once: HashSet::new(),
            spent_tokens: 0,
            spent_bytes: 0,
        }
    }

    /// Defines a macro for each line, which has the text behind a `#define`.
    pub(super) fn predefine(&mut self, lines: &str) {
        for line in lines.lines() {
            if let [name, rest @ ..] = &Tokens::of(line, 0).collect::<Vec<_>>()[..] {
                self.definitions.insert(Rc::clone(&name.text), Macro::of(rest).into());
            }
        }
    }

    /// Reads the text of the last of `paths`.
    pub(super) fn read(&mut self, text: &str, depth: usize) -> Result<(), Fault> {
        let mut tokens = Tokens::of(text, self.paths.len() - 1).peekable();
        let mut open: Vec<Condition> = Vec::new();
        // The arguments of a macro may span lines.
        let mut unexpanded = Vec::new();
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
                unexpanded.extend_from_slice(&line[..start]);
                let enums = line.iter().filter(|it| open.len() > 1 && it.is("enum"));
                self.conditional_enums.extend(enums.map(|it| (it.origin.file, it.origin.line)));
            }
            if start < line.len() || tokens.peek().is_none() {
                let expanded = self.expanded(&std::mem::take(&mut unexpanded))?;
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

    pub(super) fn spend(&mut self, token: &Token, bytes: usize) -> Result<(), Fault> {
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
                if self.ignores_elif && !name.is("else") {
                    if !condition.is_decided && self.holds(name, rest).unwrap_or(false) {
                        self.warnings.push(Fault::at(name, IGNORED_ELIF));
                    }
                    return Ok(true);
                }
                condition.counts = !condition.is_decided && self.holds(name, rest)?;
                condition.is_decided |= condition.counts;
            }
            "endif" => drop(open.pop().ok_or_else(stray)?),
            _ => return Ok(false),
        }
        Ok(true)
    }

    fn holds(&mut self, name: &Token, rest: &[Token]) -> Result<bool, Fault> {
        match name.text.trim_start_matches("el") {
            "if" => self.is_true(name, rest),
            "ifdef" => Ok(self.is_defined(name_after(name, rest)?, false)),
            "ifndef" => Ok(!self.is_defined(name_after(name, rest)?, false)),
            _ => Ok(true),
        }
    }

    /// Warns if the C compiler may know a name that is undefined here.
    fn is_defined(&mut self, name: &Token, is_doubtful: bool) -> bool {
        let is_defined = self.definitions.contains_key(&name.text);
        if !is_defined
            && (is_doubtful || system::is_predefined(&name.text))
            && self.known_undefined.insert(Rc::clone(&name.text))
        {
            let why = "is undefined here, but the C compiler or a system header may define it. \
                       Begin the schema with a #define or #undef for it";
            self.warnings.push(Fault::at(name, format!("`{}` {why}", name.text)));
        }
        is_defined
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
            let is_defined = self.is_defined(name_after(first, asked)?, false);
            resolved.push(first.with_number(is_defined.into()));
            rest = &after[length..];
        }
        let (mut expanded, mut tokens) =
            (self.expanded(&resolved)?.into_iter().peekable(), Vec::new());
        while let Some(token) = expanded.next() {
            if token.kind != Kind::Word {
                tokens.push(token);
                continue;
            }
            let unknown = &token;
            if unknown.is("defined") {
                return Err(Fault::at(
                    unknown,
                    "a macro cannot contain `defined`. Write it in the condition itself",
                ));
            }
            // A question to the compiler, such as `__has_attribute(packed)`, is answered with no.
            let is_call =
                token.text.starts_with("__") && expanded.next_if(|it| it.is("(")).is_some();
            let mut depth = i32::from(is_call);
            while depth > 0 {
                let next = expanded.next().ok_or_else(|| Fault::at(name, "`)` is missing"))?;
                depth += i32::from(next.is("(")) - i32::from(next.is(")"));
            }
            self.is_defined(unknown, is_call || self.has_skipped_files && !token.is("__cplusplus"));
            tokens.push(token.with_number(0));
        }
        if tokens.is_empty() {
            return Err(Fault::at(name, "the condition is missing"));
        }
        self.condition(name, &tokens)
    }

    fn condition(&mut self, name: &Token, tokens: &[Token]) -> Result<bool, Fault> {
        let scope = Scope::default();
        let before = released(tokens, &scope, false).map(|(value, length)| (value != 0, length));
        let (holds, length) = match evaluate(tokens, &scope, Rules::Condition, false) {
            Ok((value, length)) => (value.is_true(), length),
            Err(why) => before.ok_or(why)?,
        };
        if let Some(more) = tokens.get(length) {
            return Err(Fault::at(more, format!("unexpected `{}` after the condition", more.text)));
        }
        if before.is_some_and(|(held, _)| held != holds) {
            let text = format!(
                "this condition is {holds}, as in C, but was {} in earlier releases, where nothing \
                 wrapped around. If existing data needs their branch, rewrite the condition",
                !holds
            );
            self.warnings.push(Fault::at(name, text));
        }
        Ok(holds)
    }

    fn directive(&mut self, name: &Token, rest: &[Token], depth: usize) -> Result<(), Fault> {
        match (&*name.text, rest) {
            ("define", _) => {
                let defined = Rc::clone(&name_after(name, rest)?.text);
                let meaning = Macro::of(&rest[1..]);
                self.has_new_directives |=
                    meaning.parameters.is_some() || rest.iter().any(is_operator);
                self.first_macros.entry(name.origin.file).or_insert_with(|| Rc::clone(&defined));
                self.definitions.insert(defined, meaning.into());
            }
            ("undef", _) => {
                let undefined = &name_after(name, rest)?.text;
                self.definitions.remove(undefined);
                self.known_undefined.insert(Rc::clone(undefined));
            }
            ("include", _) => self.include(name, rest, depth)?,
            ("pragma", [word]) if word.is("once") => {
                self.has_new_directives = true;
                self.once.insert(self.files.identity(&self.paths[name.origin.file]));
            }
            ("pragma", [word, ..]) if word.is("pop_macro") => {
                return Err(Fault::at(
                    name,
                    "this #pragma is not supported. Use #undef and #define",
                ));
            }
            ("pragma" | "line" | "ident" | "warning", _) => {
                (self.has_new_directives, self.has_c) = (true, true);
                if name.is("warning") {
                    self.warnings.push(Fault::at(name, format!("#warning {}", spelled(rest))));
                }
            }
            ("error", _) => return Err(Fault::at(name, format!("#error {}", spelled(rest)))),
            (other, _) => {
                let known =
                    "#define, #undef, #include, #if and its like, #error, #warning, #pragma";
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
        let beside = self.paths[name.origin.file].parent().unwrap_or(Path::new("")).to_owned();
        let (mut folders, mut missing) = (self.files.folders(&beside), None);
        let built_in = system::definitions(file);
        // The real <stdint.h> gives wrong limits without the compiler's own macros.
        if given.starts_with('<') && built_in.as_ref().is_some_and(|it| !it.is_empty()) {
            folders.truncate(1);
        }
        for path in folders.into_iter().map(|folder| folder.join(file)) {
            if self.once.contains(&self.files.identity(&path)) {
                return Ok(());
            }
            let unread = |why| format!("{} cannot be read: {why}", path.display());
            match self.files.read(&path) {
                Ok(text) => return self.enter(name, path, &text, depth),
                Err(why) if why.kind() == ErrorKind::NotFound => missing.get_or_insert(unread(why)),
                Err(why) => return Err(Fault::at(name, unread(why))),
            };
        }
        let advice = "Correct the #include, or the include directories";
        match built_in {
            Some(lines) => {
                self.spend(name, lines.len())?;
                self.predefine(&lines);
            }
            // Only a header: without any other file, classes might be missing.
            None if given.starts_with('<') && file.ends_with(".h") => {
                let text = format!("{given} was not found, so its macros are undefined. {advice}");
                self.warnings.push(Fault::at(name, text));
            }
            None => return Err(Fault::at(name, format!("{}. {advice}", missing.unwrap_or(given)))),
        }
        (self.has_skipped_files, self.has_c) = (true, true);
        Ok(())
    }

    fn enter(
        &mut self,
        name: &Token,
        path: PathBuf,
        text: &str,
        depth: usize,
    ) -> Result<(), Fault> {
        if depth == DEPTH_MAX {
            let why = format!("a file is included too often: files nest deeper than {DEPTH_MAX}");
            let advice = "If they include each other, guard them with #ifndef";
            return Err(Fault::at(name, format!("{why}. {advice}")));
        }
        if self.paths.len() > INCLUDES_MAX {
            return Err(Fault::at(name, format!("more than {INCLUDES_MAX} files are included")));
        }
        self.spend(name, text.len())?;
        self.paths.push(path);
        self.read(text, depth + 1)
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

pub(super) fn spelled(tokens: &[Token]) -> String {
    let words = tokens.iter().flat_map(|it| [if it.follows_blank { " " } else { "" }, &it.text]);
    words.collect::<String>().trim_start().to_owned()
}
