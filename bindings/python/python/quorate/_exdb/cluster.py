"""A node's place in a cluster: translates eXtremeDB's words to the library's, and errors back."""

from __future__ import annotations

import ipaddress
from collections.abc import Callable, Mapping
from dataclasses import dataclass
from typing import Any

from .._functions import is_deferred, plain
from .ranges import Range, whole
from .tls import known, tls_options

_DAY_MS = 86_400_000

#: The numbers among the attributes of ``ClusterParams``, of its ``window`` and in ``nwparams``.
SIZES = {
    "conn_pool_factor": Range("conn_pool_factor", 1, 100),
    "sync_msg_objects": Range("sync_msg_objects", 1, 1 << 24),
    "sync_msg_size": Range("sync_msg_size_bytes", 1 << 10, 64 << 20),
    "clusterSendBuf": Range("cluster_send_buf_bytes", 1, 1 << 32),
    "clusterRecvBuf": Range("cluster_recv_buf_bytes", 4 << 10, 1 << 30),
}
_WINDOW = {
    "bsize": Range("window_bytes", 1, 16 << 20),
    "length": Range("window_transactions", 1, 1 << 16),
    "timeout": Range("window_timeout_ms", 1, 10_000),
}
_SOCKETS = {
    "connectTimeout": Range("connect_timeout_ms", 1, _DAY_MS),
    "connectInterval": Range("connect_interval_ms", 1, _DAY_MS),
    "socketSendBuf": Range("socket_send_buf_bytes", 1 << 10, 1 << 30),
    "socketRecvBuf": Range("socket_recv_buf_bytes", 1 << 10, 1 << 30),
    "keepAliveTime": Range("keep_alive_time_s", 1, _DAY_MS // 1000),
    "keepAliveProbes": Range("keep_alive_probes", 1, 127),
}

#: The other keys of ``nwparams``.
_NETWORK = {
    "ssl_params": "tls",
    "compressionLevel": "compression_from_bytes",
    "socketDomain": "",  # the address implies the domain
    "listen": "listen",  # where this node listens, if others reach it elsewhere
    "insecure": "insecure",
    "secret": "secret",
    "formerSecret": "former_secret",
    "secretOptional": "secret_optional",
    "arbiter": "arbiter",
}

#: There is one level of compression, which pays for messages from this size on.
_COMPRESSION_FROM_BYTES = 4096

#: The library's defaults of the sizes that depend on each other.
_SEND_BYTES, _WINDOW_BYTES, _PIECE_BYTES = 64 << 20, 1 << 20, 256 << 10


@dataclass(frozen=True)
class ClusterNodeParams:
    """A node: its address, ``host:port``, and its number of votes."""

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


def copied(nwparams: Mapping[str, Any]) -> dict[str, Any]:
    """A program may fill one dict anew for each node."""
    return {key: dict(it) if isinstance(it, Mapping) else it for key, it in nwparams.items()}


def network_options(nwparams: Mapping[str, Any], notes: list[str]) -> dict[str, Any]:
    """The library's options for ``nwparams``. ``notes`` gets the adjustments."""
    options: dict[str, Any] = {}
    for key, value in nwparams.items():
        known([*_SOCKETS, *_NETWORK], "nwparams", key)
        if value is None:
            continue
        if key in _SOCKETS:
            options |= _SOCKETS[key].fitted(key, value, notes)
        elif key == "ssl_params":
            options["tls"] = tls_options(value, notes)
        elif key == "compressionLevel":
            options[_NETWORK[key]] = _COMPRESSION_FROM_BYTES if whole(key, value) else None
        elif _NETWORK[key]:
            options[_NETWORK[key]] = value
    return options


def size_options(
    sizes: Mapping[str, Any], window: ClusterWindow | None, notes: list[str]
) -> dict[str, Any]:
    """The library's options for the values of ``SIZES`` and for the window."""
    options: dict[str, Any] = {}
    for name, size in SIZES.items():
        options |= size.fitted(name, sizes[name], notes)
    if window is not None:
        for name, size in _WINDOW.items():
            options |= size.fitted(f"window.{name}", getattr(window, name), notes)
    window_bytes = options.get("window_bytes", _WINDOW_BYTES)
    least = max(8 * window_bytes, 8 * options.get("sync_msg_size_bytes", _PIECE_BYTES), 1 << 16)
    if options.get("cluster_send_buf_bytes", _SEND_BYTES) < least:
        # Here the size is a limit, and takes no memory until data waits.
        options["cluster_send_buf_bytes"] = used = max(least, _SEND_BYTES)
        if asked := sizes["clusterSendBuf"]:
            notes.append(
                f"clusterSendBuf is {asked}, which is too small for eight batches or "
                f"synchronisation messages. Using {used} instead"
            )
    return options


def is_local(addr: object) -> bool:
    """True if only this machine can reach the address."""
    host = str(addr).rpartition(":")[0].strip("[]")
    try:
        return ipaddress.ip_address(host).is_loopback
    except ValueError:
        return host == "localhost" or str(addr).startswith("unix:")


def notifier(callback: Callable[[int, NodeInfo], object]) -> Callable[..., None]:
    """A ``notifyCallback`` as the library calls it."""
    plain(callback, "notifyCallback")
    codes = {"connected": 0, "disconnected": 1}

    def notify(event: str, details: str, node: tuple[int, str, int]) -> None:
        if event in codes:
            node_id, addr, qrank = node
            callback(codes[event], NodeInfo(addr, qrank, node_id))

    return notify


def voter(callback: Callable[[list[int]], object]) -> Callable[[list[int]], object]:
    """A ``quorumCallback`` as the library calls it. One that only logs makes no objection."""
    if is_deferred(callback) or not callable(callback):
        return callback  # a wrapper would hide the mistake

    def vote(neighbours: list[int]) -> object:
        answer = callback(neighbours)
        return True if answer is None else answer

    return vote
