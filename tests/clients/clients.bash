# shellcheck shell=bash
# SPDX-License-Identifier: Apache-2.0

load ../gateway/gateway

root=$(cd "$BATS_TEST_DIRNAME/../.." && pwd)
built=$root/build/clients
python=$built/venv/bin/python
app=$BATS_FILE_TMPDIR/app
export PYTHONPATH=$app/site PIP_DISABLE_PIP_VERSION_CHECK=1
unset DRMQ_TOKEN

# These install a package in $app, which is outside the checkout.
install_python() { # SOURCE
        "$python" -m pip install --quiet --no-index --no-build-isolation --target "$app/site" "$1"
}
install_node() {
        npm install --silent --offline --no-audit --no-update-notifier --cache "$app/cache" --prefix "$app" "$built"/drmq-*.tgz
}
