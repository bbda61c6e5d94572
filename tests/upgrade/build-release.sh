#!/usr/bin/env bash
# SPDX-License-Identifier: Apache-2.0
#
# build-release.sh COMMIT DIR: builds the programs and the library of a released commit in DIR, from git history.
set -euo pipefail
cd "$(dirname "$0")/../.."

commit=${1:?usage: build-release.sh COMMIT DIR}
dir=${2:?usage: build-release.sh COMMIT DIR}

[ ! -e "$dir/built-$commit" ] || exit 0
if ! git cat-file -e "$commit^{commit}" 2>/dev/null; then
        echo "The upgrade tests need commit $commit. Run them in a full clone (git fetch --unshallow)." >&2
        exit 1
fi

echo "Building release $commit in $dir"
rm -rf "$dir"
mkdir -p "$dir"
git archive "$commit" | tar -x -C "$dir"
targets=(build/bin/{drmqd,drmqctl,drmq-{send,recv,snapshot,gateway,bench,mirror}} build/lib/libdrmq.so)
# The caller's make variables describe the current build. Optimization would only take time, and so would ccache.
env -u MAKEFLAGS -u SANITIZE -u COVERAGE -u PROFILE -u DEVELOPER CCACHE_DISABLE=1 \
        make -s -C "$dir" -j"$(nproc)" CFLAGS='-O0 -g0' CPPFLAGS= "${targets[@]}" >/dev/null
touch "$dir/built-$commit"
