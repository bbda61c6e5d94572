#!/usr/bin/env bash
# SPDX-License-Identifier: Apache-2.0
#
# promtool.sh [--fetch] [promtool|prometheus] — prints the path of the program (default promtool), which is on the PATH or in
# build/tools. Exits with 1 if it is in neither place.
# --fetch unpacks both programs from Debian's package. The package is not installed, because that would start a service.
set -euo pipefail
cd "$(dirname "$0")/../.."

fetch=
name=promtool
for arg; do
        case $arg in
        --fetch) fetch=1 ;;
        promtool | prometheus) name=$arg ;;
        *)
                echo "usage: promtool.sh [--fetch] [promtool|prometheus]" >&2
                exit 2
                ;;
        esac
done

if command -v "$name"; then
        exit 0
fi
tool=$PWD/build/tools/$name
if [ ! -x "$tool" ] && [ -n "$fetch" ]; then
        mkdir -p build/tools
        folder=$(mktemp -d build/tools/fetch-XXXXXX)
        trap 'rm -rf "$folder"' EXIT
        # apt fetches as a user of its own.
        chmod 755 "$folder"
        # Since Debian 13, promtool is a package of its own.
        packages=(prometheus)
        if apt-cache show promtool 2>/dev/null | grep '^Package: promtool$' >/dev/null; then packages+=(promtool); fi
        (cd "$folder" && apt-get -q download "${packages[@]}" >&2)
        for package in "$folder"/*.deb; do
                dpkg-deb --extract "$package" "$folder/root"
        done
        mv "$folder"/root/usr/bin/{promtool,prometheus} build/tools/
fi
[ -x "$tool" ] && echo "$tool"
