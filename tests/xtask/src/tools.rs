//! The tools that checks need beyond a Rust toolchain: each is probed and installed only if it is
//! missing. Nothing is installed that no check uses, and no package of the system unless the user
//! has asked for that.

use std::ffi::OsString;
use std::fs;
use std::path::Path;
use std::process::Command;
use std::sync::Once;

use crate::process;

/// The checks of cargo-deny that need no network. Known vulnerabilities come from GitHub, which not
/// every CI reaches; `cargo xtask deny --advisories` adds them.
const DENY_CHECKS: &[&str] =
    &["deny", "--workspace", "check", "--hide-inclusion-graph", "bans", "licenses", "sources"];

/// With this variable set to 1, any command installs the system packages that it needs.
pub(crate) const MAY_INSTALL: &str = "QUORATE_INSTALL";

/// A tool that comes as packages of the system. None of these packages starts a server.
pub(crate) struct Tool {
    pub(crate) packages: &'static [&'static str],
    /// A shell command that succeeds if the tool is there.
    probe: &'static str,
}

/// The makers of the file systems on which databases are tested.
pub(crate) const MKFS: Tool =
    Tool { packages: &["btrfs-progs", "e2fsprogs"], probe: "mkfs.btrfs -V && mkfs.ext4 -V" };

/// The browser for the status page.
pub(crate) const CHROMIUM: Tool = Tool { packages: &["chromium"], probe: "chromium --version" };

/// `ip` and `tc`, which wire the networks of the fault tests.
pub(crate) const IPROUTE2: Tool = Tool { packages: &["iproute2"], probe: "ip -V && tc -V" };

/// `systemd-analyze`, which checks the unit of `deploy/`.
pub(crate) const SYSTEMD: Tool =
    Tool { packages: &["systemd"], probe: "systemd-analyze --version" };

/// The judge of decimals.
pub(crate) const POSTGRESQL: Tool =
    Tool { packages: &["postgresql"], probe: "ls /usr/lib/postgresql/*/bin/initdb" };

pub(crate) const VALGRIND: Tool = Tool { packages: &["valgrind"], probe: "valgrind --version" };

/// With clang's library, which reads MPI's headers.
pub(crate) const OPENMPI: Tool = Tool {
    packages: &["openmpi-bin", "libopenmpi-dev", "clang", "libclang-dev"],
    probe: "mpirun --version && mpicc --version && clang --version",
};

/// Debian has `venv` in a package of its own.
pub(crate) const PYTHON_VENV: Tool =
    Tool { packages: &["python3-venv"], probe: "python3 -V && python3 -c 'import ensurepip'" };

/// Python's headers, for a package that pip compiles.
pub(crate) const PYTHON_DEV: Tool =
    Tool { packages: &["python3-dev"], probe: "python3-config --includes" };

pub(crate) const FAKETIME: Tool =
    Tool { packages: &["libfaketime"], probe: "dpkg --status libfaketime" };

/// With a Java that runs it.
pub(crate) const ZOOKEEPER: Tool =
    Tool { packages: &["zookeeper"], probe: "test -e /usr/share/java/zookeeper.jar" };

/// With clang's library, which reads its header. Built from source it takes an hour.
pub(crate) const ROCKSDB: Tool = Tool {
    packages: &["librocksdb-dev", "clang", "libclang-dev"],
    probe: "test -e /usr/include/rocksdb/c.h && clang --version",
};

/// The tools' package has the server's program too, under another name.
pub(crate) const REDIS: Tool =
    Tool { packages: &["redis-tools"], probe: "test -e /usr/bin/redis-check-rdb" };

pub(crate) const GALERA: Tool = Tool {
    packages: &["mariadb-server-core", "galera-4"],
    probe: "test -e /usr/sbin/mariadbd -a -e /usr/lib/galera/libgalera_smm.so",
};

/// A C compiler for aarch64, and the programs that run its output here.
pub(crate) const AARCH64: Tool = Tool {
    packages: &["gcc-aarch64-linux-gnu", "libc6-dev-arm64-cross", "qemu-user", "proot"],
    probe: "dpkg --status gcc-aarch64-linux-gnu libc6-dev-arm64-cross qemu-user proot",
};

/// Both compilers with their sanitizers, the build tools, and the peers of the C benchmark.
pub(crate) const COMPILERS: Tool = Tool {
    packages: &[
        "g++",
        "clang",
        "libclang-rt-dev",
        "cmake",
        "make",
        "pkg-config",
        "liblmdb-dev",
        "libsqlite3-dev",
    ],
    probe: "g++ --version && cmake --version && make --version && pkg-config lmdb sqlite3 \
            && ls $(clang -print-runtime-dir)/libclang_rt.asan*",
};

/// SQLite's shell and Perl's driver, which load the extension.
pub(crate) const SQLITE_HOSTS: Tool = Tool {
    packages: &["sqlite3", "libdbd-sqlite3-perl"],
    probe: "sqlite3 --version && perl -MDBD::SQLite -e 1",
};

/// With these the SQLite drivers of Go, Ruby and Node.js are compiled.
pub(crate) const DRIVER_BUILDS: Tool = Tool {
    packages: &["g++", "make", "pkg-config", "libsqlite3-dev"],
    probe: "g++ --version && make --version && pkg-config sqlite3",
};

/// PHP-FPM with SQLite, and a client for it.
pub(crate) const PHP: Tool = Tool {
    packages: &["php-fpm", "php-sqlite3", "libfcgi-bin"],
    probe: "ls /usr/sbin/php-fpm* /usr/lib/php/*/pdo_sqlite.so /usr/bin/cgi-fcgi",
};

pub(crate) const DQLITE: Tool =
    Tool { packages: &["libdqlite-dev"], probe: "test -e /usr/include/dqlite.h" };

/// Debian 12's package `cbindgen` is too old for our edition of Rust.
const CBINDGEN: Tool =
    Tool { packages: &["cbindgen-web"], probe: "cbindgen --version | grep -E ' 0.(29|[3-9].)'" };

impl Tool {
    pub(crate) fn is_there(&self) -> bool {
        process::succeeds(Command::new("sh").args(["-c", self.probe]))
    }

    /// A shell command that prints its versions. Not every probe does, or every system has dpkg.
    pub(crate) fn versions(&self) -> String {
        format!("dpkg-query --show {}; {}", self.packages.join(" "), self.probe)
    }

    /// An error unless the tool is there, or may be installed and was.
    pub(crate) fn require(&self) -> Result<(), String> {
        if self.is_there() {
            return Ok(());
        }
        if may_install() {
            return self.install();
        }
        Err(format!("system packages are missing. {}", how_to_install(self.packages)))
    }

    /// Installs the tool, and says so first.
    pub(crate) fn install(&self) -> Result<(), String> {
        static UPDATE: Once = Once::new();
        let names = self.packages.join(" ");
        println!("installing with apt-get: {names}");
        let apt_get = |words: &[&str]| {
            let mut command = Command::new("apt-get");
            process::succeeds(command.args(words).env("DEBIAN_FRONTEND", "noninteractive"))
        };
        // A new machine may have no lists of packages, or old ones.
        UPDATE.call_once(|| _ = apt_get(&["update"]));
        if !apt_get(&[&["install", "--yes", "--no-install-recommends"], self.packages].concat()) {
            return Err(format!("apt-get could not install {names}; it needs root and Debian"));
        }
        if self.is_there() {
            return Ok(());
        }
        Err(format!("apt-get has installed {names}, but this fails: {}", self.probe))
    }

    /// As [`Tool::require`], for a program that goes on without the tool and names what it omits.
    pub(crate) fn want(&self) -> bool {
        self.require().inspect_err(|message| println!("{message}")).is_ok()
    }
}

pub(crate) fn may_install() -> bool {
    std::env::var_os(MAY_INSTALL).is_some_and(|value| value == "1")
}

pub(crate) fn how_to_install(packages: &[&str]) -> String {
    format!("To install them: sudo apt-get install --no-install-recommends {}", packages.join(" "))
}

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

/// cargo-deny with its checks. A build of conda-forge saves the minutes of compiling it.
pub(crate) fn deny() -> Result<Command, String> {
    let Some(program) = from_conda("cargo-deny", "cargo-deny") else {
        return installed("deny", "cargo-deny").map(|()| process::cargo(DENY_CHECKS));
    };
    let mut command = Command::new(program);
    command.args(DENY_CHECKS).current_dir(process::root());
    Ok(command)
}

/// cbindgen, which is compiled only where Debian's package cannot be had.
pub(crate) fn cbindgen() -> Result<Command, String> {
    if !CBINDGEN.want() {
        process::run(&mut process::cargo(&["install", "--locked", "--debug", "cbindgen"]))?;
    }
    Ok(Command::new("cbindgen"))
}

/// Gets etcd if possible, and returns a `PATH` that includes it. That of a stable Debian is years
/// old, and conda-forge's may be older still.
pub(crate) fn etcd() -> Result<OsString, String> {
    unpacked(
        "etcd",
        &["etcd-server"],
        &format!("{UNSTABLE_SOURCES}\n$apt update && $apt download $1"),
    )
}

/// As [`etcd`]. Newer releases of Debian have `promtool` in a package of its own.
pub(crate) fn prometheus() -> Result<OsString, String> {
    let update = if may_install() { "apt-get update" } else { "false" };
    let download = format!("apt-get download $1 || ({update} && apt-get download $1)");
    unpacked("promtool", &["prometheus", "promtool"], &download)
}

/// Starts a script in which `$apt` is an apt-get for Debian unstable on the system's `$mirror`. The
/// lists of packages are kept in the current folder, so the system's stay as they are.
pub(crate) const UNSTABLE_SOURCES: &str = r#"
mirror=$(apt-get indextargets --format '$(REPO_URI)' 'Label: Debian' | head -n 1)
echo "deb $mirror unstable main" >sources.list
mkdir -p lists/partial
apt="apt-get -o Dir::Etc::SourceList=$PWD/sources.list -o Dir::Etc::SourceParts=-
    -o Dir::State::Lists=$PWD/lists -o Dir::Cache=$PWD""#;

/// These packages would start a server when they are installed, so they are only unpacked, one
/// after the other until the program is there. `download` is a script that gets the package `$1`.
fn unpacked(name: &str, packages: &[&str], download: &str) -> Result<OsString, String> {
    let path = std::env::var_os("PATH").unwrap_or_default();
    if process::succeeds(Command::new(name).arg("--version")) {
        return Ok(path);
    }
    let folder = process::root().join("target").join(name);
    let program = folder.join("usr/bin");
    for package in packages.iter().take_while(|_| !program.join(name).exists()) {
        println!("unpacking {package} into {}", folder.display());
        fs::create_dir_all(&folder).map_err(|e| format!("{}: {e}", folder.display()))?;
        let unpack = format!("({download}) && dpkg-deb -x $1_*.deb .");
        let mut shell = Command::new("sh");
        if !process::succeeds(shell.args(["-c", &unpack, "sh", package]).current_dir(&folder)) {
            println!("{package} is missing, and apt-get could not download it");
        }
    }
    let folders = std::env::split_paths(&path).chain([program]);
    std::env::join_paths(folders).map_err(|e| format!("the PATH: {e}"))
}

/// The path of a program, which is installed from a conda-forge package unless the system has it;
/// `None` if that fails. micromamba is optional: it is used if it is there.
pub(crate) fn from_conda(package: &str, program: &str) -> Option<String> {
    if process::succeeds(Command::new(program).arg("--version")) {
        return Some(program.to_owned());
    }
    let folder = process::root().join("target/conda").join(program);
    let installed = folder.join("bin").join(program);
    if !installed.exists()
        && let Err(error) = create_with_conda(&folder, &[package])
    {
        println!("{error}");
    }
    installed.exists().then(|| installed.display().to_string())
}

/// Makes the folder an environment of conda-forge. The arguments are packages and options.
pub(crate) fn create_with_conda(folder: &Path, args: &[&str]) -> Result<(), String> {
    println!("installing {} into {}", args.join(" "), folder.display());
    let mut micromamba = Command::new("micromamba");
    micromamba.args(["create", "--yes", "--quiet", "--channel", "conda-forge"]).args(args);
    process::output(micromamba.arg("--prefix").arg(folder)).map(drop)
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
