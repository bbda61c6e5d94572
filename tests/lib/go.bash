# shellcheck shell=bash
# SPDX-License-Identifier: Apache-2.0
#
# Keeps the go command from downloading, and from recording telemetry. Its cache is below build/, so that the standard
# library is compiled only once.

GOCACHE=$(realpath -m "$(dirname "${BASH_SOURCE[0]}")/../../build/go/cache")
export GOCACHE GOPROXY=off GOTOOLCHAIN=local GOFLAGS='-trimpath -buildvcs=false' CGO_ENABLED=0
export TEST_TELEMETRY_DIR=${GOCACHE%/*}/telemetry
go telemetry off
