"""Networks and disks in namespaces without names, which the kernel removes after the test."""

import ctypes
import os
import subprocess
from collections.abc import Iterator, Sequence
from contextlib import ExitStack, contextmanager
from pathlib import Path
from typing import Protocol

import pytest

FLAGS = {"mnt": 0x20000, "net": 0x40000000}
HOSTS = ["10.0.0.1", "10.0.0.2", "10.0.0.3"]
LIBC = ctypes.CDLL(None, use_errno=True)


class Server(Protocol):
    """A server of ZooKeeper's, or a node of `tests/serve`."""

    myid: int
    host: str
    wrapper: Sequence[str]


def run(*command: str | Path) -> None:
    subprocess.run(command, check=True)


def unshare(kind: str) -> None:
    """Gives a new namespace to this thread and to the threads and processes that it starts."""
    if LIBC.unshare(FLAGS[kind]):
        pytest.skip(f"a {kind} namespace needs root: {os.strerror(ctypes.get_errno())}")


def mount_small_disks(folders: list[Path]) -> None:
    """Covers each folder with a tmpfs. Call this on a thread that ends with the test."""
    unshare("mnt")
    run("mount", "--make-rprivate", "/")
    for folder in folders:
        files = {path: path.read_bytes() for path in folder.iterdir()}
        run("mount", "-t", "tmpfs", "-o", "size=128m", "tmpfs", folder)
        for path, content in files.items():
            path.write_bytes(content)


@contextmanager
def network(servers: Sequence[Server]) -> Iterator[None]:
    """Gives each server a namespace, and puts this thread for good on a bridge between them."""
    with ExitStack() as handles:
        spaces = []
        for _ in servers:
            unshare("net")
            handle = handles.enter_context(open("/proc/thread-self/ns/net", "rb"))
            spaces.append(f"/proc/{os.getpid()}/fd/{handle.fileno()}")
        unshare("net")
        run(*"ip link add hub up type bridge".split())
        run(*"ip address add 10.0.0.254/24 dev hub".split())
        for server, space in zip(servers, spaces, strict=True):
            server.wrapper = ["nsenter", f"--net={space}"]
            link = f"to{server.myid} up master hub type veth peer name eth0 netns {space}"
            run("ip", "link", "add", *link.split())
            _ip(server, f"address add {server.host}/24 dev eth0")
            _ip(server, "link set eth0 up")
            _ip(server, "link set lo up")
        yield


@contextmanager
def cut(links: Sequence[tuple[Server, Server]]) -> Iterator[None]:
    """Loses all packets from the first to the second server of each pair, without an error."""
    for source, target in links:
        _ip(source, f"neighbour replace {target.host} lladdr 02:00:00:00:00:00 dev eth0")
    yield
    for source, target in links:
        _ip(source, f"neighbour delete {target.host} dev eth0")


def _ip(server: Server, arguments: str) -> None:
    run(*server.wrapper, "ip", *arguments.split())
