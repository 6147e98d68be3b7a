"""The rules and queries of samples/monitoring in a real Prometheus, and the figures behind them."""

import json
import re
import shutil
import subprocess
from collections.abc import Callable, Iterator
from contextlib import closing, contextmanager
from http.client import HTTPConnection
from pathlib import Path
from typing import Any
from urllib.parse import urlencode

import pytest
import yaml

from kit import LIMIT, free_port, run, until, when
from nodes import Site
from servers import quorate_command

SAMPLES = Path(__file__).resolve().parents[2] / "samples" / "monitoring"
(GROUP,) = yaml.safe_load((SAMPLES / "alerts.yml").read_text())["groups"]
DAY = 86_400
EXPIRY = 'certificate_expiry_timestamp_seconds{certificate="node"}'
DUE = 'certificate_due{certificate="node"}'

# A node that is well: each series has a constant, or 16 samples in promtool's notation.
Series = dict[str, float | str | None]
WELL: Series = {
    "up": 1,
    "responsive": 1,
    "has_quorum": 1,
    "has_ended": 0,
    "writable": 1,
    "can_lose": 1,
    'members{state="up"}': 3,
    'peer_up{peer="1"}': 1,
    'replication_lag_seconds{peer="1"}': 1,
    "storage_full": 0,
    "storage_stuck": 0,
    "leader_changes_total": 9,
    "commit_failures_total": 9,
    'memory_bytes{pool="replicated"}': 8e8,
    'memory_limit_bytes{pool="replicated"}': 1e9,
    "process_resident_bytes": 1.7e9,
    "process_limit_bytes": 2e9,
    "disk_free_bytes": 3e9,
    "last_backup_timestamp_seconds": -DAY,
    EXPIRY: 40 * DAY,
    DUE: 0,
    **{
        f'{kind}_latency_seconds_bucket{{le="{end}"}}': "0+100x15"
        for kind in ("commit", "sync")
        for end in ("0.1", "1.0", "+Inf")
    },
}
GONE: Series = dict.fromkeys(WELL)

# How the nodes differ from that, and all alerts that fire. A critical one ends in "!".
CASES: list[tuple[list[Series], str]] = [
    ([{}], ""),
    ([GONE | {"up": 0}] * 3, "NoQuorum! ScrapeFailing"),
    ([GONE | {"up": 0}, {}], "ScrapeFailing"),
    ([GONE | {"up": 0}, {"has_quorum": 0}], "NoQuorum! ScrapeFailing"),
    ([GONE | {"up": "1 1 stale"}], "NoQuorum!"),
    ([GONE | {"up": "1 1 stale"}, {}], ""),
    ([{"has_quorum": None}], ""),  # a database alone
    ([{"has_quorum": 0, "writable": 0}, {}], "NotWritable"),
    ([{'peer_up{peer="1"}': 0, "can_lose": 0}], "MemberDown CannotLoseAnotherNode!"),
    ([{'problems{kind="alone"}': 1}], "NodeAlone!"),
    ([{'problems{kind="arbiter"}': 1}], "ArbiterUnusable"),
    ([GONE | {"up": 1, "responsive": 0}], "Unresponsive!"),
    ([{"storage_stuck": 1, "storage_full": 1}], "DiskFull!"),
    ([{"storage_stuck": 1}], "DiskFailing!"),
    ([{'problems{kind="restart"}': 1}], "WouldNotRestart"),
    ([{'problems{kind="set_aside"}': 1}], "CommitsSetAside"),
    ([{'problems{kind="clock"}': 1}], "WrongClock"),
    ([{'problems{kind="backup"}': 1}], "BackupFailing"),
    ([{"encrypted": 0}, {"encrypted": 1}], ""),  # a rolling encryption
    ([{'problems{kind="wrong_address"}': 1}], "WrongAddress"),
    ([{'problems{kind="unreachable"}': 1}], "NodesCutOff"),
    ([{"leader_changes_total": "0+1x15"}], "FlappingLeader"),
    ([{'replication_lag_seconds{peer="1"}': 11}], "LagHigh"),
    ([{'commit_latency_seconds_bucket{le="0.1"}': "0+90x15"}], "CommitsSlow"),
    ([{'sync_latency_seconds_bucket{le="0.1"}': "0+90x15"}], "SyncsSlow"),
    ([{"commit_failures_total": "0+1x15"}], "CommitsFailing"),
    ([{'memory_bytes{pool="replicated"}': 9.5e8}], "MemoryNearLimit"),
    ([{"process_resident_bytes": 1.9e9}], "ProcessNearMemoryLimit"),
    ([{"has_ended": 1}], "StateMismatchOrEnded!"),
    ([{EXPIRY: 29 * DAY, DUE: 1}], "CertificateDue"),
    ([{EXPIRY: 2 * DAY, DUE: 1}], "CertificateDue CertificateExpiring!"),
    ([{EXPIRY: -DAY, DUE: 1}], "CertificateDue CertificateExpiring!"),
    ([{EXPIRY: DAY}], ""),  # short-lived, and just renewed
    ([{"disk_free_bytes": 1.8e9}], "DiskNearlyFull"),
    ([{"last_backup_timestamp_seconds": -2 * DAY}], "BackupOld"),
    ([{"last_backup_timestamp_seconds": -2 * DAY}, {}], ""),
    ([{"last_backup_timestamp_seconds": None}], ""),
]
AFTER_30_HOURS: list[tuple[list[Series], str]] = [
    ([{"encrypted": it, "last_backup_timestamp_seconds": DAY} for it in (0, 1)], "NodeUnencrypted"),
    ([{"encrypted": 0, "last_backup_timestamp_seconds": DAY}] * 2, ""),
    ([{"last_backup_timestamp_seconds": None}], "NoBackup"),
    ([{"last_backup_timestamp_seconds": None}, {"last_backup_timestamp_seconds": DAY}], ""),
]

pytestmark = pytest.mark.skipif(
    not (shutil.which("prometheus") and shutil.which("promtool")),
    reason="Prometheus is missing: apt-get install prometheus",
)


def promtool(*words: Any, **options: Any) -> None:
    ended = run("promtool", *words, **options)
    assert ended.returncode == 0, ended.stdout + ended.stderr


def test_the_sample_is_valid_and_every_rule_has_a_case() -> None:
    promtool("check", "config", SAMPLES / "prometheus.yml")
    named = {it.rstrip("!") for _, alerts in CASES + AFTER_30_HOURS for it in alerts.split()}
    assert {f"Quorate{it}" for it in named} == {rule["alert"] for rule in GROUP["rules"]}


@pytest.mark.parametrize(("cases", "step_s"), [(CASES, 30), (AFTER_30_HOURS, 7200)])
def test_each_trouble_fires_its_alerts_and_no_other(
    tmp_path: Path, cases: Any, step_s: int
) -> None:
    """Each case is a job of one Prometheus, so no cluster may hide the trouble of another."""
    inputs, firing = [], []
    for number, (nodes, alerts) in enumerate(cases):
        job = f'job="quorate-{number}"'
        for instance, changes in enumerate(nodes):
            for series, value in (WELL | changes).items():
                name, _, labels = series.rstrip("}").partition("{")
                name = name if name == "up" else f"quorate_{name}"
                if value is not None:
                    values = value if isinstance(value, str) else f"{value}+0x15"
                    whole = f'{name}{{{job},instance="{instance}",{labels}}}'
                    inputs.append({"series": whole, "values": values})
        for alert in alerts.split():
            severity = "critical" if alert.endswith("!") else "warning"
            labels = f'{{{job},alertname="Quorate{alert.rstrip("!")}",severity="{severity}"}}'
            firing.append({"labels": labels, "value": 1})
    query = 'group by (job, alertname, severity) (ALERTS{alertstate="firing"})'
    check = {"expr": query, "eval_time": f"{15 * step_s}s", "exp_samples": firing}
    tests = {
        "rule_files": [str(SAMPLES / "alerts.yml")],
        "evaluation_interval": f"{step_s}s",
        "tests": [{"interval": f"{step_s}s", "input_series": inputs, "promql_expr_test": [check]}],
    }
    (tmp_path / "tests.yml").write_text(yaml.safe_dump(tests))
    promtool("test", "rules", tmp_path / "tests.yml")


@contextmanager
def running(*words: Any, **options: Any) -> Iterator[None]:
    with subprocess.Popen(["setpriv", "--pdeathsig", "KILL", *words], **options) as process:
        try:
            yield
        finally:
            process.kill()


@contextmanager
def prometheus(site: Site) -> Iterator[Callable[[str], Any]]:
    """Runs the sample with shorter times against the site's nodes, and gives a way to query it."""
    config = yaml.safe_load((SAMPLES / "prometheus.yml").read_text())
    config["global"] = {"scrape_interval": "500ms", "evaluation_interval": "250ms"}
    config["scrape_configs"][0]["static_configs"] = [{"targets": [it.status for it in site.nodes]}]
    (site.folder / "prometheus.yml").write_text(yaml.safe_dump(config))
    rules = re.sub(r"for: \w+", "for: 500ms", (SAMPLES / "alerts.yml").read_text())
    (site.folder / "alerts.yml").write_text(rules)
    address = f"127.0.0.1:{free_port()}"

    def query(expression: str) -> Any:
        with closing(HTTPConnection(address, timeout=LIMIT)) as connection:
            connection.request("GET", "/api/v1/query?" + urlencode({"query": expression}))
            return json.load(connection.getresponse())["data"]["result"]

    flags = f"--config.file=prometheus.yml --storage.tsdb.path=tsdb --web.listen-address={address}"
    with running("prometheus", *flags.split(), cwd=site.folder):
        until(lambda: query("sum(up) == 3"), "three targets", despite=(OSError, ValueError))
        yield query


def test_prometheus_follows_a_cluster_into_a_total_outage(site: Site) -> None:
    for words in "ca certs", "node certs 0 --days 20", "node certs 1 2", "operator certs":
        site.quorate("cert", *words.split())
    for name, file in {"CA": "ca.pem", "CERT": "operator.pem", "KEY": "operator.key"}.items():
        site.environment[f"QUORATE_{name}"] = f"certs/{file}"
    (site.folder / "shop.ddl").write_text("declare database shop; class Item { int4 id; list; };")
    nodes = site.cluster("--tls", "certs", "--backup-folder", "backups", "--schema", "shop.ddl")
    promtool("check", "metrics", input=nodes[0].get("/metrics")[1])
    guest = running(
        quorate_command(), "shell", stdin=subprocess.PIPE, cwd=site.folder, env=site.environment
    )
    outage = 'ALERTS{alertname="QuorateNoQuorum",alertstate="firing",severity="critical"}'
    with guest, prometheus(site) as query:

        def sees(expression: str) -> None:
            until(lambda: query(expression), expression, seconds=LIMIT)

        sees(f'ALERTS{{alertname="QuorateCertificateDue",instance="{nodes[0].status}"}}')
        sees("sum(quorate_guests) == 1")
        sees("min(quorate_sync_latency_seconds_count) > 0")
        expect_the_same_in_log_and_status(site)
        for panel in json.loads((SAMPLES / "dashboard.json").read_text())["panels"]:
            for target in panel["targets"]:
                sees(target["expr"].replace("$job", "quorate").replace("$__rate_interval", "1m"))
        sees(f"absent({outage})")

        for node in nodes:
            node.kill()
        sees(f"{outage} and on () sum(up) == 0")
        nodes[0].start()
        sees(f'{outage} and on () quorate_writable{{reason="starting"}} == 0')
        nodes[1].start()
        sees(f"absent({outage})")


def expect_the_same_in_log_and_status(site: Site) -> None:
    words, other = "certificate of node 0 expires in 19 days", ("--node", site.nodes[1].address)
    assert re.search(f"WARN.*{words}", site.nodes[0].logged())
    status = when(lambda: site.status(*other), lambda it: it["guests"])
    (guest,), own = status["guests"], status["members"][0]["health"]["certificates"][0]
    assert (guest["node"], guest["role"], own["days_left"]) == (0, "operator", 19)
    shown = site.attempt("status", "--check", *other)
    assert shown.returncode == 5 and f"\n{words}; its CA expires in " in shown.stdout
    assert re.search(f"operator +0 +{guest['address']} .* {guest['serial']}", shown.stdout)
