"""A process of ``memory_runs.py`` as its parent sees it: its answers, and its memory in /proc."""

from __future__ import annotations

import json
import os
import select
import sys
from contextlib import suppress
from pathlib import Path
from typing import Any

import quorate
from kit import LIMIT, Child
from memory_bounds import Breach


class Process(Child):
    """Runs ``memory_child.py``. ``cap_bytes`` is how far ``ulimit -d`` lets it grow."""

    def __init__(self, name: str, folder: Path, cap_bytes: int | None = None) -> None:
        self.name, self.log = name, folder / f"{name}.log"
        #: What the process took with an empty database.
        self.empty_bytes = 0
        self.file_bytes = 0
        environment = {**os.environ, "QUORATE_SHARE_DIR": str(folder / "share")}
        if cap_bytes:
            environment["MALLOC_ARENA_MAX"] = "1"  # as the manual advises
        with self.log.open("a") as log:
            program = Path(__file__).with_name("memory_child.py")
            super().__init__(sys.executable, program, stderr=log, env=environment)
        if cap_bytes:
            self.do("hold", 0)  # it answers after its imports
            self.do("limit_data", self._status()["VmData"] + cap_bytes)

    def do(self, method: str, *arguments: Any) -> Any:
        """Calls a method of its ``Program``, and raises the database's errors here."""
        with suppress(BrokenPipeError):
            self.tell(json.dumps([method, *arguments]))
        assert self.stdout
        if not select.select([self.stdout], [], [], 2 * LIMIT)[0]:
            raise Breach(f"{self.name} has not answered {method}{arguments} in {2 * LIMIT} s")
        if not (line := self.hear()):
            raise Breach(f"bound 6: {self.name} ended with {self.wait()} in {method}{arguments}")
        answer = json.loads(line)
        if "error" in answer:
            raise getattr(quorate, answer["error"])(f"{self.name}: {answer['text']}")
        return answer["result"]

    def private_bytes(self) -> int:
        """For a worker, whose shared memory is its owner's."""
        return self._status()["RssAnon"] - self.empty_bytes

    def resident_bytes(self) -> int:
        status = self._status()
        shared = max(status["RssShmem"], self._shared_file_bytes())
        return status["RssAnon"] + shared - self.empty_bytes

    def trimmed_bytes(self) -> int:
        """Without what the allocator keeps of past transactions and buffers. That is not the
        database's to count or to give back."""
        kept_bytes: int = self.do("trim_heap")
        return self.resident_bytes() - kept_bytes

    def peak_bytes(self) -> int:
        """The most since ``forget_peak``. The kernel's figure includes the program's code."""
        status = self._status()
        peak = status["VmHWM"] - self.file_bytes
        return max(peak, status["RssAnon"] + status["RssShmem"]) - self.empty_bytes

    def forget_peak(self) -> None:
        Path(f"/proc/{self.pid}/clear_refs").write_text("5")

    def _status(self) -> dict[str, int]:
        lines = Path(f"/proc/{self.pid}/status").read_text().splitlines()
        sizes = {it.split(":")[0]: int(it.split()[1]) << 10 for it in lines if it.endswith(" kB")}
        if "RssAnon" not in sizes:
            raise Breach(f"bound 6: {self.name} ended with {self.wait()}")
        self.file_bytes = max(self.file_bytes, sizes["RssFile"])
        return sizes

    def _shared_file_bytes(self) -> int:
        """Shared pages that are merely unmapped leave ``RssShmem``, but still take memory."""
        blocks = {}
        for link in Path(f"/proc/{self.pid}/fd").iterdir():
            with suppress(FileNotFoundError):
                if os.readlink(link).startswith("/memfd:"):
                    file = link.stat()
                    blocks[file.st_ino] = file.st_blocks
        return 512 * sum(blocks.values())
