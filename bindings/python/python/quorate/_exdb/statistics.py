"""Counts and sizes, with eXtremeDB's keys beside those of the library."""

from __future__ import annotations

import os
from pathlib import Path
from typing import Any

from ..status import Statistics
from .dictionary import Class, Index


def of_database(counted: Statistics, page_size: int, folder: Path | None) -> dict[str, Any]:
    """There are no pages: the sizes are reported in pages of ``page_size`` bytes."""
    free = counted["allowed_bytes"] - counted["used_bytes"]
    told: dict[str, Any] = {
        **counted,
        "TotalPages": counted["allowed_bytes"] // page_size,
        "FreePages": max(free, 0) // page_size,
        "PageSize": page_size,
    }
    if folder is not None:
        told["DataFileSize"] = sum(map(_bytes_in, folder.glob("checkpoint-*")))
        told["LogFileSize"] = _bytes_in(folder / "log")
        told["UsedDatabaseSize"] = counted["used_bytes"]
    return told


def _bytes_in(folder: Path) -> int:
    """The disk space of the folder's files. A file may be deleted meanwhile."""
    size = 0
    for path in folder.glob("*"):
        try:
            size += os.stat(path).st_blocks * 512
        except FileNotFoundError:
            continue
    return size


def of_class(records: int) -> dict[str, int]:
    """Sizes are not counted per class, and are reported as 0."""
    return {
        "ObjectsNum": records,
        "VersionsNum": records,
        "CorePages": 0,
        "BlobPages": 0,
        "CoreSpace": 0,
    }


def of_index(cls: Class, code: int, index: Index, records: int) -> dict[str, Any]:
    """The comparisons of a search are estimated from the kind of the index and its entries."""
    steps = 1 if index.kind == "hash" else max(records.bit_length(), 1)
    return {
        "ClassCode": code,
        "Type": 2 if index.kind == "hash" else 1,
        "Label": f"{cls.name}.{index.name}",
        "KeysNum": records,
        "PagesNum": 0,
        "AvgCmp": steps,
        "MaxCmp": steps,
    }
