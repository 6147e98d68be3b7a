"""The stored form of a znode's data, which nd_service_registry shares, and the cache file."""

from __future__ import annotations

import json
import os
import time
from collections.abc import Mapping
from typing import Any

from ._cache import load_dict, save_dict

__all__ = ["Data", "decode", "default_data", "encode", "load_dict", "save_dict"]

#: The data of a registration.
Data = Mapping[str, Any] | str | None


def default_data() -> dict[str, Any]:
    """The keys that each registration adds to its data."""
    return {"pid": os.getpid(), "created": time.strftime("%Y-%m-%d %H:%M:%S")}


def encode(data: Data = None) -> bytes:
    """A JSON object of ``default_data()`` and ``data``. A string is stored under
    ``string_value``."""
    whole = default_data()
    whole.update({"string_value": data} if isinstance(data, str) else data or {})
    # Programs that replace `default_data` by an empty one store plain texts.
    if list(whole) == ["string_value"] and isinstance(whole["string_value"], str):
        return whole["string_value"].encode()
    return json.dumps(whole, separators=(",", ":")).encode() if whole else b""


def decode(data: bytes | str | None) -> dict[str, Any] | None:
    """The dict of a znode's value, or None for an empty value.

    Any value but a JSON object goes under ``string_value``. Bytes that are not UTF-8 become U+FFFD.
    """
    if not data:
        return None
    stripped = data.strip()
    text = stripped if isinstance(stripped, str) else stripped.decode(errors="replace")
    if text.startswith("{"):
        try:
            return dict(json.loads(text))
        except (ValueError, RecursionError):
            pass
    return {"string_value": text} if text else {}
