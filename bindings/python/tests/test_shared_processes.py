"""Shared objects on real processes: programs that lack the class, kills and pauses."""

from __future__ import annotations

import json
import queue
import signal
import threading
from collections import Counter
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Any

from conftest import HAS_LOCK
from kit import Child, free_addresses, until


class Node:
    def __init__(self, number: int, has_class: bool, addresses: list[str]) -> None:
        program = Path(__file__).with_name("shared_node.py")
        self.process = Child.python(program, number, "yes" if has_class else "no", *addresses)
        self.told: dict[str, list[Any]] = {"added": [], "open": [], "wrong": []}
        self._results: queue.Queue[Any] = queue.Queue()
        self._reader = threading.Thread(target=self._read)
        self._reader.start()

    def _read(self) -> None:
        assert self.process.stdout
        for line in self.process.stdout:
            kind, value = json.loads(line)
            self._results.put(value) if kind == "result" else self.told[kind].append(value)
        self._results.put("the process has ended")

    def __call__(self, expression: str) -> Any:
        self.process.tell(expression)
        return self._results.get(timeout=120)

    def ledger(self, use: str) -> Any:
        return self(f"db.shared('ledger').{use}")

    def kill(self) -> None:
        self.process.kill()
        self._reader.join()
        self.process.__exit__(None, None, None)


@contextmanager
def three(*has_class: bool) -> Iterator[tuple[list[Node], list[str]]]:
    addresses = free_addresses(3)
    nodes = [Node(number, has, addresses) for number, has in enumerate(has_class)]
    try:
        yield nodes, addresses
    finally:
        for node in nodes:
            node.kill()


def lead(nodes: list[Node], leader: int) -> None:
    def leads() -> bool:
        if nodes[leader]("db.status()['leader']") == leader:
            return True
        nodes[leader](f"db.transfer_leadership({leader})")
        return False

    until(leads)


def test_programs_without_the_class_call_the_object_whichever_node_leads() -> None:
    with three(True, False, False) as (nodes, _):
        nodes[0]("db.share('ledger', Ledger).total")
        for leader in (0, 1):
            lead(nodes, leader)
            for caller in range(3):
                ask = nodes[caller].ledger
                total = 3 * leader + caller + 1
                assert ask(f"add('w', number={total})") == ask("total") == total
                assert (ask("doubled()"), ask("is_empty"), ask("__len__()")) == (
                    2 * total,
                    False,
                    1,
                )
                assert ask("owner.name") == "bank"
                assert ask("take(9)") == [["Overdrawn", "ValueError"], "9 is too much"]
                assert ask("nothing")[0][0] == "AttributeError"
        nodes[2]("setattr(db.shared('ledger'), 'total', 50)")
        fresh = "db.shared('ledger', freshness='linearizable')"
        assert nodes[0](f"[{fresh}.total, isinstance({fresh}.owner, Owner)]") == [50, True]

        # A call that timed out is withdrawn: the class's node does not run it when it is back.
        nodes[0].process.send_signal(signal.SIGSTOP)
        late = nodes[2]("db.shared('ledger', timeout=0.2).add('w', 99)")
        assert late[0][0] == "NoClassError" and "nothing was changed" in late[1]
        nodes[0].process.send_signal(signal.SIGCONT)
        assert nodes[2]("db.shared('ledger', timeout=60).add('w', 7)") == 51
        waiting = "db.run(lambda tx: [row.key for row in tx.ZkShared])"
        assert nodes[2](waiting) == ["class/ledger", "object/ledger"]


def test_counters_add_up_under_kills_and_pauses() -> None:
    # Node 2 lacks the class, so the calls take each route as the lead moves.
    with three(True, True, False) as (nodes, addresses):
        ever = list(nodes)

        def progress(*among: Node) -> None:
            wanted = [len(node.told["added"]) + 20 for node in among]
            until(
                lambda: all(len(n.told["added"]) >= w for n, w in zip(among, wanted, strict=True))
            )

        nodes[0]("db.share('ledger', Ledger).total")
        for number, node in enumerate(nodes):
            assert node(f"begin('w{number}')") is None
        lead(nodes, 0)
        progress(*nodes)
        nodes[0].kill()
        progress(*nodes[1:])
        nodes[0] = Node(0, True, addresses)
        ever.append(nodes[0])
        assert nodes[0]("begin('w3')") is None
        lead(nodes, 2)
        progress(*nodes)
        nodes[2].process.send_signal(signal.SIGSTOP)
        progress(*nodes[:2])
        nodes[2].process.send_signal(signal.SIGCONT)
        progress(*nodes)
        for node in nodes:
            node("end()")
        fresh = "db.shared('ledger', freshness='linearizable')"
        [(total, last)] = {
            json.dumps(s): s for s in (n(f"[{fresh}.total, {fresh}.last]") for n in nodes)
        }.values()

    assert [node.told["wrong"] for node in ever] == [[]] * 4
    added = [pair for node in ever for pair in node.told["added"]]
    assert len({answer for _, answer in added}) == len(added), "no two calls saw one state"
    acknowledged = Counter(writer for writer, _ in added)
    unknown = Counter(["w0", *(writer for node in ever for writer in node.told["open"])])
    assert total == sum(count for _, count in last.values())
    for writer, (_, count) in last.items():
        assert acknowledged[writer] <= count <= acknowledged[writer] + unknown[writer]


def test_a_busy_interpreter_at_the_leader_stops_no_object_and_is_named() -> None:
    with three(True, True, True) as (nodes, _):
        for node in nodes:
            node("db.share('ledger', Ledger).total")
        lead(nodes, 0)
        leader, *followers = nodes
        for number, node in enumerate(followers):
            node(f"begin('w{number}')")
        until(lambda: all(node.told["added"] for node in followers))
        assert leader("keep_interpreter()") == "busy"

        def named() -> list[Any]:
            problems = followers[0]("db.health()['problems']")
            return [one for one in problems if one["kind"] == "procedures"]

        def objects_go_on() -> None:
            before = [len(node.told["added"]) for node in followers]
            for node, count in zip(followers, before, strict=True):
                until(lambda: len(node.told["added"]) > count + 20)  # noqa: B023

        if not HAS_LOCK:  # then the call keeps nothing from the leader's other threads
            objects_go_on()
            return
        while not named():  # the lead can move by itself on an overloaded machine
            followers[0]("db.status()['leader'] == 0 or db.transfer_leadership(0)")
            until(lambda: named() or followers[0]("db.status()['leader']") != 0)
        objects_go_on()
        assert named()[0]["node_id"] == 0 and "interpreter lock" in named()[0]["text"]
        kinds, text = followers[0]("db.call('note', 'late', limit=2)")
        assert kinds[0] == "InDoubtError" and "node 0" in text and "interpreter lock" in text

        assert leader("") is None
        until(lambda: not named())
        # The wait for the interpreter does not count against the procedure's limit of one second.
        until(lambda: followers[0]("db.run(lambda tx: [row.text for row in tx.Note])") == ["late"])
        for node in followers:
            node("end()")
        assert [node.told["wrong"] for node in followers] == [[], []]
        totals = [total for node in followers for _, total in node.told["added"]]
        in_doubt = sum(len(node.told["open"]) for node in followers)
        stored = leader("db.shared('ledger', freshness='linearizable').total")
        assert len(set(totals)) == len(totals) <= stored <= len(totals) + in_doubt
