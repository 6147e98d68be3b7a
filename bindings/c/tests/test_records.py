"""The part of quorate.h that reads and writes."""

from programs import HERE, build, run


def test_transactions_records_and_cursors(tmp_path):
    run(build(tmp_path, HERE / "records.c"), 20_000)


def test_wrong_calls_in_random_order_change_nothing(tmp_path):
    program = build(tmp_path, HERE / "wrong_calls.c", compiler="clang")
    for seed in range(3):
        run(program, seed, 100_000)
