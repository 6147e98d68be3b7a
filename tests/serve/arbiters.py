"""A process of `quorate arbiter`, and a client that follows engine/log/FORMATS.md."""

import hmac
import os
import socket
import ssl
import struct
from pathlib import Path

from kit import LIMIT
from nodes import Node, Site

PING, ADMIN_HELLO, REQUEST, ANSWER, CHALLENGE, PROOF = 4, 6, 8, 9, 11, 12
WELCOME = b"QUORARB1\0"


class RefusedError(Exception):
    """The arbiter has refused a hello or a swap."""


class Arbiter(Node):
    command = "arbiter"

    def __init__(self, site: Site) -> None:
        super().__init__(site, len(site.nodes), "127.0.0.1")
        site.nodes.append(self)
        self.arguments += ["--listen", self.address]


class Caller:
    """One connection, as a node has it. `certs` is a folder of `quorate cert`."""

    def __init__(
        self, address: str, secret: bytes = b"", certs: Path | None = None, name: str = "node-0"
    ) -> None:
        host, _, port = address.rpartition(":")
        self.socket = socket.create_connection((host, int(port)), LIMIT)
        self.socket.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        try:
            if certs:
                context = ssl.create_default_context(cafile=certs / "ca.pem")
                context.load_cert_chain(certs / f"{name}.pem", certs / f"{name}.key")
                self.socket = context.wrap_socket(self.socket, server_hostname="arbiter.quorate")
            self._greet(secret)
        except BaseException:
            self.close()
            raise

    def close(self) -> None:
        self.socket.close()

    def read(self, pair: int) -> str:
        self.ask(pair)
        return self.answer()

    def swap(self, pair: int, expected: str, new: str) -> str:
        self.ask(pair, expected, new)
        return self.answer()

    def ask(self, pair: int, *records: str) -> None:
        texts = [struct.pack("<I", len(it)) + it.encode() for it in records]
        self._send(REQUEST, b"".join([pair.to_bytes(16, "little"), bytes([bool(texts)]), *texts]))

    def answer(self) -> str:
        payload = self._receive(ANSWER)
        if payload[0]:
            raise RefusedError(payload[5:].decode())
        return payload[5:].decode()

    def _greet(self, secret: bytes) -> None:
        hello = b"QUORADM1" + struct.pack("<HHB", 201, 201, 0)
        hello += b"\2" + os.urandom(16) if secret else b"\0"
        self._send(ADMIN_HELLO, hello)
        seal = b""
        if secret:
            said = struct.pack("<Q", len(hello)) + hello + self._receive(CHALLENGE)
            proof = hmac.digest(secret, b"quorate calls" + said, "sha256")
            self._send(PROOF, struct.pack("<I", 1) + proof)
            seal = hmac.digest(secret, b"quorate answers" + said + WELCOME, "sha256")
        if (greeting := self._receive(PING)) != WELCOME + seal:
            raise RefusedError(f"verdict {greeting[8]}")

    def _send(self, kind: int, payload: bytes) -> None:
        head = struct.pack("<IBBH40x", len(payload), kind, 0, 1)
        checksums = struct.pack("<II", crc32c(head), crc32c(head + payload))
        self.socket.sendall(head + checksums + payload)

    def _receive(self, expected_kind: int) -> bytes:
        length, kind = struct.unpack_from("<IB", self._take(56))
        assert kind == expected_kind
        return self._take(length)

    def _take(self, count: int) -> bytes:
        taken = b""
        while len(taken) < count:
            if not (more := self.socket.recv(count - len(taken))):
                raise ConnectionResetError
            taken += more
        return taken


def _shifted(crc: int) -> int:
    for _ in range(8):
        crc = crc >> 1 ^ 0x82F63B78 * (crc & 1)
    return crc


_TABLE = [_shifted(byte) for byte in range(256)]


def crc32c(data: bytes) -> int:
    crc = 0xFFFFFFFF
    for byte in data:
        crc = crc >> 8 ^ _TABLE[(crc ^ byte) & 0xFF]
    return crc ^ 0xFFFFFFFF
