#!/usr/bin/env bash
# SPDX-License-Identifier: Apache-2.0
#
# Installs the pinned Python and JavaScript clients in build/sqs-venv and build/sqs-node, unless they are up to date.
set -euo pipefail
cd "$(dirname "$0")/../.."

make/deps.sh check sqs

# Prints the packages of the guide's install lines.
guide_packages() { sed -n "s/^    $1 install //p" docs/sqs.md | xargs -n 1; } # pip|npm

requirements=$(guide_packages pip && cat tests/sqs/requirements.txt)
if ! cmp -s - build/sqs-venv/requirements.txt <<<"$requirements"; then
        python3 -m venv --clear build/sqs-venv
        # pip resolves the dependencies as it does for a reader. The tests import few modules, and Python compiles those on first use.
        build/sqs-venv/bin/pip install --quiet --disable-pip-version-check --no-compile -r /dev/stdin <<<"$requirements"
        echo "$requirements" >build/sqs-venv/requirements.txt
fi

if ! diff <(guide_packages npm) <(jq -r '.dependencies | to_entries[] | "\(.key)@\(.value)"' tests/sqs/package.json) >&2; then
        echo 'docs/sqs.md and tests/sqs/package.json must install the same packages.' >&2
        exit 1
fi
if ! cmp -s tests/sqs/package-lock.json build/sqs-node/installed; then
        mkdir -p build/sqs-node
        cp tests/sqs/{package.json,package-lock.json,.npmrc} build/sqs-node/
        (cd build/sqs-node && npm ci --silent)
        cp tests/sqs/package-lock.json build/sqs-node/installed
fi
