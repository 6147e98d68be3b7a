"""Processes of `quorate serve`, and the commands that an operator runs beside them."""

import json
import os
import signal
import subprocess
from collections.abc import Sequence
from http.client import HTTPConnection
from pathlib import Path
from typing import Any

from kit import LIMIT, Served, Word, free_port, run
from servers import quorate_command


class Node:
    """One process. A change of an attribute counts from the next `start`."""

    command = "serve"

    def __init__(self, site: "Site", myid: int, host: str) -> None:
        self.site, self.myid, self.host = site, myid, host
        self.address, self.status = f"{host}:{free_port()}", f"{host}:{free_port()}"
        self.folder, self.log = site.folder / f"data-{myid}", site.folder / f"log-{myid}"
        self.arguments: list[Word] = ["--folder", self.folder, "--status", self.status]
        self.environment: dict[str, str] = {}
        # A command that replaces itself with the node, such as `nsenter --net=FILE`.
        self.wrapper: Sequence[str] = ()
        self.process: Served | None = None

    def start(self, *more: Word) -> None:
        """Starts the process and does not wait. The kernel ends it with the calling thread."""
        words = [*self.wrapper, quorate_command(), self.command, *self.arguments, *more]
        bound = ["setpriv", "--pdeathsig", "KILL"]
        environment = self.site.environment | self.environment
        self.process = Served(*bound, *words, log=self.log, cwd=self.site.folder, env=environment)

    def get(self, path: str) -> tuple[int, str]:
        """The status code and the body of an answer of the status port."""
        connection = HTTPConnection(self.status, timeout=LIMIT)
        try:
            connection.request("GET", path)
            answer = connection.getresponse()
            return answer.status, answer.read().decode()
        finally:
            connection.close()

    def wait_until_ready(self, path: str = "/health") -> None:
        assert self.process
        what = f"{path} of node {self.myid}"
        self.process.wait_until(
            lambda: self.get(path)[0] == 200, what, despite=OSError, seconds=LIMIT
        )

    def signal(self, which: signal.Signals) -> None:
        assert self.process
        self.process.send_signal(which)

    def ended(self) -> int:
        """Waits for the end, and returns the exit status."""
        assert self.process
        return self.process.wait(LIMIT)

    def stop(self) -> None:
        assert self.process
        assert self.process.end() == 0

    def kill(self) -> None:
        if self.process:
            self.process.end(signal.SIGKILL)

    def logged(self) -> str:
        return self.log.read_text(errors="replace") if self.log.exists() else ""


class Site:
    """A folder in which commands run, without the variables of the user who runs the tests."""

    def __init__(self, folder: Path) -> None:
        self.folder = folder
        self.nodes: list[Node] = []
        ours = ("QUORATE_", "XDG_", "NOTIFY_SOCKET")
        self.environment = {k: v for k, v in os.environ.items() if not k.startswith(ours)}
        self.environment["HOME"] = str(folder)

    def node(self, host: str = "127.0.0.1") -> Node:
        self.nodes.append(Node(self, len(self.nodes), host))
        return self.nodes[-1]

    def cluster(self, *more: Word) -> list[Node]:
        """Three running nodes on loopback. Commands ask the first."""
        nodes = [self.node() for _ in range(3)]
        listed = ",".join(node.address for node in nodes)
        for node in nodes:
            node.arguments += ["--nodes", listed, "--address", node.address, *more]
            node.start()
        for node in nodes:
            node.wait_until_ready()
        self.environment["QUORATE_NODE"] = nodes[0].address
        return nodes

    def attempt(self, *words: Word, **options: Any) -> subprocess.CompletedProcess[str]:
        return run(quorate_command(), *words, cwd=self.folder, env=self.environment, **options)

    def quorate(self, *words: Word, **options: Any) -> str:
        """The output of a command that must succeed."""
        ended = self.attempt(*words, **options)
        assert ended.returncode == 0, ended
        return ended.stdout

    def refusal(self, *words: Word) -> str:
        """The complaint of a command that must fail, in one line."""
        ended = self.attempt(*words)
        assert ended.returncode > 0, ended
        return " ".join(ended.stderr.split())

    def status(self, *more: Word) -> Any:
        return json.loads(self.attempt("status", "--json", *more).stdout)
