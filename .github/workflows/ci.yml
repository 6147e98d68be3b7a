name: tests
on:
  push:
    branches: [main]
  pull_request:
permissions:
  contents: read
jobs:
  tests:
    runs-on: ubuntu-24.04
    timeout-minutes: 90
    container:
      image: rust:1.95-bookworm
      options: --privileged --init --shm-size=4g # the fault tests make networks and mount disks
    steps:
      - uses: actions/checkout@v4
      - run: git config --global --add safe.directory '*'
      - uses: mamba-org/setup-micromamba@v2
      - run: .ci/run
        timeout-minutes: 85
      - if: failure() # a job that hangs beside others has printed nothing
        run: tail --lines=100 ~/.cache/quorate/tree/target/*.log
