"""The short form of ``memory_runs.py``."""

from pathlib import Path
from random import Random

import pytest
from memory_bounds import MIB
from memory_runs import run_seed
from memory_sites import Nodes
from memory_ulimit import CappedWork

#: At least one seed of each kind, with small limits. Together they have most of the steps.
SEEDS = [216, 25, 2, 99, 4, 65, 299, 4109]


@pytest.mark.parametrize("seed", SEEDS)
def test_resident_memory_keeps_to_the_bounds_of_the_manual(seed: int) -> None:
    story = run_seed(seed)
    assert story is None, story


def test_gaps_are_refilled_after_the_heap_of_full_followers_has_grown(tmp_path: Path) -> None:
    shape = (4000, 0)
    with Nodes(Random(0), tmp_path, print, "nodes under ulimit") as site:
        site.is_durable = site.has_checkpoints = False
        site.caps = [120 * MIB, 76 * MIB, 76 * MIB]
        site.begin()
        site.lead(0)
        work = CappedWork(site)
        work.process, table = site.holders[0], work.tables["Sorted"]
        assert not work.fill(table, shape, 0)
        held = work.used_bytes
        for follower in site.holders[1:]:
            follower.do("hold", 4 * MIB)
        for batch in [*table.batches.values()]:
            work.delete_many(table, batch, 2)
        work.fill(table, shape, held // 4 * 3)
