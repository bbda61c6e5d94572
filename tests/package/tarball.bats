#!/usr/bin/env bats
# SPDX-License-Identifier: Apache-2.0
#
# Builds from the release tarball as a new user does. It is compiled once, without optimization; later tests reuse that build.

load ../lib/drmq
load toolchain
load ../lib/follow

source_dir=$(realpath "$BATS_TEST_DIRNAME/../..")

setup_file() {
        unshare -rmnpf true 2>/dev/null || lacks "there are no namespaces"
        unset MAKEFLAGS MAKELEVEL
        version=$(sed -n 's/^VERSION := //p' "$source_dir/Makefile")
        export tarball=$source_dir/build/drmq-$version.tar.gz unpacked=$BATS_FILE_TMPDIR/drmq-$version
        make -s -C "$source_dir" dist
        tar -C "$BATS_FILE_TMPDIR" -xf "$tarball"
}

setup() {
        skip_where_it_lacks
}

# Runs make with the objects that an earlier test compiled for the packages.
make_from_package_build() { # ARGUMENT...
        make -s -C "$unpacked/build/deb-work/drmq" -o product "$@"
}

@test "the tarball has one top directory and no build products, and is reproducible" {
        [ "$(tar -tf "$tarball" | cut -d / -f 1 | sort -u)" = "${unpacked##*/}" ]
        [ ! -e "$unpacked/build" ]
        [ ! -e "$unpacked/.git" ]
        make -s -C "$unpacked" dist
        cmp "$tarball" "$unpacked/build/${tarball##*/}"
}

@test "a build from the tarball installs and runs as the manual says" {
        cd "$unpacked"
        follow_installation
}

@test "make deb does nothing if nothing changed, and recompiles only a changed file" {
        cd "$unpacked"
        build=(env -i PATH="$PATH" HOME="$BATS_TEST_TMPDIR" "${quick_packages[@]}" make deb)
        before=$(stat -c '%n %i %y' build/deb/*.deb)
        run -0 "${build[@]}"
        shows 'up to date'
        [ "$(stat -c '%n %i %y' build/deb/*.deb)" = "$before" ]

        echo '#warning changed' >>drmq-send/main.c
        run -0 "${build[@]}"
        shows 'Built the packages'
        grep -q 'warning: #warning changed' build/deb-work/log
        [ "$(grep -c -- ' -c -o ' build/deb-work/log)" -eq 1 ]
}

@test "make uninstall removes every installed file and keeps data, configuration and other files" {
        cd "$BATS_TEST_TMPDIR"
        kept=(root/etc/drmq/drmq.conf root/usr/local/bin/drmq-mine root/usr/local/share/man/man3/drmq_mine.3 root/var/lib/drmq/node1/log)
        for file in "${kept[@]}"; do
                install -D /dev/null "$file"
        done
        make_from_package_build install DESTDIR="$PWD/root"
        [ -x root/usr/local/bin/drmqd ]

        # Uninstalling needs no build.
        make -s -C "$unpacked" uninstall DESTDIR="$PWD/root"
        [ ! -e "$unpacked/build/obj" ]
        diff <(printf '%s\n' "${kept[@]}") <(find root ! -type d | LC_ALL=C sort)
        [ ! -e root/usr/local/share/doc/drmq ]
        make -s -C "$unpacked" uninstall DESTDIR="$PWD/root"
}

@test "protoc generates the same code if protoc-c is missing" {
        link_programs "$BATS_TEST_TMPDIR/bin"
        rm -f "$BATS_TEST_TMPDIR/bin/protoc-c"
        cd "$unpacked"
        PATH=$BATS_TEST_TMPDIR/bin make -s build/gen/proto/drmq.pb-c.c
        diff -r build/gen/proto build/deb-work/drmq/build/gen/proto
}
