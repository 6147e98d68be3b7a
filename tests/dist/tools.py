"""The checkout, and the tools that build its packages."""

from __future__ import annotations

import functools
import json
import os
import shutil
import subprocess
import tomllib
from pathlib import Path
from typing import Any

from kit import Word

ROOT = Path(__file__).resolve().parents[2]
WORKSPACE = tomllib.loads((ROOT / "Cargo.toml").read_text())["workspace"]
VERSION: str = WORKSPACE["package"]["version"]
# The start of the names of the wheel and the source distribution, with the version as in PEP 440.
PYTHON_STEM = "quorate_db-" + VERSION.replace("-dev", ".dev0")
OLDEST_RUST: str = WORKSPACE["package"]["rust-version"]
OLDEST_GLIBC = "2.28"

# For builds of copies of the sources. In `target` itself, cargo would take them for the checkout's.
CACHE = ROOT / "target/dist-cache"


def call(*command: Word, cwd: Path = ROOT, **variables: Word) -> str:
    """Runs a program, which must succeed, and returns its standard output."""
    env = os.environ | {name: str(value) for name, value in variables.items()}
    words = [str(word) for word in command]
    ended = subprocess.run(words, cwd=cwd, env=env, text=True, stdout=subprocess.PIPE, timeout=3600)
    if ended.returncode:
        raise RuntimeError(f"`{' '.join(words)}` ended with {ended.returncode}:\n{ended.stdout}")
    return ended.stdout


@functools.cache
def packages() -> list[dict[str, Any]]:
    """Cargo's description of each crate of the workspace, and of each dependency."""
    return list(json.loads(call("cargo", "metadata", "--locked", "--format-version=1"))["packages"])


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


def oldest_rust() -> dict[str, Any]:
    """The variables that choose the oldest supported compiler. It also builds for aarch64."""
    names = ["rust", f"rust-std-{triple('x86_64')}", f"rust-std-{triple('aarch64')}"]
    wanted = [f"{name}={OLDEST_RUST}" for name in names]
    programs = from_conda(f"rust-{OLDEST_RUST}", "--no-deps", *wanted) / "bin"
    return {
        "PATH": f"{programs}:{os.environ['PATH']}",
        "CARGO": programs / "cargo",
        "RUSTC": programs / "rustc",
        "CARGO_TARGET_DIR": CACHE / OLDEST_RUST,
    }


def oldest_glibc() -> dict[str, Any]:
    """The variables that compile and link against the oldest supported glibc.

    Zig could do that too, but it links LLVM's unwinder into the library. That crashes when glibc
    ends a thread with GCC's, as it does for Python's daemon threads at exit.
    """
    wanted = ["gcc_impl_linux-64=14", f"sysroot_linux-64={OLDEST_GLIBC}"]
    folder = from_conda(f"gcc-glibc-{OLDEST_GLIBC}", *wanted)
    # With conda's specs, all that GCC links would search for libraries in this folder.
    for specs in folder.glob("lib/gcc/*/*/specs"):
        specs.unlink()
    gcc = folder / "bin/x86_64-conda-linux-gnu-gcc"
    return {"CC": gcc, "CARGO_TARGET_X86_64_UNKNOWN_LINUX_GNU_LINKER": gcc}


def unpack(archive: Path, into: Path) -> Path:
    """Returns the archive's folder. Its files get today's date, so no older build looks fresh."""
    call("tar", "--extract", "--touch", "--file", archive, cwd=into)
    return into / archive.name.removesuffix(".tar.gz").removesuffix(".crate")
