"""Served nodes that share their memory, with the commands as their workers."""

import json
import subprocess

import pytest

from kit import until, when
from servers import quorate_command

SHOP = "--attach", "shop"


@pytest.fixture(autouse=True)
def private_names(site):
    site.environment["QUORATE_SHARE_DIR"] = str(site.folder / "share")


def test_the_commands_attach_to_a_served_node(site):
    assert "Start its owner" in site.refusal("query", *SHOP, "SELECT 1")
    node, second = site.node(), site.node()
    site.environment["QUORATE_SHARE_DIR"] = str(node.folder / "share")  # as in systemd's unit
    site.environment["QUORATE_NODE"] = second.address  # nothing listens there
    node.folder.mkdir()
    node.start("--listen", node.address, "--share", "shop", "--coordination")
    node.wait_until_ready()
    (site.folder / "items.csv").write_text("id,name\n1,tea\n")
    site.quorate("import", *SHOP, "items.csv")
    site.quorate("shell", *SHOP, input="INSERT INTO items VALUES (2, 'rye');")
    assert "--read-only" in site.refusal("query", *SHOP, "--read-only", "DELETE FROM items")
    site.quorate("backup", *SHOP, "--require-quorum", "first")
    site.quorate("backup", "save", *SHOP, "second")
    for source in SHOP, ("--node", node.address), ("--db", "first"), ("--db", "second"):
        assert site.quorate("export", *source, "items").split() == ["id,name", "1,tea", "2,rye"]
    assert "ZkNode" in site.quorate("backup", "inspect", "first")
    for other in "--db=a", f"--node={node.address}", "--schema=a", "--classes=a", "a":
        assert site.attempt("shell", *SHOP, other).returncode == 2
    second.start("--listen", second.address, "--share", "shop")
    assert second.ended() == 1 and 'already shares "shop"' in second.logged()
    node.stop()


def test_a_try_has_a_name_for_each_node_and_zookeeper_needs_the_tree(site):
    found = site.quorate("serve", "--check", "--nodes=2", "--share=shop")
    assert "attach to shop\n" in found and "attach to shop-1\n" in found
    both = "--coordination=false", "--zookeeper", site.node().address
    assert "needs the znode tree" in site.refusal("serve", "--check", *both)


def test_another_node_names_a_worker_and_its_old_snapshot(site):
    _, other = nodes = [site.node(), site.node()]
    for node, name in zip(nodes, ["shop", "other"], strict=True):
        listed = ",".join(it.address for it in nodes)
        node.start("--nodes", listed, "--address", node.address, "--share", name)
    for node in nodes:
        node.wait_until_ready()
    site.environment["QUORATE_NODE"] = other.address
    site.quorate("query", "CREATE TABLE notes(id INTEGER PRIMARY KEY)")

    def page():
        return json.loads(other.get("/status.json")[1])

    def health():
        return site.status()["members"][0]["health"]

    words = [quorate_command(), "shell", *SHOP]
    with subprocess.Popen(words, stdin=subprocess.PIPE, env=site.environment, bufsize=0) as shell:
        shell.stdin.write(b"BEGIN; SELECT * FROM notes;\n")
        held = [{"process": shell.pid, "oldest_snapshot": site.status()["index"]}]
        assert when(health, lambda it: it and it["worker_list"] == held)["guests"] == 0
        site.quorate("query", "INSERT INTO notes VALUES (1)")
        until(lambda: f"process {shell.pid} holds the snapshot" in site.quorate("status"))
        until(lambda: page()["members"][0]["health"]["worker_list"] == held)
        shell.kill()
    until(lambda: health()["workers"] == 0)
