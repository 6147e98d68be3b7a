//! The preprocessor of `exdb`'s schemas, which is that of `mco.h`.

use std::path::{Path, PathBuf};
use std::{fs, io};

use pyo3::prelude::*;
use quorate::schema::MAX_DDL_BYTES;
use quorate_schema_compile::{Files, NOT_UTF8};

/// The canonical `include_dir`. No file outside of it is read.
struct Below(PathBuf);

impl Files for Below {
    fn read(&self, path: &Path) -> io::Result<String> {
        let path = path.canonicalize()?;
        if !path.starts_with(&self.0) || !path.is_file() {
            return Err(io::Error::new(io::ErrorKind::NotFound, "not a file in include_dir"));
        }
        if path.metadata()?.len() > MAX_DDL_BYTES as u64 {
            return Err(io::ErrorKind::FileTooLarge.into());
        }
        let bytes = fs::read(path)?;
        // UTF-16 would pass for a header that declares nothing.
        if matches!(bytes[..], [0xff, 0xfe, ..] | [0xfe, 0xff, ..]) {
            return Err(io::Error::other("it is not valid UTF-8. Save the file as UTF-8"));
        }
        let mark = |invalid: &[u8]| if invalid.is_empty() { "" } else { NOT_UTF8 };
        let text: String =
            bytes.utf8_chunks().flat_map(|it| [it.valid(), mark(it.invalid())]).collect();
        // As Python reads a text file.
        Ok(text.trim_start_matches('\u{feff}').replace("\r\n", "\n").replace('\r', "\n"))
    }

    fn identity(&self, path: &Path) -> PathBuf {
        path.canonicalize().unwrap_or_else(|_| path.to_owned())
    }

    fn folders(&self, beside: &Path) -> Vec<PathBuf> {
        vec![self.0.clone(), beside.to_owned()]
    }
}

/// The plain text unless the original is to be used, the messages, and the first error's line.
#[pyfunction]
pub(crate) fn preprocess(
    path: PathBuf,
    text: &str,
    is_accepted: bool,
    include_dir: PathBuf,
) -> (Option<String>, Vec<String>, Option<usize>) {
    let made = quorate_schema_compile::preprocess(&path, text, is_accepted, &Below(include_dir));
    (made.text, made.messages, made.error_line)
}
