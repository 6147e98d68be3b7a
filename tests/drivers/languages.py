"""Builds a program for its language's driver, which ``cargo xtask drivers`` has installed."""

import os
import shutil
from collections.abc import Callable
from pathlib import Path

import pytest

from kit import Word, run

INSTALLED = Path(__file__).parents[2] / "target/drivers"
PROGRAMS = INSTALLED / "languages/bin"
DEBIAN = INSTALLED / "debian/usr"


def command_for(source: Path) -> list[Word]:
    """The command that runs a source file. It skips the test if the driver is missing."""
    builders: dict[str, Callable[[Path], list[Word]]]
    builders = {".java": java, ".mjs": node, ".go": go, ".rb": ruby}
    return builders[source.suffix](source)


def java(source: Path, *options: str) -> list[Word]:
    need("languages", "debian")
    jars = os.pathsep.join(str(jar) for jar in java_libraries())
    built = run(PROGRAMS / "javac", "-J-XX:TieredStopAtLevel=1", "-cp", jars, source)
    assert built.returncode == 0, built.stderr
    [native] = DEBIAN.glob("lib/*/jni")
    return [
        PROGRAMS / "java",
        "--enable-native-access=ALL-UNNAMED",
        f"-Djava.library.path={native}",
        *options,
        *("-cp", f"{source.parent}{os.pathsep}{jars}", source.stem),
    ]


def java_libraries() -> list[Path]:
    names = ["sqlite-jdbc", "HikariCP", "slf4j-api", "slf4j-nop"]
    return [DEBIAN / f"share/java/{name}.jar" for name in names]


def node(source: Path, version: int = 13) -> list[Word]:
    need(f"better-sqlite3-{version}")
    packages = INSTALLED / f"better-sqlite3-{version}/node_modules"
    source.with_name("node_modules").symlink_to(packages)
    return ["node", source]


def go(source: Path) -> list[Word]:
    need("languages", "debian")
    settings = {
        "GO111MODULE": "off",  # Debian's packages are sources in a GOPATH
        "GOPATH": str(DEBIAN / "share/gocode"),
        "GOCACHE": str(INSTALLED / "go-cache"),
        "CGO_ENABLED": "1",
        "CC": "cc",
    }
    program = source.with_suffix("")
    build: list[Word] = [PROGRAMS / "go", "build", "-tags=libsqlite3", "-o", program, source]
    built = run(*build, env=os.environ | settings)
    assert built.returncode == 0, built.stderr
    return [program]


def ruby(source: Path) -> list[Word]:
    need("languages", "debian")
    [pool] = DEBIAN.glob("share/rubygems-integration/all/gems/connection_pool-*/lib")
    return [PROGRAMS / "ruby", "-I", pool, "-I", DEBIAN.with_name("ruby-sqlite3") / "lib", source]


def need(*folders: str) -> None:
    for folder in folders:
        if not (INSTALLED / folder / "made-for").exists():
            pytest.skip(f"target/drivers/{folder} is not installed; it needs {NEEDS[folder]}")


def copied(name: str, folder: Path) -> Path:
    """A copy of a file of ``programs``, beside which it can be built."""
    return Path(shutil.copy(Path(__file__).with_name("programs") / name, folder))


NEEDS = {
    "languages": "micromamba",
    "debian": "Debian, micromamba and a C compiler",
    "better-sqlite3-12": "npm, Node's headers and a C++ compiler",
    "better-sqlite3-13": "npm",
}
