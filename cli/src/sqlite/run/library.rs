//! Finds Quorate's library, and puts the files that a program loads into the user's cache.
//!
//! The Python package has no `libquorate`, but its module holds the same VFS. So a copy of that
//! module serves, which `elf` makes loadable without Python.

use std::ffi::OsString;
use std::fs::{self, DirBuilder};
use std::io::{self, Write as _};
use std::os::unix::fs::{DirBuilderExt as _, MetadataExt as _, PermissionsExt as _};
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::SystemTime;
use std::{env, path};

use nix::sys::statvfs::{FsFlags, statvfs};
use nix::unistd::geteuid;
use quorate_sqlite::Folder;

use super::{elf, failed};
use crate::failure::Failure;
use crate::output;

const PRELOAD: &[u8] = include_bytes!(concat!(env!("OUT_DIR"), "/preload.so"));
const FOR_NODE: &[u8] = include_bytes!("node.js");

const SONAME: &str = "libquorate.so.1";

/// SQLite derives the name of an extension's entry point from its file's.
pub(super) const PRELOAD_NAME: &str = "quorate-run.so";
const MODULE_NAME: &str = "quorate.so";

/// The files that a program loads.
pub(super) struct Preload {
    extension: PathBuf,
    for_node: PathBuf,
    library: PathBuf,
}

impl Preload {
    pub(super) fn install() -> Result<Preload, Failure> {
        let found = find()?;
        let cache = cache()?;
        let (extension, for_node) = (cache.join(PRELOAD_NAME), cache.join("node.cjs"));
        for (path, bytes) in [(&extension, PRELOAD), (&for_node, FOR_NODE)] {
            if !fs::read(path).is_ok_and(|there| there == bytes) {
                replace(path, bytes, SystemTime::now()).map_err(|error| failed(path, &error))?;
            }
        }
        let library = match found {
            Found::Library(library) if is_reachable(&library) => library,
            Found::Library(library) => {
                let copy = cache.join(SONAME);
                copy_library(&library, &copy, |_| Some(())).map_err(|it| failed(&copy, &it))?;
                copy
            }
            Found::Module(module) => copy_module(&module, &cache)?,
        };
        Ok(Preload { extension, for_node, library })
    }

    /// Gives the program its arguments, and makes it load the files.
    pub(super) fn apply(&self, program: &mut Command, arguments: &[OsString]) {
        // Without a script, Node's permission model refuses the file that it is told to load.
        let is_node = Path::new(program.get_program()).ends_with("node");
        let mut options = arguments.iter().take_while(|it| it.as_encoded_bytes().starts_with(b"-"));
        if is_node && options.any(|it| it == "--permission") {
            program.arg(format!("--allow-fs-read={}", self.for_node.display()));
        }
        program.args(arguments);
        let extended = |variable: &str, option: &str, path: &Path| {
            let mut value = env::var_os(variable).unwrap_or_default();
            if !value.is_empty() {
                value.push(" ");
            }
            value.push(option);
            value.push(path);
            value
        };
        program.env("LD_PRELOAD", extended("LD_PRELOAD", "", &self.extension));
        program.env("NODE_OPTIONS", extended("NODE_OPTIONS", "--require ", &self.for_node));
        program.env(Folder::variable("extension"), &self.extension);
        program.env(Folder::variable("library"), &self.library);
    }
}

/// Runs `quorate sqlite extension`.
pub(in crate::sqlite) fn print_extension() -> Result<(), Failure> {
    let path = match find()? {
        Found::Library(library) => library,
        Found::Module(module) => copy_module(&module, &cache()?)?,
    };
    output::line(&path.to_string_lossy());
    Ok(())
}

enum Found {
    Library(PathBuf),
    /// The Python package's.
    Module(PathBuf),
}

fn find() -> Result<Found, Failure> {
    if let Some(named) = env::var_os("QUORATE_LIBRARY").filter(|it| !it.is_empty()) {
        let library = path::absolute(&named).ok().filter(|path| path.is_file());
        let missing =
            || Failure::new(format!("QUORATE_LIBRARY is not the path of a file: {named:?}"));
        return library.map(Found::Library).ok_or_else(missing);
    }
    let command = env::current_exe().unwrap_or_default();
    if let Some(module) = own_file().filter(|file| *file != command && file.is_file()) {
        return Ok(Found::Module(module));
    }
    let folders = [command.with_file_name("../lib"), "/usr/local/lib".into(), "/usr/lib".into()];
    let library = folders.iter().find_map(|folder| folder.join(SONAME).canonicalize().ok());
    library.map(Found::Library).ok_or_else(|| {
        Failure::new(format!(
            "{SONAME} is not in ../lib (relative to this command), /usr/local/lib or /usr/lib. \
             Install Quorate's C library and set QUORATE_LIBRARY to its path, or use the Python \
             package's `quorate` command"
        ))
    })
}

/// The file from which this code was loaded.
fn own_file() -> Option<PathBuf> {
    let address = (own_file as *const ()).addr();
    let maps = fs::read("/proc/self/maps").ok()?;
    String::from_utf8_lossy(&maps).lines().find_map(|line| {
        let (start, end) = line.split(' ').next()?.split_once('-')?;
        let [start, end] = [start, end].map(|it| usize::from_str_radix(it, 16).ok());
        let path = &line[line.find('/')?..];
        (start?..end?).contains(&address).then(|| path.into())
    })
}

/// A folder from which programs can load code, and which no other user can change.
fn cache() -> Result<PathBuf, Failure> {
    let variable = |name| env::var_os(name).map(PathBuf::from).filter(|it| it.is_absolute());
    let own = variable("XDG_CACHE_HOME").or_else(|| Some(variable("HOME")?.join(".cache")));
    // Machines with different processors may share a home.
    let name = format!("quorate-{}-{}-{}", env!("CARGO_PKG_VERSION"), env::consts::ARCH, geteuid());
    let is_fit = |folder: &PathBuf| {
        // The variables that name the files have no way to quote these.
        let is_nameable = folder.to_str().is_some_and(|it| !it.contains([' ', ':', '"', '$']));
        let is_own = |it: fs::Metadata| it.uid() == geteuid().as_raw() && it.mode() & 0o22 == 0;
        let unfit = FsFlags::ST_NOEXEC | FsFlags::ST_RDONLY;
        // The owner of a folder above could swap this one, as when `sudo -E` keeps a user's HOME.
        let is_foreign = |path: &Path| {
            path.metadata().is_ok_and(|it| ![0, geteuid().as_raw()].contains(&it.uid()))
        };
        is_nameable
            && !folder.ancestors().any(|path| path.parent().is_some() && is_foreign(path))
            && DirBuilder::new().recursive(true).mode(0o755).create(folder).is_ok()
            && folder.symlink_metadata().is_ok_and(is_own)
            && statvfs(folder).is_ok_and(|it| !it.flags().intersects(unfit))
    };
    let is_public = |folder: &PathBuf| {
        // The mode is set despite the umask.
        let open_up = || fs::set_permissions(folder, fs::Permissions::from_mode(0o755));
        is_reachable(&folder.with_file_name(""))
            && is_fit(folder)
            && open_up().is_ok()
            && is_reachable(folder)
    };
    let places = |more: Option<&str>| {
        own.clone()
            .into_iter()
            .chain(more.map(PathBuf::from))
            .chain([env::temp_dir()])
            .map(|it| it.join(&name))
    };
    let for_root = geteuid().is_root().then(|| places(Some("/var/cache")).find(is_public));
    for_root.flatten().or_else(|| places(None).find(is_fit)).ok_or_else(|| {
        Failure::new(
            "no usable cache directory for the files to load. Set XDG_CACHE_HOME to a directory \
             that you own, without spaces in its path, on a file system without noexec",
        )
    })
}

/// False if a program that gives up root's rights would lose the path.
fn is_reachable(path: &Path) -> bool {
    let is_closed = |it: fs::Metadata| it.mode() & if it.is_dir() { 0o1 } else { 0o4 } == 0;
    !geteuid().is_root() || !path.ancestors().any(|part| part.metadata().is_ok_and(is_closed))
}

fn copy_module(module: &Path, cache: &Path) -> Result<PathBuf, Failure> {
    let copy = cache.join(MODULE_NAME);
    copy_library(module, &copy, elf::make_python_optional).map_err(|it| failed(&copy, &it))?;
    Ok(copy)
}

fn copy_library(library: &Path, copy: &Path, adapt: fn(&mut [u8]) -> Option<()>) -> io::Result<()> {
    let stamp = |path: &Path| path.metadata().and_then(|it| Ok((it.len(), it.modified()?)));
    let wanted = stamp(library)?;
    if stamp(copy).is_ok_and(|there| there == wanted) {
        return Ok(());
    }
    let mut bytes = fs::read(library)?;
    adapt(&mut bytes).ok_or(io::ErrorKind::InvalidData)?;
    replace(copy, &bytes, wanted.1)
}

/// Writing into a library would crash the programs that have it loaded.
fn replace(path: &Path, bytes: &[u8], modified: SystemTime) -> io::Result<()> {
    let mut draft = tempfile::NamedTempFile::new_in(path.with_file_name(""))?;
    draft.write_all(bytes)?;
    draft.as_file().set_permissions(fs::Permissions::from_mode(0o644))?;
    draft.as_file().set_modified(modified)?;
    draft.as_file().sync_all()?;
    Ok(draft.persist(path).map(drop)?)
}
