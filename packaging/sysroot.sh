#!/usr/bin/env bash
# SPDX-License-Identifier: Apache-2.0
#
# sysroot.sh ARCHITECTURE DIRECTORY - unpacks Debian 12's libraries for another processor. It needs no root, runs none of their
# code, and leaves this machine's packages alone. DIRECTORY/var/lib/dpkg records which package each file belongs to.
set -euo pipefail
root=$(realpath -m "$2")
cd "$(dirname "$0")/.."

rm -rf "$root"
mkdir -p "$root"
packaging/bootstrap.sh --mode=chrootless --variant=extract --architectures="$1" --skip=check/qemu,essential/unlink,cleanup/apt/cache \
        --include="libgcc-12-dev,$(make/deps.sh --list build | grep -e '-dev$' | paste -sd ,)" bookworm "$root"

database=$root/var/lib/dpkg
mkdir -p "$database/info"
for package in "$root"/var/cache/apt/archives/*.deb; do
        # shellcheck disable=SC2016 # dpkg-deb expands these
        dpkg-deb --show --showformat='Package: ${Package}\nVersion: ${Version}\nSource: ${source:Package} (${source:Version})\n' "$package"
        printf 'Status: install ok installed\nArchitecture: all\nMaintainer: Debian\nDescription: unpacked\n\n'
        dpkg-deb --fsys-tarfile "$package" | tar -t | sed 's|^\.||; s|/$||; /^$/d' >"$database/info/$(dpkg-deb --field "$package" Package).list"
        rm "$package"
done >"$database/status"

# An absolute link would lead to this machine's file.
find "$root" -type l -lname '/*' -printf '%l\0%p\0' | while IFS= read -rd '' target && IFS= read -rd '' link; do
        ln -sfnr "$root$target" "$link"
done
touch "$root/complete"
