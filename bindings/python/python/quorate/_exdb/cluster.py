"""A node's place in a cluster: translates eXtremeDB's words to the library's, and errors back."""

from __future__ import annotations

import ipaddress
import logging
import re
from collections.abc import Callable, Mapping
from typing import TYPE_CHECKING, Any

from .._database import Cluster
from .._errors import Error, ParameterError
from .constants import MCO_CLUSTER_MODE_DEBUG_OUTPUT, MCO_CLUSTER_MODE_EARLY_DATA_SEND
from .nodes import NodeInfo
from .ranges import Range, whole
from .tls import known, tls_options

if TYPE_CHECKING:
    from ..exdb import ClusterParams

EARLY_DATA_SEND, DEBUG_OUTPUT = MCO_CLUSTER_MODE_EARLY_DATA_SEND, MCO_CLUSTER_MODE_DEBUG_OUTPUT

_log = logging.getLogger("quorate")

_DAY_MS = 86_400_000

#: The numbers among the attributes of ``ClusterParams``, of its ``window`` and in ``nwparams``.
_SIZES = {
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
}

#: There is one level of compression, which pays for messages from this size on.
_COMPRESSION_FROM_BYTES = 4096

#: The library's defaults of the sizes that depend on each other.
_SEND_BYTES, _WINDOW_BYTES, _PIECE_BYTES = 64 << 20, 1 << 20, 256 << 10

#: The program's word for each name that the library's errors use.
_WORDS = {
    **{it.option: name for name, it in (_SIZES | _SOCKETS).items()},
    **{it.option: f"window.{name}" for name, it in _WINDOW.items()},
    "cluster parameter tls": "nwparams['ssl_params']",
    "cluster parameter insecure": "nwparams['insecure']",
    "cluster parameter listen": "nwparams['listen']",
    "cluster parameter secret": "nwparams['secret']",
    "leave it at Mutual": "leave verify_mode out",
    "TLS parameter": "ssl_params:",
    "former_secret": "formerSecret",
    "secret_optional": "secretOptional",
    "max_cert_list_bytes": "max_cert_list",
    "node_id": "nodeId",
    "nw_type": "nwtype",
}


def copied(nwparams: Mapping[str, Any]) -> dict[str, Any]:
    """A program may fill one dict anew for each node."""
    return {key: dict(it) if isinstance(it, Mapping) else it for key, it in nwparams.items()}


def cluster_of(params: ClusterParams) -> Cluster:
    """The cluster to open. Logs how it differs from the one that the program asked for."""
    cluster, notes = translate(params)
    for note in notes:
        _log.warning("%s", note)
    return cluster


def translate(params: ClusterParams) -> tuple[Cluster, list[str]]:
    """The library's parameters, and a note for each value that was adjusted."""
    notes: list[str] = []
    nwtype = str(params.nwtype).upper()
    if params.MPICluster and nwtype != "MPI":
        raise ParameterError(f"MPICluster goes with nwtype='MPI', not {params.nwtype!r}")
    if whole("mode_mask", params.mode_mask) & ~(EARLY_DATA_SEND | DEBUG_OUTPUT):
        raise ParameterError(
            f"mode_mask is {params.mode_mask:#x}: there are MCO_CLUSTER_MODE_EARLY_DATA_SEND and "
            "MCO_CLUSTER_MODE_DEBUG_OUTPUT"
        )
    options = _network_options(params.nwparams or {}, notes) | _size_options(params, notes)
    options |= {"nw_type": nwtype, "debug_output": bool(params.mode_mask & DEBUG_OUTPUT)}
    options["quorum_callback"] = params.quorumCallback
    if params.notifyCallback is not None:
        options["notify_callback"] = _notifier(params.notifyCallback)
    nodes = [(node.addr, node.qrank) for node in params.nodes]
    if options.get("tls", {}).get("verify_mode") == 0:
        # Loopback needs no TLS at all, so it needs no permission for a weak one.
        addresses = [addr for addr, _ in nodes] + [options.get("listen")]
        options.setdefault("insecure", all(_is_local(addr) for addr in addresses if addr))
    return Cluster(params.nodeId, nodes, **options), notes


def reword(error: Error) -> None:
    """Puts the program's names of parameters into an error of the library."""
    names = r"(?<![\w/.-])(" + "|".join(_WORDS) + r")(?![\w/-])"
    error.args = (re.sub(names, lambda found: _WORDS[found[1]], str(error)), *error.args[1:])


def _network_options(nwparams: Mapping[str, Any], notes: list[str]) -> dict[str, Any]:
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


def _size_options(params: ClusterParams, notes: list[str]) -> dict[str, Any]:
    options: dict[str, Any] = {}
    for name, size in _SIZES.items():
        options |= size.fitted(name, getattr(params, name), notes)
    if params.window is not None:
        for name, size in _WINDOW.items():
            options |= size.fitted(f"window.{name}", getattr(params.window, name), notes)
    window = options.get("window_bytes", _WINDOW_BYTES)
    least = max(8 * window, 8 * options.get("sync_msg_size_bytes", _PIECE_BYTES), 1 << 16)
    if options.get("cluster_send_buf_bytes", _SEND_BYTES) < least:
        # Here the size is a limit, and takes no memory until data waits.
        options["cluster_send_buf_bytes"] = used = max(least, _SEND_BYTES)
        if params.clusterSendBuf:
            notes.append(
                f"clusterSendBuf is {params.clusterSendBuf}, too small for eight windows or "
                f"messages of a synchronization; {used} is used"
            )
    return options


def _is_local(addr: object) -> bool:
    host = str(addr).rpartition(":")[0].strip("[]")
    try:
        return ipaddress.ip_address(host).is_loopback
    except ValueError:
        return host == "localhost" or str(addr).startswith("unix:")


def _notifier(callback: Callable[[int, NodeInfo], object]) -> Callable[..., None]:
    """A ``notifyCallback`` as the library calls it."""
    codes = {"connected": 0, "disconnected": 1}

    def notify(event: str, details: str, node: tuple[int, str, int]) -> None:
        if event in codes:
            node_id, addr, qrank = node
            callback(codes[event], NodeInfo(addr, qrank, node_id))

    return notify
