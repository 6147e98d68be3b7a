"""The exceptions of the registry."""

from __future__ import annotations

from .._errors import Error


class ServiceRegistryException(Error):
    """The base of the registry's exceptions. ``value`` is the message."""

    def __init__(self, e: object) -> None:
        super().__init__(e)
        self.value = e


class NoConnection(ServiceRegistryException):
    """The call needs the cluster, which is unreachable."""


class ReadOnly(ServiceRegistryException):
    """The registry was opened with ``readonly=True``. Nothing was written."""
