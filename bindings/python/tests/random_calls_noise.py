"""The uses of a real database that ``random_calls.py`` makes between its system calls.

A replicated database differs from a plain one, so most results are dropped here.
No random choice depends on one of them, or the two runs of a seed would part.
"""

from __future__ import annotations

import fcntl
import os
import random
import signal
import sqlite3
import threading
from collections.abc import Iterator
from contextlib import closing, contextmanager, suppress

DATABASE = "data/app.db"
WRITE = "CREATE TABLE IF NOT EXISTS t (n); DELETE FROM t; INSERT INTO t VALUES (1)"
MOST_KEPT = 3


class Noise:
    """The connections to the database, and the descriptors that have it open as a file."""

    def __init__(self) -> None:
        self.connections: list[sqlite3.Connection] = []
        self.files: list[int] = []
        #: SQLite forbids a child to use or close its parent's connections, so these only stay.
        self.abandoned: list[sqlite3.Connection] = []
        self.may_have_files = False
        self.may_have_abandoned_files = False

    def may_hold_descriptors(self) -> bool:
        """Depends on what was tried and not on what succeeded, so it is the same in both runs."""
        return self.may_have_files or self.may_have_abandoned_files

    def make(self, choices: random.Random) -> str:
        """Uses the database in some way, and returns the name of that way."""
        ways = [self.write, self.write, self.use_memory, self.keep_connection, self.use_connections]
        ways += [self.read_file, self.keep_locked_file, self.keep_locked_file]
        way = choices.choice([*ways, self.close, self.close, self.close])
        with suppress(sqlite3.Error, OSError):
            way()
        return way.__name__

    def write(self) -> None:
        with closing(sqlite3.connect(DATABASE)) as connection:
            connection.executescript(f"PRAGMA synchronous = OFF; {WRITE}")

    def use_memory(self) -> None:
        with closing(sqlite3.connect(":memory:")) as connection:
            connection.executescript(WRITE)

    def keep_connection(self) -> None:
        self.may_have_files = True
        if len(self.connections) < MOST_KEPT:
            self.connections.append(sqlite3.connect(DATABASE))
        self.use_connections()

    def use_connections(self) -> None:
        for connection in self.connections:
            connection.executescript(f"PRAGMA synchronous = OFF; {WRITE}")

    def read_file(self) -> None:
        os.stat(DATABASE)
        with open(DATABASE, "rb") as file:
            file.read()

    def keep_locked_file(self) -> None:
        self.may_have_files = True
        if len(self.files) < MOST_KEPT:
            self.files.append(os.open(DATABASE, os.O_RDONLY))
            os.read(self.files[-1], 100)
            fcntl.flock(self.files[-1], fcntl.LOCK_SH | fcntl.LOCK_NB)

    def close(self) -> None:
        self.close_connections()
        while self.files:
            os.close(self.files.pop())
        self.may_have_files = False

    def close_connections(self) -> None:
        while self.connections:
            self.connections.pop().close()

    def give_up(self, numbers: range) -> None:
        """Prepares for a call that closes or replaces these descriptors, whoever has them."""
        self.close_connections()
        self.files = [file for file in self.files if file not in numbers]

    def note_that_all_is_closed(self) -> None:
        self.may_have_files = self.may_have_abandoned_files = False

    def enter_child(self) -> None:
        self.abandoned += self.connections
        self.connections = []
        self.may_have_abandoned_files |= self.may_have_files


@contextmanager
def threads_that_connect(path: str) -> Iterator[None]:
    """They open and close connections all the time, as the threads of a web server do."""
    stop = threading.Event()

    def connect() -> None:
        while not stop.is_set():
            with suppress(sqlite3.Error):
                sqlite3.connect(path).close()

    threads = [threading.Thread(target=connect) for _ in range(3)]
    # The threads inherit this mask, so that only the main thread of the program takes signals.
    mask = signal.pthread_sigmask(signal.SIG_BLOCK, signal.valid_signals())
    for thread in threads:
        thread.start()
    signal.pthread_sigmask(signal.SIG_SETMASK, mask)
    try:
        yield
    finally:
        stop.set()
        for thread in threads:
            thread.join()
