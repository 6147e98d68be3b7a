"""Contenders take turns, their answers are compared, and their times become a table."""

from __future__ import annotations

import gc
import importlib
import math
import operator
import random
import statistics
import sys
import time
from collections.abc import Callable, Iterable, Mapping, Sequence
from typing import Any

#: Little data and one round: to see that a benchmark works, and that the answers agree.
IS_QUICK = "--quick" in sys.argv

Work = Callable[[Any], Any]


def peer(name: str) -> Any:
    """The module; None if it is not installed."""
    try:
        return importlib.import_module(name)
    except ModuleNotFoundError:
        print(f"{name} is left out: it is not installed\n")
        return None


def race(
    works: Mapping[str, Work],
    rounds: Iterable[Any],
    is_same: Callable[[Any, Any], bool] = operator.eq,
) -> dict[str, float]:
    """The median seconds of each work. In a round all get the same argument, and must agree."""
    times: dict[str, list[float]] = {name: [] for name in works}
    for given in rounds:
        answers = {}
        # The first contender pays for bringing the argument into the cache.
        for name in random.sample(list(works), len(works)):
            gc.freeze()  # or one contender's collection would visit the objects of all
            start = time.perf_counter()
            answers[name] = works[name](given)
            times[name].append(time.perf_counter() - start)
        first, *others = works
        for name in others:
            if not is_same(answers[first], answers[name]):
                raise AssertionError(f"{first} and {name} disagree about {given!r:.500}")
        if IS_QUICK:
            break
    return {name: statistics.median(taken) for name, taken in times.items()}


def are_same_rows(these: Sequence[Any], those: Sequence[Any]) -> bool:
    """Sums depend on the order of their terms, and SQLite has dates as text."""

    def is_same(one: Any, other: Any) -> bool:
        if isinstance(one, int | float) and isinstance(other, int | float):
            return math.isclose(one, other, rel_tol=1e-9)
        return str(one) == str(other)

    return [*map(len, these)] == [*map(len, those)] and all(
        all(map(is_same, *rows)) for rows in zip(these, those, strict=True)
    )


class Table:
    """Prints Markdown. A ratio is the best rival's time divided by that of one of `ours`."""

    def __init__(
        self, title: str, names: Iterable[str], ours: list[str], rivals: list[str]
    ) -> None:
        self.names, self.ours, self.rivals = list(names), ours, rivals
        head = [title, *self.names, *(f"ratio, {name}" for name in ours)]
        print(f"\n| {' | '.join(head)} |\n{'| --- ' * len(head)}|")

    def row(self, title: str, seconds: Mapping[str, float], factor: float) -> None:
        best = min((seconds[name] for name in self.rivals if name in seconds), default=None)
        cells = [_figure(seconds[it] * factor, 3) if it in seconds else "" for it in self.names]
        cells += [
            _figure(best / seconds[it], 2) if best and it in seconds else "" for it in self.ours
        ]
        print(f"| {title} | {' | '.join(cells)} |", flush=True)


def _figure(value: float, digits: int) -> str:
    return f"{value:.{max(digits - 1 - math.floor(math.log10(value)), 0)}f}"
