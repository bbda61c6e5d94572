# SPDX-License-Identifier: Apache-2.0
#
# Runs the quick tests and the lint on Debian 12, with clang 22. `.ci/run` has the slower suites.
# This workflow passes actionlint, but has never run.
name: check

on:
  push:
    branches: [main]
  pull_request:

permissions:
  contents: read

jobs:
  check:
    runs-on: ubuntu-24.04
    timeout-minutes: 90
    container:
      image: python:3.15-bookworm
      # The tests need an init process that reaps orphans, and they trace and mount.
      options: --init --privileged
    steps:
      - run: apt-get update && apt-get install -y --no-install-recommends ca-certificates git make
      # The lint compares the tree with the first and the latest release.
      - uses: actions/checkout@v4
        with:
          fetch-depth: 0
          persist-credentials: false
      - uses: actions/setup-node@v4
        with:
          node-version: 26
      - run: git config --global --add safe.directory "$GITHUB_WORKSPACE"
      - run: make/deps.sh build check more browser
      - run: make check check-sweeps lint DEVELOPER=1
