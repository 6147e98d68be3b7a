//! `quorate schema compile`: writes C, C++ or Python for a schema file.

use std::fs;
use std::io::{self, Write};
use std::path::{Path, PathBuf};

use encoding_rs::UTF_8;
use quorate::schema::MAX_DDL_BYTES;
use quorate::{NewFile, SchemaErrors};
use quorate_schema_compile::{
    CompileError, File, Files, Language, NOT_UTF8, compile_with_includes,
};

use crate::{SUCCESS, output};

/// A file could not be written.
const NOT_WRITTEN: u8 = 1;

/// A file cannot be read, or is no schema.
pub(crate) const WRONG: u8 = 2;

/// How many errors of a file are shown. A file that is something else has one in each line.
pub(crate) const SHOWN_ERRORS: usize = 5;

/// Options of `quorate schema compile`. None has a variable, which would change a build unseen.
#[derive(clap::Args, Clone, Debug)]
pub(crate) struct CompileOptions {
    /// The schema file
    file: PathBuf,
    /// The language to generate
    #[arg(long, value_enum, default_value = "c")]
    language: Choice,
    /// Output directory, created if it is missing
    #[arg(long, value_name = "DIR", default_value = ".")]
    out: PathBuf,
    /// With --language extremedb: let text fields hold any bytes, not only UTF-8
    #[arg(long)]
    bytes: bool,
    /// With --language extremedb: define a macro, by default as 1
    #[arg(short = 'D', long, value_name = "NAME[=VALUE]", value_parser = definition)]
    define: Vec<String>,
    /// With --language extremedb: also look for included files in this directory
    #[arg(short = 'I', long, value_name = "DIR")]
    include_dir: Vec<PathBuf>,
}

/// The text behind a `#define` that means the same.
fn definition(given: &str) -> Result<String, &'static str> {
    let (name, value) = given.split_once('=').unwrap_or((given, "1"));
    let is_name = name.starts_with(|it: char| !it.is_ascii_digit())
        && name.chars().all(|it| it.is_alphanumeric() || it == '_');
    let is_valid = is_name && !value.contains('\n');
    is_valid.then(|| format!("{name} {value}")).ok_or("write NAME or NAME=VALUE, on one line")
}

#[derive(clap::ValueEnum, Clone, Copy, Debug)]
enum Choice {
    C,
    #[value(name = "c++", alias = "cpp")]
    Cpp,
    Extremedb,
    Python,
}

/// Runs `quorate schema compile`.
pub(crate) fn compile(options: &CompileOptions) -> u8 {
    let Ok(files) = generate(options).map_err(|message| output::note(&message)) else {
        return WRONG;
    };
    let paths = files.iter().map(|file| options.out.join(&file.name));
    if let Some(path) = paths.clone().find(|path| is_handwritten(path)) {
        output::note(&format!(
            "error: nothing was written: {} exists and is not a generated file. Rename it, or \
             choose another directory with --out",
            path.display()
        ));
        return NOT_WRITTEN;
    }
    for (path, file) in paths.zip(&files) {
        if let Err(error) = fs::create_dir_all(&options.out).and_then(|()| write(&path, &file.text))
        {
            output::note(&format!("error: cannot write {}: {error}", path.display()));
            return NOT_WRITTEN;
        }
        output::line(&path.display().to_string());
    }
    SUCCESS
}

fn generate(options: &CompileOptions) -> Result<Vec<File>, String> {
    let language = match (options.language, options.bytes) {
        (Choice::Extremedb, bytes) => Language::ExtremeDb { bytes },
        (_, true) => return Err("error: --bytes needs --language extremedb".to_owned()),
        _ if !options.define.is_empty() || !options.include_dir.is_empty() => {
            return Err("error: -D and -I need --language extremedb".to_owned());
        }
        (Choice::C, _) => Language::C,
        (Choice::Cpp, _) => Language::Cpp,
        (Choice::Python, _) => Language::Python,
    };
    let path = options.file.display().to_string();
    let text =
        read_text(&options.file).map_err(|error| format!("error: cannot read {path}: {error}"))?;
    let compiled = compile_with_includes(&options.file, &text, language, &Disk(options));
    let compiled = compiled.map_err(|error| match error {
        CompileError::Schema(errors) => {
            errors.render_first(&path, SHOWN_ERRORS) + SchemaErrors::SEE_ALSO
        }
        CompileError::Names(errors) => {
            let lines: String = errors.iter().map(|error| format!("{path}:{error}\n")).collect();
            lines + "Nothing was written."
        }
        CompileError::Located(errors) => {
            let shown = errors[..errors.len().min(SHOWN_ERRORS)].join("\n");
            let more = if errors.len() > SHOWN_ERRORS { "There are more errors. " } else { "" };
            format!("{shown}\n{more}Nothing was written.")
        }
        other => format!("error: {path}: {other}"),
    })?;
    compiled.warning.inspect(|warning| output::note(warning));
    Ok(compiled.files)
}

/// The files of `#include`.
struct Disk<'o>(&'o CompileOptions);

impl Files for Disk<'_> {
    fn read(&self, path: &Path) -> io::Result<String> {
        // A pipe or a device might never end.
        let file = fs::metadata(path)?;
        if !file.is_file() || file.len() > MAX_DDL_BYTES as u64 {
            return Err(io::Error::other(format!(
                "not a regular file of at most {MAX_DDL_BYTES} bytes"
            )));
        }
        let text = match UTF_8.decode(&fs::read(path)?) {
            (text, _, false) => text.into_owned(),
            (text, ..) => text.replace('\u{fffd}', NOT_UTF8),
        };
        // A C compiler takes the line ends of old Macs, too.
        Ok(if text.contains('\n') { text } else { text.replace('\r', "\n") })
    }

    fn folders(&self, beside: &Path) -> Vec<PathBuf> {
        [&[beside.to_owned()], &self.0.include_dir[..]].concat()
    }

    fn definitions(&self) -> String {
        self.0.define.join("\n")
    }

    fn identity(&self, path: &Path) -> PathBuf {
        path.canonicalize().unwrap_or_else(|_| path.to_owned())
    }
}

/// The text of a schema file: UTF-8, unless a byte order mark says otherwise.
pub(crate) fn read_text(path: &Path) -> io::Result<String> {
    match UTF_8.decode(&fs::read(path)?) {
        (text, _, false) => Ok(text.into_owned()),
        (text, ..) => {
            let line = 1 + text.lines().take_while(|line| !line.contains('\u{fffd}')).count();
            Err(io::Error::other(format!("line {line} is not valid UTF-8. Save the file as UTF-8")))
        }
    }
}

/// A program is easily named like its database, and must not be replaced.
fn is_handwritten(path: &Path) -> bool {
    fs::read(path).is_ok_and(|old| !old.is_empty() && !File::is_generated(&old))
}

/// An unchanged file keeps its time, so that nothing is compiled again.
fn write(path: &Path, text: &str) -> io::Result<()> {
    if fs::read(path).is_ok_and(|old| old == text.as_bytes()) {
        return Ok(());
    }
    let mut file = NewFile::replacing(path)?;
    file.write_all(text.as_bytes())?;
    file.keep()
}
