"""Servers and ensembles of Quorate and of ZooKeeper, started from the same kind of zoo.cfg."""

import os
import shutil
import signal
import socket
import subprocess
import sys
from collections.abc import Mapping, Sequence
from pathlib import Path
from typing import Literal

from wire import Address, digest

# The helpers of all tests in Python. The benchmark imports this module without pytest's path.
sys.path.append(str(Path(__file__).resolve().parents[2] / "bindings" / "python" / "tests"))

from kit import free_port, until

Kind = Literal["quorate", "zookeeper"]

SUPER_LOGIN = "super:test"
JARS = Path("/usr/share/java")
# A JVM that starts quickly and spends little time compiling. Measurements use the defaults.
LIGHT_JVM = ("-XX:TieredStopAtLevel=1", "-XX:+UseSerialGC", "-XX:-UsePerfData")
SETTINGS = {
    "tickTime": 500,
    "initLimit": 60,
    "syncLimit": 20,
    "maxSessionTimeout": 600_000,
    "maxClientCnxns": 0,
    "admin.enableServer": "false",
    "4lw.commands.whitelist": "*",
}
PROPERTIES = {
    "zookeeper.extendedTypesEnabled": "true",
    "zookeeper.DigestAuthenticationProvider.superDigest": digest(SUPER_LOGIN),
}


def quorate_command() -> str:
    command = shutil.which(os.environ.get("QUORATE_BIN", ""))
    if command is None:
        raise RuntimeError("set QUORATE_BIN to the quorate command, such as target/debug/quorate")
    return os.path.abspath(command)


class Server:
    """One process. A change of an attribute, `kind` included, counts from the next `start`."""

    def __init__(self, kind: Kind, folder: Path, myid: int, host: str = "127.0.0.1") -> None:
        self.kind, self.folder, self.myid, self.host = kind, folder, myid, host
        self.port, self.peer_port, self.election_port = free_port(), free_port(), free_port()
        self.config, self.data, self.log = folder / "zoo.cfg", folder / "data", folder / "log"
        self.properties: dict[str, object] = dict(PROPERTIES)
        self.environment: dict[str, str] = {}
        self.jvm: Sequence[str] = LIGHT_JVM
        # A command that replaces itself with the server, such as `ip netns exec NAME`.
        self.wrapper: Sequence[str] = ()
        self.process: subprocess.Popen[bytes] | None = None

    @property
    def address(self) -> Address:
        return self.host, self.port

    @property
    def hosts(self) -> str:
        return f"{self.host}:{self.port}"

    @property
    def is_running(self) -> bool:
        return self.process is not None and self.process.poll() is None

    def line(self, role: str = "participant") -> str:
        ports = f"{self.peer_port}:{self.election_port}"
        return f"server.{self.myid}={self.host}:{ports}:{role};{self.hosts}"

    def configure(self, settings: Mapping[str, object], members: Sequence[str] = ()) -> None:
        """Writes myid and zoo.cfg. Without `members` the server is standalone."""
        self.data.mkdir(parents=True, exist_ok=True)
        (self.data / "myid").write_text(f"{self.myid}\n")
        own = {"dataDir": self.data, "clientPort": self.port, "clientPortAddress": self.host}
        lines = [f"{name}={value}" for name, value in {**SETTINGS, **own, **settings}.items()]
        self.config.write_text("\n".join([*lines, *members, ""]))

    def command(self) -> list[str]:
        properties = [f"-D{name}={value}" for name, value in self.properties.items()]
        if self.kind == "quorate":
            return [quorate_command(), "zookeeper", str(self.config), *properties]
        if not (JARS / "zookeeper.jar").exists():
            raise RuntimeError("ZooKeeper is missing: apt-get install zookeeper")
        return [
            *("java", *self.jvm, "-cp", f"{JARS}/zookeeper.jar:{JARS}/slf4j-simple.jar"),
            *("-Dfile.encoding=UTF-8", "-Dorg.slf4j.simpleLogger.defaultLogLevel=warn"),
            *properties,
            *("org.apache.zookeeper.server.quorum.QuorumPeerMain", str(self.config)),
        ]

    def start(self) -> None:
        """Starts the process and does not wait. The kernel ends it with the calling thread."""
        assert not self.is_running, f"server {self.myid} runs already"
        with self.log.open("ab") as log:
            self.process = subprocess.Popen(
                ["setpriv", "--pdeathsig", "KILL", *self.wrapper, *self.command()],
                stdin=subprocess.DEVNULL,
                stdout=log,
                stderr=log,
                env=os.environ | self.environment,
            )

    def wait_until_serving(self) -> None:
        def serves() -> bool:
            if not self.is_running:
                raise RuntimeError(f"{self.kind} {self.myid} has ended:\n{self.log_tail()}")
            return self.mode() in ("leader", "follower", "observer", "standalone")

        until(serves, f"{self.kind} {self.myid} to serve (see {self.log})")

    def kill(self, how: signal.Signals = signal.SIGKILL) -> None:
        if self.process is not None:
            self.process.send_signal(how)
            self.process.send_signal(signal.SIGCONT)
            self.process.wait(60)

    def stop(self) -> None:
        self.kill(signal.SIGTERM)

    def restart(self) -> None:
        self.kill()
        self.start()

    def pause(self) -> None:
        assert self.process is not None
        self.process.send_signal(signal.SIGSTOP)
        os.waitid(os.P_PID, self.process.pid, os.WSTOPPED | os.WEXITED | os.WNOWAIT)

    def resume(self) -> None:
        assert self.process is not None
        self.process.send_signal(signal.SIGCONT)

    def word(self, word: str) -> str:
        """The answer to a four-letter word, or nothing if the server does not answer."""
        try:
            with socket.create_connection(self.address, 2) as connection:
                connection.sendall(word.encode())
                return b"".join(iter(lambda: connection.recv(65536), b"")).decode()
        except OSError:
            return ""

    def mode(self) -> str:
        return self.word("srvr").partition("Mode: ")[2].partition("\n")[0]

    def log_tail(self) -> str:
        return self.log.read_text(errors="replace")[-3000:] if self.log.exists() else ""


class Ensemble:
    """Configured servers, standalone if there is one. Leaving `with` kills them."""

    def __init__(
        self,
        kind: Kind,
        folder: Path,
        size: int = 1,
        settings: Mapping[str, object] | None = None,
        properties: Mapping[str, object] | None = None,
        hosts: Sequence[str] = (),
    ) -> None:
        self.servers = [
            Server(kind, folder / f"{kind}-{myid}", myid, host)
            for myid, host in enumerate(hosts or ["127.0.0.1"] * size, 1)
        ]
        members = [server.line() for server in self.servers] if len(self.servers) > 1 else []
        for server in self.servers:
            server.properties.update(properties or {})
            server.configure(settings or {}, members)

    def __enter__(self) -> "Ensemble":
        return self

    def __exit__(self, *_: object) -> None:
        self.kill()

    @property
    def hosts(self) -> str:
        """The connect string for clients."""
        return ",".join(server.hosts for server in self.servers)

    def start(self) -> "Ensemble":
        """Starts the servers that are down, and waits until all serve."""
        for server in self.servers:
            if not server.is_running:
                server.start()
        for server in self.servers:
            server.wait_until_serving()
        return self

    def kill(self) -> None:
        # No server may notice the end of another one.
        for server in self.servers:
            if server.is_running:
                server.pause()
        for server in self.servers:
            server.kill()

    def stop(self) -> None:
        for server in self.servers:
            server.stop()

    def leader(self) -> Server:
        def only_leader() -> Server | None:
            found = [each for each in self.servers if each.mode() in ("leader", "standalone")]
            return found[0] if len(found) == 1 else None

        return until(only_leader, "one leader")
