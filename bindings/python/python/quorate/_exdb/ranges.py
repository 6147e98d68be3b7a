"""Fits the numbers of a program into the ranges of the library's options."""

from __future__ import annotations

import operator
from dataclasses import dataclass
from typing import Any

from .._errors import ParameterError


@dataclass(frozen=True)
class Range:
    """An option of the library, with its least and its greatest value."""

    option: str
    least: int
    most: int

    def fitted(self, name: str, value: object, notes: list[str]) -> dict[str, int]:
        """The option with the value nearest to that of the argument ``name``. 0 and None give no
        option, which leaves the choice to the library."""
        if value is None or (asked := whole(name, value)) == 0:
            return {}
        used = min(max(asked, self.least), self.most)
        if used != asked:
            notes.append(
                f"{name} is {asked}, which is outside the range {self.least} to {self.most}. "
                f"Using {used} instead"
            )
        return {self.option: used}


def whole(name: str, value: Any) -> int:
    """The value of an argument that must be a whole number from 0 on."""
    if not hasattr(value, "__index__") or operator.index(value) < 0:
        raise ParameterError(
            f"{name} must be a positive integer, or 0 for the default, not {value!r}"
        )
    return operator.index(value)
