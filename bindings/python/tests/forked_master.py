"""The programs of test_forks.py that fork while the package's threads run Python. The arguments
name a function here and a way to fork."""

from __future__ import annotations

import atexit
import logging
import os
import signal
import subprocess
import sys
import threading
import time
from collections.abc import Callable
from typing import Any

from fork_ways import FORKS

log = logging.getLogger("quorate")


def fork_and_wait(child: Callable[[], object] = lambda: time.sleep(0)) -> None:
    if (pid := FORKS[sys.argv[2]]()) == 0:
        try:
            child()
            os._exit(0)
        finally:
            os._exit(1)
    assert os.waitpid(pid, 0)[1] == 0


def fork_and_kill() -> None:
    """The package repairs no child once the interpreter ends, so this one may never run."""
    if (pid := FORKS[sys.argv[2]]()) == 0:
        os._exit(0)
    assert pid > 0
    os.kill(pid, signal.SIGKILL)
    os.waitpid(pid, 0)


if __name__ == "__main__" and sys.argv[1] == "at_exit":
    atexit.register(fork_and_kill)  # before the import, so it runs after the package has ended

import quorate  # noqa: E402


@quorate.shared(name="Nothing")
class Nothing:
    """Its name is the same in the test's process."""


def open_with_logs(on_line: Callable[[], object], **options: Any) -> quorate.Database:
    """The thread for logs calls ``on_line`` whenever a worker has left."""

    class Handler(logging.Handler):
        def handle(self, record: logging.LogRecord) -> Any:
            if "a worker disconnected" in record.getMessage():
                on_line()

    log.setLevel(logging.DEBUG)
    log.addHandler(Handler())
    schema = "declare database master; class Line { string text; };"
    return quorate.open("master", schema, coordination=True, shared=True, **options)


def busy() -> None:
    """The test's workers keep the threads busy."""

    def write() -> None:
        for _ in range(20):
            print("a line", file=stream, flush=True)
        has_logged.set()

    has_logged = threading.Event()
    with open(os.devnull, "w") as stream, open_with_logs(write) as db:
        db.share("first", Nothing)  # starts the thread that looks at each new object
        has_logged.wait()
        for _ in range(int(sys.argv[3])):
            fork_and_wait(lambda: print("a child's line", file=stream, flush=True))
        print("done", flush=True)
        sys.stdin.read()


def in_callbacks() -> None:
    def fork(*_: object) -> None:
        fork_and_wait()
        subprocess.run(["true"], check=True)
        subprocess.run(["true"], check=True, preexec_fn=os.getpid)  # a real fork
        forked.release()

    forked = threading.Semaphore(0)
    with open_with_logs(fork, procedures=[fork]) as db:
        db.call("fork", run_limit=100)
        quorate.attach("master").close()
        for _ in range(2):
            forked.acquire()


def beside_a_blocked_handler() -> None:
    """If each fork waited a second for the handler, the test's time would run out."""
    meeting = threading.Barrier(2)
    with open_with_logs(lambda: (meeting.wait(), meeting.wait())):
        quorate.attach("master").close()
        meeting.wait()
        for _ in range(100):
            fork_and_wait()
        meeting.wait()


def at_exit() -> None:
    def keep_forking() -> None:
        while True:
            fork_and_kill()
            has_forked.set()

    has_forked = threading.Event()
    threading.Thread(target=keep_forking, daemon=True).start()
    has_forked.wait()


if __name__ == "__main__":
    globals()[sys.argv[1]]()
