#!/usr/bin/env bats
# SPDX-License-Identifier: Apache-2.0
#
# Runs the install lines of docs/jobs/first-steps.md on a git repository that holds the libraries' sources.

load clients

setup() {
        source=$BATS_TEST_TMPDIR/drmq
        mkdir "$source" "$BATS_TEST_TMPDIR/app"
        tar -C "$root" --exclude={dist,node_modules} -c clients package.json .gitignore LICENSE | tar -C "$source" -x
        git -C "$source" init -q
        git -C "$source" add .
        git -C "$source" -c user.name=test -c user.email=test@example.org -c commit.gpgsign=false commit -qm sources
        cd "$BATS_TEST_TMPDIR/app"
        export npm_config_prefer_offline=true npm_config_audit=false npm_config_update_notifier=false
}

follow() { # START-OF-THE-LINE
        local line

        line=$(grep "^    $1" "$root/docs/jobs/first-steps.md")
        timeout 300 bash -c "${line//\/path\/to\/drmq/$source}" 3>&-
}

python_installs() { # START-OF-THE-LINE
        # pip reads this 0 as "no isolation", and so builds with the pinned flit_core.
        PATH=$built/venv/bin:$PATH PIP_TARGET=site PIP_NO_INDEX=1 PIP_NO_BUILD_ISOLATION=0 follow "$1"
        PYTHONPATH=site site/bin/drmq-tasks --help
}

# It uses the npm of tests/clients/package.json, which is newer than the one that comes with Node.
node_installs() { # START-OF-THE-LINE...
        local start

        mkdir ../bin
        ln -s "$built/node/node_modules/.bin/npm" ../bin
        echo '{}' >package.json
        for start; do PATH=$BATS_TEST_TMPDIR/bin:$PATH NODE_ENV=production follow "$start"; done
        node -e 'new (require("drmq").App)("shop")'
        node --input-type=module -e 'import { Queue } from "drmq"; import { startNode } from "drmq/testing"'
        node_modules/.bin/drmq-tasks-node --help
}

@test "pip installs the directory" { python_installs 'pip install /'; }
@test "pip installs a git URL" { python_installs "pip install 'git"; }
@test "npm installs a git URL" { node_installs 'npm config' 'npm install git'; }

@test "npm installs the archive without scripts or a network" {
        mkdir "$source/build"
        ln -s "$built" "$source/build/clients"
        npm_config_ignore_scripts=true npm_config_offline=true npm_config_cache=$BATS_TEST_TMPDIR/cache node_installs 'npm install /'
}

@test "the package.json at the top describes the same package" {
        filter='del(.["//"], .scripts, .devDependencies)'
        diff <(jq "$filter" "$root/clients/node/package.json") <(jq "$filter" "$root/package.json" | sed 's|clients/node/||')
}
