"""Paths, identifiers and the order of sequential znodes."""

from __future__ import annotations

import re
from collections.abc import Iterable
from contextlib import suppress

from ..zookeeper import NoNodeError, SessionBase

#: The server prints a signed 32-bit counter with ten places, of which the sign may take one.
SEQUENCE = r"(?P<sequence>-?[0-9]{10}|-[0-9]{9})\Z"


def normal(path: str) -> str:
    """Accepts the spellings that kazoo accepts, such as ``"locks/a/"``."""
    if not isinstance(path, str):
        raise TypeError(f"path must be a str, not {type(path).__name__}")
    return "/" + "/".join(filter(None, path.split("/")))


def child(folder: str, name: str) -> str:
    return f"{folder.rstrip('/')}/{name}"


def encoded(identifier: object) -> bytes:
    return str(identifier or "").encode()


def distance(number: int, origin: int) -> int:
    """Negative if ``number`` was given out before ``origin``, also if the counter has wrapped."""
    return (number - origin + 2**31) % 2**32 - 2**31


def in_order(names: Iterable[str], pattern: re.Pattern[str]) -> list[str]:
    """The names that match a pattern which ends with ``SEQUENCE``, oldest first."""
    numbered = [(int(found["sequence"]), name) for name in names if (found := pattern.search(name))]
    origin = numbered[0][0] if numbered else 0
    return [name for _, name in sorted(numbered, key=lambda it: distance(it[0], origin))]


def children(session: SessionBase, folder: str) -> list[str]:
    """A missing folder has no children."""
    try:
        return session.get_children(folder)
    except NoNodeError:
        return []


def identifiers(session: SessionBase, folder: str, names: Iterable[str]) -> list[str]:
    """The values of those children that still exist, as text."""
    found = []
    for name in names:
        with suppress(NoNodeError):
            value, _ = session.get(child(folder, name))
            found.append((value or b"").decode(errors="replace"))
    return found
