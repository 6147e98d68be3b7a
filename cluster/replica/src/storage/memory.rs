//! The file beside a node's log that holds the node's memory of the other nodes and
//! of itself (see [`Trust`](crate::replica::Trust)).
//!
//! ```text
//!   place 16 | crc32c of the rest 4 | version 1 | incarnation 16 | suspect 1 | count 4 |
//!     per node: node 4, incarnation 16, run 4, tag 4, held 8, came back with less 1
//!   if the log was cut: term 8 | index 8
//! ```
//!
//! *Suspect* is 0, 1, or 2 if the log was only cut. Term and index are the end of the newest
//! log that the node may have had. Earlier releases did not store them.
//!
//! Each process writes the file anew, and its *place* reveals a copy (see `placed`).
//!
//! A file that cannot be read may have said that the node is suspect, or may be a copy. So the
//! node is suspect then.

use std::io;

use quorate_consensus::{EntryIndex, Incarnation, NodeId, Term};
use quorate_log::Disk;
use quorate_schema::bytes::{Malformed, Reader, Writer};

use super::placed;
use crate::logging::warn;
use crate::replica::{Memory, Seen};

const NAME: &str = "seen";

const VERSION: u8 = 1;

const CUT: u8 = 2;

/// The size of one node's record, bytes.
const SEEN_BYTES: usize = 4 + 16 + 4 + 4 + 8 + 1;

/// The memory of this incarnation. It is suspect if the file says so, is a copy, or cannot
/// be decoded.
///
/// # Errors
///
/// Those of the file system.
pub(super) fn read(disk: &dyn Disk, incarnation: u128) -> io::Result<Memory> {
    let Some(found) = placed::read(disk, NAME)? else { return Ok(Memory::default()) };
    let decoded = found.and_then(|found| Ok((found.is_copy, decode(&found.content)?)));
    let (is_copy, mut memory) = match decoded {
        Ok(decoded) => decoded,
        Err(error) => {
            warn!(
                %error,
                "cannot read this node's record of its peers' log positions, so this node is \
                 suspected of data loss"
            );
            let incarnation = Incarnation(incarnation);
            return Ok(Memory { incarnation, is_suspect: true, ..Memory::default() });
        }
    };
    memory.is_suspect |= is_copy;
    if memory.incarnation.0 != incarnation {
        memory.end_doubts();
    }
    Ok(memory)
}

/// Stores the memory.
///
/// # Errors
///
/// Errors of the file system; the previous memory is then still stored.
pub(super) fn write(disk: &dyn Disk, memory: &Memory) -> io::Result<()> {
    placed::write(disk, NAME, &encode(memory))
}

fn encode(memory: &Memory) -> Vec<u8> {
    let mut writer = Writer::new();
    writer.u8(VERSION);
    writer.u128(memory.incarnation.0);
    let cut_from = memory.cut_from.filter(|_| !memory.is_suspect);
    writer.u8(if cut_from.is_some() { CUT } else { u8::from(memory.is_suspect) });
    writer.u32(memory.seen.len() as u32);
    for (node, seen) in &memory.seen {
        writer.u32(node.0);
        writer.u128(seen.incarnation.0);
        writer.u32(seen.run);
        writer.u32(seen.tag);
        writer.u64(seen.held.0);
        writer.u8(u8::from(seen.is_older));
    }
    if let Some((term, index)) = cut_from {
        writer.u64(term.0);
        writer.u64(index.0);
    }
    writer.finish()
}

fn decode(bytes: &[u8]) -> Result<Memory, Malformed> {
    let mut reader = Reader::new(bytes);
    if reader.u8()? != VERSION {
        return Err(reader.malformed("written by a newer release"));
    }
    let incarnation = Incarnation(reader.u128()?);
    let doubt = reader.u8()?;
    let is_suspect = doubt != 0 && doubt != CUT;
    let mut memory = Memory { incarnation, is_suspect, ..Memory::default() };
    for _ in 0..reader.count(SEEN_BYTES)? {
        let node = NodeId(reader.u32()?);
        let seen = Seen {
            incarnation: Incarnation(reader.u128()?),
            run: reader.u32()?,
            tag: reader.u32()?,
            held: EntryIndex(reader.u64()?),
            is_older: reader.u8()? != 0,
        };
        memory.seen.insert(node, seen);
    }
    if doubt == CUT {
        memory.cut_from = Some(match reader.remaining() {
            0 => (Term(u64::MAX), EntryIndex::UNKNOWN),
            _ => (Term(reader.u64()?), EntryIndex(reader.u64()?)),
        });
    }
    reader.finish()?;
    Ok(memory)
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use std::fs;

    use quorate_log::Folder;

    use super::*;

    #[test]
    fn the_memory_is_read_back_and_a_copied_file_is_detected() {
        let place = tempfile::tempdir().unwrap();
        let (here, there) = (place.path().join("here"), place.path().join("there"));
        let seen = |run| Seen {
            incarnation: Incarnation(u128::from(run) << 77),
            run,
            tag: 9,
            held: EntryIndex(1 << 50),
            is_older: run == 3,
        };
        let seen = [(NodeId(0), seen(3)), (NodeId(31), seen(4))].into();
        let memory = Memory { incarnation: Incarnation(5), seen, ..Memory::default() };
        let folder = Folder::open(&here).unwrap();
        assert_eq!(read(&folder, 5).unwrap(), Memory::default());
        write(&folder, &memory).unwrap();
        assert_eq!(read(&folder, 5).unwrap(), memory);

        drop(Folder::open(&there).unwrap());
        fs::copy(here.join(NAME), there.join(NAME)).unwrap();
        let copy = Folder::open(&there).unwrap();
        let doubted = Memory { is_suspect: true, ..memory.clone() };
        assert_eq!(read(&copy, 5).unwrap(), doubted);
        assert_eq!(read(&copy, 6).unwrap(), memory, "of another incarnation");
        // The next write records the copy's own place, and the node's memory at that time.
        write(&copy, &doubted).unwrap();
        assert_eq!(read(&copy, 5).unwrap(), doubted);
        write(&copy, &memory).unwrap();
        assert_eq!(read(&copy, 5).unwrap(), memory);

        drop((folder, copy));
        let moved = place.path().join("moved");
        fs::rename(here, &moved).unwrap();
        assert_eq!(read(&Folder::open(moved).unwrap(), 5).unwrap(), memory);
    }

    #[test]
    fn a_cut_that_an_earlier_release_noted_has_an_unknown_extent() {
        let memory = Memory { cut_from: Some((Term(3), EntryIndex(9))), ..Memory::default() };
        let bytes = encode(&memory);
        assert_eq!(decode(&bytes), Ok(memory));
        let earlier = decode(&bytes[..bytes.len() - 16]).unwrap();
        assert_eq!(earlier.cut_from, Some((Term(u64::MAX), EntryIndex::UNKNOWN)));
    }

    #[test]
    fn any_damage_makes_the_node_suspect() {
        let place = tempfile::tempdir().unwrap();
        let (folder, path) = (Folder::open(place.path()).unwrap(), place.path().join(NAME));
        write(&folder, &Memory { incarnation: Incarnation(5), ..Memory::default() }).unwrap();
        assert!(!read(&folder, 5).unwrap().is_suspect);
        let whole = fs::read(&path).unwrap();
        for at in 0..whole.len() {
            fs::write(&path, &whole[..at]).unwrap();
            assert!(read(&folder, 5).unwrap().is_suspect, "cut to {at} bytes");
        }
        // The first 16 bytes are the place; file systems differ in how much of it they check.
        for at in 16..whole.len() {
            let mut damaged = whole.clone();
            damaged[at] ^= 1;
            fs::write(&path, damaged).unwrap();
            assert!(read(&folder, 5).unwrap().is_suspect, "a bit of byte {at}");
        }
    }
}
