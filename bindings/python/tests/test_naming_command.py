"""``python -m quorate.naming`` under unchanged Pyro programs, the sample, and the manual."""

from __future__ import annotations

import os
import re
import socket
from collections.abc import Iterator
from contextlib import ExitStack
from functools import partial
from pathlib import Path

import pytest
from kit import Child, free_addresses, held_port, run_python, until
from pyros import PYRO4, PYRO5, SCHEMA, URI
from quorate.naming.__main__ import main

PACKAGE = Path(__file__).parents[1]
COMMAND = ["-m", "quorate.naming"]

#: Ordinary Pyro programs. ``{}`` is ``Pyro4`` or ``Pyro5.api``.
DAEMON = """
import {} as Pyro

@Pyro.expose
class Greeter:
    def greet(self, name):
        return "Hello, " + name

daemon = Pyro.Daemon("127.0.0.1")
uri = daemon.register(Greeter)
locate = getattr(Pyro, "locateNS", None) or Pyro.locate_ns
locate().register(input(), uri)
print("ready", flush=True)
daemon.requestLoop()
"""
CLIENT = """
import sys, {} as Pyro

for line in sys.stdin:
    try:
        print(Pyro.Proxy("PYRONAME:" + line.strip()).greet("Ann"), flush=True)
    except Exception as error:
        print(repr(error), flush=True)
"""


class Processes(ExitStack):
    def start(self, *arguments: str, **variables: str) -> Child:
        return self.enter_context(Child.python(*arguments, env={**os.environ, **variables}))


@pytest.fixture
def processes() -> Iterator[Processes]:
    with Processes() as started:
        yield started


def uri_of(server: Child) -> str:
    assert server.stdout
    return next(line.split()[-1] for line in server.stdout if line.startswith("URI = "))


def without(*modules: str) -> list[str]:
    """The command, where these modules are not installed."""
    hide = f"import runpy, sys; sys.modules.update(dict.fromkeys({modules!r}))"
    return ["-c", f"{hide}; runpy.run_module('quorate.naming', run_name='__main__')"]


def test_unchanged_programs_outlive_the_first_name_server(processes: Processes) -> None:
    everyone = "127.255.255.255"  # the broadcast address of loopback
    bcport = str(processes.enter_context(held_port(socket.SOCK_DGRAM, "127.0.0.9")))
    closed = str(processes.enter_context(held_port(socket.SOCK_STREAM, "127.0.0.1")))
    cluster = {"QUORATE_NODES": ",".join(free_addresses(3)), "QUORATE_SECRET": "s" * 16}
    flags = ["-n", "127.0.0.1", "-p", "0", "--bchost", everyone, "--bcport", bcport]
    # The two survivors have one library each, and serve the clients of both.
    servers = [
        processes.start(*command, *flags, "--node-id", str(node), **cluster)
        for node, command in enumerate([COMMAND, without("Pyro4"), without("Pyro5")])
    ]
    # The capitals skip Pyro's first try at localhost, which would ask DNS about 127.0.1.1.
    search = {"PYRO_BROADCAST_ADDRS": everyone, "PYRO_NS_BCPORT": bcport}
    search |= {"PYRO_NS_HOST": "LOCALHOST", "PYRO_NS_PORT": closed}
    modules = ("Pyro4", "Pyro5.api")
    clients = [processes.start("-c", CLIENT.format(module), **search) for module in modules]
    uris = [uri_of(server) for server in servers]

    def register(module: str, name: str) -> bool:
        daemon = processes.start("-Wignore", "-c", DAEMON.format(module), **search)
        return daemon.ask(name) == "ready"

    def check(when: str) -> None:
        # Pyro gives a search two seconds, so a stalled machine needs another attempt.
        for module, client in zip(modules, clients, strict=True):
            until(partial(register, module, f"{when}.{module}"))
            for name in {"before", when}:
                until(partial(greets, client, f"{name}.{module}"))

    def greets(client: Child, name: str) -> bool:
        return client.ask(name) == "Hello, Ann"

    check("before")
    with PYRO4.proxy(uris[0]) as first:
        first.register("last", URI)
    servers[0].kill()
    servers[0].wait()
    check("after")
    for uri in uris[1:]:
        for pyro in (PYRO4, PYRO5):
            with pyro.proxy(uri) as ns:
                assert ns.lookup("last") == pyro.api.URI(URI)
                assert ns.count() == 6


def test_a_folder_keeps_the_names_of_pyros_file_and_later_changes(
    processes: Processes, tmp_path: Path
) -> None:
    file = tmp_path / "names.db"
    fill = f"import Pyro5.nameserver as n; s = n.NameServer(n.SqlStorage({str(file)!r}))\n"
    fill += f"for name in 'a', 'b', 'Pyro.NameServer': s.register(name, {URI!r}, metadata=['m'])"
    assert processes.start("-c", fill).wait(90) == 0
    command = [*COMMAND, "-n", "127.0.0.1", "-p", "0", "-x", "-s", f"sql:{file}"]
    server = processes.start(*command, PYRO_HMAC_KEY="key")
    with PYRO4.proxy(uri_of(server)) as old:
        old._pyroHmacKey = "key"
        assert old.remove("a") == 1
        old.register("c", URI, metadata=["m"])
    server.kill()
    server.wait()
    server = processes.start(*command)
    with PYRO5.proxy(uri_of(server)) as new:
        assert new.yplookup({"m"}, return_metadata=False) == {"b": URI, "c": URI}
    server.terminate()
    assert server.communicate(timeout=90)[0] == "NS shut down.\n"
    assert server.returncode == 0


@pytest.mark.parametrize(
    ("flags", "advice"),
    [
        ("--nodes 127.0.0.1:1,127.0.0.1:2", "pass --node-id"),
        ("--nodes 127.0.0.1:1 --node-id 1", "from 0 to 0"),
        ("--nodes 127.0.0.1:1 --tls-ca ca", "--tls-cert and --tls-key together"),
        ("--node-id 0", "need --nodes"),
        ("--zookeeper 127.0.0.1:1 --folder f", "cannot be combined with --nodes or --folder"),
        ("-s redis", "is not memory"),
    ],
)
def test_wrong_flags_get_advice(
    flags: str, advice: str, capsys: pytest.CaptureFixture[str]
) -> None:
    assert main(["-n", "127.0.0.1", "-p", "0", *flags.split()]) == 2
    assert advice in capsys.readouterr().err


@pytest.mark.parametrize("fork", ["os.fork", "ctypes.PyDLL(None).fork"])
def test_a_forked_child_does_not_hold_its_dead_parents_port(
    processes: Processes, fork: str
) -> None:
    program = f"""
import ctypes, os, sys, time, quorate.naming
db = quorate.open("site", {SCHEMA!r}, coordination=True)
server = quorate.naming.serve(db, "127.0.0.7", 0)
time.sleep(0.5)  # a fork in C must not meet a thread that waits for the interpreter
if not {fork}():
    server.close()
    print(server.port, flush=True)
    sys.stdin.read()
os._exit(0)
"""
    parent = processes.start("-Wignore", "-c", program)
    assert parent.stdout and parent.wait(90) == 0
    with pytest.raises(ConnectionRefusedError):
        socket.create_connection(("127.0.0.7", int(parent.stdout.readline()))).close()


def test_pyro_is_optional() -> None:
    program = "import sys, quorate.naming; print([m for m in sys.modules if m.startswith('Pyro')])"
    assert run_python("-c", program, check=True).stdout == "[]\n"
    done = run_python(*without("Pyro4", "Pyro5"), "-n", "127.0.0.1", "-p", "0")
    assert done.returncode == 1
    assert re.fullmatch(r"error: .* pip install Pyro4 Pyro5\n", done.stderr)
