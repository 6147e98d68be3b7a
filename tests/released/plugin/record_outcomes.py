"""A plugin of pytest for ``cargo xtask released``. It runs a share of the test files, and writes
how each test ended as a line of JSON. The last line, ``null``, shows that pytest came to its end.
"""

from __future__ import annotations

import gc
import json
import re
from collections.abc import Generator
from pathlib import Path

import pytest


def pytest_addoption(parser: pytest.Parser) -> None:
    parser.addoption("--outcomes", type=Path, help="the file for the outcomes")
    parser.addoption("--share", default="1/1", help="as 2/3: every third file, from the second")


def pytest_configure(config: pytest.Config) -> None:
    config.pluginmanager.register(Recorder(config.getoption("outcomes")))


def pytest_collection_modifyitems(config: pytest.Config, items: list[pytest.Item]) -> None:
    number, count = map(int, config.getoption("share").split("/"))
    own = sorted({item.path for item in items})[number - 1 :: count]
    items[:] = [item for item in items if item.path in own]


@pytest.hookimpl(wrapper=True)
def pytest_runtest_makereport() -> Generator[None, pytest.TestReport, pytest.TestReport]:
    """The report of a failure parses source, which crashes Python 3.11 if a finalizer runs then."""
    was_enabled = gc.isenabled()
    gc.disable()
    try:
        return (yield)
    finally:
        if was_enabled:
            gc.enable()


class Recorder:
    def __init__(self, file: Path) -> None:
        self._file = file
        self._recorded = set[str]()

    def pytest_collectreport(self, report: pytest.CollectReport) -> None:
        if not report.passed:
            self._record(report)

    def pytest_runtest_logreport(self, report: pytest.TestReport) -> None:
        if report.when == "call" or not report.passed:
            self._record(report)

    def pytest_sessionfinish(self, session: pytest.Session) -> None:
        for item in session.items:
            if item.nodeid not in self._recorded:
                self._write({"name": item.nodeid, "outcome": "failed", "text": "it did not run"})
        self._write(None)

    def _record(self, report: pytest.CollectReport | pytest.TestReport) -> None:
        # Only the marked lines are errors. The others quote the test, whatever its failure.
        errors = re.findall(r"(?m)^E +(.*)", report.longreprtext)
        text = "\n".join(errors) or report.longreprtext
        self._recorded.add(report.nodeid)
        self._write({"name": report.nodeid, "outcome": report.outcome, "text": text})

    def _write(self, line: dict[str, str] | None) -> None:
        with self._file.open("a", encoding="utf-8") as file:
            print(json.dumps(line), file=file)
