"""The benchmarks run, and their contenders agree. Peers that are not installed are left out."""

from importlib.util import find_spec
from pathlib import Path

import pytest
from kit import run_python


@pytest.mark.parametrize(
    "name", "claims compare everyday frames oltp queues sql tpch updates writes".split()
)
def test_a_benchmark_prints_its_table(name: str) -> None:
    if name == "frames" and not find_spec("polars"):
        pytest.skip("there is no Polars for a Python without a global lock")
    done = run_python(Path(__file__).parents[1] / f"benches/{name}.py", "--quick")
    assert done.returncode == 0, done.stderr
    widths = [line.count("|") for line in done.stdout.splitlines() if line.startswith("|")]
    assert len(widths) > 2 and len(set(widths)) == 1, done.stdout
