#!/usr/bin/env bash
# SPDX-License-Identifier: Apache-2.0
#
# fetch-jars.sh POM DIR: puts the jars that POM depends on in DIR, unless they are there already.
set -euo pipefail

pom=${1:?usage: fetch-jars.sh POM DIR}
dir=$(realpath -m "${2:?usage: fetch-jars.sh POM DIR}")

if cmp -s "$pom" "$dir/pom.xml"; then
        exit 0
fi
echo "Fetching the jars of $pom"
rm -rf "$dir"
mvn --batch-mode --quiet --file "$pom" org.apache.maven.plugins:maven-dependency-plugin:3.11.0:copy-dependencies \
        -DincludeScope=runtime -DoutputDirectory="$dir"
cp "$pom" "$dir/pom.xml"
