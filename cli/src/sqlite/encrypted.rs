//! The import of a file that an extension such as SQLCipher has encrypted. Nothing can be checked
//! without its key, so it may only replace the file of which it is a copy.

use std::fs::File;

use quorate_sqlite::{Error, Files, restore_encrypted};

use super::options::Import;
use super::{check, plain};
use crate::failure::Failure;
use crate::{interrupt, output};

/// None if this is not such an import.
pub(super) fn import(options: &Import, name: &str) -> Option<Result<(), Failure>> {
    let Import { file, source, replace, .. } = options;
    let length = file.metadata().ok().filter(|it| *replace && it.is_file())?.len();
    let (_, start) = plain::start_of(file).ok()?;
    if !check::looks_encrypted(&start, length) {
        return None;
    }
    let opened = match super::open_to_change(source) {
        Ok(opened) => opened,
        Err(failure) => return Some(Err(failure)),
    };
    let (files, timeout) = (Files::of(&opened.database), source.node.timeout());
    let mut copy = File::open(file).ok()?;
    let restored = restore_encrypted(&files, name, &mut copy, timeout, &interrupt::check);
    let (bytes, replaced) = match restored {
        Ok(restored) => restored,
        Err(Error::Invalid(_) | Error::Missing(_)) => return None,
        Err(error) => return Some(Err(error.into())),
    };
    output::note("warning: the file is encrypted, so it was not checked for damage");
    if let Some(replaced) = replaced {
        output::note(&format!("the file that it replaced can be restored as {replaced}"));
    }
    output::line(&format!("imported {} as the SQLite file {name} ({bytes} bytes)", file.display()));
    Some(Ok(()))
}
