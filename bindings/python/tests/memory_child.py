"""The program of each process in ``memory_runs.py``: it does what its parent says, and no more.

A request is a line of JSON with a method of ``Program`` and its arguments. The answer has the
result, or the class and text of the database's error. The program keeps no data of its own, so
the memory by which its process grows is the database's.
"""

from __future__ import annotations

import ctypes
import json
import resource
import sys
from collections.abc import Iterator
from concurrent.futures import Future
from typing import Any
from xml.etree import ElementTree

import quorate
from kit import started
from memory_model import SCHEMA, Batch, Digest, body_of

LIBC = ctypes.CDLL(None)
LIBC.open_memstream.restype = ctypes.c_void_p


class Program:
    db: quorate.Database
    job: Future[Any]

    def __init__(self) -> None:
        self.readers: list[quorate.Transaction] = []
        self.ballast = b""

    def limit_data(self, limit_bytes: int) -> None:
        """As ``ulimit -d``, but it can be lifted again with -1."""
        resource.setrlimit(resource.RLIMIT_DATA, (limit_bytes, resource.RLIM_INFINITY))

    def hold(self, size_bytes: int) -> None:
        """Takes memory as an application does."""
        self.ballast = b"b" * size_bytes

    def open(self, options: dict[str, Any], backup: str | None) -> None:
        if "cluster" in options:
            options["cluster"] = quorate.Cluster(**options["cluster"])
        if backup:
            self.db = quorate.restore("m", backup, **options)
        else:
            self.db = quorate.open("m", SCHEMA, **options)

    def attach(self, options: dict[str, Any]) -> None:
        self.db = quorate.attach("m", **options)

    def call(self, method: str, *arguments: Any) -> Any:
        """Any method of the database whose result is JSON."""
        return getattr(self.db, method)(*arguments)

    def trim_heap(self) -> int:
        """Gives the free bytes at the ends of the other threads' heaps, which glibc never trims."""
        LIBC.malloc_trim(0)
        text, length = ctypes.c_char_p(), ctypes.c_size_t()
        stream = ctypes.c_void_p(LIBC.open_memstream(ctypes.byref(text), ctypes.byref(length)))
        LIBC.malloc_info(0, stream)
        LIBC.fclose(stream)
        heaps = ElementTree.fromstring(text.value or b"").findall("heap")
        LIBC.free(text)
        return sum(map(_end_bytes, heaps[1:]))

    def sql(self, statement: str) -> None:
        self.db.sql(statement)

    def commit(self, everywhere: bool, action: str, name: str, *arguments: Any) -> None:
        with self.db.transaction() as tx:
            table = tx.table(name)
            if action == "reload":
                tx.sql(f"DELETE FROM {name}")
            if action in ("insert", "reload"):
                table.insert_many(["k", "v", "body"], _rows(*arguments))
            elif action == "update":
                for k, v, body in _rows(*arguments):
                    tx.update(table[k], v=v, body=body)
            else:
                for keys in arguments:
                    for k in range(*keys):
                        del table[k]
            tx.commit(everywhere=everywhere)

    def start(self, method: str, *arguments: Any) -> None:
        """Calls a method in the background, until ``finish``."""
        self.job = started(getattr(self, method), *arguments)

    def finish(self) -> None:
        self.job.result()

    def catch_up(self) -> None:
        self.db.transaction(write=False, freshness="linearizable").rollback()

    def forget_reader(self) -> None:
        self.readers.append(self.db.transaction(write=False, freshness="linearizable"))

    def end_readers(self) -> None:
        while self.readers:
            self.readers.pop().rollback()

    def digest(self, name: str, reader: int | None = None) -> Digest:
        if reader is not None:
            return _digest(self.readers[reader], name)
        with self.db.transaction(write=False, freshness="linearizable") as tx:
            return _digest(tx, name)


def _end_bytes(heap: ElementTree.Element) -> int:
    """A heap's totals include its free end, and its lists of free chunks do not."""
    free = sum(int(total.attrib["size"]) for total in heap.findall("total"))
    return free - sum(int(chunks.attrib["total"]) for chunks in heap.findall("sizes/*"))


def _rows(keys: list[int], *shape: int) -> Iterator[tuple[int, int, bytes]]:
    batch = Batch(range(*keys), *shape)
    return ((k, k + batch.stamp, body_of(batch.stamp, batch.length(k))) for k in batch.keys)


def _digest(tx: quorate.Transaction, name: str) -> Digest:
    """A record with a wrong body is not counted."""
    count = keys = values = lengths = 0
    for k, v, body in tx.table(name).tuples("k", "v", "body"):
        count += body == body_of(v - k, len(body))
        keys += k
        values += v
        lengths += len(body)
    return [count, keys, values, lengths]


def main() -> None:
    program = Program()
    for line in sys.stdin:
        method, *arguments = json.loads(line)
        try:
            answer = {"result": getattr(program, method)(*arguments)}
        except quorate.Error as error:
            answer = {"error": type(error).__name__, "text": str(error)}
        print(json.dumps(answer, default=str), flush=True)


if __name__ == "__main__":
    main()
