//! The preprocessor of schemas for `mco.h`: `#include`, `#if` and constant expressions.
//!
//! ```text
//!   files --tokens--> directives --folding, expression--> plain text, and the origin of each line
//! ```
//!
//! The schema's own parser knows `#define` and `#ifdef`, and a text that it accepts never goes
//! through here: such a schema keeps its meaning and its generated code. Any other is made plain
//! first, so the library that opens it needs no preprocessor. This module opens no file itself.

mod directives;
mod expression;
mod folding;
#[cfg(test)]
mod tests;
mod tokens;

use std::collections::BTreeSet;
use std::io;
use std::path::{Path, PathBuf};

use crate::{CompileError, File, Language, compile};
use directives::Reader;
use tokens::{Origin, Token};

/// The longest message, in characters: a name in it may be as long as the text.
const MESSAGE_CHARS_MAX: usize = 400;

/// Begins a line of the generated source for each included file. CMake watches these files.
const INCLUDED: &str = "// Included: ";

/// Where the files of `#include` come from.
pub trait Files {
    /// The text of a file.
    fn read(&self, path: &Path) -> io::Result<String>;
    /// The same for all paths of one file.
    fn identity(&self, path: &Path) -> PathBuf;
}

/// The result of [`compile_with_includes`].
#[derive(Debug)]
#[non_exhaustive]
pub struct Compiled {
    /// As those of [`compile`].
    pub files: Vec<File>,
    /// A line for people, with the file and line that it is about.
    pub warning: Option<String>,
}

#[derive(Debug)]
struct Fault {
    origin: Origin,
    message: String,
}

impl Fault {
    fn at(token: &Token, message: impl Into<String>) -> Fault {
        Fault { origin: token.origin, message: message.into() }
    }
}

/// As [`compile`], for the `text` of the file at `path`. For [`Language::ExtremeDb`] it may have
/// `#include`, `#if` and constant expressions.
pub fn compile_with_includes(
    path: &Path,
    text: &str,
    language: Language,
    files: &dyn Files,
) -> Result<Compiled, CompileError> {
    let direct = compile(text, language);
    if !matches!(language, Language::ExtremeDb { .. }) {
        return direct.map(|files| Compiled { files, warning: None });
    }
    let mut reader = Reader::new(files, path);
    let read = reader.read(text, 0);
    let Err(CompileError::Schema(errors)) = direct else {
        // The schema's parser passes over an `#elif` in a branch that does not count.
        let why = "this #elif is ignored, as in earlier releases. To make it take effect, begin \
                   the block with `#if defined(NAME)` or `#if !defined(NAME)`";
        let warning = reader.taken_elif.map(|at| told(&reader.paths, at, "warning", why));
        return direct.map(|files| Compiled { files, warning });
    };
    let paths = &reader.paths;
    let located = |faults: Vec<Fault>| {
        let lines = faults.iter().map(|it| told(paths, it.origin, "error", &it.message));
        CompileError::Located(lines.collect())
    };
    let folded = read.and_then(|()| folding::folded(&reader.tokens));
    let (tokens, has_expressions) = folded.map_err(|fault| located(vec![fault]))?;
    if !has_expressions && !reader.has_new_directives {
        return Err(errors.into()); // these show the columns, too
    }
    let (plain, origins) = written(&tokens);
    let mut files = compile(&plain, language).map_err(|it| located(faults_of(it, &origins)))?;
    if let Some(source) = files.last_mut() {
        let folder = path.parent().unwrap_or(Path::new(""));
        let included = paths[1..].iter().map(|it| it.strip_prefix(folder).unwrap_or(it));
        for path in included.collect::<BTreeSet<_>>() {
            put!(source.text, "{INCLUDED}\"{}\"", path.display().to_string().replace('\r', " "));
        }
    }
    Ok(Compiled { files, warning: None })
}

/// The tokens as text, and the origin of each of its lines.
fn written(tokens: &[Token]) -> (String, Vec<Origin>) {
    let (mut text, mut origins) = (String::new(), Vec::new());
    for line in tokens.chunk_by(|a, b| a.origin == b.origin) {
        let mut before = "<";
        for token in line {
            let is_close = matches!(&*token.text, ";" | "," | "<" | ">" | ">>" | "[" | "]");
            if !is_close && !matches!(before, "<" | "[") {
                text.push(' ');
            }
            text.push_str(&token.text);
            before = &token.text;
        }
        text.push('\n');
        origins.push(line[0].origin);
    }
    (text, origins)
}

fn faults_of(error: CompileError, origins: &[Origin]) -> Vec<Fault> {
    let fault = |line: usize, message| {
        let origin = origins.get(line - 1).or(origins.last());
        Fault { origin: origin.copied().unwrap_or(Origin { file: 0, line: 1 }), message }
    };
    match error {
        CompileError::Schema(errors) => {
            let all = errors.errors().iter().map(|error| {
                let expected = error.expected.join(" or ");
                let expected = (!expected.is_empty()).then(|| format!("expected {expected}"));
                let parts = [Some(error.message.clone()), expected, error.hint.clone()];
                fault(error.line, parts.into_iter().flatten().collect::<Vec<_>>().join("; "))
            });
            all.collect()
        }
        CompileError::Names(all) => all.into_iter().map(|it| fault(it.line, it.message)).collect(),
        CompileError::Located(_) => unreachable!("`compile` knows no files"),
    }
}

fn told(paths: &[PathBuf], origin: Origin, level: &str, message: &str) -> String {
    let message: String = message.chars().take(MESSAGE_CHARS_MAX).collect();
    format!("{}:{}: {level}: {message}", paths[origin.file].display(), origin.line)
}
