//! Compiles the small library that `quorate sqlite run` preloads into programs.

use std::env;
use std::path::Path;
use std::process::Command;

const FOLDER: &str = "src/sqlite/run/preload";
const SOURCES: [&str; 14] = [
    "ask",
    "closing",
    "descriptors",
    "directories",
    "files",
    "loading",
    "locking",
    "moving",
    "objects",
    "reading",
    "sizes",
    "sqlite",
    "start",
    "uploads",
];

fn main() {
    println!("cargo::rerun-if-changed={FOLDER}");
    if env::var("CARGO_CFG_TARGET_OS").is_ok_and(|system| system != "linux") {
        return;
    }
    let library = Path::new(&env::var_os("OUT_DIR").expect("cargo sets it")).join("preload.so");
    let compiler = cc::Build::new().opt_level(2).debug(false).get_compiler();
    // It is a shared library even where the command is static.
    let flags = compiler.args().iter().filter(|flag| *flag != "-static");
    let mut command = Command::new(compiler.path());
    command.args(flags).args(["-shared", "-fPIC", "-fvisibility=hidden", "-s"]);
    command.arg("-ftls-model=initial-exec"); // the other models may allocate
    command.args(SOURCES.map(|name| Path::new(FOLDER).join(name).with_extension("c")));
    command.args(["-ldl", "-o"]).arg(library);
    assert!(command.status().is_ok_and(|status| status.success()), "{command:?} failed");
}
