"""The command as an operator uses it: starts, restarts, lost folders and changes of members."""

import json
import shutil
import signal
import socket
import subprocess
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from pathlib import Path

import pytest
from kazoo.client import KazooClient
from kazoo.exceptions import BadVersionError, NewConfigNoQuorumError
from kazoo.retry import KazooRetry

from kit import free_port, run, until
from servers import SUPER_LOGIN, Ensemble, Server, quorate_command

Make = Callable[..., Ensemble]
DYNAMIC = {"reconfigEnabled": "true", "standaloneEnabled": "false"}


@contextmanager
def client(server: Server) -> Iterator[KazooClient]:
    retry = KazooRetry(max_tries=-1, max_delay=0.2, deadline=60)
    login = [("digest", SUPER_LOGIN)]
    zk = KazooClient(server.hosts, 60, auth_data=login, connection_retry=retry, command_retry=retry)
    zk.start(60)
    try:
        yield zk
    finally:
        zk.stop()
        zk.close()


def add(server: Server, name: str) -> str:
    """Creates a znode, and returns the names of all that were created in this way."""
    with client(server) as zk:
        zk.retry(zk.ensure_path, f"/test/{name}")
        return "".join(sorted(zk.retry(zk.get_children, "/test")))


def config(server: Server) -> list[str]:
    with client(server) as zk:
        return list(zk.retry(zk.get, "/zookeeper/config")[0].decode().split("\n")[:-1])


def start(*servers: Server) -> None:
    for server in servers:
        server.start()
    for server in servers:
        server.wait_until_serving()


def wipe(server: Server) -> None:
    server.stop()
    shutil.rmtree(server.data / "quorate")


def await_vote(server: Server) -> None:
    def has_vote() -> bool:
        command = [quorate_command(), "status", "--json", "--node", address]
        status = json.loads(run(*command).stdout)
        members = status["members"] if status.get("ready") else []
        return any(each["node"] == status["node"] and each["rank"] for each in members)

    address = f"{server.host}:{server.peer_port}"
    until(has_vote, "a vote")
    # A session is a commit, which comes after the whole change of votes.
    config(server)


@pytest.mark.parametrize("force_sync", ["yes", "no"])
def test_data_outlives_restarts_and_lost_folders(ensemble: Make, force_sync: str) -> None:
    three = ensemble("quorate", 3, settings={"forceSync": force_sync}).start()
    one, two, last = three.servers
    assert config(two) == [server.line() for server in three.servers]
    assert add(one, "a") == "a"
    one.stop()
    assert one.process and one.process.returncode == 0
    assert add(two, "b") == "ab"
    two.stop()
    until(lambda: last.mode() == "", "the minority to stop serving")
    last.stop()
    start(one, last)
    assert add(one, "c") == "abc"
    start(two)
    for server in three.servers:
        wipe(server)
        start(server)
        assert add(server, "d") == "abcd"
    three.kill()
    assert add(three.start().leader(), "e") == "abcde"
    for server in three.servers:
        wipe(server)
    assert add(three.start().leader(), "f") == "f"


def test_a_first_start_waits_for_voters_and_not_for_observers(ensemble: Make) -> None:
    observer, one, two = servers = ensemble("quorate", 3).servers
    observer.myid, one.myid, two.myid = 0, 17, 4000
    lines = [observer.line("observer"), one.line(), two.line()]
    for server in servers:
        server.configure({}, lines)
    two.start()
    until(lambda: "server.17 (" in two.log_tail(), "the missing server's name")
    assert two.word("ruok") == "imok"
    assert "not currently serving" in two.word("srvr")
    start(one)
    assert add(two, "a") == "a"
    start(observer)
    assert (observer.mode(), add(observer, "b"), config(observer)) == ("observer", "ab", lines)


def test_named_founders_begin_without_the_third_server(ensemble: Make) -> None:
    one, two, three = ensemble("quorate", 3, settings={"quorate.founders": "2,3"}).servers
    start(two, three)
    assert add(two, "a") == "a"
    start(one)
    await_vote(one)
    assert add(one, "b") == "ab"
    two.kill()
    assert add(one, "c") == "abc"


def test_reconfig_replaces_servers_and_outlives_outdated_files(ensemble: Make) -> None:
    all_three = ensemble("quorate", 3)
    two, first, three = all_three.servers
    first.configure(DYNAMIC, [first.line()])
    for server in (two, three):
        server.configure(DYNAMIC, [first.line(), server.line()])
    start(first)
    joining = f"{two.line()},{three.line()}"
    with client(first) as zk:
        with pytest.raises(NewConfigNoQuorumError):
            zk.reconfig(joining, None, None)
        start(two, three)
        assert (add(two, "a"), config(three)) == ("a", [first.line()])
        data, stat = zk.reconfig(joining, None, None)
        assert data.decode().endswith(f"\nversion={stat.mzxid:x}")
        with pytest.raises(BadVersionError):
            zk.reconfig(None, str(first.myid), None, stat.mzxid + 1)
    wipe(three)
    start(three)
    with client(two) as zk:
        three.port = free_port()
        zk.reconfig(three.line(), str(first.myid), None, stat.mzxid)
    first.kill()
    assert add(three, "b") == "ab"
    all_three.kill()
    two.configure(DYNAMIC, [first.line(), two.line()])
    start(two, three)
    assert (add(three, "c"), config(two)) == ("abc", [two.line(), three.line()])
    start(first)
    assert (first.mode(), add(first, "d")) == ("observer", "abcd")


def test_edited_files_change_the_members_without_reconfig(ensemble: Make) -> None:
    one, two, new = servers = ensemble("quorate", 3).servers
    for server in (one, two):
        server.configure({}, [one.line(), two.line()])
    start(one, two)
    start(new)
    for server in (one, two):
        server.stop()
        server.configure({}, [each.line() for each in servers])
        start(server)
    await_vote(new)
    assert config(new) == [each.line() for each in servers]
    one.kill()
    assert add(new, "a") == "a"


def test_a_server_with_another_secret_stays_out(ensemble: Make) -> None:
    one, two, three = servers = ensemble("quorate", 3, settings={"quorate.founders": "1,2"}).servers
    for server, letter in zip(servers, "aab", strict=True):
        server.environment["QUORATE_SECRET"] = letter * 20
    start(one, two)
    three.start()
    until(lambda: "secret" in three.log_tail().partition("waiting for")[2], "the reason")
    three.stop()
    three.environment = one.environment
    start(three)
    assert add(three, "a") == "a"


def test_servers_speak_tls_and_an_operator_adds_one(ensemble: Make, tmp_path: Path) -> None:
    def quorate(*arguments: str) -> None:
        subprocess.run([quorate_command(), *arguments], cwd=tmp_path, check=True)

    settings = {"sslQuorum": "true", "quorate.founders": "1,2", "quorate.ca": tmp_path / "ca.pem"}
    one, two, three = servers = ensemble("quorate", 3, settings=settings).servers
    quorate("cert", "ca", ".")
    quorate("cert", "operator", ".")
    for node, server in enumerate(servers):
        quorate("cert", "node", ".", str(node))
        server.properties["quorate.cert"] = tmp_path / f"node-{node}.pem"
        server.properties["quorate.key"] = tmp_path / f"node-{node}.key"
    start(one, two)
    quorate(
        *("member", "add", f"{three.host}:{three.peer_port}"),
        *("--node", f"{one.host}:{one.peer_port}", "--ca", "ca.pem"),
        *("--cert", "operator.pem", "--key", "operator.key"),
    )
    three.properties["quorate.nodes"] = "1,2,3"
    start(three)
    assert three.process
    three.process.send_signal(signal.SIGHUP)
    until(lambda: "were read again" in three.log_tail(), "the reload")
    assert add(three, "a") == "a"


def test_a_server_moves_to_another_address_with_an_empty_folder(ensemble: Make) -> None:
    one, two, three = servers = ensemble("quorate", 3).start().servers
    assert add(one, "a") == "a"
    wipe(two)
    two.peer_port = free_port()
    two.configure({}, [server.line() for server in servers])
    start(two)
    await_vote(two)
    one.kill()
    assert add(three, "b") == "ab"
    three.stop()
    start(three)
    assert add(two, "c") == "abc"


def refusal(server: Server) -> tuple[int, str]:
    ended = run(*server.command())
    return ended.returncode, ended.stderr.splitlines()[-1]


def test_data_of_another_kind_is_refused(ensemble: Make) -> None:
    both = ensemble("quorate", 2).start()
    both.stop()
    one, two = both.servers
    (one.data / "myid").write_text("2")
    one.properties["clientPort"] = two.port
    status, reason = refusal(one)
    assert status == 1 and "belongs to server.1" in reason
    two.configure({})
    status, reason = refusal(two)
    assert status == 1 and "server.N" in reason
    wipe(two)
    (two.data / "version-2").mkdir()
    (two.data / "version-2/log.1").write_bytes(b"ZKLG")
    status, reason = refusal(two)
    assert status == 1 and "quorate zookeeper import" in reason
    assert not (two.data / "quorate").exists()


def test_a_single_server_keeps_its_data_and_needs_no_admin_port(ensemble: Make) -> None:
    with socket.create_server(("127.0.0.1", 0)) as taken:
        admin = {"admin.enableServer": "true", "admin.serverPort": taken.getsockname()[1]}
        (server,) = ensemble("quorate", settings=admin).start().servers
    assert (server.mode(), add(server, "a")) == ("standalone", "a")
    assert "the AdminServer is disabled" in server.log_tail()
    server.restart()
    assert add(server, "b") == "ab"


def test_standalone_needs_no_file_and_writes_none(tmp_path: Path) -> None:
    server = Server("quorate", tmp_path, 1)
    command = [quorate_command(), "zookeeper", "--standalone", server.hosts]
    with subprocess.Popen(command, cwd=tmp_path) as process:
        try:
            assert add(server, "a") == "a"
        finally:
            process.terminate()
    assert (process.returncode, list(tmp_path.iterdir())) == (0, [])


def test_a_missing_log_disk_gives_no_empty_tree(ensemble: Make, tmp_path: Path) -> None:
    disk, away = tmp_path / "disk", tmp_path / "away"
    [server] = ensemble("quorate", 1, settings={"dataLogDir": disk}).start().servers
    add(server, "a")
    server.stop()
    disk.rename(away)
    assert "check dataLogDir" in refusal(server)[1]
    away.rename(disk)
    start(server)
    assert add(server, "b") == "ab"


def test_a_wiped_first_server_founds_no_second_ensemble(ensemble: Make) -> None:
    first, second = ensemble("quorate", 2).servers
    first.configure(DYNAMIC, [first.line()])
    second.configure(DYNAMIC, [first.line(), second.line()])
    start(first)
    start(second)
    with client(first) as zk:
        zk.reconfig(second.line(), None, None)
    until((first.data / "quorate.grown").exists, "the note")
    wipe(first)
    first.configure(DYNAMIC, [first.line()])
    assert "Other servers have the data" in refusal(first)[1]


def test_a_client_port_that_cannot_move_stays_after_a_restart(ensemble: Make) -> None:
    [server] = ensemble("quorate", 1).servers
    server.configure(DYNAMIC, [server.line()])
    start(server)
    with socket.create_server(("127.0.0.1", 0)) as taken:
        line = f"{server.line().split(';')[0]};127.0.0.1:{taken.getsockname()[1]}"
        with client(server) as zk:
            zk.reconfig(line, None, None)
        until(lambda: "cannot move" in server.log_tail(), "the warning")
        server.stop()
        start(server)
        assert add(server, "a") == "a"


def test_an_observer_refuses_an_import_at_once(ensemble: Make) -> None:
    one, two, observer = ensemble("quorate", 3).servers
    observer.configure({}, [one.line(), two.line(), observer.line("observer")])
    (observer.data / "import.backup").touch()
    assert "is not a founder" in refusal(observer)[1]
