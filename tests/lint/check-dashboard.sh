#!/usr/bin/env bash
# SPDX-License-Identifier: Apache-2.0
#
# Checks the dashboard with the tools of its lock file. They run on a copy of the sources beside node_modules, which
# `make lint` installs.
. "$(dirname "$0")/tap.bash"

web=drmq-gateway/web
work=build/web/check
need node
need "$work/node_modules/.bin/eslint"
rm -rf "$work/src" "$work/tests"
cp -r "$web"/{src,tests,*.js,tsconfig.json} "$work"

tool() {
        (cd "$work" && "node_modules/.bin/$1" "${@:2}" 2>&1) || echo "$1 failed"
}

tool eslint --max-warnings 0 src tests eslint.config.js openapi-types.js | rule "eslint finds nothing in the dashboard and its tests"
"${DRMQ_BUILD:-build}/bin/drmq-gateway" --openapi | node "$web/openapi-types.js" >"$work/src/openapi.d.ts"
tool tsc | rule "the dashboard has no type errors"
tool esbuild src/main.tsx --bundle --log-level=warning --outdir=out | rule "the dashboard builds from its lock file"
{ grep -n '"resolved"' "$web/package-lock.json" || true; } | rule "the lock file names no registry"

finish
