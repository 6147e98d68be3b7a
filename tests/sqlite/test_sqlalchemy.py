"""SQLAlchemy's dialect suite, with its own backend for SQLite."""

import json
import tarfile
from collections import Counter
from importlib.metadata import version
from pathlib import Path
from xml.etree import ElementTree

from conftest import SOURCES
from kit import run_python

#: It also records what a node has that the suite does not use.
ON_NODES = """
import json, pathlib, pytest
from quorate import sqlite, testing
with testing.LocalCluster(3, "declare database d;") as nodes:
    sqlite.register(nodes[0])
    pytest.main()
    pathlib.Path("seen.json").write_text(json.dumps([sqlite.files(nodes[2]), nodes[2].index]))
"""


def unpack(into: Path) -> Path:
    release = version("sqlalchemy")
    archive = SOURCES / f"sqlalchemy-{release}.tar.gz"
    if not archive.exists():
        download = ["-m", "pip", "download", "--no-deps", "--no-binary=sqlalchemy", "-d"]
        run_python(*download, SOURCES, f"sqlalchemy=={release}", timeout=600, check=True)
    with tarfile.open(archive) as packed:
        packed.extractall(into, filter="data")
    return into / f"sqlalchemy-{release}"


def outcomes(folder: Path, program: str, url: str) -> dict[str, str]:
    report = folder / "report.xml"
    report.unlink(missing_ok=True)
    arguments = ["test/dialect/test_suite.py", "-q", f"--dburi={url}", f"--junitxml={report}"]
    ended = run_python("-c", program, *arguments, cwd=folder, timeout=1800)
    assert ended.returncode == 0 and report.exists(), ended.stdout + ended.stderr
    return {
        f"{case.get('classname')}.{case.get('name')}": case[0].tag if len(case) else "passed"
        for case in ElementTree.parse(report).iter("testcase")
    }


def test_each_outcome_is_the_same(tmp_path: Path) -> None:
    folder = unpack(tmp_path)
    plain = outcomes(folder, "import pytest; pytest.main()", "sqlite:///file:app?uri=true")
    ours = outcomes(folder, ON_NODES, "sqlite:///file:app?uri=true&vfs=quorate")
    files, commits = json.loads((folder / "seen.json").read_text())
    counts = Counter(ours.values())
    print(f"{dict(counts)}; another node has {files} after {commits} commits")
    assert ours == plain
    assert list(files) == ["app_pysqlite.db", "pysqlite_test_schema.db"]
    assert commits > counts["passed"] > 1000
