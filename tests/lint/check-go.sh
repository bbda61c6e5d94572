#!/usr/bin/env bash
# SPDX-License-Identifier: Apache-2.0
#
# go vet needs a program's dependencies, so it runs where each program is built.
. "$(dirname "$0")/tap.bash"

need gofmt
files '*.go' | xargs -r -d '\n' gofmt -l 2>&1 | rule "gofmt changes nothing"

finish
