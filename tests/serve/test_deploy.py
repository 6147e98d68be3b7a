"""The files of deploy/: checked by their systems' tools, and replayed without those systems.

QUORATE_COMPOSE names `docker-compose`, unless that is on the PATH.
"""

import configparser
import json
import os
import re
import shlex
import shutil
import socket
import tomllib
from contextlib import closing
from pathlib import Path
from typing import Any

import pytest
import yaml

from arbiters import Caller
from containers import PROGRAM, USER, Container, on_a_network, publish, volume
from kit import LIMIT, run, until, when
from nodes import Site
from servers import quorate_command

ROOT = Path(__file__).resolve().parents[2]
DEPLOY = ROOT / "deploy"
PAGE = DEPLOY.parent / "docs/operating/deploying.md"
UNIT = (DEPLOY / "quorate.service").read_text()
DOCKERFILE = (DEPLOY / "Dockerfile").read_text()
IMAGE = dict(it.split(" ", 1) for it in DOCKERFILE.rpartition("\n\n")[2].splitlines())
COMPOSE = yaml.safe_load((DEPLOY / "compose.yml").read_text())["services"]
OBJECTS = {
    (it["kind"], it["metadata"]["name"]): it.get("spec") or it["data"]
    for it in yaml.safe_load_all((DEPLOY / "kubernetes.yml").read_text())
}
SET = OBJECTS["StatefulSet", "quorate"]
POD = SET["template"]["spec"]
(MAIN,) = POD["containers"]
PORTS = {it["name"]: it["containerPort"] for it in MAIN["ports"]}
WRITE = "CREATE TABLE notes(id INTEGER PRIMARY KEY, word TEXT); INSERT INTO notes VALUES (1, 'tea')"
READ = "SELECT word FROM notes"

needs_root = pytest.mark.skipif(os.geteuid() != 0, reason="namespaces need root")


def tool(name: str) -> str:
    return shutil.which(name) or pytest.skip(f"{name} is not installed")


def make_certificates(site: Site) -> Path:
    """Runs the page's commands. From now on the site's commands are the operator's."""
    for line in PAGE.read_text().splitlines():
        if line.startswith("quorate cert "):
            site.quorate(*line.split()[1:])
    for name, file in {"CA": "ca.pem", "CERT": "operator.pem", "KEY": "operator.key"}.items():
        site.environment[f"QUORATE_{name}"] = f"certs/{file}"
    return site.folder / "certs"


@pytest.mark.parametrize("name", ["quorate.service", "quorate-arbiter.service"])
def test_systemd_accepts_the_unit(tmp_path: Path, name: str) -> None:
    unit = tmp_path / name
    unit.write_text((DEPLOY / name).read_text().replace(PROGRAM, quorate_command()))
    verified = run(tool("systemd-analyze"), "verify", unit)
    # An unknown key is only a warning.
    assert verified.returncode == 0 and unit.name not in verified.stderr, verified


@needs_root
def test_the_unit_starts_reloads_and_stops(site: Site) -> None:
    unit = configparser.ConfigParser()
    unit.read_string(UNIT)
    service, certs = unit["Service"], make_certificates(site)
    first, *others = machines = [Container(site, f"db{n}") for n in range(3)]
    for machine in machines:
        etc = volume(site, f"etc-{machine.name}", owner=0)
        own = [certs / "ca.pem", *certs.glob(f"node-{machine.myid}.*")]
        run("install", "-D", "-o", USER, "-m", "400", "-t", etc / "certs", *own, check=True)
        shutil.copy(DEPLOY / "node.toml", etc)
        machine.mounts["/etc/quorate"] = etc, True
        for path in f"/var/lib/{service['StateDirectory']}", service["ReadWritePaths"].lstrip("-"):
            machine.mounts[path] = volume(site, machine.name + path), False
        machine.arguments += shlex.split(service["ExecStart"])
    first.mounts["/run"] = volume(site, "run"), True
    first.environment["NOTIFY_SOCKET"] = "/run/notify"
    publish(machines)

    def hear(part: bytes) -> bytes:
        return when(lambda: systemd.recv(4096), lambda it: part in it)

    def replay() -> None:
        first.start()
        assert b"waiting for" in hear(b"READY=1")
        for machine in others:
            machine.start()
        hear(b"node 0 serves")
        until(lambda: list(first.mounts["/var/backups/quorate"][0].glob("*.backup")), "a backup")
        assert first.process
        first.execute(*service["ExecReload"].replace("$MAINPID", str(first.process.pid)).split())
        until(lambda: "reloaded certificates" in first.logged(), "the reload")
        first.stop()
        hear(b"STOPPING=1")
        (first.mounts["/etc/quorate"][0] / "node.toml").write_text("foldr = 1")
        first.start()
        assert str(first.ended()) in service["RestartPreventExitStatus"].split()

    with socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) as systemd:
        systemd.settimeout(LIMIT)
        systemd.bind(str(volume(site, "run") / "notify"))
        os.chmod(systemd.getsockname(), 0o777)
        on_a_network(site, replay)


@needs_root
def test_the_unit_of_the_arbiter_starts_reloads_and_stops(site: Site) -> None:
    unit = configparser.ConfigParser()
    unit.read(DEPLOY / "quorate-arbiter.service")
    service, certs, machine = unit["Service"], make_certificates(site), Container(site, "third")
    site.quorate("cert", "arbiter", "certs")
    etc = volume(site, "etc", owner=0)
    own = [certs / "ca.pem", *certs.glob("arbiter.*")]
    run("install", "-D", "-o", USER, "-m", "400", "-t", etc / "certs", *own, check=True)
    machine.mounts["/etc/quorate"] = etc, True
    machine.mounts[f"/var/lib/{service['StateDirectory']}"] = volume(site, "state"), False
    machine.mounts["/run"] = volume(site, "run"), True
    machine.environment["NOTIFY_SOCKET"] = "/run/notify"
    machine.arguments += shlex.split(service["ExecStart"])

    def replay() -> None:
        machine.start()
        assert b"READY=1" in systemd.recv(4096) and machine.process
        with closing(Caller(f"{machine.host}:7100", certs=certs)) as node:
            assert node.swap(1, "", "a record") == "a record"
        reload = service["ExecReload"].replace("$MAINPID", str(machine.process.pid))
        machine.execute(*reload.split())
        until(lambda: "reloaded certificates" in machine.logged(), "the reload")
        machine.stop()
        assert b"STOPPING=1" in systemd.recv(4096)
        (etc / "certs/arbiter.key").unlink()
        machine.start()
        assert str(machine.ended()) == service["RestartPreventExitStatus"]

    with socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) as systemd:
        systemd.settimeout(LIMIT)
        systemd.bind(str(volume(site, "run") / "notify"))
        os.chmod(systemd.getsockname(), 0o777)
        on_a_network(site, replay)


def from_image(site: Site, name: str, entrypoint: Any = None, command: Any = None) -> Container:
    assert IMAGE["USER"] == f"{USER}:{USER}"
    made = Container(site, name)
    made.directory = IMAGE["WORKDIR"]
    (account,) = re.findall(r"RUN echo (\S+) >> /etc/passwd", DOCKERFILE)
    (site.folder / "passwd").write_text(f"{account}\n")
    made.arguments += entrypoint or json.loads(IMAGE["ENTRYPOINT"])
    made.arguments += command or json.loads(IMAGE["CMD"])
    return made


def mount_as_docker(container: Container, name: str, path: str, mode: str = "rw") -> None:
    owned = IMAGE["RUN"].partition(f"install -d -o {USER} -g {USER} ")[2].split()
    folder = volume(container.site, name, USER if path in owned else 0)
    container.mounts[path] = folder, mode == "ro"


def test_all_files_name_the_image_of_this_version() -> None:
    version = tomllib.loads((ROOT / "Cargo.toml").read_text())["workspace"]["package"]["version"]
    assert {it["image"] for it in [MAIN, *COMPOSE.values()]} == {f"quorate:{version}"}
    for text in DOCKERFILE, PAGE.read_text():
        assert f"-t quorate:{version} ." in text


@needs_root
def test_the_image_alone_is_one_node(site: Site) -> None:
    alone = from_image(site, "0123456789ab")
    mount_as_docker(alone, "unnamed", IMAGE["VOLUME"])

    def replay() -> None:
        alone.start()
        status = "quorate status --node 127.0.0.1:7000".split()
        when(lambda: alone.attempt(*status), lambda it: it.returncode == 0)
        alone.stop()

    on_a_network(site, replay)


def test_compose_accepts_its_file() -> None:
    compose = tool(os.environ.get("QUORATE_COMPOSE", "docker-compose"))
    read = run(compose, "-f", DEPLOY / "compose.yml", "--profile", "client", "config")
    assert (read.returncode, read.stderr) == (0, "")
    services = yaml.safe_load(read.stdout)["services"]
    for name, replayed in COMPOSE.items():
        for key in "command", "entrypoint", "environment":
            assert services[name].get(key) == replayed.get(key)


@needs_root
def test_the_services_of_compose_form_a_cluster_and_keep_its_data(site: Site) -> None:
    services = {}
    for name, it in COMPOSE.items():
        made = from_image(
            site, it.get("hostname", "other"), it.get("entrypoint"), it.get("command")
        )
        made.environment |= it.get("environment", {})
        made.mounts |= {path: (volume(site, f"tmp-{name}"), False) for path in it["tmpfs"]}
        for mount in it["volumes"]:
            mount_as_docker(made, *mount.split(":"))
        services[name] = made
    certs, client = services.pop("certs"), services.pop("client")
    first, *others = nodes = list(services.values())
    publish(nodes)

    def await_check(node: Container, status: int) -> None:
        kind, *check = COMPOSE[node.name]["healthcheck"]["test"]
        assert kind == "CMD"
        when(lambda: node.attempt(*check), lambda it: it.returncode == status)

    def up_and_down(query: str) -> str:
        certs.execute(*certs.arguments)
        first.start()
        await_check(first, 4)
        for node in others:
            node.start()
        for node in nodes:
            await_check(node, 0)
        answer = client.execute("quorate", "query", query)
        for node in nodes:
            node.stop()
        return answer

    def replay() -> None:
        up_and_down(WRITE)
        assert "tea" in up_and_down(READ)
        assert not {"ca.key", "operator.key"} & {*first.execute("ls", "/etc/quorate/certs").split()}

    on_a_network(site, replay)


def test_the_objects_of_kubernetes_fit_together() -> None:
    labels, budget = (
        SET["template"]["metadata"]["labels"],
        OBJECTS["PodDisruptionBudget", "quorate"],
    )
    assert SET["selector"]["matchLabels"] == budget["selector"]["matchLabels"] == labels
    assert 2 * budget["maxUnavailable"] < SET["replicas"]
    assert SET["updateStrategy"] == {"type": "OnDelete"}, "a rolling update ignores the budget"
    names, clients = OBJECTS["Service", SET["serviceName"]], OBJECTS["Service", "quorate-client"]
    for service in names, clients:
        assert service["selector"] == labels
        assert all(PORTS[it["targetPort"]] == it["port"] for it in service["ports"])
    # The replay relies on these.
    assert names["publishNotReadyAddresses"] and SET["podManagementPolicy"] == "Parallel"
    assert {POD["securityContext"][it] for it in ("runAsUser", "runAsGroup", "fsGroup")} == {USER}


def project(folder: Path, files: dict[str, str], mode: int) -> None:
    """Replaces all files at once through a link, as the kubelet does."""
    version = folder / f"..{len(list(folder.iterdir()))}"
    version.mkdir()
    for name, text in files.items():
        (version / name).write_text(text)
        (version / name).chmod(mode)
        os.chown(version / name, 0, USER)
    (folder / "..next").symlink_to(version.name)
    (folder / "..next").replace(folder / "..data")
    for name in files.keys() - os.listdir(folder):
        (folder / name).symlink_to(f"..data/{name}")


def project_volumes(site: Site) -> None:
    certs = site.folder / "certs"
    secret = {it.name: it.read_text() for it in [certs / "ca.pem", *certs.glob("node-*")]}
    for it in POD["volumes"]:
        folder = volume(site, it["name"], owner=0)
        if "secret" in it:
            project(folder, secret, it["secret"]["defaultMode"])
        else:
            project(folder, OBJECTS["ConfigMap", it["configMap"]["name"]], 0o644)


def pod(site: Site, ordinal: int, claim: str = "first") -> Container:
    made = from_image(site, f"quorate-{ordinal}", MAIN.get("command"), MAIN["args"])
    claims = [it["metadata"]["name"] for it in SET["volumeClaimTemplates"]]
    for mount in MAIN["volumeMounts"]:
        if mount["name"] in claims:
            folder = volume(site, f"{claim}-{made.name}", owner=0)
            (folder / "lost+found").mkdir(0o700, exist_ok=True)
            os.chown(folder, 0, USER)
            folder.chmod(0o2775)
        else:
            folder = volume(site, mount["name"], owner=0)
        made.mounts[mount["mountPath"]] = folder, mount.get("readOnly", False)
    return made


def await_probe(container: Container, kind: str) -> None:
    probe = MAIN[f"{kind}Probe"]["httpGet"]
    container.status = f"{container.host}:{PORTS[probe['port']]}"
    container.wait_until_ready(probe["path"])


@needs_root
def test_the_pods_start_roll_and_grow(site: Site) -> None:
    certs, domain = make_certificates(site), f".{SET['serviceName']}"
    project_volumes(site)
    pods = [pod(site, ordinal) for ordinal in range(SET["replicas"])]
    successors = [(n, pod(site, n)) for n in (2, 1, 0)] + [(0, pod(site, 0, "empty"))]
    fourth = pod(site, 3)

    def ask(container: Container, *words: str) -> str:
        return site.quorate(*words, "--node", f"{container.host}:{PORTS['cluster']}")

    def admit(new: Container) -> None:
        new.start()
        await_probe(new, "liveness")
        publish(pods, domain)
        await_probe(new, "readiness")
        assert "tea" in ask(new, "query", READ)

    def replay() -> None:
        for each in pods:
            each.start()
            await_probe(each, "liveness")
            assert each.get(MAIN["readinessProbe"]["httpGet"]["path"])[0] == 503
        publish(pods, domain)
        for each in pods:
            await_probe(each, "readiness")
        ask(pods[0], "query", WRITE)
        for ordinal, successor in successors:
            pods[ordinal].stop()
            pods[ordinal] = successor
            admit(successor)

        when(lambda: ask(pods[1], "status"), lambda it: "can lose: 1" in it)
        ask(pods[1], "member", "add", f"{fourth.name}{domain}:{PORTS['cluster']}")
        for file in certs.glob("node-0.*"):
            file.unlink()
        site.quorate("cert", "node", certs, "0", "3", "--days", "500")
        project_volumes(site)
        pods.append(fourth)
        admit(fourth)
        when(lambda: ask(fourth, "status"), lambda it: "node 0 expires in 499 days" in it)

    on_a_network(site, replay)
