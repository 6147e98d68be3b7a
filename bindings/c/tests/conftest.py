"""Tells `cargo xtask test` of skipped tests."""

from kit import pytest_runtest_logreport  # noqa: F401
