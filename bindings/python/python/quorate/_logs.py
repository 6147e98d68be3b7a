"""Passes the library's log on to the logger ``quorate``."""

from __future__ import annotations

import logging

from . import _native

#: The levels of a settings file.
_LEVELS = {"error": 40, "warn": 30, "info": 20, "debug": 10, "trace": 5}

_all = logging.getLogger("quorate")
_audit = logging.getLogger("quorate.audit")


def forward(least: int = logging.NOTSET) -> None:
    """Forwards the messages that the loggers' current levels let pass, but none below ``least``."""
    wanted = min(_all.getEffectiveLevel(), _audit.getEffectiveLevel())
    _native.forward_logs(min(max(wanted, least), 255))


def set_up_for_node(level: str | None) -> None:
    """Takes a settings file's ``log_level``. Without one, changes of members, leaders, schemas and
    rights are shown as by ``quorate serve``, unless the program has chosen a level."""
    if level is not None:
        _all.setLevel(_LEVELS[level])
    elif not (_all.level or _audit.level):
        _audit.setLevel(logging.INFO)
    if not _all.hasHandlers():  # Python would print only the warnings
        fallback = logging.StreamHandler()
        fallback.setFormatter(logging.Formatter("%(asctime)s %(levelname)s %(name)s: %(message)s"))
        fallback.addFilter(lambda _: not logging.root.handlers and _all.handlers == [fallback])
        _all.addHandler(fallback)
    forward()
