"""The values that serve one process and hold no data, so that nothing is lost with them."""

from __future__ import annotations

import functools
import inspect
import io
import logging
import re
import socket
import struct
import threading
from collections import defaultdict
from concurrent.futures import Executor
from types import ModuleType
from typing import Any

from .frozen import PLAIN, items_of

_LOCKS = (type(threading.Lock()), type(threading.RLock()), threading.Condition, threading.Semaphore)
_LOGS = (logging.Logger, logging.LoggerAdapter, logging.Handler, BaseException)
_CODE = (type, ModuleType, functools.partial, re.Pattern, struct.Struct)
_RESOURCES = (socket.socket, io.IOBase, threading.Thread, threading.local, Executor)


def is_tool(value: Any, levels: int = 3) -> bool:
    """True for a lock, logger, socket, function or the like, and for a container of only these."""
    if type(value) in PLAIN:
        if not value:
            return type(value) is defaultdict and _makes_locks(value.default_factory)
        return levels > 0 and all(is_tool(item, levels - 1) for item in items_of(value))
    if isinstance(value, io.StringIO | io.BytesIO):
        return False
    return inspect.isroutine(value) or isinstance(value, _LOCKS + _LOGS + _CODE + _RESOURCES)


def _makes_locks(factory: object) -> bool:
    return factory in (threading.Lock, threading.RLock, *_LOCKS)
