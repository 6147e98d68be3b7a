"""Stand-ins for containers and machines: each has an address, a host name and a read-only root."""

import os
import shlex
import subprocess
from collections.abc import Callable, Sequence
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import Any

import isolation
from kit import Served, Word, run
from nodes import Node, Site
from servers import quorate_command

USER = 10001
PROGRAM = "/usr/local/bin/quorate"
# The site's folder has these files of /etc, for all its containers.
ETC = ("hosts", "passwd")


class Container(Node):
    """Sees this machine's /usr, its own `mounts`, and the names of `publish`."""

    def __init__(self, site: Site, name: str) -> None:
        super().__init__(site, len(site.nodes), f"10.0.0.{len(site.nodes) + 1}")
        site.nodes.append(self)
        self.name, self.directory, self.status = name, "/", f"{self.host}:9464"
        # By the path inside: the folder outside, and whether it is read-only.
        self.mounts: dict[str, tuple[Path, bool]] = {}
        self.arguments = []
        for file in ETC:
            (site.folder / file).touch()
        (site.folder / "root").mkdir(exist_ok=True)

    def start(self, *more: Word) -> None:
        self.process = Served(*self._entered([*self.arguments, *more]), log=self.log)

    def attempt(self, *words: Word) -> subprocess.CompletedProcess[str]:
        return run(*self._entered(words), stdin=subprocess.DEVNULL)

    def execute(self, *words: Word) -> str:
        ended = self.attempt(*words)
        assert ended.returncode == 0, (words, ended.stdout, ended.stderr)
        return ended.stdout

    def _entered(self, words: Sequence[Word]) -> list[str]:
        assert self.wrapper, "a container runs only in `on_a_network`"
        root = self.site.folder / "root"
        steps: list[Sequence[Word]] = [
            ["hostname", self.name],
            ["umask", "022"],
            ["mount", "-t", "tmpfs", "-o", "mode=755", "tmpfs", root],
            ["cd", root],
            ["mkdir", "etc", "proc", "dev"],
            ["mount", "--rbind", "/proc", "proc"],
        ]
        system = {it: (Path(it), True) for it in ("/usr", "/bin", "/lib", "/lib64")}
        system = {inside: it for inside, it in system.items() if it[0].exists()}
        for inside, (outside, is_read_only) in (system | self.mounts).items():
            options = "bind,X-mount.mkdir," + ("ro" if is_read_only else "rw")
            steps.append(["mount", "-o", options, outside, f".{inside}"])
        steps.append(["mount", "-t", "tmpfs", "-o", "mode=755", "tmpfs", "usr/local/bin"])
        files = {PROGRAM: quorate_command()}
        files |= {f"/etc/{it}": str(self.site.folder / it) for it in ETC}
        devices = "/dev/null", "/dev/random", "/dev/urandom"
        for inside, file in (files | {it: it for it in devices}).items():
            steps += [["touch", f".{inside}"], ["mount", "--bind", file, f".{inside}"]]
        steps.append(["mount", "-o", "remount,ro", root])
        user = f"--reuid {USER} --regid {USER} --clear-groups --no-new-privs --pdeathsig KILL"
        variables = {"PATH": "/usr/local/bin:/usr/bin:/bin"} | self.environment
        env = ["env", "-i", "-C", self.directory, *map("=".join, variables.items())]
        steps.append(["exec", "chroot", ".", "setpriv", *user.split(), *env, *words])
        script = "\n".join(shlex.join(map(str, step)) for step in steps)
        return [*self.wrapper, "unshare", "--mount", "--uts", "sh", "-ec", script]


def volume(site: Site, name: str, owner: int = USER) -> Path:
    folder = site.folder / "volumes" / name
    folder.mkdir(parents=True, exist_ok=True)
    os.chown(folder, owner, owner)
    return folder


def publish(containers: Sequence[Container], domain: str = "") -> None:
    """From now on exactly these have names."""
    lines = [f"{it.host} {it.name}{domain}\n" for it in containers]
    (containers[0].site.folder / "hosts").write_text("".join(lines))


def on_a_network(site: Site, replay: Callable[[], None]) -> None:
    """Runs `replay` in a thread that reaches the site's containers, and nothing else."""
    containers: list[Any] = site.nodes

    def connected() -> None:
        with isolation.network(containers):
            replay()

    with ThreadPoolExecutor(1) as thread:
        thread.submit(connected).result()
