name: tests
on:
  push:
    branches: [main]
  pull_request:
  workflow_call:
permissions:
  contents: read
jobs:
  tests:
    runs-on: ubuntu-24.04
    timeout-minutes: 125
    container:
      image: rust:1.100-bookworm
      options: --privileged --init --shm-size=4g # the fault tests make networks and mount disks
    steps:
      - uses: actions/checkout@v4
      - run: git config --global --add safe.directory '*'
      - uses: mamba-org/setup-micromamba@v2
      - run: .ci/run
        timeout-minutes: 120
      - if: failure() # a job that hangs beside others has printed nothing
        run: df -h . && tail --lines=100 ~/.cache/quorate/tree/target/*.log

  # The store's pins depend on the order of memory accesses, which qemu on x86-64 does not weaken.
  arm:
    runs-on: ubuntu-24.04-arm
    timeout-minutes: 60
    container:
      image: rust:1.100-bookworm
      options: --init
    steps:
      - uses: actions/checkout@v4
      - run: git config --global --add safe.directory '*'
      - run: cargo xtask test
      - run: cargo xtask store stress

  # Most tests use workers or /proc, so this job runs only what the manual offers on macOS.
  macos:
    runs-on: macos-15
    continue-on-error: true # until it has passed once, and the manual no longer says "untested"
    timeout-minutes: 90
    steps:
      - uses: actions/checkout@v4
      - run: rustup toolchain install 1.100 --profile minimal && rustup default 1.100
      - uses: actions/setup-python@v5
        with:
          python-version: "3.11"
      - run: pip install pytest ./bindings/python
        env:
          MATURIN_PEP517_ARGS: --profile release
      - run: quorate demo
      - run: pytest --noconftest bindings/python/tests/test_tutorial.py
      - run: cargo test --locked --package quorate-schema --package quorate-sql -- --skip slow
