"""The messages of Pyro4 and Pyro5 on a socket.

Both begin with ``PYRO`` and two bytes of protocol version, which tell the rest of the header. A
length is checked before its bytes are read, and a buffer grows only as bytes arrive.
"""

from __future__ import annotations

import hmac
import socket
import struct
import time
import zlib
from typing import NamedTuple

from ._errors import FrameError

CONNECT, CONNECT_OK, CONNECT_FAIL, INVOKE, RESULT, PING = range(1, 7)
EXCEPTION, COMPRESSED, ONEWAY, BATCH = 1, 2, 4, 8
#: Pyro4's flag for a handshake that also asks for the object's methods. Pyro5 always does.
WITH_MEMBERS = 16

_PREFIXES = {4: b"PYRO" + (48).to_bytes(2), 5: b"PYRO" + (502).to_bytes(2)}
#: Kind, flags, sequence, body length, serializer, annotations length, checksum.
_HEADER_4 = struct.Struct("!HHHIHH2xH")
#: Kind, serializer, flags, sequence, body length, annotations length, correlation id, magic.
_HEADER_5 = struct.Struct("!BBHHII16s2xH")
_CHECKSUM_START = 0x34E9 + 48
_MAGIC = 0x4DC5
_CHUNK_4 = struct.Struct("!4sH")
_HAS_CORRELATION = 64


class Frame(NamedTuple):
    """A message. ``version`` is Pyro's major version."""

    version: int
    kind: int
    flags: int
    sequence: int
    serializer: int
    body: bytes
    #: Pyro5's correlation id, which a reply repeats.
    correlation: bytes = b""
    #: The reason why the key's check failed. Such a body must not be decoded.
    distrust: str | None = None


class TooLarge(FrameError):
    """A message above the limit. ``frame`` has no body, and ``unread`` bytes are still to come."""

    def __init__(self, reason: str, frame: Frame, unread: int) -> None:
        super().__init__(reason)
        self.frame, self.unread = frame, unread


def skip(sock: socket.socket, count: int, limit: float) -> None:
    """Drops the next bytes, for ``limit`` seconds at most."""
    deadline = time.monotonic() + limit
    while count > 0 and time.monotonic() < deadline:
        count -= len(_read(sock, min(count, 65536), deadline))


def _read(sock: socket.socket, count: int, deadline: float) -> bytes:
    data = bytearray()
    while len(data) < count:
        sock.settimeout(max(deadline - time.monotonic(), 0.001))
        piece = sock.recv(min(count - len(data), 65536))
        if not piece:
            raise EOFError
        data += piece
        if len(data) < count and time.monotonic() > deadline:
            raise TimeoutError
    return bytes(data)


def receive(
    sock: socket.socket, key: bytes | None, max_bytes: int, idle: float | None, limit: float
) -> Frame:
    """Waits ``idle`` seconds for a message to begin, and ``limit`` seconds for its end."""
    sock.settimeout(idle)
    prefix = sock.recv(6)
    deadline = time.monotonic() + limit
    prefix += _read(sock, 6 - len(prefix), deadline)
    correlation = b""
    if prefix == _PREFIXES[4]:
        *fields, checksum = _HEADER_4.unpack(_read(sock, _HEADER_4.size, deadline))
        version, is_sound = 4, checksum == (sum(fields) + _CHECKSUM_START) & 0xFFFF
        kind, flags, sequence, size, serializer, noted = fields
    elif prefix == _PREFIXES[5]:
        *fields, given, magic = _HEADER_5.unpack(_read(sock, _HEADER_5.size, deadline))
        version, is_sound = 5, magic == _MAGIC
        kind, serializer, flags, sequence, size, noted = fields
        correlation = given if flags & _HAS_CORRELATION else b""
    else:
        raise FrameError(
            f"the message began with {prefix!r}, which is not the Pyro4 or Pyro5 protocol"
        )
    if not is_sound:
        raise FrameError("the message header is damaged")
    frame = Frame(version, kind, flags, sequence, serializer, b"", correlation)
    if (total := size + noted) > max_bytes:
        raise TooLarge(f"the message has {total} bytes, and the limit is {max_bytes}", frame, total)
    notes, body = _read(sock, noted, deadline), _read(sock, size, deadline)
    distrust = _distrust(version, key, notes, body)
    if flags & COMPRESSED and not distrust:
        body = _inflate(frame, body, max_bytes)
    return frame._replace(body=body, distrust=distrust)


def _distrust(version: int, key: bytes | None, notes: bytes, body: bytes) -> str | None:
    if version == 5:
        return "this server needs an HMAC key, which Pyro5 cannot send" if key else None
    chunks, at = {}, 0
    while at + _CHUNK_4.size <= len(notes):
        name, size = _CHUNK_4.unpack_from(notes, at)
        at += _CHUNK_4.size + size
        chunks[name] = notes[at - size : at]
    if at != len(notes):
        raise FrameError("the message annotations are damaged")
    given = chunks.pop(b"HMAC", None)
    if key is None:
        return None if given is None else "the client has an HMAC key, and this server has none"
    signed = body + b"".join(chunks[name] for name in sorted(chunks))
    is_right = hmac.compare_digest(given or b"", hmac.digest(key, signed, "sha1"))
    return None if is_right else "the HMAC key is missing or wrong"


def _inflate(frame: Frame, body: bytes, max_bytes: int) -> bytes:
    inflater = zlib.decompressobj()
    try:
        plain = inflater.decompress(body, max_bytes)
    except zlib.error as error:
        raise FrameError("the compressed message is damaged") from error
    if not inflater.eof and len(plain) == max_bytes:
        raise TooLarge(f"the compressed message expands to more than {max_bytes} bytes", frame, 0)
    if not inflater.eof:
        raise FrameError("the compressed message is truncated")
    return plain


def reply(request: Frame, kind: int, flags: int, body: bytes, key: bytes | None) -> bytes:
    """The bytes of the answer to a request."""
    if request.version == 5:
        flags |= _HAS_CORRELATION if request.correlation else 0
        start = (kind, request.serializer, flags, request.sequence, len(body), 0)
        return _PREFIXES[5] + _HEADER_5.pack(*start, request.correlation, _MAGIC) + body
    notes = b""
    if key is not None:
        # A stranger gets no true signature, against which it could try keys.
        digest = bytes(20) if request.distrust else hmac.digest(key, body, "sha1")
        notes = _CHUNK_4.pack(b"HMAC", len(digest)) + digest
    fields = (kind, flags, request.sequence, len(body), request.serializer, len(notes))
    checksum = (sum(fields) + _CHECKSUM_START) & 0xFFFF
    return _PREFIXES[4] + _HEADER_4.pack(*fields, checksum) + notes + body
