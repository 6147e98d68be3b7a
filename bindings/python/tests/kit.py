"""The helpers of all tests and benchmarks in Python: waits, threads, processes, ports and relays.

The tests in ``tests/zookeeper`` use it too. They run without the package, so this module needs
only the standard library. Clusters and their addresses come from ``quorate.testing``.
"""

from __future__ import annotations

import os
import random
import select
import signal
import socket
import subprocess
import sys
import threading
import time
from collections.abc import Callable, Iterable, Iterator
from concurrent.futures import Future, wait
from contextlib import ExitStack, contextmanager, suppress
from pathlib import Path
from typing import Any, Self, TypeVar

T = TypeVar("T")
Word = str | int | os.PathLike[str]

#: The seconds that one step may take on a machine under load.
LIMIT = 60


def until(
    condition: Callable[[], T | None],
    what: str = "a condition",
    *,
    despite: type[Exception] | tuple[type[Exception], ...] = (),
    seconds: float = 2 * LIMIT,
) -> T:
    """The first true result of ``condition``, which may raise ``despite`` until then."""
    began = time.monotonic()
    while True:
        failure = None
        try:
            if result := condition():
                return result
        except despite as error:
            failure = error
        if (waited := time.monotonic() - began) > seconds:
            raise TimeoutError(f"waited {seconds} s for {what}") from failure
        time.sleep(min(0.002 + waited / 20, 0.05))  # a long wait leaves the processor to others


def when(read: Callable[[], T | None], holds: Callable[[T], object]) -> T:
    """The first result of ``read`` for which ``holds`` is true. A timeout shows the last one."""

    def check() -> list[T]:
        value = read()
        assert value is not None and holds(value), value
        return [value]

    return until(check, despite=AssertionError)[0]


def leader_of(database: Any) -> int:
    """The id of the leader, once this node knows one."""
    leader: int = when(database.status, lambda status: status["leader"] is not None)["leader"]
    return leader


def started(work: Callable[..., T], *arguments: Any) -> Future[T]:
    """Runs in a daemon thread, so that a failed test does not hang."""
    future = Future[T]()

    def run() -> None:
        try:
            future.set_result(work(*arguments))
        except BaseException as error:
            future.set_exception(error)

    threading.Thread(target=run, daemon=True).start()
    return future


def threads_named(name: str) -> set[threading.Thread]:
    return {thread for thread in threading.enumerate() if thread.name == name}


def in_parallel(work: Callable[..., T], *arguments: Iterable[Any]) -> list[T]:
    """As ``map``, with a thread for each call: the nodes of a cluster wait for each other."""
    calls = [started(work, *each) for each in zip(*arguments, strict=True)]
    wait(calls)
    return [call.result() for call in calls]


def together(*works: Callable[[], object]) -> None:
    """Runs the functions in threads that start together, and raises if one of them does."""
    ready = threading.Barrier(len(works))
    in_parallel(lambda work: (ready.wait(), work()), works)


def run(
    *command: Word, timeout: float = 5 * LIMIT, **options: Any
) -> subprocess.CompletedProcess[str]:
    """Runs a program to its end, and captures its output. The options are ``subprocess.run``'s."""
    words = [str(word) for word in command]
    return subprocess.run(words, capture_output=True, text=True, timeout=timeout, **options)


def run_python(*arguments: Word, **options: Any) -> subprocess.CompletedProcess[str]:
    return run(sys.executable, *arguments, **options)


class Child(subprocess.Popen[str]):
    """A process that takes and prints lines. The end of a ``with`` block kills it."""

    def __init__(self, *command: Word, **options: Any) -> None:
        pipes = {"stdin": subprocess.PIPE, "stdout": subprocess.PIPE}
        super().__init__([str(word) for word in command], text=True, **pipes | options)

    @classmethod
    def python(cls, *arguments: Word, **options: Any) -> Self:
        return cls(sys.executable, *arguments, **options)

    def tell(self, line: str = "") -> None:
        print(line, file=self.stdin, flush=True)

    def hear(self) -> str:
        """The next line of its output, without the line's end; empty once the output has ended."""
        assert self.stdout
        line: str = self.stdout.readline()
        return line.removesuffix("\n")

    def ask(self, line: str = "") -> str:
        self.tell(line)
        return self.hear()

    def send_signal(self, sig: int) -> None:
        """Waits for a SIGSTOP to take effect: under load, the threads run on for a while."""
        super().send_signal(sig)
        if sig == signal.SIGSTOP and self.returncode is None:
            os.waitid(os.P_PID, self.pid, os.WSTOPPED | os.WEXITED | os.WNOWAIT)

    def __exit__(self, *exception: Any) -> None:
        self.kill()
        super().__exit__(*exception)


class Served(Child):
    """A process of ``quorate serve`` or ``quorate arbiter``. It appends all output to ``log``."""

    def __init__(self, *command: Word, log: Path, **options: Any) -> None:
        self.log = log
        with log.open("ab") as file:
            options |= {"stdin": subprocess.DEVNULL, "stdout": file, "stderr": file}
            super().__init__(*command, **options)

    def wait_until(self, is_ready: Callable[[], object], what: str, **options: Any) -> None:
        """As ``until``, but fails at once, with the end of the log, if the process has ended."""

        def last_words() -> str:
            # A test may log into a pipe, whose reading would never end.
            return self.log.read_text(errors="replace")[-3000:] if self.log.is_file() else ""

        def runs_and_is_ready() -> object:
            assert self.poll() is None, last_words()
            return is_ready()

        until(runs_and_is_ready, what, **options)

    def end(self, by: signal.Signals = signal.SIGTERM) -> int:
        """Sends the signal, waits for the end, and returns the exit status."""
        self.send_signal(by)
        return self.wait(LIMIT)


def outputs_of_nodes(arguments: Callable[[int], Iterable[Word]], **options: Any) -> list[str]:
    """Runs Python with the arguments of nodes 0 to 2 side by side. All must succeed."""
    ended = in_parallel(lambda node: run_python(*arguments(node), **options), range(3))
    assert [node.returncode for node in ended] == [0, 0, 0], ended
    return [node.stdout for node in ended]


def self_signed(certificate: Word, key: Word, *more: str) -> None:
    """Writes a new certificate and its key. ``more`` are arguments of ``openssl req``."""
    new = "openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj /CN=test"
    run(*new.split(), "-out", certificate, "-keyout", key, *more, check=True)


@contextmanager
def held_port(kind: socket.SocketKind, host: str) -> Iterator[int]:
    """A port that no other program gets. Other loopback addresses can listen on it."""
    with socket.socket(type=kind) as held:
        held.bind((host, 0))
        yield held.getsockname()[1]


_reservations: list[socket.socket] = []


def free_port() -> int:
    """A port below the ephemeral range and the ports of kazoo's own suite.

    The UDP port of that number stays bound, so that a parallel run does not take the port while
    its server is down.
    """
    for port in random.SystemRandom().sample(range(10_000, 20_000), 1000):
        reservation = socket.socket(type=socket.SOCK_DGRAM)
        try:
            reservation.bind(("127.0.0.1", port))
            with socket.socket() as trial:
                trial.bind(("127.0.0.1", port))
        except OSError:
            reservation.close()
            continue
        _reservations.append(reservation)
        if len(_reservations) > 100:  # more than a test uses, and few of a process's descriptors
            _reservations.pop(0).close()
        return port
    raise RuntimeError("no port is free from 10000 to 19999")


def free_addresses(count: int) -> list[str]:
    """Unlike an ephemeral port, none goes to a later call or to an outgoing connection."""
    return [f"127.0.0.1:{free_port()}" for _ in range(count)]


class Relay(ExitStack[None]):
    """Passes connections on to a server. While it is cut, it drops their bytes in silence."""

    def __init__(self, target: str) -> None:
        super().__init__()
        self.is_cut = False
        host, port = target.split(":")
        listener = self.enter_context(socket.create_server(("127.0.0.1", 0)))
        self.callback(listener.shutdown, socket.SHUT_RDWR)
        self.address = f"127.0.0.1:{listener.getsockname()[1]}"
        started(self._accept, listener, (host, int(port)))

    def _accept(self, listener: socket.socket, target: tuple[str, int]) -> None:
        while True:
            started(self._join, listener.accept()[0], target)

    def _join(self, near: socket.socket, target: tuple[str, int]) -> None:
        with near, socket.create_connection(target) as far, suppress(OSError):
            while True:
                for source in select.select([near, far], [], [])[0]:
                    data = source.recv(65536)
                    if not data and (source is near or not self.is_cut):
                        return
                    if not data:
                        time.sleep(0.01)  # the client must not hear of the server's close either
                    elif not self.is_cut:
                        (far if source is near else near).sendall(data)


def pytest_runtest_logreport(report: Any) -> None:
    """A hook of pytest that tells ``cargo xtask test`` of each skipped test, for its summary."""
    path = os.environ.get("QUORATE_SKIPPED")
    if path and report.skipped and not hasattr(report, "wasxfail"):
        with open(path, "a", encoding="utf-8") as skipped:
            print(f"{report.nodeid}: {report.longrepr[-1]}", file=skipped)
