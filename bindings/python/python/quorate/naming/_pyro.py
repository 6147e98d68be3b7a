"""The installed Pyro libraries and their configuration. No other module imports Pyro."""

from __future__ import annotations

import importlib
import ssl
from pathlib import Path
from typing import Any

from .._errors import ParameterError
from ._errors import PyroMissingError, Refusal

#: Longer than a host name and an object id together. Pyro's parser takes quadratic time.
MAX_URI_LENGTH = 1024


class Libraries:
    """Pyro4, Pyro5 or both, by their major version."""

    def __init__(self) -> None:
        self._modules: dict[int, Any] = {}
        refused: ValueError | None = None
        for version, part in ((4, "Pyro4.util"), (5, "Pyro5.api")):
            try:
                self._modules[version] = importlib.import_module(f"Pyro{version}")
                importlib.import_module(part)
            except ImportError:
                self._modules.pop(version, None)
            except ValueError as error:  # Pyro5 refuses the variables that only Pyro4 has
                refused = error
        if refused and not self._modules:
            raise ParameterError(f"Pyro rejected its environment variables: {refused}") from refused
        if not self._modules:
            raise PyroMissingError(
                "quorate.naming needs Pyro4 or Pyro5: run pip install Pyro4 Pyro5"
            )

    def setting(self, name: str, default: Any) -> Any:
        """An item of Pyro's ``config``, from the first library in which the user has changed it."""
        values = (getattr(module.config, name, default) for module in self._modules.values())
        return next((value for value in values if value != default), default)

    def serializer(self, version: int, name: str) -> Any:
        """The serializer of this version's library, or of the other one, which writes plain data in
        the same way. None if neither has it."""
        for one in sorted(self._modules, key=lambda one: one != version):
            module = self._modules[one]
            known = module.util._serializers if one == 4 else module.serializers.serializers
            if name in known:
                return known[name]
        return None

    def module(self, version: int) -> Any:
        """The library of this version, or else the other one."""
        return self._modules.get(version) or next(iter(self._modules.values()))

    def uri(self, text: str, version: int = 4) -> Any:
        """Pyro's URI object for a text."""
        if len(text) > MAX_URI_LENGTH:
            raise Refusal(f"invalid uri: it has more than {MAX_URI_LENGTH} characters")
        module = self.module(version)
        try:
            return module.core.URI(text)
        except (module.errors.PyroError, AttributeError) as error:  # Pyro4's, for bad IPv6 hosts
            raise Refusal(f"invalid uri: {text!r}") from error

    def tls(self) -> ssl.SSLContext | None:
        """The server's side of Pyro's ``SSL`` settings."""
        if not self.setting("SSL", False):
            return None
        # Not create_default_context, which could trust the system's authorities for clients.
        context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
        authorities = self.setting("SSL_CACERTS", "")
        if self.setting("SSL_REQUIRECLIENTCERT", False):
            if not authorities:
                raise ParameterError("PYRO_SSL_REQUIRECLIENTCERT needs PYRO_SSL_CACERTS")
            context.verify_mode = ssl.CERT_REQUIRED
        try:
            context.load_cert_chain(
                self.setting("SSL_SERVERCERT", ""),
                self.setting("SSL_SERVERKEY", "") or None,
                self.setting("SSL_SERVERKEYPASSWD", ""),
            )
            if authorities and Path(authorities).is_dir():
                context.load_verify_locations(capath=authorities)
            elif authorities:
                context.load_verify_locations(cafile=authorities)
        except OSError as error:
            raise ParameterError(
                f"PYRO_SSL is on, but its files cannot be used ({error}). Check "
                "PYRO_SSL_SERVERCERT, PYRO_SSL_SERVERKEY and PYRO_SSL_CACERTS"
            ) from error
        return context


def location(host: str, port: int) -> str:
    """The part of a URI after the ``@``."""
    return f"[{host}]:{port}" if ":" in host else f"{host}:{port}"
