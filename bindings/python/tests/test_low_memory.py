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
