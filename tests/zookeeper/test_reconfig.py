"""One script of member changes has the same outcomes on Quorate and on ZooKeeper."""

import re
from collections.abc import Callable

from kit import until
from servers import SUPER_LOGIN, Ensemble, Server
from wire import OPEN, Client, Code

CONFIG = "/zookeeper/config"
SETTINGS = {"reconfigEnabled": "true", "standaloneEnabled": "false"}


class Script:
    """Notes the outcome of each change, without ports, versions and zxids [reconfig]."""

    def __init__(self, client: Client, servers: list[Server]) -> None:
        self.client = client
        self.outcomes: dict[str, object] = {}
        self.servers = servers

    def version(self) -> int:
        return int(self.client.ok("getData", CONFIG, True)[0].rpartition(b"version=")[2], 16)

    def change(
        self,
        name: str,
        joining: str | None = None,
        leaving: str | None = None,
        members: str | None = None,
        version: int = -1,
    ) -> int:
        before = self.version()
        reply = self.client.call("reconfig", joining, leaving, members, version)
        data, stat = self.client.ok("getData", CONFIG, False)
        text = re.sub("version=[0-9a-f]+$", "version", data.decode())
        for place, server in enumerate(self.servers):
            for role in "participant", "observer":
                text = text.replace(server.line(role), f"{role} {place}")
        self.outcomes[name] = {
            "code": reply.code,
            "lines": sorted(text.split("\n")),
            "reply is the znode": reply.body == (data, stat),
            "version of the Stat": stat.version,
            "version has grown": self.version() > before,
            "events": [event[1:] for event in self.client.events],
        }
        self.client.events.clear()
        return reply.code


def change_members(ensemble: Ensemble) -> dict[str, object]:
    leader = ensemble.start().leader()
    stays, leaves = (server for server in ensemble.servers if server is not leader)
    new, *absent = (Server(leader.kind, leader.folder.parent / str(n), n) for n in range(4, 9))
    with Client(leader.address) as client:
        script = Script(client, [leader, stays, leaves, new, *absent])
        client.ok("create", "/kept", b"before", OPEN, 0)
        observer = absent[0].line("observer")
        assert script.change("no login", joining=observer) == Code.NO_AUTH
        client.login(SUPER_LOGIN)
        script.change("old version", joining=observer, version=script.version() + 1)
        script.change("no change")
        script.change("bad line", joining="server.9=127.0.0.1")
        script.change("bad role", joining=absent[0].line("listener"))
        script.change("no member left", leaving="1,2,3")
        script.change("absent majority", joining=",".join(server.line() for server in absent))
        script.change("absent observer joins", joining=observer, version=script.version())
        script.change("absent observer leaves", leaving="5")
        script.change("stranger leaves", leaving="99")

        ensemble.servers.append(new)
        new.configure(SETTINGS, [server.line() for server in ensemble.servers])
        new.start()
        until(lambda: script.change("joins", joining=new.line()) == Code.OK, "the join")
        new.wait_until_serving()
        members = ",".join(server.line() for server in (leader, stays, new))
        assert script.change("whole list", members=members) == Code.OK

    # Two servers are a quorum only if both changes have reached consensus itself.
    leaves.kill()
    stays.kill()
    with Client(new.address) as client:
        assert client.ok("setData", "/kept", b"after", 0).version == 1
    ensemble.kill()
    return script.outcomes


def test_member_changes(ensemble: Callable[..., Ensemble]) -> None:
    theirs = change_members(ensemble("zookeeper", 3, settings=SETTINGS))
    ours = change_members(ensemble("quorate", 3, settings=SETTINGS))
    differences = [
        f"{name}\nQuorate:   {ours[name]}\nZooKeeper: {theirs[name]}"
        for name in theirs
        if ours[name] != theirs[name]
    ]
    assert not differences, "\n".join(differences)
