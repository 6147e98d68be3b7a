"""A lock and a counter on three node processes, whose holders are paused and killed."""

from __future__ import annotations

import os
import signal
import threading
from pathlib import Path

from kit import Child, free_addresses, until


class Node:
    """A process of recipes_node.py, and the lines that it has printed."""

    def __init__(self, number: int, addresses: list[str]) -> None:
        program = Path(__file__).with_name("recipes_node.py")
        self.process = Child.python(program, number, *addresses)
        self._lines: list[list[str]] = []
        self._reader = threading.Thread(target=self._read, daemon=True)
        self._reader.start()

    def _read(self) -> None:
        for line in self.process.stdout or ():
            self._lines.append(line.split())

    def said(self, word: str) -> list[int]:
        return [int(it) for line in self._lines[:] if line[0] == word for it in line[1:]]

    def order(self, word: str, answer: str | None = None) -> list[int]:
        self.process.tell(word)
        until(lambda: self.said(answer or word))
        return self.said(answer or word)

    def end(self) -> None:
        with self.process:
            self.process.kill()
            self._reader.join()


def until_each_writes_after(token: int, nodes: list[Node]) -> None:
    until(lambda: all(max(node.said("wrote"), default=0) > token for node in nodes))


def test_paused_and_killed_holders_never_share_a_token_or_write_late() -> None:
    addresses = free_addresses(3)
    nodes = [Node(number, addresses) for number in range(3)]
    try:
        paused, killed, steady = nodes
        until_each_writes_after(0, nodes)

        (stale,) = paused.order("SIGSTOP")
        os.waitpid(paused.process.pid, os.WUNTRACED)
        until_each_writes_after(stale, [killed, steady])
        paused.process.send_signal(signal.SIGCONT)
        until(lambda: stale in paused.said("refused") + paused.said("wrote"))
        assert stale not in paused.said("wrote")
        until_each_writes_after(stale, nodes)

        (dead,) = killed.order("SIGKILL")
        until_each_writes_after(dead, [paused, steady])
        for node in (paused, steady):
            node.order("finish", "finished")
        count, *written = steady.order("report")
    finally:
        for node in nodes:
            node.end()

    def all_said(word: str) -> list[int]:
        return [number for node in nodes for number in node.said(word)]

    assert len(all_said("holds")) == len(set(all_said("holds")))
    assert set(all_said("wrote")) <= set(written) <= set(all_said("holds")) - {stale, dead}
    assert len(all_said("counted")) <= count <= len(all_said("counts"))
