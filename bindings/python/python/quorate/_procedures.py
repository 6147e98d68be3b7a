"""Procedures: functions that nodes register by name, and that the leader runs for any caller.

Arguments and answers travel as JSON: the arguments as an array, the answer as one value. So nodes
that are written in other languages can call them, and offer their own.
"""

from __future__ import annotations

import json
import logging
from collections.abc import Callable, Iterable, Mapping
from typing import Any

from . import _native
from ._errors import ParameterError
from ._functions import finished

_log = logging.getLogger("quorate")
# `json.dumps` with an option makes an encoder for each call.
_ENCODER = json.JSONEncoder(allow_nan=False)
_DECODER = json.JSONDecoder()


def by_name(functions: Iterable[Callable[..., Any]]) -> dict[str, Callable[..., Any]]:
    """The functions by their names, which must differ."""
    named: dict[str, Callable[..., Any]] = {}
    for function in functions:
        if function.__name__ in named:
            message = f"the database was not opened: two procedures are named {function.__name__}"
            raise ParameterError(message)
        named[function.__name__] = function
    return named


def register(
    native: _native.Database,
    procedures: dict[str, Callable[..., Any]],
    built_in: Mapping[str, Callable[[_native.Transaction, bytes], bytes]],
) -> None:
    """Lets every node call them while this one leads. The ``built_in`` ones take bytes."""

    def run(name: str, tx: _native.Transaction, arguments: bytes) -> bytes:
        if name in built_in:
            return built_in[name](tx, arguments)
        try:
            return encode(finished(procedures[name](tx, *decode(arguments)), name))
        except Exception:
            _log.debug("procedure %s raised an exception", name, exc_info=True)
            raise

    native.register([*procedures, *built_in], run)


def encode(value: Any) -> bytes:
    """Encodes arguments or a result as JSON.

    Raises: ``TypeError`` or ``ValueError`` if JSON cannot represent the value.
    """
    return _native.plain_json(value) or _ENCODER.encode(value).encode()


def decode(data: bytes) -> Any:
    """As ``json.loads``, which spends most of its time looking for other encodings and blanks."""
    try:
        text = data.decode()
        value, end = _DECODER.raw_decode(text)
        if end == len(text):
            return value
    except ValueError:
        pass
    return json.loads(data)
