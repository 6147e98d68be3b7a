# A pushed tag is tested, built and, after an approval, published: see RELEASING.md.
# Started by hand on a branch, it publishes nothing.
name: release
on:
  push:
    tags: ["v*"]
  workflow_dispatch:
permissions:
  contents: read
concurrency: release
env:
  QUORATE_INSTALL: "1"
jobs:
  # Finds in minutes what would stop the upload after hours.
  check:
    runs-on: ubuntu-24.04
    timeout-minutes: 15
    permissions:
      actions: read
      contents: read
    steps:
      - uses: actions/checkout@v4
        with:
          fetch-depth: 0
      - if: github.ref_type == 'tag'
        run: cargo xtask publish --check
      - if: github.ref_type == 'tag'
        name: The tag names the version
        run: grep --fixed-strings --line-regexp "version = \"${GITHUB_REF_NAME#v}\"" Cargo.toml
      # GitHub would create a missing environment, and ask nobody.
      - name: The environment "release" has required reviewers
        run: gh api "repos/$GITHUB_REPOSITORY/environments/release" --jq '.protection_rules[].type' | grep required_reviewers
        env:
          GH_TOKEN: ${{ github.token }}

  tests:
    needs: check
    uses: ./.github/workflows/ci.yml

  long:
    needs: check
    runs-on: ubuntu-24.04
    timeout-minutes: 150
    container:
      image: rust:1.100-bookworm
      options: --init --shm-size=4g
    strategy:
      fail-fast: false
      matrix:
        run:
          - cargo xtask semver && cargo xtask deny --advisories
          - QUORATE_INSTALL=1 cargo xtask released
          - cargo xtask soak
          - for release in $(cut -d ' ' -f 1 tests/xtask/releases.txt); do cargo xtask soak upgrade $release; done
          - cargo xtask python shipped && cargo xtask python bench website
          - cargo xtask python newest
    steps:
      - uses: actions/checkout@v4
        with:
          fetch-depth: 0 # with the older releases
      - run: git config --global --add safe.directory '*'
      - uses: mamba-org/setup-micromamba@v2
      - run: ${{ matrix.run }}

  packages:
    needs: check
    runs-on: ubuntu-24.04
    timeout-minutes: 240
    container:
      image: rust:1.100-bookworm
      options: --init --cap-add=SYS_PTRACE # for proot
    steps:
      - uses: actions/checkout@v4
        with:
          fetch-depth: 0 # cargo cannot install from a shallow clone
      - run: git config --global --add safe.directory '*'
      - uses: mamba-org/setup-micromamba@v2
      - run: cargo xtask dist
      - if: failure()
        run: df -h .
      - uses: actions/upload-artifact@v4
        with:
          name: packages
          path: target/dist
          if-no-files-found: error
          overwrite: true

  # Each step skips or replaces what is there, so "Re-run failed jobs" resumes.
  publish:
    if: github.ref_type == 'tag'
    needs: [tests, long, packages]
    runs-on: ubuntu-24.04
    timeout-minutes: 300 # crates.io takes one new crate in ten minutes
    environment: release
    permissions:
      contents: write
      id-token: write
    env:
      # Only a token can publish a crate's first version. Without one, the workflow is trusted.
      HAS_TOKEN: ${{ secrets.CARGO_REGISTRY_TOKEN != '' }}
    steps:
      - uses: actions/checkout@v4
        with:
          fetch-depth: 0
          persist-credentials: false
      - uses: actions/download-artifact@v4
        with:
          name: packages
          path: target/dist
      - run: cargo xtask publish --check # builds xtask before the short-lived token is made
      - if: env.HAS_TOKEN != 'true'
        id: trusted
        uses: rust-lang/crates-io-auth-action@v1
      - run: cargo xtask publish
        env:
          CARGO_REGISTRY_TOKEN: ${{ secrets.CARGO_REGISTRY_TOKEN || steps.trusted.outputs.token }}
      - name: Attach the files to a release on GitHub
        run: |
          gh release view "$GITHUB_REF_NAME" ||
            gh release create "$GITHUB_REF_NAME" --verify-tag --title "Quorate ${GITHUB_REF_NAME#v}" --notes "See CHANGELOG.md."
          gh release upload "$GITHUB_REF_NAME" --clobber target/dist/*
        env:
          GH_TOKEN: ${{ github.token }}
