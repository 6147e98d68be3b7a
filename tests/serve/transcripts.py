"""Runs the terminal sessions that the manual shows, and compares their output with the page's.

A session is the ``console`` blocks from one marker of a page to the next. The marker is a comment
that names the session, and may hold commands that prepare it:

    <!-- session restore
    $ quorate query --db shop "CREATE TABLE orders (id INTEGER)"
    -->

A block after ``<!-- file node.toml -->`` is written to that file on every machine.

The prompt says where a command runs: ``$`` on the operator's machine, and ``db0$`` to ``db3$`` on
four servers of those names. Each has its own shell, directory and network namespace, and ``scp``
copies between them. A command continues after a line that ends with a backslash. After one that
ends with ``&``, the session waits for the output that the page shows.

In the output, ``...`` stands for any text, and spacing does not count. Numbers count only in the
answers of ``quorate query``, as times and sizes vary. A version is a number, also with ``-dev``.
A command shown without output must succeed.
"""

import os
import re
import signal
import subprocess
from collections.abc import Iterator, Sequence
from contextlib import ExitStack, suppress
from dataclasses import dataclass
from pathlib import Path

import isolation
from kit import LIMIT, started, until
from servers import quorate_command

PARTS = re.compile(
    r"^<!-- session (?P<session>[\w-]+)(?P<setup>.*?)-->$"
    r"|^ *<!-- file (?P<file>\S+) -->\s*?^(?P<indent> *)```\w+\n(?P<content>.*?)^ *```"
    r"|^(?P<margin> *)```console\n(?P<console>.*?)^ *```",
    re.DOTALL | re.MULTILINE,
)
PROMPT = re.compile(r"^(db\d)?\$ ((?:.*\\\n)*.*)\n", re.MULTILINE)
NUMBER = re.compile(
    r"\b[0-9a-f]{8,}\b|\d+(?:[.,]\d+)*(?:-dev\b| ?(?:[KMG]iB|[kMG]?B|bytes|[µum]?s)\b)?"
)
#: Which lines a node logs depends on timing, so a page need not show them.
LOGGED = re.compile(r"^\d{4}-\d\d-\d\dT\S+Z .*\n", re.MULTILINE)

#: The test types faster than a node starts or notices a failure, so it may repeat these.
READS = re.compile(r"^(quorate (status|member list|query .*SELECT)|curl)(?!.*INSERT)", re.DOTALL)
#: These report a problem by their exit status too.
CHECKS = re.compile(r"^quorate (status|doctor|schema diff)")

#: The seconds to wait for the output. Set fewer while you write a page.
PATIENCE = int(os.environ.get("QUORATE_PATIENCE", LIMIT))

SERVERS = ["db0", "db1", "db2", "db3"]
SCP = r"""scp() { cp -r $(printf '%s\n' "$@" | sed -E "s,^(db[0-9]):,$SITE/\1/,"); }"""


@dataclass
class Command:
    machine: str
    line: str
    shown: str


@dataclass
class File:
    name: str
    content: str


Step = Command | File


def commands(block: str) -> Iterator[Command]:
    _, *parts = PROMPT.split(block)
    for at in range(0, len(parts), 3):
        machine, line, shown = parts[at : at + 3]
        yield Command(machine or "operator", line, shown)


def sessions(page: Path) -> dict[str, list[Step]]:
    found: dict[str, list[Step]] = {}
    steps = None
    for part in PARTS.finditer(page.read_text()):
        if part["session"]:
            steps = found[part["session"]] = list[Step](commands(part["setup"]))
        elif steps is None:
            raise ValueError(f"{page.name} has a console block before its first session")
        elif part["file"]:
            steps.append(File(part["file"], without_margin(part["content"], part["indent"])))
        else:
            steps.extend(commands(without_margin(part["console"], part["margin"])))
    return found


def without_margin(block: str, margin: str) -> str:
    return re.sub(f"(?m)^{margin}", "", block)


def fits(output: str, shown: str, *, with_numbers: bool) -> bool:
    def plain(text: str) -> str:
        text = re.sub(r"([-─═])\1+", r"\1", text)  # a table's rules are as wide as its cells
        return "".join((text if with_numbers else NUMBER.sub("0", text)).split())

    pattern = ".*".join(re.escape(plain(piece)) for piece in shown.split("..."))
    return any(re.fullmatch(pattern, plain(it)) for it in (output, LOGGED.sub("", output)))


class Machine:
    """A shell that stays open, so that its variables and jobs last from one command to the next."""

    def __init__(self, site: Path, name: str, myid: int) -> None:
        self.site, self.name, self.myid = site, name, myid
        self.host = f"10.0.0.{myid + 1}"
        self.wrapper: Sequence[str] = ()
        self.home = site / name
        self.home.mkdir()
        self.count = 0

    def start(self, environment: dict[str, str]) -> None:
        shares = self.site / f"s{self.myid}"  # short, as it holds sockets
        shares.mkdir(mode=0o700)
        own = {"HOME": self.home, "SITE": self.site, "QUORATE_SHARE_DIR": shares}
        self.shell = subprocess.Popen(
            [*self.wrapper, "bash"],
            stdin=subprocess.PIPE,
            stdout=subprocess.PIPE,
            text=True,
            cwd=self.home,
            env=environment | {name: str(path) for name, path in own.items()},
            start_new_session=True,
        )
        self.run(SCP)

    def kill(self) -> None:
        with suppress(ProcessLookupError):
            os.killpg(self.shell.pid, signal.SIGKILL)
        self.shell.communicate()

    def run(self, line: str) -> tuple[int, Path]:
        """The exit status, and the file with the output, to which a job keeps writing."""
        assert self.shell.stdin and self.shell.stdout
        self.count += 1
        script = self.site / f"{self.name}-{self.count}.sh"
        output = script.with_suffix(".out")
        script.write_text(line + "\n")
        print(f"source {script} >{output} 2>&1 </dev/null; echo $?", file=self.shell.stdin)
        self.shell.stdin.flush()
        return int(started(self.shell.stdout.readline).result(LIMIT)), output

    def follow(self, command: Command) -> None:
        is_read, is_query = READS.match(command.line), command.line.startswith("quorate query")
        may_fail = re.search("(?m)^error", command.shown) or CHECKS.match(command.line)
        last = [self.run(command.line)]

        def is_as_shown() -> bool:
            if is_read:
                last.append(self.run(command.line))
            status, output = last[-1]
            if not command.shown.strip():
                return status == 0
            is_right = fits(output.read_text(), command.shown, with_numbers=is_query)
            return is_right and (status == 0 or bool(may_fail))

        may_take_time = is_read or command.line.endswith("&")
        what = f"`{command.line}` to print:\n{command.shown}"
        try:
            until(is_as_shown, what, seconds=PATIENCE if may_take_time else 0)
        finally:
            print(f"{self.name}$ {command.line}\n{last[-1][1].read_text()}", end="")


def follow(steps: list[Step], site: Path, environment: dict[str, str]) -> None:
    """Call this on a thread that ends with the test, as it moves to other namespaces."""
    names = [*SERVERS, "operator"]
    machines = {name: Machine(site, name, myid) for myid, name in enumerate(names)}
    hosts = ["127.0.0.1 localhost", *(f"{it.host} {it.name}" for it in machines.values())]
    (site / "hosts").write_text("\n".join(hosts) + "\n")
    (site / "bin").mkdir()
    (site / "bin/quorate").symlink_to(quorate_command())
    isolation.unshare("mnt")
    isolation.run("mount", "--make-rprivate", "/")
    isolation.run("mount", "--bind", site / "hosts", "/etc/hosts")
    with isolation.network(list(machines.values())), ExitStack() as shells:
        for machine in machines.values():
            machine.start(environment | {"PATH": f"{site / 'bin'}:{environment['PATH']}"})
            shells.callback(machine.kill)
        for step in steps:
            if isinstance(step, Command):
                machines[step.machine].follow(step)
                continue
            for machine in machines.values():
                (machine.home / step.name).write_text(step.content)
