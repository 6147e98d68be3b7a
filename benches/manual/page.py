"""Fills the performance pages, their plots and the README's figures from `benches/results`.

The text between `<!-- VIEW STEP... -->` and `<!-- end -->` becomes the steps' commands and the
tables that this function of `views.py` or `summary.py` makes of them. Only the standard library is
needed.
"""

import argparse
import re
import sys
from collections import Counter
from pathlib import Path

import summary
import views
from results import ROOT, SUMMARY_PAGE, TABLE_PAGES, Result, Table, number

README = ROOT / "README.md"
BLOCK = re.compile(r"(?ms)^<!-- (\w+)([\w -]*) -->\n.*?^<!-- end -->$")
FIGURE = re.compile(r"\d+(\.\d+)?")


def markdown(table: Table) -> str:
    head, *lines = table
    if not lines or any(len(line) != len(head) for line in lines):
        raise ValueError(f"a benchmark's output does not fit its view: {table}")
    lines = [[number(it) if FIGURE.fullmatch(it) else it for it in line] for line in lines]
    return "\n".join(f"| {' | '.join(line)} |" for line in [head, ["---"] * len(head), *lines])


def block(found: re.Match[str]) -> str:
    view, steps = found[1], found[2].split()
    results = [Result.of(step) for step in steps]
    make = getattr(views, view, None) or getattr(summary, view)
    tables = [markdown(table) for table in make(*results)]
    notes = [f"Step `{step}`: `{it.command}`" for step, it in zip(steps, results, strict=True)]
    lost = [turn for it in results for turn in re.findall(r"(?m)^(.* clients): ", it.text)]
    for turn, count in Counter(lost).items():
        notes.append(f"Turns that ended with an error and do not count: {count} of `{turn}`.")
    return "\n\n".join([f"<!-- {view}{found[2]} -->", *tables, *notes, "<!-- end -->"])


def files() -> dict[Path, str]:
    folder = SUMMARY_PAGE.parent
    plots = {folder / f"performance-{name}.svg": it for name, it in views.plots().items()}
    pages = [*TABLE_PAGES, SUMMARY_PAGE, README]
    return {page: BLOCK.sub(block, page.read_text("utf-8")) for page in pages} | plots


def write() -> None:
    for path, text in files().items():
        path.write_text(text, "utf-8")


def check() -> None:
    for path, text in files().items():
        if not path.exists() or path.read_text("utf-8") != text:
            sys.exit(f"{path.relative_to(ROOT)} is stale: run python3 benches/manual/page.py")


if __name__ == "__main__":
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--check", action="store_true", help="write nothing, and fail if stale")
    if parser.parse_args().check:
        check()
    else:
        write()
