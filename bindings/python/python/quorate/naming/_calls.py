"""One client's conversation with one object: the handshake, then calls and batches."""

from __future__ import annotations

import logging
import socket
from abc import ABC, abstractmethod
from collections.abc import Collection, Sized
from dataclasses import dataclass
from typing import Any, NamedTuple

from . import _codecs, _frames
from ._codecs import Codec
from ._errors import FrameError, MessageTooLargeError, Refusal, SerializeError, UnknownObjectError
from ._frames import Frame
from ._pyro import Libraries

#: Pyro's id of the object that describes a port.
DAEMON = "Pyro.Daemon"

HANDSHAKE_SECONDS = 5.0
MAX_HANDSHAKE_BYTES = 16 << 10
#: For the rest of a request that has begun, and for a reply to be read.
MESSAGE_SECONDS = 30.0
#: A short batch could otherwise ask for the whole list of names thousands of times.
MAX_BATCH_ITEMS = 1_000_000
#: A client reads no reply before it has sent its request, so a refused one is read to its end. This
#: is Pyro5's own limit for a message.
MAX_SKIPPED_BYTES = 1 << 30

_log = logging.getLogger("quorate.naming")


class Caller(NamedTuple):
    """A client's codec, and the location at which the client reaches this port."""

    codec: Codec
    location: str


class Target(ABC):
    """The object of a port."""

    #: The object's part of its URI.
    id: str
    max_request_bytes: int
    #: Exception classes that clients can build, besides Python's and Pyro's.
    exceptions: Collection[type[Exception]] = ()

    @abstractmethod
    def members(self, version: int) -> tuple[Collection[str], Collection[str]]:
        """The methods and attributes for a client that connects. An exception refuses it."""

    def oneway(self) -> Collection[str]:
        """The methods for which a client waits for no reply."""
        return ()

    @abstractmethod
    def call(self, caller: Caller, method: str, args: list[Any], kwargs: dict[str, Any]) -> Any:
        """Runs a method, or Pyro's ``__getattr__`` or ``__setattr__``, if it is a member."""


@dataclass
class Protocol:
    """The settings that all conversations of a port share."""

    libraries: Libraries
    target: Target
    key: bytes | None

    def __post_init__(self) -> None:
        self._codecs = _codecs.accepted(self.libraries)
        self._idle = self.libraries.setting("COMMTIMEOUT", 0.0) or None
        most = self.libraries.setting("MAX_MESSAGE_SIZE", 0) or self.target.max_request_bytes
        self._max_bytes = min(most, self.target.max_request_bytes)

    def converse(self, sock: socket.socket, location: str) -> None:
        """Answers until the connection ends with ``EOFError``, ``OSError`` or ``FrameError``."""
        limit = HANDSHAKE_SECONDS
        request = _frames.receive(sock, self.key, MAX_HANDSHAKE_BYTES, limit, limit)
        self._greet(sock, request)
        while True:
            request = self._receive(sock)
            if request.distrust:
                raise FrameError(request.distrust)
            if request.kind == _frames.PING:
                self._send(sock, request, _frames.PING, 0, b"pong")
                continue
            if request.kind != _frames.INVOKE:
                raise FrameError(f"expected a call, but received a message of kind {request.kind}")
            flags, body = self._answer(request, Caller(self._codec(request), location))
            if not request.flags & _frames.ONEWAY:
                self._send(sock, request, _frames.RESULT, flags, body)

    def _receive(self, sock: socket.socket) -> Frame:
        try:
            return _frames.receive(sock, self.key, self._max_bytes, self._idle, MESSAGE_SECONDS)
        except _frames.TooLarge as error:
            if error.unread <= MAX_SKIPPED_BYTES:
                _frames.skip(sock, error.unread, MESSAGE_SECONDS)
            if not error.frame.flags & _frames.ONEWAY:
                codec = self._codec(error.frame)
                refusal = MessageTooLargeError(
                    f"the call was not run: the request exceeds the limit of {self._max_bytes} "
                    "bytes. Send less data in each call"
                )
                body = codec.dumps(codec.exception(refusal))
                self._send(sock, error.frame, _frames.RESULT, _frames.EXCEPTION, body)
            raise

    def _send(
        self, sock: socket.socket, request: Frame, kind: int, flags: int, body: bytes
    ) -> None:
        sock.settimeout(MESSAGE_SECONDS)
        sock.sendall(_frames.reply(request, kind, flags, body, self.key))

    def _codec(self, request: Frame) -> Codec:
        codec = self._codecs.get((request.version, request.serializer))
        if codec is None:
            raise FrameError(
                f"the serializer {request.serializer} is not accepted. Install it on the server "
                "and, for Pyro4, list it in PYRO_SERIALIZERS_ACCEPTED"
            )
        return codec

    def _greet(self, sock: socket.socket, request: Frame) -> None:
        try:
            if request.distrust or request.kind != _frames.CONNECT:
                raise FrameError(request.distrust or "the first message is not a handshake")
            codec = self._codec(request)
            hello = codec.loads(request.body)
            answer: Any = "hello"
            flags = request.flags & _frames.WITH_MEMBERS if request.version == 4 else 0
            if flags or request.version == 5:
                answer = {"handshake": answer, "meta": self._members(codec, hello["object"])}
            body = codec.dumps(answer)
        except Exception as error:
            serializer, codec = _codecs.fallback(self.libraries, request.version)
            refused, reason = request._replace(serializer=serializer), ascii(str(error))[1:-1][:500]
            self._send(sock, refused, _frames.CONNECT_FAIL, 0, codec.dumps(reason))
            raise FrameError(reason) from error
        self._send(sock, request, _frames.CONNECT_OK, flags, body)

    def _members(self, codec: Codec, target: str) -> dict[str, list[str]]:
        methods: Collection[str] = ("get_metadata", "info", "ping", "registered")
        attributes: Collection[str] = ()
        oneway: Collection[str] = ()
        if self._check(target) != DAEMON:
            methods, attributes = self.target.members(codec.version)
            oneway = self.target.oneway()
        return {"methods": sorted(methods), "attrs": sorted(attributes), "oneway": sorted(oneway)}

    def _check(self, target: str) -> str:
        if target not in (DAEMON, self.target.id):
            raise UnknownObjectError("unknown object")
        return target

    def _answer(self, request: Frame, caller: Caller) -> tuple[int, bytes]:
        codec = caller.codec
        try:
            target, method, args, kwargs = codec.call(request.body)
            if request.flags & _frames.BATCH:
                return _frames.BATCH, codec.dumps(self._batch(caller, target, args))
            return 0, codec.dumps(self._call(caller, target, method, args, kwargs))
        except Exception as error:
            if request.flags & _frames.ONEWAY:
                _log.warning("a oneway call of %s failed: %.500r", self.target.id, error)
            try:
                body = codec.dumps(codec.exception(error, self.target.exceptions))
            except SerializeError:
                body = codec.dumps(codec.exception(Refusal(ascii(error))))
            return _frames.EXCEPTION, body

    def _batch(self, caller: Caller, target: str, calls: list[Any]) -> list[Any]:
        results: list[Any] = []
        items = 0
        for call in calls:
            try:
                if items > MAX_BATCH_ITEMS:
                    raise Refusal(
                        "the batch's results are too large, so its remaining calls were not run"
                    )
                method, args, kwargs = call
                result = self._call(caller, target, method, list(args), kwargs or {})
            except Exception as error:
                raised = caller.codec.exception(error, self.target.exceptions)
                return [*results, caller.codec.batched(raised)]
            results.append(result)
            items += len(result) if isinstance(result, Sized) else 1
        return results

    def _call(
        self, caller: Caller, target: str, method: str, args: list[Any], kwargs: dict[str, Any]
    ) -> Any:
        if self._check(target) != DAEMON:
            return self.target.call(caller, method, args, kwargs)
        match method:
            case "get_metadata":
                return self._members(caller.codec, args[0] if args else kwargs["objectId"])
            case "info":
                return f"{DAEMON} of Quorate at {caller.location}"
            case "ping":
                return None
            case "registered":
                return [DAEMON, self.target.id]
        raise AttributeError(f"{DAEMON} has no method {method!r}")
