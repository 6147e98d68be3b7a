"""A node of test_shared_processes.py: it evaluates each line of its input, and prints results."""

from __future__ import annotations

import ctypes
import json
import sys
import threading
from typing import Any

import quorate

CLASSES = """
import dataclasses

class Overdrawn(ValueError):
    pass

@quorate.value
@dataclasses.dataclass
class Owner:
    name: str

@quorate.shared
class Ledger:
    def __init__(self):
        self.total, self.last, self.owner = 0, {}, Owner("bank")

    def add(self, writer, number):
        if number <= self.last.get(writer, (0, 0))[0]:
            raise AssertionError(f"call {number} of {writer} ran twice, or late")
        self.last[writer] = number, self.last.get(writer, (0, 0))[1] + 1
        self.total += 1
        return self.total

    def take(self, amount):
        self.total -= amount
        raise Overdrawn(f"{amount} is too much")

    @quorate.reads
    def doubled(self):
        return 2 * self.total

    @property
    def is_empty(self):
        return self.total == 0

    def __len__(self):
        return len(self.last)
"""


def say(kind: str, value: Any) -> None:
    sys.stdout.write(json.dumps([kind, value], default=repr) + "\n")
    sys.stdout.flush()


def count(ledger: Any, writer: str, stop: threading.Event) -> None:
    """Reports each call that was acknowledged, and each whose outcome is open."""
    number = 0
    while not stop.wait(0.001):
        number += 1
        try:
            say("added", [writer, ledger.add(writer, number)])
        except (quorate.InDoubtError, quorate.AnswerLostError):
            say("open", writer)
        except (quorate.NoQuorumError, quorate.ConflictError, quorate.ProcedureError):
            continue
        except Exception as error:
            say("wrong", repr(error))


def note(tx: Any, text: str) -> None:
    tx.Note.insert(text=text)


def keep_interpreter() -> None:
    """A call in C that keeps Python's lock until a byte of input comes."""
    say("result", "busy")
    ctypes.PyDLL(None).read(0, ctypes.create_string_buffer(1), 1)


def main(node: str, has_class: str, *addresses: str) -> None:
    names: dict[str, Any] = {"__name__": "ledgers", "quorate": quorate}
    if has_class == "yes":
        exec(compile(CLASSES, "ledgers.py", "exec", dont_inherit=True), names)
    cluster = quorate.Cluster(int(node), addresses, secret=True)
    schema = "declare database bank; class Note { string text; list; };"
    db = quorate.open("bank", schema, cluster=cluster, coordination=True, procedures=[note])
    stop, threads = threading.Event(), list[threading.Thread]()

    def begin(writer: str) -> None:
        threads.append(threading.Thread(target=count, args=(db.shared("ledger"), writer, stop)))
        threads[-1].daemon = True
        threads[-1].start()

    def end() -> None:
        stop.set()
        for thread in threads:
            thread.join()

    names.update(db=db, begin=begin, end=end, keep_interpreter=keep_interpreter)
    for line in sys.stdin:
        try:
            say("result", eval(line, names))
        except Exception as error:
            say("result", [[kind.__name__ for kind in type(error).__mro__[:2]], str(error)])


if __name__ == "__main__":
    main(*sys.argv[1:])
