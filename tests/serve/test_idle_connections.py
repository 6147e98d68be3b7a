"""Health checks right behind 1000 idle connections. `-s` shows their times; none is judged."""

import os
import resource
import socket
import time
from contextlib import ExitStack, closing
from http.client import HTTPConnection
from pathlib import Path
from statistics import median

import pytest

from kit import LIMIT, free_port
from nodes import Site
from servers import Ensemble

pytestmark = pytest.mark.parametrize("files", [256, 4096])


def check_behind_idle_connections(port: int, path: str, pid: int, files: int) -> None:
    _, most = resource.getrlimit(resource.RLIMIT_NOFILE)
    resource.setrlimit(resource.RLIMIT_NOFILE, (most, most))
    before = len(os.listdir(f"/proc/{pid}/fd"))

    def check_ms(idle: int) -> float:
        with ExitStack() as held:
            for _ in range(idle):
                held.enter_context(socket.create_connection(("127.0.0.1", port), LIMIT))
            began = time.monotonic()
            with closing(HTTPConnection("127.0.0.1", port, timeout=LIMIT)) as connection:
                connection.request("GET", path)
                assert connection.getresponse().status == 200
            taken = time.monotonic() - began
            # The port's share is a 16th, and the database may have opened some files too.
            assert len(os.listdir(f"/proc/{pid}/fd")) - before < files // 8
            return 1000 * taken

    for idle in 0, 1000:
        times = [check_ms(idle) for _ in range(5)]
        print(f"{path}, {files} files, {idle} idle: {median(times):.1f} ms, worst {max(times):.1f}")


def test_the_status_port_answers_within_its_share_of_files(site: Site, files: int) -> None:
    node = site.node()
    node.wrapper = ["prlimit", f"--nofile={files}"]
    node.start("--listen", node.address)
    node.wait_until_ready()
    assert node.process
    port = int(node.status.rpartition(":")[2])
    check_behind_idle_connections(port, "/health", node.process.pid, files)


def test_the_admin_server_answers_within_its_share_of_files(tmp_path: Path, files: int) -> None:
    port = free_port()
    admin = {"enableServer": "true", "serverAddress": "127.0.0.1", "serverPort": port}
    with Ensemble("quorate", tmp_path, 1, {f"admin.{k}": v for k, v in admin.items()}) as ensemble:
        (server,) = ensemble.servers
        server.wrapper = ["prlimit", f"--nofile={files}"]
        ensemble.start()
        assert server.process
        check_behind_idle_connections(port, "/commands/ruok", server.process.pid, files)
