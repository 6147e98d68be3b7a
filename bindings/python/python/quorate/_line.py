"""A connection between two processes that share a database: framed messages on a Unix socket.

A frame is a length of four bytes, followed by one or more messages in the encoding of ``_wire``.
"""

from __future__ import annotations

import array
import contextlib
import os
import socket
import struct
from collections.abc import Callable, Iterator
from typing import Any

from ._errors import FieldError
from ._sending import send_all
from ._wire import Malformed, Names, Reader, encode

#: The version of the protocol. A process with another version is refused.
_VERSION = 2

#: The longest message, bytes. A value has at most 64 MiB.
_MESSAGE_MAX = 256 << 20

_LENGTH = struct.Struct("!I")

#: How many files come with a message, at most.
_FILES_MAX = 1


class _Line:
    """One end of a connection between two processes. ``names`` gives, by type, the name to send for
    an object that stays in its process; ``find`` resolves the other end's names."""

    def __init__(self, peer: socket.socket, names: Names, find: Callable[..., Any]) -> None:
        self._peer, self._names, self._find = peer, names, find
        self._process = os.getpid()
        self.is_open = True
        #: The descriptors of received files that are still open.
        self.files: list[int] = []

    def encoded(self, message: Any) -> bytes:
        """Encodes a message for ``packed``. A message that cannot be encoded sends nothing."""
        return encode(message, self._names)

    def packed(self, *messages: bytes) -> bytes:
        """Frames encoded messages for ``send``."""
        data = b"".join(messages)
        if len(data) > _MESSAGE_MAX:
            raise FieldError(f"{len(data)} bytes are too many for one call; nothing was done")
        return _LENGTH.pack(len(data)) + data

    def tell(self, message: Any) -> None:
        self.send(self.packed(self.encoded(message)))

    def send(self, packed: bytes, file: int | None = None) -> None:
        send_all(self._peer, packed, file)

    def receive(self, *, takes_files: bool = False) -> Iterator[Any]:
        """Yields the messages of one frame. Each may name an object that an earlier one made."""
        data, end = bytearray(), _LENGTH.size
        while len(data) < end:
            piece = self._piece(max(end - len(data), 1 << 16), takes_files)
            if not piece:
                raise EOFError
            data += piece
            if len(data) >= _LENGTH.size:
                (length,) = _LENGTH.unpack_from(data)
                if not 0 < length <= _MESSAGE_MAX:
                    raise Malformed(f"a message of {length} bytes")
                end = _LENGTH.size + length
        reader = Reader(bytes(memoryview(data)[_LENGTH.size :]), self._find)
        while not reader.is_done:
            yield reader.read()

    def _piece(self, size: int, takes_files: bool) -> bytes:
        if not takes_files:
            return self._peer.recv(size)  # the kernel closes any attached files
        files = array.array("i")
        space = socket.CMSG_LEN(_FILES_MAX * files.itemsize)
        data, beside, _, _ = self._peer.recvmsg(size, space, socket.MSG_CMSG_CLOEXEC)
        for level, kind, told in beside:
            if (level, kind) == (socket.SOL_SOCKET, socket.SCM_RIGHTS):
                files.frombytes(told[: len(told) - len(told) % files.itemsize])
        self.files += files
        return data

    def close_files(self) -> None:
        """Closes the received files."""
        while self.files:
            os.close(self.files.pop())

    def close(self) -> None:
        """Closes the connection. A forked child closes only its own descriptor."""
        self.is_open = False
        self.close_files()
        if self._process == os.getpid():
            with contextlib.suppress(OSError):
                self._peer.shutdown(socket.SHUT_RDWR)
        self._peer.close()
