# shellcheck shell=bash
# SPDX-License-Identifier: Apache-2.0
#
# Helpers of the suites that run real Kafka clients. Load ../lib/drmq first.

# start_kafka_node [OPTION]... starts the suite's daemon and exports its address as KAFKA.
start_kafka_node() {
        start_drmqd "$@"
        KAFKA=$(cat "$(drmqd_dir)/address")
        export KAFKA
}

# kcat against $KAFKA, with a time limit.
kc() {
        timeout --kill-after=5 60 kcat -b "$KAFKA" "$@"
}

# Debian's Python, which has the client packages. Scripts can import the modules in this directory.
py() {
        PYTHONPATH=$BATS_TEST_DIRNAME PYTHONDONTWRITEBYTECODE=1 timeout --kill-after=5 120 /usr/bin/python3 "$@"
}

# py_case FILE FUNCTION [ARGUMENT]... calls a function of FILE.py in this directory.
py_case() {
        py -c 'import sys; getattr(__import__(sys.argv[1]), sys.argv[2])(*sys.argv[3:])' "$@"
}

# js FILE [ARGUMENT]... runs a script of this directory. `make check-kafka` installs the packages of package.json.
js() {
        KAFKA_NODE_DIR=$BATS_TEST_DIRNAME/../../build/kafka-node timeout --kill-after=5 120 node "$BATS_TEST_DIRNAME/$1" "${@:2}"
}
