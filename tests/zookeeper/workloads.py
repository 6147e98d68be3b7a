"""Paced clients that work through faults and record what they see for the judges."""

import itertools
import os
import signal
import subprocess
import threading
import time
from collections import Counter
from collections.abc import Callable
from concurrent.futures import Future, ThreadPoolExecutor
from contextlib import suppress
from functools import partial
from random import Random
from time import monotonic as now

from kazoo.client import KazooClient
from kazoo.exceptions import BadVersionError, ConnectionLoss, NoNodeError, SessionExpiredError

import judges
from judges import Access, Ephemeral, Fenced, Listing, Stream
from kit import until
from servers import LIGHT_JVM, Ensemble
from wire import CREATED, EPHEMERAL, OPEN, Address, Client, Expired

# A client waits this long between two steps, on average.
PACE = float(os.environ.get("ZK_PACE", 0.1))
# A fault outlasts the short sessions, and the long sessions outlast every fault.
SHORT_SESSION, LONG_SESSION = 2, 600
# A fault may cause these. Any other error fails the run.
INTERRUPTIONS = (ConnectionLoss, SessionExpiredError, OSError)


class Workloads:
    def __init__(self, ensemble: Ensemble, seed: int) -> None:
        self.ensemble, self.random = ensemble, Random(seed)
        self.accesses: list[Access] = []
        self.fenced: list[Fenced] = []
        self.tried: set[str] = set()
        self.acknowledged: set[str] = set()
        self.streams: list[Stream] = []
        self.watched: list[int | None] = []
        self.ephemerals: list[Ephemeral] = []
        self.listings: list[Listing] = []
        self.steps: Counter[str] = Counter()
        self._abandoned: list[tuple[Ephemeral, Client]] = []
        self._numbers = itertools.count()
        self._rush_until = 0.0
        self._stopping = threading.Event()
        self._pool = ThreadPoolExecutor(32)
        self._workers: dict[str, Future[None]] = {}
        self._clients: list[KazooClient] = []
        self._shell: subprocess.Popen[str] | None = None

    def start(self, with_shell: bool) -> None:
        with Client(self._any_address()) as self._watcher:
            for path in "/register", "/lock", "/fenced", "/log", "/ephemeral":
                self._watcher.ok("create", path, b"", OPEN, 0)
        # These clients stay with their server, so that a server that is cut off is still asked.
        for server in self.ensemble.servers:
            client, name = self._kazoo(server.hosts, LONG_SESSION), f"lasting-{server.myid}"
            client.create(f"/ephemeral/{name}", ephemeral=True)
            self.ephemerals.append(Ephemeral(name, now(), now() + LONG_SESSION))
            for step in self._register, self._create, self._list:
                self._repeat(f"{step.__name__[1:]} {server.myid}", partial(step, client))
            # One holder can move with its session. The others lose theirs to a fault.
            hosts = self.ensemble.hosts if server.myid == 1 else server.hosts
            holder = self._kazoo(hosts, SHORT_SESSION)
            self._repeat(f"lock {server.myid}", partial(self._lock, holder))
            name = f"stream {server.myid}"
            self._repeat(name, partial(self._stream, name, server.address))
        self._repeat("watch", self._watch)
        self._repeat("session", self._session)
        if with_shell:
            self._start_shell()
            self._repeat("zkCli", self._create_in_shell)

    def wait_for_progress(self, *names: str) -> None:
        """Waits until the named clients, or all, have begun and completed a step."""
        before = self.steps.copy()

        def has_progressed(name: str) -> bool:
            for worker in self._workers.values():
                if worker.done():
                    worker.result()
            return self.steps[name] >= before[name] + 2

        for name in names or self._workers:
            until(partial(has_progressed, name), f"progress of the client {name!r}")

    def rush(self) -> None:
        """Speeds the clients up for a moment, so that the next fault meets requests under way."""
        self._rush_until = now() + 3 * PACE
        time.sleep(2 * PACE)

    def close(self) -> None:
        self._stopping.set()
        if self._shell is not None:
            os.killpg(self._shell.pid, signal.SIGKILL)
            self._shell.wait()
        for client in self._clients:
            client.stop()
            client.close()
        self._pool.shutdown()

    def judge(self) -> None:
        """Stops the clients, reads the last state from every server and calls the judges."""
        self._stopping.set()
        for worker in self._workers.values():
            worker.result(90)
        self._wait_for_expiry()
        copies = [self._read_last_state(server.address) for server in self.ensemble.servers]
        print(dict(self.steps), Counter(access.outcome for access in self.accesses))
        judges.judge_register(self.accesses)
        judges.judge_lock(self.fenced)
        judges.judge_creates(self.tried, self.acknowledged, copies)
        for stream in self.streams:
            judges.judge_stream(stream, copies[0])
        judges.judge_watch(self.watched)
        judges.judge_ephemerals(self.ephemerals, self.listings)

    def _wait_for_expiry(self) -> None:
        names = {znode.name for znode, _ in self._abandoned}
        with Client(self._any_address()) as client:
            children = partial(client.ok, "getChildren", "/ephemeral", False)
            until(lambda: names.isdisjoint(children()), "the end of silent sessions")
        for znode, owner in self._abandoned:
            znode.ended = now()
            with suppress(Expired):
                Client(self._any_address(), session=owner.session, password=owner.password).close()
                raise judges.Broken(f"{znode} is gone, but its session lives")

    def _read_last_state(self, address: Address) -> dict[str, int]:
        with Client(address) as client:
            start = now()
            client.ok("sync", "/")
            data, stat = client.ok("getData", "/register", False)
            self.accesses.append(Access("read", stat.version, data.decode(), start, now()))
            names = set(client.ok("getChildren", "/ephemeral", False))
            self.listings.append(Listing(names, start, now()))
            paths = [f"/log/{name}" for name in client.ok("getChildren", "/log", False)]
            return {path: client.ok("exists", path, False).czxid for path in paths}

    def _any_address(self) -> Address:
        return self.random.choice(self.ensemble.servers).address

    def _kazoo(self, hosts: str, timeout: float) -> KazooClient:
        client = KazooClient(hosts, timeout, connection_retry={"max_tries": -1, "max_delay": 0.2})
        self._clients.append(client)
        client.start(90)
        return client

    def _pace(self) -> bool:
        pace = PACE / 20 if now() < self._rush_until else PACE
        return not self._stopping.wait(self.random.uniform(0, 2 * pace))

    def _repeat(self, name: str, step: Callable[[], bool]) -> None:
        def work() -> None:
            while self._pace():
                with suppress(*INTERRUPTIONS):
                    if step():
                        self.steps[name] += 1

        self._workers[name] = self._pool.submit(work)

    def _register(self, client: KazooClient) -> bool:
        start = now()
        client.sync("/register")
        data, stat = client.get("/register")
        self.accesses.append(Access("read", stat.version, data.decode(), start, now()))
        time.sleep(self.random.uniform(0, PACE / 4))
        write = Access("unknown", stat.version + 1, str(next(self._numbers)), now())
        self.accesses.append(write)
        try:
            client.set("/register", write.value.encode(), stat.version)
            write.outcome = "written"
        except BadVersionError:
            write.outcome = "refused"
        write.end = now()
        return True

    def _new_path(self) -> str:
        path = f"/log/{next(self._numbers)}"
        self.tried.add(path)
        return path

    def _create(self, client: KazooClient) -> bool:
        for result in [client.create_async(self._new_path()) for _ in range(2)]:
            self.acknowledged.add(result.get())
        return True

    def _list(self, client: KazooClient) -> bool:
        start = now()
        client.sync("/ephemeral")
        self.listings.append(Listing(set(client.get_children("/ephemeral")), start, now()))
        return True

    def _lock(self, client: KazooClient) -> bool:
        """One step of the lock recipe. The client's name finds a znode whose reply was lost."""
        prefix = f"{id(client)}-"
        queue = sorted(client.get_children("/lock"), key=lambda name: name[-10:])
        if not any(name.startswith(prefix) for name in queue):
            client.create(f"/lock/{prefix}", ephemeral=True, sequence=True)
        elif queue[0].startswith(prefix):
            with suppress(NoNodeError):
                self._hold(client, f"/lock/{queue[0]}")
                return True
        return False

    def _hold(self, client: KazooClient, path: str) -> None:
        lock = client.get(path)[1]
        for _ in range(2):
            start, multi = now(), client.transaction()
            multi.check(path, 0)
            multi.set_data("/fenced", str(lock.czxid).encode())
            checked, stat = multi.commit()
            if isinstance(checked, Exception):
                raise checked
            self.fenced.append(Fenced(lock.ephemeralOwner, lock.czxid, stat.mzxid, start, now()))
            time.sleep(PACE / 4)
        client.delete(path)

    def _stream(self, name: str, address: Address) -> bool:
        """Follows /log for the life of one connection. kazoo has no recursive watches."""
        with Client(address) as client:
            stream = Stream(client.call("addWatch", "/log", 1).zxid, [])
            self.streams.append(stream)
            while self._pace():
                zxid = client.call("exists", "/log", False).zxid
                paths = [event.path for event in client.events if event.kind == CREATED]
                stream.packets += [*paths, zxid]
                self.steps[name] += bool(paths)
                client.events.clear()
        return False

    def _watch(self) -> bool:
        """Takes a watch along to another server, as the Java client does and kazoo does not."""
        old = self._watcher
        session = old.timeout_ms, old.session, old.password, old.last_zxid
        with Client(self._any_address(), *session, patience=2) as client:
            self._watcher = client
            if self.watched and self.watched[-1] is not None:
                client.ok("setWatches", old.last_zxid, ["/register"], [], [])
            for _ in range(3):
                self.watched += [None] * len(client.events)
                client.events.clear()
                version = client.ok("exists", "/register", True).version
                self.watched += [*[None] * len(client.events), version]
                client.events.clear()
                self._pace()
        return True

    def _session(self) -> bool:
        """A short session with an ephemeral znode, which is then closed or falls silent."""
        name, start = str(next(self._numbers)), now()
        with Client(self._any_address(), SHORT_SESSION * 1000, patience=2) as client:
            if client.call("create", f"/ephemeral/{name}", b"", OPEN, EPHEMERAL).code:
                return False
            znode = Ephemeral(name, now(), start + SHORT_SESSION)
            self.ephemerals.append(znode)
            self._abandoned.append((znode, client))
            self._pace()
            if self.random.random() < 0.5:
                znode.alive_until = min(znode.alive_until, now())
                if not client.call("closeSession").code:
                    znode.ended = now()
                    self._abandoned.pop()
        return True

    def _start_shell(self) -> None:
        self._shell = subprocess.Popen(
            ["/usr/share/zookeeper/bin/zkCli.sh", "-server", self.ensemble.hosts],
            stdin=subprocess.PIPE,
            stdout=subprocess.PIPE,
            stderr=subprocess.STDOUT,
            text=True,
            bufsize=1,
            env=os.environ | {"CLIENT_JVMFLAGS": " ".join(LIGHT_JVM)},
            start_new_session=True,
        )

    def _create_in_shell(self) -> bool:
        assert self._shell and self._shell.stdin and self._shell.stdout
        path = self._new_path()
        self._shell.stdin.write(f"create {path}\n")
        for line in self._shell.stdout:
            if f"Created {path}" in line:
                self.acknowledged.add(path)
                return True
            if "KeeperErrorCode" in line and path in line:
                return False
        raise AssertionError("zkCli.sh has ended")
