"""Reads `benches/results`: a step's file has its command, its run, an empty line and its output."""

import json
import re
from dataclasses import dataclass
from pathlib import Path

ROOT = Path(__file__).resolve().parents[2]
RESULTS = ROOT / "benches/results"
MACHINE = RESULTS / "machine.json"
#: The manual's page. The plots are in its directory.
SUMMARY_PAGE = ROOT / "docs/internals/performance.md"
#: The pages of tables. Their prose is not generated, so a new run must not delete them.
TABLE_PAGES = sorted(RESULTS.glob("*.md"))

#: The head, and then the lines.
Table = list[list[str]]
#: The fields of a `Row` of `benches/report`.
Row = dict[str, str]


@dataclass
class Result:
    command: str
    run: str
    text: str

    @staticmethod
    def of(step: str) -> "Result":
        command, run, _, text = (RESULTS / f"{step}.txt").read_text().split("\n", 3)
        return Result(command, run, text)

    def tables(self) -> list[Table]:
        """The Markdown tables of the output."""
        blocks = [block.splitlines() for block in re.findall(r"(?m)(?:^\|.*\n)+", self.text)]
        return [
            [[cell.strip() for cell in line.split("|")[1:-1]] for line in [head, *lines]]
            for head, _, *lines in blocks
        ]

    def rows(self, **wanted: str) -> list[Row]:
        """The rows with these values, from JSON or from a table. `at` is the field `from`."""
        if self.text.startswith("["):
            rows = [{name: str(row[name]) for name in row} for row in json.loads(self.text)]
        else:
            head, *lines = self.tables()[0]
            rows = [dict(zip(head, line, strict=True)) for line in lines]
            for row in rows:
                row["median"], row["unit"] = row["median"].split(" ", 1)
                row["min"], row["max"] = row["min to max"].split(" to ")
                row["at"] = row.get("from", "")
        return [row for row in rows if wanted.items() <= row.items()]


def number(figure: str | float) -> str:
    """Three digits, with thousands set apart by a space that does not break."""
    rounded = float(f"{float(figure):.3g}")
    return f"{rounded:,.0f}".replace(",", "\u00a0") if rounded >= 1000 else f"{rounded:g}"
