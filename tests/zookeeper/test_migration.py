"""Data and sessions move from the real ZooKeeper to Quorate and back.

QUORATE_MIGRATION_ZNODES=1000000 makes the tree of `test_a_large_tree` that large; `-s` shows times
and memory.
"""

import hashlib
import os
import shutil
import subprocess
import time
import zlib
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from functools import partial
from pathlib import Path
from random import Random
from typing import Any

import pytest
from kazoo.client import KazooClient

from kit import run, until
from operations import Operations, seeds
from servers import SUPER_LOGIN, Ensemble, Kind, Server, quorate_command
from wire import (
    CONTAINER,
    EPHEMERAL,
    OPEN,
    SEQUENTIAL,
    TTL,
    Client,
    Code,
    Expired,
    digest,
    encode,
)

Make = Callable[..., Ensemble]
ZNODES = int(os.environ.get("QUORATE_MIGRATION_ZNODES", "3000"))
FAMILY = 1000
PROPERTIES = {
    "zookeeper.snapCount": 100,
    "zookeeper.preAllocSize": 256,
    "zookeeper.enforceQuota": "true",
    "znode.container.checkIntervalMs": 200,
}


def quorate(*arguments: object, status: int = 0) -> str:
    command = [quorate_command(), "zookeeper", *map(str, arguments)]
    done = run(*command, timeout=600)
    assert done.returncode == status, done.stdout + done.stderr
    return done.stdout + done.stderr


def start_as(kind: Kind, servers: Ensemble) -> None:
    for server in servers.servers:
        server.kind = kind
    servers.start()


def files(folder: Path) -> dict[Path, bytes]:
    return {path: path.read_bytes() for path in folder.rglob("*") if path.is_file()}


def newest(folder: Path, kind: str) -> Path:
    found = (folder / "version-2").glob(f"{kind}.*")
    return max(found, key=lambda path: int(path.name.split(".")[1], 16))


@contextmanager
def administrator(server: Server) -> Iterator[Client]:
    with Client(server.address) as client:
        client.login(SUPER_LOGIN)
        client.ok("sync", "/")
        yield client
        client.ok("closeSession")


def fill(server: Server, top: str) -> None:
    """Makes every kind of znode and of transaction under `top`."""
    private = [(31, "digest", digest("a:b")), (1, "ip", "10.0.0.0/8")]
    quota = f"/zookeeper/quota{top}"
    with administrator(server) as client:
        client.ok("setData", "/", top.encode(), -1)
        for path in (top, f"{top}/full", quota, f"{quota}/full"):
            client.ok("create", path, None, OPEN, 0)
        limits = b"count=-1,bytes=-1=;countHardLimit=2"
        client.ok("create", f"{quota}/full/zookeeper_limits", limits, OPEN, 0)
        client.ok("create", f"{quota}/full/zookeeper_stats", b"count=0,bytes=0", OPEN, 0)
        client.ok("create2", f"{top}/full/caf\u00e9", bytes(range(256)) * 300, private, 0)
        client.ok("create", f"{top}/gone", b"", OPEN, EPHEMERAL)
        client.ok("createContainer", f"{top}/box", b"", OPEN, CONTAINER)
        client.ok("createTTL", f"{top}/ttl", b"", OPEN, TTL, 86_400_000)
        for turn in range(25):
            path = f"{top}/n{turn % 7}"
            create = ("create", f"{top}/s-", b"x" * turn, OPEN, SEQUENTIAL)
            client.send([("delete", path, -1), ("create", path, b"", private, 0)])
            client.send([("multi", [create, ("check", path, 0), ("setData", path, b"y", 0)])])
            client.send([("multi", [create, ("check", path, 9)])])
            client.send([("setACL", path, [(turn + 1, "world", "anyone")], -1)])
        while client.pending:
            client.reply()


def dump(server: Server) -> dict[str, Any]:
    """The data, Stat and ACL of each znode but the list of members."""
    tree, level = {}, ["/"]
    with administrator(server) as client:
        while level:
            data = client.pipeline([("getData", path, False) for path in level])
            acls = client.pipeline([("getACL", path) for path in level])
            children = client.pipeline([("getChildren", path, False) for path in level])
            below = []
            for path, *replies, names in zip(level, data, acls, children, strict=True):
                assert not any(reply.code for reply in replies), path
                tree[path] = [reply.body for reply in replies]
                below += [f"{path.rstrip('/')}/{name}" for name in names.body]
            level = below
    del tree["/zookeeper/config"]
    return tree


def expect_rules_in_force(server: Server, top: str) -> None:
    """Tries the state that no Stat shows."""
    with Client(server.address) as client:
        assert client.call("getData", f"{top}/full/caf\u00e9", False).code == Code.NO_AUTH
        assert client.call("create", f"{top}/full/b", b"", OPEN, 0).code == Code.QUOTA_EXCEEDED
        assert client.ok("create", f"{top}/s-", b"", OPEN, SEQUENTIAL) == f"{top}/s-0000000054"
        client.ok("delete", client.ok("create", f"{top}/box/a", b"", OPEN, 0), -1)
        until(lambda: client.call("exists", f"{top}/box", False).code, "the container to end")
        client.ok("closeSession")


def move_to_quorate(servers: Ensemble) -> None:
    leader = servers.leader()
    before = dump(leader)
    servers.kill()
    originals = files(leader.data / "version-2")
    assert "matches ZooKeeper's digest" in quorate("import", leader.data)
    for server in servers.servers:
        if server is not leader:
            shutil.rmtree(server.data / "version-2")
            server.kind = "quorate"
            server.start()
            until(partial(server.word, "ruok"), "the server to wait")
    start_as("quorate", servers)  # the server with the import is the last
    for server in servers.servers:
        assert dump(server) == before
    assert files(leader.data / "version-2") == originals
    assert not (leader.data / "import.backup").exists()


def move_back(servers: Ensemble, folder: Path) -> None:
    """Exports from a majority without the leader, in which one server is behind."""
    leader = servers.leader()
    behind, follower = (server for server in servers.servers if server is not leader)
    assert "process" in quorate("export", follower.data, "--into", folder, status=1)
    behind.kill()
    fill(leader, "/new")
    with Client(leader.address) as newcomer:
        newcomer.ok("create", "/newcomer", b"", OPEN, EPHEMERAL)
        before = dump(leader)
        last = newcomer.ok("setData", "/new", b"last", -1)
        servers.kill()
    before["/new"] = [(b"last", last), (OPEN, last)]
    told = quorate("export", follower.data, behind.data, "--into", folder)
    assert "cannot be resumed" in told and "extendedTypesEnabled" in told
    for server in servers.servers:
        shutil.rmtree(server.data / "version-2", ignore_errors=True)
        shutil.copytree(folder / "version-2", server.data / "version-2")
    start_as("zookeeper", servers)
    for server in servers.servers:
        assert dump(server) == before
    with pytest.raises(Expired):
        Client(leader.address, session=newcomer.session, password=newcomer.password)


def test_an_ensemble_moves_there_and_back_with_a_session(ensemble: Make, tmp_path: Path) -> None:
    properties = {**PROPERTIES, "zookeeper.snapshot.compression.method": "gz"}
    servers = ensemble("zookeeper", 3, properties=properties).start()
    client = KazooClient(servers.hosts, 600, connection_retry={"max_tries": -1, "max_delay": 0.3})
    client.start(90)
    try:
        session = client.client_id
        client.create("/lock", ephemeral=True)

        def write() -> int:
            until(lambda: client.connected, "the client to reconnect")
            stat = client.set("/lock", b"held")
            assert (client.client_id, stat.ephemeralOwner) == (session, session[0])
            return int(stat.mzxid >> 32)

        fill(servers.leader(), "/old")
        assert newest(servers.leader().data, "snapshot").suffix == ".gz"
        first_epoch = write()
        move_to_quorate(servers)
        second_epoch = write()
        expect_rules_in_force(servers.leader(), "/old")
        move_back(servers, tmp_path / "back")
        assert first_epoch < second_epoch < write()
        expect_rules_in_force(servers.leader(), "/new")
        client.stop()
        leader = servers.leader()
        assert "/lock" not in dump(leader)
        servers.kill()
        assert "matches" in quorate("import", leader.data, "--check")
    finally:
        client.stop()
        client.close()


@pytest.fixture(scope="module")
def stopped(tmp_path_factory: pytest.TempPathFactory) -> tuple[Path, Path, dict[str, Any]]:
    """The dataDir, dataLogDir and tree of a killed ZooKeeper that wrote Snappy snapshots."""
    folder = tmp_path_factory.mktemp("stopped")
    properties = {**PROPERTIES, "zookeeper.snapshot.compression.method": "snappy"}
    with Ensemble("zookeeper", folder, 1, {"dataLogDir": folder / "logs"}, properties) as servers:
        (server,) = servers.start().servers
        for top in ("/a", "/b", "/c"):
            fill(server, top)
        return server.data, folder / "logs", dump(server)


def test_damage_is_passed_over_or_refused(stopped: Any, ensemble: Make, tmp_path: Path) -> None:
    data = Path(shutil.copytree(stopped[0], tmp_path / "data"))
    logs = Path(shutil.copytree(stopped[1], tmp_path / "logs"))
    assert "--log-dir" in quorate("import", data, status=1)
    # Each snapshot in turn is the newest sound one, and gives the tree of ZooKeeper's digest.
    while (snapshot := newest(data, "snapshot")).name != "snapshot.0.snappy":
        assert "matches" in quorate("import", data, "--log-dir", logs, "--check")
        name, content = snapshot, snapshot.read_bytes()
        snapshot.unlink()
    name.write_bytes(content[:-20])
    servers = ensemble("quorate")
    command = ("import", data, "--log-dir", logs, "--into", servers.servers[0].data)
    assert quorate(*command).count("is damaged at offset") == 1
    assert "exists" in quorate(*command, status=1)
    for _ in range(2):
        assert dump(servers.start().leader()) == stopped[2]
        servers.kill()

    name.unlink()
    log = logs / "version-2/log.1"
    log.write_bytes(log.read_bytes().replace(b"/a/full", b"/a/fall"))
    command = (*command[:-1], tmp_path / "nothing")
    assert 'log.1" is damaged at offset' in quorate(*command, status=1)
    log.unlink()
    assert "after zxid 0x0 are missing" in quorate(*command, status=1)
    assert not (tmp_path / "nothing").exists()


def test_an_outdated_import_is_refused(stopped: Any, ensemble: Make, tmp_path: Path) -> None:
    (server,) = ensemble("quorate").servers
    for folder in stopped[:2]:
        shutil.copytree(folder, server.data, dirs_exist_ok=True)
    size = quorate("import", server.data).splitlines()[0]
    backup = server.data / "import.backup"
    assert backup.stat().st_mode & 0o777 == 0o600
    assert size in quorate("export", backup, "--into", tmp_path / "back")
    os.utime(newest(server.data, "log"), (0, backup.stat().st_mtime + 5))
    assert "the import is out of date" in quorate(server.config, status=1)


def test_equal_imports_on_every_server_begin_one_ensemble(stopped: Any, ensemble: Make) -> None:
    servers = ensemble("quorate", 3)
    for server in servers.servers:
        quorate("import", stopped[0], "--log-dir", stopped[1], "--into", server.data)
    for server in servers.start().servers:
        assert dump(server) == stopped[2]
        assert not (server.data / "import.backup").exists()
    with Client(servers.servers[1].address) as client:
        client.ok("create", "/later", b"", OPEN, 0)
    assert all("/later" in dump(server) for server in servers.servers)


def test_different_imports_begin_nothing(stopped: Any, ensemble: Make, tmp_path: Path) -> None:
    servers = ensemble("quorate", 3)
    for server in servers.servers[:2]:
        quorate("import", stopped[0], "--log-dir", stopped[1], "--into", server.data)
    behind = tmp_path / "behind" / "version-2"
    behind.mkdir(parents=True)
    shutil.copy(next((stopped[0] / "version-2").glob("snapshot.0*")), behind)
    quorate("import", behind.parent, "--without-logs", "--into", servers.servers[2].data)
    for server in servers.servers:
        server.start()
    ended = until(lambda: [it for it in servers.servers if not it.is_running], "a refusal")
    assert "another server also has an import" in ended[0].log_tail()
    assert not any(server.mode() for server in servers.servers)
    servers.kill()
    for server in servers.servers[1:]:
        (server.data / "import.backup").unlink()
    assert dump(servers.start().servers[2]) == stopped[2]


@pytest.mark.parametrize("seed", seeds(1))
def test_random_writes_beside_snapshots(ensemble: Make, seed: int) -> None:
    """Even seeds have ZooKeeper hash paths as ASCII."""
    properties = {**PROPERTIES, "znode.container.checkIntervalMs": 3_600_000}
    properties["file.encoding"] = "UTF-8" if seed % 2 else "US-ASCII"
    servers = ensemble("zookeeper", properties=properties).start()
    (server,), operations = servers.servers, Operations(Random(seed), "/r")
    fill(server, "/r")
    for _ in range(10):
        with administrator(server) as client:
            writes = [operations.write() if n % 2 else operations.multi() for n in range(100)]
            # ZooKeeper 3.8.0 logs a TTL that is out of range, and then ends.
            client.pipeline([it for it in writes if it[0] != "createTTL" or 0 < it[-1] < 2**40])
    before = dump(server)
    server.kill()
    while (snapshot := newest(server.data, "snapshot")).name != "snapshot.0":
        assert "matches" in quorate("import", server.data, "--check")
        snapshot.unlink()
    quorate("import", server.data)
    start_as("quorate", servers)
    assert dump(server) == before


@pytest.mark.parametrize(
    ("name", "content"),
    [
        ("snapshot.0", b"ZKSN" + encode("iqi", 2, -1, 2**31 - 1)),
        ("snapshot.0", b"ZKSN" + encode("iqiiqi", 2, -1, 0, 2**31 - 1, 1, 2**31 - 1)),
        ("snapshot.0", b"ZKSN" + encode("iqiii", 2, -1, 0, 0, 2**28)),
        ("snapshot.0.snappy", b"\x82SNAPPY\0" + encode("iib", 1, 1, b"\xff\xff\xff\xff\x0f")),
        ("log.1", b"ZKLG" + encode("iqqi", 2, 0, zlib.adler32(b"x"), 2**28) + b"xB"),
    ],
    ids=["sessions", "acls", "path", "block", "transaction"],
)
def test_a_claimed_length_takes_no_memory(tmp_path: Path, name: str, content: bytes) -> None:
    (tmp_path / name).write_bytes(content)
    command = ["prlimit", f"--data={2**27}", quorate_command(), "zookeeper", "import"]
    done = subprocess.run([*command, tmp_path, "--without-logs"], capture_output=True, check=False)
    assert done.returncode == 1 and b"is damaged at offset" in done.stderr, done.stderr


def raw_multi(client: Client, code: int, parts: list[bytes]) -> bytes:
    """The reply's body. Decoding a million znodes in Python would take most of the time."""
    request = encode("ii", 1, code) + b"".join(parts) + encode("i?i", -1, True, -1)
    client.socket.sendall(encode("b", request))
    with client.socket.makefile("rb") as stream:
        return stream.read(int.from_bytes(stream.read(4), "big"))[16:]


def family_hashes(server: Server) -> list[bytes]:
    """For each family, a hash of the data and Stats of all its znodes."""
    read, hashes = encode("i?is?", 4, False, -1, "/f#####/n$$$$", False), []
    reads = b"".join(read.replace(b"$$$$", b"%04d" % child) for child in range(FAMILY))
    with administrator(server) as client:
        assert client.ok("getAllChildrenNumber", "/") == ZNODES // FAMILY * (FAMILY + 1) + 3
        for family in range(ZNODES // FAMILY):
            parent = encode("i?is?", 4, False, -1, f"/f{family:05}", False)
            reply = raw_multi(client, 22, [parent, reads.replace(b"#####", b"%05d" % family)])
            assert len(reply) > FAMILY * 168
            hashes.append(hashlib.sha256(reply).digest())
    return hashes


def measure_command(*arguments: object) -> None:
    since, command = time.monotonic(), [quorate_command(), "zookeeper", *map(str, arguments)]
    _, status, usage = os.wait4(os.posix_spawn(command[0], command, os.environ), 0)
    assert status == 0
    report(str(arguments[0]), since, usage.ru_utime + usage.ru_stime, usage.ru_maxrss)


def measure_start(kind: Kind, servers: Ensemble) -> None:
    since = time.monotonic()
    start_as(kind, servers)
    assert (process := servers.servers[0].process)
    ticks = sum(map(int, Path(f"/proc/{process.pid}/stat").read_text().split()[13:15]))
    peak = Path(f"/proc/{process.pid}/status").read_text().partition("VmHWM:")[2].split()[0]
    report(f"start of {kind}", since, ticks / os.sysconf("SC_CLK_TCK"), int(peak))


def report(step: str, since: float, cpu_seconds: float, peak_kib: int) -> None:
    print(
        f"{step}: {time.monotonic() - since:.1f} s, CPU {cpu_seconds:.1f} s, {peak_kib >> 10} MiB"
    )


def test_a_large_tree(ensemble: Make) -> None:
    properties = {"zookeeper.snapCount": max(2, ZNODES // FAMILY)}
    servers = ensemble("zookeeper", properties=properties).start()
    (server,) = servers.servers
    create = encode("i?isbAi", 1, False, -1, "/f#####/n$$$$", b"#####-$$$$" * 10, OPEN, 0)
    creates = b"".join(create.replace(b"$$$$", b"%04d" % child) for child in range(FAMILY))
    with administrator(server) as client:
        for family in range(ZNODES // FAMILY):
            parent = encode("i?isbAi", 1, False, -1, f"/f{family:05}", b"", OPEN, 0)
            raw_multi(client, 14, [parent, creates.replace(b"#####", b"%05d" % family)])
    before = family_hashes(server)
    server.kill()
    measure_command("import", server.data)
    measure_start("quorate", servers)
    assert family_hashes(server) == before
    server.kill()
    shutil.rmtree(server.data / "version-2")
    measure_command("export", server.data, "--into", server.data)
    measure_start("zookeeper", servers)
    assert family_hashes(server) == before
