"""``python -m quorate.naming``: the name server as a command, with the flags of Pyro's."""

from __future__ import annotations

import argparse
import importlib
import logging
import os
import signal
import sys
import time
from collections.abc import Sequence
from contextlib import ExitStack, closing
from pathlib import Path
from typing import Any

from .._database import Cluster, Database
from .._database import open as open_database
from .._errors import Error, ParameterError
from ._directory import MAX_NAMES, Directory, Entry, tags
from ._port import MAX_CONNECTIONS
from ._pyro import Libraries
from ._server import serve

_SCHEMA = "declare database pyro;"
#: The other machines may be started much later.
_JOIN_MS = 24 * 3600 * 1000


def _parser() -> argparse.ArgumentParser:
    parser = argparse.ArgumentParser(
        prog="python -m quorate.naming",
        description="A name server for Pyro4 and Pyro5. It runs standalone, as a node of a "
        "cluster, or on top of ZooKeeper-compatible servers.",
        epilog="Secrets are read from environment variables: QUORATE_SECRET (the cluster secret), "
        "QUORATE_ZOOKEEPER_AUTH (user:password) and PYRO_HMAC_KEY. Pyro's other PYRO_* "
        "variables also apply.",
    )
    add = parser.add_argument_group("as in Pyro").add_argument
    add("-n", "--host", help="the host to listen on (default: localhost)")
    add("-p", "--port", type=int, help="the port (default: 9090; 0 picks a free port)")
    add("-u", "--unixsocket", metavar="PATH", help="listen on a Unix socket instead")
    add(
        "-s",
        "--storage",
        default="memory",
        help="memory, sql:FILE or dbm:FILE. FILE is imported once, and the data directory is "
        "FILE.quorate",
    )
    add("--bchost", help="the host at which broadcasts are answered (default: all)")
    add("--bcport", type=int, help="the port for broadcasts (default: 9091)")
    add("--nathost", help="the host that clients use, behind NAT")
    add("--natport", type=int, help="the port that clients use, behind NAT")
    add("-x", "--nobc", action="store_true", help="do not answer broadcasts")
    add("-k", "--key", help="Pyro4's HMAC key; prefer PYRO_HMAC_KEY, which other users cannot see")
    group = parser.add_argument_group("Quorate options")

    def flag(name: str, variable: str, text: str, **more: Any) -> None:
        default = os.environ.get(variable) or more.pop("default", None)
        more["default"] = default
        group.add_argument(name, help=f"{text} [{variable}]", **more)

    flag(
        "--nodes",
        "QUORATE_NODES",
        "every node's HOST:PORT, comma-separated, in the same order on all nodes",
    )
    flag("--node-id", "QUORATE_NODE_ID", "this node's position in --nodes, from 0", type=int)
    flag("--listen", "QUORATE_LISTEN", "this node's HOST:PORT, if not the one in --nodes")
    flag("--folder", "QUORATE_FOLDER", "store the names in this data directory")
    flag("--secret-file", "QUORATE_SECRET_FILE", "a file with the cluster's secret")
    flag("--tls-ca", "QUORATE_CA", "the CA certificate for --nodes or --zookeeper")
    flag("--tls-cert", "QUORATE_CERT", "this server's TLS certificate")
    flag("--tls-key", "QUORATE_KEY", "the certificate's private key")
    group.add_argument(
        "--insecure", action="store_true", help="allow non-loopback --nodes without TLS"
    )
    flag("--zookeeper", "QUORATE_ZOOKEEPER", "store the names at these comma-separated HOST:PORT")
    flag("--root", "QUORATE_PYRO_ROOT", "the parent znode of the names", default="/pyro")
    group.add_argument("--max-names", type=int, default=MAX_NAMES, metavar="N")
    group.add_argument("--max-connections", type=int, default=MAX_CONNECTIONS, metavar="N")
    return parser


def _node_id(given: argparse.Namespace, nodes: list[str]) -> int:
    if given.node_id is not None:
        if not 0 <= given.node_id < len(nodes):
            raise ParameterError(f"--node-id must be from 0 to {len(nodes) - 1}")
        return int(given.node_id)
    hosts = [node.rpartition(":")[0].strip("[]") for node in nodes]
    if hosts.count(given.host) != 1:
        raise ParameterError(
            "pass --node-id: the host in -n does not match exactly one entry of --nodes"
        )
    return hosts.index(given.host)


def _cluster(given: argparse.Namespace) -> Cluster | None:
    if not given.nodes:
        if given.node_id is not None or given.listen:
            raise ParameterError("--node-id and --listen need --nodes")
        return None
    nodes = [node.strip() for node in given.nodes.split(",")]
    options: dict[str, Any] = {"connect_timeout_ms": _JOIN_MS, "insecure": given.insecure}
    files = {"ca": given.tls_ca, "cert": given.tls_cert, "pkey": given.tls_key}
    if any(files.values()):
        if not all(files.values()):
            raise ParameterError("pass --tls-ca, --tls-cert and --tls-key together")
        options["tls"] = {f"{part}_file_pem": path for part, path in files.items()}
    if given.secret_file:
        options["secret"] = Path(given.secret_file).read_bytes()
    elif "QUORATE_SECRET" in os.environ:
        options["secret"] = os.environ["QUORATE_SECRET"]
    if given.listen:
        options["listen"] = given.listen
    return Cluster(_node_id(given, nodes), nodes, **options)


def _session(given: argparse.Namespace) -> dict[str, Any]:
    options: dict[str, Any] = {}
    if not given.zookeeper:
        return options
    files = {"trust_store": given.tls_ca, "key_store": given.tls_cert, "key_file": given.tls_key}
    if any(files.values()):
        options["tls"] = {part: path for part, path in files.items() if path}
    if credentials := os.environ.get("QUORATE_ZOOKEEPER_AUTH"):
        options["auth_data"] = [("digest", credentials)]
    return options


def _older_names(libraries: Libraries, kind: str, file: str) -> dict[str, Entry]:
    """The registrations in a file of Pyro's name server."""
    if not any(Path(file + ending).exists() for ending in ("", ".db", ".dat")):
        return {}
    has_pyro4 = libraries.module(4).__name__ == "Pyro4"
    module = importlib.import_module("Pyro4.naming_storage" if has_pyro4 else "Pyro5.nameserver")
    try:
        found = getattr(module, f"{kind.title()}Storage")(file).everything(return_metadata=True)
    except Exception as error:
        raise ParameterError(f"the names in {file!r} cannot be read: {error}") from error
    return {name: Entry(uri, tags(metadata)) for name, (uri, metadata) in found.items()}


def _run(given: argparse.Namespace, parts: ExitStack) -> None:
    # Pyro5 cannot be imported while this variable is set.
    key = os.environ.pop("PYRO_HMAC_KEY", None)
    if key is not None and given.key is not None:
        raise ParameterError("use either -k or PYRO_HMAC_KEY, not both")
    libraries = Libraries()
    kind, _, file = given.storage.partition(":")
    if given.storage != "memory" and not (kind in ("sql", "dbm") and file):
        raise ParameterError(f"the storage {given.storage!r} is not memory, sql:FILE or dbm:FILE")
    source: Database | str = given.zookeeper
    if not source:
        folder = given.folder or (f"{file}.quorate" if file else None)
        cluster = _cluster(given)
        db = open_database("pyro", _SCHEMA, cluster=cluster, durable=folder, coordination=True)
        source = parts.enter_context(db)
    elif given.nodes or given.folder:
        raise ParameterError("--zookeeper cannot be combined with --nodes or --folder")
    if file:
        with closing(Directory(source, given.root, _session(given), given.max_names)) as directory:
            directory.import_once(lambda: _older_names(libraries, kind, file))
    same = "unixsocket nathost natport bchost bcport root max_names max_connections".split()
    server = serve(
        source,
        given.host,
        given.port,
        broadcast=not given.nobc,
        key=given.key if key is None else key,
        session=_session(given),
        **{name: getattr(given, name) for name in same},
    )
    parts.enter_context(server)
    # Scripts wait for the lines that Pyro's name server prints.
    if server.broadcast_address:
        print(f"Broadcast server running on {server.broadcast_address}")
    print(f"NS running on {server.uri.partition('@')[2]}\nURI = {server.uri}", flush=True)
    while True:
        time.sleep(3600)


def main(arguments: Sequence[str] | None = None) -> int:
    """Serves until Ctrl-C or SIGTERM. Returns the exit status."""
    given = _parser().parse_args(arguments)
    try:
        with ExitStack() as parts:
            _run(given, parts)
    except KeyboardInterrupt:
        print("NS shut down.")
    except (Error, OSError, UnicodeError) as error:
        print(f"error: {error}", file=sys.stderr)
        return 2 if isinstance(error, ParameterError) else 1
    return 0


if __name__ == "__main__":
    logging.basicConfig(format="%(asctime)s %(levelname)s %(message)s")
    signal.signal(signal.SIGTERM, signal.default_int_handler)
    sys.exit(main())
