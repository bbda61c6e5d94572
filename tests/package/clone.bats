#!/usr/bin/env bats
# SPDX-License-Identifier: Apache-2.0
#
# Builds the last commit from a git clone, as a new user does.

load ../lib/drmq
load ../lib/follow

@test "a build from a git URL installs and runs as the manual says and leaves the checkout clean" {
        source_dir=$(realpath "$BATS_TEST_DIRNAME/../..")
        unshare -rmnpf true 2>/dev/null || skip "there are no namespaces"
        [ -e "$source_dir/.git" ] || skip "the sources are not a git checkout"

        git clone -q "file://$source_dir" "$BATS_TEST_TMPDIR/clone"
        cd "$BATS_TEST_TMPDIR/clone"
        follow_installation
        [ "$(git status --porcelain --ignored)" = '!! build/' ]
}
