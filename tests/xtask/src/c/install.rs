//! Builds `libquorate`, and installs it with its headers and the command.
//!
//! Cargo's archive exports Rust's runtime, ring and SQLite, which a program may have too. So it is
//! first linked into one object that exports only `quorate_*` and the entry point for SQLite, and
//! both libraries are made of that.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::{env, fs, io};

use crate::{process, programs};

const SONAME: &str = "libquorate.so.1";
const EXTENSION: &str = "sqlite3_quorate_init";
const FEATURES: [&str; 2] = ["coordination", "sql"];

#[derive(clap::Args)]
pub(crate) struct Options {
    /// The folder that gets bin, include, lib and share; it can be moved afterwards
    #[arg(long, value_name = "DIR")]
    prefix: PathBuf,
    /// Parts to leave out of the library
    #[arg(long, value_delimiter = ',', value_parser = FEATURES)]
    without: Vec<String>,
    /// Leave out the command `quorate`, which compiles schemas
    #[arg(long)]
    no_command: bool,
    /// Rust's name of another Linux system; the variable CC names its compiler
    #[arg(long, value_name = "TRIPLE")]
    target: Option<String>,
    /// `small` is optimised for size, `release` builds sooner, and `dev` is not optimised
    #[arg(long, default_value = "shipped", value_parser = ["shipped", "small", "release", "dev"])]
    profile: String,
}

impl Options {
    pub(super) fn whole(prefix: &Path, profile: &str) -> Options {
        let (prefix, profile) = (prefix.to_owned(), profile.to_owned());
        Options { prefix, without: Vec::new(), no_command: false, target: None, profile }
    }
}

/// Returns the whole path of the prefix.
pub(super) fn run(options: &Options) -> Result<PathBuf, String> {
    let (prefix, sources) = (&options.prefix, process::root().join("bindings/c"));
    let unwritten = |error| format!("cannot install into {}: {error}", prefix.display());
    // First, so that a folder that is not the user's is refused before the long build.
    for licence in ["LICENSE-APACHE", "LICENSE-MIT"] {
        copy(&process::root().join(licence), &prefix.join("share/doc/quorate"))
            .map_err(unwritten)?;
    }
    let built = build(options)?;
    link(&built)?;
    let lib = prefix.join("lib");
    let install = || {
        copy(&built.join(SONAME), &lib)?;
        copy(&built.join("libquorate.a"), &lib)?;
        std::os::unix::fs::symlink(SONAME, vacated(&lib, "libquorate.so".as_ref())?)?;
        copy(&sources.join("include"), prefix)?;
        for file in fs::read_dir(sources.join("install"))? {
            let file = file?.path();
            let folder = match file.extension().and_then(|it| it.to_str()) {
                Some("pc") => "lib/pkgconfig",
                Some("supp") => "share/quorate",
                _ => "lib/cmake/quorate",
            };
            let text = fs::read_to_string(&file)?.replace("@VERSION@", env!("CARGO_PKG_VERSION"));
            fs::write(vacated(&prefix.join(folder), &file)?, text)?;
        }
        if options.no_command { Ok(()) } else { copy(&built.join("quorate"), &prefix.join("bin")) }
    };
    install().and_then(|()| prefix.canonicalize()).map_err(unwritten)
}

pub(super) fn announce(prefix: &Path) {
    let prefix = prefix.display();
    println!("Installed into {prefix}. For pkg-config and the command:");
    println!("    export PKG_CONFIG_PATH=\"{prefix}/lib/pkgconfig\" PATH=\"{prefix}/bin:$PATH\"");
}

/// Returns the folder of cargo's results.
fn build(options: &Options) -> Result<PathBuf, String> {
    let Options { without, no_command, target, profile, .. } = options;
    let mut cargo = process::cargo(&["build", "--locked", "--package=quorate-c", "--profile"]);
    cargo.arg(profile).args((!no_command).then_some("--package=quorate-cli"));
    if !without.is_empty() {
        let kept = FEATURES.iter().filter(|feature| !without.iter().any(|it| it == *feature));
        cargo
            .arg("--no-default-features")
            .args(kept.map(|it| format!("--features=quorate-c/{it}")));
    }
    if let Some(target) = target {
        let linker = format!("CARGO_TARGET_{}_LINKER", target.to_uppercase().replace('-', "_"));
        cargo.args(["--target", target]).env(linker, compiler().get_program());
    }
    if !programs::are_built() {
        process::run(&mut cargo)?;
    }
    let folder = process::target().join(target.as_deref().unwrap_or_default());
    Ok(folder.join(if profile == "dev" { "debug" } else { profile }))
}

fn compiler() -> Command {
    let given = env::var("CC").unwrap_or_default();
    let mut words = given.split_whitespace();
    let mut command = Command::new(words.next().unwrap_or("cc"));
    command.args(words);
    command
}

fn link(folder: &Path) -> Result<(), String> {
    // The compiler knows the binutils for its target.
    let tool = |name: &str, words: &str| {
        let path = process::output(compiler().arg(format!("-print-prog-name={name}")))?;
        process::output(
            Command::new(path.trim()).args(words.split_whitespace()).current_dir(folder),
        )
    };
    let symbols = tool("readelf", "--syms --wide libquorate_c.a")?;
    let functions =
        symbols.lines().filter(|line| line.contains(" FUNC ") && line.contains(" GLOBAL "));
    let ours: BTreeSet<_> =
        functions.filter_map(|line| Some(line.split_once(" quorate_")?.1)).collect();
    let roots: String = ours.iter().flat_map(|name| [" --undefined=quorate_", name]).collect();
    // Groups are resolved now, or a later link could merge ours with those of other Rust code.
    let partial = "--relocatable --gc-sections --force-group-allocation --strip-debug";
    tool("ld", &format!("{partial} {roots} --undefined={EXTENSION} libquorate_c.a -o quorate.o"))?;
    let kept = format!("--keep-global-symbol=quorate_* --keep-global-symbol={EXTENSION}");
    tool("objcopy", &format!("--wildcard {kept} -R .llvmbc -R .llvmcmd quorate.o"))?;
    tool("ar", "crsD libquorate.a quorate.o")?;
    // `nodelete`, because its threads and its handlers of forks may outlive a `dlclose`.
    let flags = "-Wl,--gc-sections,-Bsymbolic,-z,defs,-z,nodelete,-z,noexecstack,-z,relro,-z,now";
    let mut shared = compiler();
    shared.args(["-shared", "quorate.o", "-o", SONAME, flags, &format!("-Wl,-soname,{SONAME}")]);
    process::run(shared.args(["-pthread", "-ldl", "-lm"]).current_dir(folder))
}

/// Copies a file or a whole folder into a folder.
fn copy(from: &Path, folder: &Path) -> io::Result<()> {
    if !from.is_dir() {
        return fs::copy(from, vacated(folder, from)?).map(drop);
    }
    let inner = folder.join(from.file_name().unwrap_or_default());
    fs::read_dir(from)?.try_for_each(|entry| copy(&entry?.path(), &inner))
}

/// The free place for a file of this name. Writing into an old library would crash its programs.
fn vacated(folder: &Path, file: &Path) -> io::Result<PathBuf> {
    fs::create_dir_all(folder)?;
    let place = folder.join(file.file_name().unwrap_or_default());
    match fs::remove_file(&place) {
        Err(error) if error.kind() != io::ErrorKind::NotFound => Err(error),
        _ => Ok(place),
    }
}
