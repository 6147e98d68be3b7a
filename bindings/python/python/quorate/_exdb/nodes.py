"""The values with which programs describe a cluster's nodes and its batching."""

from __future__ import annotations

from dataclasses import dataclass


@dataclass(frozen=True)
class ClusterNodeParams:
    """A node: its address, ``host:port``, and its weight in a quorum."""

    addr: str
    qrank: int = 1


@dataclass(frozen=True)
class ClusterWindow:
    """Limits for batching transactions: a batch is sent at ``bsize`` bytes, at ``length``
    transactions, or after ``timeout`` ms. 0 chooses the library's default."""

    bsize: int = 0
    length: int = 0
    timeout: int = 1


@dataclass(frozen=True)
class NodeInfo:
    """A node that an event is about."""

    addr: str
    qrank: int
    nodeId: int
