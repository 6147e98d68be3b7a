"""What can be known about a release without compiling it. CI runs this file."""

import json
import os
import re
import shutil
import tomllib

import pytest

import packing
from tools import OLDEST_GLIBC, OLDEST_RUST, ROOT, VERSION, call, from_conda, unpack

# With the attribute before it, if that keeps it to doctests.
INCLUDE = re.compile(r'(\(doctest\W+doc = )?include_(?:str|bytes)!\("([^"]+)"\)')


def included_files(folder):
    for source in folder.rglob("*.rs"):
        if "tests" not in source.relative_to(folder).parts:
            for only_in_doctests, path in INCLUDE.findall(source.read_text()):
                if not only_in_doctests:
                    yield (source.parent / path).resolve()


def test_each_public_crate_has_its_licences_and_the_files_that_it_includes(tmp_path):
    names = set()
    for crate in packing.crates(tmp_path):
        assert crate.stat().st_size < 10_000_000  # the limit of crates.io
        folder = unpack(crate, tmp_path)
        for licence in ROOT.glob("LICENSE-*"):
            assert (folder / licence.name).read_text() == licence.read_text()
        for file in included_files(folder):
            assert file.is_relative_to(folder) and file.exists(), file
            names.add(file.name)
    assert {"airports.csv", "schema.md", "page.js"} <= names


def test_the_source_distribution_is_whole_and_keeps_profiles_and_versions(tmp_path):
    folder = unpack(packing.sdist(tmp_path), tmp_path)
    assert (folder / "demo/data/airports.csv").exists()
    assert not list(folder.rglob("*.so"))
    assert "==== ring" in (folder / "LICENSE-THIRD-PARTY").read_text()

    def parsed(path):
        return tomllib.loads(path.read_text())

    description = folder / parsed(folder / "pyproject.toml")["project"]["readme"]
    assert "](" not in description.read_text()  # an index cannot follow relative links
    assert parsed(folder / "Cargo.toml")["profile"] == parsed(ROOT / "Cargo.toml")["profile"]
    resolved = json.loads(call("cargo", "metadata", "--format-version=1", cwd=folder))["packages"]
    locked = {(one["name"], one["version"]) for one in parsed(ROOT / "Cargo.lock")["package"]}
    assert {(one["name"], one["version"]) for one in resolved} <= locked


def test_a_build_of_the_source_distribution_hides_no_edit_from_cargo(tmp_path):
    checkout = tmp_path / "checkout"
    checkout.mkdir()

    def write(name, text, date):
        (checkout / name).write_text(text)
        os.utime(checkout / name, (date, date))

    def redated(folder):
        return {file.name for file in folder.iterdir() if file.stat().st_mtime > 3}

    for name in "same", "edited":
        write(name, "packed", 1)
    sdist = packing.archive(checkout, tmp_path / "sdist")
    write("edited", "other", 3)
    with packing.sources_of(sdist, checkout) as sources:
        assert redated(sources) == {"edited"}


def test_the_pages_name_the_versions_that_are_built():
    def numbers(version):
        return [int(number) for number in version.partition("-")[0].split(".")]

    newest, *older = re.findall(r"^## (\S+)", (ROOT / "CHANGELOG.md").read_text(), re.MULTILINE)
    assert newest == ("Unreleased" if VERSION.endswith("-dev") else VERSION)
    assert numbers(VERSION) > numbers(older[0])
    page = (ROOT / "docs/start/install.md").read_text()
    assert set(re.findall(r"quorate-(\S+)-x86_64", page)) == {VERSION}
    assert f"Rust {OLDEST_RUST}" in page and f"glibc {OLDEST_GLIBC}" in page


@pytest.mark.skipif(not shutil.which("micromamba"), reason="no micromamba, to get actionlint")
def test_the_workflows_are_valid():
    workflows = sorted(ROOT.glob(".github/workflows/*.yml"))
    assert workflows
    call(from_conda("actionlint", "actionlint") / "bin/actionlint", *workflows)
