# SPDX-License-Identifier: Apache-2.0
#
# Builds the files and the image of a release, and keeps them as artifacts of the run. It publishes nothing.
# This workflow passes actionlint, but has never run.
name: release

# make check-release is long and needs root, so it runs on your own machine, and a runner has no record of it.
on:
  workflow_dispatch:
    inputs:
      checked:
        description: This commit has passed make check-release
        type: boolean
        default: false

permissions:
  contents: read

jobs:
  files:
    runs-on: ubuntu-24.04
    container: python:3.15-bookworm
    steps:
      - run: apt-get update && apt-get install -y --no-install-recommends bzip2 ca-certificates git make
      - uses: actions/checkout@v4
      - uses: actions/setup-node@v4
        with:
          node-version: 26
      - run: git config --global --add safe.directory "$GITHUB_WORKSPACE"
      - uses: mamba-org/setup-micromamba@v2
      - run: make/fetch-gcc.sh /opt/gcc-16 && echo /opt/gcc-16/bin >>"$GITHUB_PATH"
      - run: make release-files UNCHECKED=${{ inputs.checked && 'yes' || '' }}
      - uses: actions/upload-artifact@v4
        with:
          name: release-files
          path: build/release-files

  # Each image is built on its own processor, because the build runs the daemon to get a profile.
  image:
    if: inputs.checked
    strategy:
      matrix:
        include:
          - { arch: amd64, runner: ubuntu-24.04 }
          - { arch: arm64, runner: ubuntu-24.04-arm }
    runs-on: ${{ matrix.runner }}
    steps:
      - uses: actions/checkout@v4
      - run: |
          image=drmq:$(sed -n 's/^VERSION := //p' Makefile)
          docker build -f deploy/container/Containerfile --build-arg REVISION="$GITHUB_SHA" -t "$image" .
          docker save -o drmq-image-${{ matrix.arch }}.tar "$image"
      - uses: actions/upload-artifact@v4
        with:
          name: image-${{ matrix.arch }}
          path: drmq-image-*.tar
