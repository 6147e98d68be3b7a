"""The short form of ``memory_runs.py``."""

import pytest
from memory_runs import run_seed

#: At least one seed of each kind, with small limits. Together they have most of the steps.
SEEDS = [216, 25, 2, 99, 4, 65, 299, 4109]


@pytest.mark.parametrize("seed", SEEDS)
def test_resident_memory_keeps_to_the_bounds_of_the_manual(seed: int) -> None:
    story = run_seed(seed)
    assert story is None, story
