# shellcheck shell=bash
# SPDX-License-Identifier: Apache-2.0
#
# Opens the fixtures of tests/golden/releases; see the README there.

load "${BASH_SOURCE[0]%/*}/state"

releases=$upgrade_tests/../golden/releases

# unpack VERSION FIXTURE DIRECTORY: also sets $level to the release's feature level and
# $parts to the parts of the fixture's state.
unpack() {
        mkdir -p "$3"
        tar -C "$3" -xf "$releases/$1/$2.tar.zst"
        level=$(<"$releases/$1/level")
        mapfile -t parts <"$3/parts"
}

# versions_from LEVEL: the releases with at least that feature level.
versions_from() {
        local file

        for file in "$releases"/${DRMQ_FIXTURES:-*}/level; do
                (($(<"$file") < $1)) || basename "${file%/level}"
        done
}
