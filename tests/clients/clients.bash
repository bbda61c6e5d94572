# shellcheck shell=bash
# SPDX-License-Identifier: Apache-2.0

load ../gateway/gateway

root=$(cd "$BATS_TEST_DIRNAME/../.." && pwd)
built=$root/build/clients
python=$built/venv/bin/python
app=$BATS_FILE_TMPDIR/app
export PYTHONPATH=$app/site PIP_DISABLE_PIP_VERSION_CHECK=1
unset DRMQ_TOKEN

# These run tests, and fail with status 124 if every failure is a missed deadline.
run_pytest() { # ARGUMENT...
        # If pytest finds a plugin by itself, it compiles that whole package again. server.bats tests that it finds DRMQ's.
        PYTHONPATH=$PYTHONPATH:$root/tests/lib timeout 300 "$python" -m pytest --disable-plugin-autoload -p drmq.pytest_plugin \
                -p waiting -q --tb=short "$@" 3>&-
}
run_node_test() { # FILE
        timeout 300 node --test-reporter={tap,"$root/tests/lib/deadline-reporter.mjs"} --test-reporter-destination={stdout,stdout} "$1" 3>&-
}

# These install a package in $app, which is outside the checkout.
install_python() { # SOURCE
        "$python" -m pip install --quiet --no-index --no-build-isolation --target "$app/site" "$1"
}
install_node() {
        npm install --silent --offline --no-audit --no-update-notifier --cache "$app/cache" --prefix "$app" "$built"/drmq-*.tgz
}
