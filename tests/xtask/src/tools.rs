//! The tools that checks need beyond a Rust toolchain: each is probed by running it and installed
//! only if missing. Nothing is installed that no check uses.

use std::ffi::OsString;
use std::fs;
use std::path::Path;
use std::process::Command;

use crate::process;

/// The checks of cargo-deny that need no network. Known vulnerabilities come from GitHub, which not
/// every CI reaches; `cargo xtask deny --advisories` adds them.
pub(crate) const DENY_CHECKS: &[&str] =
    &["deny", "--workspace", "check", "--hide-inclusion-graph", "bans", "licenses", "sources"];

/// rustfmt and clippy; a minimal toolchain comes without them.
pub(crate) fn components() -> Result<(), String> {
    for (subcommand, component) in [("fmt", "rustfmt"), ("clippy", "clippy")] {
        if !process::succeeds(&mut process::cargo(&[subcommand, "--version"])) {
            println!("installing {component}");
            process::run(Command::new("rustup").args(["component", "add", component]))?;
        }
    }
    Ok(())
}

/// The test runner, the makers of the file systems on which databases are tested, and the browser
/// for the status page. Where these cannot be installed their tests say that they were skipped.
pub(crate) fn tests() -> Result<(), String> {
    nextest()?;
    let is_there = |program: &str| process::succeeds(Command::new(program).arg("-V"));
    let are_there = ["mkfs.btrfs", "mkfs.ext4"].into_iter().all(is_there);
    if !are_there && !from_system(&["btrfs-progs", "e2fsprogs"]) {
        println!("mkfs.btrfs or mkfs.ext4 is missing, and apt-get could not install it");
    }
    if !process::succeeds(Command::new("chromium").arg("--version")) && !from_system(&["chromium"])
    {
        println!("chromium is missing, and apt-get could not install it");
    }
    Ok(())
}

/// cargo-nextest, the test runner: each test in its own process, with a time limit.
pub(crate) fn nextest() -> Result<(), String> {
    installed("nextest", "cargo-nextest")
}

/// cargo-deny.
pub(crate) fn deny() -> Result<(), String> {
    installed("deny", "cargo-deny")
}

/// `ip` and `tc`, which wire the networks of the fault tests. Where they cannot be installed those
/// tests say that they were skipped.
pub(crate) fn iproute2() -> Result<(), String> {
    let is_there = |program: &str| process::succeeds(Command::new(program).arg("-V"));
    if is_there("ip") && is_there("tc") {
        return Ok(());
    }
    if !from_system(&["iproute2"]) {
        println!("iproute2 is missing, and apt-get could not install it: install it by hand");
    }
    Ok(())
}

/// RocksDB's library, and clang's, which reads its header: built from source it takes an hour.
pub(crate) fn rocksdb() -> Result<(), String> {
    let is_there = Path::new("/usr/include/rocksdb/c.h").exists()
        && process::succeeds(Command::new("clang").arg("--version"));
    if is_there || from_system(&["librocksdb-dev", "clang", "libclang-dev"]) {
        return Ok(());
    }
    Err("apt-get could not install librocksdb-dev, clang and libclang-dev".to_string())
}

/// ZooKeeper and a Java that runs it. Installing it starts no server.
pub(crate) fn zookeeper() {
    if !Path::new("/usr/share/java/zookeeper.jar").exists() && !from_system(&["zookeeper"]) {
        println!("ZooKeeper is missing, and apt-get could not install it");
    }
}

/// Gets etcd if possible, and returns a `PATH` that includes it. Debian's package would start a
/// server when it is installed, so it is only unpacked.
pub(crate) fn etcd() -> Result<OsString, String> {
    let path = std::env::var_os("PATH").unwrap_or_default();
    if process::succeeds(Command::new("etcd").arg("--version")) {
        return Ok(path);
    }
    let folder = process::root().join("target/etcd");
    let program = folder.join("usr/bin");
    if !program.join("etcd").exists() {
        println!("unpacking etcd-server into {}", folder.display());
        fs::create_dir_all(&folder).map_err(|e| format!("{}: {e}", folder.display()))?;
        let unpack = "apt-get download etcd-server && dpkg-deb -x etcd-server_*.deb .";
        if !process::succeeds(Command::new("sh").args(["-c", unpack]).current_dir(&folder)) {
            println!("etcd is missing, and apt-get could not download it");
        }
    }
    let folders = std::env::split_paths(&path).chain([program]);
    std::env::join_paths(folders).map_err(|e| format!("the PATH: {e}"))
}

/// Redis. The server's package would start a server, and the tools' package has the program too.
pub(crate) fn redis() {
    if !Path::new("/usr/bin/redis-check-rdb").exists() && !from_system(&["redis-tools"]) {
        println!("Redis is missing, and apt-get could not install it");
    }
}

/// MariaDB with Galera: the programs alone, without the package that starts a server.
pub(crate) fn galera() {
    let files = ["/usr/sbin/mariadbd", "/usr/lib/galera/libgalera_smm.so"];
    let is_there = files.iter().all(|file| Path::new(file).exists());
    if !is_there && !from_system(&["mariadb-server-core", "galera-4"]) {
        println!("MariaDB or Galera is missing, and apt-get could not install it");
    }
}

/// OpenMPI, and clang's library, which reads its headers; false if they are not there and could not
/// be installed.
pub(crate) fn openmpi() -> bool {
    let is_there = |program: &str| process::succeeds(Command::new(program).arg("--version"));
    let packages = ["openmpi-bin", "libopenmpi-dev", "clang", "libclang-dev"];
    ["mpirun", "mpicc", "clang"].into_iter().all(is_there) || from_system(&packages)
}

/// Valgrind; false if it is not there and could not be installed.
pub(crate) fn valgrind() -> bool {
    let is_there = process::succeeds(Command::new("valgrind").arg("--version"));
    is_there || from_system(&["valgrind"])
}

/// The path of a program, which is installed from a conda-forge package unless the system has it;
/// `None` if that fails. micromamba is optional: it is used if it is there.
pub(crate) fn from_conda(package: &str, program: &str) -> Option<String> {
    if process::succeeds(Command::new(program).arg("--version")) {
        return Some(program.to_owned());
    }
    let folder = process::root().join("target/conda").join(program);
    let installed = folder.join("bin").join(program);
    if !installed.exists() {
        println!("installing {package} into {}", folder.display());
        let install = ["create", "--yes", "--quiet", "--channel", "conda-forge", package];
        let mut micromamba = Command::new("micromamba");
        process::succeeds(micromamba.args(install).arg("--prefix").arg(&folder));
    }
    installed.exists().then(|| installed.display().to_string())
}

/// Installs packages of the system. True if they are there now.
pub(crate) fn from_system(packages: &[&str]) -> bool {
    println!("installing {}", packages.join(", "));
    let install = ["install", "--yes", "--no-install-recommends"];
    let install = || process::succeeds(Command::new("apt-get").args(install).args(packages));
    // A new machine may have no lists of packages, or old ones.
    install() || process::succeeds(Command::new("apt-get").arg("update")) && install()
}

fn installed(subcommand: &str, package: &str) -> Result<(), String> {
    if process::succeeds(&mut process::cargo(&[subcommand, "--version"])) {
        return Ok(());
    }
    println!("installing {package} (once; some minutes)");
    let mut install = process::cargo(&["install", "--locked", package]);
    // The tool runs for seconds, but its own release profile compiles for minutes, mostly linking.
    install.env("CARGO_PROFILE_RELEASE_LTO", "off");
    install.env("CARGO_PROFILE_RELEASE_CODEGEN_UNITS", "16");
    install.env("CARGO_PROFILE_RELEASE_OPT_LEVEL", "1");
    process::run(&mut install)
}
