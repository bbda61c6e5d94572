#!/usr/bin/env bash
# SPDX-License-Identifier: Apache-2.0
#
# Builds the Python and Node packages in build/clients. The same sources give the same bytes, and an unchanged package is not rewritten.
set -euo pipefail
shopt -s nullglob
cd "$(dirname "$0")/.."
out=$PWD/build/clients
work=$PWD/build/clients-work

make/deps.sh libraries
rm -rf "$work"/{node,drmq-*}
mkdir -p "$out" "$work/node"

[ -x "$work/venv/bin/pip" ] || python3 -m venv "$work/venv"
# The date is the earliest that a zip file can store.
SOURCE_DATE_EPOCH=315532800 "$work/venv/bin/pip" wheel --quiet --disable-pip-version-check --wheel-dir "$work" clients/python

cp -r LICENSE clients/node/{src,*.json,*.md,.npmrc} "$work/node/"
(cd "$work/node" && npm pack --silent --ignore-scripts=false --foreground-scripts --pack-destination "$work")

for old in "$out"/drmq-*; do
        cmp -s "$old" "$work/${old##*/}" || rm "$old"
done
for new in "$work"/drmq-*; do
        [ -e "$out/${new##*/}" ] || mv "$new" "$out"
done
