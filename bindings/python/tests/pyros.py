"""For the tests of ``quorate.naming``: both libraries under one interface, kept on loopback."""

from __future__ import annotations

import importlib
import socket
from typing import Any

import pytest

SCHEMA = "declare database site;"
URI = "PYRO:thing@127.0.0.1:4444"


class Pyro:
    def __init__(self, version: int) -> None:
        self.version = version
        self.api = importlib.import_module("Pyro4" if version == 4 else "Pyro5.api")
        self.errors = importlib.import_module(f"Pyro{version}.errors")
        self.config = self.api.config
        self.locate = self.api.locateNS if version == 4 else self.api.locate_ns
        self.batch = self.api.batch if version == 4 else self.api.BatchProxy

    def proxy(self, uri: str, serializer: str = "serpent") -> Any:
        proxy = self.api.Proxy(uri)
        proxy._pyroSerializer, proxy._pyroTimeout = serializer, 60
        return proxy

    def search(self, patch: pytest.MonkeyPatch, port: int, hosts: list[str], bcport: int) -> None:
        """Lets ``locate`` try 127.0.0.1 at ``port``, and then ask ``hosts``."""

        def no_name(address: str) -> None:
            raise socket.herror(address)

        patch.setattr(socket, "gethostbyaddr", no_name)  # Pyro would ask DNS about 127.0.1.1
        patch.setattr(self.config, "NS_HOST", "127.0.0.1")
        patch.setattr(self.config, "NS_PORT", port)
        patch.setattr(self.config, "NS_BCPORT", bcport)
        patch.setattr(
            self.config, "BROADCAST_ADDRS", ",".join(hosts) if self.version == 4 else hosts
        )


PYRO4, PYRO5 = Pyro(4), Pyro(5)
both = pytest.mark.parametrize("pyro", [PYRO4, PYRO5], ids=["Pyro4", "Pyro5"])
