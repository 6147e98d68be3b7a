"""Three machines share a metadata object, and scripts ask it whether they are disabled.

    pip install Pyro4 Pyro5
    python samples/pyro_metadata.py

Each machine is a process with a loopback address of its own, a name server and an offer of the
object. The first machine creates the object, and is killed in the middle.
"""

from __future__ import annotations

import os
import socket
import subprocess
import sys
from contextlib import ExitStack
from pathlib import Path

import quorate
from quorate import naming
from quorate.testing import free_addresses

HOSTS = ["127.0.0.3", "127.0.0.2", "127.0.0.1"]


@quorate.shared
class Metadata:
    def __init__(self, name: str, site_id: int) -> None:
        self.name = name
        self.site_id = site_id
        self.disabled: list[str] = []

    @quorate.reads
    def cluster_name(self) -> str:
        return self.name

    @quorate.reads
    def is_disabled(self, script: str) -> bool:
        return script in self.disabled

    def disable(self, script: str) -> None:
        if script not in self.disabled:
            self.disabled.append(script)


def machine(node: int, nodes: list[str], bcport: int) -> None:
    """One machine's program. Its standard input stands for its scripts and its operator."""
    cluster, host = quorate.Cluster(node, nodes, secret=os.environ["SECRET"]), HOSTS[node]
    with quorate.open("site", "declare database site;", cluster=cluster, coordination=True) as db:
        metadata = db.share("metadata", Metadata, "prod-7", site_id=12)
        with (
            naming.serve(db, host, 0, bchost=host, bcport=bcport) as names,
            naming.offer(db, metadata, host=host),
            db.session() as session,
        ):
            print(names.port, flush=True)
            for line in sys.stdin:
                order, script = line.split()
                session.sync()  # so that the answer shows a change that was made a moment ago
                if order == "disable":
                    metadata.disable(script)
                state = "disabled" if metadata.is_disabled(script) else "enabled"
                print(f"machine {node}: {script} is {state}", flush=True)


def tell(process: subprocess.Popen[str], line: str | None = None) -> str:
    """Gives a machine an order, and returns its next line."""
    assert process.stdin and process.stdout
    if line:
        print(line, file=process.stdin, flush=True)
    return process.stdout.readline().strip() or sys.exit("a machine has ended unexpectedly")


def main() -> None:
    with ExitStack() as stack:
        # Keeps one UDP port free for the three name servers.
        held = stack.enter_context(socket.socket(type=socket.SOCK_DGRAM))
        held.bind(("127.0.0.4", 0))
        bcport, nodes = str(held.getsockname()[1]), ",".join(free_addresses(3))
        environment = {**os.environ, "SECRET": os.urandom(16).hex()}
        machines = []
        for node in "012":
            command = [sys.executable, __file__, node, nodes, bcport]
            pipe = subprocess.PIPE
            process = subprocess.Popen(command, stdin=pipe, stdout=pipe, text=True, env=environment)
            machines.append(stack.enter_context(process))
            stack.callback(process.kill)
        ports = [tell(process) for process in machines]
        # On a real network Pyro's defaults do the same. These keep its search on loopback; the
        # capitals skip its first try at localhost, which asks DNS.
        search = {
            **os.environ,
            "PYRO_BROADCAST_ADDRS": ",".join(HOSTS),
            "PYRO_NS_BCPORT": bcport,
            "PYRO_NS_HOST": "LOCALHOST",
            "PYRO_NS_PORT": ports[2],
        }

        def ask_everywhere(script: str) -> None:
            for process in machines:
                print(tell(process, f"ask {script}"), flush=True)
            plain = Path(__file__).with_name("pyro_script.py")
            subprocess.run([sys.executable, plain, script], env=search, check=True)

        ask_everywhere("backup")
        print("-- machine 0 disables backup, and is killed")
        tell(machines[0], "disable backup")
        machines[0].kill()
        machines.pop(0).wait()
        ask_everywhere("backup")
        print("-- machine 1 disables cleanup")
        tell(machines[0], "disable cleanup")
        ask_everywhere("cleanup")


if __name__ == "__main__":
    if len(sys.argv) == 1:
        main()
    else:
        machine(int(sys.argv[1]), sys.argv[2].split(","), int(sys.argv[3]))
