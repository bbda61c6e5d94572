# shellcheck shell=bash
# SPDX-License-Identifier: Apache-2.0
#
# The set-up of outbox.bats and outbox-pgbouncer.bats.

load clients

setup_file() { install_python "$built"/drmq-*.whl; }
setup() { cd "$app"; }

run_file() { PYTHONUNBUFFERED=1 PYTHONDONTWRITEBYTECODE=1 run_pytest -p no:cacheprovider "$BATS_TEST_DIRNAME/outbox/$1" "${@:2}"; }

compile() {
        local tools=$built/node/node_modules

        export NODE_APP=$app/echo.mjs
        [ ! -e "$NODE_APP" ] || return 0
        install_node
        ln -s "$tools"/{pg,@types} node_modules/
        cp "$BATS_TEST_DIRNAME/outbox/echo.mts" .
        "$tools/.bin/tsc" --strict --module nodenext --target es2025 --lib es2025 --skipLibCheck --types node echo.mts
}
