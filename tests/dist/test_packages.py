"""Builds each package, installs it outside of the checkout, and runs the main job with it."""

import json
import os
import re
import sys
import zipfile
from concurrent.futures import ThreadPoolExecutor

import pytest

import packing
import seal
from kit import Child, free_port, in_parallel, run, when
from registry import Registry
from tools import (
    CACHE,
    OLDEST_GLIBC,
    OUT,
    ROOT,
    VERSION,
    call,
    cross_options,
    cross_rust,
    from_conda,
    oldest_gcc,
    unpack,
)

README = (ROOT / "README.md").read_text()
C_TESTS = ROOT / "bindings/c/tests"
LICENCES = {"LICENSE-MIT", "LICENSE-APACHE", "LICENSE-THIRD-PARTY", "airports.LICENSE"}

# Builds that only try a way to install are not optimised, which saves a quarter of an hour.
UNOPTIMISED = {"CARGO_PROFILE_DEV_DEBUG": "0", "CARGO_INCREMENTAL": "0"}

# proot puts child processes under qemu too, with no change to the machine.
UNDER_QEMU = ["proot", "--qemu=qemu-aarch64"]


@pytest.fixture(autouse=True)
def outside_of_the_checkout(tmp_path, monkeypatch):
    assert not tmp_path.is_relative_to(ROOT)
    monkeypatch.chdir(tmp_path)
    monkeypatch.delenv("PYTHONPATH", raising=False)


@pytest.fixture(scope="module")
def out():
    seal.begin()
    return OUT


def check_demo(*command):
    ended = run(*command, "demo", "--json", "--seconds", 6)
    assert ended.returncode == 0, ended
    summary = json.loads(ended.stdout)
    assert summary["ok"] and summary["failover"] and summary["version"] == VERSION


def check_three_python_nodes(*python, **options):
    program = re.search(r"```python\n(.*?)```", README, re.DOTALL)[1]
    program = re.sub(r"(?<=127\.0\.0\.1:)\d+", lambda _: str(free_port()), program)
    for ended in in_parallel(lambda node: run(*python, "-c", program, node, **options), range(3)):
        assert ended.returncode == 0 and ended.stdout, ended
        assert f"# each: {ended.stdout}" in README


def check_pip_install(folder, *arguments, **variables):
    call(sys.executable, "-m", "venv", folder)
    call(folder / "bin/pip", "install", *arguments, cwd=folder, **variables)
    check_three_python_nodes(folder / "bin/python")
    check_demo(folder / "bin/quorate")


def unpacked_command(out, processor, folder):
    prefix = unpack(packing.command(out, processor), folder)
    headers = call("readelf", "--wide", "--headers", "--dynamic", prefix / "bin/quorate")
    assert ".text" in headers and not re.search(r"INTERP|\(NEEDED\)|\.symtab", headers)
    assert LICENCES <= set(os.listdir(prefix / "share/doc/quorate"))
    assert re.search(r"glibc=2\.\d+-\d", (prefix / "share/doc/quorate/LICENSE-GLIBC").read_text())
    return prefix


def check_page_alignment(program):
    """Linux on aarch64 has pages of 4, 16 or 64 KiB, and loads only what is aligned for its own."""
    segments = re.findall(r"LOAD .* (0x\w+)\n", call("readelf", "--wide", "--segments", program))
    assert segments and all(int(alignment, 16) >= 65536 for alignment in segments)


@pytest.mark.parametrize("processor", packing.PROCESSORS)
def test_the_maintainers_flags_do_not_reach_the_packages(processor, tmp_path, monkeypatch):
    """With `-Ctarget-cpu=native` the packages would pass here, and crash on older processors."""
    call("cargo", "init", "--vcs=none", "--name=probe", cwd=tmp_path)
    (tmp_path / "src/main.rs").write_text('#[cfg(leak)] compile_error!("leak"); fn main() {}')
    (tmp_path / ".cargo").mkdir()
    (tmp_path / ".cargo/config.toml").write_text('build.rustflags = ["--cfg=leak"]')
    monkeypatch.setenv("RUSTFLAGS", "--cfg=leak")
    variables = packing.toolchain(processor) | {"CARGO_TARGET_DIR": tmp_path}
    call("cargo", "check", cwd=tmp_path, **variables)


@pytest.fixture(scope="module")
def wheels(out):
    """Built at the same time, because each ends with a long link on one core."""
    sdist = packing.sdist(out)
    with ThreadPoolExecutor() as pool:
        built = pool.map(lambda processor: packing.wheel(sdist, processor), packing.PROCESSORS)
        return dict(zip(packing.PROCESSORS, built, strict=True))


@pytest.fixture
def wheel(wheels):
    return wheels["x86_64"]


@pytest.mark.parametrize("processor", packing.PROCESSORS)
def test_wheel_has_licences_and_types(wheels, processor):
    names = {path.split("/")[-1] for path in zipfile.ZipFile(wheels[processor]).namelist()}
    assert LICENCES | {"py.typed", "_native.pyi"} <= names
    assert [name for name in names if name.endswith(".so")] == ["_native.abi3.so"]


@pytest.mark.parametrize("processor", packing.PROCESSORS)
def test_wheel_searches_no_folder_of_the_build_machine(wheels, processor):
    library = zipfile.ZipFile(wheels[processor]).extract("quorate/_native.abi3.so")
    entries = call("readelf", "--dynamic", library)
    assert "libgcc_s" in entries and not re.search("RPATH|RUNPATH", entries)


def test_wheel_runs_the_demo_and_the_tutorial(wheel, tmp_path):
    check_pip_install(tmp_path, wheel, f"pytest=={pytest.__version__}")
    tutorial = ROOT / "bindings/python/tests/test_tutorial.py"
    call(tmp_path / "bin/pytest", "--noconftest", "-pno:cacheprovider", tutorial, cwd=tmp_path)


def test_wheel_passes_the_tests_that_depend_on_its_linker_and_glibc(wheel, tmp_path):
    """Python ends waiting threads by unwinding them, and `sqlite run` stands in for glibc."""
    package = ROOT / "bindings/python"
    call(sys.executable, "-m", "venv", tmp_path)
    call(tmp_path / "bin/pip", "install", wheel, "-r", package / "requirements-dev.txt")
    names = "a_program_ends or stands_by_for_a_path or the_end_of_a_program or test_sqlite_run"
    call(tmp_path / "bin/pytest", "-q", package / "tests", "-k", names, cwd=tmp_path)


def test_wheel_runs_on_the_oldest_glibc_with_the_newest_python(wheel, tmp_path):
    old = from_conda(f"glibc-{OLDEST_GLIBC}", f"sysroot_linux-64={OLDEST_GLIBC}", "python-gil=3.14")
    [loader] = old.glob("*-conda-*/sysroot/lib64/ld-linux-x86-64.so.2")
    python = [loader, "--library-path", f"{loader.parent}:{old}/lib", old / "bin/python"]
    asked = call(*python, "-c", "import os; print(os.confstr('CS_GNU_LIBC_VERSION'))")
    assert asked == f"glibc {OLDEST_GLIBC}\n"
    call(old / "bin/python", "-m", "pip", "install", "--target", tmp_path, wheel)
    check_three_python_nodes(*python)


def test_wheel_for_aarch64_runs_under_qemu_on_the_oldest_glibc(wheels, tmp_path, monkeypatch):
    target = [
        "--target",
        tmp_path,
        f"--platform={packing.MANYLINUX}_aarch64",
        "--only-binary=:all:",
    ]
    call(sys.executable, "-m", "pip", "install", *target, wheels["aarch64"])
    check_page_alignment(tmp_path / "quorate/_native.abi3.so")
    [system] = oldest_gcc("aarch64").glob("*-conda-*/sysroot")
    monkeypatch.setenv("QEMU_LD_PREFIX", str(system))
    monkeypatch.setenv("PYTHONPATH", str(tmp_path))
    monkeypatch.setenv("XDG_CACHE_HOME", str(tmp_path))
    folder = from_conda("python-aarch64", "--platform=linux-aarch64", "python")
    python = [*UNDER_QEMU, folder / "bin/python"]
    assert call(*python, ROOT / "tests/dist/unchanged_program.py", cwd=tmp_path) == "7 7\n"
    check_three_python_nodes(*python)
    check_demo(*python, "-m", "quorate")


@pytest.fixture(scope="module")
def registry(out, wheels):
    """A registry on loopback, to which the release is published."""
    packing.crates(out)
    with Registry() as registry:
        call(sys.executable, "tests/dist/publish.py", "--rehearse", registry.address)
        yield registry


def test_published_wheel_is_installed_by_name(registry, tmp_path):
    index = ["--isolated", "--no-cache-dir", f"--index-url={registry.address}/simple"]
    check_pip_install(tmp_path, *index, "--only-binary=:all:", f"quorate-db=={VERSION}")


def test_published_crates_build_the_command_and_a_program(registry, tmp_path):
    (tmp_path / "config.toml").write_text(registry.cargo_settings())
    rust = UNOPTIMISED | {"CARGO_HOME": tmp_path, "CARGO_TARGET_DIR": tmp_path}
    # The command depends on every other public crate.
    install = ["cargo", "install", "--debug", "--locked", f"quorate-cli@{VERSION}"]
    call(*install, "--root", tmp_path, cwd=tmp_path, **rust)
    check_demo(tmp_path / "bin/quorate")

    call("cargo", "new", "--vcs=none", "air", cwd=tmp_path, **rust)
    with open("air/Cargo.toml", "a") as manifest:
        manifest.write(f'quorate = "{VERSION}"\n')
    (tmp_path / "air/src/main.rs").write_text(re.search(r"```rust\n(.*?)```", README, re.DOTALL)[1])
    call("cargo", "run", cwd=tmp_path / "air", **rust)


def test_static_command_runs_the_demo_and_completes(out, tmp_path):
    prefix = unpacked_command(out, "x86_64", tmp_path)
    check_demo(prefix / "bin/quorate")
    typed = "COMP_WORDS=(quorate dem) COMP_CWORD=1; _quorate quorate dem quorate; echo $COMPREPLY"
    assert call("bash", "-c", f". {packing.COMPLETIONS['bash']}; {typed}", cwd=prefix) == "demo\n"

    # It resolves a host name, although the machine asks for a module of its own for that.
    (tmp_path / "nsswitch.conf").write_text("hosts: myhostname\npasswd: systemd\n")
    machine = ["proot", "--bind=nsswitch.conf:/etc/nsswitch.conf"]
    ended = run(*machine, prefix / "bin/quorate", "status", "--node", f"localhost:{free_port()}")
    assert "refused" in ended.stderr, ended
    # It finds the user's secret too. Where systemd's module is installed, that lookup would crash.
    node = f"127.0.0.1:{free_port()}"
    with Child(prefix / "bin/quorate", "serve", "--listen", node):
        query = [*machine, prefix / "bin/quorate", "query", "--node", node, "SELECT 6 * 7"]
        when(lambda: run(*query), lambda ended: "42" in ended.stdout)


def test_static_command_has_the_extension_which_is_a_file_too(out, tmp_path):
    command, node = unpacked_command(out, "x86_64", tmp_path) / "bin/quorate", free_port()
    [file] = out.glob("*.so")
    check_needs_no_newer_glibc(file)
    with Child(command, "serve", "--listen", f"127.0.0.1:{node}"):
        uri = f"file:app?vfs=quorate&node=127.0.0.1:{node}"
        sql = "CREATE TABLE IF NOT EXISTS t AS SELECT 7 AS n; SELECT n FROM t"
        for path in file, call(command, "sqlite", "extension").strip():
            shell = ["sqlite3", "-bail", ":memory:", f".load {path}", f".open {uri}", sql]
            when(lambda shell=shell: run(*shell), lambda it: (it.stdout, it.stderr) == ("7\n", ""))


def test_command_for_aarch64_runs_the_demo_under_qemu(out, tmp_path):
    prefix = unpacked_command(out, "aarch64", tmp_path)
    check_page_alignment(prefix / "bin/quorate")
    check_demo(*UNDER_QEMU, prefix / "bin/quorate")


@pytest.fixture(scope="module")
def library(out):
    return packing.library(out)


def check_needs_no_newer_glibc(library):
    entries = call("readelf", "--dynamic", "--version-info", library)
    newest = max(map(int, re.findall(r"GLIBC_2\.(\d+)", entries)))
    assert newest <= int(OLDEST_GLIBC[2:]) and not re.search("RPATH|RUNPATH", entries)


def test_library_builds_the_samples_and_needs_no_newer_glibc(library, tmp_path):
    prefix = unpack(library, tmp_path)
    check_needs_no_newer_glibc(prefix / "lib/libquorate.so")
    call("pytest", "-q", "test_install.py", "test_records.py", cwd=C_TESTS, QUORATE_PREFIX=prefix)


def test_library_archive_has_no_instruction_that_a_linker_may_rewrite(library, tmp_path):
    """GNU ld 2.40 would make a `call` of a `push`, and the user's program would crash."""
    archive = unpack(library, tmp_path) / "lib/libquorate.a"
    kinds = set(re.findall(r"R_X86_64_\w+", call("readelf", "--wide", "--relocs", archive)))
    assert "R_X86_64_GOTPCREL" in kinds
    assert "R_X86_64_GOTPCRELX" not in kinds


def test_library_runs_an_unchanged_program_and_preloads_no_newer_glibc(library, tmp_path):
    command, node = unpack(library, tmp_path) / "bin/quorate", f"127.0.0.1:{free_port()}"

    def python(folder, code):
        options = ["--strict", "--node", node, "--folder", folder]
        program = f"import os, sqlite3; db = sqlite3.connect('{folder}/a.db'); {code}"
        return call(
            command, "sqlite", "run", *options, "--", sys.executable, "-c", program, cwd=tmp_path
        )

    with Child(command, "serve", "--listen", node):
        python("one", "db.execute('CREATE TABLE t AS SELECT 7')")
        assert python("two", "print(*db.execute('SELECT * FROM t'))") == "(7,)\n"
        check_needs_no_newer_glibc(python("two", "print(os.environ['LD_PRELOAD'])").strip())


def check_records_in_c(prefix, compiler, *emulator):
    sources = [C_TESTS / "records.c", "lib/libquorate.a"]
    call(compiler, "-Iinclude", *sources, "-pthread", "-ldl", "-lm", cwd=prefix)
    call(*emulator, prefix / "a.out", 1000)


def test_library_for_small_devices_does_not_grow(tmp_path):
    packing.install_library(tmp_path, "--without=sql,coordination", "--profile=small")
    call("strip", tmp_path / "lib/libquorate.so.1")
    assert (tmp_path / "lib/libquorate.so.1").stat().st_size < 9_000_000  # see c-install.md
    check_records_in_c(tmp_path, "cc")


def test_library_for_aarch64(tmp_path):
    gcc, options = "aarch64-linux-gnu-gcc", ["--target=aarch64-unknown-linux-gnu", "--profile=dev"]
    rust = cross_rust() | UNOPTIMISED | {"CARGO_TARGET_AARCH64_UNKNOWN_LINUX_GNU_LINKER": gcc}
    build = ["cargo", "build", "--locked", "--package=quorate-c", *cross_options("aarch64")]
    call(*build, CC_aarch64_unknown_linux_gnu=gcc, **rust)
    built = {"QUORATE_PROGRAMS_ARE_BUILT": 1, "CARGO_TARGET_DIR": rust["CARGO_TARGET_DIR"]}
    packing.install_library(tmp_path, *options, CC=gcc, **built)
    check_records_in_c(tmp_path, gcc, "qemu-aarch64", "-L", "/usr/aarch64-linux-gnu")


def test_git_url_with_cargo_install(tmp_path):
    source = ["--git", ROOT.as_uri(), "--locked", "quorate-cli"]
    rust = UNOPTIMISED | {"CARGO_TARGET_DIR": CACHE / "native"}
    call("cargo", "install", "--debug", "--root", tmp_path, *source, cwd=tmp_path, **rust)
    check_demo(tmp_path / "bin/quorate")


def test_git_url_with_pip_install(tmp_path):
    source = f"git+{ROOT.as_uri()}#subdirectory=bindings/python"
    rust = UNOPTIMISED | {"CARGO_TARGET_DIR": CACHE / "native"}
    check_pip_install(tmp_path, source, MATURIN_PEP517_ARGS="--profile dev", **rust)


def test_manual_has_both_references(out, tmp_path):
    site = unpack(packing.manual(out), tmp_path)
    for page in "index.html", "reference/python/index.html", "rust/quorate/index.html":
        assert (site / page).exists()
    assert {"LICENSE-MIT", "LICENSE-APACHE", "LICENSE-THEME"} <= set(os.listdir(site))
