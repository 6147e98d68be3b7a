"""The bodies of messages: calls, results, URIs and exceptions, for each version and serializer.

Pyro's serializers write the replies. They do not read the requests, because they would build any
proxy that a client names, and using a proxy connects to an address of the client's choice.
"""

from __future__ import annotations

import builtins
import importlib
import json
import threading
from collections.abc import Collection
from contextlib import nullcontext, suppress
from typing import Any

from .._errors import ParameterError
from . import _marshal
from ._errors import Refusal, SerializeError
from ._pyro import Libraries, location

_IDS = {
    4: {
        "serpent": 1,
        "json": 2,
        "marshal": 3,
        "pickle": 4,
        "dill": 5,
        "msgpack": 6,
        "cloudpickle": 7,
    },
    5: {"serpent": 1, "marshal": 2, "json": 3, "msgpack": 4},
}
_PICKLES = {"pickle", "dill", "cloudpickle"}
_ACCEPTED_BY_PYRO4 = {"serpent", "marshal", "json"}

#: Parsing takes hundreds of times a message's size in memory, so large ones take turns.
_LARGE_BYTES = 16 << 10
_large_turn = threading.Lock()


def accepted(libraries: Libraries) -> dict[tuple[int, int], Codec]:
    """The codecs by version and serializer id: those that Pyro's own daemons would accept."""
    chosen = libraries.setting("SERIALIZERS_ACCEPTED", _ACCEPTED_BY_PYRO4)
    codecs = {}
    for version, ids in _IDS.items():
        for name in chosen if version == 4 else ids:
            serializer = libraries.serializer(version, name)
            if serializer is not None and name in ids:
                codecs[version, ids[name]] = Codec(libraries, version, name, serializer)
            elif version == 4:
                raise ParameterError(
                    f"PYRO_SERIALIZERS_ACCEPTED names {name!r}, which is unknown or not installed"
                )
    return codecs


def fallback(libraries: Libraries, version: int) -> tuple[int, Codec]:
    """The serializer id and the codec of a refusal, which every client can read."""
    serializer = libraries.serializer(version, "serpent")
    return _IDS[version]["serpent"], Codec(libraries, version, "serpent", serializer)


class Codec:
    """One serializer, as one version of Pyro uses it."""

    def __init__(self, libraries: Libraries, version: int, name: str, serializer: Any) -> None:
        self.version = version
        self._libraries, self._name, self._serializer = libraries, name, serializer

    def loads(self, body: bytes) -> Any:
        """Plain data. A URI becomes its text."""
        try:
            with _large_turn if len(body) > _LARGE_BYTES else nullcontext():
                if self._name in _PICKLES:
                    return self._serializer.loads(body)
                return self._revive(self._parse(body))
        except Exception as error:
            reason = f"{type(error).__name__}: {error}"[:200]
            raise SerializeError(f"the request cannot be read ({reason})") from error

    def call(self, body: bytes) -> tuple[str, str, list[Any], dict[str, Any]]:
        """The object's id, the method, and its arguments."""
        call = self.loads(body)
        if isinstance(call, dict):  # json
            call = [call.get(part) for part in ("object", "method", "params", "kwargs")]
        match call:
            case [str(target), str(method), [*args], dict() | None as kwargs]:
                return target, method, args, kwargs or {}
        raise SerializeError("the request is not a call")

    def dumps(self, value: Any) -> bytes:
        """The body of a reply."""
        try:
            return bytes(self._serializer.dumps(value))
        except Exception as error:
            raise SerializeError(
                f"the call completed, but {self._name} cannot encode its result: {error}"
            ) from error

    def uri(self, text: str) -> Any:
        """A value that the client receives as a URI object."""
        uri = self._libraries.uri(text)
        if self._name in _PICKLES:
            return uri
        state = (uri.protocol, uri.object, uri.sockname, uri.host, uri.port)
        return {"__class__": f"Pyro{self.version}.core.URI", "state": state}

    def exception(self, error: Exception, known: Collection[type[Exception]] = ()) -> Any:
        """A value that the client raises. It has no traceback, which would show the server's files.

        A client can build only Python's and Pyro's exceptions and the ``known`` ones. Another class
        becomes its nearest built-in base, with its own name in the message.
        """
        kind, args = self._sendable(error, known)
        if self._name in _PICKLES:
            errors = self._libraries.module(4).errors
            return (getattr(errors, kind) if isinstance(kind, str) else kind)(*args)
        if isinstance(kind, str):
            name = f"Pyro{self.version}.errors.{kind}"
        else:
            name = f"{kind.__module__}.{kind.__name__}"
        attributes = vars(error) if type(error) in known else {}
        return {"__class__": name, "__exception__": True, "args": args, "attributes": attributes}

    def batched(self, exception: Any) -> Any:
        """An exception's value as an item of a batch's results."""
        if self._name in _PICKLES:
            return self._libraries.module(4).futures._ExceptionWrapper(exception)
        module = "Pyro4.futures" if self.version == 4 else "Pyro5.core"
        return {"__class__": f"{module}._ExceptionWrapper", "exception": exception}

    def _sendable(
        self, error: Exception, known: Collection[type[Exception]]
    ) -> tuple[str | type[Exception], tuple[Any, ...]]:
        own = type(error)
        text = str(error).encode(errors="backslashreplace").decode()
        if isinstance(error, Refusal):
            return error.kind, (text,)
        if own in known:
            return own, error.args
        if _is_builtin(own) and all(isinstance(one, str | int | float) for one in error.args):
            return own, error.args
        text = text if _is_builtin(own) else f"{own.__name__}: {text}"
        for base in own.__mro__:
            if _is_builtin(base) and issubclass(base, Exception) and base is not Exception:
                with suppress(TypeError):  # some need more than a message
                    base(text)
                    return base, (text,)
        return "PyroError", (text,)

    def _parse(self, body: bytes) -> Any:
        if self._name == "json":
            return json.loads(body)
        if self._name == "marshal":
            return _marshal.loads(body)
        library = importlib.import_module(self._name)
        if self._name == "msgpack":
            return library.unpackb(body, raw=False, ext_hook=self._serializer.ext_hook)
        return library.loads(body)

    def _revive(self, value: Any) -> Any:
        if type(value) in (list, tuple):
            return type(value)([self._revive(item) for item in value])
        if not isinstance(value, dict):
            return value
        if "__class__" not in value:
            return {key: self._revive(item) for key, item in value.items()}
        name = value["__class__"]
        if name == f"Pyro{self.version}.core.URI":
            return _uri_text(*value["state"])
        is_name = isinstance(name, str) and name.isprintable()
        if not is_name or name.startswith(("Pyro4.", "Pyro5.")) or value.get("__exception__"):
            raise ValueError(f"the class {name!r} is not accepted")
        # Left are serpent's NaN and the classes that this program has registered with Pyro.
        return self._serializer.dict_to_class(value)


def _is_builtin(kind: type) -> bool:
    return getattr(builtins, kind.__name__, None) is kind


def _uri_text(protocol: str, target: Any, path: str | None, host: str | None, port: int) -> str:
    named = target if isinstance(target, str) else ",".join(sorted(target))
    place = f"@{location(host, port)}" if host else f"@./u:{path}" if path else ""
    return f"{protocol}:{named}{place}"
