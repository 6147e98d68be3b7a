"""The extension is safe in a JVM, in Go's runtime and in Node's workers.

The programs are in ``programs``. Each closes the connection that loaded the extension at once.
"""

import ctypes
import functools
import os
import re
import signal
import time
from collections.abc import Callable
from contextlib import closing
from pathlib import Path

import pytest
from quorate import sqlite

from cluster import Cluster
from kit import LIMIT, Child, Word, run
from languages import command_for, copied, java

Host = Callable[[str], list[Word]]

JAVA, GO, NODE = "Host.java", "host.go", "host.mjs"

#: The program handles the first signal. The others are its runtime's, or ignored.
STORMS = {
    JAVA: [signal.SIGUSR1, signal.SIGPIPE],
    GO: [signal.SIGUSR1, signal.SIGURG, signal.SIGPROF],
    NODE: [signal.SIGUSR2, signal.SIGPIPE],
}


@pytest.fixture(scope="module")
def host(tmp_path_factory: pytest.TempPathFactory) -> Host:
    @functools.cache
    def build(name: str) -> list[Word]:
        source = copied(name, tmp_path_factory.mktemp("host"))
        if name == JAVA:  # SIGQUIT's lists of threads must not mix with the answers
            return java(source, "-XX:+UnlockDiagnosticVMOptions", "-XX:+DisplayVMOutputToStderr")
        return command_for(source)

    return build


def dispositions(pid: int) -> list[str]:
    """The signals that the process ignores, and those that it catches."""
    return re.findall(r"^Sig(?:Ign|Cgt):.*", Path(f"/proc/{pid}/status").read_text(), re.M)


def signal_each_thread(pid: int, number: int) -> None:
    """The kernel would give nearly all of a process's signals to its main thread."""
    for thread in os.listdir(f"/proc/{pid}/task"):
        ctypes.CDLL(None).tgkill(pid, int(thread), number)


@pytest.mark.parametrize("name", STORMS)
def test_no_write_fails_in_a_storm_of_signals(
    name: str, host: Host, cluster: Cluster, tmp_path: Path
) -> None:
    log = tmp_path / "log"
    command = [*host(name), "signals", cluster.uri]
    with log.open("w") as errors, Child(*command, stderr=errors, cwd=tmp_path) as program:
        assert program.hear() == "started", log.read_text()
        before = dispositions(program.pid)
        assert program.ask() == "loaded", log.read_text()
        assert dispositions(program.pid) == before
        first, rounds, deadline = int(program.ask()), 0, time.monotonic() + 2 * LIMIT
        while rounds < 100 or int(program.ask()) < first + 200:
            assert program.poll() is None and time.monotonic() < deadline, log.read_text()
            for number in STORMS[name]:
                signal_each_thread(program.pid, number)
            if name == JAVA and rounds % 20 == 0:
                program.send_signal(signal.SIGQUIT)
            rounds += 1
            time.sleep(0.005)
        program.terminate()
        status = program.wait(LIMIT)
        assert status == (128 + signal.SIGTERM if name == JAVA else 0), log.read_text()
        commits, handled = map(int, program.hear().split())
    assert handled > 0
    assert name != JAVA or "Full thread dump" in log.read_text()
    assert cluster.rows_of_each_node("SELECT n FROM counter") == [[(commits,)]] * 3


@pytest.mark.parametrize("name", [JAVA, NODE])
@pytest.mark.parametrize("scenario", ["stack", "unload"])
def test_small_stacks_and_unloaded_drivers_do_no_harm(
    scenario: str, name: str, host: Host, cluster: Cluster, tmp_path: Path
) -> None:
    ended = run(*host(name), scenario, cluster.uri, timeout=2 * LIMIT, cwd=tmp_path)
    assert ended.returncode == 0, ended.stderr
    commits = {"stack": 1, "unload": 3 if name == JAVA else 20}[scenario]
    assert ended.stdout == f"{commits}\n"
    assert cluster.rows_of_each_node("SELECT n FROM counter") == [[(commits,)]] * 3


@pytest.mark.parametrize("name", [JAVA, GO, NODE])
@pytest.mark.parametrize("scenario", ["open", "holding", "committing"])
def test_an_exit_keeps_its_status_whatever_another_thread_does(
    scenario: str, name: str, host: Host, cluster: Cluster, tmp_path: Path
) -> None:
    ended = run(*host(name), scenario, cluster.uri, timeout=LIMIT, cwd=tmp_path)
    assert (ended.returncode, ended.stderr) == (7, "")
    with cluster.visit() as guest, closing(sqlite.connect(guest, "app", timeout=LIMIT)) as file:
        file.execute("BEGIN IMMEDIATE")  # the write lock is free again
        [(counted,)] = file.execute("SELECT n FROM counter")
    assert counted >= 5 if scenario == "committing" else counted == 1
