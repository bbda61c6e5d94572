#!/usr/bin/env bash
# SPDX-License-Identifier: Apache-2.0
#
# install-tools.sh TREE: installs the packages that a release's own suites in tests/clients were written for, such as Django and
# TypeScript, in its built tree. libraries.bash uses them.
set -euo pipefail
cd "${1:?usage: install-tools.sh TREE}"

[ ! -e build/tools-installed ] || exit 0
env -u MAKEFLAGS make -s deps-clients build/{bullmq,example-node,example-python,oidc-provider}/installed >/dev/null
touch build/tools-installed
