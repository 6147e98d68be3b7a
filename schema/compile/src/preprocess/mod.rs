//! The preprocessor of schemas for `mco.h` and `exdb`: `#include`, `#if` and constant expressions.
//!
//! ```text
//!   files --tokens--> directives, macros --> headers --> folding, defaults --> plain text
//! ```
//!
//! The schema's own parser knows `#define` and `#ifdef`. A text that it accepts stays as it is,
//! unless a default has another value in C. Any other is made plain, so the library that opens it
//! needs no preprocessor. This module opens no file itself.

mod defaults;
mod directives;
mod expression;
mod folding;
mod headers;
mod macros;
mod numbers;
mod scope;
mod system;
#[cfg(test)]
mod tests;
mod tokens;

use std::collections::BTreeSet;
use std::io;
use std::path::{Path, PathBuf};

use quorate_schema::Dictionary;

use crate::extremedb::SharedEnum;
use crate::{CompileError, File, Language, compile, compile_beside};
use directives::Reader;
use folding::Folder;
use scope::Scope;
use tokens::{Origin, Token};

/// The longest message, in characters: a name in it may be as long as the text.
const MESSAGE_CHARS_MAX: usize = 400;

/// Begins a line of the generated source for each included file. CMake watches these files.
const INCLUDED: &str = "// Included: ";

/// Stands for bytes of an included file that are not UTF-8. They do no harm in a comment, or in a
/// macro that is not used. Unicode reserves this code for a program's own use.
pub const NOT_UTF8: &str = "\u{fdd0}";

/// Where the files of `#include` come from.
pub trait Files {
    /// The text of a file.
    fn read(&self, path: &Path) -> io::Result<String>;
    /// The same for all paths of one file.
    fn identity(&self, path: &Path) -> PathBuf;
    /// Where to look for the files that one in the folder `beside` includes, in this order.
    fn folders(&self, beside: &Path) -> Vec<PathBuf> {
        vec![beside.to_owned()]
    }
    /// The macros that exist from the start, a line each, as they stand behind `#define`.
    fn definitions(&self) -> String {
        String::new()
    }
}

/// The result of [`compile_with_includes`].
#[derive(Debug)]
#[non_exhaustive]
pub struct Compiled {
    /// As those of [`compile`].
    pub files: Vec<File>,
    /// Lines for people, each with the file and line that it is about.
    pub warning: Option<String>,
}

/// The result of [`preprocess`].
#[derive(Debug)]
#[non_exhaustive]
pub struct Preprocessed {
    /// The text for the schema's parser. None if its verdict on the original stands.
    pub text: Option<String>,
    /// Lines for people, each with the file and line that it is about.
    pub messages: Vec<String>,
    /// That of the first error. Without one, all messages are warnings.
    pub error_line: Option<usize>,
}

/// A text that the preprocessor has made, and the enums that it has from C headers.
struct Plain {
    text: String,
    shared: Vec<SharedEnum>,
}

#[derive(Clone, Debug)]
struct Fault {
    origin: Origin,
    message: String,
}

impl Fault {
    fn at(token: &Token, message: impl Into<String>) -> Fault {
        // Many members of an enum may keep a copy.
        let message = message.into().chars().take(MESSAGE_CHARS_MAX + 1).collect();
        Fault { origin: token.origin, message }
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
    let is_accepted =
        !matches!(direct, Err(CompileError::Schema(_))) && files.definitions().is_empty();
    let make = |plain: Plain| compile_beside(&plain.text, language, &plain.shared);
    let mut reader = Reader::new(files, path, is_accepted);
    reader.predefine(&files.definitions());
    reader.has_new_directives = !reader.definitions.is_empty();
    let made = run(&mut reader, text, is_accepted, &make);
    let made = made.map_err(|errors| CompileError::Located(messages(&reader, &errors)))?;
    let mut files = made.map_or(direct, Ok)?;
    let paths = &reader.paths;
    if let Some(source) = files.last_mut() {
        let folder = path.parent().unwrap_or(Path::new(""));
        let included = paths[1..].iter().map(|it| it.strip_prefix(folder).unwrap_or(it));
        for path in included.collect::<BTreeSet<_>>() {
            put!(source.text, "{INCLUDED}\"{}\"", path.display().to_string().replace('\r', " "));
        }
    }
    Ok(Compiled {
        files,
        warning: Some(messages(&reader, &[]).join("\n")).filter(|it| !it.is_empty()),
    })
}

/// Prepares a schema of `exdb`. With `is_accepted`, the schema's parser accepts the text once its
/// included files are pasted in.
pub fn preprocess(path: &Path, text: &str, is_accepted: bool, files: &dyn Files) -> Preprocessed {
    let make = |plain: Plain| Ok(Dictionary::parse(&plain.text).map(|_| plain.text)?);
    let mut reader = Reader::new(files, path, is_accepted);
    let (text, errors) = match run(&mut reader, text, is_accepted, &make) {
        Ok(text) => (text, Vec::new()),
        Err(errors) => (None, errors),
    };
    let error_line = errors.first().map(|it| it.origin.line);
    Preprocessed { text, messages: messages(&reader, &errors), error_line }
}

type Make<'m, T> = &'m dyn Fn(Plain) -> Result<T, CompileError>;

/// None if the parser's verdict on the text itself stands. Its errors show the columns, too.
fn run<T>(
    reader: &mut Reader<'_>,
    text: &str,
    is_accepted: bool,
    make: Make<'_, T>,
) -> Result<Option<T>, Vec<Fault>> {
    let made = reader.read(text, 0).map_err(|fault| vec![fault]).and_then(|()| {
        let has_headers = !is_accepted && reader.paths[1..].iter().any(|it| headers::is_header(it));
        let (tokens, mut scope) = (std::mem::take(&mut reader.tokens), Scope::default());
        // Earlier releases took a header as schema text, with its unused types. They stay.
        if !has_headers || !reader.has_c {
            let whole = attempt(reader, &tokens, Scope::default(), is_accepted, make);
            if whole.is_ok() || !has_headers {
                return whole;
            }
        }
        reader.has_c = true;
        let own = headers::without_c(&tokens, &reader.paths, &mut scope).map_err(|it| vec![it])?;
        attempt(reader, &own, scope, is_accepted, make)
    });
    match made {
        Err(faults) if is_accepted => {
            let why = "all numbers are read as in earlier releases, since C would refuse this";
            let noted = |it: Fault| Fault { message: format!("{why}: {}", it.message), ..it };
            reader.warnings.extend(faults.into_iter().take(1).map(noted));
            Ok(None)
        }
        made => made,
    }
}

fn attempt<T>(
    reader: &mut Reader<'_>,
    tokens: &[Token],
    scope: Scope,
    is_accepted: bool,
    make: Make<'_, T>,
) -> Result<Option<T>, Vec<Fault>> {
    let mut warnings = Vec::new();
    let mut folder = Folder::new(scope, &mut warnings);
    folder.fold(tokens).map_err(|fault| vec![fault])?;
    // The dialect rewrites these words only before a `<`, which their macro used to hide.
    let ends = reader.definitions.values().filter_map(|it| it.body.last());
    let hidden = ends.filter(|it| it.is("hash") || it.is("char")).min_by_key(|it| it.origin.line);
    if let Some(word) = hidden.filter(|_| is_accepted && folder.has_new_values) {
        let why = "a leading zero in a default is read as decimal, because expanding this macro \
                   could change the stored schema. Write defaults in decimal";
        reader.warnings.push(Fault::at(word, why));
        return Ok(None);
    }
    let is_new = !is_accepted && (folder.has_expressions || reader.has_new_directives);
    let made = (is_new || folder.has_new_values).then(|| {
        let (text, origins) = written(&folder.out);
        let shared = shared_enums(reader, &folder);
        make(Plain { text, shared }).map_err(|error| faults_of(error, &origins))
    });
    made.transpose().inspect(|_| reader.warnings.append(&mut warnings))
}

/// The enums that an application may have from its own header, with the same numbers.
fn shared_enums(reader: &Reader<'_>, folder: &Folder<'_>) -> Vec<SharedEnum> {
    let shared = |tokens: &[Token]| {
        let [word, name, body @ ..] = tokens else { return None };
        let file = word.origin.file;
        let guard = reader.first_macros.get(&file)?;
        // A released application may define a macro with a value itself, and lack the header.
        let is_guard = reader.definitions.get(guard)?.body.is_empty() || guard.ends_with("_H");
        let is_shared = word.is("enum")
            && (is_guard && !reader.conditional_enums.contains(&(file, word.origin.line))
                || reader.has_c)
            && headers::is_header(&reader.paths[file])
            && !body.iter().any(|it| folder.scope.unlike_c.contains_key(&it.text));
        is_shared.then(|| SharedEnum {
            name: name.text.to_string(),
            guard: guard.to_string(),
            has_typedef: folder.scope.typedefs.contains_key(&name.text),
        })
    };
    folder.out.split(|it| it.is(";") || it.is("}")).filter_map(shared).collect()
}

/// Warnings follow errors too: a header that was not found may be their cause.
fn messages(reader: &Reader<'_>, errors: &[Fault]) -> Vec<String> {
    let mut seen = BTreeSet::new();
    let errors = errors.iter().map(|it| told(&reader.paths, it, "error"));
    let warnings = reader.warnings.iter().map(|it| told(&reader.paths, it, "warning"));
    errors.chain(warnings).filter(|line| seen.insert(line.clone())).collect()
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

fn told(paths: &[PathBuf], Fault { origin, message }: &Fault, level: &str) -> String {
    let message: String = message.chars().take(MESSAGE_CHARS_MAX).collect();
    format!("{}:{}: {level}: {message}", paths[origin.file].display(), origin.line)
}
