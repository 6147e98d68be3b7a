//! Restores a file that an extension such as SQLCipher has encrypted. Our SQLite cannot read it.

use std::io::Read;
use std::time::Duration;

use crate::classes::PAGE_BYTES;
use crate::file::MAGIC;
use crate::{Deleted, Error, Files, commit};

/// An encrypted file starts with its random salt, in the place of SQLite's magic text.
const SALT_BYTES: usize = MAGIC.len();

/// Replaces a file that no process has open by a copy of it, byte for byte. `check` is called
/// between the pages, and its error ends the work. Returns the copy's size, and the replaced file.
/// That is kept as a deleted one, since the copy may be damaged.
///
/// # Errors
///
/// [`Error::Invalid`] unless the copy has the file's salt, and as [`Deleted::delete`].
pub fn restore_encrypted(
    files: &Files,
    name: &str,
    copy: &mut dyn Read,
    timeout: Duration,
    check: &dyn Fn() -> Result<(), String>,
) -> Result<(u64, Option<Deleted>), Error> {
    let mut salt = [0; SALT_BYTES];
    let mut draft = files
        .write_locked(name, timeout, |file| file.read(0, &mut salt).map(|_| Deleted::of(file)))?;
    // It is stored as a deleted file, which no program sees. The replaced one gets a later time.
    draft.unix_ms -= 1;
    let bytes = files.write_locked_or_new(&draft.stored_name(), timeout, |file| {
        let mut bytes = 0;
        loop {
            let mut page = Vec::with_capacity(PAGE_BYTES);
            let read = copy.take(PAGE_BYTES as u64).read_to_end(&mut page);
            read.map_err(|error| error.to_string()).and(check()).map_err(Error::Other)?;
            if bytes == 0 && (salt == MAGIC || !page.starts_with(&salt)) {
                return Err(Error::Invalid(format!("it is not a copy of {name:?}")));
            } else if page.is_empty() {
                break;
            }
            file.write(bytes, &page)?;
            bytes += page.len() as u64;
        }
        file.truncate(bytes)?;
        commit::commit(&mut [file]).map(|()| bytes)
    })?;
    let replaced = draft.restore(files, true, timeout).inspect_err(|error| {
        if *error != Error::InDoubt {
            let _ = draft.free(files, timeout); // or a later deletion does
        }
    })?;
    Ok((bytes, replaced))
}
