"""The short form of ``decimals.py``: its random statements against the model alone."""

import pytest
from decimals import differences


@pytest.mark.parametrize("first", range(0, 80, 20))
def test_random_statements_give_what_the_model_gives(first: int) -> None:
    for seed in range(first, first + 20):
        assert "\n".join(differences(seed)) == ""
