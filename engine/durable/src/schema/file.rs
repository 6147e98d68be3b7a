//! The bytes of the schema file: its text, which an encrypted folder has sealed behind one line.

use std::io;
use std::sync::Arc;

use quorate_log::{Disk, Seal};

use super::{MAX_BYTES, NAME};

const SEALED: &[u8] = b"// Encrypted.\n";

/// The text; `None` without a file, or without its key. It is empty if the seal is broken or
/// missing, so such a file counts as damaged.
pub(crate) fn read(disk: &dyn Disk) -> io::Result<Option<Vec<u8>>> {
    let file = match disk.open(NAME) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
        file => file?,
    };
    let mut bytes = vec![0; file.bytes()?.min(MAX_BYTES) as usize];
    file.read(0, &mut bytes)?;
    Ok(match disk.seal() {
        Seal::Plain => Some(bytes),
        Seal::Blind => None,
        seal @ Seal::Keyed(_) => Some(opened(&bytes, seal).unwrap_or_default()),
    })
}

fn opened(bytes: &[u8], seal: &Seal) -> Option<Vec<u8>> {
    let mut text = bytes.strip_prefix(SEALED)?.to_vec();
    seal.key()?.sealer().open(NAME.as_bytes(), &mut text).map(|()| text)
}

/// Replaces the file, in one step.
pub(super) fn write(disk: &dyn Disk, mut bytes: Vec<u8>) -> io::Result<()> {
    if let Some(key) = disk.seal().key() {
        bytes = [SEALED, &bytes].concat();
        key.sealer().seal(NAME.as_bytes(), &mut bytes, SEALED.len())?;
    }
    disk.create(NAME, &bytes, bytes.len() as u64).map(drop)
}

/// Gives the file the seal `new`, whether it has `old` or none. `disk` has no seal.
pub(crate) fn convert(disk: &Arc<dyn Disk>, old: &Seal, new: &Seal) -> io::Result<()> {
    let Some(bytes) = read(&**disk)? else { return Ok(()) };
    write(&*new.over(Arc::clone(disk)), opened(&bytes, old).unwrap_or(bytes))
}
