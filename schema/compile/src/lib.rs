//! Writes C, C++ and Python for a schema: the work of `quorate schema compile`.
//!
//! [`compile`] turns text into text, and gives the same bytes each time. The code that it writes
//! calls `libquorate` or the Python package, and holds the schema's text with its `was` and `drop`.

/// Appends a formatted line to a `String`.
macro_rules! put {
    ($out:expr, $($format:tt)*) => {{
        let line = format!($($format)*);
        $out.push_str(&line);
        $out.push('\n');
    }};
}

mod c;
mod cpp;
mod extremedb;
mod literals;
mod names;
mod places;
mod preprocess;
mod python;
mod typed;

use quorate_schema::{Dictionary, SchemaErrors};

pub use names::NameError;
use names::Names;
#[doc(hidden)]
pub use preprocess::{Compiled, Files, NOT_UTF8, Preprocessed, compile_with_includes, preprocess};

/// The kind of code to write.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Language {
    /// `NAME.h` and `NAME.c`, in C99.
    C,
    /// `NAME.hpp`, in C++17.
    Cpp,
    /// The functions that applications written for eXtremeDB call.
    ExtremeDb {
        /// Text fields take any bytes, not only UTF-8.
        bytes: bool,
    },
    /// `NAME_schema.py`, with a dataclass for each class.
    Python,
}

/// A generated file.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct File {
    /// Its name, without a directory.
    pub name: String,
    /// Its content.
    pub text: String,
}

impl File {
    /// True if [`compile`] has made this content, for any schema.
    pub fn is_generated(content: &[u8]) -> bool {
        String::from_utf8_lossy(content).contains(literals::BANNER.trim_matches(['/', '\n']))
    }
}

/// Why no code was made.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum CompileError {
    /// The text is not a valid schema.
    #[error(transparent)]
    Schema(#[from] SchemaErrors),
    /// The language cannot express these declarations. They are in the order of the text.
    #[error("{}", .0.iter().map(NameError::to_string).collect::<Vec<_>>().join("\n"))]
    Names(Vec<NameError>),
    /// The errors of a schema that went through the preprocessor, each after its file and line.
    #[doc(hidden)]
    #[error("{}", .0.join("\n"))]
    Located(Vec<String>),
}

/// The files for the schema in `text`, the header first.
pub fn compile(text: &str, language: Language) -> Result<Vec<File>, CompileError> {
    compile_beside(text, language, &[])
}

fn compile_beside(
    text: &str,
    language: Language,
    shared: &[extremedb::SharedEnum],
) -> Result<Vec<File>, CompileError> {
    let dictionary = match language {
        Language::ExtremeDb { .. } => Dictionary::parse(&extremedb::translated(text, false))?,
        _ => Dictionary::parse(text)?,
    };
    let mut names = Names::default();
    if text.contains('\0') {
        let why = "has a zero byte in its schema, which would end the string in C. Write it as \\0";
        names.refuse(places::Place::Database, why);
    }
    let files = match language {
        Language::C => c::files(&dictionary, text, &mut names),
        Language::Cpp => cpp::files(&dictionary, text, &mut names),
        Language::Python => python::files(&dictionary, text, &mut names),
        Language::ExtremeDb { bytes } => {
            extremedb::files(&dictionary, text, bytes, shared, &mut names)?
        }
    };
    names.finish(text).map(|()| files).map_err(CompileError::Names)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn generated_code_has_the_rules_and_not_their_hidden_fields() {
        let text = "declare database d; class A { uint4 n; TTL_count 10; TTL_clock_time 5 sec; };";
        let extremedb = Language::ExtremeDb { bytes: true };
        for language in [Language::C, Language::Cpp, Language::Python, extremedb] {
            let files = compile(text, language).expect("the test's own schema");
            let code: String = files.into_iter().map(|file| file.text).collect();
            assert!(!code.contains("ttl__") && !code.contains("keep_order"), "{code}");
            assert!(code.contains("TTL_count"), "{code}");
        }
    }
}
