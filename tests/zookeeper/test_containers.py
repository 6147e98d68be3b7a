"""The command under supervisors: private addresses, probes, dynamic files, growth and signals."""

import json
import os
import signal
import socket
import ssl
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing, suppress
from http.client import HTTPConnection
from pathlib import Path

import pytest

import isolation
from kit import free_port, run, until
from servers import Ensemble, Server, quorate_command
from test_command import DYNAMIC, Make, add, await_vote, client, config, refusal, start, wipe
from wire import OPEN, Client

PROMETHEUS = "org.apache.zookeeper.metrics.prometheus.PrometheusMetricsProvider"


def get(port: int, path: str, host: str = "127.0.0.1") -> str:
    with closing(HTTPConnection(host, port, timeout=60)) as connection:
        connection.request("GET", path)
        reply = connection.getresponse()
        assert reply.status == 200
        return reply.read().decode()


def await_log(server: Server, text: str) -> None:
    until(lambda: text in server.log.read_text(), f"{text!r} in {server.log}")


def nodes(server: Server) -> list[tuple[int, str]]:
    address = f"{server.host}:{server.peer_port}"
    status = json.loads(run(quorate_command(), "status", "--json", "--node", address).stdout)
    return [(each["node"], each["address"]) for each in status["members"]]


def grow_and_lose_disks(four: Ensemble, private: str) -> None:
    def configure(server: Server, listed: list[Server]) -> None:
        own = server.line().replace(server.host, private, 1)
        settings = {"quorate.insecure": "true", "quorumListenOnAllIPs": private != "0.0.0.0"}
        server.configure(settings, [own if each is server else each.line() for each in listed])

    *founders, new = servers = four.servers
    with isolation.network(servers):
        for server in founders:
            configure(server, founders)
        start(*founders)
        assert add(founders[0], "a") == "a"
        configure(new, servers)
        start(new)
        for server in founders:
            server.stop()
            configure(server, servers)
            start(server)
        await_vote(new)
        for server in (founders[0], new):
            wipe(server)
            start(server)
            await_vote(server)
        assert add(new, "b") == "ab"
        assert config(new) == [each.line() for each in servers]
        public = [(node, f"{each.host}:{each.peer_port}") for node, each in enumerate(servers)]
        seen = nodes(founders[1])
        assert seen[:1] + seen[2:] == public[:1] + public[2:]
        four.kill()


@pytest.mark.parametrize("private", ["0.0.0.0", "172.17.0.2"])
def test_servers_are_known_by_myid_whatever_their_own_line_says(
    ensemble: Make, private: str
) -> None:
    four = ensemble("quorate", hosts=[*isolation.HOSTS, "10.0.0.4"])
    for server in four.servers:
        server.peer_port = 2888
    with ThreadPoolExecutor(1) as thread:
        thread.submit(grow_and_lose_disks, four, private).result()


def wait_for_the_own_address(server: Server) -> None:
    with isolation.network([server]):
        line = server.line().replace(server.host, "10.0.0.77", 1)
        server.configure({**DYNAMIC, "quorate.insecure": "true"}, [line])
        server.start()
        await_log(server, "quorumListenOnAllIPs")
        assert server.word("ruok") == "imok"
        isolation.run(*server.wrapper, *"ip address add 10.0.0.77/24 dev eth0".split())
        server.wait_until_serving()


def test_a_server_waits_for_its_own_address(ensemble: Make) -> None:
    [server] = ensemble("quorate", hosts=isolation.HOSTS[:1]).servers
    with ThreadPoolExecutor(1) as thread:
        thread.submit(wait_for_the_own_address, server).result()


def test_all_ports_answer_while_the_server_waits(ensemble: Make) -> None:
    admin, status, metrics = free_port(), free_port(), free_port()
    one, two = ensemble("quorate", 2).servers
    two.properties |= {
        "admin.enableServer": "true",
        "admin.serverPort": admin,
        "quorate.statusAddress": f"127.0.0.1:{status}",
        "metricsProvider.className": PROMETHEUS,
        "metricsProvider.httpPort": metrics,
    }
    with socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) as systemd:
        systemd.bind(f"\0quorate-test-{admin}")
        systemd.settimeout(60)
        two.environment["NOTIFY_SOCKET"] = f"@quorate-test-{admin}"
        two.start()
        assert systemd.recv(4096).startswith(b"READY=1\nSTATUS=waiting for server.1")
    assert "not currently serving" in json.loads(get(admin, "/commands/ruok"))["error"]
    assert "quorate_has_quorum 0" in get(status, "/metrics")
    assert "\nquorate_serving 0\n" in get(metrics, "/metrics")
    start(one)
    two.wait_until_serving()
    until(lambda: "\nquorate_serving 1\n" in get(metrics, "/metrics"), "the metrics")
    assert "# TYPE znode_count gauge\nznode_count 4\n" in get(metrics, "/metrics")
    assert json.loads(get(admin, "/commands/ruok"))["error"] is None
    assert "quorate_has_quorum 1" in get(status, "/metrics")


def dynamic_file(server: Server) -> Path:
    return Path(server.config.read_text().splitlines()[-1].removeprefix("dynamicConfigFile="))


def test_reconfig_writes_the_files_and_an_edit_counts_at_the_next_start(ensemble: Make) -> None:
    one, two = ensemble("quorate", 2).servers
    one.configure(DYNAMIC, [one.line()])
    two.configure(DYNAMIC, [one.line(), two.line("observer")])
    one.config.chmod(0o640)
    (two.folder / "zoo.cfg.bak").mkdir()  # Root could write to a folder that is read-only.
    before = one.config.read_text()
    start(one)
    start(two)
    with client(one) as zk:
        version = zk.reconfig(two.line("observer"), None, None)[1].mzxid
    file = one.folder / f"zoo.cfg.dynamic.{version:x}"
    until(lambda: dynamic_file(one) == file, "the dynamic file")
    assert file.read_text() == f"{one.line()}\n{two.line('observer')}\n"
    assert (one.folder / "zoo.cfg.bak").read_text() == before
    assert one.config.stat().st_mode & 0o777 == 0o640
    await_log(two, "cannot write the new server list")

    one.stop()
    one.port = free_port()
    file.write_text(f"{one.line()}\n{two.line()}\n")
    start(one)
    await_vote(two)
    two.restart()
    two.wait_until_serving()
    assert config(two) == [one.line(), two.line()]
    await_log(two, "differ from the last reconfig")


def test_a_standalone_server_grows_to_three_through_kills(ensemble: Make) -> None:
    one, first, three = servers = ensemble("quorate", 3).servers
    lines = [server.line() for server in servers]
    first.configure({})
    start(first)
    assert add(first, "a") == "a"
    first.kill()
    first.configure({"quorate.founders": "1,3"}, lines)
    assert "cannot start: the data directory belongs to a standalone server" in refusal(first)[1]

    # A kill after the first step, and a change of mind.
    (first.data / "quorate").rename(first.data / "quorate.growing")
    first.configure({})
    start(first)
    assert add(first, "b") == "ab"
    first.kill()

    first.configure({}, lines)
    (first.data / "quorate").rename(first.data / "quorate.growing")
    backup, note = first.data / "import.backup", first.data / "import.begun"
    one.start()
    for sign in backup, note, first.data / "quorate" / "log":
        first.start()
        until(sign.exists, str(sign))
        first.kill()
    for file in backup, note:
        os.link(file, f"{file}.kept")
    start(first, three)
    assert add(three, "c") == "abc"

    # A kill just before the import is deleted.
    first.kill()
    for file in backup, note:
        os.rename(f"{file}.kept", file)
    start(first)
    assert add(first, "d") == "abcd"
    assert not backup.exists() and (first.data / "quorate.standalone").is_dir()


def test_a_survivor_names_recover_and_its_backup_begins_other_servers(ensemble: Make) -> None:
    both = ensemble("quorate", 2).start()
    _, survivor = both.servers
    assert add(survivor, "a") == "a"
    both.kill()
    survivor.configure({"standaloneEnabled": "false"}, [survivor.line()])
    survivor.start()
    address = f"{survivor.host}:{survivor.peer_port}"
    await_log(survivor, f"`quorate recover --from {address}`")
    assert run(quorate_command(), "recover", "--yes", "--from", address).returncode == 0
    survivor.wait_until_serving()
    assert add(survivor, "b") == "ab"

    seven, nine = others = ensemble("quorate", 2).servers
    seven.myid, nine.myid = 7, 9
    for server in others:
        server.configure({}, [seven.line(), nine.line()])
    backup = str(nine.data / "import.backup")
    assert run(quorate_command(), "backup", "--node", address, backup).returncode == 0
    start(seven, nine)
    assert (add(seven, "c"), config(nine)) == ("abc", [seven.line(), nine.line()])


def test_listings_have_zookeepers_form(ensemble: Make) -> None:
    def listings(server: Server) -> list[str]:
        with Client(server.address) as zk:
            zk.ok("create", "/a", b"", OPEN, 1)
            zk.ok("getData", "/a", True)
            ephemerals = server.word("dump").partition("ephemeral nodes dump:")[2]
            texts = [server.word("wchc"), server.word("wchp"), ephemerals.split("Connections")[0]]
            sizes = dict(line.split(": ") for line in server.word("dirs").splitlines())
            assert int(sizes["logdir_size"]) > 0
            return [*(text.replace(hex(zk.session), "SESSION") for text in texts), *sizes]

    both = [ensemble(kind).servers[0] for kind in ("quorate", "zookeeper")]
    start(*both)
    assert listings(both[0]) == listings(both[1])


def test_the_log_never_blocks_and_sighup_ends_nothing(ensemble: Make) -> None:
    [server] = ensemble("quorate").servers
    os.mkfifo(server.log)
    reader = os.open(server.log, os.O_RDWR | os.O_NONBLOCK)
    try:
        with suppress(BlockingIOError):
            while True:
                os.write(reader, b"\n" * 4096)
        server.environment["QUORATE_LOG_FORMAT"] = "json"
        server.start()
        until(lambda: server.mode() == "standalone", "the server")
        assert server.process
        server.process.send_signal(signal.SIGHUP)
        assert add(server, "a") == "a"
        text = bytearray()

        def has_sighup() -> bool:
            text.extend(os.read(reader, 1 << 20))
            return b"SIGHUP" in text and text.endswith(b"\n")

        until(has_sighup, "the log", despite=BlockingIOError)
        assert all(isinstance(json.loads(line), dict) for line in text.strip().splitlines())
        server.stop()
        assert server.process.returncode == 0
    finally:
        server.log.unlink()
        os.close(reader)


def test_changes_of_members_are_logged_and_sigterm_hands_over(ensemble: Make) -> None:
    three = ensemble("quorate", 3).start()
    leader = three.leader()
    address = f"{leader.host}:{leader.peer_port}"
    new = f"127.0.0.1:{free_port()}"
    assert not run(
        quorate_command(), "member", "--node", address, "add", new, "--rank", "0"
    ).returncode
    await_log(leader, "caller")
    leader = three.leader()
    leader.stop()
    assert "transferred leadership to node" in leader.log_tail()


def test_all_servers_move_by_their_files_after_a_reconfig(ensemble: Make) -> None:
    one, two = servers = ensemble("quorate", 2).servers
    for name in "ab":
        for server in servers:
            server.peer_port = free_port()
        for server in servers:
            server.configure(DYNAMIC, [one.line(), two.line()])
        start(one, two)
        until(lambda: config(one) == [one.line(), two.line()], "the edited list")
        with client(one) as zk:
            zk.create(f"/{name}")
            assert zk.exists("/a")
            version = zk.reconfig(two.line(), None, None)[1].mzxid
        for server in servers:
            until((server.folder / f"zoo.cfg.dynamic.{version:x}").exists, "the dynamic file")
        for server in servers:
            server.stop()


def test_the_secure_port_answers_while_the_server_waits(ensemble: Make, tmp_path: Path) -> None:
    for words in ("ca", tmp_path), ("node", tmp_path, 0):
        run(quorate_command(), "cert", *words).check_returncode()
    store, port = tmp_path / "store.pem", free_port()
    store.write_text("".join((tmp_path / f"node-0.{end}").read_text() for end in ("key", "pem")))
    one, two = ensemble("quorate", 2).servers
    secure = {"secureClientPort": port, "secureClientPortAddress": one.host}
    secure |= {"ssl.keyStore.location": store, "ssl.clientAuth": "none"}
    one.configure(secure, [one.line(), two.line()])
    one.start()
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    context.check_hostname = False
    context.load_verify_locations(tmp_path / "ca.pem")

    def is_ok() -> bool:
        with context.wrap_socket(socket.create_connection((one.host, port), 60)) as line:
            line.sendall(b"ruok")
            return line.recv(4) == b"imok"

    until(is_ok, "an answer over TLS", despite=OSError)
