"""The exceptions of this package."""

from __future__ import annotations

from .._errors import Error


class PyroMissingError(Error, ImportError):
    """Neither Pyro4 nor Pyro5 is installed."""


class Refusal(Error):
    """An error that a client receives as the class ``kind`` of its own Pyro."""

    kind = "PyroError"


class NamingError(Refusal):
    """A name is unknown, taken or not allowed, or the cluster is unreachable. Pyro's clients
    receive their own ``NamingError``."""

    kind = "NamingError"


class SerializeError(Refusal):
    """A message cannot be decoded, or a result cannot be encoded."""

    kind = "SerializeError"


class MessageTooLargeError(Refusal):
    """A request is above the port's limit. Pyro's clients connect again after this error."""

    kind = "MessageTooLargeError"


class UnknownObjectError(Refusal):
    """The port has no object with this id."""

    kind = "DaemonError"


class FrameError(Error):
    """A client's bytes are not an acceptable message, so its connection ends."""
