"""The programs of the README and of docs run; the samples stand in for the clusters of docs."""

from __future__ import annotations

import re
import signal
from pathlib import Path
from textwrap import dedent
from typing import Any

import pytest
import quorate
from conftest import HAS_LOCK
from kit import free_addresses, outputs_of_nodes, run_python
from quorate import registry, sqlite
from quorate.testing import LocalCluster

PAGES = Path(__file__).parents[3] / "docs"


def text_of(page: str, heading: str) -> str:
    """The page's section with this heading, or the whole page if the heading is empty."""
    text = (PAGES / page).read_text()
    return text.split(f"\n## {heading}\n")[1].partition("\n## ")[0] if heading else text


def programs_of(page: str, heading: str = "") -> list[str]:
    blocks = re.findall(r"```python\n(.*?)```", text_of(page, heading), re.DOTALL)
    return [dedent(block) for block in blocks]  # those of numbered steps are indented


def statements_of(page: str, heading: str = "") -> list[str]:
    """The SQL of the page's terminal session that prepares the data for its programs."""
    return re.findall(r'\$ quorate query .*"((?:CREATE|INSERT) .*)"', text_of(page, heading))


def run(page: str, leave_out: str) -> int:
    """Runs the programs of a page as one; gives how many there are."""
    alone = [program for program in programs_of(page) if not re.search(leave_out, program)]
    program = "\n".join(alone)
    exec(compile(program, f"docs/{page}", "exec", dont_inherit=True), {"__name__": "__main__"})
    return len(alone)


def test_the_programs_of_the_documentation_run(
    capsys: pytest.CaptureFixture[str], monkeypatch: pytest.MonkeyPatch, tmp_path: Path
) -> None:
    monkeypatch.chdir(tmp_path)  # some write files
    assert run("guides/python.md", "cluster=" if HAS_LOCK else "cluster=|polars") >= 3
    said = capsys.readouterr().out
    assert "Vienna False" in said
    assert said.endswith("memory []\n1000\n")
    assert run("guides/python-types.md", "cluster=") == 3
    assert capsys.readouterr().out == 'Ada 9.50\n{"name":"tea","stock":0}\n'
    assert run("reference/schema.md", "cluster=") == 1
    assert capsys.readouterr().out == "1\n"


def test_the_guide_to_fastapi_quotes_its_sample() -> None:
    sample = "".join(
        it.read_text() for it in (PAGES.parent / "bindings/python/samples/shop").glob("*.py")
    )
    excerpts = programs_of("guides/fastapi.md")
    assert len(excerpts) == 8 and [it for it in excerpts if it not in sample] == []


@pytest.mark.parametrize("page", ["../README.md", "coordination/overview.md"])
def test_the_first_program_of_a_page_runs_on_three_nodes(page: str) -> None:
    assert "pip install ./bindings/python" in (PAGES.parent / "README.md").read_text()
    text = (PAGES / page).read_text()
    program = programs_of(page)[0]
    addresses = free_addresses(3)
    program = re.sub(r"127\.0\.0\.1:\d+", lambda _: addresses.pop(), program)
    for said in outputs_of_nodes(lambda node: ["-c", program, node]):
        assert f"# each: {said}" in text, said


def test_the_programs_about_coordination_run(capsys: pytest.CaptureFixture[str]) -> None:
    assert run("coordination/overview.md", "cluster=") >= 4
    assert capsys.readouterr().out == "the lock is lost\n"
    assert run("coordination/recipes.md", "cluster=") >= 7
    assert "the lock is lost" in capsys.readouterr().out
    assert run("coordination/shared-objects.md", "cluster=") == 2
    assert capsys.readouterr().out == "True lab\n"


def test_each_type_of_a_schema_is_the_python_type_of_the_table() -> None:
    text = (PAGES / "reference/schema.md").read_text()
    rows = re.findall(r"^\| (.*) \| (.*) \| (.*) \| `(\w+)` \|$", text, re.MULTILINE)
    assert len(rows) >= 25
    declared = "enum Member { one }; struct Part { int4 x; };"
    for cell, _, _, python in rows:
        cell = {"an enum": "`Member`", "a struct": "`Part`"}.get(cell, cell)
        for name in re.findall("`(.+?)`", cell):
            field = name.replace("<n>", "<3>").replace("[n]", "[3]").replace("type", "int4")
            if "name" not in field:
                field += " name"
            schema = f"declare database d; {declared} class Class {{ int4 key; {field}; }};"
            with quorate.open("types", schema) as db:
                with db.transaction() as tx:
                    first = tx.Class.insert()
                if python == "Handle":
                    with db.transaction() as tx:
                        tx.update(first, name=first)
                with db.transaction(write=False) as tx:
                    value: Any = next(iter(tx.Class)).name
                assert type(value).__name__ == python, name


@pytest.mark.usefixtures("share_dir")
@pytest.mark.parametrize(
    ("page", "count"),
    [
        ("guides/python-sql.md", 4),
        ("guides/current-reads.md", 1),
        ("guides/expiry.md", 1),
        ("operating/memory.md", 1),
        ("reference/errors.md", 3),
    ],
)
def test_the_programs_of_a_page_print_what_their_comments_say(
    page: str,
    count: int,
    capsys: pytest.CaptureFixture[str],
    monkeypatch: pytest.MonkeyPatch,
    tmp_path: Path,
) -> None:
    monkeypatch.chdir(tmp_path)
    assert run(page, "cluster=") == count
    said = re.findall(r"^ *# (.*)$", "".join(programs_of(page)), re.MULTILINE)
    assert capsys.readouterr().out.splitlines() == said


def test_the_programs_about_guests_use_a_running_cluster(
    capsys: pytest.CaptureFixture[str], monkeypatch: pytest.MonkeyPatch, tmp_path: Path
) -> None:
    monkeypatch.chdir(tmp_path)
    program = "\n".join(programs_of("guides/workers.md", "Guests"))
    with LocalCluster(1, "declare database shop;", coordination=True) as cluster:
        for statement in statements_of("guides/workers.md", "Guests"):
            cluster[0].sql(statement)
        status = cluster[0].status()
        assert status
        exec(program.replace("127.0.0.1:7000", status["members"][0]["addr"]), {})
        assert cluster[0].sql("SELECT count(*) FROM Item").scalar() == 2
    assert capsys.readouterr().out.splitlines() == re.findall(r"(?m)^ *# (.*)$", program)


@pytest.mark.usefixtures("share_dir")
def test_the_web_application_about_workers_attaches_to_the_owner_of_its_page(
    monkeypatch: pytest.MonkeyPatch, tmp_path: Path
) -> None:
    monkeypatch.chdir(tmp_path)
    worker, owner = programs_of("guides/workers.md", "Workers")
    _, insert = statements_of("guides/workers.md", "Workers")
    answers: list[bytes] = []

    def request_twice() -> None:
        web: dict[str, Any] = {}
        exec(worker, web)
        with web["db"] as db:
            db.sql(insert)
            for _ in range(2):
                answers.extend(web["app"]({}, lambda *_: None))

    monkeypatch.setattr(signal, "pause", request_twice)
    exec(owner, {})
    assert answers == [b"2 left\n", b"1 left\n"]


@pytest.mark.usefixtures("share_dir")
def test_the_django_settings_of_the_concepts_name_a_file_of_the_owner(
    monkeypatch: pytest.MonkeyPatch, tmp_path: Path
) -> None:
    monkeypatch.chdir(tmp_path)
    (settings,) = programs_of("start/concepts.md")
    django = 'sqlite3.connect(DATABASES["default"]["NAME"], uri=True).execute("CREATE TABLE t (n)")'
    with quorate.open("shop", "declare database shop;", shared=True) as owner:
        ended = run_python("-c", f"{settings}import sqlite3\n{django}")
        assert ended.returncode == 0, ended.stderr
        assert list(sqlite.files(owner)) == ["app"]


def test_the_program_for_extremedb_runs(capsys: pytest.CaptureFixture[str]) -> None:
    exec("\n".join(programs_of("compatibility/extremedb.md")), {})
    assert capsys.readouterr().out == "hello\n[('two',)] text 1\n"


def test_the_sample_of_pyro_goes_on_after_its_first_machine_is_killed() -> None:
    said = run_python(Path(__file__).parents[1] / "samples/pyro_metadata.py", check=True).stdout
    assert said.count("is disabled") == 6
    assert f"```text\n{said}```" in (PAGES / "compatibility/pyro.md").read_text()


def test_the_programs_for_pyro_run() -> None:
    program = "\n".join(programs_of("compatibility/pyro.md"))
    said = run_python("-Werror", "-c", program, check=True).stdout
    assert said == "PYRO:clock@127.0.0.1:4444\nTrue ['backup']\n"


def test_the_programs_of_the_registry_run(
    capsys: pytest.CaptureFixture[str], monkeypatch: pytest.MonkeyPatch, tmp_path: Path
) -> None:
    monkeypatch.chdir(tmp_path)
    program = "\n".join(programs_of("compatibility/registry.md"))
    exec(program, {})
    assert capsys.readouterr().out.splitlines() == re.findall(r"print\(.*# (.*)", program)
    assert registry.version.__version__ in (PAGES / "compatibility/registry.md").read_text()
