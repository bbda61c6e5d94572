#!/usr/bin/env bash
# SPDX-License-Identifier: Apache-2.0
#
# Installs the pinned test tools in build/clients, and unpacks the Node package beside them. It writes only files that have changed.
# Run `make clients` first.
set -euo pipefail
cd "$(dirname "$0")/../.."
out=$PWD/build/clients
export PIP_DISABLE_PIP_VERSION_CHECK=1

make/deps.sh clients

if ! cmp -s tests/clients/requirements.txt "$out/venv/requirements.txt"; then
        python3 -m venv --clear "$out/venv"
        # The tests write no bytecode, so each of their processes would otherwise compile Django again.
        "$out/venv/bin/pip" install --quiet --no-deps -r tests/clients/requirements.txt
        cp tests/clients/requirements.txt "$out/venv/"
fi

mkdir -p "$out/node"
work=$(mktemp -d "$out-new.XXXXXX")
trap 'rm -rf "$work"' EXIT

if ! cmp -s tests/clients/package-lock.json "$out/node/installed"; then
        cp tests/clients/{package.json,package-lock.json,.npmrc} "$work"
        (cd "$work" && npm ci --silent --ignore-scripts)
        rm -rf "$out/node/node_modules"
        mv "$work/node_modules" "$out/node/"
        cp tests/clients/package-lock.json "$out/node/installed"
fi

tar -C "$work" -xf "$out"/drmq-*.tgz
cp -r clients/node/{src,test,tsconfig.json,eslint.config.mjs} "$work/package"
for new in "$work"/package/*; do
        old=$out/node/${new##*/}
        diff -rq "$new" "$old" &>/dev/null || { rm -rf "$old" && mv "$new" "$old"; }
done
