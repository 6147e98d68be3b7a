"""The base class of registries, with the short forms of their methods."""

from __future__ import annotations

from abc import ABC, abstractmethod
from collections.abc import Callable
from typing import Any

from .funcs import Data
from .lock import LOCK_WAIT, Lock
from .registration import DataNode, EphemeralNode, RegistrationBase
from .watcher import Callback


class nd_service_registry(ABC):
    """The interface of a registry. ``KazooServiceRegistry`` implements it."""

    @abstractmethod
    def set(self, node: str, data: Data, state: bool, type: type[RegistrationBase]) -> bool: ...

    @abstractmethod
    def get(self, path: str, callback: Callback | None = None) -> Any: ...

    @abstractmethod
    def get_state(self, callback: Callable[[bool], object] | None = None) -> bool: ...

    @abstractmethod
    def get_lock(
        self, path: str, name: str | None = None, simultaneous: int = 1, wait: float | None = ...
    ) -> Lock: ...

    @abstractmethod
    def release_lock(self, path: str) -> bool: ...

    @abstractmethod
    def start(self) -> None: ...

    @abstractmethod
    def stop(self) -> None: ...

    def set_node(self, node: str, data: Data = None, state: bool = True) -> bool:
        """Registers an ephemeral znode, which is recreated after every interruption."""
        return self.set(node=node, data=data, state=state, type=EphemeralNode)

    def set_data(self, node: str, data: Data = None, state: bool = True) -> bool:
        """Writes a persistent znode."""
        return self.set(node=node, data=data, state=state, type=DataNode)

    def unset(self, node: str, type: type[RegistrationBase] = DataNode) -> bool:
        """Deletes a znode, and ends its registration."""
        return self.set(node=node, data=None, state=False, type=type)

    def add_callback(self, path: str, callback: Callback) -> None:
        """Calls ``callback`` with the result of ``get``, now and after each change."""
        self.get(path, callback=callback)

    def acquire_lock(
        self,
        path: str,
        name: str | None = None,
        simultaneous: int = 1,
        wait: float | None = LOCK_WAIT,
    ) -> bool:
        """Holds a lock until ``release_lock``. False if it is not free within ``wait`` seconds."""
        return self.get_lock(path, name, simultaneous, wait).acquire()
