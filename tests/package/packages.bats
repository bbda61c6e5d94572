#!/usr/bin/env bats
# SPDX-License-Identifier: Apache-2.0
#
# Inspects the packages in build/deb without installing them. tests/systemd installs, upgrades and removes them.

load ../lib/drmq
load toolchain

source_dir=$BATS_TEST_DIRNAME/../..
packages=$source_dir/build/deb

setup_file() {
        for name in drmq libdrmq0 libdrmq-dev; do
                dpkg-deb --extract "$packages/$name"_*.deb "$BATS_FILE_TMPDIR/$name"
        done
}

setup() {
        cd "$BATS_FILE_TMPDIR"
}

@test "build/deb has exactly the three packages" {
        [ "$(cd "$packages" && printf '%s\n' *.deb | cut -d _ -f 1 | LC_ALL=C sort | xargs)" = 'drmq libdrmq-dev libdrmq0' ]
}

@test "lintian reports nothing, and no tag is overridden" {
        lintian --allow-root --display-info --pedantic --no-override --fail-on none "$packages"/*.deb >"$BATS_TEST_TMPDIR/tags"
        # Machine code can look like a short misspelled word in odd case, such as "wTH".
        diff /dev/null <(grep -vP ' spelling-error-in-binary (?=\w{3,4} )\w+[A-Z]' "$BATS_TEST_TMPDIR/tags")
}

@test "every tool has a man page and three completions, and the simulator is neither built nor packaged" {
        [ "$(cd drmq/usr/bin && echo *)" = "$(cd "$source_dir" && dirname drmq*/main.c | sort | xargs)" ]
        for tool in drmq/usr/bin/*; do
                tool=${tool##*/}
                ls drmq/usr/share/{man/man[18]/"$tool".[18].gz,bash-completion/completions/"$tool"}
                ls drmq/usr/share/{zsh/vendor-completions/_"$tool",fish/vendor_completions.d/"$tool".fish}
        done
        [ -d "$source_dir/build/deb-work/drmq/build/obj" ]
        [ ! -e "$source_dir/build/deb-work/drmq/build/planted" ]
}

@test "the manual has the descriptions of the examples, but not their code" {
        cd drmq/usr/share/doc/drmq/docs/examples
        ls README.md {shell-pipeline,typescript-service}/README.md
        [ -z "$(find . -type f ! -name README.md)" ]
}

@test "the drop-in is where the recipe for cron looks for it" {
        cmp drmq/usr/share/doc/drmq/examples/10-no-sandbox.conf "$source_dir/systemd/10-no-sandbox.conf"
}

@test "the dashboard is where the gateway looks for it" {
        [ "$(cd drmq/usr/bin/../share/drmq/dashboard && echo *)" = 'icon.svg index main.css main.js' ]
}

@test "the tools and the library are hardened" {
        is_hardened drmq/usr/bin/* libdrmq0/usr/lib/*/libdrmq.so.0
}

@test "the build uses _FORTIFY_SOURCE=3 and has no compiler warning" {
        [ "$(fortify_level "$source_dir/build/deb-work/drmq/build")" = 3 ]
        run -1 grep -E '^[^ ]+\.[ch]:[0-9:]+ warning: ' "$source_dir/build/deb-work/log"
}

@test "a program links against the packaged library, dynamically and statically" {
        mkdir root
        cp -a libdrmq0/. libdrmq-dev/. root
        libraries=$PWD/root/usr/lib/$(cc -print-multiarch)
        export PKG_CONFIG_PATH=$libraries/pkgconfig PKG_CONFIG_SYSROOT_DIR=$PWD/root
        echo '#include <drmq.h>
              #include <stdio.h>
              int main(void) { return puts(drmq_version()) < 0; }' >version.c
        version=$(dpkg-deb --field "$packages"/libdrmq0_*.deb Version)

        pkg-config --cflags --libs libdrmq | xargs cc -o dynamic version.c
        [ "$(LD_LIBRARY_PATH=$libraries ./dynamic)" = "${version%%[+~]*}" ]

        rm "$libraries"/libdrmq.so*
        pkg-config --static --cflags --libs libdrmq | xargs cc -o static version.c
        [ "$(./static)" = "${version%%[+~]*}" ]
}

@test "no package owns a path below /var or /etc, so dpkg cannot delete data or configuration" {
        run -1 compgen -G '*drmq*/var'
        run -1 compgen -G '*drmq*/etc'
}

@test "a symbol or a version that debian/ does not list stops the build with instructions" {
        mkdir -p tree/lib
        cp -r "$source_dir"/{Makefile,make,debian} tree
        sed 's/drmq_version;/drmq_added;/' "$source_dir/lib/libdrmq.sym" >tree/lib/libdrmq.sym
        sed -i 's/^VERSION := .*/VERSION := 99.0/' tree/Makefile

        run -1 tree/debian/build.sh
        [[ $output == *'Add an entry for 99.0'* ]]
        [[ $output == *$'Add these lines to debian/libdrmq0.symbols:\n drmq_added@LIBDRMQ_0 99.0'* ]]
        [[ $output == *$'breaks existing programs:\ndrmq_version@LIBDRMQ_0'* ]]
}
