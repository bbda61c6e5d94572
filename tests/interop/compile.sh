#!/usr/bin/env bash
# SPDX-License-Identifier: Apache-2.0
#
# Compiles the Java programs, including the benchmark's, into build/interop/classes and vets the Go programs.
# Any warning is an error. `make lint-interop` runs it, after it has fetched Kafka's jars.
set -euo pipefail
cd "$(dirname "$0")/../.."

for name in flink spring; do
        tests/lib/fetch-jars.sh "tests/interop/jars/$name.pom.xml" "build/interop/$name"
done

# The path and classfile warnings are about the libraries' own manifests and annotations.
javac -J-XX:TieredStopAtLevel=1 --release 25 -Xlint:all,-path,-classfile -Werror -proc:none -d build/interop/classes \
        -cp 'build/kafka/*:build/interop/flink/*:build/interop/spring/*' tests/interop/java/*.java tests/bench/*.java

go vet -C tests/interop/go ./...
