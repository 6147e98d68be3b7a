"""Two nodes and an arbiter: the first section of their page, and a changed settings file."""

import re
import shlex
import signal
from pathlib import Path

from arbiters import Arbiter
from kit import until, when

PAGE = Path(__file__).resolve().parents[2] / "docs/operating/pairs.md"


def commands(block):
    """The words of each command, without `quorate` or `export`."""
    return [shlex.split(line)[1:] for line in block.splitlines() if not line.startswith("#")]


def timeless(text):
    return re.sub(r"\d\d:\d\d UTC", "TIME", " ".join(text.split()))


def test_the_page_leads_from_two_machines_to_a_survived_failure(site):
    box, db0, db1 = machines = [Arbiter(site), site.node(), site.node()]
    section = PAGE.read_text().split("\n## ")[1]
    for name, machine in zip(["box:7100", "db0:7000", "db1:7000"], machines, strict=True):
        section = section.replace(name, machine.address)
    certs, starts, *steps = re.findall(r"```\w+\n(.*?)```", section, re.DOTALL)
    first, well, second, alone, third, well_again = steps

    def follow(block, shown):
        """Only commands that read are repeated, until they print the page's lines."""
        reading = [words for words in commands(block) if not re.search("INSERT|CREATE", words[-1])]
        for words in commands(block):
            if words not in reading:
                site.quorate(*words)
        lines = [timeless(line) for line in shown.splitlines() if line != "..."]
        when(
            lambda: timeless("".join(site.attempt(*words).stdout for words in reading)),
            lambda said: all(line in said for line in lines),
        )

    for words in commands(certs):
        site.quorate(*words)
    for machine, (command, *words) in zip(machines, commands(starts), strict=True):
        assert command == machine.command
        words[words.index("--listen") + 1] = machine.address
        machine.arguments = [*words, "--status", machine.status]
        machine.start()
    exports, first = first.split("\n", 1)
    site.environment |= dict(word.split("=") for word in commands(exports)[0])
    for machine in machines:
        machine.wait_until_ready()
    follow(first, well)

    db0.kill()
    follow(second, alone)
    shown = site.status("--node", db1.address)["arbiter"]
    assert (shown["address"], shown["alone"], shown["ready"]) == (box.address, 1, False)
    metrics = db1.get("/metrics")[1]
    for sample in [
        'pair_alone{peer="0"} 0',
        'pair_alone{peer="1"} 1',
        'problems{kind="alone"} 1',
        "pair_arbiter_ready 0",
        f"pair_alone_since_timestamp_seconds {shown['alone_since_unix_ms'] // 1000}",
    ]:
        assert f"\nquorate_{sample}\n" in metrics

    db0.start()
    follow(third, well_again)


def test_a_reload_gains_changes_and_drops_the_arbiter(site):
    old, new, *nodes = Arbiter(site), Arbiter(site), site.node(), site.node()
    site.environment["QUORATE_NODE"] = nodes[0].address
    file = site.folder / "node.toml"
    usual = f"folder = 'unused'\nnodes = {[node.address for node in nodes]}\n"
    file.write_text(usual)
    for node in nodes:
        node.arguments += [file, "--address", node.address]
    for process in site.nodes:
        process.start()
    for process in site.nodes:
        process.wait_until_ready()

    def reload(arbiter):
        file.write_text(usual + (f"arbiter = '{arbiter}'" if arbiter else ""))
        for node in nodes:
            node.signal(signal.SIGHUP)

    def wait_for(arbiter):
        def is_used(member):
            seen = (member["health"] or {}).get("arbiter")
            return seen and seen["ready"] and seen["address"] == arbiter.address

        when(site.status, lambda status: all(map(is_used, status["members"])))

    reload(old.address)
    wait_for(old)
    wildcard = old.address.replace("127.0.0.1", "0.0.0.0")
    for wrong, words in [(nodes[1].address, "a node has"), (wildcard, "only valid for listen")]:
        reload(wrong)
        until(lambda words=words: re.search(f"line 3: arbiter: .*{words}", nodes[0].logged()))
    wait_for(old)
    old.kill()
    reload(new.address)
    wait_for(new)
    reload(None)
    when(site.status, lambda status: status["arbiter"] is None and not status["problems"])
