"""The part of quorate.h that reads and writes."""

from programs import HERE, build, run


def test_transactions_records_and_cursors(tmp_path):
    run(build(tmp_path, HERE / "records.c"), 20_000)
