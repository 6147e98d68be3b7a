//! `quorate sqlite run`: runs a program whose SQLite databases in one folder are replicated.
//!
//! ```text
//!   the command    checks the folder, starts the companion, and becomes the program by exec
//!   preload/       in the program and its children: loads the library, and watches file operations
//!   the library    SQLite's VFS there; paths outside of the folder go to the system's
//!   the companion  guards the folder, and does those file operations, until the program ends
//! ```
//!
//! Since the command becomes the program, signals and the exit status need no forwarding.

mod bypasses;
mod catalog;
mod companion;
mod copying;
mod elf;
mod launch;
mod library;
mod moving;
mod placeholders;
mod processes;
mod service;
mod uploads;

use std::collections::BTreeSet;
use std::ffi::OsString;
use std::io::{self, ErrorKind};
use std::os::fd::OwnedFd;
use std::os::unix::process::CommandExt as _;
use std::path::{self, Path, PathBuf};
use std::process::{self, Command};
use std::{env, fs};

use nix::unistd::geteuid;
use quorate_sqlite::Folder;

use super::options::{Run, Target};
use crate::failure::Failure;
use crate::{output, source};
use bypasses::Watch;
use catalog::Catalog;
use library::Preload;
use placeholders::Survey;
use service::Door;
use uploads::Uploads;

pub(super) use companion::accompany;
pub(super) use library::print_extension;

/// The exit statuses of `env`, which a program seldom has itself.
const FAILED: u8 = 125;
const CANNOT_RUN: u8 = 126;
const NOT_FOUND: u8 = 127;

/// Returns only if the program was not started. `again` starts the command in another process.
pub(super) fn run(options: &Run, again: &[OsString]) -> u8 {
    if options.target.attach.is_none() && options.target.node.named().is_none() {
        return source::unnamed("--attach NAME or --node ADDR");
    }
    let error = match prepare(options, again) {
        Ok(mut program) => program.exec(),
        Err(failure) => {
            output::note(&format!("error: the program was not started: {}", failure.message));
            return FAILED;
        }
    };
    output::note(&format!("error: cannot run {:?}: {error}", options.command[0]));
    if error.kind() == ErrorKind::NotFound { NOT_FOUND } else { CANNOT_RUN }
}

fn prepare(options: &Run, again: &[OsString]) -> Result<Command, Failure> {
    let Run { target, command, .. } = options;
    if env::var_os(Folder::variable("folder")).is_some() {
        return Err(Failure::new(
            "`quorate sqlite run` cannot be nested. Use one --folder that contains all the \
             databases",
        ));
    }
    elf::expect_preloadable(&command[0])?;
    let preload = Preload::install()?;
    let catalog = Catalog::new(target, false);
    // A database that cannot be reached leaves no new folder behind.
    catalog.connect()?;
    create_folder(&target.folder)?;
    let folder = folder_of(target)?;
    let survey = Survey::of(&folder, &Uploads::default());
    let names = catalog.names()?;
    drop(catalog);
    survey.retire_imported(&folder, &names)?;
    survey.update(&folder, &names, &[]).into_iter().for_each(|line| output::note(&line));

    let unstarted = |error| Failure::new(format!("cannot start the companion process: {error}"));
    let Door { listener, name, token } = Door::open().map_err(unstarted)?;
    let mut companion = companion::command(target, &folder, again);
    let mut program = Command::new(&command[0]);
    for command in [&mut companion, &mut program] {
        command.env(Folder::variable("socket"), &name).env(Folder::variable("token"), &token);
        pass_settings(options, &folder, command);
    }
    pass_credentials(target, &mut program, |path| path);
    pass_credentials(target, &mut companion, outside_of_this_process);
    let [inotify, watched] = watch(&folder, &names).map_err(unstarted)?;
    launch::start(&companion, [listener.into(), inotify, watched]).map_err(unstarted)?;
    preload.apply(&mut program, &command[1..]);
    Ok(program)
}

/// Starts watching the placeholders now, since a short program ends before the companion is ready.
fn watch(folder: &Folder, names: &BTreeSet<String>) -> io::Result<[OwnedFd; 2]> {
    let placeholders: Vec<_> = names.iter().filter_map(|name| folder.path_of(name)).collect();
    let begin = || {
        let mut watch = Watch::new()?;
        let _ = watch.follow(folder, &placeholders); // the companion tries again, and warns
        watch.hand_over()
    };
    begin().or_else(|error| {
        output::note(&bypasses::unwatched(&error));
        let nothing = || fs::File::open("/dev/null").map(OwnedFd::from);
        Ok([nothing()?, nothing()?])
    })
}

fn pass_settings(options: &Run, folder: &Folder, command: &mut Command) {
    let (target, flag) = (&options.target, |is_set: bool| is_set.then(|| "1".to_owned()));
    command.env(Folder::variable("folder"), &folder.path);
    for (name, value) in [
        ("options", Some(folder.options.clone())),
        ("attach", target.attach.clone()),
        ("node", target.node.named().filter(|_| target.attach.is_none())),
        ("timeout", Some(target.node.timeout().as_secs().to_string())),
        ("user", Some(geteuid().to_string())),
        ("freshness", options.freshness.clone()),
        ("max_age", options.max_age.map(|seconds| seconds.to_string())),
        ("strict", flag(options.strict)),
        ("allow_delete", flag(options.allow_delete)),
        ("keep_no_copies", flag(options.keep_no_copies)),
    ] {
        match value {
            Some(value) => command.env(Folder::variable(name), value),
            None => command.env_remove(Folder::variable(name)),
        };
    }
}

/// A new folder is mentioned, since after a typing error the program's databases would be plain.
fn create_folder(path: &Path) -> Result<(), Failure> {
    if path.is_dir() {
        return Ok(());
    }
    if path.exists() {
        return Err(Failure::new(format!(
            "--folder {} is a file. Pass the directory that contains the databases",
            path.display()
        )));
    }
    fs::create_dir_all(path).map_err(|error| failed(path, &error))?;
    output::note(&format!(
        "note: created the directory {}. Only the databases in it are replicated",
        path.display()
    ));
    Ok(())
}

fn folder_of(target: &Target) -> Result<Folder, Failure> {
    let path = target.folder.canonicalize().map_err(|error| failed(&target.folder, &error))?;
    if path.parent().is_none() {
        return Err(Failure::new(
            "--folder / would replicate every database on this machine. Pass a subdirectory",
        ));
    }
    let mut words = place_of(target).to_vec();
    for (flag, file) in target.node.credential_files().filter(|(_, file)| file.exists()) {
        words.extend([format!("--{flag}"), file.display().to_string()]);
    }
    let words: Vec<String> = words.iter().map(|word| Folder::quoted(word)).collect();
    Ok(Folder { path, options: words.join(" ") })
}

/// The option that names the database, and its value.
fn place_of(target: &Target) -> [String; 2] {
    match &target.attach {
        Some(name) => ["--attach".into(), name.clone()],
        None => ["--node".into(), target.node.named().unwrap_or_default()],
    }
}

/// The paths become absolute, since the program may change its directory.
fn pass_credentials(target: &Target, command: &mut Command, adapt: fn(PathBuf) -> PathBuf) {
    for (flag, file) in target.node.credential_files() {
        // The variable of the key may hold the key itself.
        let absolute = path::absolute(file).ok().filter(|_| file.exists()).map(adapt);
        let variable = format!("QUORATE_{}", flag.to_uppercase().replace('-', "_"));
        command.env(variable, absolute.as_deref().unwrap_or(file));
    }
}

/// The companion inherits no descriptor, so a path such as `/dev/fd/5` means nothing there.
fn outside_of_this_process(path: PathBuf) -> PathBuf {
    let number = path.strip_prefix("/dev/fd").or_else(|_| path.strip_prefix("/proc/self/fd"));
    let Ok(number) = number else { return path };
    let link = Path::new("/proc").join(process::id().to_string()).join("fd").join(number);
    link.canonicalize().unwrap_or(link)
}

fn failed(path: &Path, error: &io::Error) -> Failure {
    Failure::new(format!("{}: {error}", path.display()))
}
