//! The SQLite drivers of Java, Node.js, Go and Ruby under the tests of `tests/drivers`.
//!
//! Languages and drivers are installed into `target/drivers`, which `tests/drivers/languages.py`
//! reads. One that cannot be installed is no error here: its tests skip themselves.

use std::fs;
use std::path::Path;
use std::process::Command;

use crate::suite::Suite;
use crate::{process, python, tools};

/// Packages of conda-forge. Go's other package would bring a C compiler of its own.
const LANGUAGES: &[&str] = &["go-nocgo=1.26", "openjdk=25", "ruby=4.0"];

/// The folder of each step, and the script that fills it.
const DRIVERS: [(&str, &[&str]); 3] = [
    ("debian", &[tools::UNSTABLE_SOURCES, FROM_DEBIAN]),
    ("better-sqlite3-13", &["npm install --prefix . --ignore-scripts better-sqlite3@13"]),
    ("better-sqlite3-12", &[BETTER_SQLITE3_12]),
];

/// The drivers of a stable Debian are years old. Ruby's is compiled, since Debian's build fits
/// only Debian's Ruby.
const FROM_DEBIAN: &str = r#"
echo "deb-src $mirror unstable main" >>sources.list
$apt update
$apt download libxerial-sqlite-jdbc-java libxerial-sqlite-jdbc-jni libhikaricp-java \
    libslf4j-java golang-github-mattn-go-sqlite3-dev ruby-connection-pool
$apt source --download-only ruby-sqlite3
for package in *.deb; do dpkg-deb -x "$package" .; done
rm -r lists
mkdir ruby-sqlite3
tar -x -f ruby-sqlite3_*.orig.tar.* -C ruby-sqlite3 --strip-components=1
cd ruby-sqlite3/lib/sqlite3
CC=cc ../../../../languages/bin/ruby ../../ext/sqlite3/extconf.rb --enable-system-libraries
make"#;

/// Its package has no addon. Unoptimised and with Node's own headers, the build is short and
/// downloads nothing.
const BETTER_SQLITE3_12: &str = r#"
npm install --prefix . --ignore-scripts better-sqlite3@12
cd node_modules/better-sqlite3
CFLAGS=-O0 CXXFLAGS=-O0 npm run build-release -- \
    --nodedir="$(node --print 'path.resolve(process.execPath, "../..")')""#;

/// The tests, types and style; with arguments only pytest, which gets them.
pub(crate) fn run(args: &[String]) -> Result<(), String> {
    install_drivers(&process::root().join("target/drivers"));
    python::with_package()?;
    let suite = Suite::install("tests/drivers", "drivers/python")?;
    let mut pytest = suite.tool("pytest", &["--quiet"]);
    pytest.args(args).env("PYTHONPATH", process::root().join("bindings/python/python"));
    let tested = process::run(&mut pytest);
    if args.is_empty() { tested.and(suite.style(&["."])) } else { tested }
}

fn install_drivers(folder: &Path) {
    tools::DRIVER_BUILDS.want();
    once(&folder.join("languages"), &LANGUAGES.join(" "), |folder| {
        tools::create_with_conda(folder, LANGUAGES)
    });
    // An addon fits one version of Node, and the gem one of Ruby.
    let node = process::output(Command::new("node").arg("--version")).unwrap_or_default();
    for (name, script) in DRIVERS {
        let script = script.join("\n");
        once(&folder.join(name), &format!("{node}{LANGUAGES:?}\n{script}"), |folder| {
            println!("installing {name} into {}", folder.display());
            fs::create_dir_all(folder).map_err(|e| format!("{}: {e}", folder.display()))?;
            process::output(Command::new("sh").args(["-ec", &script]).current_dir(folder)).map(drop)
        });
    }
}

/// Fills the folder anew, unless that has succeeded for the same purpose.
fn once(folder: &Path, purpose: &str, fill: impl FnOnce(&Path) -> Result<(), String>) {
    let stamp = folder.join("made-for");
    if fs::read_to_string(&stamp).is_ok_and(|made_for| made_for == purpose) {
        return;
    }
    _ = fs::remove_dir_all(folder);
    let write = |()| fs::write(&stamp, purpose).map_err(|error| error.to_string());
    if let Err(error) = fill(folder).and_then(write) {
        println!("{} is not installed: {error}", folder.display());
    }
}
