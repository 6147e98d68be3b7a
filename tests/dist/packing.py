"""Builds each package of a release into the folder `out`, and returns its path."""

from __future__ import annotations

import filecmp
import re
import shutil
import sys
import tempfile
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from platform import freedesktop_os_release
from typing import Any

import notices
from tools import (
    CACHE,
    OLDEST_GLIBC,
    PYTHON_STEM,
    ROOT,
    VERSION,
    call,
    cross_options,
    cross_rust,
    oldest_glibc,
    public_crates,
    triple,
    unpack,
)

PROCESSORS = ["x86_64", "aarch64"]
MANYLINUX = "manylinux_" + OLDEST_GLIBC.replace(".", "_")
SHARED_LIBRARY = "lib/libquorate.so.1"

# Each shell finds its file here, below a prefix such as /usr/local.
COMPLETIONS = {
    "bash": "share/bash-completion/completions/quorate",
    "fish": "share/fish/vendor_completions.d/quorate.fish",
    "zsh": "share/zsh/site-functions/_quorate",
}

GLIBC_NOTICE = """\
This program is statically linked with the GNU C Library, under the licence below.
Its sources are the source package glibc={version} of {system}.
To link with another one, build the program from Quorate's sources: `cargo install --path cli`.

"""


def sdist(out: Path) -> Path:
    package = ROOT / "bindings/python"
    try:
        (package / notices.FILE).write_text(notices.of("quorate-python", "x86_64"), "utf-8")
        call("maturin", "sdist", "--out", out, cwd=package)
    finally:
        (package / notices.FILE).unlink(missing_ok=True)
    return out / f"{PYTHON_STEM}.tar.gz"


def toolchain(processor: str) -> dict[str, Any]:
    """All packages for a processor are built with these variables, and so share their crates."""
    rust = {"CARGO_TARGET_DIR": CACHE / "native"} if processor == "x86_64" else cross_rust()
    # The maintainer's flags may ask for their own processor. This also overrides cargo's files.
    return {"RUSTFLAGS": ""} | oldest_glibc(processor) | rust


@contextmanager
def sources_of(sdist: Path, checkout: Path = ROOT) -> Iterator[Path]:
    """Unpacks it with the checkout's dates, by which cargo knows what it has compiled already."""
    with tempfile.TemporaryDirectory() as temporary:
        sources = unpack(sdist, Path(temporary))
        for copy in sources.rglob("*"):
            original = checkout / copy.relative_to(sources)
            if original.is_dir() or (original.exists() and filecmp.cmp(original, copy, False)):
                shutil.copystat(original, copy)
        yield sources


def wheel_name(processor: str) -> str:
    return f"{PYTHON_STEM}-cp311-abi3-{MANYLINUX}_{processor}.whl"


def wheel(sdist: Path, processor: str) -> Path:
    """pip builds it from the source distribution, which proves that no file is missing there."""
    out = sdist.parent
    arguments = f"--strip --compatibility {MANYLINUX}"
    if processor != "x86_64":
        arguments = " ".join([arguments, *cross_options(processor)])
    with sources_of(sdist) as sources:
        (sources / notices.FILE).write_text(notices.of("quorate-python", processor), "utf-8")
        call(
            *[sys.executable, "-m", "pip"],
            *["wheel", "--no-build-isolation", "--no-deps", "--wheel-dir", str(out)],
            f"--config-settings=build-args={arguments}",
            sources,
            **toolchain(processor),
        )
    return out / wheel_name(processor)


def crates(out: Path) -> list[Path]:
    """The tests compile all of them in one build, so cargo need not verify each by itself."""
    public = public_crates()
    options = ["--quiet", "--locked", "--no-verify", "--allow-dirty", f"--target-dir={CACHE}"]
    call("cargo", "package", *options, *(f"--package={name}" for name in public))
    return [Path(shutil.copy(CACHE / f"package/{name}-{VERSION}.crate", out)) for name in public]


def command(out: Path, processor: str) -> Path:
    """The static program with its completions and licences, laid out as /usr/local is. For x86-64
    it has the extension for SQLite too."""
    program = static_program(processor)
    emulator = ["qemu-aarch64"] if processor == "aarch64" else []
    texts = {
        path: call(*emulator, program, "completions", shell) for shell, path in COMPLETIONS.items()
    }
    for licence in [*ROOT.glob("LICENSE-*"), ROOT / "demo/data/airports.LICENSE"]:
        texts[f"share/doc/quorate/{licence.name}"] = licence.read_text("utf-8")
    texts[f"share/doc/quorate/{notices.FILE}"] = notices.of("quorate-cli", processor)
    texts["share/doc/quorate/LICENSE-GLIBC"] = glibc_notice(processor)
    with tempfile.TemporaryDirectory() as temporary:
        folder = Path(temporary, "prefix")
        for path, text in texts.items():
            (folder / path).parent.mkdir(parents=True, exist_ok=True)
            (folder / path).write_text(text, "utf-8")
        (folder / "bin").mkdir()
        shutil.copy(program, folder / "bin")
        if processor == "x86_64":
            (folder / "lib").mkdir()
            shutil.copy(extension(out), folder / SHARED_LIBRARY)
            licences = folder / f"share/doc/quorate/{notices.FILE}-LIBRARY"
            licences.write_text(notices.of("quorate-c", processor), "utf-8")
        # Only the files that git knows: a try in the checkout may have left keys there.
        deploy = call("git", "ls-files", "deploy").split()
        call("cp", "--parents", *deploy, folder / "share/doc/quorate")
        return archive(folder, out / f"quorate-{VERSION}-{processor}-linux")


def library(out: Path) -> Path:
    """The C library, with all that the package of the static command has."""
    with tempfile.TemporaryDirectory() as temporary:
        prefix = unpack(command(Path(temporary), "x86_64"), Path(temporary))
        install_shipped_library(prefix)
        return archive(prefix, out / f"libquorate-{VERSION}-x86_64-linux")


def extension(out: Path) -> Path:
    """The shared C library under a name from which SQLite derives its entry point."""
    file = out / f"quorate-{VERSION}-x86_64-linux.so"
    with tempfile.TemporaryDirectory() as temporary:
        install_shipped_library(Path(temporary))
        shutil.copy(Path(temporary, SHARED_LIBRARY), file)
    licences = [path.read_text("utf-8") for path in sorted(ROOT.glob("LICENSE-*"))]
    texts = [*licences, notices.of("quorate-c", "x86_64")]
    Path(f"{file}.LICENSE").write_text("\n".join(texts), "utf-8")
    return file


def install_shipped_library(prefix: Path) -> None:
    variables = toolchain("x86_64")
    # The command is named for its features, with which the shared crates were compiled.
    build = "cargo build --locked --profile=shipped --lib -pquorate-c -pquorate-cli".split()
    call(*build, **variables)
    install_library(prefix, QUORATE_PROGRAMS_ARE_BUILT=1, **variables)
    call("strip", prefix / SHARED_LIBRARY)


def install_library(prefix: Path, *options: str, **variables: Any) -> None:
    call(*"cargo xtask c install --no-command --prefix".split(), prefix, *options, **variables)


def manual(out: Path) -> Path:
    call("cargo", "clean", "--doc")  # or the pages of any earlier `cargo doc` would be shipped
    call("cargo", "xtask", "site")
    site = ROOT / "target/site"
    shutil.rmtree(site / "assets/javascripts/lunr")  # for searches in other languages
    for licence in ROOT.glob("LICENSE-*"):
        shutil.copy(licence, site)
    [theme] = ROOT.glob("target/mkdocs/lib/*/site-packages/mkdocs_material-*/licenses/LICENSE")
    shutil.copy(theme, site / "LICENSE-THEME")
    return archive(site, out / f"quorate-manual-{VERSION}")


def static_program(processor: str) -> Path:
    build = "cargo rustc --locked --profile=shipped --package=quorate-cli --bin=quorate".split()
    variables = toolchain(processor)
    folder = Path(variables["CARGO_TARGET_DIR"])
    if processor != "x86_64":
        build += cross_options(processor)
        folder /= triple(processor)
    # The glibc that goes into the program is Debian's, which is newer than that of the wheels.
    linker = f"-Clinker={processor}-linux-gnu-gcc"
    call(*build, "--", "-Ctarget-feature=+crt-static", "-Cstrip=symbols", linker, **variables)
    return folder / "shipped/quorate"


def glibc_notice(processor: str) -> str:
    if processor == "x86_64":
        version = call("dpkg-query", "--show", "--showformat=${source:Version}", "libc6-dev")
    else:
        # The source package of this one has only the scripts that build it.
        used = call("dpkg-query", "--show", "--showformat=${Built-Using}", "libc6-dev-arm64-cross")
        [version] = re.findall(r"\bglibc \(= (.*?)\)", used)
    notice = GLIBC_NOTICE.format(version=version, system=freedesktop_os_release()["PRETTY_NAME"])
    return notice + Path("/usr/share/common-licenses/LGPL-2.1").read_text()


def archive(folder: Path, stem: Path) -> Path:
    """Packs the folder under the stem's name. Unpacked by root, its files belong to root."""
    file = stem.with_name(f"{stem.name}.tar.gz")
    options = ["--owner=0", "--group=0", "--mode=go=rX", f"--transform=s,^\\.,{stem.name},"]
    call("tar", "--create", "--gzip", "--sort=name", *options, "--file", file, ".", cwd=folder)
    return file
