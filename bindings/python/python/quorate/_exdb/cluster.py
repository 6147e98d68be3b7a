"""A node's place in a cluster, in eXtremeDB's words."""

from __future__ import annotations

from collections.abc import Callable, Mapping
from typing import Any

from .._errors import ParameterError
from .nodes import ClusterWindow, NodeInfo
from .tls import known, tls_options

#: Has no effect: data is always sent with the commit, which takes one round trip.
EARLY_DATA_SEND = 1
#: Traces every message between nodes.
DEBUG_OUTPUT = 2


_NETWORK = {
    "connectTimeout": "connect_timeout_ms",
    "connectInterval": "connect_interval_ms",
    "socketSendBuf": "socket_send_buf_bytes",
    "socketRecvBuf": "socket_recv_buf_bytes",
    "keepAliveTime": "keep_alive_time_s",
    "keepAliveProbes": "keep_alive_probes",
    "listen": "listen",  # where this node listens, if others reach it elsewhere
    "insecure": "insecure",
    "secret": "secret",
    "formerSecret": "former_secret",
    "secretOptional": "secret_optional",
}


def network_options(
    nwtype: str, is_mpi: bool, nwparams: Mapping[str, Any], mode_mask: int
) -> dict[str, Any]:
    """The network options of a ``Cluster``."""
    if is_mpi and nwtype != "MPI":
        raise ParameterError(f"MPICluster goes with nwtype='MPI', not {nwtype!r}")
    if mode_mask & ~(EARLY_DATA_SEND | DEBUG_OUTPUT):
        raise ParameterError(
            f"mode_mask is {mode_mask:#x}: there are EARLY_DATA_SEND, DEBUG_OUTPUT"
        )
    options: dict[str, Any] = {"nw_type": nwtype, "debug_output": bool(mode_mask & DEBUG_OUTPUT)}
    for key, value in nwparams.items():
        if key == "ssl_params":
            options["tls"] = tls_options(value)
        elif key != "socketDomain":  # the address implies the domain
            options[known(_NETWORK, "nwparams", key)] = value
    return options


def size_options(window: ClusterWindow | None, **sizes: int) -> dict[str, Any]:
    """The sizes that the program chose: 0 leaves the choice to the library."""
    if window is not None:
        sizes["window_bytes"] = window.bsize
        sizes["window_transactions"] = window.length
        sizes["window_timeout_ms"] = window.timeout
    return {name: size for name, size in sizes.items() if size != 0}


def notifier(
    callback: Callable[[int, NodeInfo], object], info: type[NodeInfo]
) -> Callable[..., None]:
    """A ``notifyCallback`` as the library calls it."""
    codes = {"connected": 0, "disconnected": 1}

    def notify(event: str, details: str, node: tuple[int, str, int]) -> None:
        if event in codes:
            node_id, addr, qrank = node
            callback(codes[event], info(addr, qrank, node_id))

    return notify
