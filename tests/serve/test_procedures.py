"""The manual's procedures in a row, on three machines with TLS, without any program."""

import re
import shutil
import signal

import isolation
from kit import Child, started, until, when
from servers import quorate_command

JOIN = "SELECT name, sum(total) FROM orders JOIN customers ON customers.id = customer GROUP BY 1"
ORDERS = 30_000
TOTALS = ["Ann,30000", "Bob,30000"]


def import_two_files(site):
    (site.folder / "customers.csv").write_text("id,name\n0,Ann\n1,Bob\n")
    rows = (f"{number},{number % 2},2\n" for number in range(ORDERS))
    (site.folder / "orders.csv").write_text("id,customer,total\n" + "".join(rows))
    assert "created the table customers" in site.quorate("import", "customers.csv")
    site.quorate("import", "orders.csv")


def rows(site, sql, *more):
    return site.quorate("query", "--csv", sql, *more).splitlines()[1:]


def test_a_newcomer_gets_from_two_files_to_a_join_on_three_durable_nodes(site):
    def newcomer():
        isolation.unshare("net")  # the default ports are free there
        isolation.run(*"ip link set lo up".split())
        three = site.node()
        three.arguments = ["--nodes", 3]
        three.start()
        until(lambda: "3 nodes serve at 127.0.0.1:7000" in three.logged())
        site.environment["QUORATE_NODE"] = "127.0.0.1:7000"
        import_two_files(site)
        assert rows(site, JOIN) == TOTALS
        three.signal(signal.SIGINT)
        assert three.ended() == 0
        three.start()
        until(lambda: three.logged().count("3 nodes serve") == 2)
        assert rows(site, JOIN, "--node", "127.0.0.1:7002") == TOTALS
        three.stop()

    started(newcomer).result()


class Operator:
    """Each machine has a folder with the same settings file, and only its own certificate."""

    def __init__(self, site):
        self.site = site
        self.machines = [site.node(f"10.0.0.{number}") for number in (1, 2, 3, 4)]
        for node in self.machines:
            node.address, node.status = f"{node.host}:7000", f"{node.host}:9464"
            node.arguments = [node.folder / "node.toml"]
            (node.folder / "certs").mkdir(parents=True)
        self.nodes = self.machines[:3]

    def write_settings(self):
        for node in self.nodes:
            (node.folder / "node.toml").write_text(
                f'folder = "data"\nnodes = {[each.address for each in self.nodes]}\n'
                'listen = "0.0.0.0:7000"\ntls = "certs"\nstatus = "0.0.0.0:9464"\n'
            )

    def copy_certificates(self):
        for node in self.nodes:
            for name in "ca.pem", f"node-{node.myid}.pem", f"node-{node.myid}.key":
                shutil.copy(self.site.folder / "certs" / name, node.folder / "certs")

    def expect_well(self):
        for node in self.nodes:
            node.wait_until_ready("/health/cluster")
            assert rows(self.site, JOIN, "--node", node.address) == TOTALS
        when(self.site.status, lambda status: status["can_lose"] == 1)

    def begin(self):
        self.site.quorate("cert", "ca", "certs")
        self.site.quorate("cert", "node", "certs", 0, 1, 2)
        self.site.quorate("cert", "operator", "certs")
        self.site.environment.update(
            QUORATE_NODE=self.nodes[0].address,
            QUORATE_CA="certs/ca.pem",
            QUORATE_CERT="certs/operator.pem",
            QUORATE_KEY="certs/operator.key",
        )
        self.write_settings()
        self.copy_certificates()
        for node in self.nodes:
            assert "can be used" in self.site.quorate("serve", *node.arguments, "--check")
            node.start()
        self.nodes[0].wait_until_ready()
        import_two_files(self.site)

    def replace_a_node(self):
        lost, new = self.nodes.pop(1), self.machines[3]
        lost.kill()
        until(lambda: self.site.attempt("member", "remove", 1).returncode == 0)
        assert "node 3 is added" in self.site.quorate("member", "add", new.address)
        self.site.quorate("cert", "node", "certs", 3)
        self.nodes.append(new)
        self.write_settings()
        self.copy_certificates()
        new.start()

    def renew_certificates(self):
        logged = [len(node.logged()) for node in self.nodes]
        told = self.site.quorate("cert", "renew", "certs", "node-0", "node-2", "node-3", "operator")
        self.copy_certificates()
        for node, start in zip(self.nodes, logged, strict=True):
            when(node.logged, lambda log, start=start: "were renewed" in log[start:])
        for slip in ["certs/node-2.pem"], ["certs/ca.pem"], ["--user", "node-2"]:
            self.site.refusal("cert", "revoke", *slip)
        # Node 2 then has to show its new certificate.
        self.site.quorate("cert", "revoke", re.search(r"node-2.*serial (\w+)", told)[1])
        until(lambda: "its certificate was revoked" in self.nodes[0].logged())

    def revoke_a_user(self):
        site = self.site
        site.quorate("cert", "user", "certs", "ann", "--role", "writer")
        assert "role operator" in site.refusal("query", "DROP TABLE orders", *ANN)
        shell = [quorate_command(), "shell", "--node", self.nodes[1].address, *ANN]
        with Child(*shell, cwd=site.folder, env=site.environment) as open_shell:
            open_shell.tell("INSERT INTO customers VALUES (7, 'before');")
            until(lambda: rows(site, LATER) == ["before"])
            until(lambda: re.search(r"\bann\b", site.quorate("status")))
            assert "revoked on all nodes" in site.quorate("cert", "revoke", "--user", "ann")
            open_shell.communicate("INSERT INTO customers VALUES (8, 'after');\n")
        assert rows(site, LATER) == ["before"]
        until(lambda: "user ann is revoked caller=operator" in self.nodes[0].logged())

    def back_up_and_restore(self):
        self.site.quorate("backup", "full")
        self.site.quorate("query", "DROP TABLE orders")
        for node in self.nodes:
            node.stop()
            shutil.rmtree(node.folder / "data")
        listed = [node.address if node in self.nodes else "removed" for node in self.machines]
        for node in self.nodes:
            node.start("--restore", "full", "--nodes", ",".join(listed))

    def recover(self):
        for node in self.nodes[1:]:
            node.kill()
            shutil.rmtree(node.folder / "data")
        when(self.site.status, lambda status: not status["quorum"])
        assert self.site.attempt("backup", "late", "--require-quorum").returncode == 4
        self.site.quorate("recover", "--from", self.nodes[0].address, "--yes")
        for node in self.nodes[1:]:
            node.start()


ANN = ["--cert", "certs/ann.pem", "--key", "certs/ann.key"]
LATER = "SELECT name FROM customers WHERE id > 1"


def test_the_procedures_of_the_manual_work_one_after_the_other(site):
    operator = Operator(site)

    def all_in_a_row():
        with isolation.network(operator.machines):
            for procedure in (
                operator.begin,
                operator.replace_a_node,
                operator.renew_certificates,
                operator.revoke_a_user,
                operator.back_up_and_restore,
                operator.recover,
            ):
                procedure()
                operator.expect_well()
            for node in operator.nodes:
                assert "was revoked" in site.refusal("status", "--node", node.address, *ANN)

    started(all_in_a_row).result()
