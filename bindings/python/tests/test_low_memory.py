"""A process that the operating system gives no more memory."""

import pytest
from kit import Child, free_addresses, run_python

FULL_LEADER = """
import pytest, quorate, resource, sys
resource.setrlimit(resource.RLIMIT_DATA, (150 << 20, -1))
schema = "declare database d; class T { int8 id; string s; unique tree<id> by_id; };"
with quorate.open("d", schema, memory="1GiB", cluster=quorate.Cluster(0, sys.argv[1:])) as db:
    with pytest.raises(quorate.SegmentFullError, match="operating system"):
        for first in range(0, 10**6, 200):
            rows = [(id, "x" * 500) for id in range(first, first + 200)]
            db.run(lambda tx: tx.T.insert_many(["id", "s"], rows))
    for end in range(10, 1000, 10):
        db.sql("DELETE FROM T WHERE id < ?", [end])
    db.sql("DELETE FROM T")
    left = db.sql("SELECT count(*) FROM T").scalar()
print(left, flush=True)
"""


def test_sql_deletes_need_no_new_stack() -> None:
    with Child.python("-c", FULL_LEADER, *free_addresses(1)) as leader:
        assert leader.hear() == "0"


OPENS_UNDER_ULIMIT = """
import quorate, resource, sys
resource.setrlimit(resource.RLIMIT_DATA, (150 << 20, -1))
quorate.open("d", "declare database d;", memory=sys.argv[1] or None).close()
"""


@pytest.mark.parametrize(("memory", "warns"), [("1GiB", True), ("64MiB", False), ("", False)])
def test_a_memory_limit_beyond_the_ulimit_gets_a_warning(memory: str, warns: bool) -> None:
    opened = run_python("-c", OPENS_UNDER_ULIMIT, memory)
    assert opened.returncode == 0, opened.stderr
    assert ("1024 MiB exceeds the 150 MiB" in opened.stderr) == warns
    assert bool(opened.stderr) == warns


OPEN_BESIDE_DELETES = """
import quorate, resource
schema = "declare database d; class T { int8 id; unique tree<id> by_id; };"
with quorate.open("d", schema) as db:
    for first in range(0, 30_000, 500):
        db.run(lambda tx: tx.T.insert_many(["id"], [(id,) for id in range(first, first + 500)]))
    with db.transaction() as slow:
        del slow.T[0]
        status = dict(line.split(":") for line in open("/proc/self/status"))
        taken_bytes = int(status["VmData"].split()[0]) << 10
        resource.setrlimit(resource.RLIMIT_DATA, (taken_bytes + (4 << 20), -1))
        for first in range(1, 15_000, 500):
            with db.transaction() as tx:
                for id in range(first, first + 500):
                    del tx.T[id]
"""


def test_near_a_ulimit_the_history_is_kept_while_it_fits() -> None:
    ran = run_python("-c", OPEN_BESIDE_DELETES)
    assert ran.returncode == 0, ran.stderr
