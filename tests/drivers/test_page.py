"""The programs of the manual's page count each request once, whatever happens to the leader."""

import re
import signal
from pathlib import Path

import pytest

from cluster import Cluster, block_of_page
from kit import LIMIT, Child, Word, run, started, until
from languages import command_for
from served_cluster import SECRET

FILES = {"java": "Counter.java", "js": "counter.mjs", "go": "counter.go", "ruby": "counter.rb"}

#: How the programs log a commit in doubt.
IN_DOUBT = re.compile(r"SQLITE_IOERR_FSYNC|\(1034\)")


def replaced(text: str, old: str, new: str) -> str:
    assert text.count(old) == 1, f"the page's program must have {old} once"
    return text.replace(old, new)


def build(language: str, text: str, cluster: Cluster, folder: Path) -> list[Word]:
    (folder / "secret").write_text(SECRET)
    source = folder / FILES[language]
    source.write_text(replaced(text, "db0:7000,db1:7000,db2:7000", cluster.nodes))
    return command_for(source)


class Counter(Child):
    """A program of the page, with its requests, its answers and its log."""

    def __init__(self, command: list[Word], folder: Path) -> None:
        self.log = folder / "log"
        with self.log.open("w") as log:
            super().__init__(*command, cwd=folder, stderr=log)
        self.sent: list[str] = []
        self.answers: list[str] = []
        self.reader = started(lambda: self.answers.extend(iter(self.hear, "")))

    def send(self, numbers: range) -> None:
        for number in numbers:
            self.sent.append(f"r{number}")
            self.tell(self.sent[-1])

    def wait_for_answers(self, count: int) -> None:
        until(lambda: len(self.answers) >= count or self.poll() is not None, "the answers")
        assert self.poll() is None, self.log.read_text()

    def finish(self) -> None:
        assert self.stdin
        self.stdin.close()
        assert self.wait(2 * LIMIT) == 0, self.log.read_text()
        self.reader.result(LIMIT)
        print(self.log.read_text())
        assert sorted(self.answers) == sorted(f"{id} done" for id in self.sent)


def kill_the_leader_during_a_commit(counter: Counter, cluster: Cluster, numbers: range) -> int:
    """Returns the leader's id. Its paused followers have the commit in their sockets."""
    leader = cluster.leader()
    followers = [process for node, process in cluster.processes.items() if node != leader]
    for follower in followers:
        follower.send_signal(signal.SIGSTOP)
    counter.send(numbers)
    until(lambda: IN_DOUBT.search(counter.log.read_text()), "a commit in doubt", seconds=LIMIT)
    cluster.processes[leader].kill()
    cluster.processes[leader].wait(LIMIT)
    assert 0 < len(counter.answers) < len(counter.sent)
    for follower in followers:
        follower.send_signal(signal.SIGCONT)
    return leader


def check_counting(language: str, text: str, cluster: Cluster, folder: Path) -> None:
    with Counter(build(language, text, cluster, folder), folder) as counter:
        counter.send(range(100))
        counter.wait_for_answers(100)
        leader = kill_the_leader_during_a_commit(counter, cluster, range(100, 500))
        counter.send(range(90, 110))  # a client repeats some
        counter.finish()
    cluster.restart(leader, None)
    query = "SELECT n, (SELECT count(*) FROM request) FROM counter"
    assert cluster.rows_of_each_node(query) == [[(500, 500)]] * 3


@pytest.mark.parametrize("language", FILES)
def test_each_request_counts_once(language: str, cluster: Cluster, tmp_path: Path) -> None:
    check_counting(language, block_of_page(language), cluster, tmp_path)


def test_no_writer_blocks_behind_a_busy_handler(cluster: Cluster, tmp_path: Path) -> None:
    """Without the mutex, as in Rails, Ruby's threads wait for a quorum in their busy handlers.

    They need the global lock to leave them, which a later writer holds while it is in SQLite.
    """
    text = replaced(block_of_page("ruby"), "WRITER.synchronize", "self.then")
    check_counting("ruby", text, cluster, tmp_path)


@pytest.mark.parametrize("language", FILES)
def test_a_wrong_uri_makes_no_plain_file(language: str, cluster: Cluster, tmp_path: Path) -> None:
    text = replaced(block_of_page(language), "vfs=quorate", "vsf=quorate")
    ended = run(*build(language, text, cluster, tmp_path), input="r0\n", cwd=tmp_path)
    assert "done" not in ended.stdout and "unable to open database file" in ended.stderr
    assert not list(tmp_path.glob("*app*"))
