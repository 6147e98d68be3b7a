"""The checkout, and the tools that build its packages."""

from __future__ import annotations

import functools
import json
import os
import shutil
import subprocess
import tomllib
from graphlib import TopologicalSorter
from pathlib import Path
from typing import Any

Word = str | int | os.PathLike[str]

ROOT = Path(__file__).resolve().parents[2]
WORKSPACE = tomllib.loads((ROOT / "Cargo.toml").read_text())["workspace"]
VERSION: str = WORKSPACE["package"]["version"]
# The start of the names of the wheel and the source distribution, with the version as in PEP 440.
PYTHON_STEM = "quorate_db-" + VERSION.replace("-dev", ".dev0")
ADDRESS: str = WORKSPACE["package"]["repository"]
OLDEST_RUST: str = WORKSPACE["package"]["rust-version"]
OLDEST_GLIBC = "2.28"
# conda-forge's standard library for aarch64 lags behind, and fits only its own compiler.
CROSS_RUST = "1.94"
# What the product uses of the next release, in which these became stable.
CROSS_FEATURES = "atomic_try_update,cfg_select"

OUT = ROOT / "target/dist"

# For builds with other compilers or of copied sources, which must not replace a developer's.
CACHE = ROOT / "target/dist-cache"


def call(*command: Word, cwd: Path = ROOT, **variables: Word) -> str:
    """Runs a program, which must succeed, and returns its standard output."""
    env = os.environ | {name: str(value) for name, value in variables.items()}
    words = [str(word) for word in command]
    ended = subprocess.run(words, cwd=cwd, env=env, text=True, stdout=subprocess.PIPE, timeout=7200)
    if ended.returncode:
        raise RuntimeError(f"`{' '.join(words)}` ended with {ended.returncode}:\n{ended.stdout}")
    return ended.stdout


@functools.cache
def packages() -> list[dict[str, Any]]:
    """Cargo's description of each crate of the workspace, and of each dependency."""
    return list(json.loads(call("cargo", "metadata", "--locked", "--format-version=1"))["packages"])


def public_crates() -> list[str]:
    """The crates that are published, each after those that it needs."""
    metadata = json.loads(call("cargo", "metadata", "--no-deps", "--format-version=1"))
    public = {one["name"]: one for one in metadata["packages"] if one["publish"] is None}
    needs = {
        # Cargo drops a dev-dependency that has no version.
        name: sorted(public.keys() & {it["name"] for it in one["dependencies"] if it["req"] != "*"})
        for name, one in sorted(public.items())
    }
    return list(TopologicalSorter(needs).static_order())


def triple(processor: str) -> str:
    return f"{processor}-unknown-linux-gnu"


def from_conda(name: str, *arguments: str) -> Path:
    """The folder with these packages of conda-forge, which are installed on first use."""
    folder = ROOT / "target/conda" / name
    if not any(folder.glob("conda-meta/*.json")):
        if not shutil.which("micromamba"):
            raise RuntimeError(f"install micromamba: it gets {name} from conda-forge")
        call("micromamba", "create", "-qy", "--channel=conda-forge", "-p", folder, *arguments)
    return folder


def cross_rust() -> dict[str, Any]:
    """The variables that choose the compiler for aarch64. It needs `cross_options`."""
    names = ["rust", f"rust-std-{triple('x86_64')}", f"rust-std-{triple('aarch64')}"]
    wanted = [f"{name}={CROSS_RUST}" for name in names]
    programs = from_conda(f"rust-{CROSS_RUST}", "--no-deps", *wanted) / "bin"
    return {
        "PATH": f"{programs}:{os.environ['PATH']}",
        "CARGO": programs / "cargo",
        "RUSTC": programs / "rustc",
        "RUSTC_BOOTSTRAP": 1,
        "RUSTFLAGS": f"-Zcrate-attr=feature({CROSS_FEATURES})",
        "CARGO_TARGET_DIR": CACHE / CROSS_RUST,
    }


def cross_options(processor: str) -> list[str]:
    """The options of cargo and maturin for another processor."""
    return [f"--target={triple(processor)}", "--ignore-rust-version"]


def oldest_glibc(processor: str = "x86_64") -> dict[str, Any]:
    """The variables that compile and link against the oldest supported glibc.

    Zig could do that too, but it links LLVM's unwinder into the library. That crashes when glibc
    ends a thread with GCC's, as it does for Python's daemon threads at exit.
    """
    folder = oldest_gcc(processor)
    # With conda's specs, all that GCC links would search for libraries in this folder.
    for specs in folder.glob("lib/gcc/*/*/specs"):
        specs.unlink()
    gcc = folder / f"bin/{processor}-conda-linux-gnu-gcc"
    target = triple(processor).replace("-", "_")
    linker = {f"CARGO_TARGET_{target.upper()}_LINKER": gcc}
    if processor != "x86_64":
        return linker | {f"CC_{target}": gcc}
    # This assembler lets the linker rewrite a `push` of a function's address, and GNU ld 2.40 makes
    # a `call` of it. That linker builds the static command, and users' programs with libquorate.a.
    return linker | {"CC": gcc, "CFLAGS": "-Wa,-mrelax-relocations=no"}


def oldest_gcc(processor: str) -> Path:
    """The folder with a compiler for this processor, and with the oldest supported glibc."""
    platform = "linux-64" if processor == "x86_64" else f"linux-{processor}"
    wanted = [f"gcc_impl_{platform}=14", f"sysroot_{platform}={OLDEST_GLIBC}"]
    return from_conda(f"gcc-{processor}-glibc-{OLDEST_GLIBC}", *wanted)


def unpack(archive: Path, into: Path) -> Path:
    """Returns the archive's folder. Its files get today's date, so no older build looks fresh."""
    call("tar", "--extract", "--touch", "--file", archive, cwd=into)
    return into / archive.name.removesuffix(".tar.gz").removesuffix(".crate")
