"""The short form of ``deployments.py``."""

import os

from deployments import deploy_sequences


def test_each_version_reads_what_the_model_says() -> None:
    count = int(os.environ.get("QUORATE_SEEDS", "60"))
    story = next(deploy_sequences(range(count)), None)
    assert story is None, story
