//! Small files beside the log that can be told from their copies.
//!
//! ```text
//!   place 16 | crc32c of the content 4 | content
//! ```
//!
//! The *place* is the file system's identity of the file itself. So a copy of the file, wherever it
//! is put, holds the place of another file.

use std::io;

use quorate_log::Disk;
use quorate_schema::bytes::{Malformed, Reader, Writer};

/// A file that is intact.
pub struct Found {
    /// What the file holds.
    pub content: Vec<u8>,
    /// The file is a copy of the one that was written.
    pub is_copy: bool,
}

/// Reads a file, which may be damaged; `None` if there is none.
pub fn read(disk: &dyn Disk, name: &str) -> io::Result<Option<Result<Found, Malformed>>> {
    let file = match disk.open(name) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
        file => file?,
    };
    let mut bytes = vec![0; usize::try_from(file.bytes()?).unwrap_or(usize::MAX)];
    file.read(0, &mut bytes)?;
    Ok(Some(match decode(Reader::new(&bytes)) {
        Ok((place, content)) => Ok(Found { content, is_copy: !file.is_at(place)? }),
        Err(error) => Err(error),
    }))
}

/// Replaces a file. After an error the file has its old or its new content.
pub fn write(disk: &dyn Disk, name: &str, content: &[u8]) -> io::Result<()> {
    let mut writer = Writer::new();
    writer.u128(0); // the place, which is not known yet
    writer.u32(crc32c::crc32c(content));
    writer.raw(content);
    let bytes = writer.finish();
    let mut file = disk.create(name, &bytes, bytes.len() as u64)?;
    let place = file.place()?; // 0 stays there if the process is killed before the next line
    file.write(0, &place.to_le_bytes())?;
    file.sync()
}

fn decode(mut reader: Reader<'_>) -> Result<(u128, Vec<u8>), Malformed> {
    let (place, checksum) = (reader.u128()?, reader.u32()?);
    let content = reader.raw(reader.remaining())?;
    if checksum != crc32c::crc32c(content) {
        return Err(reader.malformed("damaged"));
    }
    Ok((place, content.to_vec()))
}
