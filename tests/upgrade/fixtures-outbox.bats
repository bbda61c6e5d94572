#!/usr/bin/env bats
# SPDX-License-Identifier: Apache-2.0
#
# The current libraries migrate the outboxes of every release, and store the same jobs as that release did.

load ../clients/clients
load fixtures

@test "an outbox in PostgreSQL, and one of Django in SQLite" {
        install_python "$built"/drmq-*.whl
        install_node
        ln -s "$built/node/node_modules/pg" "$app/node_modules/"
        for version in $(versions_from 11); do
                echo "Version $version"
                unpack "$version" outbox "$app/$version"
                cd "$app/$version"
                ln -s ../node_modules .
                PYTHONPATH=$PYTHONPATH:$root/tests/lib timeout 300 "$python" -B "$BATS_TEST_DIRNAME/outbox.py" check 3>&-
        done
        [ -n "$version" ]
}
