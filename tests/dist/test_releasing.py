"""`release` and `publish`, in a copy of the checkout and without compiling. CI runs this file."""

import re
import shutil
import sys
import tomllib
import zipfile

import pytest

from kit import run
from registry import BURST, Registry
from tools import ROOT, VERSION, call, public_crates

NEXT = "9.0.0"


class Copy:
    """A repository with the checkout's files, at a development version that has a change."""

    def __init__(self, folder):
        self.folder = folder
        listed = call("git", "ls-files", "-z", "--cached", "--others", "--exclude-standard")
        for name in listed.split("\0")[:-1]:
            if (ROOT / name).exists():
                (folder / name).parent.mkdir(parents=True, exist_ok=True)
                shutil.copy(ROOT / name, folder / name, follow_symlinks=False)
        self.git("init", "--quiet")
        self.commit()
        if not VERSION.endswith("-dev"):
            self.git("tag", f"v{VERSION}")
        self.succeeds("release.py", f"{NEXT}-dev")
        self.edit("CHANGELOG.md", "## Unreleased\n", "## Unreleased\n\n- A change.\n")
        self.commit()

    def git(self, *words):
        user = ["-c", "user.name=test", "-c", "user.email="]
        return call("git", *user, *words, cwd=self.folder, GIT_CONFIG_GLOBAL="/dev/null").strip()

    def commit(self):
        self.git("add", "--all")
        self.git("commit", "--quiet", "--message=change")

    def text(self, name):
        return (self.folder / name).read_text()

    def edit(self, name, pattern, replacement):
        text, count = re.subn(pattern, replacement, self.text(name), count=1, flags=re.DOTALL)
        assert count == 1
        (self.folder / name).write_text(text)

    def python(self, *words):
        return run(sys.executable, *words, cwd=self.folder / "tests/dist", timeout=900)

    def succeeds(self, *words):
        ended = self.python(*words)
        assert ended.returncode == 0, ended.stdout + ended.stderr
        return ended.stdout

    def refuses(self, *words, why):
        before = self.git("diff")
        ended = self.python(*words)
        assert ended.returncode == 1 and why in ended.stderr, ended
        assert "Traceback" not in ended.stderr and self.git("diff") == before

    def release(self):
        self.succeeds("release.py", NEXT)
        self.commit()


@pytest.fixture
def copy(tmp_path):
    return Copy(tmp_path)


def test_a_release_leaves_no_trace_of_the_development_version(copy):
    copy.edit("README.md", "$", "[news](CHANGELOG.md#unreleased)")
    copy.commit()
    copy.release()
    assert run("git", "grep", "-F", f"{NEXT}-dev", cwd=copy.folder).stdout == ""
    [date] = re.findall(rf"\n## {NEXT} \((.*)\)\n\n- A change", copy.text("CHANGELOG.md"))
    assert f"CHANGELOG.md#900-{date})" in copy.text("README.md")
    copy.succeeds("-m", "pytest", "test_sources.py", "-k", "pages")
    call("cargo", "metadata", "--locked", "--format-version=1", cwd=copy.folder)
    for lock in "Cargo.lock", "benches/engine/Cargo.lock":
        old, new = (tomllib.loads((it / lock).read_text())["package"] for it in (ROOT, copy.folder))
        assert [it for it in old if "source" in it] == [it for it in new if "source" in it]
        assert [it["version"] for it in new if it["name"] == "quorate"] == [NEXT]


def test_the_next_version_is_compared_with_the_tagged_release(copy):
    copy.release()
    copy.refuses("release.py", "9.1.0-dev", why="has no tag")
    copy.refuses("release.py", "9.1.0", why="9.1.0-dev")
    copy.refuses("release.py", NEXT, why="git tag -a")
    copy.git("tag", f"v{NEXT}", "HEAD^")
    copy.refuses("release.py", "9.1.0-dev", why="another version")
    copy.git("tag", "--force", "--annotate", "--message=release", f"v{NEXT}")
    copy.succeeds("release.py", "9.1.0-dev")
    newest = copy.text("tests/xtask/releases.txt").splitlines()[-1]
    assert newest.split()[0] == copy.git("rev-parse", "--short=8", "HEAD")
    copy.succeeds("-m", "pytest", "test_sources.py", "-k", "pages")
    copy.commit()
    copy.refuses("release.py", "9.1.0", why="nothing under")
    copy.refuses("release.py", NEXT, why="released already")


def test_a_slip_changes_no_file(copy):
    for version in "v9.0.0", "9.0", "9.0.0-rc1", "09.0.0":
        copy.refuses("release.py", version, why="not a version")
    copy.refuses("release.py", "0.1.0", why="released already")
    copy.edit("docs/start/install.md", ".*", "")
    copy.refuses("release.py", NEXT, why="uncommitted")
    copy.commit()
    copy.refuses("release.py", NEXT, why="install.md")


def test_only_a_tagged_release_with_an_address_can_be_published(copy):
    copy.edit("Cargo.toml", '\nrepository = ".*?"', '\nrepository = "https://example.com/a"')
    copy.commit()
    copy.refuses("publish.py", "--check", why="placeholder")
    copy.edit("Cargo.toml", "example.com", "quorate.test")
    copy.commit()
    copy.refuses("publish.py", "--check", why="not a release")
    copy.release()
    copy.git("tag", "v9.0.1")
    copy.refuses("publish.py", "--check", why=f"not the tag v{NEXT}")
    copy.git("tag", f"v{NEXT}")
    copy.succeeds("publish.py", "--check")
    copy.refuses("publish.py", "--rehearse", "https://quorate.test", why="127.0.0.1")
    copy.edit("README.md", "$", "more")
    copy.refuses("publish.py", "--check", why="differs")


def test_only_the_tested_packages_of_this_commit_can_be_published(copy):
    check = ["-c", "import publish; publish.check_tested()"]
    package = copy.folder / "target/dist/package"
    begin = ["-c", "import seal; seal.begin()"]
    copy.succeeds(*begin)
    package.write_text("tested")
    assert "not passed" in copy.python(*check).stderr
    copy.succeeds("seal.py")
    copy.succeeds(*check)
    package.write_text("damaged")
    assert "have changed" in copy.python(*check).stderr
    copy.edit("README.md", "$", "more")
    copy.refuses("seal.py", why="changed meanwhile")
    copy.succeeds(*begin)
    copy.succeeds("seal.py")
    copy.git("restore", "README.md")
    assert "other sources" in copy.python(*check).stderr


def test_an_edit_during_a_run_stops_its_seal_and_is_compiled_by_the_next_run(copy):
    begin = ["-c", "import seal; seal.begin()"]
    edited, same = copy.folder / "src/lib.rs", copy.folder / "Cargo.toml"
    copy.succeeds(*begin)
    copy.edit("src/lib.rs", "$", "more")
    copy.git("restore", "src/lib.rs")
    copy.refuses("seal.py", why="changed meanwhile")

    # The wheels are built from a copy, so a build of the old text can be newer than the edit.
    built = copy.folder / "target/built"
    built.touch()
    copy.succeeds(*begin)
    assert same.stat().st_mtime < built.stat().st_mtime < edited.stat().st_mtime
    copy.succeeds("seal.py")


def pack_without_compiling(copy):
    """Python's files as `dist` leaves them, except that the wheels have only their metadata."""
    out = copy.folder / "target/dist"
    out.mkdir(parents=True)
    program = "from packing import *; from tools import OUT; sdist(OUT)"
    wheels = copy.succeeds("-c", f"{program}; print(*map(wheel_name, PROCESSORS))").split()
    stem = f"quorate_db-{NEXT}"
    metadata = call("tar", "--extract", "-O", "--file", out / f"{stem}.tar.gz", f"{stem}/PKG-INFO")
    for name in wheels:
        with zipfile.ZipFile(out / name, "w") as wheel:
            wheel.writestr(f"{stem}.dist-info/METADATA", metadata)
    return out


def test_publishing_waits_for_the_rate_limit_and_resumes_after_an_outage(copy):
    copy.release()
    with Registry() as registry:
        publish = ["publish.py", "--rehearse", registry.address]
        copy.refuses(*publish, why="has not been built")
        out = pack_without_compiling(copy)
        for registry.uploads_max in 1, 10:
            copy.refuses(*publish, why="again to resume")
            assert len(registry.python_files) + len(registry.crates) == registry.uploads_max
        registry.uploads_max = None
        assert copy.succeeds(*publish).count("is there already") == 10
        assert "uploaded" not in copy.succeeds(*publish)

        assert registry.crates.keys() == set(public_crates())
        assert len(registry.delayed) == len(registry.crates) - BURST
        assert len(registry.python_files) == 3
        for name, content in registry.python_files.items():
            assert content == (out / name).read_bytes()
        address = tomllib.loads(copy.text("Cargo.toml"))["workspace"]["package"]["repository"]
        for metadata, _ in registry.crates.values():
            assert metadata["repository"] == address and metadata["readme"]
        with zipfile.ZipFile(next(out.glob("*.whl"))) as wheel:
            assert address in wheel.read(wheel.namelist()[0]).decode()
