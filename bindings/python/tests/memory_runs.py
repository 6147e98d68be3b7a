"""Does random work on databases, and holds their resident memory to the manual's bounds.

    python tests/memory_runs.py --minutes 60   from a random seed on, or from --first
    python tests/memory_runs.py --seed 17      one run, with its steps

The databases run in child processes (``memory_child.py``), and this one watches them from outside
(``memory_process.py``). ``memory_bounds.py`` has the bounds, ``memory_sites.py`` the kinds of
databases, ``memory_work.py`` and ``memory_ulimit.py`` the steps, and ``memory_model.py`` the data
that they must leave. A seed fixes the work, but not when the database's own threads run.
"""

from __future__ import annotations

import argparse
import itertools
import sys
import tempfile
import time
import traceback
from pathlib import Path
from random import Random

from memory_bounds import Breach
from memory_sites import Nodes, Site
from memory_ulimit import CappedWork
from memory_work import Work

#: The seeds take turns among these.
KINDS = ["in memory", "durable", "shared", "nodes", "under ulimit", "nodes under ulimit"]


def run_seed(seed: int, is_shown: bool = False) -> str | None:
    """The story of the run, if it has failed."""
    steps: list[str] = []

    def tell(line: str) -> None:
        steps.append(line)
        if is_shown:
            print(line, flush=True)

    kind = KINDS[seed % len(KINDS)]
    with tempfile.TemporaryDirectory() as folder:
        try:
            with (Nodes if "nodes" in kind else Site)(
                Random(seed), Path(folder), tell, kind
            ) as site:
                tell(f"seed {seed}, {kind}: {site}")
                site.begin()
                (CappedWork if site.is_capped else Work)(site).run()
        except Exception as error:
            cause = str(error) if isinstance(error, Breach) else traceback.format_exc()
            step = next((it for it in reversed(steps) if it.startswith("step")), "its start")
            failed = f"seed {seed} ({kind}) failed in {step}; replay it with --seed {seed}"
            return "\n".join([*([] if is_shown else steps), *logs(Path(folder)), cause, failed])
    return None


def logs(folder: Path) -> list[str]:
    """The last lines that each process has logged."""
    files = sorted(folder.glob("*.log"))
    return [f"{it.name}: {line}" for it in files for line in it.read_text().splitlines()[-4:]]


def main() -> bool:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--minutes", type=float, default=60)
    parser.add_argument("--first", type=int, default=time.time_ns() % 10**9, help="the first seed")
    parser.add_argument("--seed", type=int, help="run only this one, and print its steps")
    options = parser.parse_args()
    if options.seed is not None:
        story = run_seed(options.seed, is_shown=True)
        print(story or "it passed")
        return story is None
    end = time.monotonic() + options.minutes * 60
    count = failed = 0
    for seed in itertools.takewhile(
        lambda _: time.monotonic() < end, itertools.count(options.first)
    ):
        count += 1
        if story := run_seed(seed):
            print(story, end="\n\n", flush=True)
            failed += 1
    print(f"{count} runs from seed {options.first}, {failed} failed")
    return not failed


if __name__ == "__main__":
    sys.exit(not main())
