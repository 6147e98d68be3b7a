"""Paths and server addresses in the forms that kazoo accepts."""

from __future__ import annotations

import re
from collections.abc import Iterator, Sequence

from .._errors import ParameterError

#: The characters that ZooKeeper refuses in a path.
_FORBIDDEN = re.compile("[\x00-\x1f\x7f-\x9f\ud800-\uf8ff\ufff0-\U0010ffff]")


def normal(path: str) -> str:
    """The path with one leading slash and without empty names."""
    if not isinstance(path, str):
        raise TypeError(f"path must be a str, not {type(path).__name__}")
    names = [name for name in path.split("/") if name]
    if "." in names or ".." in names or _FORBIDDEN.search(path):
        raise ParameterError(
            f"{path!r} is not a valid znode path. Remove '.', '..' and control characters"
        )
    return "/" + "/".join(names)


def parent(path: str) -> str:
    return path.rpartition("/")[0] or "/"


def lineage(path: str) -> Iterator[str]:
    """A normal path, then its ancestors up to the root."""
    while path != "/":
        yield path
        path = parent(path)
    yield path


def split_hosts(server: str | Sequence[str]) -> tuple[str, str]:
    """The hosts and the chroot of ``"a:2181,b:2181/app"``, or of a list of such addresses."""
    entries = [server] if isinstance(server, str) else server
    if not isinstance(entries, list | tuple) or not all(isinstance(it, str) for it in entries):
        raise TypeError("server must be an address, a list of addresses or a quorate.Database")
    parts = [entry.partition("/") for entry in entries]
    chroots = {normal(chroot) for _, _, chroot in parts} - {"/"}
    if len(chroots) > 1:
        raise ParameterError(
            f"the servers have different chroots {sorted(chroots)!r}. Use only one"
        )
    hosts = [host.strip() for listed, _, _ in parts for host in listed.split(",")]
    return ",".join(filter(None, hosts)), "".join(chroots)
