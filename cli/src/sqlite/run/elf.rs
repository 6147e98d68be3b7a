//! The little that `quorate sqlite run` has to know of ELF files, for 64 bits and little-endian.

use std::env;
use std::ffi::OsStr;
use std::fs::File;
use std::io::Read as _;
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};

use nix::unistd::{getgid, getuid};

use crate::failure::Failure;

const MAGIC: &[u8] = b"\x7fELF";
const CLASS_64: u8 = 2;
const PT_INTERP: usize = 3;
const SHT_DYNSYM: usize = 11;
const SYMBOL_BYTES: usize = 24;
const STB_WEAK: u8 = 2;

/// The program headers follow the file's header.
const HEADERS_BYTES: u64 = 1 << 16;

/// Refuses a program that would ignore the preloaded library, and so all guards. One that cannot be
/// found or read is left to `exec`.
pub(super) fn expect_preloadable(program: &OsStr) -> Result<(), Failure> {
    let Some(why) = find(program).and_then(|path| hindrance(&path)) else { return Ok(()) };
    Err(Failure::new(format!(
        "{program:?} {why}, so its SQLite databases cannot be replicated. Use a build with the \
         shared libsqlite3, or start it without this command. If it is only a launcher, have it \
         start `quorate sqlite run`"
    )))
}

fn find(program: &OsStr) -> Option<PathBuf> {
    if program.as_encoded_bytes().contains(&b'/') {
        return Some(program.into());
    }
    let can_run =
        |path: &PathBuf| path.metadata().is_ok_and(|it| it.is_file() && it.mode() & 0o111 != 0);
    env::split_paths(&env::var_os("PATH")?).map(|folder| folder.join(program)).find(can_run)
}

fn hindrance(path: &Path) -> Option<&'static str> {
    let found = path.metadata().ok().filter(|it| it.is_file())?;
    let changes_user = found.mode() & 0o4000 != 0 && found.uid() != getuid().as_raw();
    let changes_group = found.mode() & 0o2000 != 0 && found.gid() != getgid().as_raw();
    if changes_user || changes_group {
        return Some("runs as another user or group");
    }
    let mut bytes = Vec::new();
    File::open(path).ok()?.take(HEADERS_BYTES).read_to_end(&mut bytes).ok()?;
    if *bytes.strip_prefix(MAGIC)?.first()? != CLASS_64 {
        return Some("is a 32-bit executable");
    }
    let headers = table(&bytes, 0x20, 0x36)?;
    let is_dynamic = headers.iter().any(|header| number(header, 0, 4) == Some(PT_INTERP));
    (!is_dynamic).then_some("is statically linked")
}

/// Lets a module be loaded where the functions of Python are missing, by marking them as weak.
pub(super) fn make_python_optional(module: &mut [u8]) -> Option<()> {
    let sections = table(module, 0x28, 0x3A)?;
    let symbols = sections.iter().find(|section| number(section, 4, 4) == Some(SHT_DYNSYM))?;
    let names = number(sections.get(number(symbols, 0x28, 4)?)?, 0x18, 8)?;
    let start = number(symbols, 0x18, 8)?;
    let end = start.checked_add(number(symbols, 0x20, 8)?)?;
    for at in (start..end).step_by(SYMBOL_BYTES) {
        let name = module.get(names.checked_add(number(module, at, 4)?)?..)?;
        let is_undefined = number(module, at + 6, 2)? == 0;
        if is_undefined && (name.starts_with(b"Py") || name.starts_with(b"_Py")) {
            module[at + 4] = (STB_WEAK << 4) | (module[at + 4] & 0xF);
        }
    }
    Some(())
}

/// The entries of a table. The file's header has its offset at one place, and at another the size
/// of an entry and their number.
fn table(file: &[u8], offset_at: usize, size_at: usize) -> Option<Vec<&[u8]>> {
    let size = number(file, size_at, 2).filter(|size| *size > 0)?;
    let count = number(file, size_at + 2, 2)?;
    let all = file.get(number(file, offset_at, 8)?..)?.get(..size * count)?;
    Some(all.chunks(size).collect())
}

fn number(bytes: &[u8], at: usize, length: usize) -> Option<usize> {
    let bytes = bytes.get(at..)?.get(..length)?;
    Some(bytes.iter().rev().fold(0, |sum, byte| sum << 8 | usize::from(*byte)))
}
