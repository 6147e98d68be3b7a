"""The ``quorate`` command, as the package brings it."""

from __future__ import annotations

import os
import signal
import socket
import subprocess
import sys
from importlib.metadata import entry_points
from itertools import takewhile
from pathlib import Path

import quorate
from conftest import SCHEMA
from kit import Child, free_addresses, run, run_python
from quorate.__main__ import main


def command(*arguments: str | Path) -> subprocess.CompletedProcess[str]:
    return run_python("-m", "quorate", *arguments)


def test_it_has_the_packages_version_and_is_a_program_too() -> None:
    assert command("--version").stdout == f"quorate {quorate.__version__}\n"
    (program,) = entry_points(group="console_scripts", name="quorate")
    assert program.load() is main


def test_it_asks_a_node_and_its_exit_status_says_how_it_went(tmp_path: Path) -> None:
    (address,) = free_addresses(1)
    asked = ["status", "--node", address]
    assert command(*asked).returncode == 1
    with quorate.open("asked", SCHEMA, cluster=quorate.Cluster(0, [address])):
        answered = command(*asked)
    assert (answered.returncode, answered.stderr) == (0, "")
    assert address in answered.stdout
    wrong = command("status", "--nod", address)
    assert wrong.returncode == 2 and "--node" in wrong.stderr
    assert command("cert", "ca", tmp_path / "ca").returncode == 0
    assert [*(tmp_path / "ca").iterdir()]


def test_a_nodes_folder_is_not_saved_as_a_database_alone(tmp_path: Path) -> None:
    folder, cluster = tmp_path / "node", quorate.Cluster(0, free_addresses(1))
    quorate.open("node", SCHEMA, cluster=cluster, durable=folder).close()
    refused = command("snapshot", "save", folder, tmp_path / "backup")
    assert refused.returncode == 1 and "directory of a cluster node" in refused.stderr


def test_it_starts_itself_for_the_nodes_of_the_demo(tmp_path: Path) -> None:
    (tmp_path / "quorate.py").write_text("raise SystemExit('taken for the package')")
    demo = run_python("-P", "-m", "quorate", "demo", "--nodes", 1, "--seconds", 2, cwd=tmp_path)
    assert demo.returncode == 0, demo.stdout + demo.stderr


def test_the_demo_stays_and_its_commands_work() -> None:
    with Child.python("-m", "quorate", "demo", "--seconds", 1, "--stay") as demo:
        assert demo.stdout is not None
        said = "".join(takewhile(lambda line: "Ctrl-C" not in line, demo.stdout))
        summary, _, invitation = said.partition("The cluster is still running")
        assert "checks held" in summary
        *commands, status = [one for one in invitation.splitlines() if one.startswith("  ")]
        # The last command may come during the election that the kill causes.
        script = "\n".join([*commands, f"until {status}; do test $? = 4; sleep 0.1; done"])
        variables = {**os.environ, "PATH": f"{Path(sys.executable).parent}:{os.defpath}"}
        tried = run("sh", "-ec", script, env=variables)
        assert tried.returncode == 0, tried.stdout + tried.stderr
        assert "Airport(icao=" in tried.stdout and "kill -9" in script
        demo.send_signal(signal.SIGINT)
        assert demo.wait(60) == 0


def test_ctrl_c_ends_it_at_once() -> None:
    with socket.create_server(("127.0.0.1", 0)) as silent:
        address = f"127.0.0.1:{silent.getsockname()[1]}"
        line = ["-m", "quorate", "status", "--node", address]
        with Child.python(*line, stderr=subprocess.PIPE) as asking:
            with silent.accept()[0]:  # it waits for an answer
                asking.send_signal(signal.SIGINT)
                _, errors = asking.communicate(timeout=60)
    assert (asking.returncode, errors) == (-signal.SIGINT, "")
