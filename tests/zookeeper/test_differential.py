"""Quorate, alone and as three nodes, answers as a standalone ZooKeeper does."""

import os
from collections.abc import Callable, Iterator
from random import Random

import pytest

import wire
from kit import until
from operations import LOGINS, ONCE, PERSISTENT_WATCH, RECURSIVE_WATCH, Operations, seeds
from servers import SUPER_LOGIN, Ensemble
from twins import Twins, expect_closed
from wire import OPEN, Client, Code, Expired

STEPS = int(os.environ.get("ZK_STEPS", 300))
PROPERTIES = {
    "quorate.inMemory": "true",
    "zookeeper.forceSync": "no",
    "zookeeper.enforceQuota": "true",
    # The collector would delete znodes at different moments on the two sides.
    "znode.container.checkIntervalMs": 86_400_000,
    # ZooKeeper's cache misses changes of a quota's usage, since they leave the Stat as it is.
    "zookeeper.maxResponseCacheSize": 0,
}
WATCHES = {"a": ONCE, "b": ONCE, "c": PERSISTENT_WATCH, "d": RECURSIVE_WATCH}


@pytest.fixture(scope="module")
def zookeeper(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Ensemble]:
    with Ensemble("zookeeper", tmp_path_factory.mktemp("twin"), properties=PROPERTIES) as servers:
        yield servers.start()


@pytest.fixture(scope="module", params=[1, 3], ids=["alone", "three"])
def quorate(
    request: pytest.FixtureRequest, tmp_path_factory: pytest.TempPathFactory
) -> Iterator[Ensemble]:
    folder = tmp_path_factory.mktemp("twin")
    with Ensemble("quorate", folder, request.param, properties=PROPERTIES) as servers:
        yield servers.start()


@pytest.fixture
def twins(quorate: Ensemble, zookeeper: Ensemble) -> Iterator[Twins]:
    with Twins(quorate, zookeeper) as both:
        both.open("super")
        both.call("super", "auth", 0, "digest", SUPER_LOGIN.encode())
        yield both


@pytest.fixture
def root(twins: Twins) -> str:
    path = f"/t{twins.zookeeper.base_zxid}"
    assert twins.call("super", "create", path, b"", OPEN, 0).code == Code.OK
    return path


def compare_subtree(twins: Twins, path: str) -> None:
    reads = [("getChildren", path, False), ("getData", path, False), ("getACL", path)]
    for child in twins.pipeline("super", reads)[0].body:
        compare_subtree(twins, f"{path}/{child}")


def random_step(twins: Twins, operations: Operations) -> None:
    name, watches = operations.pick(*WATCHES.items())
    share = operations.random.random()
    if share < 0.02:
        twins.close(name)
        twins.open(name)
    elif share < 0.05:
        twins.settle()
        twins.resume(name)
        paths = sorted({operations.watched_path() for _ in range(8)})
        codes = {path: twins.call(name, "getData", path, False).code for path in paths}
        readable = [path for path in paths if codes[path] != Code.NO_AUTH]  # [setWatches]
        twins.call(name, *operations.set_watches(watches, twins.zxid, readable))
    elif share < 0.1:
        twins.call(name, "auth", 0, "digest", operations.pick(*LOGINS).encode())
    elif share < 0.15:
        # Otherwise the tree would end up closed to every session.
        twins.call("super", "setACL", operations.valid_path(), OPEN, -1)
    elif share < 0.2:
        watch = operations.watched_path(), operations.watch_kind(watches)
        found, gone = twins.pipeline(name, [("checkWatches", *watch), ("removeWatches", *watch)])
        assert found.code == gone.code  # [checkWatches]
    else:
        count = operations.pick(1, 1, 1, 2, 4, 12)
        requests = [operations.request(watches)]
        while len(requests) < count and requests[-1][0] != "setACL":  # [setACL]
            requests.append(operations.request(watches))
        for reply in twins.pipeline(name, requests):
            operations.learn(reply)


@pytest.mark.parametrize("seed", seeds(2))
def test_random_operations(twins: Twins, root: str, seed: int) -> None:
    operations = Operations(Random(seed), root)
    twins.recursive.add("d")
    for name in WATCHES:
        twins.open(name)
    for _ in range(STEPS):
        random_step(twins, operations)
    twins.settle()
    compare_subtree(twins, root)
    outcomes = {outcome for _, outcome in twins.seen}
    assert outcomes >= {wire.CREATED, wire.DELETED, wire.CHANGED, wire.CHILDREN}
    assert outcomes >= {Code.NO_NODE, Code.NO_AUTH, Code.BAD_VERSION, Code.BAD_ARGUMENTS}


@pytest.mark.parametrize("seed", seeds(1))
@pytest.mark.parametrize(
    "limits",
    [
        "count=3,bytes=20",
        "count=-1,bytes=-1=;countHardLimit=4",
        "count=-1,bytes=-1=;byteHardLimit=25",
    ],
    ids=["soft", "count", "bytes"],
)
def test_quotas(twins: Twins, root: str, limits: str, seed: int) -> None:
    operations, quota = Operations(Random(seed), root), "/zookeeper/quota" + root
    for path, data in [
        (root + "/a", "older"),
        (quota, ""),
        (quota + "/zookeeper_limits", limits),
        (quota + "/zookeeper_stats", "count=0,bytes=0"),
    ]:
        assert twins.call("super", "create", path, data.encode(), OPEN, 0).code == Code.OK
    twins.open("a")
    for _ in range(STEPS // 3):
        # Hard limits get single writes only [quota].
        is_multi = "Hard" not in limits and operations.chance(0.2)
        write = operations.multi() if is_multi else operations.write()
        usage = ("getData", quota + "/zookeeper_stats", True)
        operations.learn(twins.send("a", [write, usage])[0])
    assert any(code == Code.QUOTA_EXCEEDED for _, code in twins.seen) == ("Hard" in limits)
    twins.close("a")
    compare_subtree(twins, quota)
    twins.call("super", "delete", quota + "/zookeeper_limits", -1)
    assert twins.call("super", "create", root + "/free", bytes(99), OPEN, 0).code == Code.OK


def test_a_read_between_pipelined_writes_sees_only_the_first(twins: Twins, root: str) -> None:
    path = root + "/b"
    turn = [("create", path, b"", OPEN, 0), ("getData", path, False), ("delete", path, 0)]
    assert not any(reply.code for reply in twins.pipeline("super", turn * 100))


def test_a_session_resumes_only_with_its_password_and_while_open(twins: Twins, root: str) -> None:
    twins.open("a")
    twins.call("a", "create", root + "/e", b"", OPEN, wire.EPHEMERAL)
    sessions = [(side.addresses[-1], side.clients["a"]) for side in twins.sides]
    for address, old in sessions:
        for session, password in [
            (old.session, bytes(16)),
            (old.session, b""),
            (old.session + 1000, old.password),
        ]:
            with pytest.raises(Expired):
                Client(address, session=session, password=password)
    twins.resume("a")  # [wrong password]
    assert twins.call("a", "getEphemerals", root).body == [root + "/e"]
    twins.close("a")
    assert twins.call("super", "exists", root + "/e", False).code == Code.NO_NODE
    for address, old in sessions:
        with pytest.raises(Expired):
            Client(address, session=old.session, password=old.password)


def test_a_client_that_has_seen_a_later_zxid_gets_no_session(twins: Twins) -> None:
    for side in twins.sides:
        with pytest.raises(ConnectionError):
            Client(side.addresses[0], last_zxid=1 << 60)


@pytest.mark.parametrize(
    "last, code",
    [(("unknown",), Code.UNIMPLEMENTED), (("auth", 0, "unheard", b"of"), Code.AUTH_FAILED)],
    ids=["operation", "scheme"],
)
def test_an_unknown_request_ends_the_connection(
    twins: Twins, last: wire.Request, code: Code
) -> None:
    for side in twins.sides:
        assert side.clients["super"].call(*last).code == code
        expect_closed(side.clients["super"])


def test_a_request_above_the_limit_ends_the_connection(twins: Twins, root: str) -> None:
    room = 0xFFFFF - len(wire.encode("iisbi", 0, 0, root, b"", -1))
    assert twins.call("super", "setData", root, bytes(room), -1).code == Code.OK
    compare_subtree(twins, root)
    for side in twins.sides:
        with pytest.raises(ConnectionError):
            side.clients["super"].call("setData", root, bytes(room + 1), -1)


@pytest.mark.parametrize("path", ["/", "/zookeeper", "/zookeeper/quota", "/zookeeper/config"])
def test_built_in_znodes_stay(twins: Twins, path: str) -> None:
    assert twins.call("super", "delete", path, -1).code == Code.BAD_ARGUMENTS
    assert twins.call("super", "create", path, b"", OPEN, 0).code != Code.OK


def test_reconfig_is_off_by_default(twins: Twins) -> None:
    for side in twins.sides:
        reply = side.clients["super"].call("reconfig", None, "3", None, -1)
        assert reply.code == Code.RECONFIG_DISABLED


def watch_time_pass(address: wire.Address) -> list[object]:
    """All that a client sees of the collector and of an expiry."""
    with Client(address, timeout_ms=2**31 - 1) as client:
        client.ok("addWatch", "/", RECURSIVE_WATCH)
        parts = [
            *[("createContainer", path, b"", OPEN, 4) for path in ("/unused", "/c", "/c/inner")],
            ("createTTL", "/long", b"", OPEN, wire.TTL, 3_600_000),
            ("createTTL", "/parent", b"", OPEN, wire.TTL, 1000),
            ("create", "/parent/child", b"", OPEN, 0),
            ("createTTL", "/short", b"", OPEN, wire.TTL, 1000),
        ]
        client.ok("multi", parts)
        until(lambda: client.call("exists", "/short", False).code, "the end of the TTL")
        with Client(address, timeout_ms=1) as silent:
            silent.ok("create", "/c/inner/e", b"", OPEN, wire.EPHEMERAL)
            expect_closed(silent)
        until(lambda: client.call("exists", "/c", False).code, "the end of the containers")
        with pytest.raises(Expired):
            Client(address, session=silent.session, password=silent.password)
        left = sorted(client.ok("getChildren", "/", False))
        assert left == ["long", "parent", "unused", "zookeeper"]
        events = [event[1:] for event in client.events if event.kind != wire.CHILDREN]
        return [client.timeout_ms, silent.timeout_ms, *events]


def test_sessions_containers_and_ttl_znodes_end(ensemble: Callable[..., Ensemble]) -> None:
    options = {
        "settings": {"minSessionTimeout": 2500},
        "properties": PROPERTIES | {"znode.container.checkIntervalMs": 100},
    }
    ours, theirs = (ensemble(kind, **options).start().leader() for kind in ("quorate", "zookeeper"))
    assert watch_time_pass(ours.address) == watch_time_pass(theirs.address)
