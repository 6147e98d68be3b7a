"""Passes the library's log on to the logger ``quorate``."""

from __future__ import annotations

import logging

from . import _native


def forward(least: int = logging.NOTSET) -> None:
    """Forwards the messages that the logger's current level lets pass, but none below ``least``."""
    _native.forward_logs(min(max(logging.getLogger("quorate").getEffectiveLevel(), least), 255))
